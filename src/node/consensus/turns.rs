//! The turn of a script or transaction in a group. One runs at a time, and may use any partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_store::exchange::Push;
use netdb_store::{Partition, StoreError};

use super::ahead::NoDraft;
use super::deciding::Verdict;
use super::lead::Leadership;
use super::scene::Scene;
use crate::Data;
use crate::effect::{Call, Effect};
use crate::primary::draft::{ATTEMPTS_MAX, Draft};
use crate::replication::{Reply, RequestError, Resolution};

type Written = Vec<(Partition, Vec<Push>)>;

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
            let is_backed = scene.data.copy_is(id, |copy| {
                is_late |= Draft::is_late(copy, &own, scene.call.now);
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
            let pushes = fresh.adopt(own)?;
            written.push((fresh, pushes));
        }
        Ok(Some(written))
    }
}

impl Data {
    /// The first key of a turn of the group; none if the group runs no such turn.
    pub(crate) fn anchor_in_group(&self, turn: u64) -> Option<Option<Bytes>> {
        self.inbox.group()?;
        let consensus = self.consensus.lock();
        let running = consensus.seat.as_ref()?.lead.as_ref()?.turn.as_ref()?;
        (running.id == turn).then(|| running.case.petition.request.key().cloned())
    }

    /// Gives a turn the draft of a partition, or notes that it cannot have it now.
    pub(crate) fn lend_draft(
        &self,
        call: Call<'_>,
        draft: &mut Draft,
        id: PartitionId,
    ) -> Result<(), StoreError> {
        let consensus = &mut *self.consensus.lock();
        let scene = consensus.scene(self, call);
        let lent = consensus.turn(draft.turn).map(|(lead, raft)| {
            let lent = lead.draft(&scene, raft, id);
            draft.shard.value_bytes_max = lead.drafts.shard.value_bytes_max;
            lent
        });
        match lent {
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
        mut draft: Draft,
        answer: Result<Bytes, RequestError>,
    ) -> bool {
        call.push(Effect::Decide);
        let consensus = &mut *self.consensus.lock();
        let scene = &mut consensus.scene(self, call);
        let Some((lead, raft)) = consensus.turn(draft.turn) else {
            return false;
        };
        let Some(mut case) = lead.turn.take().map(|turn| turn.case) else {
            return false;
        };
        let settled = answer.and_then(|answer| {
            let written = lead.settle(scene, raft, &mut draft, case.attempts)?;
            Ok(written.zip(Some(answer)))
        });
        match settled {
            Ok(Some((drafts, answer))) => {
                let last = drafts.iter().filter_map(|(_, pushes)| pushes.last());
                let dots: BTreeMap<_, _> = last.map(|push| (push.partition, push.dot)).collect();
                let verdict = Verdict {
                    drafts,
                    reply: Reply::Ran {
                        answer,
                        dots: dots.into_iter().collect(),
                    },
                    adds: draft.adds,
                    messages: draft.messages,
                };
                lead.record(scene, raft, case, verdict);
                return true;
            }
            Ok(None) if case.attempts < 2 * ATTEMPTS_MAX => {
                case.attempts += u32::from(draft.missed.is_empty());
                case.missed.append(&mut draft.missed);
                lead.queue.push_front(case);
            }
            Ok(None) => {
                let waited = scene.awake.since(case.came);
                lead.refuse(&case, RequestError::PrimaryBusy { waited });
            }
            Err(error) => lead.refuse(&case, error),
        }
        false
    }
}
