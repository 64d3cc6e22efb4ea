//! Waits until enough owners of each partition have received a client's writes, as `WAIT` does.
//!
//! An owner has a client's write when it has everything that the write's actor wrote up to it. If an
//! earlier push was lost, the write counts as missing until sync has filled the hole.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use netdb_core::clock::{ActorId, Dot, DotSet, NodeId};
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_node::replication::{Call, bundled};
use netdb_node::request::{Reply, Request, RequestError};
use netdb_node::{Effect, Holder, View};
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until, timeout};

use super::{Requests, Submitted};
use crate::session::{CausalSession, Noted, PAST_WRITERS_MAX, Recipient};

/// How often a client that waits looks for owners that have come or gone.
const VIEW_INTERVAL: Duration = Duration::from_millis(50);

/// How many replicas must have a client's writes.
#[derive(Clone, Copy, Debug)]
pub struct Goal {
    /// Whether the owners that accepted the writes must still have them, on disk if `on_disk`.
    pub accepted: bool,
    /// How many other owners must have each write.
    pub others: usize,
    /// Whether only writes on disk count.
    pub on_disk: bool,
}

/// How many owners have a client's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reached {
    /// Whether all owners that accepted a write have it.
    pub accepted: bool,
    /// The number of other owners that have a write, for the write with the fewest.
    pub others: usize,
}

/// Why the node cannot tell how far the replicas are.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProgressError {
    /// The session had no room to note all writes.
    #[error(
        "this connection's writes are no longer all tracked: they were accepted by more than \
         {PAST_WRITERS_MAX} copies of partitions, or clients took too much memory; use a new \
         connection"
    )]
    Cut,
    /// The node returned an error.
    #[error("{0}")]
    Node(#[from] RequestError),
}

/// The writes of one actor in one partition, and an owner that should have them.
type Share = (PartitionId, ActorId, NodeId);

/// The owners for which a client waits.
#[derive(Default)]
struct Owners {
    /// Whether each owner has the writes. An owner has no entry until its wait has begun.
    have: BTreeMap<Share, bool>,
    waits: Vec<(Share, oneshot::Receiver<Reply>)>,
}

impl Requests<'_> {
    /// Waits until as many owners as `goal` asks for have the client's writes, or until the
    /// deadline, if there is one. Returns how many have them then. If the client has written
    /// nothing, every owner counts.
    ///
    /// # Errors
    /// [`ProgressError`]: the node cannot tell.
    pub async fn replicated(
        self,
        session: &CausalSession,
        goal: Goal,
        deadline: Option<Instant>,
    ) -> Result<Reached, ProgressError> {
        let is_met = |reached: &Reached| {
            reached.others >= goal.others && (reached.accepted || !goal.accepted)
        };
        self.follow_writes(session, goal.on_disk, deadline, reached, is_met)
            .await
    }

    /// Waits until `goal` other regions have the client's writes, or until the deadline. Returns
    /// how many have them then. A region counts if most of its owners have each write.
    ///
    /// # Errors
    /// [`ProgressError`]: the node cannot tell.
    pub async fn replicated_to_regions(
        self,
        session: &CausalSession,
        goal: usize,
        deadline: Option<Instant>,
    ) -> Result<usize, ProgressError> {
        self.follow_writes(session, false, deadline, regions_reached, |count| {
            *count >= goal
        })
        .await
    }

    async fn follow_writes<T>(
        self,
        session: &CausalSession,
        on_disk: bool,
        deadline: Option<Instant>,
        reached: fn(&View, &Noted, &BTreeMap<Share, bool>) -> T,
        is_met: impl Fn(&T) -> bool,
    ) -> Result<T, ProgressError> {
        let noted = session.noted();
        if noted.is_cut {
            return Err(ProgressError::Cut);
        }
        let holder = if on_disk {
            Holder::DiskOf
        } else {
            Holder::Owner
        };
        let mut asked = Owners::default();
        loop {
            let view = self.path.node.view();
            // The waits begin for the owners that have not been asked yet.
            for (partition, last) in last_writes(&noted) {
                for owner in owners(&view, partition) {
                    let share = (partition, last.actor, owner);
                    if asked.have.contains_key(&share) {
                        continue;
                    }
                    let dots = DotSet::up_to(last);
                    let has = match self.wait_for_writes(holder(owner), partition, dots, deadline) {
                        Submitted::Ready(Reply::Failed(error @ RequestError::InMemory)) => {
                            return Err(error.into());
                        }
                        Submitted::Ready(reply) => reply == Reply::Exists(true),
                        Submitted::Waiting(wait) | Submitted::Deferred(wait) => {
                            asked.waits.push((share, wait));
                            false
                        }
                    };
                    asked.have.insert(share, has);
                }
            }
            let reached = reached(&view, &noted, &asked.have);
            if is_met(&reached) || self.in_time(deadline, asked.hear()).await.is_none() {
                return Ok(reached);
            }
        }
    }

    /// Sends a request that changes nothing to one owner, which may be this node. The request is
    /// never forwarded: the owner answers from its own copy.
    pub fn ask_owner(self, owner: NodeId, request: Request) -> Submitted {
        (self.path.plane).act(|now, effects| self.ask_owner_in(now, effects, owner, request))
    }

    fn ask_owner_in(
        self,
        now: Now,
        effects: &mut Vec<Effect>,
        owner: NodeId,
        request: Request,
    ) -> Submitted {
        let path = self.path;
        let mut receiver = None;
        let waiter = || {
            let (sender, waiting) = oneshot::channel();
            receiver = Some(waiting);
            path.waiters.waiter(Recipient::One(sender), None, false)
        };
        let reply = (path.node.coordinator()).ask_owner(now, owner, request, waiter, effects);
        Submitted::of(reply, receiver)
    }

    /// Asks one owner for the clock of its copy.
    pub(super) fn ask_progress(self, owner: NodeId, partition: PartitionId) -> Submitted {
        let on_disk = false;
        self.ask_owner(owner, Request::Progress { partition, on_disk })
    }

    /// Asks the reachable owners in this region for their clocks of these partitions. The questions
    /// to one owner form a bundle, so the owner does not answer halfway through writing another bundle.
    pub(super) fn ask_progress_nearby(
        self,
        ids: Vec<PartitionId>,
    ) -> Vec<(PartitionId, Vec<(NodeId, Submitted)>)> {
        let view = self.path.node.view();
        self.path.plane.act(|now, effects| {
            let of_partition = |partition| {
                let on_disk = false;
                let ask = |owner: &NodeId| {
                    let request = Request::Progress { partition, on_disk };
                    (*owner, self.ask_owner_in(now, effects, *owner, request))
                };
                let owners = view.group(partition).near().reachable_owners.iter();
                (partition, owners.map(ask).collect())
            };
            let asked = ids.into_iter().map(of_partition).collect();
            *effects = bundled(std::mem::take(effects));
            asked
        })
    }

    /// Begins [the wait](netdb_node::Node::wait_for_writes). Dropping the result ends it.
    pub(super) fn wait_for_writes(
        self,
        holder: Holder,
        partition: PartitionId,
        dots: DotSet,
        deadline: Option<Instant>,
    ) -> Submitted {
        let (path, (sender, mut receiver)) = (self.path, oneshot::channel());
        let client = path.waiters.waiter(Recipient::One(sender), None, false);
        let left = deadline.map(|end| end.saturating_duration_since(Instant::now()));
        path.plane.act(|now, effects| {
            let (call, deadline) = (
                &mut Call::new(now, effects),
                left.map(|left| now.mono + left),
            );
            path.plane.near_disk(|| {
                path.node
                    .coordinator()
                    .wait_for_writes(call, holder, partition, dots, deadline, client)
            });
        });
        Submitted::of(receiver.try_recv().ok(), Some(receiver))
    }

    /// The result of `work`, unless the deadline passes or the node stops first. A request to a
    /// silent owner can outlast a short deadline, so the deadline is also enforced here.
    pub(super) async fn in_time<T>(
        self,
        deadline: Option<Instant>,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let over = async {
            match deadline {
                Some(deadline) if deadline <= Instant::now() => {}
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = over => None,
            () = self.path.tasks.stopping().cancelled() => None,
        }
    }
}

impl Owners {
    /// Waits until at least one wait has ended, or for `VIEW_INTERVAL`, and notes the results.
    async fn hear(&mut self) {
        let ended = poll_fn(|task| {
            let before = self.waits.len();
            self.waits.retain_mut(|(share, wait)| {
                let reply = Pin::new(wait).poll(task);
                if reply == Poll::Ready(Ok(Reply::Exists(true))) {
                    self.have.insert(*share, true);
                }
                reply.is_pending()
            });
            if self.waits.len() < before {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        // Unconstrained, because tokio's cooperative budget would hide the answers after the first
        // 128.
        let _ = timeout(VIEW_INTERVAL, unconstrained(ended)).await;
    }
}

/// The owners of a partition that can be asked, this node included if it is one.
fn owners(view: &View, partition: PartitionId) -> BTreeSet<NodeId> {
    let group = view.group(partition);
    let me = group.is_owner.then_some(view.me);
    group.reachable_owners.iter().copied().chain(me).collect()
}

/// The client's last write of each actor in each partition.
fn last_writes(noted: &Noted) -> impl Iterator<Item = (PartitionId, Dot)> {
    noted
        .written
        .iter()
        .flat_map(|(id, vector)| vector.iter().map(|(actor, n)| (*id, Dot { actor, n })))
}

fn reached(view: &View, noted: &Noted, have: &BTreeMap<Share, bool>) -> Reached {
    if noted.written.is_empty() {
        let others = |id| owners(view, id).len().saturating_sub(1);
        let all = view.placement.keyspace().all();
        return Reached {
            accepted: true,
            others: all.map(others).min().unwrap_or_default(),
        };
    }
    let mut reached = Reached {
        accepted: true,
        others: usize::MAX,
    };
    for (partition, Dot { actor, .. }) in last_writes(noted) {
        let mut holders = owners(view, partition);
        // The actor of a Raft group is no node, and the node of another actor may have failed or handed its
        // copy over. This node then takes its place, or else any owner that has the writes.
        let acceptor = [actor.node, view.me]
            .into_iter()
            .find(|id| holders.contains(id));
        holders.retain(|owner| have.get(&(partition, actor, *owner)) == Some(&true));
        let acceptor = acceptor.or(holders.first().copied());
        reached.accepted &= acceptor.is_some_and(|node| holders.remove(&node));
        reached.others = reached.others.min(holders.len());
    }
    reached
}

fn regions_reached(view: &View, noted: &Noted, have: &BTreeMap<Share, bool>) -> usize {
    let Some(all) = view.placement.regions() else {
        return 0;
    };
    let far = (0..all.names().len()).filter(|at| all.of(view.me) != Some(*at));
    let mut regions: Vec<BTreeSet<_>> = far.map(|at| all.members(at).collect()).collect();
    if noted.written.is_empty() {
        for id in view.placement.keyspace().all() {
            regions.retain(|region| has_majority(view, id, region, &owners(view, id)));
        }
    }
    for (id, Dot { actor, .. }) in last_writes(noted) {
        let mut holders = owners(view, id);
        holders.retain(|owner| have.get(&(id, actor, *owner)) == Some(&true));
        regions.retain(|region| has_majority(view, id, region, &holders));
    }
    regions.len()
}

/// Whether most of a partition's owners in a region are among `holders`.
fn has_majority(
    view: &View,
    id: PartitionId,
    region: &BTreeSet<NodeId>,
    holders: &BTreeSet<NodeId>,
) -> bool {
    let owners = view
        .group(id)
        .owners
        .iter()
        .filter(|id| region.contains(id));
    holders.intersection(region).count() * 2 > owners.count()
}
