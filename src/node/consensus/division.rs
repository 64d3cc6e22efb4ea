//! The groups of single partitions: how they begin, how they end, and how a start finds them.
//!
//! When the cluster is sharded, the whole group commits an entry that releases all partitions. Each
//! node that applies it adopts each partition in a group with the same voters, so no moment has two
//! groups or none. From there on a partition moves by changes of its voters. When all members have all
//! data again, these groups commit their ends, and then a whole group is founded.

use std::collections::BTreeSet;
use std::sync::Arc;

use netdb_core::machine::Instant;
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_raft::{LogPosition, Raft};
use netdb_replication::{Call, Effect, GroupFate, GroupId, GroupNote, Note, RecoverError};
use netdb_store::engine::{Engine, EngineError};
use rand::Rng;

use super::agenda::Agenda;
use super::groups::{Division, DivisionPhase, Groups};
use super::inbox::Inbox;
use super::journal::LogWriter;
use super::presence::Presence;
use super::scope::GroupScope;
use super::state::Consensus;
use crate::data::{Data, DataParams};

impl Groups {
    /// Reads the logs; the copies of the `incomplete` partitions lack what these say was applied.
    /// Damaged logs are dropped: the node then gets others from the primaries.
    pub(crate) fn open(
        engine: &Arc<dyn Engine>,
        params: &DataParams,
        (random, incomplete): (u64, &BTreeSet<PartitionId>),
        now: Instant,
    ) -> Result<Self, EngineError> {
        let read = || Self::read(engine, params, (random, incomplete), now);
        match read() {
            Err(error) if error.is_damage() => LogWriter::clear_all(engine).and_then(|()| read()),
            read => read,
        }
    }

    fn read(
        engine: &Arc<dyn Engine>,
        params: &DataParams,
        (random, incomplete): (u64, &BTreeSet<PartitionId>),
        now: Instant,
    ) -> Result<Self, EngineError> {
        let generation = params.member.generation;
        let read = |scope: GroupScope| {
            let mut group = Consensus::new(LogWriter::above(engine, scope), (random, generation));
            if let Some(recalled) = group.journal.read(params.me, scope)? {
                let has_lost_data = incomplete.iter().any(|id| scope.has(*id));
                group.recall(
                    scope,
                    recalled,
                    has_lost_data.then(|| random.rotate_left(32)),
                );
            }
            Ok::<_, EngineError>(group)
        };
        let mut whole = read(GroupScope::Whole)?;
        let parts = params.keyspace.all().map(|id| read(GroupScope::Part(id)));
        let mut groups = parts.collect::<Result<Vec<_>, _>>()?;
        let parent = groups.iter().filter_map(|of| of.journal.parent).max();
        let division = parent.map(|parent| {
            let divided = (parent, GroupFate::Divided(LogPosition::default()));
            whole.latest = whole.latest.max(Some(divided));
            for group in (groups.iter_mut()).filter(|of| of.journal.parent != Some(parent)) {
                group.adopt(parent);
            }
            let phase = match whole.divided() == Some(parent) {
                true => DivisionPhase::Open,
                false if !groups.iter().all(Consensus::is_over) => DivisionPhase::Ending,
                false => DivisionPhase::Over,
            };
            Division {
                parent,
                phase,
                log_bytes: groups.iter().map(Consensus::log_bytes).sum(),
                groups,
            }
        });
        Ok(Self {
            presence: Presence::new(now),
            whole,
            division,
            generation,
            view: None,
            agenda: Agenda::default(),
            strays: Vec::new(),
        })
    }

    /// The inbox for these groups.
    pub(crate) fn inbox(&self, keyspace: Keyspace) -> Inbox {
        let inbox = Inbox::new(keyspace, self.whole.seat.is_some() || self.is_divided());
        inbox.set_divided(self.is_divided());
        for (scope, group) in self.all() {
            let seat = group.seat.as_ref();
            inbox.set_votes(scope, seat.is_some_and(|seat| seat.raft.may_stand()));
        }
        inbox
    }

    /// Begins all logs anew, in the engine that has replaced a failed one.
    pub(super) fn take_engine(&mut self, data: &Data) {
        let engine = data.storage.engine();
        if LogWriter::clear_all(&engine).is_err() {
            return;
        }
        let parts = self.division.iter_mut().flat_map(|of| &mut of.groups);
        let parts = data.keyspace.all().map(GroupScope::Part).zip(parts);
        for (scope, group) in parts.chain([(GroupScope::Whole, &mut self.whole)]) {
            let parent = group.journal.parent;
            group.journal = LogWriter::above(&engine, scope);
            (group.journal.parent, group.has_failed_engine) = (parent, false);
        }
    }

    /// Ends the groups of the partitions, or begins them, as the fate of the whole group says.
    pub(super) fn review_division(&mut self, data: &Data, call: &mut Call<'_>) {
        let (parent, phase) = (self.whole.divided(), |of: &Self| {
            of.division.as_ref().map(|of| of.phase)
        });
        let before = phase(self);
        if let Some(division) = &mut self.division {
            division.phase = match division.phase {
                DivisionPhase::Open if parent == Some(division.parent) => DivisionPhase::Open,
                DivisionPhase::Open => DivisionPhase::Ending,
                DivisionPhase::Ending if !division.groups.iter().all(Consensus::is_over) => {
                    DivisionPhase::Ending
                }
                DivisionPhase::Ending | DivisionPhase::Over => DivisionPhase::Over,
            };
        }
        let is_due = self.whole.seat.is_none() && !self.is_divided();
        let parent = parent.filter(|_| is_due);
        if let Some(parent) = parent {
            self.divide(data, call, parent);
        }
        if phase(self) != before || parent.is_some() {
            data.inbox.set_divided(self.is_divided());
            self.view = None;
            call.push(Effect::Decide);
        }
    }

    pub(super) fn divide(&mut self, data: &Data, call: &mut Call<'_>, parent: GroupId) {
        let (engine, random) = (data.storage.engine(), data.rng.lock().next_u64());
        let new = |id| {
            let journal = LogWriter::above(&engine, GroupScope::Part(id));
            Consensus::new(journal, (random, self.generation))
        };
        let mut groups = (self.division.take())
            .map_or_else(|| data.keyspace.all().map(new).collect(), |of| of.groups);
        for group in &mut groups {
            group.adopt(parent);
            group.has_failed_engine = self.whole.has_failed_engine;
        }
        self.division = Some(Division {
            parent,
            phase: DivisionPhase::Open,
            groups,
            log_bytes: 0,
        });
        let bequest = self.whole.bequest.take().filter(|of| of.parent == parent);
        // Only a voter is sure to have applied the decisions of all partitions.
        let inherited = (bequest.as_ref()).filter(|of| of.voters.has(data.me, of.incarnation));
        for id in data.keyspace.all() {
            let raft =
                inherited.map(|of| Raft::beginning(data.me, of.incarnation, of.voters.clone()));
            let primary = bequest
                .as_ref()
                .and_then(|of| of.primaries.get(usize::from(id.0)));
            data.inbox.set_votes(GroupScope::Part(id), raft.is_some());
            self.with(data, call, GroupScope::Part(id), |group, scene| {
                group.take_seat(scene, raft);
                if let Some((seat, primary)) = group.seat.as_mut().zip(primary) {
                    seat.raft.appoint(*primary);
                    if *primary != data.me && !scene.presence.reachable.contains(primary) {
                        seat.raft.lose_leader();
                    }
                }
            });
        }
        call.note(Note::Group(GroupNote::Divided));
    }

    /// Gives up the voters that cannot be reached, for all partitions that lack a majority.
    pub(super) fn recover_parts(
        &mut self,
        data: &Data,
        call: &mut Call<'_>,
    ) -> Result<(), RecoverError> {
        let recover = |id| self.with(data, call, GroupScope::Part(id), Consensus::recover);
        let count = data.keyspace.all().filter_map(recover).flatten().count();
        (count > 0).then_some(()).ok_or(RecoverError::HasMajority)
    }
}

impl Consensus {
    /// Whether the group has committed its end. Until then its log may have decisions that a loss of
    /// power has taken from all copies.
    fn is_over(&self) -> bool {
        let has_ended = self
            .latest
            .is_some_and(|(_, fate)| fate == GroupFate::Ended);
        has_ended && self.seat.is_none() && self.asks.len() == 0
    }

    /// Forgets the groups that a partition has had. Its next one has the name of the `parent`, so that
    /// it takes over the sums of its counters.
    fn adopt(&mut self, parent: GroupId) {
        self.latest = Some((parent, GroupFate::Running));
        (self.journal.parent, self.seat, self.told) = (Some(parent), None, None);
        self.standings.clear();
        self.found_trust = None;
    }
}
