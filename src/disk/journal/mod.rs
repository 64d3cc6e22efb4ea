//! The journals: the batches that the tables may not have yet, in numbered files.
//!
//! A journal is a sequence of [frames](frame), which hold the [items] of batches. Only the end of the
//! youngest journal may be torn by a loss of power, because all others are synced.
//!
//! Writers do not wait for the fsync of a full journal. The full journal ends with an empty frame, and
//! writers continue in a file that has [another name](next_journal) until that fsync is done. That
//! file counts only after the empty frame: otherwise a loss of power may have taken batches between
//! the two.
//!
//! Each frame has a *sequence number*, which grows with each journal and each opening. A checkpoint
//! gives its records the number of its last frame. So the highest number in the tables of a keyspace
//! tells a replay which frames those tables have.

pub(crate) mod file;
mod fjall_batch;
mod frame;
pub(crate) mod items;
pub(crate) mod recovery;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::files::{fsync_dir, if_found};

/// The length of a new journal, which is a sparse file. An fsync is quicker if the length of the
/// file does not change.
const NEW_BYTES: u64 = 64 * 1024 * 1024;

/// Where the frames of a journal end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JournalEnd {
    pub(crate) number: u64,
    pub(crate) bytes: u64,
}

/// The path of journal `number`.
pub(crate) fn journal(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number}.jnl"))
}

/// The path of journal `number` while the journal before it may not be on the disk.
pub(crate) fn next_journal(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number}.next"))
}

/// The journals by number. Younger journals have higher numbers.
pub(crate) fn journals(dir: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut journals = BTreeMap::new();
    for entry in if_found(fs::read_dir(dir))?.into_iter().flatten() {
        let path = entry?.path();
        let number = path.file_name().and_then(|name| name.to_str());
        let number = number.and_then(|name| name.strip_suffix(".jnl")?.parse().ok());
        if let Some(number) = number {
            journals.insert(number, path);
        }
    }
    Ok(journals)
}

fn create(path: &Path) -> io::Result<File> {
    let file = File::create(path)?;
    file.set_len(NEW_BYTES)?;
    Ok(file)
}

/// Renames the next journal, so that it becomes the youngest journal. The previous journal must
/// have been synced.
pub(crate) fn adopt_next(dir: &Path, number: u64) -> io::Result<()> {
    fs::rename(next_journal(dir, number), journal(dir, number))?;
    fsync_dir(dir)
}

/// Removes the journals before number `kept`, whose content is in the tables.
///
/// Each removal is synced before the next. A journal that was replayed without its successor could
/// bring back a record that a merge has dropped together with its tombstone.
pub(crate) fn discard_journals(dir: &Path, kept: u64) -> io::Result<()> {
    for (_, path) in journals(dir)?.range(..kept) {
        fs::remove_file(path)?;
        fsync_dir(dir)?;
    }
    Ok(())
}
