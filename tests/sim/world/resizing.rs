//! The number of replicas changes while the cluster serves requests.

use netdb_core::placement::{Phase, Placement};

use crate::world::World;
use crate::world::node::keyspace;

impl World {
    /// An operator asks a node to change the number of replicas of each partition.
    pub fn change_replicas(&mut self, node: usize, count: u8) {
        let mut is_begun = false;
        self.act(node, |process, now| {
            let mut effects = Vec::new();
            let changed = process
                .data
                .cluster()
                .change_replicas(now, count, &mut effects);
            is_begun = changed.is_ok() && process.data.cluster().replicas().is_changing();
            process.settle(now, effects)
        });
        if is_begun {
            self.met.insert("number of replicas that was to change");
        }
    }

    /// Completes a change of the number of replicas as real nodes do: when every member reports
    /// that it has nothing left to fetch.
    pub fn settle_replicas(&mut self) {
        let roster = self.newest_roster();
        let Some(change) = roster.replicas().filter(|change| change.is_changing()) else {
            return;
        };
        let placement = Placement::of(&roster, keyspace(), self.plan.profile.replicas);
        let is_ready = |index: usize| {
            let process = self.nodes[index].process.as_ref();
            process.is_some_and(|process| {
                process.data.view().placement.fingerprint() == placement.fingerprint()
                    && process.data.cluster().phase() == Some(Phase::Active)
                    && process
                        .data
                        .cluster()
                        .progress(self.now_at(index))
                        .to_move()
                        == 0
            })
        };
        let members: Vec<usize> = roster.members().map(|(id, _)| self.index_of(id)).collect();
        let is_done = members.iter().all(|member| is_ready(*member));
        if self.plan.profile.awaits_copies && !is_done {
            return;
        }
        let Some(&node) = members.iter().find(|m| self.nodes[**m].process.is_some()) else {
            return;
        };
        let mut is_settled = false;
        self.act(node, |process, now| {
            let mut effects = Vec::new();
            is_settled = process
                .data
                .cluster()
                .settle_replicas(now, change, &mut effects);
            process.settle(now, effects)
        });
        if is_settled {
            self.met.insert("number of replicas that changed");
            self.see_resized();
        }
    }

    /// Every owner by the new number must hold a complete copy at once.
    fn see_resized(&mut self) {
        let (placement, replicas) = (self.placement(), self.replicas());
        for partition in keyspace().all() {
            for owner in placement.current(partition) {
                let replica = replicas.get(&(*owner, partition.0));
                if !replica.is_some_and(|replica| replica.is_whole) {
                    let what = format!("{owner} came to own {partition:?} and does not hold it");
                    return self.fail("owners_hold_what_a_change_gives_them", what);
                }
            }
        }
    }
}
