//! When a node founds a cluster of its own, because there is none to join, and when a cluster is
//! established.
//!
//! [`netdb_gossip::founding`] says what a node without data waits for. Where that cannot rule out a
//! second cluster, the two merge when they meet. Clusters that are not meant for each other must
//! never merge, so a cluster is provisional only while its nodes look for their seeds.
//!
//! A node without seeds founds a cluster at once, and cannot know that it has lost a disk. The other
//! members can tell it: they keep calling its address, and their roster has its name. From then on the
//! node decides nothing.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{error, info};
use netdb_gossip::founding::Obstacle;
use netdb_gossip::membership::{ClusterCard, Input};
use netdb_node::Cluster;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Operator;
use crate::directory;
use crate::gossip::seeds::JOIN_WAIT;
use crate::lifecycle::LOOK_AGAIN;
use crate::system::limiter::{Limiter, log_limited};
use crate::upgrade::inquiry::answers;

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
        let (mut alone_since, mut unhindered_since) = (began, began);
        let mut told = ClusterCard::default();
        let mut full_copies = None;
        while !self.node.cluster().is_gone() && !stopping.is_cancelled() {
            self.tell_cluster(&mut told).await;
            if self.node.cluster().phase().is_none() {
                if self
                    .obstacle()
                    .is_some_and(|it| it != Obstacle::Unconfirmed)
                {
                    unhindered_since = Instant::now();
                    if began.elapsed() >= self.seeds.ready_wait() {
                        log_limited!(limiter, "founding" => warn,
                            "this node waits for {}", self.waits_for().unwrap_or_default()
                        );
                    }
                } else if self.is_time(alone_since.elapsed(), unhindered_since.elapsed(), &limiter)
                {
                    if self.are_all_empty().await {
                        self.found(true);
                        continue;
                    }
                    sleep(MEMBER_LOOK).await;
                }
                sleep(LOOK_AGAIN).await;
                continue;
            }
            if let Some(holder) = self.members.snapshot().name_conflict {
                // Another live process is the same member. Writes that clients make here would reach no
                // other node. The data stays on disk.
                error!(
                    reason = %self.members.identity_taken( holder.addr),
                    "another running process is the same member as this node; stopping, and \
                     keeping the data"
                );
                stopping.cancel();
                return;
            }
            self.plane.near_disk(|| self.settle_replicas());
            self.tell_of_full_copies(&mut full_copies);
            let is_provisional = told.founding.is_some_and(|one| one.is_provisional());
            if is_provisional && (self.seeds.are_found() || began.elapsed() >= PROVISIONAL_MAX) {
                self.establish();
                info!(
                    "the cluster is established: it no longer merges with other clusters \
                     automatically"
                );
                continue;
            }
            sleep(MEMBER_LOOK).await;
            (alone_since, unhindered_since) = (Instant::now(), Instant::now());
        }
    }

    /// Whether this node started without data, and has been in no cluster since.
    fn is_new(&self) -> bool {
        self.seeds.has_started_empty() && self.node.cluster().roster().nodes().next().is_none()
    }

    /// Why this node may not found a cluster now; none if it may, or if it is not new.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        self.is_new()
            .then(|| self.seeds.surroundings().obstacle())?
    }

    /// Asks the nodes that a new node has met whether they are in a cluster.
    async fn are_all_empty(&self) -> bool {
        if !self.is_new() {
            return self.node.cluster().roster().is_empty();
        }
        let met = self.seeds.surroundings().met.into_keys().collect();
        let answers = answers(self.members.profile(), met).await;
        // Further nodes may have appeared meanwhile.
        let mut around = self.seeds.surroundings();
        for (addr, answer) in answers {
            around.met.insert(addr, answer.first_id.is_none());
        }
        around.obstacle().is_none()
    }

    /// What this node waits for before it is in a cluster that may decide, and what to do about that.
    pub fn waits_for(&self) -> Option<String> {
        if (self.node.decisions().inbox().seeds()).is_summoned(&self.node.view()) {
            return self.summoner.borrow().map(summons_remedy);
        }
        let (obstacle, missing) = (self.obstacle()?, self.seeds.missing_words());
        let missing = (!missing.is_empty()).then(|| format!(" Seeds not reached: {missing}."));
        Some(format!(
            "an existing cluster to join, or for {obstacle}.{} Start or reconnect the other nodes, \
             or if no node has data: netdb decisions --recover",
            missing.unwrap_or_default()
        ))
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
            info!(name, is_provisional, "created a new cluster");
        }
    }

    /// Tells membership which cluster this node is in, if that has changed.
    async fn tell_cluster(&self, told: &mut ClusterCard) {
        let card = self.members.card();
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

    /// Whether this node should found a cluster now. It has had no cluster for the time `elapsed`,
    /// and no obstacle for the time `unhindered`.
    fn is_time(&self, elapsed: Duration, unhindered: Duration, limiter: &Limiter) -> bool {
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
            // The node with the smallest id may still be waiting for something. The others take
            // over one after the other, in the order of their ids.
            Some(_) => {
                let before = roster
                    .active_others()
                    .filter(|it| it.identity.id < roster.me.id);
                unhindered >= JOIN_WAIT * before.count() as u32
            }
        }
    }

    /// Asks the other clusters that contact this node whether they have a member of its name. Ends
    /// once this node's cluster has had another member.
    pub(crate) async fn heed_callers(self: Arc<Self>) {
        let (profile, mut changes) = (self.members.profile(), self.members.changes());
        let is_solitary = || (self.node.cluster().roster().nodes()).all(|id| id == profile.id);
        while changes.changed().await.is_ok() && is_solitary() {
            for (addr, answer) in answers(profile, self.members.callers()).await {
                let summoner = *self.summoner.borrow();
                if !answer.has_namesake {
                    self.members.forget_caller(addr);
                    if summoner == Some(addr) {
                        info!(%addr, "the other cluster no longer has a member with this node's name");
                        self.summon(None);
                    }
                } else if summoner.is_none() && is_solitary() {
                    self.summon(Some(addr));
                    if !self.is_unwritten() {
                        error!("this node waits for {}", summons_remedy(addr));
                    }
                }
            }
        }
    }

    fn summon(&self, by: Option<SocketAddr>) {
        let seeds = self.node.decisions().inbox().seeds();
        seeds.note_summons(by.is_some());
        self.summoner.send_replace(by);
    }

    /// Waits until an established cluster that has a member with this node's name has contacted
    /// this node. Returns the address of that cluster's member.
    pub async fn summoned(&self) -> SocketAddr {
        let mut changes = self.summoner.subscribe();
        loop {
            if let Some(addr) = *changes.borrow_and_update() {
                return addr;
            }
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }

    /// Whether this node has never held a client's key, and has no quarantined data that might hold
    /// one.
    pub fn is_unwritten(&self) -> bool {
        self.members.opening().quarantine.is_none()
            && !self.plane.near_disk(|| self.node.cluster().has_held_keys())
    }

    /// Deletes the data and the identity of a node that has stopped, so that it starts as a new
    /// node. Blocks.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn discard_directory(&self) -> std::io::Result<()> {
        let identity = self.members.opening().identity.as_ref();
        let place: Option<&Path> = identity.map(|file| file.directory());
        place.map_or(Ok(()), directory::discard)
    }
}

/// The advice for an operator when the cluster of the member at `caller` has a member with this
/// node's name.
fn summons_remedy(caller: SocketAddr) -> String {
    format!(
        "an operator, and makes no decisions: it has created a new cluster, but the cluster at \
         {caller} has a member with the same name. To discard this node's data, start it with an \
         empty directory and --seed {caller}; to keep the data: netdb merge {caller}; to continue \
         alone: netdb decisions --recover"
    )
}
