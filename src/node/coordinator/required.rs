//! The writes that later requests of this node's clients must find, and where this node hears of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use netdb_core::clock::{Dot, DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Consistency, Effect, Ordered, Rank, Reply, ReplyTo, Request};

use super::Coordinator;
use crate::shard::task::{Task, conclude};

/// What a node without a copy knows of the writes of its region, for a far primary (R47).
#[derive(Default)]
struct KnownWrites {
    /// The writes that no request for a decision has named yet.
    unnamed: DotSet,
    /// When the last finished question about the region's writes was sent to an owner. `is_asking`
    /// says whether another is under way.
    as_of: Option<Instant>,
    is_asking: bool,
}

/// The [`KnownWrites`] of each partition.
#[derive(Clone)]
pub(super) struct RegionWrites(Arc<Ordered<BTreeMap<PartitionId, KnownWrites>>>);

impl RegionWrites {
    pub(super) fn new() -> Self {
        Self(Arc::new(Ordered::new(Rank::Detail, BTreeMap::new())))
    }

    fn change<T>(&self, id: PartitionId, work: impl FnOnce(&mut KnownWrites) -> T) -> T {
        work(self.0.lock().entry(id).or_default())
    }
}

impl Coordinator {
    /// Notes writes that `from` has made for a client, so that the client and the receivers of its
    /// messages find them. Within the region, leases ensure that for writes that `are_visible`.
    pub(crate) fn note_own_writes(
        &self,
        from: Option<NodeId>,
        are_visible: bool,
        writes: impl IntoIterator<Item = (PartitionId, Dot)>,
    ) {
        let has_regions = self.copies.current_view().has_regions();
        for (id, dot) in writes.into_iter().filter(|_| has_regions || !are_visible) {
            self.announcer.announce_writes_of(id);
            if are_visible || self.require(from, id, &DotSet::from_iter([dot]), true) {
                self.announcer.announce_write(id, dot);
            }
            if has_regions && Some(dot.actor.node) == from {
                self.region_writes
                    .change(id, |known| known.unnamed.join(&DotSet::up_to(dot)));
            }
        }
    }

    /// Makes later requests of this node's clients wait for `dots`, which `holder` has. Returns
    /// true unless the copy here serves and has them.
    pub(crate) fn require(
        &self,
        holder: Option<NodeId>,
        id: PartitionId,
        dots: &DotSet,
        are_own: bool,
    ) -> bool {
        let Some(mut shard) = self.copies.known(id).map(Ordered::lock) else {
            return false;
        };
        let has_them = shard.serves(&self.copies.current_view(), id)
            && (shard.partition(id)).is_some_and(|copy| copy.clock().covers(dots));
        if !has_them {
            shard.forwards.required().add(id, dots, holder, are_own);
        }
        !has_them
    }

    /// Takes the writes of this region that the next request for a decision is to name.
    pub(crate) fn take_region_writes(&self, id: PartitionId) -> Option<DotSet> {
        let unnamed = std::mem::take(&mut self.region_writes.0.lock().get_mut(&id)?.unnamed);
        (!unnamed.is_empty()).then_some(unnamed)
    }

    /// Whether a node without a copy has heard of all writes that its region had acknowledged when a
    /// request `arrived`. If not, it asks an owner, whose answer wakes the group.
    pub(super) fn knows_region(
        &self,
        call: &mut Call<'_>,
        id: PartitionId,
        arrived: Instant,
    ) -> bool {
        let (view, writes, asked) = (
            self.copies.view(),
            self.region_writes.clone(),
            call.now().mono,
        );
        let is_known = |known: &mut KnownWrites| known.as_of >= Some(arrived);
        if view.group(id).near().reachable_owners.is_empty() || writes.change(id, is_known) {
            return true;
        }
        if writes.change(id, |known| std::mem::replace(&mut known.is_asking, true)) {
            return false;
        }
        let region = view.clone();
        let mut client = Some(ReplyTo::Wait(Box::new(move |reply| {
            writes.change(id, |known| {
                // Without an answer the region has no majority, and so no guarantee.
                if let Reply::Progress(clock) = &reply {
                    known.unnamed.join(&region.made_in_region(clock, |_| true));
                }
                (known.as_of, known.is_asking) = (Some(asked), false);
            });
            Effect::Decide
        })));
        let client = &mut || client.take();
        let task = &mut Task::new(call.again(), id, Consistency::default(), &view, client);
        let request = Request::Progress {
            partition: id,
            on_disk: false,
        };
        let outcome = self.begin(&mut self.copies.shard_of(id).lock(), task, request);
        conclude(task, outcome);
        false
    }
}
