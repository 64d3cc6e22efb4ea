//! Quorum reads of sets and hashes, and of whether a key exists.
//!
//! For a single row, the versions of several replicas are merged into the answer (PROTOCOL 3.7).
//! The elements of a key are many rows, nearly always equal on all replicas, so sending all of them
//! would cost too much. Instead the serving copy catches up first: as many owners as the
//! consistency level asks for report the clocks of their copies. Once the serving copy has
//! everything in these clocks, it is read alone. Missing writes arrive as usual, by pushes that are
//! on their way or by sync.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::DotSet;
use netdb_core::placement::PartitionId;
use netdb_node::Holder;
use netdb_node::request::{Consistency, ConsistencyLevel, Reply, Request, RequestError};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Requests, Submitted, reply_of};
use crate::session::CausalSession;

/// Pause between two checks of which owners are reachable. Connecting to an owner takes a few round
/// trips.
const MEETING_PAUSE: Duration = Duration::from_millis(10);

/// Whether the serving copy must catch up with other owners before it answers this request.
pub(super) fn needs_quorum(request: &Request, consistency: Consistency) -> bool {
    let is_of_elements = matches!(
        request,
        Request::Ask { .. } | Request::Exists { .. } | Request::Describe { .. }
    );
    is_of_elements && consistency.read != ConsistencyLevel::One
}

impl Requests<'_> {
    /// Runs a read for which `needs_quorum` holds. Other reads need not wait for it, but a later write of
    /// its key must.
    pub(super) fn read_with_quorum(
        self,
        session: Option<Arc<CausalSession>>,
        consistency: Consistency,
        request: Request,
    ) -> Submitted {
        let owned = self.detach();
        Submitted::Waiting(reply_of(async move {
            let requests = owned.get();
            let partition = request.partition(&requests.keyspace());
            if let Err(error) = requests.reach_quorum(partition, consistency.read).await {
                return Reply::Failed(error);
            }
            let consistency = Consistency {
                read: ConsistencyLevel::One,
                ..consistency
            };
            requests
                .submit_step(session.as_ref(), consistency, request)
                .wait()
                .await
        }))
    }

    /// Asks as many owners as `level` requires for their clocks, and waits until the copy that
    /// serves this node's clients has all writes in those clocks.
    async fn reach_quorum(
        self,
        partition: PartitionId,
        level: ConsistencyLevel,
    ) -> Result<(), RequestError> {
        let since = Instant::now();
        let deadline = since + self.path.settings.tuning().timeout;
        // After a start this node may not have met all owners yet, so it waits while too few are reachable.
        let (reachable_owners, needed) = loop {
            let view = self.path.node.view();
            let group = view.group(partition).at(level);
            if let Some(refused) = group.refused(level) {
                return Err(refused);
            }
            let needed = group.needed(level);
            if group.within_reach() >= needed
                || self
                    .in_time(Some(deadline), sleep(MEETING_PAUSE))
                    .await
                    .is_none()
            {
                break (group.reachable_owners.clone(), needed);
            }
        };
        let unanswered = |answered| RequestError::Unanswered {
            answered,
            needed,
            waited: since.elapsed(),
        };
        // The serving copy counts as one of the needed owners.
        let mut asked = JoinSet::new();
        for owner in reachable_owners {
            let answer = self.ask_progress(owner, partition).wait();
            asked.spawn(async move { (owner, answer.await) });
        }
        let path = self.path;
        let is_served_here = path.node.copies().serves(partition);
        let others = needed.saturating_sub(is_served_here.into());
        let (mut answered, mut dots) = (0, DotSet::new());
        while answered < others {
            match timeout_at(deadline, asked.join_next()).await {
                Ok(Some(Ok((owner, Reply::Progress(clock))))) => {
                    if is_served_here {
                        path.plane.act(|now, effects| {
                            path.node
                                .anti_entropy()
                                .fetch_if_behind(now, owner, partition, &clock, effects)
                        });
                    }
                    dots.join(&clock.dots());
                    answered += 1;
                }
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => return Err(unanswered(answered)),
            }
        }
        let served = self.wait_for_writes(Holder::Serving, partition, dots, Some(deadline));
        match self.in_time(Some(deadline), served.wait()).await {
            Some(Reply::Exists(true)) => Ok(()),
            _ => Err(unanswered(1)),
        }
    }
}
