//! The state of the room.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_raft::{Raft, Voters};
use netdb_replication::{Fitness, GroupFate, GroupId, Resolution, SelfReport, View, WithinGroup};

use super::asks::Asks;
use super::canvass::Canvass;
use super::electorate::voter_count;
use super::expecting::ExpectedEntries;
use super::following::HeldEntries;
use super::journal::{LogTrust, LogWriter, Recalled};
use super::lead::Leadership;
use super::mending::Mending;
use super::overtaking::OvertakingRows;
use super::retention::Retention;
use super::scene::Scene;
use super::scope::GroupScope;

/// A node's part in one log of decisions.
pub(super) struct Consensus {
    pub(super) journal: LogWriter,
    /// What the log on the disk deserves, until the first step has acted on it.
    pub(super) found_trust: Option<LogTrust>,
    /// The greatest group that this node has heard of, and what has become of it.
    pub(super) latest: Option<(GroupId, GroupFate)>,

    pub(super) seat: Option<GroupSeat>,
    /// When it last left a group.
    pub(super) unseated: Instant,
    pub(super) bequest: Option<Bequest>,
    /// When an operator has given up the voters that cannot be reached.
    pub(super) given_up: Option<Instant>,
    pub(super) asks: Asks,
    /// What reachable members have said of themselves, and when.
    pub(super) standings: BTreeMap<NodeId, (SelfReport, Instant)>,
    /// What this node has told them and when, and when it last asked.
    pub(super) told: Option<(SelfReport, Instant)>,
    pub(super) questioned: Instant,
    pub(super) fitness: (Fitness, Option<Instant>),
    /// Messages to itself, and those of Raft that wait until the pledges are on the disk.
    pub(super) own: Vec<WithinGroup>,
    pub(super) withheld: Vec<(NodeId, GroupId, WithinGroup)>,
    pub(super) early: OvertakingRows,
    pub(super) mending: Mending,
    pub(super) expected: ExpectedEntries,
    pub(super) due: Instant,
    pub(super) primary_changes: u64,
    pub(super) has_failed_engine: bool,
}

/// What the groups of the partitions get from the group that this node has seen divide.
pub(super) struct Bequest {
    pub(super) parent: GroupId,
    pub(super) voters: Voters,
    /// This node's incarnation there.
    pub(super) incarnation: u64,
    pub(super) primaries: Vec<NodeId>,
}

/// This node in a group.
pub(super) struct GroupSeat {
    pub(super) id: GroupId,
    pub(super) scope: GroupScope,
    pub(super) raft: Raft<Resolution>,
    /// The other nodes that get the log, and whether each can be reached.
    pub(super) peers: BTreeMap<NodeId, bool>,
    pub(super) retention: Retention,
    pub(super) lead: Option<Leadership>,
    pub(super) duties: PrimaryDuties,
    pub(super) held: HeldEntries,
    pub(super) canvass: Canvass,
    /// The last entry that any primary has called committed.
    pub(super) committed: u64,
    /// The term and the primary that were logged last, and whether their lack was.
    pub(super) noted: (u64, Option<NodeId>),
    pub(super) has_noted_lack: bool,
    /// A primary that waits for this node's clocks, and its term.
    pub(super) owes_clocks: Option<(NodeId, u64)>,
    /// Since when a greater group is known, or the end of this one.
    pub(super) superseded: Option<Instant>,
    /// Whether this node has applied the last entry that the group will ever commit.
    pub(super) has_ended: bool,
    /// Whether this process has founded it while all members were there.
    pub(super) is_first: bool,
    /// Whether it is a [group of one](super::alone).
    pub(super) is_alone: bool,
}

/// The timers of a primary's duties besides deciding.
#[derive(Default)]
pub(super) struct PrimaryDuties {
    pub(super) beaten: Instant,
    pub(super) alone_since: Option<Instant>,
    /// What it has last told its followers.
    pub(super) is_busy: bool,
    pub(super) awaits_followers: bool,
    /// The node that is to take over, since when, and whether it was asked.
    pub(super) successor: Option<(NodeId, Instant, bool)>,
    pub(super) no_handover_until: Instant,
    /// The voter that is preferred to it, and the entry which that must store before it takes over.
    pub(super) trial: Option<(NodeId, u64)>,
    /// Since when and until when a voter has said that it reaches more members.
    pub(super) offer: Option<(NodeId, Instant, Instant)>,
    /// Since when it is ending the group, and whether the last entry is appended.
    pub(super) ending: Option<(Instant, bool)>,
}

impl GroupSeat {
    pub(super) fn new(id: GroupId, scope: GroupScope, raft: Raft<Resolution>) -> Self {
        Self {
            id,
            scope,
            committed: raft.commit(),
            raft,
            peers: BTreeMap::new(),
            retention: Retention::default(),
            lead: None,
            duties: PrimaryDuties::default(),
            held: HeldEntries::default(),
            canvass: Canvass::default(),
            noted: (0, None),
            has_noted_lack: false,
            owes_clocks: None,
            superseded: None,
            has_ended: false,
            is_first: false,
            is_alone: false,
        }
    }

    /// Whether no minority may go on.
    pub(super) fn needs_majority(&self, view: &View) -> bool {
        (self.scope).needs_majority(view, self.raft.log().voters().is_pinned)
    }

    /// Whether it must admit voters before it decides: what a founder commits alone would be lost with
    /// its disk. A group that an operator has founded is not pinned, and goes on with any.
    pub(super) fn has_too_few_voters(&self, view: &View) -> bool {
        let (voters, owners) = (self.raft.log().voters(), self.scope.owners(view).size());
        voters.is_pinned
            && self.needs_majority(view)
            && voters.nodes.len() <= voter_count(view, self.scope) / 2
            && owners > 2
    }

    /// The longest round trip to a voter or the primary.
    pub(super) fn round_trip(&self, view: &View) -> Duration {
        let nodes = self
            .raft
            .log()
            .voters()
            .nodes
            .keys()
            .copied()
            .chain(self.raft.leader());
        nodes
            .map(|id| view.round_trip(id))
            .max()
            .unwrap_or_default()
    }

    pub(super) fn has_log(&self) -> bool {
        self.raft.log().last().index > 0
    }

    /// Whether this node may stand, or has a log in which it votes or did before it forgot. That log
    /// may be the one from which the group must begin again.
    pub(super) fn is_needed(&self) -> bool {
        self.raft.may_stand() || self.raft.is_named()
    }

    /// Whether this node only asks the primary of a partition.
    pub(super) fn is_outsider(&self) -> bool {
        !self.scope.is_whole() && !self.has_log()
    }
}

impl Consensus {
    /// A node that knows of no group. `random` and the `generation` of its process name its requests.
    pub(super) fn new(journal: LogWriter, (random, generation): (u64, u64)) -> Self {
        Self {
            journal,
            found_trust: None,
            latest: None,

            seat: None,
            unseated: Instant::ZERO,
            bequest: None,
            given_up: None,
            asks: Asks::new(random, generation),
            standings: BTreeMap::new(),
            told: None,
            questioned: Instant::ZERO,
            fitness: (Fitness::Unable, None),
            own: Vec::new(),
            withheld: Vec::new(),
            early: OvertakingRows::default(),
            mending: Mending::default(),
            expected: ExpectedEntries::default(),
            due: Instant::ZERO,
            primary_changes: 0,
            has_failed_engine: false,
        }
    }

    /// Goes on with what was on the disk. With a `new_incarnation`, the copies no longer have what
    /// the log says was applied.
    pub(super) fn recall(&mut self, scope: GroupScope, of: Recalled, new_incarnation: Option<u64>) {
        (self.found_trust, self.latest) = (Some(of.pledges.trust), of.pledges.latest);
        let Some(((id, _), mut raft)) = of.pledges.seat.zip(of.raft) else {
            return;
        };
        if let Some(incarnation) = new_incarnation {
            raft.forget_all(incarnation);
        }
        self.asks.begin_after(raft.applied());
        self.seat = Some(GroupSeat::new(id, scope, raft));
    }

    /// The group whose partitions have groups of their own.
    pub(super) fn divided(&self) -> Option<GroupId> {
        let (id, fate) = self.latest?;
        matches!(fate, GroupFate::Divided(_)).then_some(id)
    }

    pub(super) fn log_bytes(&self) -> u64 {
        let seat = self.seat.as_ref();
        seat.map_or(0, |seat| seat.raft.log().bytes_between(0, u64::MAX))
    }

    /// The primary's state, while it runs this turn.
    pub(super) fn turn(&mut self, id: u64) -> Option<(&mut Leadership, &mut Raft<Resolution>)> {
        let seat = self.seat.as_mut()?;
        let lead = seat.lead.as_mut()?;
        (lead.turn.as_ref()?.id == id).then_some((lead, &mut seat.raft))
    }

    /// What a member has said of itself within this time.
    pub(super) fn standing_of(
        &self,
        scene: &Scene<'_>,
        id: NodeId,
        within: Duration,
    ) -> Option<&SelfReport> {
        let (standing, at) = self.standings.get(&id)?;
        (scene.awake.since(*at) <= within).then_some(standing)
    }
}
