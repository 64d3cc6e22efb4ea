//! Frees merged tables while no writer waits.
//!
//! fjall 3.1 keeps them until the next flush begins, and then drops them under the lock that every
//! read takes. Each takes about ten milliseconds, because it leaves the system's cache page by page.
//! So we hold references to them until that flush has ended.

use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};

use fjall::AbstractTree;
use parking_lot::Mutex;

use crate::view::Keyspaces;

/// How often the lists of tables are taken while the buffers fill. A table that comes and goes
/// between two looks is freed by the database; merges take too long for that to happen often.
const LOOKS_PER_FLUSH: u64 = 32;

/// Lists of tables. fjall does not export their type.
type References = Vec<Box<dyn Send>>;

/// References to tables that the database drops.
pub(super) struct Retired {
    /// What it will drop when the next flush begins.
    next: Mutex<References>,
    /// What it dropped when the last one began. Locked while that is freed.
    last: Mutex<References>,
    /// Bytes that were written since the last look.
    written: AtomicU64,
    bytes_per_look: u64,
}

impl Retired {
    /// For a database that is flushed after every `buffer_bytes`.
    pub(super) fn new(buffer_bytes: u64) -> Self {
        Self {
            next: Mutex::default(),
            last: Mutex::default(),
            written: AtomicU64::new(0),
            bytes_per_look: buffer_bytes / LOOKS_PER_FLUSH,
        }
    }

    /// The database has taken a batch of this size. May wait for the same lock as that commit.
    pub(super) fn written(&self, keyspaces: &Keyspaces, bytes: u64) {
        if self.written.fetch_add(bytes, Ordering::Relaxed) + bytes < self.bytes_per_look {
            return;
        }
        self.written.store(0, Ordering::Relaxed);
        let tables = keyspaces.all().map(|one| one.tree.current_version());
        self.next.lock().push(Box::new(tables));
    }

    /// A flush begins. If the one before it has not ended, this frees what was left until then.
    pub(super) fn flushing(&self) {
        let outdated = mem::take(&mut *self.next.lock());
        *self.last.lock() = outdated;
    }

    /// The flush has ended. Takes tens of milliseconds.
    pub(super) fn free(&self) {
        self.last.lock().clear();
    }

    /// Frees everything. Call this before the directory is opened again: a merged table removes its
    /// file when it is dropped, and the next opening may give that name to a new table.
    pub(super) fn close(&self) {
        self.free();
        self.next.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use netdb_store::engine::Engine;

    use super::*;
    use crate::Fjall;
    use crate::tests::{batch, eventually, open, row, rows};

    fn keyspaces(engine: &Fjall) -> Keyspaces {
        let cloned = engine.queue.held().with(|view| Ok(view.keyspaces.clone()));
        cloned.unwrap()
    }

    /// Writes enough for a look at the tables.
    fn write(engine: &Fjall, n: u64) {
        let long = batch(0, &[(b"key", Some(row(n, 1024 * 1024)))], &[(1, n)]);
        engine.commit(&long).unwrap();
        engine.fsync().unwrap();
    }

    fn flush(engine: &Fjall) {
        engine.queue.checkpoint_now();
    }

    /// Lets the database drop a table, and returns its file.
    fn retire(engine: &Fjall) -> PathBuf {
        let rows = keyspaces(engine).rows;

        write(engine, 1);
        flush(engine);
        write(engine, 2);
        let mut tables = fs::read_dir(rows.path().join("tables")).unwrap();
        let table = tables.next().unwrap().unwrap().path();
        rows.major_compact().unwrap();
        write(engine, 3);
        // What a checkpoint does between taking and freeing the references.
        rows.tree.remove([0xFF; 2], 0);
        rows.rotate_memtable_and_wait().unwrap();
        table
    }

    #[test]
    fn tables_outlast_the_lock_of_the_database_but_not_the_next_flush() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        let table = retire(&engine);

        assert!(table.exists(), "the database has freed the table");
        flush(&engine);
        eventually("they stay", || !table.exists());
    }

    #[test]
    fn nothing_is_left_to_remove_files_of_the_next_opening() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        let table = retire(&engine);
        engine.queue.close();
        assert!(!table.exists());
        let again = engine.reopen().unwrap().engine;
        assert_eq!(
            rows(&*again, 0).into_values().next(),
            Some(row(3, 1024 * 1024))
        );
    }
}
