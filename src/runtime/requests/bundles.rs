//! Reads several keys in this node's copies at one moment, when these show no bundle in part.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{Clock, DotSet, NodeId};
use netdb_core::machine;
use netdb_core::placement::PartitionId;
use netdb_node::Holder;
use netdb_node::replication::Call;
use netdb_node::request::{Consistency, KeyRead, Reply};
use tokio::time::Instant;

use super::Requests;

/// How long an owner has to tell its clocks, and then the copies to reach them. A command may meet
/// both waits when an owner freezes, and must still take less than a second.
const OWNER_WAIT: Duration = Duration::from_millis(400);

/// How long pushes may be under way. A fetch that overtakes them can bring another bundle in part.
const PUSH_WAIT: Duration = Duration::from_millis(20);

/// This node's copies of the partitions that one command uses.
pub struct BundleCopies<'a> {
    requests: Requests<'a>,
    partitions: Vec<PartitionId>,
    /// The number of the last fetch when this value was made.
    last_fetch: u64,
}

impl<'a> BundleCopies<'a> {
    /// The copies of these partitions.
    pub fn of(requests: Requests<'a>, partitions: Vec<PartitionId>) -> Self {
        Self {
            requests,
            partitions,
            last_fetch: requests.path.node.copies().bundle_parts().last_fetch(),
        }
    }

    /// The copies of the partitions of these stored keys.
    pub fn of_keys(requests: Requests<'a>, keys: &[Bytes]) -> Self {
        let keyspace = requests.keyspace();
        let ids = BTreeSet::from_iter(keys.iter().map(|key| keyspace.partition_of(key)));
        Self::of(requests, Vec::from_iter(ids))
    }

    /// Tries once to read keys of these copies at one moment, for a command that has `arrived` then.
    pub async fn read(
        &self,
        keys: &[Bytes],
        read: KeyRead,
        arrived: machine::Instant,
    ) -> Option<Vec<Reply>> {
        let copies = self.requests.path.node.copies();
        (self.partitions.iter().all(|id| copies.serves(*id)) && self.are_current(arrived))
            .then_some(())?;
        self.complete().await;
        let completed = Self::of(self.requests, self.partitions.clone());
        (self
            .requests
            .read_at_once(keys, read, Consistency::default(), arrived))
        .filter(|_| completed.are_whole())
    }

    /// The reachable owners of this region, or else of any. None if the partitions may have different
    /// primaries, because their keys then have no common moment.
    pub fn other_owners(&self) -> Option<Vec<NodeId>> {
        let view = self.requests.path.node.view();
        (view.is_unsharded || self.partitions.len() == 1).then_some(())?;
        let all = view.group(*self.partitions.first()?);
        let near = Some(all.near()).filter(|near| !near.reachable_owners.is_empty());
        Some(near.unwrap_or(all).reachable_owners.clone())
    }

    /// Whether requests that have `arrived` then would run on the copies at once. If not, the other
    /// owners are asked for leases.
    pub fn are_current(&self, arrived: machine::Instant) -> bool {
        let path = self.requests.path;
        path.plane.act(|now, effects| {
            let call = &mut Call::new(now, effects);
            (path.node.coordinator()).are_current(call, &self.partitions, arrived)
        })
    }

    /// Whether the copies take the writes of other nodes. They do not while the disk is full.
    pub fn can_catch_up(&self) -> bool {
        self.requests.path.node.coordinator().can_catch_up()
    }

    /// Whether the copies have each bundle of this region whole or not at all, and nothing was fetched
    /// since this value was made.
    pub fn are_whole(&self) -> bool {
        let parts = self.requests.path.node.copies().bundle_parts();
        parts.lacking_among(&self.partitions).is_empty() && parts.last_fetch() == self.last_fetch
    }

    /// Tries once to get the missing parts of bundles. An owner that does not answer is left out.
    async fn complete(&self) {
        let requests = self.requests;
        let node = &requests.path.node;
        let parts = node.copies().bundle_parts();
        let number = parts.last_fetch();
        let asked = requests.ask_progress_nearby(parts.lacking_among(&self.partitions));
        let (deadline, mut told) = (Instant::now() + OWNER_WAIT, Vec::new());
        for (id, answers) in asked {
            let mut clocks = Vec::new();
            for (owner, answer) in answers {
                if let Some(Reply::Progress(clock)) =
                    requests.in_time(Some(deadline), answer.wait()).await
                {
                    clocks.push((owner, clock));
                }
            }
            told.push((id, clocks));
        }
        let began = Instant::now();
        for wait in [PUSH_WAIT, OWNER_WAIT] {
            for (id, clocks) in std::mem::take(&mut told) {
                if self.reaches(id, &clocks, began + wait).await {
                    parts.note_caught_up(id, number);
                    continue;
                }
                requests.path.plane.act(|now, effects| {
                    for (owner, clock) in &clocks {
                        (node.anti_entropy()).fetch_if_behind(now, *owner, id, clock, effects);
                    }
                });
                told.push((id, clocks));
            }
        }
    }

    /// Whether the copy here has the writes of these clocks by the deadline.
    async fn reaches(
        &self,
        id: PartitionId,
        clocks: &[(NodeId, Clock)],
        deadline: Instant,
    ) -> bool {
        let (requests, mut dots) = (self.requests, DotSet::new());
        (clocks.iter()).for_each(|(_, clock)| dots.join(&clock.dots()));
        let here = Holder::Owner(requests.path.node.view().me);
        let wait = requests
            .wait_for_writes(here, id, dots, Some(deadline))
            .wait();
        requests.in_time(Some(deadline), wait).await == Some(Reply::Exists(true))
    }
}
