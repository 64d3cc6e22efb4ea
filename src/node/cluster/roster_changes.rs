//! Learns the roster, spreads it, and moves this node through its states there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::{Founding, PartitionId, Phase, Record, Roster, RosterError};
use netdb_replication::{Call, Effect, Input, Note, PeerMessage, View};
use netdb_store::InjectedFault;

use super::Cluster;
use super::member::MemberStep;
use super::member::params::{CancelError, JoinError, LeaveError, Removal, RemoveError};
use super::member::persisted_state::owned_records;

/// Most records in one message: about a megabyte with the longest names.
const RECORDS_MAX: usize = 4_096;

/// How long this node asks one member for a partition before it asks another one.
const SOURCE_ROUND_MS: u64 = 5_000;

impl Cluster {
    /// Sets which nodes can be reached now.
    pub fn reach(&self, now: Now, reachable: BTreeSet<NodeId>, effects: &mut Vec<Effect>) {
        let call = &mut Call::new(now, effects);
        if self.local_member.lock().reach(reachable) {
            self.refresh(call);
            self.meet(call);
        }
    }

    /// Begins to leave for good; [`is_gone`](Self::is_gone) tells when that is done. With `force`,
    /// it does not wait until others have the data that only this node has.
    ///
    /// # Errors
    /// See [`LeaveError`].
    pub fn leave(
        &self,
        now: Now,
        force: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<(), LeaveError> {
        self.local_member.lock().leave(force)?;
        self.place_changed(&mut Call::new(now, effects), &[self.copies.me()]);
        Ok(())
    }

    /// Cancels leaving: the node owns partitions as before.
    ///
    /// # Errors
    /// See [`CancelError`].
    pub fn cancel_leave(&self, now: Now, effects: &mut Vec<Effect>) -> Result<(), CancelError> {
        self.local_member.lock().cancel_leave()?;
        self.refresh(&mut Call::new(now, effects));
        Ok(())
    }

    /// Declares that a dead member is gone for good. Data that only it has is lost.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub fn remove(
        &self,
        now: Now,
        id: NodeId,
        removal: Removal,
        effects: &mut Vec<Effect>,
    ) -> Result<(), RemoveError> {
        let call = &mut Call::new(now, effects);
        self.local_member.lock().remove(id, removal)?;
        self.place_changed(call, &[id]);
        if removal.accepts_loss && self.copies.view().members.is_empty() {
            self.copies.settle_for_the_rest(call);
        }
        Ok(())
    }

    /// Removes members that are this node itself, started under another id and joined to its own
    /// cluster. They hold nothing, and a node that waits for their data would wait forever.
    ///
    /// Joining marked all copies here as incomplete. If there never was another member, no node has
    /// more data than this one.
    pub fn disown(&self, now: Now, strays: &[NodeId], effects: &mut Vec<Effect>) {
        for stray in strays {
            // This fails if other members have already removed it.
            let _ = self.remove(now, *stray, Removal::default(), effects);
        }
        let is_own =
            |id| id == self.copies.me() || Roster::RULES.contains(&id) || strays.contains(&id);
        if self.roster().records().all(|(id, _)| is_own(id)) {
            self.copies
                .settle_for_the_rest(&mut Call::new(now, effects));
        }
    }

    /// Whether this node has left for good, and another node knows it.
    pub fn is_gone(&self) -> bool {
        let local_member = self.local_member.lock();
        local_member.is_gone() && local_member.is_known()
    }

    /// Whether this node has left for good, even if no other node knows it.
    pub fn has_departed(&self) -> bool {
        self.local_member.lock().is_gone()
    }

    /// This node's phase; none if it is no member.
    pub fn phase(&self) -> Option<Phase> {
        self.local_member.lock().phase()
    }

    /// Whether this node has become an owner and already serves clients as one. Its new state is
    /// stored on disk before it takes effect.
    pub fn is_in_place(&self) -> bool {
        let known = self.local_member.lock().placement_as_owner();
        known.is_some_and(|known| Arc::ptr_eq(&known, &self.copies.view().placement))
    }

    /// Why this node cannot join, if that is so.
    pub fn join_error(&self) -> Option<JoinError> {
        self.local_member.lock().join_error()
    }

    /// The roster that this node knows.
    pub fn roster(&self) -> Roster {
        self.local_member.lock().roster().clone()
    }

    /// Whether a node is a member of the cluster, running or not.
    pub fn is_member(&self, id: NodeId) -> bool {
        self.local_member.lock().roster().member(id).is_some()
    }

    /// Learns what a peer knows of the roster.
    pub(crate) fn learn(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        founding: Option<Founding>,
        fingerprint: u64,
        records: &[(NodeId, Record)],
    ) {
        let learned = self.local_member.lock().learn(founding, records);
        let learned = learned.unwrap_or_else(|reason| {
            call.note(Note::RosterRefused { peer: from, reason });
            // The valid records count all the same.
            self.refresh(call);
            Default::default()
        });
        if learned.is_older {
            call.note(Note::Merged);
            self.copies.mark_all(call, true);
        }
        if learned.is_news {
            self.place_changed(call, &[]);
        }
        self.local_member.lock().told(from, fingerprint);
    }

    /// Sends the whole roster to a peer.
    pub(crate) fn tell_roster(&self, call: &mut Call<'_>, to: NodeId, mutual: bool) {
        let mut records = owned_records(self.local_member.lock().roster());
        while records.len() > RECORDS_MAX {
            let piece = records.drain(..RECORDS_MAX).collect();
            call.send(to, self.roster_message(piece, false));
        }
        call.send(to, self.roster_message(records, mutual));
    }

    /// Asks a peer which cluster this is, if this node has the roster from a peer that could not say so.
    /// Equal rosters are not exchanged again, and a member without a founding would merge with any cluster.
    pub(crate) fn ask_for_founding(&self, call: &mut Call<'_>, peer: NodeId) {
        if self.founding().0.is_none() && self.phase().is_some() {
            call.send(peer, self.roster_message(Vec::new(), true));
        }
    }

    fn roster_message(&self, records: Vec<(NodeId, Record)>, mutual: bool) -> PeerMessage {
        let has_whole = self
            .copies
            .any(|partition| !partition.rows().is_rebuilding());
        self.local_member
            .lock()
            .roster_message(records, has_whole, mutual)
    }

    /// The roster has changed here: stores it, sends the records of `stated` to all reachable
    /// peers, and acts on the change.
    pub(crate) fn place_changed(&self, call: &mut Call<'_>, stated: &[NodeId]) {
        self.handoff_queries.lock().forget();
        self.keep_memory(call);
        let local_member = self.local_member.lock();
        let known = |id: &NodeId| Some((*id, local_member.roster().record(*id)?.clone()));
        let records = Vec::from_iter(stated.iter().filter_map(known));
        let reachable = local_member.reachable().clone();
        drop(local_member);
        if !records.is_empty() {
            for to in reachable {
                call.send(to, self.roster_message(records.clone(), true));
            }
        }
        self.refresh(call);
    }

    /// Checks this node's place in the cluster, and does what is due.
    pub(super) fn tend_place(&self, call: &mut Call<'_>) {
        self.give_up_silent(call);
        if self.copies.gate().is_closed() {
            return;
        }
        self.adopt_regions(call);
        let spares_regions = !self.copies.breaks(InjectedFault::EvictAbsentRegion);
        let evicted = self
            .local_member
            .lock()
            .overdue(call.now().mono, spares_regions);
        if let Some(member) = evicted
            && (self.remove(call.now(), member, Removal::default(), call.effects())).is_ok()
        {
            call.note(Note::Evicted { member });
        }
        let step = self.local_member.lock().step();
        match step {
            MemberStep::None => {}
            MemberStep::Join => {
                self.copies.mark_all(call, true);
                let joined = self.local_member.lock().join();
                if self.announce(call, joined, &[self.copies.me()]) {
                    call.note(Note::Phase(Phase::Joining));
                }
            }
            MemberStep::Activate if !self.holds_its_share() => {}
            MemberStep::Activate => {
                let mut changed = self.local_member.lock().replaced();
                changed.push(self.copies.me());
                let stated = self.local_member.lock().activate().map(|()| true);
                if self.announce(call, stated, &changed) {
                    call.note(Note::Phase(Phase::Active));
                }
            }
            MemberStep::HandOff => self.hand_off(call),
            MemberStep::Depart => self.depart(call),
        }
        self.look(call.now());
        self.fetch_wanted(call);
        self.ask_successors(call);
    }

    pub(crate) fn depart(&self, call: &mut Call<'_>) {
        let departed = self.local_member.lock().depart().map(|()| true);
        self.announce(call, departed, &[self.copies.me()]);
    }

    /// Spreads the records of `ids` if this node has changed them, or notes why the roster has
    /// refused that. Returns whether they have changed.
    pub(super) fn announce(
        &self,
        call: &mut Call<'_>,
        stated: Result<bool, RosterError>,
        ids: &[NodeId],
    ) -> bool {
        let has_changed = stated.unwrap_or_else(|reason| {
            let peer = self.copies.me();
            call.note(Note::RosterRefused { peer, reason });
            false
        });
        if has_changed {
            self.place_changed(call, ids);
        }
        has_changed
    }

    /// Fetches the partitions that this node should hold and does not have completely. It asks one
    /// owner after another.
    fn fetch_wanted(&self, call: &mut Call<'_>) {
        let view = self.copies.view();
        let round = call.now().wall_ms / SOURCE_ROUND_MS;
        let mut asked: BTreeMap<NodeId, Vec<PartitionId>> = BTreeMap::new();
        for id in view.partitions() {
            if view.group(id).should_hold
                && !self.copies.is_whole(id)
                && let Some(source) = source(&view, id, round.wrapping_add(u64::from(id.0)))
            {
                asked.entry(source).or_default().push(id);
            }
        }
        for (peer, partitions) in asked {
            let input = Input::Differ {
                peer,
                partitions,
                mutual: true,
            };
            self.anti_entropy.handle(call, input);
        }
    }

    /// Whether this node holds everything that it must hold before it may become an owner.
    pub(super) fn holds_its_share(&self) -> bool {
        let to_hold = self.local_member.lock().to_hold();
        to_hold.into_iter().all(|id| self.copies.is_whole(id))
    }

    fn keep_memory(&self, call: &mut Call<'_>) {
        let note = self.local_member.lock().memory();
        let engine = self.copies.storage().engine();
        if let Err(error) = note.and_then(|note| Ok(engine.put_metadata(&note)?)) {
            let error = error.to_string();
            call.note(Note::RosterUnkept { error });
        }
    }
}

/// The member to ask for a partition in this round: one owner after another. The first owner also
/// asks all other members in between, since it must find out whether nobody has a complete copy.
fn source(view: &View, id: PartitionId, round: u64) -> Option<NodeId> {
    let is_first = view.placement.current(id).first() == Some(&view.me);
    let mut owners = &view.group(id).near().reachable_owners;
    if owners.is_empty() {
        owners = &view.group(id).reachable_owners;
    }
    if owners.is_empty() || is_first && round % 2 == 1 {
        let at = (round / 2).checked_rem(view.reachable.len() as u64)?;
        return view.reachable.iter().nth(at as usize).copied();
    }
    owners.get((round % owners.len() as u64) as usize).copied()
}
