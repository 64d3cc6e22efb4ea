//! How a replica recovers data that its disk has lost.
//!
//! *Rebuilding*: the copy is incomplete. It was damaged and set aside, or dropped because others
//! should have it, or never existed here. Rows come back through normal syncs. Until one of them
//! completes with a replica that vouches for a complete copy, a missing key may exist elsewhere:
//! the replica refuses reads and deletes, and accepts writes. A rebuilding replica vouches for
//! nothing, so two of them never take each other for complete.
//!
//! *Lost own writes*: a replica issues its own dots. If a peer has a dot of an earlier incarnation
//! of this replica and the replica lacks it, the disk has lost that write. It comes back like all
//! missing data, but an operator wants to know.

use std::sync::Arc;

use netdb_core::clock::{ActorId, Clock, Entry};

use super::Partition;
use crate::StoreError;
use crate::engine::{Batch, Engine};
use crate::exchange::Cover;

impl Partition {
    /// Treats this copy as incomplete until a peer says otherwise, because the node remembers no
    /// cluster. Writes nothing to disk.
    pub fn presume_rebuilding(&mut self) {
        self.rows.recovery_mut().presume_rebuilding();
    }

    /// Whether the durable mark for rebuilding has this value.
    pub fn is_marked(&self, rebuilding: bool) -> bool {
        self.rows.recovery().is_marked() == rebuilding
    }

    /// Marks this copy as incomplete, or as complete.
    ///
    /// # Errors
    /// The engine failed; the mark is unchanged.
    pub fn set_rebuilding(&mut self, rebuilding: bool) -> Result<(), StoreError> {
        self.rows.recovery_mut().end_presumption();
        if self.is_marked(rebuilding) {
            return Ok(());
        }
        self.rows.commit(Batch {
            rebuilding: Some(rebuilding),
            ..self.rows.unchanged()
        })
    }

    /// Notes that a sync has completed with a replica that vouches for a complete copy. Returns
    /// whether this replica was waiting for that.
    ///
    /// # Errors
    /// The engine failed; this replica still waits.
    pub fn rebuilt(&mut self) -> Result<bool, StoreError> {
        let waited = self.rows.is_rebuilding();
        self.set_rebuilding(false)?;
        Ok(waited)
    }

    /// Notes which dots of earlier incarnations of this replica `theirs` contains and this replica
    /// lacks. Returns how many are new. Does nothing while rebuilding: the copy is known to be
    /// incomplete then, and a dropped copy is no loss.
    pub fn note_lost(&mut self, theirs: &Clock) -> u64 {
        if self.rows.is_arriving() || !self.rows.recovery().may_have_lost() {
            return 0;
        }
        let before = self.rows.recovery().writes_lost();
        for (actor, entry) in Vec::from_iter(theirs.entries_unlike(self.rows.clock())) {
            if !self.rows.is_earlier(actor)
                || self.rows.clock().is_closed(actor)
                || entry.is_closed()
            {
                continue;
            }
            let own = self.rows.clock().entry(actor).unwrap_or_default();
            self.rows.recovery_mut().note_lost(actor, &entry, &own);
        }
        self.rows.recovery().writes_lost().saturating_sub(before)
    }

    /// Notes lost writes like [`note_lost`](Self::note_lost), among the dots of a delta before it
    /// is applied. A dot without a key is void: it never took effect here.
    pub fn note_lost_in(&mut self, covers: &[Cover]) -> u64 {
        let mut theirs = Clock::new();
        for cover in covers.iter().filter(|cover| cover.key.is_some()) {
            for (actor, runs) in cover
                .dots
                .actors()
                .filter(|(a, _)| self.rows.is_earlier(*a))
            {
                theirs.join_entry(actor, &Entry::of_runs(runs));
            }
        }
        self.note_lost(&theirs)
    }

    /// Whether the partition ever had another replica, as far as is known.
    pub fn has_had_peers(&self) -> bool {
        self.closings.has_peers()
    }

    /// Opens the same partition again with the data of `engine`, a later incarnation: see
    /// [`open`](Self::open). State that is not part of the data is carried over.
    pub fn reopened(&self, actor: ActorId, engine: Arc<dyn Engine>) -> Result<Self, StoreError> {
        let fresh = Self::open(self.id(), actor, engine, *self.rows.options())?;
        let mut fresh = fresh.telling(self.rows.committer().changes().clone());
        fresh.hlc = self.hlc.clone();
        fresh.dot_conflicts = self.dot_conflicts;
        fresh
            .rows
            .recovery_mut()
            .keep_presumption_of(self.rows.recovery());
        Ok(fresh)
    }

    /// Deletes this node's copy of the partition (PROTOCOL 3.11) and opens it again: empty,
    /// rebuilding, and with the fresh `actor`. The rows of a large copy are [removed step by
    /// step](Self::take_in) before the partition accepts anything else. The caller must know that
    /// the copy may go: all owners have confirmed that they have its data (R20).
    ///
    /// The dots of this incarnation are never issued again, whatever other replicas still know of
    /// them (R1, N16). The clock is deleted too, so a dot that a peer brings back is accepted like
    /// any other.
    ///
    /// After this call the old incarnation accepts no writes, and reads of it fail.
    ///
    /// # Errors
    /// [`StoreError::ActorReused`] and [`StoreError::Poisoned`]: nothing was changed. For any other
    /// error the engine failed, and only opening the partition again shows whether the copy still
    /// exists.
    pub fn dropped(&mut self, actor: ActorId) -> Result<Self, StoreError> {
        self.rows.committer().check(self.id())?;
        if actor == self.actor() || self.rows.clock().entry(actor).is_some() {
            return Err(StoreError::ActorReused(actor));
        }
        self.rows.clear()?;
        self.reopened(actor, self.rows.engine().clone())
    }
}
