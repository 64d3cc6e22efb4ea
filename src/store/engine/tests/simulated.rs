//! A disk in memory that can crash, for the simulator and tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::placement::PartitionId;
use parking_lot::{Mutex, MutexGuard};

use super::memory_partition::{KeepsDisks, MemoryPartition, Snapshot};
use super::{Batch, Engine, EngineError, Reader, Reopened, Space, check_note};
use crate::budget::RowBudget;

/// Keeps what a disk keeps, and loses what a crash loses.
///
/// Batches are kept in order. A crash drops some or all of the unsynced batches, always the last
/// ones, never one from the middle.
#[derive(Debug)]
pub struct Simulated {
    state: Arc<Mutex<State>>,
    budget: RowBudget,
    /// The number of this opening of the disk.
    opening: u64,
}

impl Default for Simulated {
    fn default() -> Self {
        Self::with_row_budget(RowBudget::new(usize::MAX))
    }
}

type Disks = BTreeMap<PartitionId, Arc<MemoryPartition>>;

#[derive(Clone, Debug, Default)]
struct State {
    /// The state after all batches.
    current: Disks,
    /// The state after all synced batches.
    synced: Disks,
    /// The unsynced commits, in order.
    tail: Vec<Vec<Batch>>,
    /// The note; stored synced.
    note: Option<Bytes>,
    /// Whether every commit, sync and write of a note fails.
    failing: bool,
    /// Whether every read of rows and indexes fails.
    unreadable: bool,
    /// Whether commits stay in the process until the next sync.
    slow: bool,
    /// How many of the last batches are in the process only.
    queued: usize,
    /// How many of the last batches wait for a flush.
    staged: usize,
    hides_queue: bool,
    /// The number of the last opening.
    opening: u64,
}

impl State {
    fn read<T>(
        &self,
        partition: PartitionId,
        read: impl FnOnce(&MemoryPartition) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        if self.unreadable {
            return Err(EngineError::Injected);
        }
        match self.current.get(&partition) {
            Some(disk) => read(disk),
            None => read(&MemoryPartition::default()),
        }
    }
}

fn apply(disks: &mut Disks, batch: &Batch) {
    let disk = disks.entry(batch.partition).or_default();
    MemoryPartition::follow(disk, batch);
}

impl Simulated {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty disk, with a memory budget for the rows that are cached above it.
    pub fn with_row_budget(budget: RowBudget) -> Self {
        Self {
            state: Arc::default(),
            budget,
            opening: 0,
        }
    }

    /// Loss of power: everything since the last sync is lost.
    pub fn crash_losing_tail(&self) {
        self.crash_losing(usize::MAX);
    }

    /// The process ends, the system does not: only batches still in the process are lost.
    pub fn crash_keeping_tail(&self) {
        self.crash_losing(0);
    }

    /// Loss of power after the system wrote some batches to disk by itself: the last `batches`
    /// unsynced batches are lost. Also ends failures that [`fail`](Self::fail) or
    /// [`fail_reads`](Self::fail_reads) injected.
    pub fn crash_losing(&self, batches: usize) {
        let mut state = self.state.lock();
        let lost = batches.max(state.queued).max(state.staged);
        let kept = state.tail.len().saturating_sub(lost);
        if kept < state.tail.len() {
            state.tail.truncate(kept);
            let mut disks = state.synced.clone();
            for batch in state.tail.iter().flatten() {
                apply(&mut disks, batch);
            }
            state.current = disks;
        }
        state.failing = false;
        state.unreadable = false;
        state.queued = 0;
        state.staged = 0;
    }

    /// Replaces the disk by an empty one.
    pub fn wipe(&self) {
        let mut state = self.state.lock();
        *state = State {
            opening: state.opening,
            ..State::default()
        };
    }

    /// A copy of the disk as it is now, with unsynced batches.
    pub fn backup(&self) -> Self {
        Self {
            state: Arc::new(Mutex::new(self.state.lock().clone())),
            budget: self.budget.clone(),
            opening: self.opening,
        }
    }

    /// Replaces the disk by its state in `backup`.
    pub fn restore(&self, backup: &Self) {
        let copy = backup.state.lock().clone();
        let mut state = self.state.lock();
        *state = State {
            opening: state.opening,
            ..copy
        };
    }

    /// Sets whether every commit, sync and write of a note fails and stores nothing.
    pub fn fail(&self, failing: bool) {
        self.state.lock().failing = failing;
    }

    /// Sets whether committed batches stay in the process until the next sync.
    pub fn slow_down(&self, slow: bool) {
        let mut state = self.state.lock();
        state.slow = slow;
        if !slow {
            state.queued = 0;
        }
    }

    /// From now on `is_behind` is always false: a fault that tests must detect.
    pub fn hide_queue(&self) {
        self.state.lock().hides_queue = true;
    }

    /// Whether [`slow_down`](Self::slow_down) is in effect.
    pub fn is_slow(&self) -> bool {
        self.state.lock().slow
    }

    /// Sets whether all reads of rows and indexes fail.
    pub fn fail_reads(&self, failing: bool) {
        self.state.lock().unreadable = failing;
    }

    /// Makes the row of `key` unreadable until it is written again.
    pub fn damage(&self, partition: PartitionId, key: &[u8]) {
        let mut state = self.state.lock();
        let disk = state.current.entry(partition).or_default();
        Arc::make_mut(disk).damage(key);
    }

    /// The state of the disk, unless this opening has ended.
    fn state(&self) -> Result<MutexGuard<'_, State>, EngineError> {
        let state = self.state.lock();
        if state.opening == self.opening {
            Ok(state)
        } else {
            Err(EngineError::Closed)
        }
    }

    /// How many batches a loss of power could lose.
    pub fn unsynced(&self) -> usize {
        self.state.lock().tail.len()
    }
}

impl KeepsDisks for Simulated {
    fn read<T>(
        &self,
        partition: PartitionId,
        read: impl FnOnce(&MemoryPartition) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        self.state()?.read(partition, read)
    }
}

impl Engine for Simulated {
    fn reader(&self) -> &dyn Reader {
        self
    }

    fn commit(&self, batch: &Batch) -> Result<(), EngineError> {
        self.commit_all(std::slice::from_ref(batch))
    }

    fn commit_all(&self, batches: &[Batch]) -> Result<(), EngineError> {
        let mut state = self.state()?;
        if state.failing {
            return Err(EngineError::Injected);
        }
        for batch in batches {
            apply(&mut state.current, batch);
        }
        state.tail.push(batches.to_vec());
        state.queued += usize::from(state.slow);
        state.staged = if batches.iter().all(|batch| batch.is_staged) {
            state.staged + 1
        } else {
            0
        };
        Ok(())
    }

    fn flush(&self) -> Result<(), EngineError> {
        let mut state = self.state()?;
        if state.failing && state.staged > 0 {
            return Err(EngineError::Injected);
        }
        state.staged = 0;
        Ok(())
    }

    fn fsync(&self) -> Result<(), EngineError> {
        let mut state = self.state()?;
        if state.failing {
            return Err(EngineError::Injected);
        }
        state.synced = state.current.clone();
        state.tail.clear();
        state.staged = 0;
        state.queued = 0;
        Ok(())
    }

    fn is_behind(&self) -> bool {
        let state = self.state.lock();
        state.queued > 0 && !state.hides_queue
    }

    fn row_budget(&self) -> &RowBudget {
        &self.budget
    }

    fn snapshot(&self, partition: PartitionId) -> Result<Arc<dyn Reader>, EngineError> {
        let disk = self.state()?.current.get(&partition).cloned();
        Ok(Arc::new(Snapshot {
            partition,
            disk: disk.unwrap_or_default(),
        }))
    }

    fn space(&self) -> Result<Option<Space>, EngineError> {
        Ok(None)
    }

    fn metadata(&self) -> Result<Option<Bytes>, EngineError> {
        Ok(self.state()?.note.clone())
    }

    fn put_metadata(&self, note: &[u8]) -> Result<(), EngineError> {
        let mut state = self.state()?;
        if state.failing {
            return Err(EngineError::Injected);
        }
        check_note(note)?;
        state.note = Some(Bytes::copy_from_slice(note));
        Ok(())
    }

    fn check(&self) -> Result<(), EngineError> {
        if self.state()?.failing {
            Err(EngineError::Injected)
        } else {
            Ok(())
        }
    }

    fn reopen(&self) -> Result<Reopened, EngineError> {
        let mut state = self.state()?;
        if state.failing {
            return Err(EngineError::Injected);
        }
        state.opening += 1;
        let engine = Self {
            state: self.state.clone(),
            budget: self.budget.clone(),
            opening: state.opening,
        };
        Ok(Reopened {
            engine: Arc::new(engine),
            lost: 0,
        })
    }
}
