//! Frees the disk space of deleted and replaced data.
//!
//! Checkpoints and merges follow the writes. If much is deleted and little is written afterwards,
//! neither happens by itself. So the node calls [`Engine::reclaim`] again and again.
//!
//! Keys are spread by their hashes, so a little garbage lies in all tables, and freeing it rewrites
//! them all. That is done only when the data has shrunk, or after a burst of writes. Data that is
//! replaced at the same size leaves a bounded share of garbage, and causes no such rewrites.
//!
//! [`Engine::reclaim`]: netdb_store::engine::Engine::reclaim

use std::mem::replace;

use netdb_store::engine::{EngineError, Reclaim};

use super::DiskEngine;
use super::view::DatabaseView;
use crate::tables::{Garbage, TableTree};
use crate::writes::queue::merging::{GARBAGE_BYTES_MIN, GarbagePart};

/// One routine call is skipped for each this many bytes of tables, because a check for garbage may
/// lead to a merge of all tables.
const BYTES_PER_SKIPPED_CALL: u64 = 512 * 1024 * 1024;

/// The journal, or the new writes, count as large from one part in this many of the tables' bytes
/// on.
const MANY_BYTES_PART: u64 = 16;

/// Under few writes, all garbage is freed when the data has shrunk by one part in this many. Under
/// many writes that takes one in [`MANY_BYTES_PART`], because a busy queue shrinks all the time.
const SHRUNK_PART: u64 = 100;

/// A shorter journal has too few deleted keys to slow a scan, and gets no checkpoint for its own sake.
const JOURNAL_BYTES_MIN: u64 = 64 * 1024;

/// The state at the last routine check for garbage.
#[derive(Default)]
pub(super) struct LastLook {
    /// The routine calls that were skipped since the last check.
    skipped: u64,
    /// The bytes that this opening had written at the last check.
    written_bytes: u64,
    /// The most bytes of data that a routine call has seen since all garbage was freed.
    data_bytes_max: u64,
    /// Whether the last check has found few writes. Not so at the opening, because data may have
    /// been deleted just before.
    had_few_writes: bool,
}

impl LastLook {
    /// The garbage that a routine call frees; `None` if the next check is not due.
    fn next(
        &mut self,
        table_bytes: u64,
        written_bytes: u64,
        data_bytes: u64,
    ) -> Option<GarbagePart> {
        self.data_bytes_max = self.data_bytes_max.max(data_bytes);
        if self.skipped < table_bytes / BYTES_PER_SKIPPED_CALL {
            self.skipped += 1;
            return None;
        }
        self.skipped = 0;
        let new_bytes = written_bytes - replace(&mut self.written_bytes, written_bytes);
        let has_few_writes = new_bytes < GARBAGE_BYTES_MIN.max(table_bytes / MANY_BYTES_PART);
        // Data may have come and gone between two calls of a burst.
        let ends_burst = !replace(&mut self.had_few_writes, has_few_writes) && has_few_writes;
        let (shrunk_part, usual) = if has_few_writes {
            (SHRUNK_PART, GarbagePart::SMALL)
        } else {
            (MANY_BYTES_PART, GarbagePart::LARGE)
        };
        let shrunk_bytes = self.data_bytes_max - data_bytes;
        if ends_burst || shrunk_bytes >= GARBAGE_BYTES_MIN.max(self.data_bytes_max / shrunk_part) {
            self.data_bytes_max = data_bytes;
            return Some(GarbagePart::ANY);
        }
        Some(usual)
    }
}

impl DiskEngine {
    /// Begins the checkpoint and the merges that are worth their work.
    pub(super) fn free_leftovers(
        &self,
        view: &DatabaseView,
        how: Reclaim,
    ) -> Result<(), EngineError> {
        let trees = view.keyspaces.all();
        let table_bytes: u64 = trees.iter().map(|tree| tree.tables().bytes()).sum();
        let part = match how {
            Reclaim::All => GarbagePart::ANY,
            Reclaim::Urgent => GarbagePart::TINY,
            Reclaim::Routine { data_bytes } => {
                let written_bytes = self.queue.written_bytes();
                match (self.last_look.lock()).next(table_bytes, written_bytes, data_bytes) {
                    Some(part) => part,
                    None => return Ok(()),
                }
            }
        };
        // Deletes reach the tables only with a checkpoint, and the journal keeps the deleted data
        // until then.
        let space = self.queue.space(Some(view))?;
        let buffered = space.buffered_bytes;
        let frees_tables = |tree: &TableTree| {
            let (tables, is_changed) = (tree.tables(), |place: &[u8]| {
                view.changes.get(tree.id(), place).is_some()
            });
            tables.bytes() >= GARBAGE_BYTES_MIN
                && Garbage::estimate(&tables, is_changed)
                    .is_ok_and(|garbage| part.is_reached(&tables, &garbage))
        };
        let is_worth = match how {
            Reclaim::All | Reclaim::Urgent => true,
            Reclaim::Routine { .. } => {
                buffered >= JOURNAL_BYTES_MIN.max(table_bytes / MANY_BYTES_PART)
                    || part == GarbagePart::ANY && buffered >= GARBAGE_BYTES_MIN
                    || trees.into_iter().any(frees_tables)
            }
        };
        let fits = space.total_bytes == 0 || space.free_bytes > buffered + buffered / 2;
        if buffered > 0 && is_worth && fits {
            self.queue.checkpoint_and_merge(Some(part));
        } else {
            self.queue.begin_merges(Some(part));
        }
        Ok(())
    }
}
