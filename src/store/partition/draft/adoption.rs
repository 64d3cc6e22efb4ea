//! Commits the writes of drafts to several partitions atomically: writes that a Raft group has
//! decided, or writes of the partitions' own drafts.

use netdb_core::placement::PartitionId;

use crate::error::{Refusal, StoreError};
use crate::exchange::Push;
use crate::partition::pushes::PushOrigin;
use crate::partition::{Applied, ApplyError, Partition};

impl Partition {
    /// Applies the pushes of decisions to partitions that share an engine: all pushes or none, also
    /// after a crash. The pushes come from drafts that are ahead, so those drafts stay up to date.
    /// Returns the refusals.
    pub fn apply_decided(
        partitions: &mut [(&mut Self, &[&Push])],
        wall_ms: u64,
    ) -> Result<Vec<(PartitionId, Refusal)>, StoreError> {
        Self::apply_to_all(partitions, PushOrigin::Group, wall_ms)
    }

    fn apply_to_all(
        partitions: &mut [(&mut Self, &[&Push])],
        origin: PushOrigin,
        wall_ms: u64,
    ) -> Result<Vec<(PartitionId, Refusal)>, StoreError> {
        let (mut batches, mut steps) = (Vec::with_capacity(partitions.len()), Vec::new());
        let mut refusals = Vec::new();
        for (partition, pushes) in partitions {
            let mut note = |applied| {
                if let Applied::Refused(refusal) = applied {
                    refusals.push((partition.id, refusal));
                }
            };
            match partition.prepare(pushes, origin, &mut note) {
                Ok(Some((mut batch, taken))) => {
                    partition.announce(&mut batch, origin != PushOrigin::Group)?;
                    batches.push(batch);
                    steps.push((partition, taken));
                }
                Ok(None) => {}
                Err(ApplyError::Refused(refusal)) => note(Applied::Refused(refusal)),
                Err(ApplyError::Store(error)) => return Err(error),
            }
        }
        // The draft has validated its writes, so only the limits of a clock that has grown since
        // can refuse them.
        if origin == PushOrigin::OwnDraft && !refusals.is_empty() {
            return Err(StoreError::ClockFull);
        }
        if let Some(Err(error)) = steps
            .first()
            .map(|(first, _)| first.engine.commit_all(&batches))
        {
            steps
                .iter_mut()
                .for_each(|(partition, _)| partition.committer.poison());
            return Err(error.into());
        }
        for ((partition, taken), batch) in steps.into_iter().zip(&mut batches) {
            partition.install(batch);
            partition.note_taken(taken, wall_ms);
        }
        Ok(refusals)
    }

    /// Commits the writes of each partition's draft: all of them or none, also after a crash. The
    /// partitions share an engine. Returns the pushes for the other replicas.
    pub fn adopt(
        drafted: Vec<(&mut Self, Box<Self>)>,
        wall_ms: u64,
    ) -> Result<Vec<Push>, StoreError> {
        let (mut partitions, mut pushes) = (Vec::new(), Vec::new());
        for (partition, draft) in drafted {
            pushes.push(partition.pushes_of(draft)?);
            partitions.push(partition);
        }
        let borrowed = Vec::from_iter(pushes.iter().map(Vec::from_iter));
        let mut steps = Vec::from_iter(
            partitions
                .into_iter()
                .zip(borrowed.iter().map(Vec::as_slice)),
        );
        Self::apply_to_all(&mut steps, PushOrigin::OwnDraft, wall_ms)?;
        Ok(pushes.into_iter().flatten().collect())
    }

    /// The pushes of a draft. Its writes are repeated only if this partition has used their dots or
    /// changed their rows meanwhile.
    fn pushes_of(&mut self, mut draft: Box<Self>) -> Result<Vec<Push>, StoreError> {
        let Some(drafted) = draft.drafted.as_ref().filter(|of| !of.pushes.is_empty()) else {
            return Ok(Vec::new());
        };
        self.earlier.has_sums |= draft.earlier.has_sums;
        if drafted.begun_after == self.clock.base(self.actor)
            && drafted.is_of_only_copy == self.is_only_copy()
            && !draft.is_overtaken()
        {
            return Ok(draft.take_drafted());
        }
        self.draft(drafted.salt)?.repeat(draft)
    }
}
