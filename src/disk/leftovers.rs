//! Frees the disk space of deleted data.
//!
//! The database merges tables while it writes others, and deleted data is gone when its table is
//! merged into the last level. If much is deleted and little is written afterwards, that never
//! happens. So this module merges tables with much deleted data.

use std::fs;
use std::path::Path;

use fjall::{AbstractTree, Keyspace};
use netdb_store::engine::EngineError;

use super::Fjall;
use super::files::{io, room_of};
use super::view::{DatabaseView, Keyspaces};
use crate::failure::engine_error;

/// If the tables of a keyspace have fewer bytes, a merge is not worth the work.
const BYTES_MIN: u64 = 4 * 1024 * 1024;

/// If the tables of a keyspace have more bytes, they are merged only if nearly all data in them is
/// deleted: the database merges no other tables of the keyspace meanwhile, and writers may have to
/// wait for that.
const BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// The most batches between two calls for which the database counts as idle.
const RESTING_MAX: u64 = 1_000;

/// The most bytes that the database merges at a time, besides the youngest tables: a table of 64
/// MiB and the ten tables of the next level that it overlaps.
const MERGED_MAX: u64 = 11 * 64 * 1024 * 1024;

/// About how many bytes the next merges need until the old tables are removed.
pub(super) fn next_merges(keyspaces: &Keyspaces) -> u64 {
    let merges = keyspaces.all().into_iter().map(|keyspace| {
        let youngest = keyspace.tree.current_version().l0().size();
        let others = keyspace.disk_space().saturating_sub(youngest);
        youngest.saturating_add(others.min(MERGED_MAX))
    });
    merges.sum()
}

/// Statistics of the tables of a keyspace.
#[derive(Clone, Copy, Debug)]
struct Tables {
    bytes: u64,
    /// Records, including tombstones.
    records: u64,
    /// Tombstones.
    gone: u64,
}

impl Tables {
    fn of(keyspace: &Keyspace) -> Self {
        Self {
            bytes: keyspace.disk_space(),
            records: keyspace.approximate_len() as u64,
            gone: keyspace.tree.tombstone_count(),
        }
    }

    /// About how many bytes are left after a merge. Tombstones take next to nothing.
    fn left(self) -> u64 {
        let kept = self.records.saturating_sub(self.gone).max(1);
        let alive = kept.saturating_sub(self.gone);
        let bytes = u128::from(self.bytes) * u128::from(alive) / u128::from(kept);
        u64::try_from(bytes).unwrap_or(self.bytes)
    }

    /// Whether a merge frees about half of the space or more. Each deleted record is in the tables
    /// together with its tombstone.
    fn are_worth_merging(self) -> bool {
        let dead = self.gone.saturating_mul(2);
        let is_half = dead >= self.records / 2;
        let is_nearly_all = dead >= self.records / 10 * 9;
        self.gone > 0
            && self.bytes >= BYTES_MIN
            && is_half
            && (self.bytes <= BYTES_MAX || is_nearly_all)
    }
}

impl Fjall {
    /// Frees space if much was deleted and few batches are written. With more batches the database
    /// merges tables by itself, and this would delay it. Takes as long as reading the tables.
    pub(super) fn merge_leftovers(&self, is_urgent: bool) -> Result<(), EngineError> {
        let written = self.queue.written_since();
        if written > RESTING_MAX && !is_urgent {
            return Ok(());
        }
        // The data stays in the journal until the tables have it.
        let buffered = self.queue.buffered_bytes();
        let fits = room_of(&self.dir)?.0 > buffered.saturating_add(buffered / 2);
        if written == 0 || is_urgent && fits {
            self.queue.empty_buffers();
        }
        // The merges run outside `with`, so the database can be closed meanwhile.
        let keyspaces = self
            .queue
            .held()
            .with(|view: &DatabaseView| Ok(view.keyspaces.clone()))?;
        for keyspace in keyspaces.all() {
            let tables = Tables::of(keyspace);
            // The merge fails if the disk has no room for the new tables beside the old ones.
            if tables.are_worth_merging() && tables.left() < room_of(&self.dir)?.0 / 2 {
                keyspace.major_compact().map_err(engine_error)?;
            }
        }
        self.remove_merged(&keyspaces)
    }

    /// Makes the database remove the tables that it has merged: it does so only when it begins to
    /// write another table.
    fn remove_merged(&self, keyspaces: &Keyspaces) -> Result<(), EngineError> {
        for keyspace in keyspaces.all() {
            let files = bytes_in(&keyspace.path().join("tables"))?;
            if files.saturating_sub(keyspace.disk_space()) >= BYTES_MIN {
                self.queue.turn_over();
            }
        }
        Ok(())
    }
}

/// The bytes of all files in a folder. Files may come and go meanwhile.
fn bytes_in(folder: &Path) -> Result<u64, EngineError> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder).map_err(io("cannot read", folder))? {
        let metadata = entry.and_then(|entry| entry.metadata());
        bytes += metadata.map_or(0, |metadata| metadata.len());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use netdb_store::engine::Engine;
    use rand::rngs::SmallRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::tests::{batch, eventually, open, row_with, rows};

    #[test]
    fn what_was_deleted_gives_its_room_back() {
        const ROWS: u64 = 1_000;
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        let place = |view: &DatabaseView| Ok(view.keyspaces.rows.path().join("tables"));
        let tables = engine.queue.held().with(place).unwrap();
        let bytes = || bytes_in(&tables).unwrap();
        let eventually = |is_so: &dyn Fn() -> bool| {
            eventually("the tables have that size", || {
                is_so() || {
                    engine.give_back(false).unwrap();
                    false
                }
            });
        };
        let write = |n: u64, row| {
            let key = n.to_be_bytes();
            engine
                .commit(&batch(0, &[(&key, row)], &[(1, n + 1)]))
                .unwrap();
        };
        // Random values, which cannot be compressed.
        let mut rng = SmallRng::seed_from_u64(1);
        for n in 0..ROWS {
            let mut value = vec![0; 10_000];
            rng.fill_bytes(&mut value);
            write(n, Some(row_with(n, value)));
        }
        eventually(&|| bytes() >= ROWS * 10_000);
        for n in 1..ROWS {
            write(n, None);
        }
        eventually(&|| bytes() < 500_000);
        assert_eq!(rows(&engine, 0).len(), 1);
    }

    #[test]
    fn tables_are_merged_where_that_gives_back_about_half() {
        let mib = 1024 * 1024;
        let is_worth = |mibs: u64, records, gone| {
            let bytes = mibs * mib;
            Tables {
                bytes,
                records,
                gone,
            }
            .are_worth_merging()
        };
        // One third of a million records was deleted.
        assert!(is_worth(100, 1_333_333, 333_333));
        assert!(!is_worth(100, 1_100_000, 100_000));
        assert!(!is_worth(1, 1_000, 1_000), "little");
        assert!(!is_worth(100, 0, 0), "nothing");
        assert!(
            !is_worth(10_000, 1_333_333, 333_333),
            "much is left of much"
        );
        assert!(is_worth(10_000, 2_000_000, 950_000));
    }
}
