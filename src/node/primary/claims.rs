//! Items between their pop and their client.
//!
//! A pop only adds a claim to the item's row, under a ticket of the client's node. That node settles
//! the claim when it has written the reply, or cannot. If it does neither, the primary asks it. The
//! item goes back to its place only if that node has given the ticket up or is out of reach.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::object::{Name, Ticket, shared_key_of};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    CLAIM_OVERDUE_AFTER, Call, CollectionWrite, Consistency, ELEMENTS_MAX, PrimaryMessage, Request,
    View,
};
use netdb_store::InjectedFault;

use crate::data::Data;
use crate::shards::Shards;

/// What a primary has seen of a claim. Its own timestamp may be of a wrong clock.
#[derive(Clone, Copy)]
pub(super) struct SeenClaim {
    since: Instant,
    /// Since when its node is out of reach.
    absent_since: Option<Instant>,
}

impl Data {
    /// A ticket for a pop. Its claims hold until it is closed, while this node can be reached.
    pub fn open_ticket(&self) -> Ticket {
        let tickets = &mut *self.tickets.lock();
        tickets.last = tickets.last.wrapping_add(1);
        tickets.open.insert(tickets.last);
        Ticket {
            node: self.me,
            number: tickets.last,
        }
    }

    /// Gives a ticket up: items that are still claimed under it go back to their place.
    pub fn close_ticket(&self, ticket: Ticket) {
        self.tickets.lock().open.remove(&ticket.number);
    }

    pub(crate) fn has_open_tickets(&self) -> bool {
        !self.tickets.lock().open.is_empty()
    }

    pub(super) fn is_open(&self, ticket: Ticket) -> bool {
        self.tickets.lock().open.contains(&ticket.number)
    }

    /// Looks into the old claims of the partitions whose primary this node is.
    pub(crate) fn review_claims(&self, call: &mut Call<'_>, view: &View) {
        let mut primary = self.primary.lock();

        let asks = !self.options.breaks(InjectedFault::GiveBackWithoutAsking);
        let (before, mut seen) = (std::mem::take(&mut primary.claims_seen), BTreeMap::new());
        drop(primary);
        let now = call.now().mono;
        let leads = |id: &PartitionId| self.inbox.primary_of(*id) == Some(self.me);
        let is_overdue = |since: Instant| now.since(since) >= CLAIM_OVERDUE_AFTER;
        for id in self.keyspace.all().filter(leads) {
            for (ticket, rows) in self.shards.claims(id) {
                let (taker, known) = (ticket.node, before.get(&ticket));
                let since = known.map_or(now, |claim| claim.since);
                let is_asked = asks && view.reachable.contains(&taker);
                let is_there = is_asked
                    || view.awaited.contains(&taker)
                    || taker == self.me && self.is_open(ticket);
                let absent_since = known.and_then(|claim| claim.absent_since).unwrap_or(now);
                let absent_since = (!is_there).then_some(absent_since);
                seen.insert(
                    ticket,
                    SeenClaim {
                        since,
                        absent_since,
                    },
                );
                if is_asked && is_overdue(since) {
                    call.send(taker, PrimaryMessage::Overdue(ticket, rows).into());
                } else if absent_since.is_some_and(is_overdue) {
                    self.give_back(call, ticket, rows);
                }
            }
        }
        self.primary.lock().claims_seen = seen;
    }

    /// Handles a message to or from a primary.
    pub(crate) fn receive_primary(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        message: PrimaryMessage,
    ) {
        match message {
            PrimaryMessage::Preceding(writes) => {
                for (id, dots) in writes {
                    self.depend_on(call.now().mono, from, id, dots);
                }
            }
            PrimaryMessage::Overdue(ticket, rows) if !self.is_open(ticket) => {
                call.send(from, PrimaryMessage::Abandoned(ticket, rows).into());
            }
            PrimaryMessage::Overdue(..) => {}
            PrimaryMessage::Abandoned(ticket, rows) => self.give_back(call, ticket, rows),
        }
    }

    /// Returns the items of one key that are still claimed under `ticket` to their place.
    pub(super) fn give_back(&self, call: &mut Call<'_>, ticket: Ticket, rows: Vec<Bytes>) {
        let Some(row) = rows.first() else { return };
        let Some(Name::Collection(kind)) = Name::collection_of(row).map(Name::of) else {
            return;
        };
        let key = shared_key_of(row);
        let alter = CollectionWrite::Settle {
            ticket,
            rows,
            is_delivered: false,
        };
        let request = Request::Alter { key, kind, alter };

        // If this fails, the next review finds the claims again.
        self.ask_group(call, request, Consistency::default(), None);
    }
}

impl Shards {
    /// The rows of the oldest claims.
    fn claims(&self, id: PartitionId) -> BTreeMap<Ticket, Vec<Bytes>> {
        let shard = self.of(id).lock();
        // A copy that cannot be read fails its clients' requests, which reports it.
        let claims = shard
            .partition(id)
            .and_then(|copy| copy.claims(u64::MAX, ELEMENTS_MAX).ok());
        let mut overdue: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (row, ticket) in claims.unwrap_or_default() {
            overdue.entry(ticket).or_default().push(row);
        }
        overdue
    }
}
