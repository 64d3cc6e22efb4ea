//! How far replicas have received a client's writes: they are asked until enough of them have.
//!
//! Each owner of each partition is asked repeatedly for the clock of its copy; its last answer
//! counts. An owner has a client's write when it has everything that the write's actor wrote up to
//! it. If an earlier push was lost, the write counts as missing until sync has filled the hole.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thiserror::Error;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::causal_session::{CausalSession, Noted, PAST_WRITERS_MAX};
use super::recipient::Recipient;
use super::views::Submitted;
use crate::clock::{Clock, NodeId, VersionVector};
use crate::node::View;
use crate::node::request::{Reply, Request, RequestError};
use crate::placement::PartitionId;
use crate::runtime::Handle;

/// The longest pause before the owners are asked again.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Repeated questions to owners, until a deadline or the end of the node. The pause in between
/// doubles each time: nearly every write arrives within a round trip; the others wait for sync or for
/// a node.
pub(super) struct Attempts<'a> {
    pause: Duration,
    deadline: Option<Instant>,
    stopping: &'a CancellationToken,
}

impl<'a> Attempts<'a> {
    pub(super) fn of(node: &'a Handle, deadline: Option<Instant>) -> Self {
        Self {
            pause: Duration::from_millis(1),
            deadline,
            stopping: &node.core().stopping,
        }
    }

    /// Waits before the next attempt. Returns `false` at once if there is to be none.
    pub(super) async fn again(&mut self) -> bool {
        let now = Instant::now();
        let wake = now + self.pause;
        let wake = self.deadline.map_or(wake, |deadline| deadline.min(wake));
        if wake <= now || self.stopping.is_cancelled() {
            return false;
        }
        tokio::time::sleep_until(wake).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        true
    }
}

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
        "this connection's writes are not all known any more: they were accepted by more than \
         {PAST_WRITERS_MAX} copies of partitions, or clients took too much memory; use a new \
         connection"
    )]
    Cut,
    /// The node returned an error.
    #[error("{0}")]
    Node(#[from] RequestError),
}

/// The last known clock of one copy, and the request for a newer one.
#[derive(Default)]
struct ReplicaClock {
    known: Option<Clock>,
    asked: Option<oneshot::Receiver<Reply>>,
}

#[doc(hidden)]
impl Handle {
    /// Waits until as many owners as `goal` asks for have the client's writes, or until the
    /// deadline, if there is one. Returns how many have them then. If the client has written
    /// nothing, every owner counts.
    ///
    /// # Errors
    /// [`ProgressError`]: the node cannot tell.
    pub async fn replicated(
        &self,
        session: &CausalSession,
        goal: Goal,
        deadline: Option<Instant>,
    ) -> Result<Reached, ProgressError> {
        let noted = session.noted();
        if noted.is_cut {
            return Err(ProgressError::Cut);
        }
        let mut copies = BTreeMap::new();
        let mut attempts = Attempts::of(self, deadline);
        loop {
            let view = self.core().data.view();
            self.ask_copies(&view, &noted, goal.on_disk, &mut copies)?;
            let reached = reached(&view, &noted, &copies);
            let is_met = reached.others >= goal.others && (reached.accepted || !goal.accepted);
            if is_met || !attempts.again().await {
                return Ok(reached);
            }
        }
    }

    /// Takes in the clocks that have arrived, and asks the copies that lack a write.
    fn ask_copies(
        &self,
        view: &View,
        noted: &Noted,
        on_disk: bool,
        copies: &mut BTreeMap<(PartitionId, NodeId), ReplicaClock>,
    ) -> Result<(), ProgressError> {
        for (partition, vector) in &noted.written {
            for owner in owners(view, *partition) {
                let copy = copies.entry((*partition, owner)).or_default();
                if copy.known.as_ref().is_some_and(|clock| has(clock, vector)) {
                    continue;
                }
                if let Some(asked) = &mut copy.asked {
                    match asked.try_recv() {
                        Ok(reply) => copy.take(reply),
                        Err(oneshot::error::TryRecvError::Empty) => continue,
                        Err(oneshot::error::TryRecvError::Closed) => copy.asked = None,
                    }
                    continue;
                }
                let question = Request::Progress {
                    partition: *partition,
                    on_disk,
                };
                match self.ask_owner(owner, question) {
                    Submitted::Ready(Reply::Failed(error @ RequestError::InMemory)) => {
                        return Err(error.into());
                    }
                    Submitted::Ready(reply) => copy.take(reply),
                    Submitted::Waiting(asked) | Submitted::Deferred(asked) => {
                        copy.asked = Some(asked);
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends a request that changes nothing to one owner, which may be this node. The request is
    /// never forwarded: the owner answers from its own copy.
    pub fn ask_owner(&self, owner: NodeId, request: Request) -> Submitted {
        let core = self.core();
        let mut receiver = None;
        let mut effects = Vec::new();
        let waiter = || {
            let (sender, waiting) = oneshot::channel();
            receiver = Some(waiting);
            core.waiters.waiter(Recipient::One(sender), None, false)
        };
        let now = core.clock.now();
        let reply = (core.data).ask_owner(now, owner, request, waiter, &mut effects);
        core.execute(effects);
        Submitted::of(reply, receiver)
    }
}

impl ReplicaClock {
    fn take(&mut self, reply: Reply) {
        self.asked = None;
        // Any other reply leaves the last known clock as it is.
        if let Reply::Progress(clock) = reply {
            self.known = Some(clock);
        }
    }
}

/// The owners of a partition that can be asked, this node included if it is one.
fn owners(view: &View, partition: PartitionId) -> BTreeSet<NodeId> {
    let group = view.group(partition);
    let me = group.is_owner.then_some(view.me);
    group.reachable_owners.iter().copied().chain(me).collect()
}

fn has(clock: &Clock, vector: &VersionVector) -> bool {
    vector.iter().all(|(actor, n)| clock.base(actor) >= n)
}

fn reached(
    view: &View,
    noted: &Noted,
    copies: &BTreeMap<(PartitionId, NodeId), ReplicaClock>,
) -> Reached {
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
    for (partition, vector) in &noted.written {
        for (actor, n) in vector.iter() {
            let has_it = |owner: &NodeId| {
                let copy = copies.get(&(*partition, *owner));
                let clock = copy.and_then(|copy| copy.known.as_ref());
                clock.is_some_and(|clock| clock.base(actor) >= n)
            };
            let mut holders = owners(view, *partition);
            holders.retain(has_it);
            reached.accepted &= holders.remove(&actor.node);
            reached.others = reached.others.min(holders.len());
        }
    }
    reached
}
