//! The API of a [`Handle`](super::Handle) for the server, the prompt and embedding programs.

pub(crate) mod backup;
pub(crate) mod batch;
#[cfg(any(test, feature = "testing"))]
mod by_hand;
pub(crate) mod decisions;
pub(crate) mod delivery;
pub(crate) mod keys;
pub(crate) mod limits;
pub(crate) mod local_commands;
pub(crate) mod long_commands;
pub(crate) mod prefetch;
pub(crate) mod quorum_read;
pub(crate) mod replicas;
#[cfg(feature = "testing")]
pub(crate) mod stand_in;
pub(crate) mod system;
pub(crate) mod tokens;
pub(crate) mod wait_queue;

use netdb_node::request::{Reply, RequestError};
use tokio::sync::oneshot;

/// The outcome of a request: a reply, or a channel on which the reply will come.
#[derive(Debug)]
pub enum Submitted {
    /// The reply.
    Ready(Reply),
    /// The reply will come. Later requests of the same client already see the effect.
    Waiting(oneshot::Receiver<Reply>),
    /// The reply will come from the partition's primary. Until then, later requests of the same
    /// client may not see the effect. Those for the primary do while the node
    /// [keeps their order](crate::Handle::keeps_order_between).
    Deferred(oneshot::Receiver<Reply>),
}

impl Submitted {
    /// Combines the node's reply with the channel of a waiting request.
    pub(super) fn of(reply: Option<Reply>, receiver: Option<oneshot::Receiver<Reply>>) -> Self {
        match (reply, receiver) {
            (Some(reply), _) => Self::Ready(reply),
            (None, Some(receiver)) => Self::Waiting(receiver),
            // There is always a reply or a waiting request.
            (None, None) => Self::Ready(Reply::Failed(RequestError::Interrupted)),
        }
    }

    /// Waits for the reply.
    pub async fn wait(self) -> Reply {
        match self {
            Self::Ready(reply) => reply,
            Self::Waiting(receiver) | Self::Deferred(receiver) => receiver
                .await
                .unwrap_or(Reply::Failed(RequestError::Interrupted)),
        }
    }
}

/// Runs `work` on a task of its own, and returns the channel on which its reply will come.
pub fn reply_of(work: impl Future<Output = Reply> + Send + 'static) -> oneshot::Receiver<Reply> {
    let (answer, waiting) = oneshot::channel();
    tokio::spawn(async move {
        // The caller may have gone; the work does not depend on it.
        let _ = answer.send(work.await);
    });
    waiting
}
