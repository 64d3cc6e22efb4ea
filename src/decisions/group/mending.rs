//! Copies that may show a part of a decision are *torn*, and another owner answers their reads (R40).
//!
//! Writes of decisions that arrive by anti-entropy tear the copies, because they come one partition
//! at a time. A restart counts as a tear too, because the disk does not record tears. The copies
//! are *mended* once they have all decisions of a peer's untorn copies, provided that the peer had
//! all decisions that were here after the last tear.

use netdb_core::clock::{Clock, DotSet};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Frontier, GroupId, WithinGroup, WriteWait};

use crate::context::{DECISION_WAIT, StepContext, decided_in};
use crate::leader::Leadership;
use crate::log::GroupRaft;

/// The progress of mending a group's copies after their last tear.
#[derive(Default)]
pub(crate) struct Mending {
    /// The number of the last tear, when it was noticed, and the writes of decisions that the
    /// copies had then.
    tear: u64,
    since: Instant,
    had: Option<Frontier>,
    /// The last entry of the log when the tear was noticed.
    last_entry: u64,
    asked: Option<Instant>,
    /// The writes of a peer's untorn copies that the copies here still lack.
    lacking: Option<WriteWait>,
}

impl Mending {
    /// Takes the clocks of a peer's untorn copies.
    pub(crate) fn hear(&mut self, context: &StepContext<'_>, clocks: &[(PartitionId, Clock)]) {
        let is_there = |(id, dots): &(PartitionId, DotSet)| {
            let at = clocks.binary_search_by_key(id, |(id, _)| *id);
            let theirs = at.ok().and_then(|at| clocks.get(at));
            theirs.is_some_and(|(_, clock)| clock.covers(dots))
        };
        if self
            .had
            .as_ref()
            .is_some_and(|had| had.iter().all(is_there))
        {
            self.lacking
                .get_or_insert_with(|| WriteWait::new(context.awake, decided(context, clocks)));
        }
    }

    /// Marks the copies as mended if they are, or else asks a peer for its clocks. `lead` is given
    /// if this node is the primary.
    pub(crate) fn go_on(
        &mut self,
        context: &mut StepContext<'_>,
        group: GroupId,
        raft: &GroupRaft,
        lead: Option<&Leadership>,
    ) {
        let tears = context.inbox.tears(context.scope);
        if !context.is_insider {
            return tears.tear(None);
        }
        let Some(tear) = tears.last() else { return };
        if tear != self.tear {
            // A full sync is merged in steps, and its decisions enter the copy's clock with the last step.
            let mut ids = context.scope.partitions(context.keyspace);
            if ids.any(|id| {
                context
                    .replica
                    .copy_is(id, |copy| copy.rows().is_taking_in())
            }) {
                return;
            }
            *self = Self::default();
            (self.tear, self.since, self.last_entry) = (tear, context.awake, raft.last_index());
        }
        let is_mended = self
            .lacking
            .as_mut()
            .is_some_and(|wait| context.has_reached(wait));
        let source = tears.source().filter(|id| context.reaches(*id));
        // The primary has all committed decisions. But a follower may know of a commit first, and its rows
        // may be a part of an entry that the primary has yet to apply.
        let is_measure = raft.applied() >= self.last_entry.min(raft.last_index())
            && lead
                .is_some_and(|lead| lead.has_all_decisions(context, self.since, source.is_some()));
        if is_measure || is_mended {
            return tears.mend(tear);
        }
        let primary = raft.leader().filter(|id| *id != context.me);
        // Writes that were heard of and do not come may have been lost with their node.
        let pause = self
            .lacking
            .as_ref()
            .map_or(2 * context.beat(), |_| DECISION_WAIT);
        if let Some(peer) = primary.or(source)
            && self.asked.is_none_or(|at| context.has_passed(pause, at))
        {
            (self.asked, self.lacking) = (Some(context.awake), None);
            self.had
                .get_or_insert_with(|| decided(context, &context.clocks()));
            context.send(peer, group, WithinGroup::Compare);
        }
    }
}

fn decided(context: &StepContext<'_>, clocks: &[(PartitionId, Clock)]) -> Frontier {
    let of_copy = |(id, clock): &(PartitionId, Clock)| {
        let dots = decided_in(context.view, clock.dots());
        (!dots.is_empty()).then_some((*id, dots))
    };
    let held = clocks.iter();
    let held = held.filter(|(id, _)| context.view.group(*id).should_hold);
    held.filter_map(of_copy).collect()
}
