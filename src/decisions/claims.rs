//! Claims: popped items stay in their rows until the client has been sent the reply.
//!
//! A pop only adds a claim to the item's row, under a ticket of the client's node. That node
//! settles the claim when it has written the reply, or cannot. If that node does neither, the
//! primary asks it about the ticket. The item goes back to its place only if that node has given
//! the ticket up or is out of reach.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::object::{Name, Ticket, shared_key_of};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    CLAIM_OVERDUE_AFTER, Call, CollectionWrite, Consistency, ELEMENTS_MAX, Ordered, PrimaryMessage,
    Rank, Request, View,
};
use netdb_store::{InjectedFault, Options};

use crate::inbox::{GroupInput, Inbox, Proposal};
use crate::replica::Replica;

/// When the primary first saw a claim. The claim's own timestamp may come from a wrong clock.
#[derive(Clone, Copy)]
struct SeenClaim {
    since: Instant,
    /// Since when the node that holds the ticket has been unreachable.
    absent_since: Option<Instant>,
}

/// The tickets of this node whose pops are under way.
struct Tickets {
    open: BTreeSet<u64>,
    last: u64,
}

/// The claims of this node's clients, and as the primary those of all clients.
pub struct Claims {
    me: NodeId,
    options: Options,
    replica: Arc<dyn Replica>,
    inbox: Arc<Inbox>,
    tickets: Ordered<Tickets>,
    seen: Ordered<BTreeMap<Ticket, SeenClaim>>,
}

impl Claims {
    /// `first` is random, so that no ticket of an earlier process is open.
    pub(crate) fn new(
        options: Options,
        replica: Arc<dyn Replica>,
        inbox: Arc<Inbox>,
        first: u64,
    ) -> Self {
        let tickets = Tickets {
            open: BTreeSet::new(),
            last: first,
        };
        Self {
            me: replica.view().me,
            options,
            replica,
            inbox,
            tickets: Ordered::new(Rank::Detail, tickets),
            seen: Ordered::default(),
        }
    }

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

    fn is_open(&self, ticket: Ticket) -> bool {
        self.tickets.lock().open.contains(&ticket.number)
    }

    /// Reviews the oldest claims of the partitions whose primary this node is. Asks the holder of
    /// an overdue ticket, or gives the items back if the holder stays unreachable.
    pub fn review(&self, call: &mut Call<'_>, view: &View) {
        let asks = !self.options.breaks(InjectedFault::GiveBackWithoutAsking);
        let (before, mut seen) = (std::mem::take(&mut *self.seen.lock()), BTreeMap::new());
        let now = call.now().mono;
        let leads = |id: &PartitionId| self.inbox.primary_of(*id) == Some(self.me);
        let is_overdue = |since: Instant| now.since(since) >= CLAIM_OVERDUE_AFTER;
        for id in self.options.keyspace.all().filter(leads) {
            for (ticket, rows) in self.oldest(id) {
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
        *self.seen.lock() = seen;
    }

    /// A primary asks whether this node is still handing over the items in these rows.
    pub fn answer_overdue(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        ticket: Ticket,
        rows: Vec<Bytes>,
    ) {
        if !self.is_open(ticket) {
            call.send(from, PrimaryMessage::Abandoned(ticket, rows).into());
        }
    }

    /// Returns the items of one key that are still claimed under `ticket` to their place.
    pub fn give_back(&self, call: &mut Call<'_>, ticket: Ticket, rows: Vec<Bytes>) {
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
        let proposal = Proposal {
            request,
            consistency: Consistency::default(),
            client: None,
            is_optional: false,
        };
        self.inbox.post(call, GroupInput::Request(proposal));
    }

    /// The rows of a partition's oldest claims, by ticket.
    fn oldest(&self, id: PartitionId) -> BTreeMap<Ticket, Vec<Bytes>> {
        // A read error is ignored here: the requests of clients fail on the same copy, and report
        // it.
        let claims = self
            .replica
            .with_copy(id, |copy| copy.keys().claims(u64::MAX, ELEMENTS_MAX));
        let mut overdue: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (row, ticket) in claims.and_then(Result::ok).unwrap_or_default() {
            overdue.entry(ticket).or_default().push(row);
        }
        overdue
    }
}
