//! The primary's drafts of its partitions: its copies, with the decisions that are not committed.
//! Nothing else sees these decisions.
//!
//! The dots of these decisions belong to actors that the primary chooses at random for its term.
//! A log keeps a prefix of each term, so a discarded entry leaves no gap, and no dot is issued
//! twice whatever a disk loses.

use std::collections::BTreeMap;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::PartitionId;
use netdb_replication::{Referee, WritePolicy};
use netdb_store::exchange::Push;
use netdb_store::{Partition, PartitionDraft, StoreError};

use crate::context::StepContext;

/// A draft keeps all its writes in memory. After so many bytes it is rebuilt from the copy, which
/// has most of those writes by then.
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
pub(crate) enum NoDraft {
    /// The copy is incomplete, is installing a large full sync, or is removing a range.
    NotNow,
    Store(StoreError),
    /// The copy has lost decisions of this term.
    Lost,
}

/// The primary's drafts, and the dots that it has issued in this term.
#[derive(Default)]
pub(crate) struct DraftsAhead {
    /// The actor from which those of the partitions are [numbered](ActorId::numbered).
    term_actor: ActorId,
    /// The drafts that no turn is using.
    drafts: BTreeMap<PartitionId, Box<PartitionDraft>>,
    issued: BTreeMap<PartitionId, Issued>,
}

impl DraftsAhead {
    pub(crate) fn new(context: &StepContext<'_>, group: NodeId) -> Self {
        Self {
            term_actor: ActorId {
                node: group,
                incarnation: context.random(),
            },
            ..Self::default()
        }
    }

    /// Whether this term's writes to a partition are of this actor.
    pub(crate) fn writes_as(&self, id: PartitionId, actor: ActorId) -> bool {
        self.issued.get(&id).is_some_and(|of| of.actor == actor)
    }

    /// Takes a draft that has all plain writes which have arrived, and the `pending` ones. `begin` runs
    /// under the same lock, so no write arrives between the two.
    pub(crate) fn take<'a>(
        &mut self,
        context: &StepContext<'_>,
        id: PartitionId,
        pending: impl Iterator<Item = &'a Push>,
        begin: impl FnOnce(&Partition, &mut Referee),
    ) -> Result<(Box<PartitionDraft>, WritePolicy), NoDraft> {
        if !context.scope.has(id) {
            return Err(NoDraft::NotNow);
        }
        let (kept, salt) = (self.drafts.remove(&id), context.random());
        let taken = context.replica.with_referee(id, |copy, referee, policy| {
            if !context.allows_draft(copy) {
                return Err(NoDraft::NotNow);
            }
            begin(copy, referee);
            let kept = kept.filter(|draft| draft.is_backed_by(copy) && draft.is_up_to_date());
            let is_new = kept.is_none();
            Ok((
                kept.map_or_else(|| PartitionDraft::of(copy, salt), Ok)
                    .map_err(NoDraft::Store)?,
                policy,
                is_new,
            ))
        });
        let (mut draft, policy, is_new) = taken.ok_or(NoDraft::NotNow)??;
        // A group of one writes as the node itself, and nothing is ahead of its copies.
        if !is_new || context.is_alone() {
            return Ok((draft, policy));
        }
        let issued = self.issued.entry(id).or_insert_with(|| Issued {
            actor: self.term_actor.numbered(id.0),
            last: (0, 0),
            bytes: 0,
        });
        let has_all = draft.copy().clock().base(issued.actor) >= issued.last.0;
        let pending = (!has_all).then_some(pending).into_iter().flatten();
        let pending = Vec::from_iter(pending.filter(|push| push.partition == id));
        (draft.go_ahead(issued.actor, &pending, context.now.wall_ms)).map_err(NoDraft::Store)?;
        issued.bytes = 0;
        let is_whole = draft.copy().clock().base(issued.actor) == issued.last.0;
        is_whole.then_some((draft, policy)).ok_or(NoDraft::Lost)
    }

    /// Takes a draft back, whose `pushes` become part of the entry with this index.
    pub(crate) fn keep(&mut self, draft: Box<PartitionDraft>, pushes: &[Push], index: u64) {
        self.note_written(draft.copy().id(), pushes, index);
        let issued = self.issued.get(&draft.copy().id());
        if issued.is_some_and(|issued| issued.bytes < DRAFTED_BYTES_MAX) {
            self.drafts.insert(draft.copy().id(), draft);
        }
    }

    /// These writes to the draft of a partition become part of the entry with this index.
    pub(crate) fn note_written(&mut self, id: PartitionId, pushes: &[Push], index: u64) {
        if let Some((issued, last)) = self.issued.get_mut(&id).zip(pushes.last()) {
            let bytes =
                |push: &Push| size_of::<Push>() + push.key.len() + push.versions.value_bytes();
            issued.last = (last.dot.n, index);
            issued.bytes += pushes.iter().map(bytes).sum::<usize>();
        }
    }

    /// Drops the drafts that are not ahead once the entries up to `index` are applied. While a
    /// draft exists, each write to its copy must keep the old rows.
    pub(crate) fn drop_up_to(&mut self, index: u64) {
        let is_ahead = |id: &PartitionId| self.issued.get(id).is_some_and(|of| of.last.1 > index);
        self.drafts.retain(|id, _| is_ahead(id));
    }
}
