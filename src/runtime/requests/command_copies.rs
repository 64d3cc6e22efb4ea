//! Takes a snapshot of the copies that one command reads, when these show no bundle in part.

use std::time::Duration;

use netdb_core::clock::{Clock, DotSet, NodeId};
use netdb_core::machine::{self, Now};
use netdb_core::placement::PartitionId;
use netdb_node::replication::Call;
use netdb_node::request::{Consistency, ConsistencyLevel, Reply, Request, RequestError};
use netdb_node::{Holder, ReadSnapshot, SnapshotTerms};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::moment::{SNAPSHOT_SPOILED, SnapshotReader};
use super::{Requests, Submitted};
use crate::system::background::aside;

/// How long an owner has to tell its clocks, and then the copies to reach them. A command may meet
/// both waits when an owner freezes, and must still take less than a second.
const OWNER_WAIT: Duration = Duration::from_millis(400);

/// The same wait for a command that no owner with a lease has served, as on a starved machine.
const PATIENT_WAIT: Duration = Duration::from_secs(2);

/// How long pushes may be under way. A fetch that overtakes them can bring another bundle in part.
const PUSH_WAIT: Duration = Duration::from_millis(20);

/// This node's copies of the partitions that one command uses.
pub struct CommandCopies<'a> {
    requests: Requests<'a>,
    partitions: Vec<PartitionId>,
}

impl<'a> CommandCopies<'a> {
    /// The copies of these partitions.
    pub fn of(requests: Requests<'a>, partitions: Vec<PartitionId>) -> Self {
        Self {
            requests,
            partitions,
        }
    }

    /// What a snapshot of these copies must have for a client of this node.
    pub fn terms(&self, consistency: Consistency) -> SnapshotTerms {
        (self.requests.path.node.coordinator()).snapshot_terms(&self.partitions, consistency)
    }

    /// Tries once to take a snapshot of these copies, with all writes that are acknowledged by now. Without
    /// a lease, a copy may also have some later writes and lack others; `needs_lease` rules that out.
    ///
    /// # Errors
    /// A single read has failed, so another attempt is of no use.
    pub async fn snapshot(
        &self,
        terms: &SnapshotTerms,
        needs_lease: bool,
    ) -> Result<Option<ReadSnapshot>, RequestError> {
        let (requests, level) = (self.requests, terms.consistency);
        if level.read == ConsistencyLevel::One
            && let Some(snapshot) = self.snapshot_now(terms, None)
        {
            return Ok(Some(snapshot));
        }
        let copies = requests.path.node.copies();
        if !self.partitions.iter().all(|id| copies.serves(*id)) {
            return Ok(None);
        }
        let arrived = requests.now();
        // An ordinary read returns when its copy is current, or has turned out to be far behind.
        let probe = |&partition| {
            let progress = Request::Progress {
                partition,
                on_disk: false,
            };
            match level.read {
                ConsistencyLevel::One => requests.submit_at(level, progress),
                _ => requests.read_with_quorum(None, level, progress),
            }
        };
        // All copies get their lease together, and a copy that is far behind would pass each read on.
        let is_probed = |(id, required): &(&PartitionId, &DotSet)| {
            !needs_lease
                || level.read != ConsistencyLevel::One
                || !required.is_empty()
                || self.partitions.first() == Some(id)
        };
        let probed = terms.partitions.iter().filter(is_probed);
        for probe in Vec::from_iter(probed.map(|(id, _)| probe(id))) {
            if let Reply::Failed(error) = probe.wait().await {
                return Err(error);
            }
        }
        let arrived = (!needs_lease).then_some(arrived);
        if self.are_current(arrived.unwrap_or(requests.now())) {
            let is_patient = !needs_lease && level.write != ConsistencyLevel::One;
            let wait = if is_patient { PATIENT_WAIT } else { OWNER_WAIT };
            self.complete(wait).await;
        }
        Ok(self.snapshot_now(terms, arrived))
    }

    /// A snapshot, if the copies are current for a command that has `arrived` then, or else now.
    fn snapshot_now(
        &self,
        terms: &SnapshotTerms,
        arrived: Option<machine::Instant>,
    ) -> Option<ReadSnapshot> {
        let (path, plane) = (self.requests.path, &self.requests.path.plane);
        let parts = path.node.copies().bundle_parts();
        let last_fetch = parts.last_fetch();
        self.are_whole().then_some(())?;
        let take = || {
            path.node
                .coordinator()
                .read_snapshot(terms, arrived.unwrap_or(self.requests.now()))
        };
        let snapshot = plane.near_disk(|| plane.commits().hold_off(take));
        snapshot.filter(|_| parts.last_fetch() == last_fetch)
    }

    /// The reader of a snapshot, for which keys expire by `wall_ms`.
    pub fn reader(&self, snapshot: ReadSnapshot, wall_ms: u64) -> SnapshotReader {
        let (path, snapshot) = (self.requests.path.clone(), Mutex::new(snapshot));
        let now = Now {
            wall_ms,
            ..path.plane.clock().now()
        };
        Box::new(move |request| {
            let read = || path.plane.near_disk(|| snapshot.lock().read(now, request));
            Submitted::Ready(aside(path.store.reads_slowly(), read).unwrap_or(SNAPSHOT_SPOILED))
        })
    }

    /// The reachable owners of the first partition in this region, or else in any.
    pub fn other_owners(&self) -> Vec<NodeId> {
        let view = self.requests.path.node.view();
        let all = view.group(self.partitions.first().copied().unwrap_or_default());
        let near = Some(all.near()).filter(|near| !near.reachable_owners.is_empty());
        near.unwrap_or(all).reachable_owners.clone()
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

    /// Whether one of the copies is so far behind that requests should not wait for it.
    pub fn is_any_far_behind(&self) -> bool {
        let coordinator = self.requests.path.node.coordinator();
        (self.partitions.iter()).any(|id| coordinator.is_far_behind(*id))
    }

    /// Whether the other owners can decide a write of these partitions without this node.
    pub fn can_decide_elsewhere(&self, level: ConsistencyLevel) -> bool {
        let (node, view) = (&self.requests.path.node, self.requests.path.node.view());
        (self.partitions.iter())
            .all(|id| node.coordinator().can_decide_elsewhere(&view, *id, level))
    }

    /// Whether another attempt at a snapshot is worth a short wait, because these copies or the links to
    /// other owners are about to be ready.
    pub fn may_be_ready_soon(&self) -> bool {
        let node = &self.requests.path.node;
        let leases = node.copies().leases();
        node.coordinator().can_snapshot_soon(&self.partitions)
            || leases.is_waking()
            || leases.awaits_links() && self.other_owners().is_empty()
    }

    /// Whether an owner has warned that its copies may lack acknowledged writes.
    pub fn avoid(&self, owner: NodeId) -> bool {
        let coordinator = self.requests.path.node.coordinator();
        self.partitions
            .iter()
            .any(|id| coordinator.avoids(*id, owner))
    }

    /// If this node is isolated, tells a member so before that member reads these copies.
    pub fn warn_if_isolated(&self, member: NodeId) {
        let path = self.requests.path;
        path.plane.act(|now, effects| {
            path.node
                .coordinator()
                .warn_if_isolated(&mut Call::new(now, effects), member)
        });
    }

    /// Whether the copies have each bundle of this region whole or not at all.
    pub fn are_whole(&self) -> bool {
        let parts = self.requests.path.node.copies().bundle_parts();
        parts.lacking_among(&self.partitions).is_empty()
    }

    /// Tries once to get the missing parts of bundles.
    async fn complete(&self, wait: Duration) {
        let requests = self.requests;
        let node = &requests.path.node;
        let parts = node.copies().bundle_parts();
        let (number, view) = (parts.last_fetch(), node.view());
        let mut lacking = parts.lacking_among(&self.partitions);
        // An owner without a link is left out as failed, unless a stall of this process has closed the link.
        lacking.retain(|id| {
            let near = view.group(*id).near();
            near.reachable_owners.len() == near.owners.len() || !node.copies().leases().is_waking()
        });
        let (deadline, mut told) = (Instant::now() + wait, Vec::new());
        for (id, asked) in requests.ask_progress_nearby(lacking) {
            let mut replies = Vec::new();
            for (owner, reply) in asked {
                replies.push((owner, requests.in_time(Some(deadline), reply.wait()).await));
            }
            told.extend(all_clocks(replies).map(|clocks| (id, clocks)));
        }
        let began = Instant::now();
        for wait in [PUSH_WAIT, wait] {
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

/// The clocks of the owners that have a copy. None if one owner has not told its clock, because that owner
/// may be the only one with the rest of a bundle.
fn all_clocks(replies: Vec<(NodeId, Option<Reply>)>) -> Option<Vec<(NodeId, Clock)>> {
    let mut clocks = Vec::new();
    for (owner, reply) in replies {
        match reply? {
            Reply::Progress(clock) => clocks.push((owner, clock)),
            Reply::Failed(RequestError::OwnerSilent { .. } | RequestError::Busy { .. }) => {
                return None;
            }
            _ => {}
        }
    }
    Some(clocks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_without_a_copy_is_left_out_but_a_slow_owner_is_not() {
        let count_beside = |other: Option<RequestError>| {
            let told = (NodeId(1), Some(Reply::Progress(Clock::default())));
            all_clocks(vec![told, (NodeId(2), other.map(Reply::Failed))]).map(|all| all.len())
        };
        assert_eq!(count_beside(Some(RequestError::Rebuilding(0))), Some(1));
        assert_eq!(count_beside(Some(RequestError::Busy { limit: 1 })), None);
        assert_eq!(count_beside(None), None);
    }
}
