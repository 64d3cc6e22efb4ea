//! Appends batches to the youngest journal.
//!
//! The journals have the [form](crate::journal) and the file names of fjall's own journals,
//! although fjall never writes one. So fjall replays them at an opening, also in a release that has
//! no checkpoints. All journals but the youngest are synced, because only the end of the youngest
//! can be cut after a loss of power.
//!
//! Writers do not wait for the fsync of a full journal. The full journal ends with an empty batch,
//! and writers continue in a file that has [another name](crate::journal::next_journal)
//! until that fsync is done.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use fjall::SeqNo;
use xxhash_rust::xxh3::xxh3_64;

use super::items::JournalItems;
use crate::files::{fsync_dir, if_found};
use crate::journal::{TAG_END, TAG_START, TRAILER, journals, next_journal, youngest};

/// The length of a new journal, which is a sparse file. An fsync is quicker if the length of the
/// file does not change.
const NEW_BYTES: u64 = 64 * 1024 * 1024;

/// Batches up to this size share a system call. Longer ones are written without a copy.
const BUFFER_BYTES_MAX: usize = 256 * 1024;

/// The youngest journal.
pub(crate) struct JournalFile {
    number: u64,
    file: Arc<File>,
    /// Where the next bytes go.
    end: u64,
    /// The bytes that have not been written to the file yet.
    buffer: Vec<u8>,
}

impl JournalFile {
    /// Continues the youngest journal in `dir`, whose batches end at `end`.
    pub(crate) fn continued(dir: &Path, end: u64) -> io::Result<Self> {
        let (number, path) = youngest(dir)?.ok_or(io::ErrorKind::NotFound)?;
        let file = File::options().write(true).open(path)?;
        Ok(Self::of(number, file, end))
    }

    /// Creates journal `number`, which counts only once the journal before it has its [end](Self::end).
    pub(crate) fn next(dir: &Path, number: u64) -> io::Result<Self> {
        let file = File::create(next_journal(dir, number))?;
        file.set_len(NEW_BYTES)?;
        Ok(Self::of(number, file, 0))
    }

    /// Ends the journal: writes the buffered batches, and then an empty batch that shows that none
    /// is missing.
    pub(crate) fn end(&mut self, seqno: SeqNo) -> io::Result<()> {
        self.append(seqno, &JournalItems::default())?;
        self.flush()
    }

    fn of(number: u64, file: File, end: u64) -> Self {
        Self {
            number,
            file: Arc::new(file),
            end,
            buffer: Vec::new(),
        }
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// The journal's number, and how many bytes have been written to its file.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn position(&self) -> (u64, u64) {
        (self.number, self.end)
    }

    /// The file, for an fsync beside the writes.
    pub(crate) fn file(&self) -> Arc<File> {
        self.file.clone()
    }

    /// Adds a batch, which the next [flush](Self::flush) hands to the system at the latest.
    pub(crate) fn append(&mut self, seqno: SeqNo, items: &JournalItems) -> io::Result<()> {
        let bytes = items.bytes();
        self.buffer.push(TAG_START);
        self.buffer.extend(items.count().to_le_bytes());
        self.buffer.extend(seqno.to_le_bytes());
        if self.buffer.len() + bytes.len() <= BUFFER_BYTES_MAX {
            self.buffer.extend_from_slice(bytes);
        } else {
            self.flush()?;
            self.file.write_all_at(bytes, self.end)?;
            self.end += bytes.len() as u64;
        }
        self.buffer.push(TAG_END);
        self.buffer.extend(xxh3_64(bytes).to_le_bytes());
        self.buffer.extend(TRAILER);
        Ok(())
    }

    /// Hands all batches to the system. After an error the journal may end with a part of them.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.file.write_all_at(&self.buffer, self.end)?;
        self.end += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

/// Removes the journals before number `kept`, whose content is in the tables.
///
/// Each removal is synced before the next. A journal that was replayed without its successor could
/// bring back a record that a merge has dropped together with its tombstone.
pub(crate) fn discard_journals(dir: &Path, first_own: u64, kept: u64) -> io::Result<()> {
    for (number, path) in journals(dir)?.range(..kept) {
        // fjall keeps the journal `first_own` open, so removing the file would free no space unless
        // it is truncated first.
        if *number == first_own
            && let Some(file) = if_found(File::options().write(true).open(path))?
        {
            file.set_len(0).and(file.sync_all())?;
        }
        fs::remove_file(path)?;
        fsync_dir(dir)?;
    }
    Ok(())
}
