//! A decision sees the earlier writes of its client, and of its client's region (R47).
//!
//! A client that pipelines does not wait for its plain writes, whose pushes may be lost or held back. And a
//! primary that is far, or no owner, holds no lease of the region's owners. So requests name the last
//! writes of their node, and for such a primary those of their region. The primary runs the requests when it
//! has those writes.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Frontier, SentProposals, WriteWait};
use netdb_store::InjectedFault;

use super::context::StepContext;

/// A write of another owner may have been lost with that owner's disk. It is given up when requests
/// have been refused for so long.
const FORWARDED_WAIT: Duration = Duration::from_secs(60);

/// After this time a push that has not arrived is taken for lost, and its write is fetched.
const FETCH_AFTER: Duration = Duration::from_millis(20);

/// The writes of this node's clients.
#[derive(Default)]
pub(crate) struct OwnWrites {
    /// What the primary was told in this round.
    told: BTreeMap<PartitionId, DotSet>,
    /// Whether this round has looked at every partition once.
    has_told_all: bool,
    /// The writes that other owners have made, kept until a request that named them has run.
    forwarded: BTreeMap<PartitionId, DotSet>,
    /// The number of the request whose run clears `forwarded`.
    forwarded_before: u64,
    refused_since: Option<Instant>,
}

impl OwnWrites {
    pub(crate) fn begin_round(&mut self) {
        self.told.clear();
        self.has_told_all = false;
    }

    /// The writes that `primary` has not been told of, for requests up to the number `last`.
    pub(crate) fn untold(
        &mut self,
        context: &StepContext<'_>,
        primary: NodeId,
        last: u64,
    ) -> Frontier {
        let (view, mut writes) = (context.view, Vec::new());
        let is_guest = context.is_guest(primary);
        let names_region = view.has_regions() || is_guest;
        if primary == context.me && !names_region
            || context.breaks(InjectedFault::DecideWithoutOwnWrites)
        {
            return writes;
        }
        let needs_all = !std::mem::replace(&mut self.has_told_all, true) || names_region;
        let may_have_news = |id: &PartitionId| context.inbox.take_written(*id) || needs_all;
        for id in context
            .scope
            .partitions(context.keyspace)
            .filter(may_have_news)
        {
            if let Some(writes) = context.replica.take_forwarded(id) {
                self.forwarded.entry(id).or_default().join(&writes);
                self.forwarded_before = last;
            }
            let mut dots = self.forwarded.get(&id).cloned().unwrap_or_default();
            if primary != context.me {
                // A near owner holds a lease, and so has the writes of the others.
                let lacks_lease = is_guest || view.is_far(primary);
                context.replica.with_copy(id, |copy| {
                    let wanted = |actor| lacks_lease || actor == copy.actor();
                    dots.join(&view.made_in_region(copy.clock(), wanted));
                });
            }
            let told = self.told.entry(id).or_default();
            let count = told.count();
            told.join(&dots);
            writes.extend((told.count() > count).then_some((id, dots)));
        }
        writes
    }

    /// The request with this number has run, so the log names the writes before it.
    pub(crate) fn ran(&mut self, number: u64) {
        self.refused_since = None;
        if number >= self.forwarded_before {
            self.forwarded.clear();
        }
    }

    /// Notes that the primary has refused a request as busy. Returns whether to begin a new round,
    /// which names only the writes that this node still knows of.
    pub(crate) fn refused(&mut self, context: &StepContext<'_>) -> bool {
        if context.has_passed(
            FORWARDED_WAIT,
            *self.refused_since.get_or_insert(context.awake),
        ) {
            self.forwarded.clear();
        }
        !self.told.is_empty()
    }
}

/// Writes for which the requests from a number on wait.
struct Prerequisite {
    from: u64,
    wait: WriteWait,
}

/// The writes for which the primary waits, by asking node. A node has at most two waits: the first
/// takes no further writes, so it ends however many writes follow.
#[derive(Default)]
pub(crate) struct Prerequisites(BTreeMap<NodeId, Vec<Prerequisite>>);

impl Prerequisites {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the writes that the next requests of a node name.
    pub(crate) fn add(&mut self, now: Instant, node: NodeId, asked: &SentProposals) {
        if asked.after == 0 {
            self.0.remove(&node);
        }
        if asked.own_writes.is_empty() {
            return;
        }
        let waits = self.0.entry(node).or_default();
        if waits.len() < 2 {
            waits.push(Prerequisite {
                from: asked.after.saturating_add(1),
                wait: WriteWait::new(now, []),
            });
        }
        if let Some(last) = waits.last_mut() {
            last.wait.add(asked.own_writes.iter().cloned());
        }
    }

    /// Whether a node's request with this number may run.
    pub(crate) fn allow(&self, node: NodeId, number: u64) -> bool {
        let first = self.0.get(&node).and_then(|waits| waits.first());
        first.is_none_or(|first| number < first.from)
    }

    /// Forgets the writes that have come, and fetches late ones. Returns whether a wait has ended.
    pub(crate) fn go_on(&mut self, context: &mut StepContext<'_>) -> bool {
        let (view, mut has_ended) = (context.view, false);
        self.0.retain(|asker, waits| {
            // The writes are in the region of the node that has named them.
            let mut sources = context.owners.reachable_owners.clone();
            sources.retain(|id| id != asker && !view.placement.are_apart(*id, *asker));
            sources.extend(view.reachable.get(asker));
            waits.retain_mut(|Prerequisite { wait, .. }| {
                // The later requests of a near node stay behind its own deletion of a range.
                let is_near = !view.is_far(*asker) && !context.is_guest(context.me);
                let is_over = wait.is_over(&|id, dots| {
                    context.lacks(id, dots) && !(is_near && context.replica.has_received(id, dots))
                });
                context.fetch_late(wait, FETCH_AFTER, &sources);
                has_ended |= is_over;
                !is_over
            });
            !waits.is_empty()
        });
        has_ended
    }
}
