//! Writes that this node's clients must find, whichever copy answers them.
//!
//! Leases see to that for most writes. They do not for those at `write=one`, of an isolated node, or of
//! another region. So a node remembers the writes of these kinds that other owners have made for its
//! clients, and those that came before a published message. A request runs only on a copy that has them.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::placement::PartitionId;
use netdb_replication::Request;
use netdb_store::Partition;

/// How long a request looks for a copy with the required writes. Then they are given up, and a read
/// gets an error. Replicas notice a difference within a second.
pub(crate) const LACKING_MAX: Duration = Duration::from_secs(2);

/// Runs of dots remembered per partition: some kilobytes. Older writes have reached all replicas
/// long ago.
const RUNS_MAX: usize = 1_024;

/// The required writes of each partition of a shard.
#[derive(Debug, Default)]
pub(crate) struct RequiredWrites(BTreeMap<PartitionId, RequiredDots>);

#[derive(Debug, Default)]
struct RequiredDots {
    dots: DotSet,
    /// An owner that has all of `dots`, so that requests to it need not name them.
    holder: Option<NodeId>,
    /// Whether a client of this node has made any of these writes. If not, requests that only add
    /// data do not wait for them.
    are_own: bool,
}

impl RequiredWrites {
    /// Requires writes that `holder` has.
    pub(crate) fn add(
        &mut self,
        id: PartitionId,
        dots: &DotSet,
        holder: Option<NodeId>,
        are_own: bool,
    ) {
        if dots.is_empty() {
            return;
        }
        let required = self.0.entry(id).or_default();
        if required.dots.is_empty() || required.dots.len() > RUNS_MAX {
            (required.dots, required.holder) = (DotSet::new(), holder);
        }
        required.dots.join(dots);
        required.holder.take_if(|before| Some(*before) != holder);
        required.are_own |= are_own;
    }

    /// The writes that a request must find, unless the owner `to` is known to have them.
    pub(crate) fn of(
        &self,
        id: PartitionId,
        request: &Request,
        to: Option<NodeId>,
    ) -> Option<&DotSet> {
        let required = self.0.get(&id)?;
        let is_bound = request.key().is_some()
            && !request.needs_primary()
            && (required.are_own || !request.adds());
        (is_bound && (to.is_none() || to != required.holder)).then_some(&required.dots)
    }

    /// The writes that every read of a partition must find.
    pub(crate) fn of_reads(&self, id: PartitionId) -> DotSet {
        (self.0.get(&id).map(|required| required.dots.clone())).unwrap_or_default()
    }

    /// The writes that a request must find, if the copy here lacks some of them.
    pub(crate) fn lacked_by(&mut self, copy: &Partition, request: &Request) -> Option<&DotSet> {
        if copy.clock().covers(&self.0.get(&copy.id())?.dots) {
            self.forget(copy.id());
        }
        self.of(copy.id(), request, None)
    }

    /// Whether every request of a key in this partition needs certain writes.
    pub(crate) fn has_own(&self, id: PartitionId) -> bool {
        self.0.get(&id).is_some_and(|required| required.are_own)
    }

    /// An owner has run a request that named these writes.
    pub(crate) fn confirm(&mut self, id: PartitionId, dots: &DotSet, owner: Option<NodeId>) {
        if let Some(required) = self.0.get_mut(&id).filter(|of| of.dots == *dots) {
            required.holder = owner;
        }
    }

    pub(crate) fn forget(&mut self, id: PartitionId) {
        self.0.remove(&id);
    }

    /// Owners for which `is_there` is false may have lost writes when they come back.
    pub(crate) fn distrust(&mut self, is_there: impl Fn(NodeId) -> bool) {
        for required in self.0.values_mut() {
            required.holder.take_if(|holder| !is_there(*holder));
        }
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::{ActorId, Dot};

    use super::*;

    const PARTITION: PartitionId = PartitionId(3);

    fn dots(n: u64) -> DotSet {
        let actor = ActorId {
            node: NodeId(1),
            incarnation: 1,
        };
        DotSet::from_iter([Dot { actor, n }])
    }

    #[test]
    fn another_owner_is_told_until_it_has_run_a_request() {
        let mut required = RequiredWrites::default();
        let (one, two) = (Some(NodeId(1)), Some(NodeId(2)));
        let get = Request::Get { key: "key".into() };
        required.add(PARTITION, &dots(1), one, true);
        assert_eq!(required.of(PARTITION, &get, one), None);
        assert_eq!(required.of(PARTITION, &get, two), Some(&dots(1)));
        required.confirm(PARTITION, &dots(1), two);
        assert_eq!(required.of(PARTITION, &get, two), None);
        required.distrust(|_| false);
        assert_eq!(required.of(PARTITION, &get, two), Some(&dots(1)));
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut required = RequiredWrites::default();
        for n in 1..10_000 {
            required.add(PARTITION, &dots(2 * n), None, true);
        }
        let kept = &required.0[&PARTITION].dots;
        assert!(kept.len() <= RUNS_MAX + 1);
        assert!(dots(19_998).dots().all(|last| kept.contains(last)));
    }
}
