//! The state of the primary during its term, and how it takes requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_store::InjectedFault;

use super::ahead::DraftsAhead;
use super::gathering::Gathering;
use super::own_writes::Prerequisites;
use super::releases::{Release, Releases};
use super::scene::Scene;
use crate::collections::joined::joins;
use netdb_replication::{
    AskingRound, DecisionBatch, GroupId, LoggedDecision, Petition, Petitions, Reminder, Resolution,
    Ruling,
};

/// A request that the primary has taken.
pub(super) struct Case {
    pub(super) ticket: Ticket,
    pub(super) round: AskingRound,
    pub(super) petition: Petition,
    /// Whether its node needs the whole reply.
    pub(super) is_behind: bool,
    pub(super) came: Instant,
    /// How many of its turns were in vain, and the partitions that they could not have.
    pub(super) attempts: u32,
    pub(super) missed: BTreeSet<PartitionId>,
}

impl Case {
    /// Whether the next request can run in one step with this one, and may run whenever this one may.
    pub(super) fn is_joined_by(&self, next: &Self) -> bool {
        joins(&self.petition.request, &next.petition.request)
            && self.ticket.node == next.ticket.node
            && self.petition.consistency == next.petition.consistency
    }
}

/// The script or transaction that runs.
pub(super) struct RunningTurn {
    pub(super) id: u64,
    pub(super) case: Case,
    pub(super) began: Instant,
    /// The time that it has [earned](crate::Draft::earned) by its writes.
    pub(super) earned: Duration,
}

/// The decisions that will be the next entry.
pub(super) struct OpenEntry {
    pub(super) batch: DecisionBatch,
    pub(super) began: Instant,
    pub(super) bytes: usize,
    /// The partitions that they have used; none if a client may go on to read any.
    pub(super) used: Option<BTreeSet<PartitionId>>,
}

impl OpenEntry {
    pub(super) fn new(scene: &Scene<'_>, used: Option<BTreeSet<PartitionId>>) -> Self {
        Self {
            batch: DecisionBatch::default(),
            began: scene.awake,
            bytes: 0,
            used,
        }
    }
}

/// The primary.
pub(super) struct Leadership {
    pub(super) group: GroupId,
    pub(super) term: u64,
    /// For each node that asks, its round and the last number that has arrived in it.
    arrived: BTreeMap<NodeId, (AskingRound, u64)>,
    pub(super) queue: VecDeque<Case>,
    /// Requests that cannot run now, and the later ones of their lanes.
    pub(super) parked: Vec<Case>,
    pub(super) unparked: Instant,
    pub(super) turn: Option<RunningTurn>,
    pub(super) open: Option<OpenEntry>,
    pub(super) drafts: DraftsAhead,
    pub(super) releases: Releases,
    pub(super) gathering: Gathering,
    pub(super) prerequisites: Prerequisites,
    /// The partitions with plain writes that no entry has named.
    pub(super) untold: BTreeSet<PartitionId>,
    /// When nothing was pending, or an entry was applied.
    pub(super) advanced: Instant,
    /// When it last could decide, or was elected.
    pub(super) was_ready: Instant,
    /// Whether its first entry is applied.
    pub(super) is_established: bool,
    /// Whether its copies no longer are what its log says.
    pub(super) is_lost: bool,
}

impl Leadership {
    pub(super) fn new(scene: &Scene<'_>, group: GroupId, term: u64) -> Self {
        Self {
            group,
            term,
            arrived: BTreeMap::new(),
            queue: VecDeque::new(),
            parked: Vec::new(),
            unparked: scene.awake,
            turn: None,
            open: None,
            drafts: DraftsAhead::new(group.name),
            releases: Releases::default(),
            gathering: Gathering::default(),
            prerequisites: Prerequisites::default(),
            untold: scene.scope.partitions(scene.data.keyspace).collect(),
            advanced: scene.awake,
            was_ready: scene.awake,
            is_established: false,
            is_lost: false,
        }
    }

    /// Whether it goes on when writes have arrived.
    pub(super) fn awaits_writes(&self) -> bool {
        self.gathering.is_open() || !self.parked.is_empty() && !self.prerequisites.is_empty()
    }

    pub(super) fn cases(&mut self) -> impl Iterator<Item = &mut Case> {
        let running = self.turn.as_mut().map(|turn| &mut turn.case);
        (running.into_iter().chain(&mut self.parked)).chain(&mut self.queue)
    }

    /// Takes the requests of a node, unless earlier ones are missing. One that it has already, in
    /// its queue or in its log, does not run again.
    pub(super) fn accept(
        &mut self,
        scene: &Scene<'_>,
        raft: &Raft<Resolution>,
        (node, mut asked): (NodeId, Petitions),
    ) {
        let follows = raft.followers().is_some_and(|all| all.contains_key(&node));
        asked.is_behind |= !follows && node != scene.me();
        let (round, is_behind) = (asked.round, asked.is_behind);
        let arrived = self.arrived.entry(node).or_default();
        let is_next = *arrived == (round, asked.after) || arrived.0 < round && asked.after == 0;
        let Some(last) = asked.petitions.last().filter(|_| is_next) else {
            return;
        };
        *arrived = (round, last.number);
        self.prerequisites.add(scene.awake, node, &asked);
        if let Some(since) = asked.petitions.iter().filter_map(|one| one.since).min()
            && !scene.breaks(InjectedFault::RepeatWithoutTicket)
        {
            self.drop_known(scene, raft, (node, since), &mut asked);
        }
        self.queue
            .extend(asked.petitions.into_iter().map(|petition| Case {
                ticket: Ticket {
                    node,
                    number: petition.number,
                },
                round,
                petition,
                is_behind,
                came: scene.awake,
                attempts: 0,
                missed: BTreeSet::new(),
            }));
    }

    /// Takes those requests out of `asked` that must not run, and sees to their rulings. All that are
    /// in this node's log will be committed, unless its term ends.
    fn drop_known(
        &mut self,
        scene: &Scene<'_>,
        raft: &Raft<Resolution>,
        (node, since): (NodeId, u64),
        asked: &mut Petitions,
    ) {
        let (round, is_behind, mut known) = (asked.round, asked.is_behind, BTreeSet::new());
        let again: BTreeSet<u64> = asked.petitions.iter().map(|one| one.number).collect();
        let is_meant = |ticket: Ticket| ticket.node == node && again.contains(&ticket.number);
        for case in self.cases().filter(|case| is_meant(case.ticket)) {
            (case.round, case.is_behind) = (round, is_behind);
            known.insert(case.ticket.number);
        }
        let logged = raft.log().after(since);
        let logged =
            logged.filter_map(|(at, entry)| Some((at, &**Resolution::batch_in(&entry.content)?)));
        let open = (self.open.as_ref()).map(|open| (raft.log().last().index + 1, &open.batch));
        let mut decided: BTreeMap<u64, (u64, &LoggedDecision)> = BTreeMap::new();
        for (index, batch) in logged.chain(open) {
            let meant = batch.decisions.iter().filter(|one| is_meant(one.ticket));
            decided.extend(meant.map(|one| (one.ticket.number, (index, one))));
        }
        let base = raft.log().base().position.index;
        asked.petitions.retain(|petition| {
            let number = petition.number;
            let ticket = Ticket { node, number };
            let may_be_gone = petition.since.is_some_and(|since| since < base)
                && !scene.breaks(InjectedFault::RepeatBeyondLog);
            match decided.get(&number) {
                _ if known.contains(&number) => {}
                Some((
                    index,
                    LoggedDecision {
                        reply: Some(reply), ..
                    },
                )) => self.releases.add(Release {
                    index: *index,
                    ticket,
                    round,
                    level: petition.consistency.write,
                    reply: is_behind.then(|| Box::new(reply.clone())),
                    messages: Vec::new(),
                    decided: None,
                    applied: None,
                }),
                None if !may_be_gone || petition.request.may_repeat() => return true,
                Some(_) | None => self.releases.rule(ticket, round, Ruling::Unknown),
            }
            false
        });
    }

    /// Whether all requests of a reminder have arrived, and whether the oldest is still in work.
    pub(super) fn look_up(&mut self, node: NodeId, of: Reminder) -> (bool, bool) {
        let has_all = (self.arrived.get(&node)).is_some_and(|at| *at >= (of.round, of.last));
        let number = of.oldest;
        let ticket = Ticket { node, number };
        let works = self.releases.has(ticket) || self.cases().any(|case| case.ticket == ticket);
        (has_all, works)
    }

    /// Returns the requests that have not run, for the next primary.
    pub(super) fn resign(mut self, scene: &mut Scene<'_>) {
        let cases = self.cases().map(|case| (case.ticket, case.round));
        for (ticket, round) in cases.collect::<Vec<_>>() {
            self.releases.rule(ticket, round, Ruling::Returned);
        }
        self.releases.send(scene, self.group);
    }
}
