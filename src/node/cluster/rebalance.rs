//! Reports what is to be done with this node's copies. `roster_changes` and `handoff` do it.

use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::View;

use super::progress::{Progress, RebalanceStep};
use crate::data::Data;
use crate::shards::Shards;

impl Data {
    /// How far this node is with the partitions that it has to fetch and to give up.
    pub fn progress(&self, now: Now) -> Progress {
        let view = self.view();
        let is_owned = |id: &PartitionId| view.group(*id).is_owner;
        let owned = self.keyspace.all().filter(is_owned).count() as u64;
        self.look(now);
        self.progress.lock().progress(now, owned)
    }

    /// Whether this node serves requests for keys of the partition itself, and does not forward
    /// them.
    pub fn serves(&self, id: PartitionId) -> bool {
        let view = self.view();
        let shard = self.shards.known(id);
        shard.is_some_and(|shard| shard.lock().serves(&view, id))
    }

    /// Notes what is to be done now.
    pub(super) fn look(&self, now: Now) {
        let view = self.view();
        let is_gone = self.local_member.lock().is_gone();
        let steps = self.keyspace.all().map(|id| match is_gone {
            true => RebalanceStep::Nothing,
            false => self.step(&view, id),
        });
        let steps: Vec<RebalanceStep> = steps.collect();
        self.progress.lock().look(now, steps);
    }

    fn step(&self, view: &View, id: PartitionId) -> RebalanceStep {
        if self.successors(view, id).is_none() {
            return match self.shards.is_whole(id) {
                true => RebalanceStep::Keep,
                false => RebalanceStep::Fetch,
            };
        }
        match self.is_handed_over(view, id) {
            true => RebalanceStep::Nothing,
            false => RebalanceStep::GiveUp,
        }
    }
}

impl Shards {
    /// Whether this node's copy of a partition has ever had a write.
    pub fn has_writes(&self, id: PartitionId) -> bool {
        self.copy_is(id, |copy| !copy.clock().is_empty())
    }
}
