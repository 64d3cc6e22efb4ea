//! Checkpoints: the changed records go to the tables, each once, and their journal is removed.
//!
//! All records get the sequence number of their journal, and the tables get no batch of the next
//! journal. A replay relies on both: in each keyspace it skips the frames up to the highest number in
//! the tables.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

use lsm_tree::{InternalValue, SeqNo, ValueType};
use netdb_store::Index;
use netdb_store::engine::EngineError;

use super::merging::GarbagePart;
use super::{POLL, QueueState, WriteQueue};
use crate::journal::file::JournalFile;
use crate::journal::{adopt_next, discard_journals};
use crate::places::index_of;
use crate::tables::TableTree;
use crate::view::DatabaseView;
use crate::writes::changes::SharedLayer;
use crate::writes::layer::PlaceChange;

/// What a checkpoint is writing.
pub(super) struct FrozenChanges {
    /// The frozen layers, each with the number of its keyspace.
    layers: Vec<(u8, SharedLayer)>,
    seqno: SeqNo,
    /// The first journal with later changes.
    next_journal: u64,
}

impl WriteQueue {
    /// Makes a checkpoint of all that is committed now, and then the merges that leave less garbage than
    /// `part`. Does not wait for either.
    pub(crate) fn checkpoint_and_merge(self: &Arc<Self>, part: Option<GarbagePart>) {
        let mut state = self.state.lock();
        (state.wants_checkpoint, state.wanted_part) = (true, state.wanted_part.max(part));
        self.begin_checkpoint(&mut state);
    }

    /// Begins a checkpoint on a thread of its own, unless one is under way.
    pub(super) fn begin_checkpoint(self: &Arc<Self>, state: &mut QueueState) {
        if state.is_closing
            || self.look_failed().is_err()
            || self.is_checkpointing.swap(true, Ordering::AcqRel)
        {
            return;
        }
        state.wants_checkpoint = false;
        let (queue, part) = (self.clone(), state.wanted_part.take());
        let thread = thread::Builder::new().name("netdb-checkpoint".to_owned());
        let spawned = thread.spawn(move || {
            let mut running = RunningCheckpoint(&queue, false);
            running.1 = queue.held.with(|view| queue.checkpoint(view, part)).is_ok();
        });
        if spawned.is_err() {
            self.has_failed.store(true, Ordering::Release);
            self.is_checkpointing.store(false, Ordering::Release);
        }
    }

    fn checkpoint(
        self: &Arc<Self>,
        view: &DatabaseView,
        part: Option<GarbagePart>,
    ) -> Result<(), EngineError> {
        let frozen = self.freeze(view)?;
        // The keyspaces are written in parallel, because the tables of each take seven fsyncs.
        thread::scope(|scope| {
            let frozen = &frozen;
            let writers = view.keyspaces.all().map(|tree| {
                let thread = thread::Builder::new().name("netdb-checkpoint".to_owned());
                thread.spawn_scoped(scope, move || frozen.write(view, tree))
            });
            writers.into_iter().try_for_each(|writer| {
                let writer = writer.map_err(|error| self.cannot(error))?;
                writer.join().unwrap_or(Err(EngineError::Failed))
            })
        })?;
        self.end_checkpoint(view, frozen, part)
    }

    /// The first step of a checkpoint: freezes the changes and begins the next journal. Then waits
    /// while the merges are behind.
    pub(super) fn freeze(&self, view: &DatabaseView) -> Result<FrozenChanges, EngineError> {
        let frozen = self.begin_next_journal(view)?;
        while self.outruns_merges(view)? {
            self.look_failed()?;
            thread::sleep(POLL);
        }
        Ok(frozen)
    }

    /// The last step, after all keyspaces have their tables: removes the journal.
    pub(super) fn end_checkpoint(
        self: &Arc<Self>,
        view: &DatabaseView,
        frozen: FrozenChanges,
        part: Option<GarbagePart>,
    ) -> Result<(), EngineError> {
        view.changes.drop_frozen();
        drop(frozen.layers);
        self.state.lock().frozen_bytes = 0;
        discard_journals(&self.dir, frozen.next_journal).map_err(|error| self.cannot(error))?;
        self.begin_merges(part);
        Ok(())
    }

    /// Ends the journal after the last batch, and returns the changes up to there. Commits go on in the
    /// next journal at once. Only a sync waits until that journal would be found after a loss of power.
    fn begin_next_journal(&self, view: &DatabaseView) -> Result<FrozenChanges, EngineError> {
        let (number, seqno) = self.journal.lock().numbers();
        let next_journal = number + 1;
        let next = JournalFile::next(&self.dir, next_journal, seqno + 1);
        let next = next.map_err(|error| self.cannot(error))?;
        let mut forced = self.forced.lock();
        let mut state = self.state.lock();
        let (layers, last) = (view.changes.freeze(), state.number);
        state.last_of_journal = Some(last);
        self.progress.notify_all();
        while state.is_waiting(last) && self.look_failed().is_ok() {
            self.progress.wait(&mut state);
        }
        state.last_of_journal = None;
        self.progress.notify_all();
        let mut journal = self.journal.lock();
        self.look_failed()?;
        journal.end().map_err(|error| self.cannot(error))?;
        let ended = std::mem::replace(&mut *forced, next.file());
        *journal = next;
        state.frozen_bytes = std::mem::take(&mut state.journaled_bytes);
        self.is_journal_long.store(false, Ordering::Release);
        drop((journal, state));
        self.sync(&ended)?;
        adopt_next(&self.dir, next_journal).map_err(|error| self.cannot(error))?;
        Ok(FrozenChanges {
            layers,
            seqno,
            next_journal,
        })
    }
}

impl FrozenChanges {
    /// The second step of a checkpoint: writes the tables of one keyspace.
    pub(super) fn write(&self, view: &DatabaseView, tree: &TableTree) -> Result<(), EngineError> {
        let own = self.layers.iter().filter(|(id, _)| *id == tree.id());
        let mut records = own
            .flat_map(|(_, layer)| records_of(view, tree, layer, self.seqno))
            .peekable();
        match records.peek() {
            Some(_) => tree.add(records),
            None => Ok(()),
        }
    }
}

/// The sorted changes of a layer, without tombstones for records that never reached the tables. For
/// a row, a lookup in the tables shows that. An index entry without a value is only added where
/// none exists, so it is not in the tables if its first change added it.
fn records_of(
    view: &DatabaseView,
    tree: &TableTree,
    layer: &SharedLayer,
    seqno: SeqNo,
) -> impl Iterator<Item = lsm_tree::Result<InternalValue>> {
    let is_absent = move |place: &[u8]| match tree.id() {
        id if id == view.keyspaces.rows.id() => {
            // Each lookup takes the list anew, because a merge waits for the readers of old lists.
            tree.tables()
                .get(place)
                .is_ok_and(|record| record.is_none())
        }
        id => {
            id == view.keyspaces.indexes.id()
                && index_of(place).is_ok_and(|(index, _)| index != Index::Order)
        }
    };
    let stored = move |change: PlaceChange<'_>, began_with_record: bool| {
        let place = change.place;
        match change.sealed() {
            Some(record) => Some(InternalValue::from_components(
                place,
                record,
                seqno,
                ValueType::Value,
            )),
            None if began_with_record && is_absent(place) => None,
            None => Some(InternalValue::new_tombstone(place, seqno)),
        }
    };
    // A clone of the layer shares its bytes, and lets readers go on while the changes are sorted.
    let mut layer = layer.lock().clone();
    let failure = layer.write_blocks().err();
    let failure = failure.map(|error| Err(std::io::Error::other(error).into()));
    failure.into_iter().chain(layer.into_latest(stored).map(Ok))
}

/// The guard of a checkpoint's thread, with a flag that the checkpoint succeeded. `lsm-tree` panics at
/// some damage, so the guard wakes all waiters however the thread ends.
struct RunningCheckpoint<'a>(&'a Arc<WriteQueue>, bool);

impl Drop for RunningCheckpoint<'_> {
    fn drop(&mut self) {
        let Self(queue, is_done) = *self;
        let mut state = queue.state.lock();
        if !is_done {
            queue.has_failed.store(true, Ordering::Release);
        }
        queue.is_checkpointing.store(false, Ordering::Release);
        if state.wants_checkpoint {
            queue.begin_checkpoint(&mut state);
        }
        queue.progress.notify_all();
    }
}
