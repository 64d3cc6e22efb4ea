//! Forces the journal to disk without the lock of the database.
//!
//! fjall 3.1 forces its journal under the lock that every commit takes. Commits wait meanwhile, and
//! so do reads of the same shard. So we force the youngest journal through a file descriptor of our
//! own, without that lock. This relies on some properties of fjall's `journal/writer.rs`:
//!
//! - When a commit of ours returns, the system has its batch, because the commit asks for
//!   `PersistMode::Buffer`. The batch is in the journal that was the youngest then.
//! - A journal is forced to disk, without an error, before the next one is created. The next one
//!   has the next number, and has its full length before anything is written to it.
//! - The youngest journal is never removed. An older one is removed only when tables have all its
//!   content.
//!
//! The caller first reads the number of the last batch. Only then the youngest journal is looked
//! up. So no batch up to this number is in a younger journal, and those in older journals are on
//! disk. This stays true if another journal begins while this one is forced.
//!
//! The system reports a page that it could not write once to each descriptor that is open by then.
//! Our descriptor is opened when we first see a journal. Only the database knows about earlier
//! errors, so it also forces every journal once, and we always ask it whether it has failed. For
//! the same reason we force the previous journal a last time through our old descriptor of it.

use std::fs::File;
use std::io;
use std::path::PathBuf;

use fjall::{Database, PersistMode};
use netdb_store::engine::EngineError;

use super::queue::WriteQueue;
use crate::failure::engine_error;
use crate::files;
use crate::repair::journal::{journal, youngest};

/// Forces the youngest journal of a database.
pub(crate) struct JournalFsync {
    dir: PathBuf,
    /// The journal that was forced last, and its number.
    open: Option<(u64, File)>,
}

impl JournalFsync {
    /// For the database in `dir`.
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self { dir, open: None }
    }

    /// Forces everything that was committed before the call to disk.
    ///
    /// # Errors
    /// Committed data may be on disk or not. A second attempt that succeeds proves nothing: the
    /// database must be opened again.
    pub(crate) fn force(
        &mut self,
        database: &Database,
        queue: &WriteQueue,
    ) -> Result<(), EngineError> {
        // Nothing is left to write here: this only reports whether the database has failed.
        database
            .persist(PersistMode::Buffer)
            .map_err(engine_error)?;
        loop {
            if let Some((number, file)) = &self.open {
                let is_youngest = !self.exists(number.saturating_add(1))?;
                // The data is enough: the length of the file is forced with it.
                file.sync_data().map_err(|error| self.cannot(error))?;
                if is_youngest {
                    return Ok(());
                }
            }
            self.follow(database, queue)?;
        }
    }

    fn exists(&self, number: u64) -> Result<bool, EngineError> {
        let path = journal(&self.dir, number);
        path.try_exists().map_err(|error| self.cannot(error))
    }

    /// Opens the youngest journal.
    fn follow(&mut self, database: &Database, queue: &WriteQueue) -> Result<(), EngineError> {
        let Some((number, path)) = youngest(&self.dir).map_err(|error| self.cannot(error))? else {
            return Err(EngineError::Damaged("there is no journal"));
        };
        self.open = match File::open(path) {
            Ok(file) => Some((number, file)),
            // There is a younger journal by now, and tables have all that was in this one.
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(self.cannot(error)),
        };
        // This also waits for a thread that is just creating the journal.
        queue
            .while_forcing(|| database.persist(PersistMode::SyncAll))
            .map_err(engine_error)?;
        // Forces the name of the journal. The database knows whether it was created without an
        // error.
        files::fsync_dir(&self.dir).map_err(|error| self.cannot(error))
    }

    fn cannot(&self, error: io::Error) -> EngineError {
        files::io("cannot force to disk", &self.dir)(error)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;

    use bytes::Bytes;
    use netdb_core::object::Row;
    use netdb_store::MemoryBudget;
    use netdb_store::engine::Engine;
    use rand::rngs::SmallRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::Fjall;
    use crate::tests::{batch, open, row, rows};

    /// The number of the journal that was forced last.
    fn forced(engine: &Fjall) -> Option<u64> {
        let syncing = engine.syncing.lock();
        syncing.forcing.open.as_ref().map(|(number, _)| *number)
    }

    fn latest(engine: &Fjall) -> u64 {
        let (number, _) = youngest(&engine.dir.join("fjall")).unwrap().unwrap();
        number
    }

    /// A row that takes as many bytes in the journal as in memory.
    fn noise(value: &Bytes, n: u64) -> Row {
        let mut noise = row(n, 0);
        let versions = noise.versions.iter();
        let versions = versions.map(|(dot, version)| {
            let mut version = version.clone();
            version.value = value.clone();
            (dot, version)
        });
        noise.versions = versions.collect();
        noise
    }

    /// A batch may be in a journal that began after the last sync, and the batch before it in the
    /// previous journal.
    #[test]
    fn a_sync_forces_the_journal_that_is_the_youngest_by_then() {
        const BATCHES_MAX: u64 = 500;
        let dir = tempfile::tempdir().unwrap();
        let engine = Fjall::open(dir.path(), MemoryBudget::new(0)).unwrap();
        let mut value = vec![0; 2 * 1024 * 1024];
        SmallRng::seed_from_u64(1).fill_bytes(&mut value);
        let value = Bytes::from(value);
        let mut all = BTreeMap::new();
        let mut n = 0;
        let mut commit = |all: &mut BTreeMap<Bytes, Row>| {
            n += 1;
            assert!(n < BATCHES_MAX, "no journal was begun");
            let (key, row) = (vec![(n % 4) as u8], noise(&value, n));
            let changed = batch(0, &[(&key, Some(row.clone()))], &[(1, n)]);
            engine.commit(&changed).unwrap();
            all.insert(Bytes::from(key), row);
        };
        assert_eq!(forced(&engine), None);
        for _ in 0..2 {
            commit(&mut all);
            engine.fsync().unwrap();
            let before = latest(&engine);
            assert_eq!(forced(&engine), Some(before));
            while latest(&engine) == before {
                assert_eq!(forced(&engine), Some(before));
                commit(&mut all);
            }
        }
        commit(&mut all);
        engine.fsync().unwrap();
        assert_eq!(forced(&engine), Some(latest(&engine)));
        drop(engine);
        let engine = open(dir.path()).unwrap();
        assert!(rows(&engine, 0) == all);
    }

    /// The database does not notice an fsync that fails outside of it. Later writes must be
    /// refused, and a second fsync that succeeds must not be trusted.
    #[test]
    fn nothing_is_kept_after_an_fsync_that_failed() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        let put = |key: &[u8]| engine.commit(&batch(0, &[(key, Some(row(1, 1)))], &[(1, 1)]));
        put(b"synced").unwrap();
        engine.fsync().unwrap();
        let number = latest(&engine);
        put(b"unsynced").unwrap();
        // An fsync of this device fails.
        let broken = File::open("/dev/null").unwrap();
        let working = engine.syncing.lock().forcing.open.replace((number, broken));
        let synced = fs::read(dir.path().join("SYNCED")).unwrap();
        let error = engine.fsync().unwrap_err().to_string();
        assert!(error.contains(&dir.path().display().to_string()), "{error}");
        engine.syncing.lock().forcing.open = working;
        for failed in [engine.fsync(), put(b"later"), engine.check()] {
            assert!(failed.is_err());
        }
        assert_eq!(fs::read(dir.path().join("SYNCED")).unwrap(), synced);
        let again = engine.reopen().unwrap();
        assert_eq!((again.lost, rows(&*again.engine, 0).len()), (0, 2));
        again.engine.fsync().unwrap();
        let later = batch(0, &[(b"later", Some(row(1, 1)))], &[(1, 1)]);
        again.engine.commit(&later).unwrap();
    }
}
