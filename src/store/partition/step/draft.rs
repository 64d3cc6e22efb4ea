//! Drafts: private copies of a partition, whose writes take effect later or never.
//!
//! A draft is a partition of its own above a snapshot, so every request runs on it unchanged. Its
//! dots never leave it: the original repeats the draft's writes under dots of its own (R21).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::ActorId;

use crate::engine::{Loaded, Overlay};
use crate::exchange::Push;
use crate::partition::Drafted;
use crate::{Partition, StoreError, Write};

/// About how many bytes a push takes besides its row's name and value.
const PUSH_BYTES: usize = 256;

impl Partition {
    /// A draft of the partition as it is now, under a fresh `actor`. There is one draft at a time,
    /// and none while the partition [is arriving](Self::is_arriving).
    pub fn draft(&mut self, actor: ActorId) -> Result<Self, StoreError> {
        self.check_readable()?;
        let snapshot = Arc::new(Overlay::above(self.engine.clone()));
        self.snapshot = Arc::downgrade(&snapshot);
        let loaded = Loaded {
            clock: self.clock.clone(),
            summary: self.unchanged().summary,
            ..Loaded::default()
        };
        let mut draft = Self::of(self.id, actor, snapshot.clone(), self.options, loaded)?;
        draft.hlc = self.hlc.clone();
        draft.table.learn_ends(&self.table);
        draft.drafted = Some(Drafted {
            adopter: self.actor,
            snapshot,
            writes: Vec::new(),
            bytes: 0,
        });
        Ok(draft)
    }

    /// Whether a draft of this partition exists.
    pub fn has_draft(&self) -> bool {
        self.snapshot.strong_count() > 0
    }

    /// Writes to a draft, and notes the writes for the original.
    pub fn write_draft(
        &mut self,
        writes: Vec<(Bytes, Write)>,
        wall_ms: u64,
    ) -> Result<Vec<Push>, StoreError> {
        let pushes = self.write_all(writes.iter().cloned(), wall_ms)?;
        if let Some(drafted) = self.drafted.as_mut().filter(|_| !pushes.is_empty()) {
            let bytes = |(row, write): &(Bytes, Write)| PUSH_BYTES + row.len() + write.bytes();
            drafted.bytes += writes.iter().map(bytes).sum::<usize>();
            drafted.writes.extend(writes);
        }
        Ok(pushes)
    }

    /// The number of writes to this draft, and about how many bytes they take in a message.
    pub fn drafted_size(&self) -> (usize, usize) {
        let drafted = self.drafted.as_ref();
        drafted.map_or((0, 0), |drafted| (drafted.writes.len(), drafted.bytes))
    }

    /// Whether `draft` has shown one state of this partition all the time.
    pub fn backs(&self, draft: &Self) -> bool {
        draft
            .drafted
            .as_ref()
            .is_some_and(|Drafted { snapshot, .. }| {
                self.snapshot.as_ptr() == Arc::as_ptr(snapshot) && !snapshot.is_spoiled()
            })
    }

    /// Whether this draft has written a row that was also written in the original meanwhile.
    pub fn is_overtaken(&self) -> bool {
        self.drafted.as_ref().is_some_and(|drafted| {
            let rows = drafted.writes.iter().map(|(row, _)| row);
            drafted.snapshot.has_changed_below(rows)
        })
    }

    /// Repeats the writes of `draft`, in as few steps as possible.
    pub fn adopt(&mut self, mut draft: Self, wall_ms: u64) -> Result<Vec<Push>, StoreError> {
        let writes = draft.drafted.take().map(|drafted| drafted.writes);
        drop(draft);
        let (mut pushes, mut step, mut rows) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (row, write) in writes.unwrap_or_default() {
            // A step writes each row once.
            if rows.contains(&row) {
                pushes.extend(self.write_all(step.drain(..), wall_ms)?);
                rows.clear();
            }
            rows.insert(row.clone());
            step.push((row, write));
        }
        pushes.extend(self.write_all(step.into_iter(), wall_ms)?);
        Ok(pushes)
    }
}
