//! A new primary fetches the plain writes, which are not in the log. It decides only when it has
//! the writes of a majority of the owners (R30), and for a member's clients only when it has that
//! member's writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::ConsistencyLevel::{All, LocalQuorum, One, Quorum, StrictQuorum};
use netdb_replication::{BACKLOG_WAIT, ConsistencyLevel, GroupId, WithinGroup, WriteWait};

use super::Mandate;
use crate::context::{StepContext, decided_in};

/// How long the primary waits for all owners that it reaches, before a majority is enough.
const PATIENCE: Duration = Duration::from_millis(200);

/// How long the requests of a member wait until the primary has that member's writes.
const MEMBER_WAIT: Duration = Duration::from_secs(2);

/// How long the founder of a first group waits for each owner that it reaches. A majority of all
/// members may lack what the majority of one partition has decided.
const FOUNDER_WAIT: Duration = Duration::from_secs(10);

/// A member whose writes the primary may lack.
struct Ungathered {
    since: Instant,
    /// When the writes of a partition were last completed, or else `since`.
    advanced: Instant,
    asked: Option<Instant>,
    /// None until the member has sent its clocks.
    wait: Option<WriteWait>,
}

impl Ungathered {
    /// Whether to ask for the member's clocks. If its writes do not come, the member may have lost them since
    /// its last answer, and so it is asked again.
    fn is_to_be_asked(&self, context: &StepContext<'_>) -> bool {
        self.asked.is_none_or(|at| match self.wait {
            None => context.has_passed(context.beat(), at),
            Some(_) => context.has_passed(MEMBER_WAIT, at.max(self.advanced)),
        })
    }

    /// Whether the member is known to have writes of decisions that the copies here lack.
    fn has_decisions(&self, context: &StepContext<'_>) -> bool {
        let mut lacking = self.wait.iter().flat_map(WriteWait::lacking);
        lacking.any(|(id, dots)| context.lacks(*id, &decided_in(context.view, dots.clone())))
    }
}

/// Tracks which members' writes the primary has fetched.
#[derive(Default)]
pub(crate) struct Gathering {
    open: BTreeMap<NodeId, Ungathered>,
    /// The members whose writes the primary has, and that have stayed reachable since. `ever` has
    /// all that were gathered in this term.
    gathered: BTreeSet<NodeId>,
    ever: BTreeSet<NodeId>,
    is_enough: bool,
    /// Whether the primary has had the writes of a quorum of all owners. With regions it begins
    /// with the writes of its own region, and requests at `quorum` or `all` wait for this flag.
    has_had_quorum: bool,
}

impl Gathering {
    pub(crate) fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether the primary has the writes that a member had when it became reachable.
    pub(crate) fn has_writes_of(&self, member: NodeId) -> bool {
        self.gathered.contains(&member)
    }

    /// Whether a member's writes take long to fetch, and the primary has a majority without that member.
    pub(crate) fn has_backlog_at(&self, context: &StepContext<'_>, member: NodeId) -> bool {
        let has_majority = self.gathered.len() >= context.owners.size() / 2;
        let is_long =
            |open: &Ungathered| open.wait.is_some() && context.has_passed(PATIENCE, open.since);
        has_majority && self.open.get(&member).is_some_and(is_long)
    }

    /// Whether any member [has a backlog](Self::has_backlog_at), be it an owner or not.
    pub(crate) fn has_backlog(&self, context: &StepContext<'_>) -> bool {
        self.open.keys().any(|id| self.has_backlog_at(context, *id))
    }

    /// Whether the primary is still fetching the writes that a member had when it became reachable.
    pub(crate) fn is_fetching_from(&self, context: &StepContext<'_>, member: NodeId) -> bool {
        (self.open.get(&member))
            .is_some_and(|of| of.wait.is_some() && !context.has_passed(BACKLOG_WAIT, of.advanced))
    }

    /// Whether writes of decisions are still being fetched.
    pub(crate) fn lacks_decisions(&self, context: &StepContext<'_>) -> bool {
        self.open.values().any(|open| open.has_decisions(context))
    }

    pub(crate) fn told(&mut self, from: NodeId, clocks: &[(PartitionId, Clock)]) {
        if let Some(open) = self.open.get_mut(&from) {
            open.wait = Some(WriteWait::for_clocks(open.since, clocks));
        }
    }

    /// Asks the members for their clocks, and fetches their writes. Fetching begins once the log
    /// `is_applied`, because the log brings the writes of decisions.
    pub(crate) fn go_on(
        &mut self,
        context: &mut StepContext<'_>,
        group: GroupId,
        term: u64,
        mandate: &Mandate<'_>,
        is_applied: bool,
    ) {
        let Mandate {
            peers, is_strict, ..
        } = *mandate;
        let is_there = |id: &NodeId| peers.get(id) == Some(&true);
        self.open.retain(|id, _| is_there(id));
        self.gathered.retain(is_there);
        for id in peers.keys().filter(|id| is_there(id)) {
            if !self.gathered.contains(id) {
                self.open.entry(*id).or_insert(Ungathered {
                    since: context.awake,
                    advanced: context.awake,
                    asked: None,
                    wait: None,
                });
            }
        }
        for (id, open) in &mut self.open {
            if let Some(wait) = open.wait.as_mut().filter(|_| is_applied) {
                let lacked = wait.lacking().len();
                if context.has_reached(wait) {
                    self.gathered.insert(*id);
                    self.ever.insert(*id);
                }
                context.fetch_late(wait, Duration::ZERO, &[*id]);
                if wait.lacking().len() < lacked {
                    open.advanced = context.awake;
                }
            }
            if open.is_to_be_asked(context) {
                open.asked = Some(context.awake);
                context.send(*id, group, WithinGroup::Gather(term));
            }
        }
        self.open.retain(|id, _| !self.gathered.contains(id));
        // The decisions before a group's first term are in no log of it, and may be on any member.
        let patience = match term {
            _ if is_strict => FOUNDER_WAIT,
            ..=1 => MEMBER_WAIT,
            _ => PATIENCE,
        };
        let has_waited =
            |id| (self.open.get(id)).is_none_or(|of| context.has_passed(patience, of.since));
        let level = if is_strict { StrictQuorum } else { LocalQuorum };
        // An earlier group's decisions are in no log either, and a later term may still lack them.
        let has_decisions = |open: &Ungathered| {
            !context.has_passed(FOUNDER_WAIT, open.since) && open.has_decisions(context)
        };
        self.is_enough = self.is_enough
            || self.has(context, level)
                && context.owners.reachable_owners.iter().all(has_waited)
                && !self.open.values().any(has_decisions);
        self.has_had_quorum = self.has_had_quorum || self.is_enough && self.has(context, Quorum);
    }

    /// Whether the primary has gathered the writes of as many owners as a read at `level` asks.
    fn has(&self, context: &StepContext<'_>, level: ConsistencyLevel) -> bool {
        let owners = context.owners.at(level);
        let gathered = owners.owners.iter().filter(|id| self.ever.contains(id));
        let reached = owners.within_reach();
        let needed = match level {
            StrictQuorum => owners.size() / 2 + 1,
            _ => reached.min(owners.size() / 2 + 1),
        };
        gathered.count() + usize::from(owners.is_owner) >= needed
    }

    /// Whether the primary may begin to decide.
    pub(crate) fn is_enough(&self) -> bool {
        self.is_enough
    }

    /// Whether the primary may decide a request of `asker` at `level`. A majority that has sent its
    /// clocks is in no other group, so a strict quorum holds even where each side may decide.
    pub(crate) fn allows(
        &self,
        context: &StepContext<'_>,
        asker: NodeId,
        level: ConsistencyLevel,
    ) -> bool {
        // An outsider's writes are on whichever owner it has reached. Only at `write=one` can a copy with
        // a lease lack them.
        let is_outsider = level == One
            && !context.is_whole
            && asker != context.me
            && !context.owners.replicas.contains(&asker);
        let mut awaited = self
            .open
            .iter()
            .filter(|(id, _)| is_outsider || **id == asker);
        awaited.all(|(_, open)| context.has_passed(MEMBER_WAIT, open.since))
            && match level {
                One | LocalQuorum => true,
                Quorum | All => self.has_had_quorum,
                StrictQuorum => self.has(context, level),
            }
    }
}
