//! The turn of a script or transaction in a group. One runs at a time, and may use any partition of
//! the group.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_replication::{Call, Reply, RequestError, Resolution};
use netdb_store::exchange::Push;
use netdb_store::{Partition, StoreError};

use super::ahead::NoDraft;
use super::lead::{Case, Leadership};
use super::recording::Verdict;
use super::scene::Scene;
use super::scope::GroupScope;
use super::state::{Consensus, GroupSeat};
use crate::data::Data;
use crate::primary::draft::{ATTEMPTS_MAX, Draft};

type Written = Vec<(Box<Partition>, Vec<Push>)>;

impl Leadership {
    /// The writes of a turn; none if it must run again.
    fn settle(
        &mut self,
        scene: &Scene<'_>,
        raft: &Raft<Resolution>,
        draft: &mut Draft,
        attempts: u32,
    ) -> Result<Option<Written>, StoreError> {
        if draft.is_repeated || !draft.missed.is_empty() {
            return Ok(None);
        }
        let mut written = Vec::new();
        for (id, mut own) in std::mem::take(&mut draft.shard.partitions) {
            let mut is_late = draft.bytes > 0
                && (draft.watched.get(&id).into_iter().flatten())
                    .any(|(key, _)| own.has_missed(key));
            let is_backed = scene.data.shards.copy_is(id, |copy| {
                is_late |= Draft::is_late(copy, &own, scene.call.now());
                copy.backs(&own)
            });
            if !is_backed || is_late && attempts < ATTEMPTS_MAX {
                return Ok(None);
            }
            if !is_late {
                let pushes = own.take_drafted();
                written.push((own, pushes));
                continue;
            }
            let mut fresh = match self.draft(scene, raft, id) {
                Ok(fresh) => fresh,
                Err(NoDraft::Store(error)) => return Err(error),
                Err(NoDraft::NotNow | NoDraft::Lost) => return Ok(None),
            };
            let pushes = fresh.repeat(own)?;
            written.push((fresh, pushes));
        }
        Ok(Some(written))
    }
}

impl Data {
    /// The first key of a turn, its attempts in vain, and whether a group of one runs it.
    pub(crate) fn anchor_in_group(&self, turn: u64) -> Option<(Option<Bytes>, u32, bool)> {
        let mut groups = self.consensus.lock();
        let is_alone = groups.whole.is_alone();
        let (lead, _) = groups.get(GroupScope::of_turn(turn))?.turn(turn)?;
        let case = &lead.turn.as_ref()?.case;
        Some((
            case.petition.request.key().cloned(),
            case.attempts,
            is_alone,
        ))
    }

    /// Gives a turn more time, and the requests that wait for it.
    pub(crate) fn extend_turn_in_group(&self, turn: u64, more: Duration) {
        let mut groups = self.consensus.lock();
        if let Some(group) = groups.get(GroupScope::of_turn(turn))
            && let Some((lead, _)) = group.turn(turn)
            && let Some(running) = &mut lead.turn
        {
            running.earned += more;
        }
    }

    /// Gives a turn the draft of a partition, or notes that it cannot have it now.
    pub(crate) fn lend_draft(
        &self,
        mut call: Call<'_>,
        draft: &mut Draft,
        id: PartitionId,
    ) -> Result<(), StoreError> {
        let scope = GroupScope::of_turn(draft.turn);
        let lent = (self.consensus.lock()).with(self, &mut call, scope, |group, scene| {
            let (lead, raft) = group.turn(draft.turn)?;
            let lent = lead.draft(scene, raft, id);
            draft.shard.policy = lead.drafts.shard.policy;
            Some(lent)
        });
        match lent.flatten() {
            Some(Ok(lent)) => drop(draft.shard.partitions.insert(id, lent)),
            Some(Err(NoDraft::Store(error))) => return Err(error),
            _ => drop(draft.missed.insert(id)),
        }
        Ok(())
    }

    /// Ends a turn. Returns whether its writes are on their way into the log.
    pub(crate) fn end_turn_in_group(
        &self,
        mut call: Call<'_>,
        draft: Draft,
        answer: Result<Bytes, RequestError>,
    ) -> bool {
        let scope = GroupScope::of_turn(draft.turn);
        let end =
            |group: &mut Consensus, scene: &mut Scene<'_>| group.end_turn(scene, draft, answer);
        self.consensus.lock().with(self, &mut call, scope, end) == Some(true)
    }
}

impl Consensus {
    /// Begins the next turn of an open entry without a step of the group. The entry's timer brings that.
    fn go_on_deciding(&mut self, scene: &mut Scene<'_>) {
        let Some(seat) = &mut self.seat else { return };
        seat.decide(scene);
        let goes_on = |lead: &Leadership| lead.turn.is_some() && lead.open.is_some();
        scene.is_stirred =
            !seat.lead.as_ref().is_some_and(goes_on) || seat.raft.unwritten().next().is_some();
    }

    fn end_turn(
        &mut self,
        scene: &mut Scene<'_>,
        mut draft: Draft,
        answer: Result<Bytes, RequestError>,
    ) -> bool {
        let turn = draft.turn;
        let Some(running) = self.turn(turn).and_then(|(lead, _)| lead.turn.take()) else {
            return false;
        };
        let mut case = Some(running.case);
        let committed = answer.and_then(|answer| match &case {
            Some(case) if scene.is_alone => self.commit_alone(scene, case, &mut draft, answer),
            _ => self.record_turn(scene, &mut case, &mut draft, answer),
        });
        let is_committed = committed == Ok(true);
        let lead = self.seat.as_mut().and_then(|seat| seat.lead.as_mut());
        if let Some((lead, mut case)) = lead.zip(case).filter(|_| !is_committed) {
            scene.is_stirred = true;
            match committed {
                Ok(_) if case.attempts < 2 * ATTEMPTS_MAX => {
                    case.attempts += u32::from(draft.missed.is_empty());
                    case.missed.append(&mut draft.missed);
                    lead.queue.push_front(case);
                }
                Ok(_) => {
                    let waited = scene.awake.since(case.came);
                    lead.refuse(&case, RequestError::PrimaryBusy { waited });
                }
                Err(error) => lead.refuse(&case, error),
            }
        }
        drop(draft);
        if scene.is_alone {
            self.decide_alone(scene);
        }
        is_committed
    }

    /// Adds a turn to the next entry, and takes its `case`. Returns false if the turn must run again.
    fn record_turn(
        &mut self,
        scene: &mut Scene<'_>,
        case: &mut Option<Case>,
        draft: &mut Draft,
        answer: Bytes,
    ) -> Result<bool, RequestError> {
        let Some(GroupSeat {
            lead: Some(lead),
            raft,
            ..
        }) = &mut self.seat
        else {
            return Ok(false);
        };
        let written = lead.settle(scene, raft, draft, draft.attempts)?;
        let pushes = written.iter().flatten().flat_map(|(_, pushes)| pushes);
        if !draft.limits.fit_entry(pushes, answer.len()) {
            return Err(RequestError::TurnTooLarge);
        }
        let Some((drafts, case)) = written.and_then(|drafts| Some((drafts, case.take()?))) else {
            return Ok(false);
        };
        let last = drafts.iter().filter_map(|(_, pushes)| pushes.last());
        let dots: BTreeMap<_, _> = last.map(|push| (push.partition, push.dot)).collect();
        let verdict = Verdict {
            drafts,
            reply: Reply::Ran {
                answer,
                dots: dots.into_iter().collect(),
            },
            adds: draft.adds,
            messages: std::mem::take(&mut draft.messages),
            joined: Vec::new(),
        };
        let was_open = lead.open.is_some();
        lead.record(scene, raft, case, verdict);
        scene.is_stirred = true;
        if was_open && !lead.queue.is_empty() {
            self.go_on_deciding(scene);
        }
        Ok(true)
    }
}
