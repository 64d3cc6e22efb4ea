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
//! | R7 | answers are one snapshot | `delta::delta`, `full_source::of` | `n07_a_delta_is_one_snapshot` |
//! | R8 | rows are filled before the clock moves | `merge::merge` | `n26_rows_are_filled_with_the_clock_before_the_message` |
//! | R9 | every covered dot is logged | `merge::new_dots`, `log::insert` | `n09_a_delete_is_passed_on_by_those_who_received_it` |
//! | R10 | below the floor a full sync | `log::reaches`, `log::bound`, `log::age` | `n10_below_the_floor_a_delta_is_no_answer` |
//! | R11 | a delete has a dot | `writer::write` | `n11_a_delete_is_not_undone_by_a_sync` |
//! | R12 | clock entries are never pruned | `step::commit` | `n12_a_late_push_of_a_dead_actor_revives_nothing` |
//! | R13 | rows and clock in one batch | `step::commit` | `n14_a_crash_leaves_rows_and_clock_together`, `after_a_failed_commit_nothing_has_changed_and_nothing_will` |
//! | R14 | strip and fill by the base | `step::strip`, `merge::fill_for` | `n19_strip_forgets_nothing_above_a_gap`, `n20_fill_claims_nothing_above_a_gap`, `n41_deleting_many_takes_along_only_what_was_seen` |
//! | R15 | merge keeps losers | `merge::merge` | `n08_losers_of_last_write_wins_stay` |
//! | R16 | a full sync is staged, whole, echoed, with all live dots | `full_request::apply_full`, `stage::is_whole` | `n22_a_full_sync_without_its_rows_has_no_effect`, `n23_a_full_sync_spares_what_came_meanwhile`, `n27_a_full_sync_for_an_earlier_opening_is_refused`, `n33_rows_of_a_full_sync_take_no_effect_before_its_end` |
//! | R17 | a delta echoes the asker's actor | `check::check_address` | `n28_a_whole_clock_for_an_earlier_opening_is_refused`, `n29_a_delta_for_an_earlier_opening_is_refused` |
//! | R18 | voids come last | `delta::close` | `n24_voids_come_last` |
//! | R19 | holes are filled when all have frozen | `seal::freeze_dead`, `seal::seal_agreed`, `agree::refuses` | `n17_nothing_is_sealed_before_all_have_frozen_it` |
//! | R21 | a write gets its dot once, where it is accepted | `issue::issue` | `three_replicas_with_all_faults` |
//! | R22 | expiry removes the ended version | `expiry::expire` | `n21_an_ending_version_takes_no_sibling_along` |
//! | R23 | an addition replaces its actor's sum only | `writer::plan` | `an_addition_takes_no_other_actors_sum` |
//! | R24 | nothing is dropped for being stable | `upkeep::collect` | `three_replicas_with_all_faults` |
//! | R25 | a push whose dot is known is ignored | `pushes::apply_pushes` | `n12_a_late_push_of_a_dead_actor_revives_nothing`, `a_hole_of_a_lost_write_is_filled` |
//! | R26 | what cannot be read is an error | `table::read`, `mod::open` | `a_damaged_row_stops_what_needs_it_and_nothing_else`, `contradictions_on_disk_are_refused`, `a_database_behind_what_was_synced_is_refused` |
//! | R27 | a node takes its earlier openings' sums over once all of these are closed everywhere | `earlier::takes_over`, `earlier::look_back` | `n37_sums_are_taken_over_when_all_earlier_openings_are_closed`, `n38_sums_of_other_nodes_stay`, `n39_who_still_holds_a_copy_counts` |
//! | R28 | a range is deleted where all is that its writer had | `range::apply_range` | `n42_a_range_waits_for_what_its_writer_had`, `three_replicas_with_all_faults` |
//! | R45 | a range hides no write that its writer lacked | `range::begin_removing`, `removal::find_survivors` | `n61_a_deleted_set_keeps_a_concurrent_member` |
//!
//! The engine holds all rows, memory some or all of them. Besides that cache, memory use does not
//! grow with the partition. Opening a partition reads the clock and the sums, not the rows.
//!
//! A [`Partition`] takes in what peers send: `pushes`, deltas (`merge`), full syncs, backups and deleted
//! ranges. Its parts do the rest, and each borrows only the state that it needs:
//!
//! | part | does |
//! |---|---|
//! | [`Rows`] | finds rows, and commits them with the clock. All other parts call it, and it calls none |
//! | [`Keys`] | reads rows as the keys and elements that clients see |
//! | [`Writer`] | gives the writes of this replica their dots |
//! | [`Expirer`] | removes what has expired |
//! | [`History`] | answers from the log of dots: deltas, and writes that overlap |
//! | [`DeadActors`] | knows which actors are being closed, and so which dots are refused |
//! | [`PartitionDraft`] | keeps writes that take effect later or never |

#[cfg(any(test, feature = "testing"))]
#[path = "tests/access.rs"]
mod access;
mod applied;
mod dead_actors;
mod draft;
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
mod push_step;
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

use std::hash::{Hash, Hasher};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Hlc, HybridClock};
use netdb_core::object::{PositionStamp, borrowed_value_row};
use netdb_core::placement::PartitionId;
use xxhash_rust::xxh3::Xxh3;

pub use self::applied::{Applied, ApplyError};
pub use self::dead_actors::agree::DeadActors;
pub use self::draft::PartitionDraft;
pub use self::draft::snapshot::PartitionSnapshot;
pub use self::history::History;
pub use self::history::delta::DeltaAnswer;
pub use self::keys::Keys;
pub use self::keys::census::WeightCensus;
pub use self::keys::collection::{Page, PageSize, VisibleKey};
pub use self::keys::ordered::OrderedView;
pub use self::log::LOG_ROW_BYTES;
pub use self::options::{EXPIRE_KEYS_MAX, Options};
pub use self::pushes::PushArrival;
pub use self::range::RangeApplied;
pub use self::restore::{Restore, RestoreEnd};
pub use self::rows::Rows;
pub use self::rows::arrival::TakenIn;
pub(crate) use self::rows::arrival::arriving;
pub use self::stats::PartitionStats;
pub use self::sync::full_source::{FullChunk, FullSource};
pub use self::sync::restored::Restored;
pub use self::sync::shelf::place_of;
pub use self::writer::expiry::{Expirer, ExpirySweep};
pub use self::writer::{KnownRow, Place, Write, Writer};

use self::dead_actors::earlier::Earlier;
use self::dead_actors::promises::Closings;
use self::history::recent::RecentRanges;
use self::log::DotLog;
use self::peers::KnownPeers;
use self::rows::advance::Advance;
use self::sync::stage::Stage;
use self::writer::WriterTerms;
use self::writer::expiry::SweepProgress;
use super::engine::{Engine, Overlay};
use super::{Changes, InjectedFault, StoreError};

/// One replica of one partition.
pub struct Partition {
    rows: Rows,
    log: DotLog,
    ranges: RecentRanges,
    hlc: HybridClock,
    peers: KnownPeers,
    /// The partition has no other known replica, so no writes are logged.
    is_alone: bool,
    stage: Option<Stage>,
    closings: Closings,
    earlier: Earlier,
    sweep: SweepProgress,
    dot_conflicts: u64,
    /// Set if this partition belongs to a [`PartitionDraft`].
    draft: Option<DraftTerms>,
}

/// How the writes of a draft differ from those of its original.
#[derive(Clone, Copy)]
struct DraftTerms {
    /// A random number that keeps the draft's list positions distinct from those that the original
    /// makes meanwhile.
    salt: u64,
    /// Whether the draft [is ahead](PartitionDraft::go_ahead).
    is_ahead: bool,
    /// Whether the original is the only copy that there ever was.
    is_of_only_copy: bool,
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
        let closings = Closings::new(mem::take(&mut loaded.frozen), mem::take(&mut loaded.peers));
        let rows = Rows::open(id, actor, engine, options, loaded)?;
        Ok(Self {
            log: DotLog::after(rows.clock()),
            closings,
            ..Self::of_rows(rows)
        })
    }

    /// A partition that knows nothing but its rows.
    fn of_rows(rows: Rows) -> Self {
        Self {
            rows,
            log: DotLog::default(),
            ranges: RecentRanges::default(),
            hlc: HybridClock::new(),
            peers: KnownPeers::default(),
            is_alone: false,
            stage: None,
            closings: Closings::default(),
            earlier: Earlier::default(),
            sweep: SweepProgress::default(),
            dot_conflicts: 0,
            draft: None,
        }
    }

    /// A partition with the present state of this one, which reads through `overlay`.
    fn above(&self, overlay: &Arc<Overlay>, draft: Option<DraftTerms>) -> Self {
        for (collection, gone_before_ms) in self.rows.table().take_uncounted() {
            // After an error the copy counts for itself, and reports that error.
            let _ = self.keys().expired_rows(&collection, gone_before_ms);
        }
        Self {
            hlc: self.hlc.clone(),
            earlier: self.earlier,
            draft,
            ..Self::of_rows(self.rows.above(overlay))
        }
    }

    /// A copy that no later write changes, that takes no writes, and that is read without any lock. No row
    /// is read or copied, but the engine keeps replaced data until the copy is dropped.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`]: the engine is closed.
    pub fn frozen(&self) -> Result<Self, StoreError> {
        self.rows.frozen().map(Self::of_rows)
    }

    /// From now on `changes` is told which rows change.
    pub fn telling(mut self, changes: Arc<Changes>) -> Self {
        self.rows.committer_mut().tell(changes);
        self
    }

    /// The partition's number.
    pub fn id(&self) -> PartitionId {
        self.rows.id()
    }

    /// The [actor](Rows::actor) of this incarnation.
    pub fn actor(&self) -> ActorId {
        self.rows.actor()
    }

    /// The [clock](Rows::clock) of the rows.
    pub fn clock(&self) -> &Clock {
        self.rows.clock()
    }

    /// Whether a test has switched this fault on.
    pub fn breaks(&self, fault: InjectedFault) -> bool {
        self.rows.breaks(fault)
    }

    /// The rows, with all their versions.
    pub fn rows(&self) -> &Rows {
        &self.rows
    }

    /// The keys, as clients see them.
    pub fn keys(&self) -> Keys<'_> {
        Keys::of(&self.rows)
    }

    /// The recent writes.
    pub fn history(&self) -> History<'_> {
        History::of(&self.rows, &self.log, &self.ranges)
    }

    /// What is known about dead actors.
    pub fn dead_actors(&self) -> DeadActors<'_> {
        DeadActors::of(&self.rows, &self.closings, &self.peers, &self.earlier)
    }

    /// The part that writes.
    pub fn writer(&mut self) -> Writer<'_> {
        let terms = self.writer_terms();
        let Self {
            rows,
            log,
            hlc,
            earlier,
            ..
        } = self;
        Writer::of(rows, log, hlc, earlier, terms)
    }

    /// The part that removes what has expired.
    pub fn expirer(&mut self) -> Expirer<'_> {
        let terms = self.writer_terms();
        let Self {
            rows,
            log,
            hlc,
            earlier,
            sweep,
            ..
        } = self;
        Expirer::of(Writer::of(rows, log, hlc, earlier, terms), sweep)
    }

    fn writer_terms(&self) -> WriterTerms {
        WriterTerms {
            is_alone: self.is_alone,
            is_only_copy: self.is_only_copy(),
            is_draft: self.is_draft(),
            is_ahead: self.draft.is_some_and(|draft| draft.is_ahead),
        }
    }

    /// Whether there never was another replica.
    fn is_only_copy(&self) -> bool {
        let never_had_another = !self.has_had_peers() && !self.rows.is_rebuilding();
        let own = self.earlier.is_single && self.is_alone && never_had_another;
        self.draft.map_or(own, |draft| draft.is_of_only_copy)
    }

    /// Runs `work`, whose commits are [staged](crate::engine::Batch::is_staged) if `is_staging` is set. The caller
    /// must flush the engine before it sends or confirms staged writes.
    pub fn staging<T>(&mut self, is_staging: bool, work: impl FnOnce(&mut Self) -> T) -> T {
        self.rows.committer_mut().stage(is_staging);
        let done = work(self);
        self.rows.committer_mut().stage(false);
        done
    }

    /// The time at which a write at `wall_ms` decides what has expired: that of its own timestamp,
    /// so the new version is later than every version that the write treats as expired.
    pub fn judged_at(&self, wall_ms: u64) -> u64 {
        match self.draft {
            Some(_) => wall_ms,
            None => self.last_timestamp(wall_ms).wall_ms(),
        }
    }

    /// The first time from `wall_ms` on that is later than the timestamps of all writes here.
    pub fn time_after_writes(&self, wall_ms: u64) -> u64 {
        self.last_timestamp(wall_ms).wall_ms() + 1
    }

    /// The timestamp of the latest write here, or the first one of `wall_ms` if that is later.
    pub fn last_timestamp(&self, wall_ms: u64) -> Hlc {
        Hlc::at(wall_ms).max(self.hlc.last_at(wall_ms))
    }

    /// The stamp for the positions of the next write. Every write takes a new dot, and no other
    /// replica has this actor. Consecutive stamps differ in few bytes, so positions compress well.
    pub fn position_stamp(&self) -> PositionStamp {
        let mut hasher = Xxh3::new();
        self.actor().hash(&mut hasher);
        self.draft.inspect(|draft| draft.salt.hash(&mut hasher));
        PositionStamp(
            hasher
                .finish()
                .wrapping_add(self.clock().base(self.actor())),
        )
    }

    /// Whether this partition belongs to a draft.
    pub fn is_draft(&self) -> bool {
        self.draft.is_some()
    }

    /// Whether a draft of this partition exists.
    pub fn has_draft(&self) -> bool {
        self.rows.committer().has_draft()
    }

    /// Tells the draft of this partition, if there is one, that a plain write deletes all elements of
    /// `key`. An element that the draft adds may depend on the deleted ones, although it has another row.
    pub fn note_deletion(&self, key: &[u8]) {
        if let Some(snapshot) = self.rows.committer().snapshot() {
            snapshot.note_changed_below(Bytes::copy_from_slice(&borrowed_value_row(key)));
        }
    }
}
