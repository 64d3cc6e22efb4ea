//! The wait until a copy has certain writes, or until a deadline.
//!
//! [`Wanted`] is the rule. A reply that must not overtake writes (`barrier`) and a read that must not
//! go back in time (`seen`) apply it to this node's copy. `wait_for_writes` applies it to any
//! copy, for quorum reads, tokens and `WAIT`: the copy is asked for its clock, and asked again after a
//! pause while it lacks something. A copy on this node is also looked at whenever messages have
//! arrived.
//!
//! An owner does not know that somebody waits: it only answers `Request::Progress`.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{Clock, DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Effect, Ordered, Rank, Reply, RequestError, Waiter};

/// Writes that a copy must get, and until when it may lack them.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    pub(super) dots: DotSet,
    pub(super) deadline: Option<Instant>,
}

/// Whether a copy lacks wanted writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    Nothing,
    /// Some are missing and may still arrive.
    Something,
    /// Some did not arrive in time.
    ForTooLong,
}

impl Wanted {
    /// What a copy with this clock lacks. A copy whose clock is unknown lacks something.
    pub(super) fn lack(&self, now: Instant, clock: Option<&Clock>) -> Lack {
        match self.deadline {
            _ if clock.is_some_and(|clock| clock.covers(&self.dots)) => Lack::Nothing,
            Some(deadline) if deadline <= now => Lack::ForTooLong,
            _ => Lack::Something,
        }
    }
}

/// One copy of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// The copy that serves this node's clients at the time of each question.
    Serving,
    /// The copy of this owner, which may be this node.
    Owner(NodeId),
    /// The same, as far as it is on the owner's disk.
    DiskOf(NodeId),
}

/// A client that waits for a copy. It is either paused, or the receiver of the copy's answer.
pub(super) struct CopyWait {
    pub(super) waiter: Waiter,
    pub(super) partition: PartitionId,
    pub(super) holder: Holder,
    pub(super) wanted: Wanted,
    /// When the copy was asked last, and the pause after that.
    pub(super) asked: Instant,
    pub(super) pause: Duration,
    /// Whether the last answer came from a copy on this node, without delay.
    pub(super) is_here: bool,
    pub(super) paused: Paused,
}

/// The waits between two questions, in the order of their last answers. Their number is that of the
/// copies for which clients wait: a wait ends when its client has gone.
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
    pub(super) fn take(&self, count: usize, is_it: impl Fn(&CopyWait) -> bool) -> Vec<CopyWait> {
        let mut all = self.0.lock();
        let first = all.len().saturating_sub(count);
        all.extract_if(first.., |wait| is_it(wait)).collect()
    }
}

impl CopyWait {
    pub(super) fn due(&self) -> Instant {
        let due = self.asked + self.pause;
        self.wanted.deadline.map_or(due, |end| end.min(due))
    }

    /// Ends the wait or pauses it, after the copy's answer.
    pub(super) fn answered(self, answer: Reply) -> Effect {
        let clock = match &answer {
            Reply::Progress(clock) => Some(clock),
            _ => None,
        };
        let reply = match (self.wanted.lack(self.asked, clock), answer) {
            (Lack::Nothing, _) => Reply::Exists(true),
            (_, failed @ Reply::Failed(RequestError::InMemory))
            | (Lack::ForTooLong, failed @ Reply::Failed(_)) => failed,
            (Lack::ForTooLong, _) => Reply::Exists(false),
            (Lack::Something, _) => {
                self.pause();
                return Effect::TakeIn;
            }
        };
        let waiter = self.waiter;
        Effect::Reply { waiter, reply }
    }

    pub(super) fn pause(self) {
        self.paused.clone().0.lock().push(self);
    }
}
