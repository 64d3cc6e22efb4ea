//! The wait until a copy has certain writes, or until a deadline.
//!
//! This is the [`WriteWait`] of quorum reads, tokens and `WAIT`, whose copy may be on any node. The copy
//! is asked for its clock, and asked again after a pause while it lacks something. A copy on this node is also looked at whenever messages have
//! arrived.
//!
//! An owner does not know that somebody waits: it only answers `Request::Progress`.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, Ordered, Rank, Reply, ReplyTo, Request, RequestError, Requester, Waiter,
    WriteWait,
};

use super::Coordinator;

/// One copy of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// The copy that serves this node's clients at the time of each question.
    Serving,
    /// The copy of this owner, which may be this node.
    Owner(NodeId),
    /// What the copy of this owner has on its disk.
    DiskOf(NodeId),
}

/// A client that waits for a copy. The wait is either paused, or attached to a pending question to
/// the copy.
struct CopyWait {
    waiter: Waiter,
    partition: PartitionId,
    holder: Holder,
    wanted: WriteWait,
    deadline: Option<Instant>,
    /// When the copy was asked last, and the pause after that.
    asked: Instant,
    pause: Duration,
    /// Whether the last answer came from a copy on this node, without delay.
    is_here: bool,
    paused: Paused,
}

/// The paused waits, in the order of their last answers. The waiting clients bound their number: a
/// wait ends when its client has gone.
#[derive(Clone)]
pub(crate) struct Paused(Arc<Ordered<Vec<CopyWait>>>);

impl Paused {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Ordered::new(Rank::Detail, Vec::new())))
    }

    /// When the next copy is to be asked.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.0.lock().iter().map(CopyWait::due).min()
    }

    /// Takes the waits for which `is_it` is true out of the last `count`.
    fn take(&self, count: usize, is_it: impl Fn(&CopyWait) -> bool) -> Vec<CopyWait> {
        let mut all = self.0.lock();
        let first = all.len().saturating_sub(count);
        all.extract_if(first.., |wait| is_it(wait)).collect()
    }
}

impl CopyWait {
    pub(crate) fn due(&self) -> Instant {
        let due = self.asked + self.pause;
        self.deadline.map_or(due, |end| end.min(due))
    }

    /// Ends the wait or pauses it, after the copy's answer.
    fn answered(mut self, answer: Reply) -> Effect {
        let is_last = self.deadline.is_some_and(|end| end <= self.asked);
        let reply = match answer {
            Reply::Progress(clock) if self.wanted.is_over(&|_, dots| !clock.covers(dots)) => {
                Reply::Exists(true)
            }
            Reply::Failed(error) if is_last || error == RequestError::InMemory => {
                Reply::Failed(error)
            }
            _ if is_last => Reply::Exists(false),
            _ => {
                self.pause();
                return Effect::TakeIn;
            }
        };
        let waiter = self.waiter;
        Effect::Reply { waiter, reply }
    }

    fn pause(self) {
        self.paused.clone().0.lock().push(self);
    }
}

/// The first and the longest pause between two questions. It doubles each time: nearly every write
/// arrives within a round trip; the others wait for sync or for a node.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Most waits that are looked at after messages have arrived: the latest ones. The others end after
/// their pause, so that many waiting clients do not slow down the sync for which they wait.
const LOOKED_AT_MAX: usize = 64;

impl Coordinator {
    /// Waits until a copy of a partition has `dots`. The reply is an effect: `Reply::Exists(true)` as
    /// soon as it has them. The first question at or after the `deadline` is the last one: the reply
    /// is then `Reply::Exists(false)`, or the error with which the copy has answered. A disk that does
    /// not exist is an error at once.
    pub fn wait_for_writes(
        &self,
        call: &mut Call<'_>,
        holder: Holder,
        partition: PartitionId,
        dots: DotSet,
        deadline: Option<Instant>,
        client: impl Requester,
    ) {
        let now = call.now();
        let wait = CopyWait {
            waiter: Waiter::new(client),
            partition,
            holder,
            wanted: WriteWait::new(now.mono, [(partition, dots)]),
            deadline,
            asked: now.mono,
            pause: PAUSE_MIN,
            is_here: false,
            paused: self.paused.clone(),
        };
        self.ask_for_clock(call, wait);
    }

    fn ask_for_clock(&self, call: &mut Call<'_>, mut wait: CopyWait) {
        (wait.asked, wait.is_here) = (call.now().mono, false);
        let (partition, holder) = (wait.partition, wait.holder);
        let owner = match holder {
            Holder::Serving => None,
            Holder::Owner(owner) | Holder::DiskOf(owner) => Some(owner),
        };
        if owner.is_some_and(|id| {
            id != self.copies.me() && !self.copies.current_view().reachable.contains(&id)
        }) {
            return call.push(wait.answered(Reply::Exists(false)));
        }
        let on_disk = matches!(holder, Holder::DiskOf(_));
        let mut wait = Some(wait);
        let client = &mut || {
            let wait = wait.take()?;
            Some(ReplyTo::Wait(Box::new(|answer| wait.answered(answer))))
        };
        let request = Request::Progress { partition, on_disk };
        let answer = self.ask_copy(call, owner, request, client);
        if let Some(mut wait) = wait {
            wait.is_here = matches!(answer, Some(Reply::Progress(_)));
            call.push(wait.answered(answer.unwrap_or(Reply::Exists(false))));
        }
    }

    /// Ends the waits for writes that have just arrived.
    pub(crate) fn end_waits(&self, call: &mut Call<'_>) {
        self.compare_lacking(call);
        self.review_held(call);
        for wait in self.paused.take(LOOKED_AT_MAX, |wait| wait.is_here) {
            if (wait.wanted.lacking().iter()).any(|(id, dots)| self.copies.lacks(*id, dots)) {
                wait.pause();
            } else {
                // Another copy may serve the clients by now.
                self.ask_for_clock(call, wait);
            }
        }
    }

    /// Asks the copies again whose pause is over.
    pub(crate) fn tend_waits(&self, call: &mut Call<'_>) {
        let now = call.now().mono;
        for mut wait in self.paused.take(usize::MAX, |wait| wait.due() <= now) {
            if !wait.waiter.has_gone() {
                wait.pause = (wait.pause * 2).min(PAUSE_MAX);
                self.ask_for_clock(call, wait);
            }
        }
    }
}
