//! One replica of one partition (PROTOCOL sections 1 to 3).
//!
//! The clock says exactly which writes took effect here; the rows are a function of the clock (the
//! central invariant, S8 and S9: equal clocks have equal rows). Every operation below is one step
//! of that function: it computes the rows and clock entries that change from one snapshot, commits
//! them as one batch, and only then changes memory.
//!
//! The table maps each rule to its code and tests; a test compares it with the sources. R20 has no
//! code here: `dropped` deletes a copy when the caller says so. The test `random` checks all rules
//! at once, and `mutations` shows which test notices each broken rule.
//!
//! | rule | says | code | test |
//! |---|---|---|---|
//! | R1 | a new actor for every opening | `mod::open` | `n01_a_restart_after_a_lost_tail_issues_no_dot_twice`, `a_used_actor_is_refused` |
//! | R2 | a push adds its dot and live dots | `pushes::apply_pushes` | `n02_a_push_says_nothing_of_other_keys` |
//! | R3 | whole rows | `issue::issue`, `delta::take_group` | `n03_a_push_carries_siblings` |
//! | R4 | a token's dots never enter the clock | `issue::issue` | `n04_a_context_says_nothing_to_the_clock` |
//! | R5 | a delta merges its covers | `merge::apply_delta`, `check::check_delta` | `n05_a_piece_of_a_delta_covers_itself_only` |
//! | R6 | a row comes with all missing dots of its key | `delta::take_group` | `n34_a_row_brings_all_dots_of_its_key` |
//! | R7 | answers are one snapshot | `delta::delta`, `full_source::full_source` | `n07_a_delta_is_one_snapshot` |
//! | R8 | rows are filled before the clock moves | `merge::merge` | `n26_rows_are_filled_with_the_clock_before_the_message` |
//! | R9 | every covered dot is logged | `merge::new_dots`, `log::insert` | `n09_a_delete_is_passed_on_by_those_who_received_it` |
//! | R10 | below the floor a full sync | `log::reaches`, `log::bound`, `log::age` | `n10_below_the_floor_a_delta_is_no_answer` |
//! | R11 | a delete has a dot | `write::write` | `n11_a_delete_is_not_undone_by_a_sync` |
//! | R12 | clock entries are never pruned | `step::commit` | `n12_a_late_push_of_a_dead_actor_revives_nothing` |
//! | R13 | rows and clock in one batch | `step::commit` | `n14_a_crash_leaves_rows_and_clock_together`, `after_a_failed_commit_nothing_has_changed_and_nothing_will` |
//! | R14 | strip and fill by the base | `step::strip`, `merge::fill_for` | `n19_strip_forgets_nothing_above_a_gap`, `n20_fill_claims_nothing_above_a_gap`, `n41_deleting_many_takes_along_only_what_was_seen` |
//! | R15 | merge keeps losers | `merge::merge` | `n08_losers_of_last_write_wins_stay` |
//! | R16 | a full sync is staged, whole, echoed, with all live dots | `full_request::apply_full`, `stage::is_whole` | `n22_a_full_sync_without_its_rows_has_no_effect`, `n23_a_full_sync_spares_what_came_meanwhile`, `n27_a_full_sync_for_an_earlier_opening_is_refused`, `n33_rows_of_a_full_sync_take_no_effect_before_its_end` |
//! | R17 | a delta echoes the asker's actor | `check::check_address` | `n28_a_whole_clock_for_an_earlier_opening_is_refused`, `n29_a_delta_for_an_earlier_opening_is_refused` |
//! | R18 | voids come last | `delta::close` | `n24_voids_come_last` |
//! | R19 | holes are filled when all have frozen | `seal::freeze_dead`, `seal::seal_agreed`, `agree::refuses` | `n17_nothing_is_sealed_before_all_have_frozen_it` |
//! | R21 | a write gets its dot once, where it is accepted | `issue::issue` | `three_replicas_with_all_faults` |
//! | R22 | expiry removes the ended version | `upkeep::expire` | `n21_an_ending_version_takes_no_sibling_along` |
//! | R23 | an addition replaces its actor's sum only | `write::plan` | `an_addition_takes_no_other_actors_sum` |
//! | R24 | nothing is dropped for being stable | `upkeep::collect` | `three_replicas_with_all_faults` |
//! | R25 | a push whose dot is known is ignored | `pushes::apply_pushes` | `n12_a_late_push_of_a_dead_actor_revives_nothing`, `a_hole_of_a_lost_write_is_filled` |
//! | R26 | what cannot be read is an error | `table::read`, `mod::open` | `a_damaged_row_stops_what_needs_it_and_nothing_else`, `contradictions_on_disk_are_refused`, `a_database_behind_what_was_synced_is_refused` |
//! | R27 | a node takes its earlier openings' sums over once all of these are closed everywhere | `earlier::takes_over`, `earlier::look_back` | `n37_sums_are_taken_over_when_all_earlier_openings_are_closed`, `n38_sums_of_other_nodes_stay`, `n39_who_still_holds_a_copy_counts` |
//! | R28 | a range is deleted where all is that its writer had | `range::apply_range` | `n42_a_range_waits_for_what_its_writer_had`, `three_replicas_with_all_faults` |
//! | R45 | a range hides no write that its writer lacked | `range::begin_removing` | `n61_a_deleted_set_keeps_a_concurrent_member` |
//!
//! The engine holds all rows, memory some or all of them. Besides that cache, memory use does not
//! grow with the partition. Opening a partition reads the clock and the sums, not the rows.
//!
//! `write` and `issue` make writes, `step` commits them, `read` shows keys and elements, and `table`
//! holds the rows. `sync` exchanges data between replicas, `dead_actors` removes actors that are
//! gone, `recovery` handles data that a damaged disk lost. `injected_faults` breaks rules
//! in tests.

#[cfg(any(test, feature = "testing"))]
#[path = "tests/access.rs"]
mod access;
mod dead_actors;
mod draft;
mod frozen;
mod full_request;
mod history;
#[cfg(any(test, feature = "testing"))]
#[path = "tests/injected_faults.rs"]
mod injected_faults;
mod keys;
mod log;
mod merge;
mod options;
mod peers;
mod pushes;
mod range;
mod recovery;
#[cfg(any(test, feature = "testing"))]
#[path = "tests/replicas.rs"]
pub mod replicas;
mod restore;
mod rows;
mod stats;
mod sync;
mod table;
#[cfg(test)]
mod tests;
mod upkeep;
mod writer;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

pub use self::draft::snapshot::PartitionSnapshot;
pub use self::history::delta::DeltaAnswer;
pub use self::history::overlap::PushArrival;
pub use self::keys::census::WeightCensus;
pub use self::keys::collection::{Page, PageSize, VisibleKey};
pub use self::keys::ordered::OrderedView;
pub use self::log::LOG_ROW_BYTES;
pub use self::options::Options;
pub use self::range::RangeApplied;
pub use self::restore::{Restore, RestoreEnd, Restored};
pub use self::rows::arrival::TakenIn;
pub(crate) use self::rows::arrival::arriving;
pub use self::stats::PartitionStats;
pub use self::sync::full_source::{FullChunk, FullSource};
pub use self::sync::shelf::place_of;
pub use self::upkeep::{EXPIRE_KEYS_MAX, ExpirySweep};
pub use self::writer::Write;
pub use self::writer::{KnownRow, Place};

use netdb_core::clock::{ActorId, Clock, HybridClock};
use netdb_core::object::{Object, Row, Version, Versions};
use netdb_core::placement::PartitionId;

use self::dead_actors::promises::{Closings, Earlier};
use self::history::recent::RecentRanges;
use self::log::DotLog;
use self::rows::advance::Advance;
use self::rows::arrival::Arrival;
use self::rows::loss::Recovery;
use self::rows::removing::Removing;
use self::sync::shelf::Shelves;
use self::sync::stage::Stage;
use self::table::RowTable;
use super::engine::{Engine, Overlay, Unfinished};
use super::exchange::Push;
use super::{Changes, Refusal, StoreError};

/// The result of applying a message from a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Applied {
    /// The message took effect and was committed.
    New,
    /// All its effects were here already.
    Duplicate,
    /// All its data is here, and is [merged](Partition::take_in) step by step.
    Arriving,
    /// The message was not applied, and nothing was changed.
    Refused(Refusal),
}

/// Why data of a peer or a backup was not applied. Nothing was changed.
#[derive(Debug, Error)]
pub enum ApplyError {
    /// The data was refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The engine failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// One replica of one partition.
pub struct Partition {
    id: PartitionId,
    actor: ActorId,
    engine: Arc<dyn Engine>,
    options: Options,
    clock: Clock,
    table: RowTable,
    log: DotLog,
    hlc: HybridClock,
    peers: peers::KnownPeers,
    /// The partition has no other known replica, so no writes are logged.
    is_alone: bool,
    stage: Option<Stage>,
    shelves: Shelves,
    arrival: Option<Arrival>,
    /// The rows belong to a dropped copy and are being removed step by step.
    is_clearing: bool,
    removing: Option<Removing>,
    ranges: RecentRanges,
    closings: Closings,
    earlier: Earlier,
    recovery: Recovery,
    /// The clock is stored in many records: see [`pack`](Self::pack).
    is_scattered: bool,
    dot_conflicts: u64,
    /// Rows may have residual contexts that the clock covers by now.
    has_to_strip: Cell<bool>,
    /// The expiry times from which the current and the next step of the expiry sweep read the
    /// index.
    sweep_from_ms: (u64, u64),
    /// The listeners have heard of all keys that expired at these times.
    reported_ms: Range<u64>,
    /// The keys that have got a new expiry time after an earlier one had passed. The index no longer
    /// leads the sweep to their expired elements. A key that is missing here is noted at its next `EXPIRE`.
    renewed: BTreeSet<Bytes>,
    committer: rows::committer::Committer,
    /// Set if this partition is a draft itself.
    drafted: Option<Drafted>,
}

/// The state that only a draft has.
struct Drafted {
    /// A random number that keeps the draft's list positions distinct from those that the original
    /// makes meanwhile.
    salt: u64,
    /// The last counter that the partition's actor had issued when the draft was made.
    begun_after: u64,
    /// Whether the draft [is ahead](Partition::go_ahead).
    is_ahead: bool,
    /// Whether the original is the only copy that there ever was.
    is_of_only_copy: bool,
    snapshot: Arc<Overlay>,
    /// The draft's writes, each with its row name and its time, in case they must be repeated.
    writes: Vec<(Bytes, Write, u64)>,
    bytes: usize,
    /// The pushes of the draft's writes.
    pushes: Vec<Push>,
    /// For each list that those writes have changed, its length before them and the time of that count.
    list_lengths: BTreeMap<Bytes, (u64, u64)>,
}

impl Partition {
    /// Opens a partition with the data in `engine`: a new incarnation with its own `actor`.
    ///
    /// `actor` must be fresh: 64 random bits drawn for this incarnation (R1). A reused actor issues
    /// dots again after the last writes were lost, and two values under one dot are never
    /// reconciled (N01, N01w, N16). The actor becomes durable with its first write, not before.
    ///
    /// The log is only in memory: a peer that lacks writes from before the opening gets a full
    /// sync.
    pub fn open(
        id: PartitionId,
        actor: ActorId,
        engine: Arc<dyn Engine>,
        options: Options,
    ) -> Result<Self, StoreError> {
        let mut loaded = engine.reader().load(id)?;
        if loaded.clock.entry(actor).is_some() {
            return Err(StoreError::ActorReused(actor));
        }
        #[cfg(any(test, feature = "testing"))]
        let actor = injected_faults::reused(actor, &options, &loaded.clock);
        loaded.clock.settle(&[actor]);

        if loaded.clock.hash() != loaded.summary.clock {
            return Err(StoreError::Damaged {
                partition: id,
                what: "a clock that is not of the last batch",
            });
        }
        let (totals, seed) = (loaded.summary.totals, actor.incarnation);
        // The last incarnation may have ended between two steps of stripping.
        let has_to_strip = Cell::new(!totals.residuals.is_empty());
        let mut table = RowTable::new(id, options.keyspace, engine.clone(), totals, seed);
        let clock = loaded.clock;
        let log = DotLog::after(&clock);
        let mut shelves = Shelves::new(engine.clone(), id, actor.incarnation);
        let (mut arrival, mut removing) = (None, None);
        match loaded.unfinished {
            Some(Unfinished::Arrival(number)) => {
                arrival = Some(Arrival::again(&mut shelves, number)?);
            }
            Some(Unfinished::Range(number)) => {
                removing = Some(Removing::again(&mut shelves, number)?);
            }
            Some(Unfinished::Clearing) | None => {}
        }
        table.expect(arrival.as_ref().map(Arrival::clock));
        let mut partition = Self {
            log,
            shelves,
            arrival,
            removing,
            has_to_strip,
            is_clearing: loaded.unfinished == Some(Unfinished::Clearing),
            closings: Closings::new(loaded.frozen, loaded.peers),
            recovery: Recovery::new(loaded.rebuilding),
            is_scattered: loaded.is_scattered,
            ..Self::of_table(id, actor, engine, options, clock, table)
        };
        partition.find_survivors(None);
        Ok(partition)
    }

    /// A partition with the rows of `table` that is complete and has no operation in progress.
    fn of_table(
        id: PartitionId,
        actor: ActorId,
        engine: Arc<dyn Engine>,
        options: Options,
        clock: Clock,
        table: RowTable,
    ) -> Self {
        Self {
            id,
            actor,
            shelves: Shelves::new(engine.clone(), id, actor.incarnation),
            engine,
            options,
            clock,
            table,
            log: DotLog::default(),
            hlc: HybridClock::new(),
            peers: peers::KnownPeers::default(),
            is_alone: false,
            stage: None,
            arrival: None,
            is_clearing: false,
            removing: None,
            ranges: RecentRanges::default(),
            closings: Closings::default(),
            earlier: Earlier::default(),
            recovery: Recovery::default(),
            is_scattered: false,
            dot_conflicts: 0,
            sweep_from_ms: (0, 0),
            reported_ms: 0..0,
            renewed: BTreeSet::new(),
            has_to_strip: Cell::new(false),
            committer: rows::committer::Committer::default(),
            drafted: None,
        }
    }

    /// From now on `changes` is told which rows change.
    pub fn telling(mut self, changes: Arc<Changes>) -> Self {
        self.committer.tell(changes);
        self
    }

    /// The partition's number.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// The actor of this incarnation: it issues its dots, and identifies its digests.
    pub fn actor(&self) -> ActorId {
        self.actor
    }

    /// Whether the engine [is behind](Engine::is_behind).
    pub fn is_behind(&self) -> bool {
        self.engine.is_behind()
    }

    /// The exact set of dots whose effect is here.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// The hash of the clock. O(1).
    pub fn hash(&self) -> u64 {
        self.clock.hash()
    }

    /// A sum over the live versions that have no expiry. Replicas with equal clocks have equal
    /// fingerprints, unless there is a bug. O(1).
    pub fn fingerprint(&self) -> u64 {
        self.table.totals().fingerprint
    }

    /// Half of the fingerprint: enough to notice a difference.
    pub fn half_fingerprint(&self) -> u32 {
        self.fingerprint() as u32
    }

    /// The visible version of `key` at `wall_ms`: the last unexpired write, or a counter's sum.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`], which does not mean that the key is absent (R26).
    pub fn read(&self, key: &[u8], wall_ms: u64) -> Result<Option<Version>, StoreError> {
        Ok(self.read_row(key)?.versions.into_value_at(wall_ms))
    }

    /// The row from which [`read`](Self::read) takes its result.
    pub fn read_row(&self, key: &[u8]) -> Result<Row, StoreError> {
        self.check_readable()?;
        self.row(key)
    }

    /// All versions that this replica has of `key`, and their causal context. A client passes the
    /// context back to replace exactly what it read.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`], which does not mean that the key is absent (R26).
    pub fn object(&self, key: &[u8]) -> Result<Object, StoreError> {
        let row = self.read_row(key)?;
        let mut context = self.bases();
        #[cfg(any(test, feature = "testing"))]
        self.fill_up_to_maximum(&mut context);
        context.join(&row.own_context());
        Ok(Object {
            versions: row.versions,
            context,
        })
    }

    /// The versions of `key` that are here, even if the copy is incomplete: not for clients.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn versions(&self, key: &[u8]) -> Result<Versions, StoreError> {
        Ok(self.row(key)?.versions)
    }

    /// Whether the row `name` can be read without the disk.
    pub fn is_at_hand(&self, name: &[u8]) -> bool {
        self.table.is_at_hand(name)
    }
}
