//! When a node founds a cluster of its own, because there is none to join, and when a cluster is
//! established.
//!
//! Two nodes that found clusters and meet later lose nothing: the copies of the older cluster are
//! complete, and the other cluster's data is merged into them. But until then each node knows only
//! half of the data, and clusters that are not meant for each other must never merge. So a cluster
//! is provisional only while its nodes look for their seeds.

use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{error, info};
use netdb_gossip::membership::{ClusterCard, Input};
use netdb_node::Cluster;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Operator;
use crate::gossip::seeds::JOIN_WAIT;
use crate::lifecycle::LOOK_AGAIN;
use crate::system::limiter::{Limiter, log_limited};

/// How often a member checks whether it is still a member.
const MEMBER_LOOK: Duration = Duration::from_millis(500);

/// How long live nodes may take to report their cluster before the first of them founds one: as
/// long as it takes to open the links and ask.
const ROSTER_WAIT: Duration = Duration::from_secs(1);

/// How long a cluster stays provisional if its nodes do not find their seeds. That is long enough
/// to start the other nodes by hand, and short enough that an address which is reused another day
/// causes no merge.
const PROVISIONAL_MAX: Duration = Duration::from_secs(3_600);

impl Operator {
    /// Founds a cluster whenever this node is in none and there is none to join: at its start, and if
    /// all members have removed each other. Also tells membership which cluster this node is in. Ends
    /// when the node stops or leaves.
    pub(crate) async fn run_founding(self: Arc<Self>, stopping: CancellationToken) {
        let limiter = Limiter::default();
        let began = Instant::now();
        let mut alone_since = began;
        let mut told = ClusterCard::default();
        let mut full_copies = None;
        while !self.node.cluster().is_gone() && !stopping.is_cancelled() {
            self.tell_cluster(&mut told).await;
            if self.node.cluster().phase().is_none() {
                if self.is_time(alone_since.elapsed(), &limiter) {
                    self.found(true);
                } else {
                    sleep(LOOK_AGAIN).await;
                }
                continue;
            }
            if let Some(holder) = self.members.snapshot().name_conflict {
                // Another live process is the same member. Writes that clients make here would reach no
                // other node. The data stays on disk.
                error!(
                    reason = %self.members.identity_taken( holder.addr),
                    "another live process has this node's place in the cluster; stopping, and keeping the data"
                );
                stopping.cancel();
                return;
            }
            self.plane.near_disk(|| self.settle_replicas());
            self.tell_of_full_copies(&mut full_copies);
            let is_provisional = told.founding.is_some_and(|one| one.is_provisional());
            if is_provisional && (self.seeds.are_found() || began.elapsed() >= PROVISIONAL_MAX) {
                self.establish();
                info!("the cluster is established: it merges with no other by itself");
                continue;
            }
            sleep(MEMBER_LOOK).await;
            alone_since = Instant::now();
        }
    }

    /// Founds a cluster, unless this node knows of one.
    pub(crate) fn found(&self, is_provisional: bool) {
        let founded = if is_provisional {
            self.change(Cluster::found_provisionally)
        } else {
            self.change(Cluster::found)
        };
        if founded {
            let name = &self.members.profile().name;
            info!(name, is_provisional, "founded a cluster");
        }
    }

    /// Tells membership which cluster this node is in, if that has changed.
    async fn tell_cluster(&self, told: &mut ClusterCard) {
        let card = ClusterCard {
            last_start: self.members.opening().last_start,
            replicas: Some(self.node.cluster().replicas()),
            ..self.members.card()
        };
        if card != *told {
            // This fails only if the membership task has ended.
            let _ = self
                .members
                .commands()
                .send(Input::Cluster(card.clone()))
                .await;
            *told = card;
        }
    }

    fn is_time(&self, elapsed: Duration, limiter: &Limiter) -> bool {
        let roster = self.members.snapshot();
        if roster.name_conflict.is_some() || roster.refused.is_some() {
            return false;
        }
        let others = roster.active_others().map(|member| member.identity.id);
        match others.min() {
            // This node has lost its roster, and belongs to the cluster of the members it remembers.
            None if !self.members.contacts().is_empty() => {
                log_limited!(limiter, "remembered members" => warn,
                    "no member of this node's cluster answers; waiting for one to join it again"
                );
                false
            }
            None if roster.heard => elapsed >= JOIN_WAIT,
            None => elapsed >= self.seeds.ready_wait(),
            // All nodes are new: the one with the smallest id founds the cluster.
            Some(first) if self.members.profile().id < first => {
                elapsed >= self.seeds.ready_wait().max(ROSTER_WAIT)
            }
            Some(_) => elapsed >= JOIN_WAIT,
        }
    }
}
