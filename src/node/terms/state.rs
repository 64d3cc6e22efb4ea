//! What a node knows of terms, as a primary and as a voter. An owner that has restarted confirms no
//! decision until it has voted again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_store::{Options, Partition};

use super::receipts::Receipts;
use crate::primary::job::Job;
use crate::replication::{ConsistencyLevel, Grant, Receipt, Term};
use crate::view::View;

/// The terms of all partitions.
pub(crate) struct Terms {
    states: BTreeMap<PartitionId, TermState>,
    /// The partitions with an election, or with a candidate that waits for this node.
    pub(super) electing: BTreeSet<PartitionId>,
    pub(super) receipts: Receipts,
    pub(super) options: Options,
    last_election: u64,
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

impl Terms {
    /// `first_election` is random, so that late messages for an earlier process match nothing.
    pub(crate) fn new(options: Options, first_election: u64) -> Self {
        Self {
            states: BTreeMap::new(),
            electing: BTreeSet::new(),
            receipts: Receipts::default(),
            options,
            last_election: first_election,
        }
    }

    /// Whether this node has a term for `copy` that enough owners have granted for `job`.
    pub(crate) fn allow(&self, view: &View, copy: &Partition, job: &Job) -> bool {
        let needed = view.group(copy.id()).needed(level_of(job));
        (self.lead(copy.id()))
            .is_some_and(|lead| lead.actor == copy.actor() && lead.voters >= needed)
    }

    /// Whether no election is under way.
    pub(crate) fn are_idle(&self) -> bool {
        self.electing.is_empty()
    }

    /// Forgets the decisions of earlier primaries that nobody will ask for again. Returns the
    /// partitions for which this node has a term.
    pub(crate) fn review(&mut self, now: Instant) -> BTreeSet<PartitionId> {
        let mut led = BTreeSet::new();
        for (id, state) in &mut self.states {
            if let Some(lead) = &mut state.lead {
                led.insert(*id);
                if lead.inherited_until <= now {
                    lead.inherited.clear();
                }
            }
        }
        led
    }

    /// Ends the terms of partitions whose owners have changed: one that was out of reach may have
    /// decided meanwhile, and a new one has not voted.
    pub(crate) fn view_changed(&mut self, before: &View, now: &View) {
        for (id, state) in &mut self.states {
            let (before, now) = (before.group(*id), now.group(*id));
            if before.reachable_owners != now.reachable_owners
                || before.owners != now.owners
                || !now.is_owner
            {
                (state.lead, state.campaign) = (None, None);
            }
        }
    }

    /// Ends all terms and elections of this node.
    pub(crate) fn give_up(&mut self) {
        for state in self.states.values_mut() {
            (state.lead, state.campaign) = (None, None);
            state.candidates.clear();
        }
        self.electing.clear();
    }

    /// A name for an election.
    pub(super) fn next_election(&mut self) -> u64 {
        self.last_election = self.last_election.wrapping_add(1);
        self.last_election
    }

    pub(super) fn state(&mut self, id: PartitionId) -> &mut TermState {
        self.states.entry(id).or_default()
    }

    pub(super) fn lead(&self, id: PartitionId) -> Option<&Lead> {
        self.states.get(&id)?.lead.as_ref()
    }

    pub(super) fn granted(&self, id: PartitionId) -> Option<Term> {
        self.states.get(&id)?.granted
    }
}

/// Which majority must have granted the term for a request.
pub(super) fn level_of(job: &Job) -> ConsistencyLevel {
    match job.consistency.write {
        ConsistencyLevel::StrictQuorum => ConsistencyLevel::StrictQuorum,
        _ => ConsistencyLevel::Quorum,
    }
}
