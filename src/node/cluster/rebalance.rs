//! Reports what is to be done with this node's copies. `roster_changes` and `handoff` do it.

use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::View;

use super::Cluster;
use super::progress::{Progress, RebalanceStep};

impl Cluster {
    /// How far this node is with the partitions that it has to fetch and to give up.
    pub fn progress(&self, now: Now) -> Progress {
        let view = self.copies.view();
        let is_owned = |id: &PartitionId| view.group(*id).is_owner;
        let owned = self.copies.keyspace().all().filter(is_owned).count() as u64;
        self.look(now);
        self.progress.lock().progress(now, owned)
    }

    /// Notes what is to be done now.
    pub(crate) fn look(&self, now: Now) {
        let view = self.copies.view();
        let is_gone = self.local_member.lock().is_gone();
        let steps = self.copies.keyspace().all().map(|id| {
            if is_gone {
                RebalanceStep::Nothing
            } else {
                self.step(&view, id)
            }
        });
        let steps: Vec<RebalanceStep> = steps.collect();
        self.progress.lock().look(now, steps);
    }

    fn step(&self, view: &View, id: PartitionId) -> RebalanceStep {
        if self.successors(view, id).is_none() {
            return if self.copies.is_whole(id) {
                RebalanceStep::Keep
            } else {
                RebalanceStep::Fetch
            };
        }
        if self.is_handed_over(view, id) {
            RebalanceStep::Nothing
        } else {
            RebalanceStep::GiveUp
        }
    }
}
