//! What a node knows as a primary and as a voter. None of it is stored: an owner that has restarted
//! confirms no decision until it has voted again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_store::{Authorship, Options};

use super::receipts::Receipts;
use crate::effect::ReplyTo;
use crate::replication::{Consistency, ConsistencyLevel, Grant, Receipt, Request, Term};
use crate::view::View;

/// The state of all partitions.
pub(crate) struct Primary {
    pub(super) term_states: BTreeMap<PartitionId, TermState>,
    /// The partitions with an election, or with a candidate that waits for this node.
    pub(super) electing: BTreeSet<PartitionId>,
    /// Requests that wait for a term or for a turn to end, oldest first.
    pub(super) queue: VecDeque<Job>,
    /// The turns that are running, with the time when they began.
    pub(super) turns: BTreeMap<u64, (Job, Instant)>,
    /// The partitions of these turns.
    pub(super) held: BTreeSet<PartitionId>,
    /// Partitions that are kept free for a request that has waited long.
    pub(super) reserved: BTreeSet<PartitionId>,
    pub(super) receipts: Receipts,
    /// For each node that takes items, the hashes of the clocks of which it was told.
    pub(crate) told: BTreeMap<NodeId, Vec<u64>>,
    /// Since when each open claim has been seen here. Its own timestamp may be of a wrong clock.
    pub(super) claims_seen: BTreeMap<Ticket, Instant>,
    /// The decisions that wrote something, with the clocks after them, once a test asks for them.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) observed: Option<Vec<(Request, netdb_core::clock::Dot, netdb_core::clock::Clock)>>,
    /// When elections and waiting requests were last looked at.
    pub(super) checked: Instant,
    /// How long a request may wait in the queue.
    pub(crate) timeout: Duration,
    pub(super) options: Options,
    last_id: u64,
}

/// What a node knows of the terms of one partition.
#[derive(Default)]
pub(super) struct TermState {
    /// The only term under which this node confirms decisions.
    pub(super) granted: Option<Term>,
    /// The last term under which it has made or accepted one.
    pub(super) decided: Option<Term>,
    pub(super) lead: Option<Lead>,
    pub(super) campaign: Option<Campaign>,
    /// Candidates that wait until this node has finished, with the names of their elections.
    pub(super) candidates: BTreeMap<NodeId, u64>,
    /// No campaign begins before this time, so that another candidate can finish.
    pub(super) quiet_until: Instant,
    /// Each decision that waits for replicas holds a clone.
    pub(super) unconfirmed: Arc<()>,
}

/// A term of this node.
pub(super) struct Lead {
    pub(super) term: Term,
    /// The opening of the partition that has merged the voters' state.
    pub(super) actor: ActorId,
    /// How many owners have voted, this node included.
    pub(super) voters: usize,
    /// The last decisions of the previous primary, and until when they may be asked for.
    pub(super) inherited: BTreeMap<Ticket, Arc<Receipt>>,
    pub(super) inherited_until: Instant,
}

/// An election that this node wants to win.
pub(super) struct Campaign {
    /// Its number is final once the votes are requested.
    pub(super) term: Term,
    pub(super) level: ConsistencyLevel,
    /// When the present round began.
    pub(super) since: Instant,
    /// When its messages were last sent.
    pub(super) asked: Instant,
    pub(super) yielded: BTreeSet<NodeId>,
    /// The votes; none in the first round.
    pub(super) grants: Option<BTreeMap<NodeId, Grant>>,
}

/// A request for the primary.
pub(super) struct Job {
    pub(super) request: Request,
    pub(super) consistency: Consistency,
    /// None if the node asks by itself.
    pub(super) client: Option<ReplyTo>,
    pub(super) home: PartitionId,
    /// All partitions that it is known to use.
    pub(super) partitions: BTreeSet<PartitionId>,
    /// Its id, if it was forwarded, now or to an earlier primary.
    pub(super) ticket: Option<Ticket>,
    pub(super) is_retry: bool,
    pub(super) since: Instant,
    /// How many of its turns were in vain.
    pub(super) attempts: u32,
}

impl Job {
    /// Marks the changes of this thread as those of the job's client.
    pub(super) fn authorship(&self) -> Authorship {
        Authorship::of(self.client.as_ref().and_then(ReplyTo::author))
    }

    /// Which majority must have granted the term.
    pub(super) fn level(&self) -> ConsistencyLevel {
        match self.consistency.write {
            ConsistencyLevel::StrictQuorum => ConsistencyLevel::StrictQuorum,
            _ => ConsistencyLevel::Quorum,
        }
    }
}

impl Primary {
    /// `first_id` is random, so that late messages for an earlier process match nothing.
    pub(crate) fn new(timeout: Duration, options: Options, first_id: u64) -> Self {
        Self {
            term_states: BTreeMap::new(),
            electing: BTreeSet::new(),
            queue: VecDeque::new(),
            turns: BTreeMap::new(),
            held: BTreeSet::new(),
            reserved: BTreeSet::new(),
            receipts: Receipts::default(),
            told: BTreeMap::new(),
            claims_seen: BTreeMap::new(),
            #[cfg(any(test, feature = "testing"))]
            observed: None,
            checked: Instant::default(),
            timeout,
            options,
            last_id: first_id,
        }
    }

    /// A name for an election or a turn.
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id = self.last_id.wrapping_add(1);
        self.last_id
    }

    pub(super) fn term_state(&mut self, id: PartitionId) -> &mut TermState {
        self.term_states.entry(id).or_default()
    }

    pub(super) fn lead(&self, id: PartitionId) -> Option<&Lead> {
        self.term_states.get(&id)?.lead.as_ref()
    }

    /// Ends the terms of partitions whose owners have changed: one that was out of reach may have
    /// decided meanwhile, and a new one has not voted.
    pub(super) fn view_changed(&mut self, before: &View, now: &View) {
        self.told.retain(|peer, _| now.reachable.contains(peer));
        for (id, state) in &mut self.term_states {
            let (before, now) = (before.group(*id), now.group(*id));
            if before.reachable_owners != now.reachable_owners
                || before.owners != now.owners
                || !now.is_owner
            {
                (state.lead, state.campaign) = (None, None);
            }
        }
    }
}

/// The tickets of this node whose pops are under way.
pub(crate) struct Tickets {
    pub(super) open: BTreeSet<u64>,
    pub(super) last: u64,
}

impl Tickets {
    /// `first` is random, so that no ticket of an earlier process is open.
    pub(crate) fn new(first: u64) -> Self {
        Self {
            open: BTreeSet::new(),
            last: first,
        }
    }
}
