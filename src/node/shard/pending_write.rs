//! A write that waits for replicas: what is kept of it, when it is visible, and its reply.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Asker, Call, Confirmed, ConsistencyLevel, Correction, Durability, Effect, PeerMessage,
    QuestionId, QuorumGoal, QuorumResult, QuorumWait, RESENDING_TRIPS, ReplicaSet, Reply, ReplyTo,
    RequestError, Review, View,
};
use netdb_store::exchange::{Push, RangeDelete};
use parking_lot::Mutex;

use super::counted::Counted;
use super::task::Task;
use crate::leases::Leases;

/// How long the reply to a decision waits for this node's own copy, if the writes are visible without
/// that copy. After that the client's later requests wait for the writes instead.
pub(super) const OWN_COPY_WAIT: Duration = Duration::from_secs(1);

/// A write that waits for replicas.
pub(super) struct PendingWrite {
    pub(super) partition: PartitionId,
    pub(super) level: ConsistencyLevel,
    pub(super) part_of: Awaited,
    /// The write, for sending it again; `None` if no replica gets it.
    pub(super) kept: Option<KeptWrite>,
    pub(super) counted: Counted,
    /// The referee that was asked for a verdict. It may have lost its office since, or its copy.
    pub(super) referee: Option<NodeId>,
    pub(super) own_copy: OwnCopy,
}

/// Whether this node's copy has a write. Only a write that was made elsewhere can be missing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnCopy {
    Has,
    Awaits,
    /// The write has not come within [`OWN_COPY_WAIT`].
    IsLate,
}

impl PendingWrite {
    /// A wait that no referee has a part in.
    pub(super) fn new(
        partition: PartitionId,
        level: ConsistencyLevel,
        part_of: Awaited,
        kept: Option<KeptWrite>,
    ) -> Self {
        Self {
            partition,
            level,
            part_of,
            kept,
            counted: Counted::Not,
            referee: None,
            own_copy: OwnCopy::Has,
        }
    }

    /// The replicas whose confirmations count.
    pub(super) fn group<'a>(&self, view: &'a View) -> &'a ReplicaSet {
        view.group(self.partition).at(self.level)
    }

    /// The write, if the peer is to confirm it.
    pub(super) fn kept_for(&self, view: &View, peer: NodeId) -> Option<&KeptWrite> {
        let group = self.group(view);
        self.kept.as_ref().filter(|kept| match kept {
            KeptWrite::Push(..) => {
                group.replicas.contains(&peer) || group.guest_primary == Some(peer)
            }
            KeptWrite::Range(..) | KeptWrite::Dots(..) => group.owners.contains(&peer),
        })
    }
}

/// The removal of a range for which a client of this node is about to wait.
pub(crate) struct OwnRange {
    /// The id with which this node and the replicas confirm the removal.
    pub(crate) id: u64,
    /// None if the client only waits for the end of an earlier removal.
    pub(crate) deletion: Option<Arc<RangeDelete>>,
    pub(crate) needs: QuorumGoal,
}

impl OwnRange {
    pub(super) fn kept(&self, task: &Task<'_>) -> Option<KeptWrite> {
        Some(KeptWrite::Range(
            self.deletion.clone()?,
            task.consistency.durability,
        ))
    }

    pub(super) fn send(&self, task: &mut Task<'_>) {
        if let Some(kept) = self.kept(task) {
            for peer in &task.group().reachable_owners {
                task.call.send(*peer, kept.message(self.id));
            }
        }
    }
}

/// A write for replicas that are met later, or whose link was reset. It is kept as long as it
/// waits, and shares its value with the partition's row.
#[derive(Clone, Debug)]
pub(crate) enum KeptWrite {
    /// The dots are the writer's last ones above the gaps of its clock.
    Push(Arc<Push>, Durability, Review, Option<Arc<DotSet>>),
    Range(Arc<RangeDelete>, Durability),
    /// Writes that reach the owners by other ways.
    Dots(QuestionId, Arc<DotSet>, Durability),
}

impl KeptWrite {
    /// The message for a replica that may have missed the first one. The other parts of an `MSET` wait in
    /// other shards, so the replica is asked to fetch such a write: reads then wait for all parts.
    pub(super) fn message_again(&self, id: u64, may_be_withdrawn: bool) -> PeerMessage {
        match self {
            Self::Push(push, durability, ..)
                if (push.versions.get(push.dot)).is_some_and(|own| own.hlc.is_of_bundle()) =>
            {
                let (partition, asker) = (push.partition, push.dot.actor);
                let question = QuestionId {
                    partition,
                    id,
                    asker,
                };
                Self::Dots(
                    question,
                    Arc::new(DotSet::from_iter([push.dot])),
                    *durability,
                )
                .message(id)
            }
            // Another owner may have answered the request, so later writes must not lose to it (R86).
            Self::Push(push, durability, review, _)
                if may_be_withdrawn && !matches!(review, Review::Repeat(_)) =>
            {
                Self::Push(push.clone(), *durability, Review::None, None).message(id)
            }
            _ => self.message(id),
        }
    }

    /// The message that asks a replica to apply the write and to confirm `id`.
    pub(crate) fn message(&self, id: u64) -> PeerMessage {
        match self.clone() {
            Self::Push(push, durability, review, above_gaps) => {
                let push = PeerMessage::Push {
                    id,
                    push,
                    durability,
                    review,
                };
                match above_gaps {
                    Some(tops) => PeerMessage::Bundle(vec![push, PeerMessage::AboveGaps(tops)]),
                    None => push,
                }
            }
            Self::Range(deletion, durability) => PeerMessage::RangeDelete {
                id,
                deletion,
                durability,
            },
            Self::Dots(question, dots, Durability::Always) => {
                PeerMessage::AwaitOnDisk(question, dots)
            }
            Self::Dots(question, dots, _) => PeerMessage::Await(question, dots),
        }
    }
}

/// The reply to give when enough replicas have the write, or all of several writes.
pub(crate) enum Awaited {
    /// The client's one write.
    One(ReplyTo, Reply),

    /// One of several writes. `None` once the client has its reply.
    Several(Arc<Mutex<Option<Several>>>),
}

/// Writes of one client that are answered together.
pub(crate) struct Several {
    /// How many of the writes still wait for replicas.
    left: usize,
    /// How many of the writes are deletions that the referee has not found to be duplicates.
    deletions: usize,
    client: ReplyTo,
    /// The reply when enough replicas have all of them.
    done: Reply,
}

impl Awaited {
    /// Whether both writes belong to one request.
    pub(super) fn is_with(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Several(one), Self::Several(other)) if Arc::ptr_eq(one, other))
    }

    /// The node that has forwarded the request, if one has.
    pub(super) fn asker(&self) -> Option<Asker> {
        match self {
            Self::One(client, _) => client.asker(),
            Self::Several(several) => several.lock().as_ref()?.client.asker(),
        }
    }

    /// Changes the reply, unless the client has it already. For a forwarded request, returns the asker and
    /// the new reply.
    pub(super) fn correct(
        &mut self,
        counted: Counted,
        correction: Correction,
    ) -> Option<(Asker, Reply)> {
        let correct = |client: &ReplyTo, done: &mut Reply, is_last| {
            counted.correct(done, correction, is_last);
            Some((client.asker()?, done.clone()))
        };
        match self {
            Self::One(client, done) => correct(client, done, true),
            Self::Several(several) => {
                let mut several = several.lock();
                let several = several.as_mut()?;
                several.deletions -= usize::from(counted == Counted::Deletion);
                correct(&several.client, &mut several.done, several.deletions == 0)
            }
        }
    }

    /// The waits of so many writes, after the last of which the client gets `done`.
    pub(crate) fn parts(
        left: usize,
        deletions: usize,
        client: ReplyTo,
        done: Reply,
    ) -> impl Iterator<Item = Self> {
        let (one, several) = if left == 1 {
            (Some(Self::One(client, done)), None)
        } else {
            let several = Mutex::new(Some(Several {
                left,
                deletions,
                client,
                done,
            }));
            (None, Some(Arc::new(several)))
        };
        let several = several.into_iter().cycle().take(left);
        one.into_iter().chain(several.map(Self::Several))
    }

    /// The client and its reply, if it gets one now.
    fn answer(self, met: bool) -> Option<(ReplyTo, Reply)> {
        let several = match self {
            Self::One(client, done) => return Some((client, done)),
            Self::Several(several) => several,
        };
        let mut several = several.lock();
        if let Some(waiting) = several.as_mut()
            && met
        {
            waiting.left = waiting.left.saturating_sub(1);
            if waiting.left > 0 {
                return None;
            }
        }
        several.take().map(|several| (several.client, several.done))
    }
}

/// The reply when the wait of a write ends; none if the client waits for other writes too, or was
/// already told that one failed.
pub(super) fn write_reply(ended: QuorumResult<PendingWrite>) -> Option<Effect> {
    let met = ended.is_met();
    let (client, done) = ended.payload.part_of.answer(met)?;
    let reply = if met {
        done
    } else {
        Reply::Failed(RequestError::Unconfirmed {
            confirmed: ended.answered,
            needed: ended.needed,
            waited: ended.waited,
            dot: done.dot(),
        })
    };
    Some(client.reply(reply))
}

/// Whether a write that enough replicas have may be acknowledged.
pub(super) fn is_visible(
    leases: &Leases,
    call: &mut Call<'_>,
    view: &View,
    wait: &QuorumWait<PendingWrite>,
) -> bool {
    let (write, now) = (wait.payload(), call.now().mono);
    // Other replicas can make a quorum while this copy still shows rows of the range.
    if matches!(write.kept, Some(KeptWrite::Range(..))) && !wait.has_own_answer() {
        return false;
    }
    if write.kept.is_none() || write.level == ConsistencyLevel::One {
        return true;
    }
    let delay = leases.recent_delay(now);
    let is_overdue = wait.is_overdue(now, delay);
    if write.own_copy == OwnCopy::Awaits || write.referee == Some(view.me) && !is_overdue {
        return false;
    }
    // A far primary has not waited for this region. A current copy would answer reads without the write,
    // and an excuse by a node that lacks the write would not make the excused owner fetch it.
    if write.own_copy == OwnCopy::IsLate && !view.decides_nearby(write.partition) {
        let mut others = view.group(write.partition).near().owners.iter();
        if leases.is_current(Some(write.partition), now)
            || others.any(|id| !wait.has_answer_of(*id))
        {
            return false;
        }
    }
    if let Some(KeptWrite::Push(.., review, _)) = &write.kept {
        let is_awaited = |id: &NodeId| *id != view.me && !wait.has_answer_of(*id);
        // Even a referee that is excused orders the write, as long as it answers in time.
        // The link to the primary may be down only while a stream is replaced.
        let primary = (view.preference(write.partition).first().copied())
            .filter(|_| view.decides_nearby(write.partition));
        let referees = [write.referee, view.referee(write.partition), primary];
        if *review != Review::None
            && !is_overdue
            && (referees.into_iter().flatten()).any(|id| is_awaited(&id) && leases.is_timely(id))
        {
            return false;
        }
        // A primary that holds no lease here must still know the write when it decides.
        if let Some(primary) = write.group(view).primary().filter(is_awaited)
            && !view.group(write.partition).near().owners.contains(&primary)
            && let way = view.round_trip(primary) * RESENDING_TRIPS
            && leases.awaits(now, primary, wait.is_overdue(now, delay + way))
        {
            return false;
        }
    }
    let confirmed = Confirmed {
        by: &|id| wait.has_answer_of(id),
        at: wait.last_answer(),
        is_overdue,
    };
    leases.is_visible(call, view, write.partition, &confirmed)
}
