//! Closes a failed database, and opens it again in the same process.
//!
//! After a failed write or fsync, the database takes no writes until it is opened again, because a
//! system may drop the pages that it could not write, and report the failure only once. So a second
//! fsync that succeeds proves nothing (Rebello et al., *Can applications recover from fsync
//! failures?*, 2020). So the content of the journals is read and written again before the database
//! is opened.

use std::fs::{self, File};
use std::io::Write;
use std::mem;
use std::sync::{Arc, Weak};

use netdb_store::engine::{EngineError, Reopened};

use super::DiskEngine;
use super::files::{DATABASE, io};
use super::journal::recovery::write_again;

/// Bytes of the file that tests whether the disk takes writes: more than one block of any disk.
const PROBE_BYTES: usize = 64 * 1024;

impl DiskEngine {
    /// Closes this opening, if the disk takes writes, and opens the directory again.
    pub(super) fn open_again(&self) -> Result<Reopened, EngineError> {
        self.probe()?;
        self.close();
        let path = self.dir.join(DATABASE);
        write_again(&path).map_err(io("cannot write the journals again in", &path))?;
        let again = Self::open_locked(&self.dir, self.memory, self.lock.clone())?;
        let lost = self.queue.number().saturating_sub(again.queue.number());
        Ok(Reopened {
            engine: Arc::new(again),
            lost,
        })
    }

    /// Closes the database for all readers.
    pub(super) fn close(&self) {
        // Close the queue first: then no new snapshot can be taken.
        self.queue.close();
        let snapshots = mem::take(&mut *self.snapshots.lock());
        for snapshot in snapshots.iter().filter_map(Weak::upgrade) {
            snapshot.close();
        }
    }

    /// Tests whether the disk can store a small file.
    fn probe(&self) -> Result<(), EngineError> {
        let path = self.dir.join("PROBE");
        let probed = File::create(&path).and_then(|mut file| {
            file.write_all(&[0xA5; PROBE_BYTES])?;
            file.sync_all()
        });
        // If this fails, the next test overwrites the file.
        let _ = fs::remove_file(&path);
        probed.map_err(io("cannot write", &self.dir))
    }

    /// Adds the directory to a write error. If the error only says that an earlier write failed,
    /// tests the disk and returns its current error.
    pub(super) fn explained(&self, done: Result<(), EngineError>) -> Result<(), EngineError> {
        done.map_err(|error| match error {
            EngineError::Io { source, .. } => io("cannot write", &self.dir)(source),
            EngineError::Failed => match self.probe() {
                Err(now) => now,
                Ok(()) => EngineError::Database(format!(
                    "cannot write {}: a write in the background failed",
                    self.dir.display()
                )),
            },
            other => other,
        })
    }
}
