//! Writes of this node that a peer knows and this node's disk has lost, counted per peer until they
//! are reported.
//!
//! Partitions are compared one after the other. So the losses that a peer knows are reported when a
//! round of housekeeping has found no more of them.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;

/// The lost writes found since the last report.
#[derive(Debug, Default)]
pub(crate) struct Losses(BTreeMap<NodeId, Loss>);

/// The lost writes that one peer knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Loss {
    pub(crate) partitions: BTreeSet<PartitionId>,
    pub(crate) writes: u64,
    /// Whether this round has found more.
    is_news: bool,
}

impl Losses {
    /// `peer` knows `writes` more lost writes of a partition.
    pub(crate) fn add(&mut self, peer: NodeId, partition: PartitionId, writes: u64) {
        if writes > 0 {
            let loss = self.0.entry(peer).or_default();
            loss.partitions.insert(partition);
            loss.writes = loss.writes.saturating_add(writes);
            loss.is_news = true;
        }
    }

    /// Adds the losses that a shard has found.
    pub(crate) fn join(&mut self, found: Self) {
        for (peer, loss) in found.0 {
            let all = self.0.entry(peer).or_default();
            all.partitions.extend(loss.partitions);
            all.writes = all.writes.saturating_add(loss.writes);
            all.is_news = true;
        }
    }

    /// The losses that have not grown since the last call.
    pub(crate) fn take_settled(&mut self) -> Vec<(NodeId, Loss)> {
        let is_settled = |_: &NodeId, loss: &mut Loss| !std::mem::take(&mut loss.is_news);
        self.0.extract_if(.., is_settled).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_told_of_once_when_nothing_more_comes() {
        let mut losses = Losses::default();
        let mut found = Losses::default();
        found.add(NodeId(1), PartitionId(3), 2);
        found.add(NodeId(1), PartitionId(4), 0);
        losses.join(found);
        assert!(losses.take_settled().is_empty(), "more may come");
        let mut found = Losses::default();
        found.add(NodeId(1), PartitionId(5), 1);
        losses.join(found);
        assert!(losses.take_settled().is_empty(), "more has come");
        let settled = losses.take_settled();
        let [(NodeId(1), loss)] = settled.as_slice() else {
            panic!("{settled:?}");
        };
        assert_eq!((loss.partitions.len(), loss.writes), (2, 3));
        assert!(losses.take_settled().is_empty());
    }
}
