//! Prepares the commits of a partition, and notifies its draft, its read snapshots and its change listeners.

use std::sync::{Arc, Weak};

use netdb_core::placement::PartitionId;

use crate::engine::{Batch, Overlay};
use crate::{Changes, StoreError};

#[derive(Default)]
pub(crate) struct Committer {
    changes: Arc<Changes>,
    /// The snapshot below a draft of the partition, while there is one.
    snapshot: Weak<Overlay>,
    /// The overlays of the read snapshots. A snapshot that has ended leaves a dead entry.
    readers: Vec<Weak<Overlay>>,
    is_staging: bool,
    /// A commit has failed: see [`StoreError::Poisoned`].
    is_poisoned: bool,
}

/// The next incarnation of the partition preserves nothing for the readers of this one.
impl Drop for Committer {
    fn drop(&mut self) {
        self.poison();
    }
}

impl Committer {
    pub(crate) fn changes(&self) -> &Arc<Changes> {
        &self.changes
    }

    pub(crate) fn tell(&mut self, changes: Arc<Changes>) {
        self.changes = changes;
    }

    pub(crate) fn stage(&mut self, is_staging: bool) {
        self.is_staging = is_staging;
    }

    /// Refuses all batches from now on, and spoils the read snapshots.
    pub(crate) fn poison(&mut self) {
        self.is_poisoned = true;
        for overlay in self.readers.drain(..).filter_map(|one| one.upgrade()) {
            overlay.spoil();
        }
    }

    pub(crate) fn check(&self, id: PartitionId) -> Result<(), StoreError> {
        if self.is_poisoned {
            Err(StoreError::Poisoned(id))
        } else {
            Ok(())
        }
    }

    /// Invalidates the current draft, if there is one: its lookups fail from now on.
    pub(crate) fn end_draft(&self) {
        if let Some(snapshot) = self.snapshot.upgrade() {
            snapshot.spoil();
        }
    }

    /// Preserves old records for a new draft from now on. An earlier draft is invalidated, because
    /// it would fill the shared cache with outdated rows.
    pub(crate) fn preserve_for(&mut self, snapshot: &Arc<Overlay>) {
        self.end_draft();
        self.snapshot = Arc::downgrade(snapshot);
    }

    /// Preserves old records for one more read snapshot from now on.
    pub(crate) fn add_reader(&mut self, overlay: &Arc<Overlay>) {
        self.readers.retain(|one| one.strong_count() > 0);
        self.readers.push(Arc::downgrade(overlay));
    }

    /// The snapshot below the current draft, if there is one.
    pub(crate) fn snapshot(&self) -> Option<Arc<Overlay>> {
        self.snapshot.upgrade()
    }

    pub(crate) fn has_draft(&self) -> bool {
        self.snapshot.strong_count() > 0
    }

    pub(crate) fn has_preserved(&self, snapshot: &Arc<Overlay>) -> bool {
        self.snapshot.as_ptr() == Arc::as_ptr(snapshot) && !snapshot.is_spoiled()
    }

    /// Marks a batch that is about to be committed, lets overlays `preserve` what it changes, and tells
    /// the listeners. The last argument of `preserve` says whether to note the rows as changed.
    pub(crate) fn announce(
        &mut self,
        batch: &mut Batch,
        is_plain: bool,
        preserve: impl Fn(&Overlay, &Batch, bool),
    ) -> Result<(), StoreError> {
        self.check(batch.partition)?;
        batch.is_staged = self.is_staging;
        if let Some(snapshot) = self.snapshot.upgrade() {
            preserve(&snapshot, batch, is_plain);
        }
        self.readers.retain(|one| one.strong_count() > 0);
        for overlay in self.readers.iter().filter_map(Weak::upgrade) {
            preserve(&overlay, batch, false);
        }
        self.changes.note_commit(batch.partition);
        if is_plain {
            self.changes.note_written(batch.partition);
        }
        self.changes.note_rows(&batch.rows);
        self.changes
            .rows(batch.rows.iter().map(|(row, _)| row.as_ref()));
        Ok(())
    }
}
