//! What a command returns: its answer, or what the answer waits for.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, Waker};

use bytes::Bytes;
use netdb_node::request::Reply;
use netdb_resp::Value;
use netdb_runtime::Submitted;

use super::answer::{Answer, value_of};
use super::failure::Failure;

/// The rest of a command that has to wait.
pub(crate) type Work = Pin<Box<dyn Future<Output = Result<Answer, Failure>> + Send>>;

/// The outcome of a command.
pub enum Outcome {
    /// A simple string, such as `OK`.
    Status(&'static str),
    /// The command is over.
    Known(Result<Answer, Failure>),
    /// The node's reply, unconverted. While it is [deferred](Submitted::Deferred), later commands
    /// wait, except for [pipelined](crate::spec::Pipelining) decisions.
    Node(Submitted),
    /// Work whose output is the answer, and what that work waits for.
    Later(Work, Wait),
    /// Frames that are sent even if the client has switched replies off.
    Pushed {
        /// The frames, in the order in which they are sent.
        frames: Vec<Value>,
        /// Whether they confirm new subscriptions: messages that wait for the client follow them.
        subscribes: bool,
    },
}

/// What work waits for, and so what its connection may do meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The work waits for replies to requests whose effect later commands already see. Later
    /// commands go on.
    Replies,
    /// Like `Replies`, but the work begins only when the earlier writes of its connection are acknowledged.
    Writes,
    /// The work takes further steps. No later command begins before its end, unless both are
    /// [pipelined](crate::spec::Pipelining).
    Steps,
    /// The work waits for a turn or another client, which may take long. Later commands wait as for
    /// `Steps`, and earlier replies are sent first.
    Long,
}

impl Wait {
    /// The wait of a command that has no requests but these.
    pub fn of(requests: &[Submitted]) -> Self {
        let is_deferred = |request| matches!(request, &Submitted::Deferred(_));
        if requests.iter().any(is_deferred) {
            Self::Steps
        } else {
            Self::Replies
        }
    }
}

impl Outcome {
    /// `OK`.
    pub const OK: Self = Self::Status("OK");

    /// No reply.
    pub const SILENT: Self = Self::Pushed {
        frames: Vec::new(),
        subscribes: false,
    };

    /// The node's reply, converted by `shape`; a failure stays a failure.
    pub fn shaped(
        submitted: Submitted,
        shape: impl FnOnce(Reply) -> Value + Send + 'static,
    ) -> Self {
        if let Submitted::Ready(reply) = submitted {
            return Self::Known(succeeded(reply).map(shape).map(Answer::Value));
        }
        let wait = Wait::of(std::slice::from_ref(&submitted));
        Self::later(wait, async { succeeded(submitted.wait().await).map(shape) })
    }

    /// The node's replies, converted by `join`; the first failure if there is one.
    pub fn joined(
        parts: Vec<Submitted>,
        join: impl FnOnce(Vec<Reply>) -> Result<Value, Failure> + Send + 'static,
    ) -> Self {
        let mut replies = Vec::with_capacity(parts.len());
        if parts.iter().all(|part| matches!(part, Submitted::Ready(_))) {
            for part in parts {
                if let Submitted::Ready(reply) = part {
                    replies.push(reply);
                }
            }
            return Self::Known(all_succeeded(replies).and_then(join).map(Answer::Value));
        }
        Self::later(Wait::of(&parts), async move {
            for part in parts {
                replies.push(part.wait().await);
            }
            all_succeeded(replies).and_then(join)
        })
    }

    /// Work that begins once the earlier commands of its connection have their replies.
    pub fn work(work: impl Future<Output = Result<Value, Failure>> + Send + 'static) -> Self {
        Self::later(Wait::Steps, work)
    }

    /// Work that begins at once. Most work ends at once too, if this node has the data.
    pub fn begin(work: impl Future<Output = Result<Value, Failure>> + Send + 'static) -> Self {
        Self::work(work).begun()
    }

    /// The output of work that waits as `wait` says.
    pub fn later(
        wait: Wait,
        work: impl Future<Output = Result<Value, Failure>> + Send + 'static,
    ) -> Self {
        Self::Later(Box::pin(async { work.await.map(Answer::Value) }), wait)
    }

    /// Runs the outcome's work up to the first point at which it must wait.
    pub fn begun(self) -> Self {
        let Self::Later(mut work, wait @ (Wait::Replies | Wait::Steps)) = self else {
            return self;
        };
        let mut task = TaskContext::from_waker(Waker::noop());
        match work.as_mut().poll(&mut task) {
            Poll::Ready(result) => Self::Known(result),
            Poll::Pending => Self::Later(work, wait),
        }
    }

    /// Waits for the answer. An error is always a failure, also if the command gave it as a value.
    pub(crate) async fn settled(self) -> Result<Answer, Failure> {
        let answer = match self {
            Self::Status(status) => Value::simple(status).into(),
            Self::Known(result) => result?,
            Self::Node(submitted) => value_of(submitted.wait().await)?.into(),
            Self::Later(work, _) => work.await?,
            Self::Pushed { frames, .. } => match frames.into_iter().next() {
                Some(frame) => frame.into(),
                None => Answer::Encoded(Bytes::new()),
            },
        };
        match answer {
            Answer::Value(Value::Error(line)) => Err(Failure::new(line)),
            answer => Ok(answer),
        }
    }
}

impl From<Value> for Outcome {
    fn from(value: Value) -> Self {
        Self::Known(Ok(value.into()))
    }
}

/// The reply, unless the request has failed.
pub fn succeeded(reply: Reply) -> Result<Reply, Failure> {
    match reply {
        Reply::Failed(error) => Err(error.into()),
        reply => Ok(reply),
    }
}

/// The replies, or the first failure among them.
pub(crate) fn all_succeeded(replies: Vec<Reply>) -> Result<Vec<Reply>, Failure> {
    let failure = replies.iter().find_map(|reply| match reply {
        Reply::Failed(error) => Some(error.into()),
        _ => None,
    });
    failure.map_or(Ok(replies), Err)
}

/// The number of replies that say that the key existed.
pub fn count_yes(replies: &[Reply]) -> Value {
    let is_yes = |reply: &&Reply| matches!(reply, Reply::Deleted(Some(_)) | Reply::Exists(true));
    Value::number(replies.iter().filter(is_yes).count())
}
