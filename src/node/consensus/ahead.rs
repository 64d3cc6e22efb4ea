//! The primary's drafts of its partitions: its copies, with the decisions that are not committed.
//! Nothing else sees these decisions.
//!
//! Their dots are of an actor that the primary draws for its term. What a log keeps of a term is a
//! prefix, so a discarded entry leaves no gap, and no dot is issued twice whatever a disk forgets.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::PartitionId;
use netdb_store::exchange::Push;
use netdb_store::{Partition, StoreError};
use rand::Rng;

use super::scene::Scene;
use crate::data::new_actor;
use crate::shard::{Shard, WriteMode};

/// A draft keeps all that was written to it. After so many bytes it is made anew, from a copy that
/// has most of that by then.
const DRAFTED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The group's writes to one partition in this term.
struct Issued {
    actor: ActorId,
    /// The number of the last dot, and the index of its entry.
    last: (u64, u64),
    /// About how many bytes were written to the present draft.
    bytes: usize,
}

/// Why there is no draft.
pub(super) enum NoDraft {
    /// The copy is incomplete, or a large copy or range is being worked off.
    NotNow,
    Store(StoreError),
    /// The copy has lost decisions of this term.
    Lost,
}

/// The drafts.
pub(super) struct DraftsAhead {
    group: NodeId,
    /// Has the drafts that no turn is using.
    pub(super) shard: Shard,
    issued: BTreeMap<PartitionId, Issued>,
}

impl DraftsAhead {
    pub(super) fn new(group: NodeId) -> Self {
        let mut shard = Shard::new([], Duration::ZERO, 0);
        shard.mode = WriteMode::Draft;
        Self {
            group,
            shard,
            issued: BTreeMap::new(),
        }
    }

    /// Whether this term's writes to a partition are of this actor.
    pub(super) fn writes_as(&self, id: PartitionId, actor: ActorId) -> bool {
        self.issued.get(&id).is_some_and(|of| of.actor == actor)
    }

    /// Takes a draft that has all plain writes which have arrived, and the `pending` ones.
    pub(super) fn take<'a>(
        &mut self,
        scene: &Scene<'_>,
        id: PartitionId,
        pending: impl Iterator<Item = &'a Push>,
    ) -> Result<Box<Partition>, NoDraft> {
        if !scene.scope.has(id) {
            return Err(NoDraft::NotNow);
        }
        if scene.is_alone {
            let salt = scene.data.rng.lock().next_u64();
            let mut shard = scene.data.shards.of(id).lock();
            self.shard.policy = shard.policy;
            let copy = shard
                .partitions
                .get_mut(&id)
                .filter(|copy| scene.allows_draft(copy));
            return copy
                .ok_or(NoDraft::NotNow)?
                .draft(salt)
                .map_err(NoDraft::Store);
        }
        let issued = self.issued.entry(id).or_insert_with(|| Issued {
            actor: new_actor(self.group, &mut scene.data.rng.lock()),
            last: (0, 0),
            bytes: 0,
        });
        let draft = self.shard.partitions.remove(&id);
        let mut shard = scene.data.shards.of(id).lock();
        self.shard.policy = shard.policy;
        let copy = shard.partitions.get_mut(&id);
        let copy = copy.filter(|copy| copy.allows_draft());
        let copy = copy.ok_or(NoDraft::NotNow)?;
        let is_good = |draft: &Partition| copy.backs(draft) && draft.is_up_to_date();
        if let Some(draft) = draft.filter(|draft| is_good(draft)) {
            return Ok(draft);
        }
        let salt = scene.data.rng.lock().next_u64();
        let mut draft = copy.draft(salt).map_err(NoDraft::Store)?;
        let has_all = copy.clock().base(issued.actor) >= issued.last.0;
        drop(shard);
        let pending = (!has_all).then_some(pending).into_iter().flatten();
        let pending = Vec::from_iter(pending.filter(|push| push.partition == id));
        (draft.go_ahead(issued.actor, &pending, scene.call.now().wall_ms))
            .map_err(NoDraft::Store)?;
        issued.bytes = 0;
        match draft.clock().base(issued.actor) == issued.last.0 {
            true => Ok(draft),
            false => Err(NoDraft::Lost),
        }
    }

    /// Takes a draft back, whose `pushes` become part of the entry with this index.
    pub(super) fn keep(&mut self, draft: Box<Partition>, pushes: &[Push], index: u64) {
        let Some(issued) = self.issued.get_mut(&draft.id()) else {
            return;
        };
        if let Some(last) = pushes.last() {
            issued.last = (last.dot.n, index);
        }
        let bytes = |push: &Push| size_of::<Push>() + push.key.len() + push.versions.value_bytes();
        issued.bytes += pushes.iter().map(bytes).sum::<usize>();
        if issued.bytes < DRAFTED_BYTES_MAX {
            self.shard.partitions.insert(draft.id(), draft);
        }
    }

    /// Drops the drafts that are not ahead once the entries up to `index` are applied. Each write to
    /// a copy would have to keep the old rows for them.
    pub(super) fn drop_up_to(&mut self, index: u64) {
        let is_ahead = |id: &PartitionId| self.issued.get(id).is_some_and(|of| of.last.1 > index);
        self.shard.partitions.retain(|id, _| is_ahead(id));
    }
}
