//! One partition on one replica: its rows, its clock, its dot log, and the messages that two
//! replicas of it exchange.
//!
//! A [`Partition`] receives writes, pushes, digests, deltas and full syncs. It returns answers as
//! values ([`exchange`]), and the caller sends them. Every change goes to an [`engine::Engine`]
//! first: *commit, then install, then answer*, with rows and clock in one atomic batch (PROTOCOL
//! R13).
//!
//! PROTOCOL is `docs/design/protocol.md`. A table in `partition/mod.rs` shows where each of its
//! rules is kept, and which test detects that the rule is broken.
//!
//! This crate knows nothing of the network, the members or the current time. It does not decide
//! when a copy may be dropped (PROTOCOL 3.11): that needs the owners of the partition.

pub mod budget;
mod changes;
mod compact;
mod counts;
pub mod derived;
pub mod elements;
pub mod engine;
mod error;
pub mod exchange;
mod fingerprint;
mod injected_fault;
mod key_history;
mod log_store;
mod maps;
pub mod order;
mod pages;
mod partition;
mod verify;
mod weights;

pub use budget::{MemoryBudget, MemoryRoom, NoRoom, RowBudget};
pub use changes::{Authorship, ChangeListener, Changes};
pub use counts::Counts;
pub use derived::{Index, IndexChange, KeyCounts, Summary, Totals, row_bytes};
pub use elements::CollectionStats;
pub use error::{Refusal, StoreError};
pub use injected_fault::InjectedFault;
pub use key_history::KeyHistory;
pub use log_store::LogStore;
pub use order::rows_in_order;
pub use pages::{StringPages, StringReader};
#[cfg(any(test, feature = "testing"))]
pub use partition::replicas;
pub use partition::{
    Applied, ApplyError, DeadActors, DeltaAnswer, EXPIRE_KEYS_MAX, Expirer, ExpirySweep, FullChunk,
    FullSource, History, Keys, KnownRow, LOG_ROW_BYTES, Options, OrderedView, Page, PageSize,
    Partition, PartitionDraft, PartitionSnapshot, PartitionStats, Place, PushArrival, RangeApplied,
    Restore, RestoreEnd, Restored, Rows, TakenIn, VisibleKey, WeightCensus, Write, Writer,
    place_of,
};
pub use verify::verify;
pub use weights::{ElementMix, Weights};
