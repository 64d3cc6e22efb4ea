//! Outcomes of commands: known at once, when replicas have confirmed, or when work is done.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, Waker};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::failure::Failure;
use crate::node::request::{Reply, RequestError};
use crate::resp::Value;
use crate::runtime::Submitted;

/// Converts a successful reply of the node into the command's reply.
pub(super) type Shape = Box<dyn FnOnce(Reply) -> Value + Send>;

/// Converts the node's successful replies to all parts of a command into one reply.
pub(super) type Join = Box<dyn FnOnce(Vec<Reply>) -> Value + Send>;

/// Work that continues between the turns of other clients. Its output is the reply.
pub(super) type Work = Pin<Box<dyn Future<Output = Value> + Send>>;

/// The same with a reply that is encoded already.
pub(super) type EncodedWork = Pin<Box<dyn Future<Output = Bytes> + Send>>;

/// The outcome of a command.
pub(super) enum Outcome {
    /// `OK`.
    Ok,
    /// `QUEUED`.
    Queued,
    /// This value.
    Value(Value),
    /// The node's reply. While it is [deferred](Submitted::Deferred), later commands wait.
    Node(Submitted),
    /// The node's reply, converted once it has arrived.
    Shaped(oneshot::Receiver<Reply>, Shape),
    /// The node's replies to all parts, converted into one; the first failure if there is one.
    Joined(Vec<Submitted>, Join),
    /// The output of the work. No later command of the connection begins before its end.
    Work(Work),
    /// A reply that the primary has encoded.
    Encoded(Bytes),
    /// The same after a wait that may be long: earlier replies are sent first.
    Awaited(EncodedWork),
    /// No reply.
    Silent,
    /// These frames, even if the client has switched replies off.
    Pushed(Vec<Value>),
    /// Like `Pushed`, for new subscriptions: messages that wait for the client follow the frames.
    Subscribed(Vec<Value>),
}

impl Outcome {
    /// The node's reply, converted by `shape`; a failure stays a failure.
    pub(super) fn shaped(
        submitted: Submitted,
        shape: impl FnOnce(Reply) -> Value + Send + 'static,
    ) -> Self {
        match submitted {
            Submitted::Ready(reply) => Self::Value(shaped(reply, shape)),
            Submitted::Waiting(receiver) => Self::Shaped(receiver, Box::new(shape)),
            // Later commands must see the effect, so they wait for the reply.
            deferred => Self::Work(Box::pin(async { shaped(deferred.wait().await, shape) })),
        }
    }

    /// The node's replies, converted by `join`; the first failure if there is one.
    pub(super) fn joined(
        parts: Vec<Submitted>,
        join: impl FnOnce(Vec<Reply>) -> Value + Send + 'static,
    ) -> Self {
        Self::Joined(parts, Box::new(join))
    }

    /// Runs the first steps of work in this turn. Most work needs no more steps if this node has
    /// the data.
    pub(super) fn begun(mut work: Work) -> Self {
        let mut task = TaskContext::from_waker(Waker::noop());
        match work.as_mut().poll(&mut task) {
            Poll::Ready(value) => Self::Value(value),
            Poll::Pending => Self::Work(work),
        }
    }
}

impl From<Value> for Outcome {
    fn from(value: Value) -> Self {
        Self::Value(value)
    }
}

/// Converts a reply with `shape`; a failure becomes an error.
pub(super) fn shaped(reply: Reply, shape: impl FnOnce(Reply) -> Value) -> Value {
    match reply {
        Reply::Failed(error) => failed(&error),
        reply => shape(reply),
    }
}

/// Converts replies with `join`; the first failure, if there is one, becomes an error.
pub(super) fn joined(replies: Vec<Reply>, join: Join) -> Value {
    let failure = replies.iter().find_map(|reply| match reply {
        Reply::Failed(error) => Some(failed(error)),
        _ => None,
    });
    failure.unwrap_or_else(|| join(replies))
}

/// The number of replies that say that the key existed.
pub(super) fn count_yes(replies: &[Reply]) -> Value {
    let is_yes = |reply: &&Reply| matches!(reply, Reply::Deleted(Some(_)) | Reply::Exists(true));
    let yes = replies.iter().filter(is_yes).count();
    Value::Integer(i64::try_from(yes).unwrap_or(i64::MAX))
}

/// The error reply for a client.
pub(super) fn failed(error: &RequestError) -> Value {
    Value::Error(Failure::from(error).0.into_owned())
}
