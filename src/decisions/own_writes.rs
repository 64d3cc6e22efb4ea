//! A decision sees the earlier writes of its client's region (R47).
//!
//! With regions, a plain write does not wait for a far primary. So requests name the last writes that
//! their node has of its region or has forwarded, and the primary runs them when it has those.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::{ActorId, Dot, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_store::InjectedFault;

use super::context::StepContext;
use netdb_replication::SentProposals;

/// A write of another owner may have been lost with that owner's disk. It is given up when requests
/// have been refused for so long.
const FORWARDED_WAIT: Duration = Duration::from_secs(60);

/// After this time a push that has not arrived is taken for lost, and its write is fetched.
const FETCH_AFTER: Duration = Duration::from_millis(20);

/// The number of the last write of each actor.
type LastWrites = BTreeMap<(PartitionId, ActorId), u64>;

/// The writes of this node's clients.
#[derive(Default)]
pub(crate) struct OwnWrites {
    /// What the primary was told in this round.
    told: LastWrites,
    /// Those that other owners have made, until a request has run that came after them.
    forwarded: LastWrites,
    /// The number of the first such request.
    forwarded_before: u64,
    refused_since: Option<Instant>,
}

impl OwnWrites {
    pub(crate) fn begin_round(&mut self) {
        self.told.clear();
    }

    /// The writes that `primary` has not been told of, for requests up to the number `last`.
    pub(crate) fn untold(
        &mut self,
        context: &StepContext<'_>,
        primary: NodeId,
        last: u64,
    ) -> Vec<(PartitionId, Dot)> {
        let mut writes = Vec::new();
        if !context.view().has_regions() || context.breaks(InjectedFault::DecideWithoutOwnWrites) {
            return writes;
        }
        for id in context.scope().partitions(context.keyspace()) {
            for (actor, n) in context.replica().take_forwarded(id).iter() {
                raise(&mut self.forwarded, id, Dot { actor, n });
                self.forwarded_before = last;
            }
            if primary != context.me() {
                context.replica().with_copy(id, |copy, _| {
                    let view = context.view();
                    // A near primary holds a lease, and so has the writes of the others.
                    let is_named = |actor: &ActorId| {
                        *actor == copy.actor()
                            || view.is_far(primary)
                                && !view.may_be_group(actor.node)
                                && !view.is_far(actor.node)
                                && !copy.clock().is_closed(*actor)
                    };
                    let actors = copy.clock().entries().map(|(actor, _)| actor);
                    let last = |actor| Dot {
                        actor,
                        n: copy.clock().base(actor),
                    };
                    writes.extend(actors.filter(is_named).map(|actor| (id, last(actor))));
                });
            }
        }
        writes.extend(
            self.forwarded
                .iter()
                .map(|(&(id, actor), &n)| (id, Dot { actor, n })),
        );
        writes.retain(|(id, dot)| dot.n > 0 && raise(&mut self.told, *id, *dot));
        writes
    }

    /// The request with this number has run, so the log names the writes before it.
    pub(crate) fn ran(&mut self, number: u64) {
        self.refused_since = None;
        if number >= self.forwarded_before {
            self.forwarded.clear();
        }
    }

    /// A request has waited in vain. Returns whether to begin a round, which names only the writes that
    /// this node still knows of.
    pub(crate) fn refused(&mut self, context: &StepContext<'_>) -> bool {
        if context.has_passed(
            FORWARDED_WAIT,
            *self.refused_since.get_or_insert(context.awake()),
        ) {
            self.forwarded.clear();
        }
        !self.told.is_empty()
    }
}

/// Returns whether the write is later than the last one of its actor.
fn raise(writes: &mut LastWrites, id: PartitionId, dot: Dot) -> bool {
    let last = writes.entry((id, dot.actor)).or_default();
    std::mem::replace(last, dot.n.max(*last)) < dot.n
}

/// Writes for which the requests from a number on wait.
struct Prerequisite {
    from: u64,
    writes: LastWrites,
    fetch_at: Instant,
}

/// What the primary waits for. Each node has two entries at most: the first takes no further writes, so
/// its wait ends however many follow.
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
                writes: LastWrites::new(),
                fetch_at: now + FETCH_AFTER,
            });
        }
        if let Some(last) = waits.last_mut() {
            for (id, dot) in &asked.own_writes {
                raise(&mut last.writes, *id, *dot);
            }
        }
    }

    /// Whether a node's request with this number may run.
    pub(crate) fn allow(&self, node: NodeId, number: u64) -> bool {
        let first = self.0.get(&node).and_then(|waits| waits.first());
        first.is_none_or(|first| number < first.from)
    }

    /// Forgets the writes that have come, and fetches late ones. Returns whether a wait has ended.
    pub(crate) fn go_on(&mut self, context: &mut StepContext<'_>) -> bool {
        let mut has_ended = false;
        let of_each = self.0.iter_mut();
        for (asker, wait) in of_each.flat_map(|(id, waits)| waits.iter_mut().map(|of| (*id, of))) {
            wait.writes
                .retain(|(id, actor), n| context.lacks(*id, |own| own.base(*actor) >= *n));
            has_ended |= wait.writes.is_empty();
            if wait.fetch_at <= context.awake() {
                wait.fetch_at = context.awake() + context.beat();
                let mut late: BTreeMap<NodeId, Vec<PartitionId>> = BTreeMap::new();
                for (id, actor) in wait.writes.keys() {
                    let is_there = context.view().reachable.contains(&actor.node);
                    late.entry(if is_there { actor.node } else { asker })
                        .or_default()
                        .push(*id);
                }
                late.into_iter()
                    .for_each(|(writer, ids)| context.fetch(writer, ids));
            }
        }
        self.0.retain(|_, waits| {
            waits.retain(|wait| !wait.writes.is_empty());
            !waits.is_empty()
        });
        has_ended
    }
}
