//! The last decisions that this node has accepted, for requests that are asked again.

use std::collections::VecDeque;
use std::sync::Arc;

use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;

use crate::replication::{Receipt, Term};

/// Most bytes of all receipts: some ten thousand small ones. Only the requests that were under way
/// when their primary failed are asked again, and each client has one of those.
const RECEIPTS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Most bytes of one receipt: a few long ones must not displace all others.
pub(super) const RECEIPT_BYTES_MAX: usize = RECEIPTS_BYTES_MAX / 64;

/// Receipts with the term in which they count, oldest first.
#[derive(Default)]
pub(super) struct Receipts {
    kept: VecDeque<(Term, Arc<Receipt>)>,
    bytes: usize,
}

impl Receipts {
    pub(super) fn keep(&mut self, term: Term, receipt: Arc<Receipt>) {
        if receipt.answer.is_none() {
            return;
        }
        self.bytes += receipt.bytes();
        self.kept.push_back((term, receipt));
        while self.bytes > RECEIPTS_BYTES_MAX
            && let Some((_, oldest)) = self.kept.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
    }

    /// The receipts of one partition and term.
    pub(super) fn of(
        &self,
        id: PartitionId,
        term: Option<Term>,
    ) -> impl Iterator<Item = &Arc<Receipt>> {
        let of_term = self.kept.iter().filter(move |(of, _)| Some(*of) == term);
        let receipts = of_term.map(|(_, receipt)| receipt);
        receipts.filter(move |receipt| receipt.partition == id)
    }
}

/// The id of the request that a receipt answers.
pub(super) fn ticket_of(receipt: &Receipt) -> Option<Ticket> {
    receipt.answer.as_ref().map(|(ticket, _)| *ticket)
}
