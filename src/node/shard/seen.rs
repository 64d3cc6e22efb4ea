//! Writes that clients have seen and some owners may lack. With them, reads through one node never
//! go back in time, even if another owner answers the next read, and what was read can be deleted.
//!
//! An owner that runs a forwarded request reports which writes of its key other owners may lack.
//! The asking node tells the next owner about them before it sends a request. An owner that lacks
//! some of them fetches them before it answers. If no reachable owner gets them in time, they are
//! given up and the waiting client gets an error.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::{Clock, DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;

use super::wanted::{Lack, Wanted};

/// How long an owner may lack seen writes before they are given up: several times longer than
/// replicas need to notice a difference and to fetch the data.
pub(crate) const LACKING_MAX: Duration = Duration::from_secs(3);

/// Runs of dots remembered per partition: some kilobytes. Older writes have reached all replicas
/// long ago.
const RUNS_MAX: usize = 1_024;

/// Writes that clients have seen, by partition.
#[derive(Debug, Default)]
pub(crate) struct Seen(BTreeMap<PartitionId, Sight>);

#[derive(Debug, Default)]
struct Sight {
    /// The deadline is set when this node lacks some of them while it should answer.
    wanted: Wanted,
    /// Those that were wanted when it was set. Later ones have not had that time.
    timed: DotSet,
    /// The owner that has all of them, or was told of all of them.
    at: Option<NodeId>,
    /// Whether it was told, and has not shown since that it has them.
    is_only_told: bool,
}

impl Seen {
    /// Clients have seen these writes; `at` has them.
    pub(crate) fn add(&mut self, partition: PartitionId, dots: &DotSet, at: Option<NodeId>) {
        if dots.is_empty() {
            return;
        }
        let sight = self.0.entry(partition).or_default();
        let has_all = sight.wanted.dots.is_empty() || sight.at == at;
        sight.wanted.dots.join(dots);
        sight.at = at.filter(|_| has_all);
        if sight.wanted.dots.len() > RUNS_MAX {
            (sight.wanted.dots, sight.at) = (dots.clone(), at);
        }
    }

    /// The same for writes that `at` has just now.
    pub(crate) fn require(&mut self, partition: PartitionId, dots: &DotSet, at: NodeId) {
        self.add(partition, dots, Some(at));
        // A copy that is always a little behind has lost nothing.
        if let Some(sight) = self.0.get_mut(&partition) {
            sight.wanted.deadline = None;
        }
    }

    /// The writes that `to` must be told of before it is asked, if any.
    pub(crate) fn untold(&mut self, partition: PartitionId, to: NodeId) -> Option<DotSet> {
        let sight = self.0.get_mut(&partition)?;
        if sight.at == Some(to) {
            return None;
        }
        (sight.at, sight.is_only_told) = (Some(to), true);
        Some(sight.wanted.dots.clone())
    }

    /// `owner` has run a request that needs the seen writes.
    pub(crate) fn confirm(&mut self, partition: PartitionId, owner: Option<NodeId>) {
        if let Some(sight) = self.0.get_mut(&partition) {
            sight.is_only_told &= sight.at != owner;
        }
    }

    /// Whether `owner` is known to have all seen writes of a partition.
    pub(crate) fn is_with(&self, partition: PartitionId, owner: Option<NodeId>) -> bool {
        let sight = self.0.get(&partition);
        sight.is_none_or(|sight| sight.at == owner && !sight.is_only_told)
    }

    /// Whether there are seen writes of a partition that an owner may lack.
    pub(crate) fn has(&self, partition: PartitionId) -> bool {
        self.0.contains_key(&partition)
    }

    /// Whether a copy with this clock lacks seen writes. They are forgotten when it has them, or has
    /// lacked them for too long.
    pub(crate) fn lack(&mut self, now: Instant, partition: PartitionId, clock: &Clock) -> Lack {
        let Some(sight) = self.0.get_mut(&partition) else {
            return Lack::Nothing;
        };
        let is_timed = sight.wanted.deadline.is_some() && !clock.covers(&sight.timed);
        if !is_timed && !clock.covers(&sight.wanted.dots) {
            sight.wanted.deadline = Some(now + LACKING_MAX);
            sight.timed.clone_from(&sight.wanted.dots);
        }
        let lack = sight.wanted.lack(now, Some(clock));
        if lack != Lack::Something {
            self.0.remove(&partition);
        }
        lack
    }

    /// Forgets the seen writes of a partition, which were given up.
    pub(crate) fn forget(&mut self, partition: PartitionId) {
        self.0.remove(&partition);
    }

    /// Owners for which `is_there` is false may have lost writes when they come back.
    pub(crate) fn distrust(&mut self, is_there: impl Fn(NodeId) -> bool) {
        for sight in self.0.values_mut() {
            sight.at = sight.at.filter(|at| is_there(*at));
        }
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::{ActorId, Dot};

    use super::*;

    const PARTITION: PartitionId = PartitionId(3);

    fn dot(n: u64) -> Dot {
        let actor = ActorId {
            node: NodeId(1),
            incarnation: 1,
        };
        Dot { actor, n }
    }

    #[test]
    fn another_owner_is_told_once() {
        let mut seen = Seen::default();
        let (one, two) = (NodeId(1), NodeId(2));
        seen.require(PARTITION, &DotSet::from_iter([dot(1)]), one);
        assert_eq!(seen.untold(PARTITION, one), None);
        assert!(seen.untold(PARTITION, two).is_some());
        assert_eq!(seen.untold(PARTITION, two), None);
        seen.require(PARTITION, &DotSet::from_iter([dot(3)]), one);
        assert!(seen.untold(PARTITION, two).unwrap().contains(dot(3)));
        seen.distrust(|_| false);
        assert!(seen.untold(PARTITION, two).is_some());
    }

    #[test]
    fn a_copy_lacks_what_was_seen_until_it_comes_or_is_given_up() {
        let mut seen = Seen::default();
        let at = |ms| Instant::from_elapsed(Duration::from_millis(ms));
        let mut clock = Clock::new();
        assert_eq!(seen.lack(at(0), PARTITION, &clock), Lack::Nothing);
        seen.require(PARTITION, &DotSet::from_iter([dot(2)]), NodeId(1));
        assert_eq!(seen.lack(at(0), PARTITION, &clock), Lack::Something);
        clock.add(dot(2));
        assert_eq!(seen.lack(at(9), PARTITION, &clock), Lack::Nothing);
        assert!(!seen.has(PARTITION));
        seen.require(PARTITION, &DotSet::from_iter([dot(3)]), NodeId(1));
        assert_eq!(seen.lack(at(10), PARTITION, &clock), Lack::Something);
        assert_eq!(seen.lack(at(3_010), PARTITION, &clock), Lack::ForTooLong);
        assert_eq!(seen.lack(at(3_010), PARTITION, &clock), Lack::Nothing);
    }

    /// A read was refused at once, because another one had lacked other writes long before.
    #[test]
    fn each_lack_gets_its_own_time() {
        let mut seen = Seen::default();
        let at = |s| Instant::from_elapsed(Duration::from_secs(s));
        let mut clock = Clock::new();
        seen.add(PARTITION, &DotSet::from_iter([dot(1)]), None);
        assert_eq!(seen.lack(at(0), PARTITION, &clock), Lack::Something);
        clock.add(dot(1));
        seen.add(PARTITION, &DotSet::from_iter([dot(2)]), None);
        assert_eq!(seen.lack(at(60), PARTITION, &clock), Lack::Something);
        seen.add(PARTITION, &DotSet::from_iter([dot(3)]), None);
        assert_eq!(seen.lack(at(63), PARTITION, &clock), Lack::ForTooLong);
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut seen = Seen::default();
        for n in 1..10_000 {
            seen.require(PARTITION, &DotSet::from_iter([dot(2 * n)]), NodeId(1));
        }
        assert!(seen.0[&PARTITION].wanted.dots.len() <= RUNS_MAX);
        assert!(seen.0[&PARTITION].wanted.dots.contains(dot(19_998)));
    }
}
