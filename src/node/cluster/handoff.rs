//! Handoff: gives up copies of partitions that this node no longer replicates, hints that it kept
//! for an absent owner, and everything when it leaves.
//!
//! The rule (PROTOCOL 3.11, R20): a copy may go only when *every* node that gets the partition's
//! writes, as far as this node knows, has confirmed: "I get them by the roster that I know, my copy
//! is complete, and what you hold is on my disk". The question must be newer than the last roster
//! change here, and the copy must not have changed since (N15, N15b, N15c). A node that is asked
//! and lacks something fetches it from the asker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::{ActorId, Clock, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{Call, Note, PeerMessage, QuestionId, View};
use netdb_store::InjectedFault;

use super::Cluster;
use crate::shard::quorum::Confirmation;

/// Partitions asked about in one round, once per second: each question carries a clock.
const ASKED_PER_ROUND: usize = 128;

/// How long to wait for an answer before the question is repeated.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The last question about one copy.
#[derive(Debug, Default)]
struct OpenQuery {
    id: u64,
    /// The clock of the copy.
    clock: Clock,
    at: Option<Instant>,
    confirmed: BTreeSet<NodeId>,
    /// Whether all successors had the copy at some time since the roster changed.
    is_met: bool,
}

/// The questions about copies that are to be given up.
#[derive(Debug)]
pub(crate) struct HandoffQueries {
    /// Emptied when the roster changes: the answers no longer count.
    asked: BTreeMap<PartitionId, OpenQuery>,
    next_id: u64,
    /// The partition with which the next round begins.
    cursor: PartitionId,
}

impl HandoffQueries {
    pub(crate) fn new(first_id: u64) -> Self {
        Self {
            asked: BTreeMap::new(),
            next_id: first_id,
            cursor: PartitionId(0),
        }
    }

    /// Forgets all answers, because they no longer count.
    pub(crate) fn forget(&mut self) {
        self.asked.clear();
    }

    /// Notes the answer of `from` to a question. Returns whether all `successors` have given theirs.
    fn confirm(
        &mut self,
        id: PartitionId,
        question: u64,
        from: NodeId,
        successors: &BTreeSet<NodeId>,
    ) -> bool {
        let Some(asked) = self.asked.get_mut(&id).filter(|asked| asked.id == question) else {
            return false;
        };
        asked.confirmed.insert(from);
        let is_met = successors.is_subset(&asked.confirmed);
        asked.is_met |= is_met;
        is_met
    }

    /// Asks about a copy, if it is time. Returns the question's id and the silent successors.
    fn ask(
        &mut self,
        now: Instant,
        id: PartitionId,
        clock: &Clock,
        successors: &BTreeSet<NodeId>,
    ) -> Option<(u64, BTreeSet<NodeId>)> {
        let asked = self.asked.entry(id).or_default();
        if asked.at.is_some_and(|at| now.since(at) < ASK_AGAIN_AFTER) {
            return None;
        }
        if asked.at.is_none() || asked.clock != *clock {
            asked.id = self.next_id;
            self.next_id = self.next_id.wrapping_add(1);
            asked.clock = clock.clone();
            asked.confirmed.clear();
        }
        asked.at = Some(now);
        Some((asked.id, successors - &asked.confirmed))
    }

    /// Whether all `successors` have confirmed a copy with this clock.
    fn is_held(&self, id: PartitionId, clock: &Clock, successors: &BTreeSet<NodeId>) -> bool {
        let asked = self.asked.get(&id);
        !successors.is_empty()
            && asked.is_some_and(|a| a.clock == *clock && successors.is_subset(&a.confirmed))
    }
}

impl Cluster {
    /// The nodes that must have the partition before this node gives up its copy; `None` if it
    /// keeps the copy.
    pub(crate) fn successors(&self, view: &View, id: PartitionId) -> Option<BTreeSet<NodeId>> {
        let successors = self.local_member.lock().successors(id);
        let group = view.group(id);
        successors.or_else(|| (!group.should_hold).then(|| group.replicas.clone()))
    }

    /// Asks the successors about copies that are to be given up.
    pub(crate) fn ask_successors(&self, call: &mut Call<'_>) {
        let view = self.copies.view();
        let first = self.handoff_queries.lock().cursor;
        let mut questions = 0;
        let all = view.partitions();
        let next = all.clone().skip_while(|id| *id < first);
        for id in next.chain(all.take_while(|id| *id < first)) {
            let successors = self.successors(&view, id).unwrap_or_default();
            if successors.is_empty() {
                continue;
            }
            let Some((clock, actor)) = self.to_give_up(id) else {
                continue;
            };
            let asked = self
                .handoff_queries
                .lock()
                .ask(call.now().mono, id, &clock, &successors);
            let Some((question, silent)) = asked else {
                continue;
            };
            for successor in silent.intersection(&view.reachable) {
                let question = QuestionId {
                    partition: id,
                    id: question,
                    asker: actor,
                };
                call.send(
                    *successor,
                    PeerMessage::HandoffQuery(question, clock.clone()),
                );
            }
            // The copy may have been needed when the last successor confirmed: try again.
            if !self.local_member.lock().hands_off() {
                self.drop_if_held(call, id);
            }
            questions += 1;
            if questions >= ASKED_PER_ROUND {
                self.handoff_queries.lock().cursor = PartitionId(id.0.saturating_add(1));
                break;
            }
        }
    }

    /// A peer asks whether this node has everything that the peer holds of a partition.
    pub(crate) fn answer_handoff_query(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        question: QuestionId,
        clock: &Clock,
    ) {
        let (view, id) = (self.copies.view(), question.partition);
        let Some(shard) = self.copies.known(id).filter(|_| view.group(id).should_hold) else {
            return;
        };
        let mut shard = shard.lock();
        let Some(partition) = shard.partition(id) else {
            return;
        };
        let has_all = !partition.rows().is_rebuilding() && partition.clock().dominates(clock);
        if has_all && view.group(id).is_replica {
            let ack = PeerMessage::HandoffAck(question);
            shard
                .quorums
                .confirm_after_fsync(call, Confirmation::Peer(from, ack));
        } else {
            drop(shard);
            self.anti_entropy.differ(call, from, vec![id], false);
        }
    }

    /// A peer has everything that this node held of a partition when it asked.
    pub(crate) fn held(&self, call: &mut Call<'_>, from: NodeId, id: PartitionId, question: u64) {
        let Some(successors) = self.successors(&self.copies.view(), id) else {
            return;
        };
        if !self
            .handoff_queries
            .lock()
            .confirm(id, question, from, &successors)
        {
            return;
        }
        let leaving = self.local_member.lock().hands_off();
        if leaving {
            self.check_place_by(call.now().mono)
        } else {
            self.drop_if_held(call, id)
        }
    }

    /// Drops this node's copy of a partition, if it may go.
    fn drop_if_held(&self, call: &mut Call<'_>, id: PartitionId) {
        let view = self.copies.view();
        let group = view.group(id);
        // A voter keeps its copy, because that copy holds the entries that it has applied.
        if group.should_hold || self.inbox.votes_for(id) {
            return;
        }
        let mut shard = self.copies.shard_of(id).lock();
        // Replies are addressed to the current actor: a client that waits would get none.
        if shard.quorums.is_awaited(id) {
            return;
        }
        let Some(partition) = shard.partitions.get_mut(&id) else {
            return;
        };
        let clock = partition.clock();
        let is_held = (self.handoff_queries.lock()).is_held(id, clock, &group.replicas);
        if !is_held && !partition.breaks(InjectedFault::DropUnconfirmedCopy) {
            return;
        }
        let actor = self.copies.new_actor();
        match partition.dropped(actor) {
            Ok(fresh) => {
                **partition = fresh;
                shard.sync.forget(id);
                // The answers do not apply to a later copy.
                self.handoff_queries.lock().asked.remove(&id);
                call.note(Note::Dropped { partition: id });
            }
            Err(error) => call.storage_failed(id, &error),
        }
    }

    /// Whether there is nothing of a partition to give up, or all successors have it.
    pub(crate) fn is_handed_over(&self, view: &View, id: PartitionId) -> bool {
        let Some(successors) = self.successors(view, id) else {
            return false;
        };
        let Some((clock, _)) = self.to_give_up(id) else {
            return true;
        };
        let handoff_queries = self.handoff_queries.lock();
        if view.is_departing {
            handoff_queries.is_held(id, &clock, &successors)
        } else {
            // The copy changes while this node accepts writes: an earlier confirmation will do.
            handoff_queries
                .asked
                .get(&id)
                .is_some_and(|asked| asked.is_met)
        }
    }

    /// The members for which this node waits before it gives up copies, and how many partitions
    /// each of them has still to confirm.
    pub fn handoff_waits(&self) -> BTreeMap<NodeId, u64> {
        let view = self.copies.view();
        let mut waits = BTreeMap::new();
        for id in view.partitions() {
            let successors = self.successors(&view, id).unwrap_or_default();
            if successors.is_empty() || self.is_handed_over(&view, id) {
                continue;
            }
            let handoff_queries = self.handoff_queries.lock();

            let asked = handoff_queries.asked.get(&id);
            for successor in successors {
                if asked.is_none_or(|asked| !asked.confirmed.contains(&successor)) {
                    *waits.entry(successor).or_default() += u64::from(id != SYSTEM);
                }
            }
        }
        // The cluster's own partition counts only if it is the last one.
        waits
            .into_iter()
            .map(|(member, count)| (member, u64::max(count, 1)))
            .collect()
    }

    /// Leaves in two steps. Once the remaining owners have everything that this node holds, it
    /// accepts no more writes. Once they have the writes that came until then, it departs.
    pub(crate) fn hand_off(&self, call: &mut Call<'_>) {
        let view = self.copies.view();
        let is_needed_to_vote = self
            .copies
            .keyspace()
            .all()
            .any(|id| self.inbox.votes_for(id));
        if is_needed_to_vote || !view.partitions().all(|id| self.is_handed_over(&view, id)) {
            return;
        }
        let closed = self.local_member.lock().refuse_writes();
        if closed {
            self.refresh(call)
        } else {
            self.depart(call)
        }
    }

    /// The clock and actor of a copy to give up; `None` if there is no data. Its promises about
    /// dead actors do not keep it here: the replicas close these actors only after it is gone, and
    /// have by then everything that it holds of them.
    fn to_give_up(&self, id: PartitionId) -> Option<(Clock, ActorId)> {
        let shard = self.copies.shard_of(id).lock();
        let partition = shard.partition(id)?;
        let is_nothing = partition.rows().is_rebuilding()
            && partition.clock().is_empty()
            && !partition.rows().is_arriving();
        (!is_nothing).then(|| (partition.clock().clone(), partition.actor()))
    }
}
