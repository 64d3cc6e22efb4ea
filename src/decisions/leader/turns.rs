//! The turn of a script or transaction on the primary. One runs at a time, and may use any partition
//! of the group.

use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::Ticket;
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_replication::{Reply, RequestError, Reservation, WritePolicy};
use netdb_store::{Authorship, InjectedFault, PartitionDraft, StoreError};

use super::ahead::NoDraft;
use super::{Leadership, RunningTurn};
use crate::context::StepContext;
use crate::draft::{ATTEMPTS_MAX, Draft, Executed, TurnStart};
use crate::log::GroupRaft;
use crate::open_proposals::OpenProposals;

impl Leadership {
    fn running(&mut self, turn: u64) -> Option<&mut RunningTurn> {
        self.turn.as_mut().filter(|running| running.id == turn)
    }

    /// The data for the draft of `turn`; `None` if that turn is not running.
    pub(crate) fn describe_turn(
        &mut self,
        turn: u64,
        keyspace: &Keyspace,
        is_alone: bool,
    ) -> Option<TurnStart> {
        let queued = &self.running(turn)?.queued;
        let named = queued
            .proposal
            .request
            .keys()
            .iter()
            .map(|key| keyspace.partition_of(key));
        Some(TurnStart {
            expected: named.chain(queued.missed.iter().copied()).collect(),
            anchor: queued.proposal.request.key().cloned(),
            attempts: queued.attempts,
            is_alone,
        })
    }

    /// Extends the time limit of a turn, and with it that of the requests queued behind the turn.
    pub(crate) fn extend_turn(&mut self, turn: u64, more: Duration) {
        if let Some(running) = self.running(turn) {
            running.earned += more;
        }
    }

    /// The draft of a partition for a turn; none if the turn cannot have it now.
    pub(crate) fn lend(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        turn: u64,
        id: PartitionId,
    ) -> Result<Option<(Box<PartitionDraft>, WritePolicy)>, StoreError> {
        let Some(reservation) = self.running(turn).map(|of| of.reservation.clone()) else {
            return Ok(None);
        };
        match self.draft(context, raft, id, Some(reservation)) {
            Ok(lent) => Ok(Some(lent)),
            Err(NoDraft::Store(error)) => Err(error),
            Err(NoDraft::NotNow | NoDraft::Lost) => Ok(None),
        }
    }

    /// Ends a turn. Returns whether its writes are committed or on their way into the log.
    pub(crate) fn end_turn(
        &mut self,
        context: &mut StepContext<'_>,
        raft: &mut GroupRaft,
        proposals: &mut OpenProposals,
        mut draft: Draft,
        answer: Result<Bytes, RequestError>,
    ) -> bool {
        let (turn, replica) = (draft.turn(), context.replica);
        let Some(Ticket { node, number }) = self.running(turn).map(|of| of.queued.ticket) else {
            return false;
        };
        // A turn that ends after a stall must not take effect. The next step sends its request back (R107).
        if node != context.me && context.presence.has_stalled(context.now.mono) {
            draft.repeat();
        }
        if !context.breaks(InjectedFault::KeepInconsistentTurns) {
            draft.repeat_if_inconsistent();
        }
        let ended = draft.judge(answer).and_then(|answer| {
            if context.is_alone() {
                let _authorship = Authorship::of(proposals.author(number));
                return Ok(draft
                    .commit(replica, context.call(), answer)?
                    .map(EndedTurn::Committed));
            }
            if let Some(running) = self.running(turn) {
                running.reservation = Reservation::All;
            }
            let redraft = |id| Ok(self.lend(context, raft, turn, id)?.map(|(fresh, _)| fresh));
            Ok(draft
                .conclude(replica, context.now, answer, redraft)?
                .map(EndedTurn::ForLog))
        });
        let Some(RunningTurn { mut queued, .. }) = self.turn.take() else {
            return false;
        };
        let takes_effect = matches!(ended, Ok(Some(_)));
        match ended {
            Ok(Some(EndedTurn::ForLog(executed))) => {
                self.record(context, raft, queued, executed, Vec::new())
            }
            Ok(Some(EndedTurn::Committed(reply))) => {
                if let Some(proposal) = proposals.withdraw(number) {
                    replica.reply_alone(context.call(), proposal, draft.written_bytes(), reply);
                }
            }
            Ok(None) if queued.attempts < 2 * ATTEMPTS_MAX => {
                queued.attempts += u32::from(draft.is_attempt());
                queued.missed.append(&mut draft.take_missed());
                queued.contested.append(&mut draft.take_contested());
                self.queue.push_front(queued);
            }
            Ok(None) => {
                let waited = context.awake.since(queued.came);
                self.refuse(&queued, RequestError::PrimaryBusy { waited });
            }
            Err(error) => self.refuse(&queued, error),
        }
        takes_effect
    }
}

/// A turn that takes effect.
enum EndedTurn {
    /// Its writes go into the next entry.
    ForLog(Executed),
    /// A group of one has committed its writes. This is its reply.
    Committed(Reply),
}
