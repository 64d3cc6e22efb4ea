//! The steps of one long command that wait for replicas.
//!
//! A step in `UnderWay` has taken effect on the node that ran it. Only the other replicas are
//! awaited, and the next steps can begin meanwhile.

use std::collections::VecDeque;
use std::sync::Arc;

use netdb_node::replication::CLEARED_MAX;
use netdb_node::request::{Consistency, Reply, Request, RequestError};
use tokio::task::yield_now;

use super::{OwnedRequests, Requests, Submitted, reply_of};
use crate::session::CausalSession;

/// Rows that one command writes before it waits for replicas. A few clients with long commands must
/// leave room for other requests that wait. With fewer rows, each command would be as slow as the
/// round trips to the replicas.
pub(super) const ROWS_MAX: usize = 1024;

/// Steps that have begun, in their order.
#[derive(Debug, Default)]
pub struct UnderWay {
    steps: VecDeque<(usize, Submitted)>,
    rows: usize,
    is_full: bool,
}

impl UnderWay {
    /// Adds a step that writes about `rows` rows.
    pub fn add(&mut self, rows: usize, step: Submitted) {
        self.rows = self.rows.saturating_add(rows);
        self.steps.push_back((rows, step));
    }

    /// Whether to wait for a reply before the next step begins. This becomes true at `ROWS_MAX`
    /// unconfirmed rows and stays true until about half of them are confirmed, so that the next
    /// steps begin many at a time.
    pub fn is_full(&mut self) -> bool {
        let rows_max = if self.is_full {
            ROWS_MAX / 2 + 1
        } else {
            ROWS_MAX
        };
        self.is_full = self.rows >= rows_max;
        self.is_full
    }

    /// Whether the reply to the oldest step was there at once.
    pub fn is_ready(&self) -> bool {
        matches!(self.steps.front(), Some((_, Submitted::Ready(_))))
    }

    /// Waits for the reply to the oldest step; none if there is no step.
    pub async fn next(&mut self) -> Option<Reply> {
        let (rows, step) = self.steps.pop_front()?;
        self.rows = self.rows.saturating_sub(rows);
        Some(step.wait().await)
    }

    /// All steps, in their order.
    pub fn into_steps(self) -> Vec<Submitted> {
        self.steps.into_iter().map(|(_, step)| step).collect()
    }
}

/// The steps of a deletion. A step that replicas have not confirmed in time has taken effect and
/// still spreads. So the other steps go on, and the final reply reports the missing confirmation.
#[derive(Debug, Default)]
struct Deletion {
    steps: UnderWay,
    is_over: bool,
    unconfirmed: Option<RequestError>,
}

impl Deletion {
    /// Waits for the oldest step. Returns whether there was one.
    async fn settle(&mut self) -> Result<bool, RequestError> {
        match self.steps.next().await {
            None => return Ok(false),
            Some(Reply::Failed(error @ RequestError::Unconfirmed { .. })) => {
                self.unconfirmed = Some(error);
            }
            Some(Reply::Failed(error)) => return Err(error),
            Some(reply) => self.is_over |= reply == Reply::Cleared(false),
        }
        Ok(true)
    }
}

impl Requests<'_> {
    /// Deletes elements of the request's key until the rest can be deleted in one step. A step that
    /// replicas have not confirmed still spreads, so the deletion goes on and that error is
    /// returned as `Ok(Some(_))`.
    async fn clear(
        self,
        session: Option<&Arc<CausalSession>>,
        consistency: Consistency,
        request: &Request,
    ) -> Result<Option<RequestError>, RequestError> {
        let (node, id) = (&self.path.node, request.partition(&self.keyspace()));
        // Without a current copy here the request is a decision, which cannot delete a range by itself.
        let is_decided = !node.copies().serves(id) || node.coordinator().is_far_behind(id);
        let clearing = match request.key().filter(|_| is_decided) {
            Some(key) => Request::Clear { key: key.clone() },
            None => request.clearing(),
        };
        let mut deletion = Deletion::default();
        while !deletion.is_over {
            let step = self.submit_step(session, consistency, clearing.clone());
            deletion.is_over = matches!(step, Submitted::Ready(Reply::Cleared(false)));
            deletion.steps.add(CLEARED_MAX, step);
            while deletion.steps.is_full() {
                deletion.settle().await?;
            }
            yield_now().await;
        }
        while deletion.settle().await? {}
        Ok(deletion.unconfirmed)
    }
}

impl OwnedRequests {
    /// Deletes the elements of a request's key in several steps, and then runs the request.
    pub(super) fn clear_and_submit(
        self,
        session: Option<Arc<CausalSession>>,
        consistency: Consistency,
        request: Request,
    ) -> Submitted {
        Submitted::Deferred(reply_of(async move {
            let session = session.as_ref();
            let unconfirmed = match self.get().clear(session, consistency, &request).await {
                Ok(unconfirmed) => unconfirmed,
                Err(error) => return Reply::Failed(error),
            };
            // If other clients have added too many elements meanwhile, this clears the key again.
            let reply = self
                .get()
                .submit_step(session, consistency, request)
                .wait()
                .await;
            match (reply, unconfirmed) {
                (Reply::Failed(error), _) | (_, Some(error)) => Reply::Failed(error),
                (reply, None) => reply,
            }
        }))
    }
}
