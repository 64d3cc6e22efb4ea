//! The groups of single partitions: how they begin, how they end, and how a start finds them.
//!
//! When the cluster is sharded, the whole group commits an entry that releases all partitions. Each
//! node that applies it adopts each partition in a group with the same voters, so no moment has two
//! groups or none. From there on a partition moves by changes of its voters. When all members have all
//! data again, these groups commit their ends, and then a whole group is founded.

use std::cell::RefCell;
use std::sync::Arc;

use netdb_core::machine::Now;
use netdb_replication::{Call, Effect, GroupId, GroupNote, Note, RecoverError};
use netdb_store::engine::EngineError;
use rand::Rng;
use rand::rngs::SmallRng;

use super::DivisionPhase::{Ending, Open, Over};
use super::agenda::Agenda;
use super::{DecisionParams, Division, Groups};
use crate::group::LogWriter;
use crate::group::RaftGroup;
use crate::inbox::Inbox;
use crate::presence::Presence;
use crate::replica::Replica;
use crate::returns::ReturnedClaims;
use crate::scope::GroupScope::{self, Part, Whole};

impl Groups {
    pub(super) fn open(
        params: DecisionParams,
        replica: Arc<dyn Replica>,
        inbox: Arc<Inbox>,
        mut rng: SmallRng,
        now: Now,
    ) -> Result<Self, EngineError> {
        let (whole, division) = match Self::read(params, &*replica, rng.next_u64()) {
            Err(error) if error.is_damage() => {
                LogWriter::clear_all(&replica.storage().engine())?;
                Self::read(params, &*replica, rng.next_u64())?
            }
            read => read?,
        };
        let groups = Self {
            options: params.options,
            replica,
            inbox,
            rng: RefCell::new(rng),
            returned: RefCell::new(ReturnedClaims::new(now.wall_ms)),
            presence: Presence::new(now.mono),
            whole,
            division,
            generation: params.generation,
            view: None,
            agenda: Agenda::default(),
            strays: Vec::new(),
        };
        let inbox = &groups.inbox;
        inbox.set_has_group(groups.whole.seat().is_some() || groups.is_divided());
        inbox.set_divided(groups.is_divided());
        for (scope, group) in groups.all() {
            inbox.set_votes(scope, group.may_stand());
        }
        Ok(groups)
    }

    /// Reads the logs. A log is dropped if its copies are incomplete, because they may lack writes
    /// that it counts as applied.
    fn read(
        params: DecisionParams,
        replica: &dyn Replica,
        random: u64,
    ) -> Result<(RaftGroup, Option<Division>), EngineError> {
        let (engine, me) = (replica.storage().engine(), replica.view().me);
        let read = |scope: GroupScope| {
            let has_lost_data = match scope {
                Whole => replica.any_copy(|copy| copy.rows().is_rebuilding()),
                Part(id) => replica.copy_is(id, |copy| copy.rows().is_rebuilding()),
            };
            let mut group = RaftGroup::new(&engine, scope, random, params.generation);
            group.recall(me, scope, has_lost_data.then(|| random.rotate_left(32)))?;
            Ok::<_, EngineError>(group)
        };
        let mut whole = read(Whole)?;
        let parts = params.options.keyspace.all().map(|id| read(Part(id)));
        let mut groups = parts.collect::<Result<Vec<_>, _>>()?;
        let parent = groups.iter().filter_map(|of| of.parent()).max();
        let division = parent.map(|parent| {
            whole.note_divided(parent);
            for group in groups.iter_mut().filter(|of| of.parent() != Some(parent)) {
                group.adopt(parent, &whole);
            }
            let phase = if whole.divided() == Some(parent) {
                Open
            } else if groups.iter().all(RaftGroup::is_over) {
                Over
            } else {
                Ending
            };
            Division {
                parent,
                phase,
                log_bytes: groups.iter().map(RaftGroup::log_bytes).sum(),
                groups,
            }
        });
        Ok((whole, division))
    }

    /// Begins all logs anew, in the engine that has replaced a failed one.
    pub(super) fn take_engine(&mut self) {
        let engine = self.replica.storage().engine();
        if LogWriter::clear_all(&engine).is_err() {
            return;
        }
        let parts = self.division.iter_mut().flat_map(|of| &mut of.groups);
        let parts = self.options.keyspace.all().map(Part).zip(parts);
        for (scope, group) in parts.chain([(Whole, &mut self.whole)]) {
            group.take_engine(&engine, scope);
        }
    }

    /// Begins the groups of the partitions when the whole group has divided, and ends them when
    /// that division is over.
    pub(super) fn review_division(&mut self, call: &mut Call<'_>) {
        let (parent, phase) = (self.whole.divided(), |of: &Self| {
            of.division.as_ref().map(|of| of.phase)
        });
        let before = phase(self);
        if let Some(division) = &mut self.division {
            division.phase = match division.phase {
                Open if parent == Some(division.parent) => Open,
                Open => Ending,
                Ending if !division.groups.iter().all(RaftGroup::is_over) => Ending,
                Ending | Over => Over,
            };
        }
        let is_due = self.whole.seat().is_none() && !self.is_divided();
        let parent = parent.filter(|_| is_due);
        if let Some(parent) = parent {
            self.divide(call, parent);
        }
        if phase(self) != before || parent.is_some() {
            self.inbox.set_divided(self.is_divided());
            self.view = None;
            call.push(Effect::Decide);
        }
    }

    pub(super) fn divide(&mut self, call: &mut Call<'_>, parent: GroupId) {
        let engine = self.replica.storage().engine();
        let random = self.rng.get_mut().next_u64();
        let new = |id| RaftGroup::new(&engine, Part(id), random, self.generation);
        let mut groups = self.division.take().map_or_else(
            || self.options.keyspace.all().map(new).collect(),
            |of| of.groups,
        );
        for group in &mut groups {
            group.adopt(parent, &self.whole);
        }
        self.division = Some(Division {
            parent,
            phase: Open,
            groups,
            log_bytes: 0,
        });
        let split_state = self.whole.take_split_state(parent);
        for id in self.options.keyspace.all() {
            self.with(call, Part(id), |group, context| {
                group.inherit(context, id, split_state.as_ref())
            });
        }
        call.note(Note::Group(GroupNote::Divided));
    }

    /// Gives up the voters that cannot be reached, for all partitions that lack a majority.
    pub(super) fn recover_parts(&mut self, call: &mut Call<'_>) -> Result<(), RecoverError> {
        let all = self.options.keyspace.all();
        let recover = |id| self.with(call, Part(id), RaftGroup::recover);
        let count = all.filter_map(recover).flatten().count();
        (count > 0).then_some(()).ok_or(RecoverError::HasMajority)
    }
}
