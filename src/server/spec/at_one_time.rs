//! Reads of several keys that never see a part of a script or transaction.
//!
//! They run in time slices like any command of many parts. If a script has taken effect in between,
//! they run once more without a pause, while scripts wait. That is short, because the first run has
//! brought the rows into memory.

use bytes::Bytes;
use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_runtime::Submitted;

use super::{BatchContext, Worker};
use crate::answer::Answer;
use crate::failure::Failure;
use crate::outcome::{Outcome, Wait};

/// How a command reads each of its keys, and joins the replies.
type KeyReads = (fn(Bytes) -> Request, fn(Vec<Reply>) -> Value);

impl BatchContext<'_, '_> {
    /// Reads each key, and converts the replies with `join`.
    pub fn at_one_time(
        &self,
        keys: Vec<Bytes>,
        read: fn(Bytes) -> Request,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Outcome, Failure> {
        let node = self.0.node;
        if keys.len() < 2 || node.is_in_turn() {
            return self.joined(keys.into_iter().map(read), join);
        }
        let (mark, kept) = (node.commits().mark(), keys.clone());
        Ok(match self.joined(keys.into_iter().map(read), join)? {
            Outcome::Later(first, Wait::Steps) => {
                let worker = self.0.worker();
                let work = async move {
                    let first = first.await;
                    first.map(|first| worker.unless_torn(first, mark, kept, (read, join)))
                };
                Outcome::Later(Box::pin(work), Wait::Steps)
            }
            Outcome::Known(Ok(first)) if node.commits().has_committed_since(mark) => {
                let worker = self.release().worker();
                Outcome::Known(Ok(worker.unless_torn(first, mark, kept, (read, join))))
            }
            outcome => outcome,
        })
    }
}

impl Worker {
    /// The `first` answer, or a new one if there was a commit since `mark`. Replies of other nodes
    /// cannot be had at one time.
    fn unless_torn(
        &self,
        first: Answer,
        mark: u64,
        keys: Vec<Bytes>,
        (read, join): KeyReads,
    ) -> Answer {
        if !self.node.commits().has_committed_since(mark) {
            return first;
        }
        let replies: Option<Vec<Reply>> = self.node.requests().between_commits(|| {
            let mut batch = self.node.requests().batch();
            let here = |key| match self.begin_part_in(&mut batch, read(key)) {
                Submitted::Ready(Reply::Failed(_)) => None,
                Submitted::Ready(reply) => Some(reply),
                Submitted::Waiting(_) | Submitted::Deferred(_) => None,
            };
            keys.into_iter().map(here).collect()
        });
        replies.map_or(first, |replies| join(replies).into())
    }
}
