//! Turns: scripts and transactions on the primary.
//!
//! The node does not know what a program means. It hands the program to its driver
//! ([`Effect::Run`]), which makes requests to a [`Draft`] and ends the turn. Other decisions of the
//! group wait meanwhile; reads and plain writes do not.
//!
//! A program may use keys that it has not named. If their partition can have no draft now, the turn
//! is thrown away and the request waits for that partition too.
//!
//! Time stands still in a turn: a key that the program has seen does not expire before its end.

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Effect, Reply, Request, RequestError};
use netdb_store::StoreError;

use super::{Decisions, Groups};
use crate::draft::Draft;
use crate::leader::Leadership;
use crate::scope::GroupScope;

impl Decisions {
    /// The draft for a turn, which [`end_turn`](Self::end_turn) takes back.
    pub fn begin_turn(&self, now: Now, turn: u64) -> Draft {
        let mut groups = self.groups.lock();
        let is_alone = groups.whole.is_alone();
        let start = groups
            .leader_of(turn)
            .and_then(|lead| lead.describe_turn(turn, &self.keyspace, is_alone));
        Draft::new(turn, start.unwrap_or_default(), self.replica.view(), now)
    }

    /// Runs a request of a program. The request sees the program's earlier writes, which no other
    /// client sees yet.
    pub fn submit_draft(&self, now: Now, draft: &mut Draft, request: Request) -> Reply {
        let (id, turn, before) = (
            request.partition(&self.keyspace),
            draft.turn(),
            draft.earned(),
        );
        if let Err(error) = draft.admit(&*self.replica, &request) {
            return Reply::Failed(error);
        }
        if !draft.has(id)
            && let Err(error) = self.lend(now, draft, id)
        {
            return Reply::Failed(error.into());
        }
        let reply = draft.run(&*self.replica, now, id, request);
        if draft.earned() > before
            && let Some(lead) = self.groups.lock().leader_of(turn)
        {
            lead.extend_turn(turn, draft.earned().saturating_sub(before));
        }
        reply
    }

    /// Gives a turn the draft of a partition, if this node is still the primary.
    fn lend(&self, now: Now, draft: &mut Draft, id: PartitionId) -> Result<(), StoreError> {
        let (turn, effects, mut groups) = (draft.turn(), &mut Vec::new(), self.groups.lock());
        let (call, scope) = (&mut Call::new(now, effects), GroupScope::of_turn(turn));
        let included = groups.with(call, scope, |group, context| {
            let (lead, raft) = group.leadership()?;
            Some(draft.include(id, |id| lead.lend(context, raft, turn, id)))
        });
        included
            .flatten()
            .unwrap_or_else(|| draft.include(id, |_| Ok(None)))
    }

    /// Ends a turn with the program's answer. Returns whether its writes take effect; if not, the
    /// request has failed or gets another turn.
    pub fn end_turn(
        &self,
        now: Now,
        draft: Draft,
        answer: Result<Bytes, RequestError>,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let (call, scope) = (
            &mut Call::new(now, effects),
            GroupScope::of_turn(draft.turn()),
        );
        self.groups.lock().with(call, scope, |group, context| {
            group.end_turn(context, draft, answer)
        }) == Some(true)
    }
}

impl Groups {
    /// The primary's state in the group that `turn` belongs to; `None` if this node is not that
    /// primary.
    fn leader_of(&mut self, turn: u64) -> Option<&mut Leadership> {
        Some(self.get(GroupScope::of_turn(turn))?.leadership()?.0)
    }
}
