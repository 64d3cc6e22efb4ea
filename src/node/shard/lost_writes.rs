//! Writes of this node that a peer knows and this node's disk has lost, counted per peer until they
//! are reported.
//!
//! Partitions are compared one after the other. So the losses that a peer knows are reported when a
//! round of housekeeping has found no more of them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::Note;

/// The lost writes found since the last report.
#[derive(Debug, Default)]
pub(crate) struct Losses(BTreeMap<NodeId, Loss>);

/// The lost writes that one peer knows.
#[derive(Clone, Debug, Default)]
struct Loss {
    partitions: BTreeSet<PartitionId>,
    writes: u64,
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

    /// A note for each loss that has not grown since the last call.
    pub(crate) fn take_settled(&mut self) -> Vec<Note> {
        let is_settled = |_: &NodeId, loss: &mut Loss| !mem::take(&mut loss.is_news);
        let note = |(peer, loss): (NodeId, Loss)| Note::OwnWritesLost {
            peer,
            partitions: loss.partitions.len() as u64,
            writes: loss.writes,
        };
        self.0.extract_if(.., is_settled).map(note).collect()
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
        let lost = Note::OwnWritesLost {
            peer: NodeId(1),
            partitions: 2,
            writes: 3,
        };
        assert_eq!(losses.take_settled(), [lost]);
        assert!(losses.take_settled().is_empty());
    }
}
