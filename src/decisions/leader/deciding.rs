//! The primary runs requests one after the other.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_replication::{Effect, Request, RequestError, Resolution, Ruling, TURN_MAX, WritePolicy};
use netdb_store::Partition;

use super::ahead::NoDraft;
use super::{Case, Leadership, RunningTurn};
use crate::draft::Verdict;
use crate::replica::DraftRun;
use crate::returns::ReturnedClaims;
use crate::scene::{DECISION_WAIT, Scene};

/// Nothing more is decided while so many bytes of decisions are not applied: the requests wait, and
/// memory, disks and links are not swamped.
const PENDING_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// One step runs so many requests at most, about a millisecond's worth. The others store and apply
/// them during the next step, so all members work at the same time.
const STEP_REQUESTS_MAX: usize = 256;

/// The pause before parked requests are tried again.
const PARKED_FOR: Duration = Duration::from_millis(5);

/// How long a request may wait on the primary for another reason than a script. It is refused before
/// its node would give it up, because only the primary knows that it never happens.
const QUEUED_MAX: Duration = DECISION_WAIT.saturating_sub(Duration::from_secs(1));

impl Leadership {
    /// Runs requests until none is left, one is a script, or too much is pending.
    pub(super) fn decide(&mut self, scene: &mut Scene<'_>, raft: &mut Raft<Resolution>) {
        let mut unparked = 0;
        if self.prerequisites.go_on(scene) || scene.every(PARKED_FOR, &mut self.unparked) {
            unparked = self.parked.len();
            for case in std::mem::take(&mut self.parked).into_iter().rev() {
                self.queue.push_front(case);
            }
        }
        let lane_of = |case: &Case| (case.ticket.node, case.petition.lane);
        let mut waiting: BTreeSet<(NodeId, u64)> = self.parked.iter().map(lane_of).collect();
        let left = self
            .queue
            .len()
            .saturating_sub(STEP_REQUESTS_MAX + unparked);
        while self.turn.is_none()
            && self.queue.len() > left
            && !self.is_lost
            && raft.log().bytes_between(raft.applied(), u64::MAX) < PENDING_BYTES_MAX
            && let Some(case) = self.queue.pop_front()
        {
            let (lane, level) = (lane_of(&case), case.petition.consistency.write);
            let apart = lies_apart(scene, &case).then_some(RequestError::Apart);
            if let Some(refusal) = apart.or_else(|| scene.owners().refused(level)) {
                self.refuse(&case, refusal);
                continue;
            }
            let is_free = (lane.1 == 0 || !waiting.contains(&lane))
                && self.gathering.allows(scene, lane.0, level)
                && self.prerequisites.allow(lane.0, case.ticket.number)
                && !scene.awaits_seeds(level)
                && !is_obstructed(scene, &case);
            let parked = match is_free {
                true => self.run(scene, raft, case),
                false => Some(case),
            };
            waiting.extend(parked.as_ref().map(lane_of));
            self.parked.extend(parked);
        }
        scene.stir_if(left > 0 && self.queue.len() <= left);
    }

    pub(super) fn refuse(&mut self, case: &Case, error: RequestError) {
        // Until this term has committed an entry, one of an earlier primary may still be committed.
        let ruling = match case.petition.since.is_some() && !self.is_established {
            true => Ruling::Unknown,
            false => Ruling::Refused(Box::new(error)),
        };
        self.releases.rule(case.ticket, case.round, ruling);
    }

    /// Refuses the requests that have waited for too long. Those that wait only for room do so as long
    /// as the log advances, which it does not if the primary `is_stuck`.
    pub(super) fn expire(&mut self, scene: &Scene<'_>, is_stuck: bool) {
        // A backlog may be older than that, and must outlast a moment of doubt.
        let is_stuck = is_stuck || scene.has_passed(QUEUED_MAX, self.was_ready);
        let is_over = |turn: &mut RunningTurn| scene.has_passed(TURN_MAX + turn.earned, turn.began);
        if let Some(turn) = self.turn.take_if(is_over) {
            self.refuse(&turn.case, RequestError::TurnTooLarge);
        }
        let lacks_seed = |case: &mut Case| {
            scene.awaits_seeds(case.petition.consistency.write)
                && scene.has_passed(scene.replica().timeout(), case.came)
        };
        for case in Vec::from_iter(self.parked.extract_if(.., lacks_seed)) {
            let waited = scene.awake().since(case.came);
            self.refuse(&case, RequestError::NoSeed { waited });
        }
        let is_old = |case: &mut Case| scene.has_passed(QUEUED_MAX, case.came);
        // The removal of a large key ends by itself, and Redis too lets clients wait for it.
        if !is_stuck
            && self.parked.iter_mut().any(is_old)
            && scene.replica().any_copy(Partition::is_removing)
        {
            (self.parked.iter_mut()).for_each(|case| case.came = scene.awake());
        }
        let mut busy: Vec<_> = self.parked.extract_if(.., is_old).collect();
        let is_long = |of: &RunningTurn| scene.has_passed(DECISION_WAIT + of.earned, of.began);
        let has_long_turn = self.turn.as_ref().is_some_and(is_long);
        while (has_long_turn || is_stuck)
            && self.queue.front_mut().is_some_and(is_old)
            && let Some(case) = self.queue.pop_front()
        {
            let waited = scene.awake().since(case.came);
            match has_long_turn {
                true => busy.push(case),
                false => self.refuse(&case, RequestError::NoMajority { waited }),
            }
        }
        for case in busy {
            let waited = scene.awake().since(case.came);
            self.refuse(&case, RequestError::PrimaryBusy { waited });
        }
    }

    /// A draft of a partition, with all decisions so far.
    pub(super) fn draft(
        &mut self,
        scene: &Scene<'_>,
        raft: &Raft<Resolution>,
        id: PartitionId,
    ) -> Result<(Box<Partition>, WritePolicy), NoDraft> {
        let logged = raft.log().after(raft.applied());
        let logged = logged.filter_map(|(_, entry)| Some(&**Resolution::batch_in(&entry.content)?));
        let batches = logged.chain(self.open.as_ref().map(|open| &open.batch));
        let pending = batches.flat_map(|batch| &batch.decisions);
        let draft = (self.drafts).take(scene, id, pending.flat_map(|one| &one.pushes));
        self.is_lost |= matches!(draft, Err(NoDraft::Lost));
        draft
    }

    /// Runs a request, or begins its turn. Returns it if it must wait.
    fn run(
        &mut self,
        scene: &mut Scene<'_>,
        raft: &mut Raft<Resolution>,
        case: Case,
    ) -> Option<Case> {
        let request = &case.petition.request;
        if let Request::Run { program, .. } = request {
            let (id, program) = (scene.random(), program.clone());
            let id = scene.scope().name_turn(id);
            scene.call().push(Effect::Run { turn: id, program });
            self.turn = Some(RunningTurn {
                id,
                case,
                began: scene.awake(),
                earned: Duration::ZERO,
            });
            return None;
        }
        if scene.is_alone() {
            self.releases
                .rule(case.ticket, case.round, Ruling::RunAlone);
            return None;
        }
        if let Some(Err(error)) = request.is_write().then(|| scene.replica().admit(request)) {
            self.refuse(&case, error);
            return None;
        }
        let id = request.partition(&scene.keyspace());
        let (mut draft, policy) = match self.draft(scene, raft, id) {
            Ok(draft) => draft,
            Err(NoDraft::NotNow | NoDraft::Lost) => return Some(case),
            Err(NoDraft::Store(error)) => {
                self.refuse(&case, error.into());
                return None;
            }
        };
        let (replica, view, now) = (scene.replica(), scene.view(), scene.now());
        // A later request may have to stay behind one that is parked.
        let later = self.queue.iter().take_while(|next| {
            self.parked.is_empty()
                && (next.ticket.node, next.petition.consistency)
                    == (case.ticket.node, case.petition.consistency)
                && self
                    .prerequisites
                    .allow(next.ticket.node, next.ticket.number)
        });
        let later = &mut later.map(|next| &next.petition.request);
        let mut replies = replica
            .execute_joined(
                DraftRun {
                    draft: &mut draft,
                    policy,
                    view,
                    now,
                },
                request,
                later,
            )
            .into_iter();
        let mut reply = replies.next().unwrap_or_else(|| {
            replica.execute(
                DraftRun {
                    draft: &mut draft,
                    policy,
                    view,
                    now,
                },
                request.clone(),
            )
        });
        if !replica.copy_is(id, |copy| copy.backs(&draft)) {
            return Some(case);
        }
        let pushes = draft.take_drafted();
        if ReturnedClaims::concerns(request) {
            reply = scene.returned().amend(request, reply, now.wall_ms);
        }
        let verdict = Verdict {
            reply,
            adds: request.adds() && !pushes.is_empty(),
            drafts: vec![(draft, pushes)],
            messages: Vec::new(),
        };
        let joined = self.queue.drain(..replies.len()).zip(replies).collect();
        self.record(scene, raft, case, verdict, joined);
        None
    }
}

/// Whether the cluster is sharded, and the request is known to use keys without a common tag.
fn lies_apart(scene: &Scene<'_>, case: &Case) -> bool {
    let Request::Run { keys, .. } = &case.petition.request else {
        return false;
    };
    !scene.view().is_unsharded
        && (!keys.is_sorted_by(|one, next| scene.keyspace().lie_together(one, next))
            || case.missed.iter().any(|id| !scene.scope().has(*id)))
}

/// Whether a partition that the request is known to use can have no draft now, or shows elements
/// that were deleted. One of another group waits until the groups are united.
fn is_obstructed(scene: &Scene<'_>, case: &Case) -> bool {
    let (request, keyspace) = (&case.petition.request, &scene.keyspace());
    let keys = match request {
        Request::Run { keys, .. } => keys.as_slice(),
        _ => &[],
    };
    let named = keys.iter().map(|key| keyspace.partition_of(key));
    let mut used = named
        .chain([request.partition(keyspace)])
        .chain(case.missed.iter().copied());
    used.any(|id| {
        !scene.scope().has(id)
            || !scene.replica().copy_is(id, |copy| scene.allows_draft(copy))
            || scene.replica().shows_deleted(scene.view(), id, request)
    })
}
