//! A decision: one commit on the primary, and one message to each replica.
//!
//! An owner confirms it only under the term that it has granted last. Any majority that elects a new
//! primary therefore has an owner that either brings the decision along or refuses it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_store::exchange::Push;
use netdb_store::{Applied, InjectedFault, Partition, StoreError};

use super::receipts::RECEIPT_BYTES_MAX;
use super::state::{Job, Primary};
use crate::Data;
use crate::coordinator::dispatch::replied;
use crate::coordinator::submit::Task;
use crate::durability::confirmations::Confirmation;
use crate::effect::Call;
use crate::lock_order::Ordered;
use crate::replication::{
    Ballot, Decided, Durability, PeerMessage, PrimaryMessage, Receipt, Reply, RequestError,
};
use crate::shard::WriteMode;
use crate::view::View;

/// Each write of a decision extends its timeout as much as this many bytes would. That allows 8,000
/// a second for the commit here, the message and the commit there, as on a slow and busy machine.
const TIMEOUT_BYTES_PER_WRITE: usize = 1_024;

impl Data {
    /// Runs a request on one key, for which this node has the term.
    pub(super) fn run_decision(&self, call: &mut Call<'_>, primary: &mut Primary, job: Job) {
        let view = self.view();
        self.tell_preceding(call, primary, &job);
        let task = &mut Task {
            call: call.again(),
            partition: job.home,
            consistency: job.consistency,
            view: &view,
            client: &mut || None,
        };
        let mut shard = self.shard(job.home).lock();
        shard.mode = WriteMode::Collect(Vec::new());
        let authorship = job.authorship();
        let reply = replied(self.run(&mut shard, task, job.request.clone()));
        drop(authorship);
        let pushes = match std::mem::take(&mut shard.mode) {
            WriteMode::Collect(pushes) => pushes,
            WriteMode::Push | WriteMode::Draft => Vec::new(),
        };
        #[cfg(any(test, feature = "testing"))]
        primary.observe(&job.request, pushes.last().zip(shard.partition(job.home)));
        drop(shard);
        let reply = reply.unwrap_or(Reply::Failed(RequestError::Interrupted));
        self.announce(call, primary, job, pushes, reply);
    }

    /// What the previous primary has decided for a request, if this node knows.
    pub(super) fn inherited(&self, primary: &Primary, job: &Job) -> Option<Arc<Receipt>> {
        primary.lead(job.home)?.inherited.get(&job.ticket?).cloned()
    }

    /// Answers a retry as the previous primary would have. Too few owners may have its writes, so
    /// they are spread again. Without a receipt they may be on that primary's disk, or nowhere.
    pub(super) fn answer_again(
        &self,
        call: &mut Call<'_>,
        primary: &mut Primary,
        job: Job,
        receipt: Option<Arc<Receipt>>,
    ) {
        let receipt = receipt.filter(|receipt| self.apply(call, self.me, receipt));
        match receipt.map(Arc::unwrap_or_clone) {
            Some(Receipt {
                answer: Some((_, reply)),
                pushes,
                ..
            }) => {
                self.tell_preceding(call, primary, &job);
                self.announce(call, primary, job, pushes, reply);
            }
            _ => {
                let waited = call.now.mono.since(job.since);
                self.refuse(call, job, RequestError::OwnerSilent { waited });
            }
        }
    }

    /// Sends the committed writes of a request to the replicas, and replies when enough have them.
    pub(super) fn announce(
        &self,
        call: &mut Call<'_>,
        primary: &mut Primary,
        mut job: Job,
        pushes: Vec<Push>,
        reply: Reply,
    ) {
        let (view, mut shard) = (self.view(), self.shard(job.home).lock());
        let actor = shard.partition(job.home).map(Partition::actor);
        // A reader goes on after the entries that it sees, so no later primary may give out their ids
        // again. Owners confirm this empty decision after the earlier ones, and only under this term.
        let shows_entries = matches!(&reply, Reply::Stream(result) if !result.entries.is_empty())
            && !primary
                .options
                .breaks(InjectedFault::ShowUnconfirmedEntries);
        let Some(actor) = actor.filter(|_| !pushes.is_empty() || shows_entries) else {
            return call.extend(job.client.map(|client| client.reply(reply)));
        };
        self.note_commit(job.consistency.durability);
        let (mut terms, mut unconfirmed) = (Vec::new(), Vec::new());
        for &id in &job.partitions {
            let state = primary.term_state(id);
            state.decided = state.granted;
            terms.extend(state.granted.map(|term| (id, term)));
            unconfirmed.push(state.unconfirmed.clone());
        }
        let mut receipt = Receipt {
            partition: job.home,
            answer: job
                .ticket
                .filter(|_| !pushes.is_empty())
                .map(|ticket| (ticket, reply.clone())),
            pushes,
        };
        let bytes = receipt.bytes();
        receipt.answer.take_if(|_| bytes > RECEIPT_BYTES_MAX);
        let bytes = bytes + receipt.pushes.len() * TIMEOUT_BYTES_PER_WRITE;
        let decided = Decided {
            id: shard.writes.next_id(),
            actor,
            terms,
            receipt: Arc::new(receipt),
            durability: job.consistency.durability,
        };
        if let Some(term) = primary.term_state(job.home).decided {
            primary.receipts.keep(term, decided.receipt.clone());
        }
        spread(call, &view, &job, &decided);
        if !view.is_unsharded {
            self.announce_writes_of(job.home);
        }
        let task = &mut Task {
            call: call.again(),
            partition: job.home,
            consistency: job.consistency,
            view: &view,
            client: &mut || job.client.take(),
        };
        shard.await_decision(task, (decided.id, bytes), reply, unconfirmed);
    }

    /// Applies and confirms a decision, unless this node has granted another term.
    pub(super) fn receive_decided(&self, call: &mut Call<'_>, from: NodeId, decided: Decided) {
        let (primary, home) = (&mut *self.primary.lock(), decided.receipt.partition);
        let checks_terms = !primary.options.breaks(InjectedFault::ConfirmOldTerm);
        let is_refused = |(id, term): &&(PartitionId, _)| {
            checks_terms
                && primary.term_states.get(id).and_then(|state| state.granted) != Some(*term)
        };
        if let Some(&(id, term)) = decided.terms.iter().find(is_refused) {
            return call.ballot(from, id, Ballot::Refused(term));
        }
        if !self.apply(call, from, &decided.receipt) {
            return;
        }
        self.note_commit(decided.durability);
        for &(id, term) in &decided.terms {
            primary.term_state(id).decided = Some(term);
            if id == home {
                primary.receipts.keep(term, decided.receipt.clone());
            }
        }
        let confirmed = PeerMessage::Pushed {
            partition: home,
            id: decided.id,
            to: decided.actor,
        };
        let mut shard = self.shard(home).lock();
        match decided.durability == Durability::Always || shard.is_behind(home) {
            true => shard.confirm_after_fsync(call, Confirmation::Peer(from, confirmed)),
            false => call.send(from, confirmed),
        }
    }

    /// Applies the writes of a decision in one commit. Returns whether all are here now.
    fn apply(&self, call: &mut Call<'_>, from: NodeId, receipt: &Receipt) -> bool {
        let deletes = receipt.pushes.iter().all(|push| push.versions.is_empty());
        if self.gate.why_refused(deletes).is_some() {
            self.gate.miss();
            return false;
        }
        if self.view().is_departing {
            return false;
        }
        let _authorship = self.authorship_of(receipt);
        self.merge_decided(call, from, receipt.pushes.iter())
            .unwrap_or(false)
    }

    /// Merges the writes of decisions into the copies, in one commit. Returns whether none was refused.
    pub(crate) fn merge_decided<'a>(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        all: impl Iterator<Item = &'a Push>,
    ) -> Result<bool, StoreError> {
        let (mut pushes, mut left) = (BTreeMap::<PartitionId, Vec<Push>>::new(), 0);
        for push in all {
            pushes.entry(push.partition).or_default().push(push.clone());
            left += 1;
        }
        let (ids, is_one): (BTreeSet<_>, _) = (pushes.keys().copied().collect(), left == 1);
        let mut apply = |copy: &mut Partition| {
            let own = pushes.remove(&copy.id()).unwrap_or_default();
            for applied in copy.apply_decided(own, call.now.wall_ms) {
                match applied? {
                    Applied::New | Applied::Duplicate => left -= 1,
                    Applied::Refused(refusal) => call.refused(from, copy.id(), refusal),
                    Applied::Arriving => {}
                }
            }
            Ok::<_, StoreError>(())
        };
        let stored = self.with_partitions(&ids, |copies| {
            // A copy that is being replaced has its own steps, and serves no script.
            match is_one || copies.iter().any(|copy| copy.is_arriving()) {
                true => copies.iter_mut().try_for_each(|copy| apply(copy)),
                false => Partition::together(copies, apply),
            }
        });
        if let Some((id, error)) = ids.first().zip(stored.as_ref().err()) {
            call.storage_failed(*id, error);
        }
        for id in ids {
            let mut shard = self.shard(id).lock();
            shard.call_waiting(call, id);
            if shard.try_early(call, id) {
                self.take_in_soon(call);
            }
        }
        stored.map(|()| left == 0)
    }

    /// Runs `work` while all these partitions are locked, so that no read sees a part of it.
    pub(super) fn with_partitions<T>(
        &self,
        ids: &BTreeSet<PartitionId>,
        work: impl FnOnce(&mut [&mut Partition]) -> T,
    ) -> T {
        Ordered::lock_all(ids.iter().map(|id| self.shard(*id)), |shards| {
            let all = shards
                .iter_mut()
                .flat_map(|shard| shard.partitions.values_mut());
            let mut copies: Vec<_> = all.filter(|copy| ids.contains(&copy.id())).collect();
            work(&mut copies)
        })
    }

    /// Tells the node of a client that may get an item, or watches a key, which writes have arrived here since it was
    /// last told. The item's producer may have made them before it pushed.
    pub(super) fn tell_preceding(&self, call: &mut Call<'_>, primary: &mut Primary, job: &Job) {
        let taker = job.ticket.map(|ticket| ticket.node);
        if let Some(taker) = taker.filter(|_| job.request.hands_out() || !job.request.is_write()) {
            self.tell_untold(call, primary, taker);
        }
    }

    /// The same for a node that gets a reply of the group without the log.
    pub(crate) fn tell_writes(&self, call: &mut Call<'_>, taker: NodeId) {
        self.tell_untold(call, &mut self.primary.lock(), taker);
    }

    fn tell_untold(&self, call: &mut Call<'_>, primary: &mut Primary, taker: NodeId) {
        if taker == self.me {
            return;
        }
        let told = primary.told.entry(taker).or_default();
        told.resize(usize::from(self.keyspace.partitions), 0);
        let mut writes = Vec::new();
        for shard in &self.shards {
            for copy in shard.lock().partitions() {
                let hash = told.get_mut(usize::from(copy.id().0));
                if hash.is_some_and(|hash| std::mem::replace(hash, copy.hash()) != copy.hash()) {
                    writes.push((copy.id(), copy.of_recent_writers()));
                }
            }
        }
        writes.retain(|(_, dots)| !dots.is_empty());
        if !writes.is_empty() {
            call.send(taker, PrimaryMessage::Preceding(writes).into());
        }
    }
}

/// Sends each replica the writes of its partitions; the asker first, so that they are there before
/// the reply is.
fn spread(call: &mut Call<'_>, view: &View, job: &Job, decided: &Decided) {
    let all = job.partitions.iter().flat_map(|id| &view.group(*id).pushed);
    let mut peers: Vec<NodeId> = all.copied().collect();
    peers.sort_by_key(|peer| (Some(*peer) != job.ticket.map(|ticket| ticket.node), *peer));
    peers.dedup();
    for peer in peers {
        let mut decided = decided.clone();
        if !view.group(job.home).owners.contains(&peer) {
            decided.terms.clear();
            let pushes = &mut Arc::make_mut(&mut decided.receipt).pushes;
            pushes.retain(|push| view.group(push.partition).pushed.contains(&peer));
        }
        call.send(peer, PrimaryMessage::Decided(decided).into());
    }
}
