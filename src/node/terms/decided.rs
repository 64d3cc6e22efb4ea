//! A decision on its way to the replicas: one message to each.
//!
//! An owner confirms it only under the term that it has granted last. Any majority that elects a new
//! primary therefore has an owner that either brings the decision along or refuses it.

use std::sync::Arc;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::PartitionId;
use netdb_store::InjectedFault;
use netdb_store::exchange::Push;

use super::receipts::RECEIPT_BYTES_MAX;
use super::state::Terms;
use crate::Data;
use crate::durability::confirmations::Confirmation;
use crate::effect::Call;
use crate::primary::job::Job;
use crate::replication::{
    Ballot, Decided, Durability, PeerMessage, PrimaryMessage, Receipt, Reply,
};
use crate::view::View;

/// Each write of a decision extends its timeout as much as this many bytes would. That allows 8,000
/// a second for the commit here, the message and the commit there, as on a slow and busy machine.
const TIMEOUT_BYTES_PER_WRITE: usize = 1_024;

impl Terms {
    /// Whether owners must confirm a decision with this reply although it writes nothing.
    ///
    /// A reader goes on after the entries that it sees, so no later primary may give out their ids
    /// again. Owners confirm the empty decision after the earlier ones, and only under this term.
    pub(crate) fn must_confirm(&self, reply: &Reply) -> bool {
        matches!(reply, Reply::Stream(result) if !result.entries.is_empty())
            && !self.options.breaks(InjectedFault::ShowUnconfirmedEntries)
    }

    /// Sends a committed decision to the replicas, which confirm it to `actor` under `id`. Returns
    /// for how many bytes its timeout must allow, and what keeps its terms here until it is dropped.
    pub(crate) fn spread(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        job: &Job,
        (id, actor): (u64, ActorId),
        (pushes, reply): (Vec<Push>, &Reply),
    ) -> (usize, Vec<Arc<()>>) {
        let (mut terms, mut unconfirmed) = (Vec::new(), Vec::new());
        for &partition in &job.partitions {
            let state = self.state(partition);
            state.decided = state.granted;
            terms.extend(state.granted.map(|term| (partition, term)));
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
            id,
            actor,
            terms,
            receipt: Arc::new(receipt),
            durability: job.consistency.durability,
        };
        if let Some(term) = self.state(job.home).decided {
            self.receipts.keep(term, decided.receipt.clone());
        }
        send_to_replicas(call, view, job, &decided);
        (bytes, unconfirmed)
    }

    /// Applies and confirms a decision, unless this node has granted another term.
    pub(crate) fn receive_decided(
        &mut self,
        data: &Data,
        call: &mut Call<'_>,
        from: NodeId,
        decided: Decided,
    ) {
        let home = decided.receipt.partition;
        let checks_terms = !self.options.breaks(InjectedFault::ConfirmOldTerm);
        let is_refused =
            |(id, term): &&(PartitionId, _)| checks_terms && self.granted(*id) != Some(*term);
        if let Some(&(id, term)) = decided.terms.iter().find(is_refused) {
            return call.ballot(from, id, Ballot::Refused(term));
        }
        if !apply_receipt(data, call, from, &decided.receipt) {
            return;
        }
        data.storage.note_commit_at(decided.durability);
        for &(id, term) in &decided.terms {
            self.state(id).decided = Some(term);
            if id == home {
                self.receipts.keep(term, decided.receipt.clone());
            }
        }
        let confirmed = PeerMessage::Pushed {
            partition: home,
            id: decided.id,
            to: decided.actor,
        };
        let mut shard = data.shards.of(home).lock();
        match decided.durability == Durability::Always || shard.is_behind(home) {
            true => shard.confirm_after_fsync(call, Confirmation::Peer(from, confirmed)),
            false => call.send(from, confirmed),
        }
    }

    /// What the previous primary has decided for a request, if this node knows.
    pub(super) fn inherited(&self, job: &Job) -> Option<Arc<Receipt>> {
        self.lead(job.home)?.inherited.get(&job.ticket?).cloned()
    }
}

/// Applies the writes of a decision in one commit. Returns whether all are here now.
pub(super) fn apply_receipt(
    data: &Data,
    call: &mut Call<'_>,
    from: NodeId,
    receipt: &Receipt,
) -> bool {
    let deletes = receipt.pushes.iter().all(|push| push.versions.is_empty());
    if data.gate.why_refused(deletes).is_some() {
        data.gate.miss();
        return false;
    }
    if data.view().is_departing {
        return false;
    }
    let _authorship = data.shards.authorship_of(receipt);
    data.merge_decided(call, from, receipt.pushes.iter())
        .unwrap_or(false)
}

/// Sends each replica the writes of its partitions; the asker first, so that they are there before
/// the reply is.
fn send_to_replicas(call: &mut Call<'_>, view: &View, job: &Job, decided: &Decided) {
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
