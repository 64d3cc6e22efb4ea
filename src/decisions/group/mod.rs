//! This node's part in one Raft group.
//!
//! `founding` says when a group begins and ends, `standings` what the node tells the others of itself,
//! and `election_timer` when it stands for election. `messages` passes inputs on and writes the log
//! (`journal`), `steps` applies it. A follower stores an entry only when it has the plain writes
//! before the entry (`following`). Rows that come by another way wait for their whole decisions
//! (`overtaking`), or tear the copies (`mending`). The primary admits voters, hands over and ends the
//! group (`leading`). A node without other members is a group of one (`alone`).

mod alone;
mod election_timer;
mod failover;
mod following;
mod founding;
mod journal;
mod leading;
mod mending;
mod messages;
mod overtaking;
mod retention;
mod standings;
mod status;
mod steps;
mod trust;

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_raft::Voters;
use netdb_replication::{
    Call, EarlyRows, Fitness, GroupFate, GroupId, NodeStorage, SelfReport, View, WithinGroup,
};
use netdb_store::engine::{Engine, EngineError};

use self::election_timer::ElectionTimer;
use self::following::HeldEntries;
pub(crate) use self::journal::LogWriter;
use self::journal::{Journaled, LogTrust, Pledges};
use self::mending::Mending;
use self::overtaking::OvertakingRows;
use self::retention::Retention;
use super::context::StepContext;
use super::electorate::voter_count;
use super::open_proposals::OpenProposals;
use super::scope::GroupScope;
use crate::context::{StepFacts, StepOutput};
use crate::inbox::Proposal;
use crate::leader::Leadership;
use crate::log::GroupRaft;
use crate::presence::Presence;

pub(crate) use messages::returned;

/// A node's part in one log of decisions.
#[derive(Default)]
pub(crate) struct RaftGroup {
    journal: LogWriter,
    /// The group that was divided, if this is the group of a partition.
    parent: Option<GroupId>,
    /// How far the log that was read at the start can be trusted. The first step takes this value.
    found_trust: Option<LogTrust>,
    /// Whether this node is a voter of a bare majority, and so [forces its log](trust).
    is_indispensable: bool,
    /// The greatest group that this node has heard of, and what has become of it.
    latest: Option<(GroupId, GroupFate)>,

    seat: Option<GroupSeat>,
    /// When this node last left a group.
    unseated: Instant,
    split_state: Option<SplitState>,
    /// When an operator declared the unreachable voters lost.
    given_up: Option<Instant>,
    proposals: OpenProposals,
    /// What reachable members have said of themselves, and when.
    standings: BTreeMap<NodeId, (SelfReport, Instant)>,
    /// This node's last report to the members, and when it was sent.
    told: Option<(SelfReport, Instant)>,
    questioned: Instant,
    fitness: (Fitness, Option<Instant>),
    /// Messages of this node to itself. `withheld` has the Raft messages that wait until the
    /// pledges are on the disk.
    own: Vec<WithinGroup>,
    withheld: Vec<(NodeId, GroupId, WithinGroup)>,
    early: OvertakingRows,
    mending: Mending,

    primary_changes: u64,
    has_failed_engine: bool,
}

/// What the groups of the partitions get from the group that this node has seen divide.
pub(crate) struct SplitState {
    parent: GroupId,
    voters: Voters,
    /// This node's incarnation in the divided group.
    incarnation: u64,
    primaries: Vec<NodeId>,
}

/// This node's membership in one group: its Raft, its timers, and its state as primary.
pub(crate) struct GroupSeat {
    id: GroupId,
    scope: GroupScope,
    raft: GroupRaft,
    /// The other nodes that get the log, and whether each can be reached.
    peers: BTreeMap<NodeId, bool>,
    retention: Retention,
    lead: Option<Leadership>,
    duties: PrimaryDuties,
    /// The last term in which an operator has asked this node to hand over, and when.
    dismissal: Option<(u64, Instant)>,
    held: HeldEntries,
    /// The number of each awaited fsync, with the applied entry whose rows it is to cover.
    unsynced: VecDeque<(u64, u64)>,
    election_timer: ElectionTimer,
    /// The last entry that any primary has called committed.
    committed: u64,
    /// The term and the primary that the node last reported in its log output. `has_noted_lack`
    /// says whether it has reported that there is no primary.
    noted: (u64, Option<NodeId>),
    has_noted_lack: bool,
    /// The members that have lately ceased to be the primary, and when this node learned of that.
    former_primaries: BTreeMap<NodeId, Instant>,
    /// A primary that waits for this node's clocks, and its term.
    owes_clocks: Option<(NodeId, u64)>,
    /// Since when a greater group is known, or the end of this one.
    superseded: Option<Instant>,
    /// Whether this node has applied the last entry that the group will ever commit.
    has_ended: bool,
    /// Whether this process founded the group as a first group, not as a replacement or for one
    /// side of a split.
    is_first: bool,
    /// Whether the group is a [group of one](alone).
    is_alone: bool,
}

/// The timers of a primary's duties besides deciding.
#[derive(Default)]
struct PrimaryDuties {
    beaten: Instant,
    alone_since: Option<Instant>,
    /// Whether the primary last told its followers that it is busy.
    is_busy: bool,
    awaits_followers: bool,
    /// The node that is to take over, since when, and whether it was asked.
    successor: Option<(NodeId, Instant, bool)>,
    no_handover_until: Instant,
    /// A voter that is preferred as primary, and the index of the entry that it must store before
    /// it takes over.
    trial: Option<(NodeId, u64)>,
    /// A voter that reaches more members than the primary, and the first and the last time that it
    /// said so.
    offer: Option<(NodeId, Instant, Instant)>,
    /// Since when the primary has been ending the group, and whether the last entry is appended.
    ending: Option<(Instant, bool)>,
}

impl GroupSeat {
    pub(crate) fn new(id: GroupId, scope: GroupScope, raft: GroupRaft) -> Self {
        Self {
            id,
            scope,
            committed: raft.commit(),
            raft,
            peers: BTreeMap::new(),
            retention: Retention::default(),
            lead: None,
            duties: PrimaryDuties::default(),
            dismissal: None,
            held: HeldEntries::default(),
            unsynced: VecDeque::new(),
            election_timer: ElectionTimer::default(),
            noted: (0, None),
            has_noted_lack: false,
            former_primaries: BTreeMap::new(),
            owes_clocks: None,
            superseded: None,
            has_ended: false,
            is_first: false,
            is_alone: false,
        }
    }

    /// Whether only a majority may decide during a split.
    pub(crate) fn needs_majority(&self, view: &View) -> bool {
        self.scope
            .needs_majority(view, self.raft.voters().is_pinned)
    }

    /// Whether the primary must admit more voters before it decides: what a founder commits alone
    /// would be lost with its disk. A group that an operator has founded is not pinned, and decides
    /// with any number of voters.
    fn has_too_few_voters(&self, view: &View) -> bool {
        let (voters, owners) = (self.raft.voters(), self.scope.owners(view).size());
        voters.is_pinned
            && self.needs_majority(view)
            && voters.nodes.len() <= voter_count(view, self.scope) / 2
            && owners > 2
    }

    fn has_log(&self) -> bool {
        self.raft.last_index() > 0
    }

    /// Whether this node may stand for election, or its log names it as a voter, even of an earlier
    /// incarnation. The group may have to be founded again from that log.
    fn is_needed(&self) -> bool {
        self.raft.may_stand() || self.raft.is_named()
    }

    /// Whether this node only asks the primary of a partition.
    fn is_outsider(&self) -> bool {
        !self.scope.is_whole() && !self.has_log()
    }
}

impl RaftGroup {
    /// A node that knows of no group. `random` and the `generation` of its process name its requests.
    pub(crate) fn new(
        engine: &Arc<dyn Engine>,
        scope: GroupScope,
        random: u64,
        generation: u64,
    ) -> Self {
        Self {
            journal: LogWriter::above(engine, scope),
            proposals: OpenProposals::new(random, generation),
            ..Self::default()
        }
    }

    /// Restores the group from the disk. A `new_incarnation` is given if the copies have lost
    /// applied writes: the node then drops its log and its vote.
    pub(crate) fn recall(
        &mut self,
        me: NodeId,
        scope: GroupScope,
        new_incarnation: Option<u64>,
    ) -> Result<(), EngineError> {
        let Some((pledges, raft, parent)) = self.journal.read(me, scope)? else {
            return Ok(());
        };
        self.parent = parent;
        (self.found_trust, self.latest) = (Some(pledges.trust), pledges.latest);
        let Some(((id, _), mut raft)) = pledges.seat.zip(raft) else {
            return Ok(());
        };
        if let Some(incarnation) = new_incarnation {
            raft.forget_all(incarnation);
        }
        self.proposals.begin_after(raft.applied());
        self.seat = Some(GroupSeat::new(id, scope, raft));
        Ok(())
    }

    /// The group whose partitions have groups of their own.
    pub(crate) fn divided(&self) -> Option<GroupId> {
        let (id, fate) = self.latest?;
        matches!(fate, GroupFate::Divided(_)).then_some(id)
    }

    pub(crate) fn log_bytes(&self) -> u64 {
        let seat = self.seat.as_ref();
        seat.map_or(0, |seat| seat.raft.log().bytes_between(0, u64::MAX))
    }

    /// The greatest group that this node has heard of, and what has become of it.
    pub(crate) fn latest(&self) -> Option<(GroupId, GroupFate)> {
        self.latest
    }

    /// Whether this node is in a group that others may know of.
    pub(crate) fn has_shared_seat(&self) -> bool {
        self.shared_seat().is_some()
    }

    /// The group that was divided, if this is the group of a partition.
    pub(crate) fn parent(&self) -> Option<GroupId> {
        self.parent
    }

    /// This node's seat in the group, which may be a group of one.
    pub(crate) fn seat(&self) -> Option<&GroupSeat> {
        self.seat.as_ref()
    }

    pub(crate) fn may_stand(&self) -> bool {
        self.shared_seat().is_some_and(|seat| seat.raft.may_stand())
    }

    /// Whether a request of this node's clients waits for its answer.
    pub(crate) fn has_open_requests(&self) -> bool {
        self.proposals.len() > 0
    }

    /// The longest round trip to a voter or the primary.
    pub(crate) fn round_trip(&self, view: &View) -> Duration {
        let nodes = self.seat.iter().flat_map(|seat| {
            seat.raft
                .voters()
                .nodes
                .keys()
                .copied()
                .chain(seat.raft.leader())
        });
        nodes
            .map(|id| view.round_trip(id))
            .max()
            .unwrap_or_default()
    }

    /// The primary's state and its Raft, if this node is the primary.
    pub(crate) fn leadership(&mut self) -> Option<(&mut Leadership, &mut GroupRaft)> {
        let seat = self.seat.as_mut()?;
        Some((seat.lead.as_mut()?, &mut seat.raft))
    }

    /// Runs `work` with the context of a step.
    pub(crate) fn work<'a, T>(
        &mut self,
        facts: StepFacts<'a>,
        call: Call<'a>,
        work: impl FnOnce(&mut Self, &mut StepContext<'a>) -> T,
    ) -> (T, StepOutput) {
        let mut context = StepContext::new(facts, call, self.is_alone(), mem::take(&mut self.own));
        let result = work(self, &mut context);
        let mut output = context.finish();
        self.own = mem::take(&mut output.own);
        (result, output)
    }

    /// Takes a request of a client of this node.
    pub(crate) fn propose(&mut self, context: &mut StepContext<'_>, proposal: Proposal) {
        self.proposals.add(context, proposal);
    }

    /// Leaves the requests of this node's clients to other groups.
    pub(crate) fn pass_requests_on(&mut self, context: &mut StepContext<'_>) {
        self.proposals.leave(context, false);
    }

    /// Holds rows of a peer until the log has brought their decisions.
    pub(crate) fn hold_rows(
        &mut self,
        context: &StepContext<'_>,
        from: NodeId,
        rows: Box<EarlyRows>,
    ) {
        self.early.add(from, rows, context.awake);
    }

    /// Begins the log anew, in the engine that has replaced a failed one.
    pub(crate) fn take_engine(&mut self, engine: &Arc<dyn Engine>, scope: GroupScope) {
        (self.journal, self.has_failed_engine) = (LogWriter::above(engine, scope), false);
    }

    /// Writes down that the node stops in order, so that the next start trusts the log.
    pub(crate) fn close_log(&mut self, storage: &NodeStorage, presence: &Presence) {
        if !self.has_failed_engine && self.found_trust.is_none() {
            // If this fails, the next start doubts the log, as after a crash.
            let _ = self.write_log(self.pledges(storage, presence));
        }
    }

    fn write_log(&mut self, pledges: Pledges) -> Result<Journaled, EngineError> {
        let seat = self.seat.as_ref().filter(|seat| !seat.is_alone);
        self.journal
            .write(pledges, seat.map(|seat| &seat.raft), self.parent)
    }

    /// A member's last report, unless it is older than `within`.
    fn standing_of(
        &self,
        context: &StepContext<'_>,
        id: NodeId,
        within: Duration,
    ) -> Option<&SelfReport> {
        let (standing, at) = self.standings.get(&id)?;
        (context.awake.since(*at) <= within).then_some(standing)
    }
}
