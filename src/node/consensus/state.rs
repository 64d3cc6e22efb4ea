//! The state of the room.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::{PartitionId, SplitRule};
use netdb_raft::Raft;
use netdb_store::engine::{Engine, EngineError};
use netdb_store::exchange::Delta;

use super::asks::Asks;
use super::canvass::Canvass;
use super::following::HeldEntries;
use super::journal::{LogTrust, LogWriter};
use super::lead::Leadership;
use super::voters::PINNED_FROM;
use crate::replication::{Fitness, GroupId, Resolution, SelfReport, WithinGroup};
use crate::view::View;

/// A node's part in the log of decisions.
pub(crate) struct Consensus {
    pub(super) journal: LogWriter,
    /// What the log on the disk deserves, until the first step has acted on it.
    pub(super) found_trust: Option<LogTrust>,
    pub(super) boot: Option<u64>,
    /// The greatest group that this node has heard of, and whether it has ended.
    pub(super) latest: Option<(GroupId, bool)>,
    pub(super) seat: Option<GroupSeat>,
    pub(super) asks: Asks,
    /// What reachable members have said of themselves, and when.
    pub(super) standings: BTreeMap<NodeId, (SelfReport, Instant)>,
    /// What this node has told them, and when it last asked.
    pub(super) told: Option<SelfReport>,
    pub(super) questioned: Instant,
    /// The members that it reaches, and since when the others are away.
    pub(super) reachable: BTreeSet<NodeId>,
    pub(super) away: BTreeMap<NodeId, Instant>,
    pub(super) fitness: (Fitness, Option<Instant>),
    /// Messages of Raft that wait until the pledges are on the disk.
    pub(super) withheld: Vec<(NodeId, GroupId, WithinGroup)>,
    /// Deltas that wait for the log, each with its sender and the time when it came.
    pub(super) early: Vec<(NodeId, Box<Delta>, Instant)>,
    /// The time for [`Scene::awake`](super::scene::Scene::awake), when it was last advanced, and when it last stood still.
    pub(super) awake: Instant,
    pub(super) stepped: Instant,
    pub(super) woke: Instant,
    pub(super) due: Instant,
    pub(super) primary_changes: u64,
    pub(super) has_failed_engine: bool,
    pub(super) is_stopping: bool,
    pub(super) is_closed: bool,
}

/// This node in a group.
pub(super) struct GroupSeat {
    pub(super) id: GroupId,
    pub(super) raft: Raft<Resolution>,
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
    /// Since when and until when a voter has said that it reaches more members.
    pub(super) offer: Option<(NodeId, Instant, Instant)>,
    /// Since when it is ending the group, and whether the last entry is appended.
    pub(super) ending: Option<(Instant, bool)>,
}

impl GroupSeat {
    pub(super) fn new(id: GroupId, raft: Raft<Resolution>) -> Self {
        Self {
            id,
            committed: raft.commit(),
            raft,
            lead: None,
            duties: PrimaryDuties::default(),
            held: HeldEntries::default(),
            canvass: Canvass::default(),
            noted: (0, None),
            has_noted_lack: false,
            owes_clocks: None,
            superseded: None,
            has_ended: false,
        }
    }

    /// Whether no minority may go on. A node that was cut off may not know of the third voter.
    pub(super) fn needs_majority(&self, view: &View) -> bool {
        let owners = view.group(PartitionId(0)).size();
        let has_three = self.raft.log().voters().is_pinned || owners >= PINNED_FROM;
        view.split_rule == SplitRule::Majority && has_three
    }
}

impl Consensus {
    /// Reads the log. If `has_lost_data`, the copies no longer have what it says was applied.
    pub(crate) fn open(
        engine: &Arc<dyn Engine>,
        (me, generation): (NodeId, u64),
        (random, has_lost_data): (u64, bool),
        now: Instant,
    ) -> Result<Self, EngineError> {
        let (journal, recalled) = LogWriter::open(engine, me)?;
        let pledges = recalled.as_ref().map(|recalled| recalled.pledges);
        let id = pledges.and_then(|pledges| pledges.seat).map(|(id, _)| id);
        let mut seat =
            (id.zip(recalled.and_then(|of| of.raft))).map(|(id, raft)| GroupSeat::new(id, raft));
        if let Some(seat) = seat.as_mut().filter(|_| has_lost_data) {
            seat.raft.forget_all(random.rotate_left(32));
        }
        let applied = seat.as_ref().map_or(0, |seat| seat.raft.applied());
        Ok(Self {
            journal,
            found_trust: pledges.map(|pledges| pledges.trust),
            boot: None,
            latest: pledges.and_then(|pledges| pledges.latest),
            seat,
            asks: Asks::new(random, generation, applied),
            standings: BTreeMap::new(),
            told: None,
            questioned: Instant::ZERO,
            reachable: BTreeSet::new(),
            away: BTreeMap::new(),
            fitness: (Fitness::Unable, None),
            withheld: Vec::new(),
            early: Vec::new(),
            awake: Instant::ZERO,
            stepped: now,
            woke: Instant::ZERO,
            due: now,
            primary_changes: 0,
            has_failed_engine: false,
            is_stopping: false,
            is_closed: false,
        })
    }

    /// The name of the group that this node is in.
    pub(crate) fn group(&self) -> Option<NodeId> {
        self.seat.as_ref().map(|seat| seat.id.name)
    }

    /// The primary's state, while it runs this turn.
    pub(super) fn turn(&mut self, id: u64) -> Option<(&mut Leadership, &mut Raft<Resolution>)> {
        let seat = self.seat.as_mut()?;
        let lead = seat.lead.as_mut()?;
        (lead.turn.as_ref()?.id == id).then_some((lead, &mut seat.raft))
    }

    /// What a member has said of itself within this time.
    pub(super) fn standing_of(&self, id: NodeId, within: Duration) -> Option<&SelfReport> {
        let (standing, at) = self.standings.get(&id)?;
        (self.awake.since(*at) <= within).then_some(standing)
    }
}
