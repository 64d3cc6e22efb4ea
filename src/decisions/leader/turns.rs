//! The turn of a script or transaction on the primary. One runs at a time, and may use any partition
//! of the group.

use std::time::Duration;

use bytes::Bytes;
use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_replication::{Reply, RequestError, Resolution, WritePolicy};
use netdb_store::{Authorship, Partition, StoreError};

use super::ahead::NoDraft;
use super::{Leadership, RunningTurn};
use crate::asks::Asks;
use crate::draft::{ATTEMPTS_MAX, Draft, Verdict};
use crate::scene::Scene;

impl Leadership {
    fn running(&mut self, turn: u64) -> Option<&mut RunningTurn> {
        self.turn.as_mut().filter(|running| running.id == turn)
    }

    /// The first key of a turn, and how many of its attempts were in vain; none if it does not run.
    pub(crate) fn describe_turn(&mut self, turn: u64) -> Option<(Option<Bytes>, u32)> {
        let case = &self.running(turn)?.case;
        Some((case.petition.request.key().cloned(), case.attempts))
    }

    /// Gives a turn more time, and the requests that wait for it.
    pub(crate) fn extend_turn(&mut self, turn: u64, more: Duration) {
        if let Some(running) = self.running(turn) {
            running.earned += more;
        }
    }

    /// The draft of a partition for a turn; none if the turn cannot have it now.
    pub(crate) fn lend(
        &mut self,
        scene: &Scene<'_>,
        raft: &Raft<Resolution>,
        turn: u64,
        id: PartitionId,
    ) -> Result<Option<(Box<Partition>, WritePolicy)>, StoreError> {
        if self.running(turn).is_none() {
            return Ok(None);
        }
        match self.draft(scene, raft, id) {
            Ok(lent) => Ok(Some(lent)),
            Err(NoDraft::Store(error)) => Err(error),
            Err(NoDraft::NotNow | NoDraft::Lost) => Ok(None),
        }
    }

    /// Ends a turn. Returns whether its writes are committed or on their way into the log.
    pub(crate) fn end_turn(
        &mut self,
        scene: &mut Scene<'_>,
        raft: &mut Raft<Resolution>,
        asks: &mut Asks,
        mut draft: Draft,
        answer: Result<Bytes, RequestError>,
    ) -> bool {
        let (turn, replica) = (draft.turn(), scene.replica());
        let Some(number) = self.running(turn).map(|running| running.case.ticket.number) else {
            return false;
        };
        let ended = draft.judge(answer).and_then(|answer| {
            if scene.is_alone() {
                let _authorship = Authorship::of(asks.author(number));
                return Ok(draft
                    .commit(replica, scene.call(), answer)?
                    .map(EndedTurn::Committed));
            }
            let redraft = |id| Ok(self.lend(scene, raft, turn, id)?.map(|(fresh, _)| fresh));
            Ok(draft
                .conclude(replica, scene.now(), answer, redraft)?
                .map(EndedTurn::ForLog))
        });
        let Some(RunningTurn { mut case, .. }) = self.turn.take() else {
            return false;
        };
        let takes_effect = matches!(ended, Ok(Some(_)));
        match ended {
            Ok(Some(EndedTurn::ForLog(verdict))) => {
                self.record(scene, raft, case, verdict, Vec::new())
            }
            Ok(Some(EndedTurn::Committed(reply))) => {
                if let Some(wish) = asks.withdraw(number) {
                    replica.reply_alone(scene.call(), wish, draft.written_bytes(), reply);
                }
            }
            Ok(None) if case.attempts < 2 * ATTEMPTS_MAX => {
                let mut missed = draft.take_missed();
                case.attempts += u32::from(missed.is_empty());
                case.missed.append(&mut missed);
                self.queue.push_front(case);
            }
            Ok(None) => {
                let waited = scene.awake().since(case.came);
                self.refuse(&case, RequestError::PrimaryBusy { waited });
            }
            Err(error) => self.refuse(&case, error),
        }
        takes_effect
    }
}

/// A turn that takes effect.
enum EndedTurn {
    /// Its writes go into the next entry.
    ForLog(Verdict),
    /// A group of one has committed its writes. This is its reply.
    Committed(Reply),
}
