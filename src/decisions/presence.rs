//! The state that all groups of a node share: for how long the process has run, and which members
//! it reaches.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_replication::View;

/// A longer pause between two steps means that the process has stood still.
const STALL: Duration = Duration::from_secs(1);

/// The running time of this process, and the members that it reaches.
#[derive(Default)]
pub(crate) struct Presence {
    boot: Option<u64>,
    disk: Option<u64>,
    awake: Instant,
    /// When `awake` was last advanced.
    stepped: Instant,
    woke: Instant,
    work: Duration,
    reachable: BTreeSet<NodeId>,
    away: BTreeMap<NodeId, Instant>,
    is_stopping: bool,
    is_closed: bool,
}

/// What has happened to a process since its last step.
#[derive(Default)]
pub(crate) struct PeerChanges {
    pub(crate) has_stalled: bool,
    pub(crate) gone: BTreeSet<NodeId>,
    pub(crate) came: BTreeSet<NodeId>,
}

impl Presence {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            stepped: now,
            ..Self::default()
        }
    }

    pub(crate) fn set_boot(&mut self, boot: u64) {
        self.boot = Some(boot);
    }

    pub(crate) fn boot(&self) -> Option<u64> {
        self.boot
    }

    pub(crate) fn set_disk(&mut self, disk: u64) {
        self.disk = Some(disk);
    }

    /// The id of the data's storage, which outlasts a reboot. A copy of the data has another id.
    pub(crate) fn disk(&self) -> Option<u64> {
        self.disk
    }

    /// Counts only the time in which this process ran, so that it blames no other for its own pause.
    pub(crate) fn awake(&self) -> Instant {
        self.awake
    }

    /// What [`awake`](Self::awake) was when the process last stood still.
    pub(crate) fn woke(&self) -> Instant {
        self.woke
    }

    /// The members that this process reaches.
    pub(crate) fn reachable(&self) -> &BTreeSet<NodeId> {
        &self.reachable
    }

    /// Since when the other members are away.
    pub(crate) fn away(&self) -> &BTreeMap<NodeId, Instant> {
        &self.away
    }

    /// Whether the process is about to end.
    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    pub(crate) fn stop(&mut self) {
        self.is_stopping = true;
    }

    /// Whether the process has left its groups for good.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(crate) fn close(&mut self) {
        self.is_closed = true;
    }

    /// Sets the time that the work of the last step may take. A process that applies a large script has
    /// not stood still, and need not doubt its primary.
    pub(crate) fn allow_work(&mut self, work: Duration) {
        self.work = work;
    }

    /// Whether the process has stood still since its last step.
    pub(crate) fn has_stalled(&self, now: Instant) -> bool {
        now.since(self.stepped) >= STALL + self.work
    }

    /// Advances the time. Returns whether the process has stood still.
    pub(crate) fn advance(&mut self, now: Instant) -> bool {
        let (gap, has_stalled) = (now.since(self.stepped), self.has_stalled(now));
        self.stepped = self.stepped.max(now);
        self.awake = self.awake + gap.min(STALL / 2);
        if has_stalled {
            self.woke = self.awake;
        }
        has_stalled
    }

    /// Takes the reachable members from a new view, and returns which have come and gone.
    pub(crate) fn see(&mut self, view: &View, has_stalled: bool) -> PeerChanges {
        let before = std::mem::replace(&mut self.reachable, &view.members & &view.reachable);
        let away = view.members.difference(&self.reachable);
        let since = |id: &NodeId| (*id, self.away.get(id).copied().unwrap_or(self.awake));
        self.away = away.map(since).collect();
        PeerChanges {
            has_stalled,
            gone: &before - &self.reachable,
            came: &self.reachable - &before,
        }
    }

    pub(crate) fn reaches_all(&self) -> bool {
        self.away.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_work_is_no_stall() {
        let mut presence = Presence::new(Instant::ZERO);
        presence.work = 30 * STALL;
        assert!(!presence.advance(Instant::ZERO + 30 * STALL));
        assert!(presence.advance(Instant::ZERO + 61 * STALL));
    }
}
