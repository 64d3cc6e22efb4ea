//! What a node keeps for eviction.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::eviction::DataLimits;
use netdb_core::object::{DATABASES, Namespace};
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_replication::{Ordered, Rank};
use netdb_store::{NamespaceCensus, NoRoom};

/// For each namespace that takes no more data, the limit that it has reached.
pub(super) type FullNamespaces = [Option<NoRoom>; DATABASES as usize];

pub(crate) struct Eviction {
    pub(super) evictor: Ordered<Evictor>,
    /// When [so much is written](netdb_store::Changes::weight), a limit may be near.
    pub(super) look_at: AtomicU64,
    /// When so much is, one may be reached: a client then waits for the thread that evicts.
    pub(super) wait_at: AtomicU64,
    /// Whether the last look has left work.
    pub(super) has_work: AtomicBool,
    is_any_full: AtomicBool,
    full: Ordered<FullNamespaces>,
}

/// The state of the one thread that evicts at a time.
#[derive(Default)]
pub(super) struct Evictor {
    pub(super) limits: DataLimits,
    pub(super) hand: EvictionHand,
    pub(super) counted: BTreeMap<PartitionId, NamespaceCensus>,
    pub(super) counting: Option<(PartitionId, NamespaceCensus)>,
    /// A key that is too large for one step, and is partly deleted.
    pub(super) unfinished: Option<Bytes>,
    /// The namespaces in which a whole lap has found nothing to evict, until the next housekeeping.
    pub(super) barren: u16,
}

/// Where the search for keys goes on. It goes round all keys, as the hand of a clock.
#[derive(Default)]
pub(super) struct EvictionHand {
    pub(super) partition: PartitionId,
    pub(super) namespace: Namespace,
    pub(super) cursor: u64,
    /// The partitions that it has passed since the last eviction.
    pub(super) fruitless: u32,
}

impl Eviction {
    /// Nodes begin at different partitions, so that they seldom evict the same keys.
    pub(crate) fn of(me: NodeId, keyspace: Keyspace) -> Self {
        let partition = PartitionId((me.0 % u64::from(keyspace.partitions)) as u16);
        let hand = EvictionHand {
            partition,
            ..EvictionHand::default()
        };
        Self {
            evictor: Ordered::new(
                Rank::Node,
                Evictor {
                    hand,
                    ..Evictor::default()
                },
            ),
            look_at: AtomicU64::new(0),
            wait_at: AtomicU64::new(0),
            has_work: AtomicBool::new(false),
            is_any_full: AtomicBool::new(false),
            full: Ordered::new(Rank::Detail, FullNamespaces::default()),
        }
    }

    /// Whether the next timeout should come soon, and may take some milliseconds.
    pub(crate) fn has_work(&self) -> bool {
        self.has_work.load(Ordering::Relaxed)
    }

    pub(super) fn check(&self, namespace: Namespace) -> Result<(), NoRoom> {
        match self.is_any_full.load(Ordering::Relaxed) {
            true => self.full.lock()[namespace.index()].map_or(Ok(()), Err),
            false => Ok(()),
        }
    }

    pub(super) fn refuse(&self, full: FullNamespaces) {
        *self.full.lock() = full;
        self.is_any_full
            .store(full.iter().any(Option::is_some), Ordering::Relaxed);
    }
}
