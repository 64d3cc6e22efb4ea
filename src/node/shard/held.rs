//! The requests of one shard that wait until their copy is current, and has the writes that they require.
//! Writes also wait here while too many earlier ones are unconfirmed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Consistency, ReplyTo, Request, RequestError, WriteWait};

use super::task::{Outcome, Task, WithdrawnWrite};

/// Most held requests in one queue. A connection has one command held at a time, but a command may
/// name many keys, and a peer forwards whole pipelines.
const HELD_MAX: usize = 1_048_576;

/// Required writes that have not come in this time are fetched, and another owner is asked meanwhile.
pub(crate) const PASSED_ON_AFTER: Duration = Duration::from_millis(100);

/// A request that has not begun.
pub(crate) struct HeldRequest {
    pub(crate) client: ReplyTo,
    pub(crate) request: Request,
    pub(crate) consistency: Consistency,
    pub(crate) arrived: Instant,
    pub(crate) was_forwarded: bool,
    pub(crate) withdrawn: Option<Box<WithdrawnWrite>>,
    pub(crate) required: WriteWait,
}

/// A partition, and the node whose clients have made the requests.
pub(crate) type QueueId = (PartitionId, NodeId);

/// The held requests, in queues. Only the requests of one client must keep their order, so a request
/// that waits for a failed peer delays nobody but the clients of that peer.
#[derive(Default)]
pub(crate) struct HeldRequests(BTreeMap<QueueId, VecDeque<HeldRequest>>);

impl HeldRequests {
    pub(crate) fn add(
        &mut self,
        task: &mut Task<'_>,
        request: Request,
        required: WriteWait,
    ) -> Outcome {
        let id = (task.partition, task.origin());
        if (self.0.get(&id)).is_some_and(|queue| queue.len() >= HELD_MAX) {
            return Err(RequestError::Busy { limit: HELD_MAX });
        }
        if let Some(client) = (task.client)() {
            let held = HeldRequest {
                client,
                request,
                consistency: task.consistency,
                arrived: task.arrived,
                was_forwarded: task.was_forwarded,
                withdrawn: task.withdrawn.take(),
                required,
            };
            self.0.entry(id).or_default().push_back(held);
        }
        Ok(None)
    }

    pub(crate) fn first(&self, id: QueueId) -> Option<&HeldRequest> {
        self.0.get(&id)?.front()
    }

    pub(crate) fn first_mut(&mut self, id: QueueId) -> Option<&mut HeldRequest> {
        self.0.get_mut(&id)?.front_mut()
    }

    /// The earliest time at which a request that lacks required writes is passed to another owner.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let waits = self
            .0
            .values()
            .filter_map(|queue| Some(&queue.front()?.required));
        let open = waits.filter(|wait| !wait.lacking().is_empty());
        open.map(|wait| wait.since() + PASSED_ON_AFTER).min()
    }

    pub(crate) fn queues(&self) -> impl Iterator<Item = QueueId> {
        self.0.keys().copied()
    }

    pub(crate) fn take_first(&mut self, id: QueueId) -> Option<HeldRequest> {
        let queue = self.0.get_mut(&id)?;
        let first = queue.pop_front();
        if queue.is_empty() {
            self.0.remove(&id);
        }
        first
    }
}
