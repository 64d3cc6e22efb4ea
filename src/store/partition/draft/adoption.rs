//! Commits the drafts of a group of one to their originals.

use super::PartitionDraft;
use crate::error::StoreError;
use crate::exchange::Push;
use crate::partition::Partition;
use crate::partition::pushes::PushOrigin;

impl PartitionDraft {
    /// Commits the writes of each partition's draft: all of them or none, also after a crash. The
    /// partitions share an engine. Returns the pushes for the other replicas.
    pub fn adopt(
        drafted: Vec<(&mut Partition, Box<Self>)>,
        wall_ms: u64,
    ) -> Result<Vec<Push>, StoreError> {
        let (mut partitions, mut pushes) = (Vec::new(), Vec::new());
        for (partition, draft) in drafted {
            pushes.push(draft.into_pushes_for(partition)?);
            partitions.push(partition);
        }
        let borrowed = Vec::from_iter(pushes.iter().map(Vec::from_iter));
        let mut steps = Vec::from_iter(
            partitions
                .into_iter()
                .zip(borrowed.iter().map(Vec::as_slice)),
        );
        Partition::apply_to_all(&mut steps, PushOrigin::OwnDraft, wall_ms)?;
        Ok(pushes.into_iter().flatten().collect())
    }

    /// The pushes of the draft. Its writes are repeated only if `original` has used their dots or
    /// changed their rows meanwhile.
    fn into_pushes_for(
        mut self: Box<Self>,
        original: &mut Partition,
    ) -> Result<Vec<Push>, StoreError> {
        let Some(terms) = self.copy.draft.filter(|_| !self.pushes.is_empty()) else {
            return Ok(Vec::new());
        };
        original.earlier.has_sums |= self.copy.earlier.has_sums;
        if self.begun_after == original.clock().base(original.actor())
            && terms.is_of_only_copy == original.is_only_copy()
            && !self.is_overtaken(|_| false)
        {
            return Ok(self.take_pushes());
        }
        Self::of(original, terms.salt)?.repeat(self)
    }
}
