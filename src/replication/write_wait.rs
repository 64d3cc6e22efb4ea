//! Waiting until this node's copies have certain writes. All parts of a node use this one
//! mechanism.
//!
//! Each part adds its own rule: which writes it needs, from whom they are fetched, and what happens
//! if they do not come. `docs/architecture.md` lists the rules.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::{Clock, DotSet};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;

/// How long a request waits for one partition of a backlog, which is being fetched from a reachable peer.
/// That is enough for hundreds of megabytes.
pub const BACKLOG_WAIT: Duration = Duration::from_secs(60);

/// Writes, by partition.
pub type Frontier = Vec<(PartitionId, DotSet)>;

/// Says whether the copy of a partition lacks some of these writes.
pub type Lacks<'a> = &'a dyn Fn(PartitionId, &DotSet) -> bool;

/// The writes that the copies still lack, and since when.
#[derive(Clone, Debug, Default)]
pub struct WriteWait {
    lacking: BTreeMap<PartitionId, DotSet>,
    since: Instant,
    fetched: Option<Instant>,
}

impl WriteWait {
    /// Begins to wait for these writes.
    pub fn new(now: Instant, writes: impl IntoIterator<Item = (PartitionId, DotSet)>) -> Self {
        let mut wait = Self {
            since: now,
            ..Self::default()
        };
        wait.add(writes);
        wait
    }

    /// Begins to wait for all that the copies with these clocks have.
    pub fn for_clocks(now: Instant, clocks: &[(PartitionId, Clock)]) -> Self {
        Self::new(now, clocks.iter().map(|(id, clock)| (*id, clock.dots())))
    }

    /// Waits for these writes too.
    pub fn add(&mut self, writes: impl IntoIterator<Item = (PartitionId, DotSet)>) {
        for (id, dots) in writes.into_iter().filter(|(_, dots)| !dots.is_empty()) {
            self.lacking.entry(id).or_default().join(&dots);
        }
    }

    /// The awaited writes of each partition that lacked some at the last check.
    pub fn lacking(&self) -> &BTreeMap<PartitionId, DotSet> {
        &self.lacking
    }

    /// When the wait began.
    pub fn since(&self) -> Instant {
        self.since
    }

    /// Whether the wait has lasted long enough to fetch writes.
    pub fn has_fetched(&self) -> bool {
        self.fetched.is_some()
    }

    /// Whether all writes have come. Stops at the first partition that lacks some, so this is cheap
    /// enough for each message that arrives.
    pub fn is_over(&mut self, lacks: Lacks<'_>) -> bool {
        while let Some(first) = self.lacking.first_entry() {
            if lacks(*first.key(), first.get()) {
                return false;
            }
            first.remove();
        }
        true
    }

    /// Forgets each partition whose writes have come.
    pub fn prune(&mut self, lacks: Lacks<'_>) {
        self.lacking.retain(|id, dots| lacks(*id, dots));
    }

    /// The partitions to fetch now. Most writes come by themselves, so the first fetch is due only after
    /// `patience`, and each further one after `pause`.
    pub fn take_late(
        &mut self,
        now: Instant,
        patience: Duration,
        pause: Duration,
        lacks: Lacks<'_>,
    ) -> Vec<PartitionId> {
        if now < self.fetched.map_or(self.since + patience, |at| at + pause) {
            return Vec::new();
        }
        self.fetched = Some(now);
        self.prune(lacks);
        self.lacking.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::{ActorId, Dot, NodeId};

    use super::*;

    #[test]
    fn only_writes_that_are_late_are_fetched_and_only_after_each_pause() {
        let ms = Duration::from_millis;
        let at = |time| Instant::from_elapsed(ms(time));
        let actor = ActorId {
            node: NodeId(1),
            incarnation: 1,
        };
        let writes = |id| (PartitionId(id), DotSet::up_to(Dot { actor, n: 2 }));
        let mut wait = WriteWait::new(at(100), [writes(0), writes(1), writes(2)]);
        let lacks_one = &|id: PartitionId, _: &DotSet| id.0 == 1;
        for (time, is_late) in [(109, false), (110, true), (159, false), (160, true)] {
            assert!(!wait.is_over(lacks_one));
            let late = wait.take_late(at(time), ms(10), ms(50), lacks_one);
            assert_eq!(late, Vec::from_iter(is_late.then_some(PartitionId(1))));
        }
        assert!(wait.is_over(&|_, _| false));
    }
}
