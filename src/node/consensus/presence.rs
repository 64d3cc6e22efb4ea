//! What all groups of a node know alike: for how long its process has run, and whom it reaches.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_replication::View;

/// A longer pause between two steps means that the process has stood still.
const STALL: Duration = Duration::from_secs(1);

/// This process among the members.
#[derive(Default)]
pub(super) struct Presence {
    pub(super) boot: Option<u64>,
    /// Counts only the time in which this process ran, so that it blames no other for its own pause.
    pub(super) awake: Instant,
    /// When that was last advanced, and what it was when the process last stood still.
    stepped: Instant,
    pub(super) woke: Instant,
    /// The time that the work of the last step may take. A process that applies a large script has
    /// not stood still, and need not doubt its primary.
    pub(super) work: Duration,
    /// The members that it reaches, and since when the others are away.
    pub(super) reachable: BTreeSet<NodeId>,
    pub(super) away: BTreeMap<NodeId, Instant>,
    pub(super) is_stopping: bool,
    pub(super) is_closed: bool,
}

/// What has happened to a process since its last step.
#[derive(Default)]
pub(super) struct Upheaval {
    pub(super) has_stalled: bool,
    pub(super) gone: BTreeSet<NodeId>,
    pub(super) came: BTreeSet<NodeId>,
}

impl Presence {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            stepped: now,
            ..Self::default()
        }
    }

    /// Advances the time. Returns whether the process has stood still.
    pub(super) fn advance(&mut self, now: Instant) -> bool {
        let gap = now.since(self.stepped);
        self.stepped = self.stepped.max(now);
        self.awake = self.awake + gap.min(STALL / 2);
        let has_stalled = gap >= STALL + self.work;
        if has_stalled {
            self.woke = self.awake;
        }
        has_stalled
    }

    /// Follows a new view.
    pub(super) fn see(&mut self, view: &View, has_stalled: bool) -> Upheaval {
        let before = std::mem::replace(&mut self.reachable, &view.members & &view.reachable);
        let away = view.members.difference(&self.reachable);
        let since = |id: &NodeId| (*id, self.away.get(id).copied().unwrap_or(self.awake));
        self.away = away.map(since).collect();
        Upheaval {
            has_stalled,
            gone: &before - &self.reachable,
            came: &self.reachable - &before,
        }
    }

    pub(super) fn reaches_all(&self) -> bool {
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
