//! Checkpoints: the changed records go to the tables, each once, and their journal is removed.
//!
//! A record keeps the sequence number of its batch, and the tables get no batch of the next journal.
//! The replay of a journal relies on both: in each keyspace it skips the batches up to the highest
//! number in the tables.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

use fjall::{AbstractTree, Keyspace};
use lsm_tree::{InternalValue, ValueType};
use netdb_store::Index;
use netdb_store::engine::EngineError;

use super::{POLL, QueueState, WriteQueue};
use crate::failure::engine_error;
use crate::places::index_of;
use crate::view::DatabaseView;
use crate::writes::changes::SharedLayer;
use crate::writes::journal_file::discard_journals;
use crate::writes::layer::PlaceChange;

/// The most runs of tables of a keyspace that wait to be merged before a checkpoint waits for that.
/// Every read looks into each of them.
const UNMERGED_MAX: usize = 24;

/// A place that never has a record: no partition has this number.
const NOWHERE: [u8; 2] = [0xFF; 2];

/// What a checkpoint is writing.
pub(super) struct FrozenChanges {
    /// Each with its keyspace.
    layers: Vec<(u64, SharedLayer)>,
    /// The first journal with later changes.
    next_journal: u64,
    /// How many of the keyspaces have their tables.
    written: usize,
}

impl WriteQueue {
    /// Begins a checkpoint on a thread of its own, unless one is under way.
    pub(super) fn begin_checkpoint(self: &Arc<Self>, state: &QueueState) {
        if state.is_closing || self.is_checkpointing.swap(true, Ordering::AcqRel) {
            return;
        }
        let queue = self.clone();
        let thread = thread::Builder::new().name("netdb-checkpoint".to_owned());
        let spawned = thread.spawn(move || {
            let mut running = RunningCheckpoint(&queue, false);
            running.1 = queue.held.with(|view| queue.checkpoint(view)).is_ok();
        });
        if spawned.is_err() {
            self.has_failed.store(true, Ordering::Release);
            self.is_checkpointing.store(false, Ordering::Release);
        }
    }

    fn checkpoint(&self, view: &DatabaseView) -> Result<(), EngineError> {
        let mut left = Some(self.freeze(view)?);
        while let Some(frozen) = left {
            left = self.write_some(view, frozen)?;
        }
        Ok(())
    }

    /// The first step of a checkpoint.
    pub(super) fn freeze(&self, view: &DatabaseView) -> Result<FrozenChanges, EngineError> {
        // Batches wait for the second fsync, which this one makes short.
        self.force()?;
        let (layers, next_journal) = self.begin_next_journal(view)?;
        // A buffer may have what the opening has replayed, which is older.
        for keyspace in view.keyspaces.all() {
            keyspace.rotate_memtable().map_err(engine_error)?;
        }
        self.await_keyspaces(view, |keyspace| {
            keyspace.sealed_memtable_count() == 0 && keyspace.tree.l0_run_count() <= UNMERGED_MAX
        })?;
        self.retired.flushing();
        Ok(FrozenChanges {
            layers,
            next_journal,
            written: 0,
        })
    }

    /// A further step: writes the tables of one keyspace, or in the end removes the journal. Returns what
    /// is left.
    pub(super) fn write_some(
        &self,
        view: &DatabaseView,
        mut frozen: FrozenChanges,
    ) -> Result<Option<FrozenChanges>, EngineError> {
        let Some(&keyspace) = view.keyspaces.all().get(frozen.written) else {
            view.changes.drop_frozen();
            self.state.lock().frozen_bytes = 0;
            discard_journals(&self.dir, self.first_journal, frozen.next_journal)
                .map_err(|error| self.cannot(error))?;
            self.retired.free();
            return Ok(None);
        };
        if self.state.lock().is_closing {
            return Err(EngineError::Closed);
        }
        let own = frozen.layers.iter().filter(|(id, _)| *id == keyspace.id());
        let mut records = own
            .flat_map(|(_, layer)| records_of(view, keyspace, layer))
            .peekable();
        // The database removes merged tables only when it flushes, so it does for the rows in any case.
        if records.peek().is_some() || keyspace.id() == view.keyspaces.rows.id() {
            write_tables(keyspace, records).map_err(engine_error)?;
        }
        frozen.written += 1;
        Ok(Some(frozen))
    }

    /// Ends the journal after the last batch. Returns the changes up to there, and the number of the
    /// next journal.
    fn begin_next_journal(
        &self,
        view: &DatabaseView,
    ) -> Result<(Vec<(u64, SharedLayer)>, u64), EngineError> {
        let (frozen, last, _held) = self.hold_back(|| view.changes.freeze());
        self.written_until(last)?;
        let mut forced = self.forced.lock();
        self.sync(&forced)?;
        let mut journal = self.journal.lock();
        *journal = journal
            .next(&self.dir)
            .map_err(|error| self.cannot(error))?;
        *forced = journal.file();
        let number = journal.number();
        drop((journal, forced));
        let mut state = self.state.lock();
        state.frozen_bytes = std::mem::take(&mut state.journaled_bytes);
        Ok((frozen, number))
    }

    /// Waits until all keyspaces are ready. Fails if the database has failed, or is to be closed: the
    /// journals have all that is left undone.
    fn await_keyspaces(
        &self,
        view: &DatabaseView,
        is_ready: impl Fn(&Keyspace) -> bool,
    ) -> Result<(), EngineError> {
        while !view.keyspaces.all().into_iter().all(&is_ready) {
            view.check()?;
            self.look_failed()?;
            if self.state.lock().is_closing {
                return Err(EngineError::Closed);
            }
            thread::sleep(POLL);
        }
        Ok(())
    }
}

/// The changes of a layer in their order, without the rows and index entries that came and went. The
/// filters of the tables tell that of a row. An entry without a value is only added where none is.
fn records_of(
    view: &DatabaseView,
    keyspace: &Keyspace,
    layer: &SharedLayer,
) -> Vec<lsm_tree::Result<InternalValue>> {
    let is_absent = |place: &[u8]| match keyspace.id() {
        id if id == view.keyspaces.rows.id() => {
            keyspace.contains_key(place).is_ok_and(|is_there| !is_there)
        }
        id => {
            id == view.keyspaces.indexes.id()
                && index_of(place).is_ok_and(|(index, _)| index != Index::Order)
        }
    };
    let stored = |(change, began_with_record): (PlaceChange<'_>, bool)| {
        let PlaceChange {
            seqno,
            place,
            record,
        } = change;
        match record {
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
    // A copy shares the bytes, and keeps no reader waiting.
    let mut layer = layer.lock().clone();
    if let Err(error) = layer.write_blocks() {
        return vec![Err(std::io::Error::other(error).into())];
    }
    let changes = layer.all();
    let mut records = Vec::with_capacity(changes.size_hint().1.unwrap_or(0));
    records.extend(changes.filter_map(stored).map(Ok));
    records
}

/// Writes sorted records to new tables, past the database's write buffer.
///
/// Only the flush of a buffer makes the database merge tables. So it gets a buffer of one needless
/// record, and these tables replace that before its thread can write it.
fn write_tables(
    keyspace: &Keyspace,
    records: impl Iterator<Item = lsm_tree::Result<InternalValue>>,
) -> fjall::Result<()> {
    let tree = &keyspace.tree;
    let (tables, _) = tree.flush_to_tables(records)?.unwrap_or_default();
    let _no_flush = tree.get_flush_lock();
    tree.remove(NOWHERE, 0);
    let buffer = tree.active_memtable().id();
    keyspace.rotate_memtable()?;
    Ok(tree.register_tables(&tables, None, None, &[buffer], 0)?)
}

/// The thread of a checkpoint, and whether that is done. The database panics at some damage, and
/// nobody may wait for the thread then.
struct RunningCheckpoint<'a>(&'a WriteQueue, bool);

impl Drop for RunningCheckpoint<'_> {
    fn drop(&mut self) {
        let Self(queue, is_done) = *self;
        let state = queue.state.lock();
        // The queue of a database that is being closed is still written to the journal.
        if !is_done && !state.is_closing {
            queue.has_failed.store(true, Ordering::Release);
        }
        queue.is_checkpointing.store(false, Ordering::Release);
        queue.progress.notify_all();
    }
}
