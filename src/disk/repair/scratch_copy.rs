//! Opens a copy of a database, so that the original does not change.
//!
//! A database cannot be opened only for reading: an opening cuts journals, removes files that it
//! takes for leftovers, and creates new ones. So it opens a separate directory. This has links to
//! the tables, which never change once they are written, and copies of all other files, which are
//! small. A node that opens the original finds the same data.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use netdb_store::MemoryBudget;
use netdb_store::engine::EngineError;

use crate::files::{self, DATABASE};
use crate::journal::recovery::last_nonzero;
use crate::opening::{MarkRecords, open_database};
use crate::reader::OpenView;

/// Folders whose files are never changed in place.
const UNCHANGING: [&str; 2] = ["tables", "blobs"];

/// An open copy. Its directory is removed when this is dropped.
pub(super) struct ScratchCopy {
    batch: u64,
    is_torn: bool,
    has_gap: bool,
    marks: MarkRecords,
    // The order matters: the database must be closed before its directory is removed.
    view: OpenView,
    _scratch: Scratch,
}

impl ScratchCopy {
    /// Copies the database at `path` into the new directory `scratch` and opens it there.
    pub(super) fn open(path: &Path, scratch: &Path) -> Result<Self, EngineError> {
        let cannot = files::io("cannot copy the database for reading to", scratch);
        let scratch = Scratch::of(path, scratch).map_err(cannot)?;
        let copy = scratch.0.join(DATABASE);
        let opened = open_database(&copy, MemoryBudget::new(0))?;
        Ok(Self {
            batch: opened.batch,
            is_torn: opened.journals.mended.is_some(),
            has_gap: opened.journals.has_gap,
            marks: opened.marks,
            view: OpenView::new(opened.view),
            _scratch: scratch,
        })
    }

    /// The number of the last batch in the database.
    pub(super) fn batch(&self) -> u64 {
        self.batch
    }

    /// Whether the journal had to be cut.
    pub(super) fn is_torn(&self) -> bool {
        self.is_torn
    }

    /// Whether the journals lack batches in their middle.
    pub(super) fn has_gap(&self) -> bool {
        self.has_gap
    }

    pub(super) fn into_marks(self) -> MarkRecords {
        self.marks
    }

    pub(super) fn view(&self) -> &OpenView {
        &self.view
    }
}

struct Scratch(PathBuf);

impl Scratch {
    fn of(path: &Path, scratch: &Path) -> io::Result<Self> {
        let path = path.canonicalize()?;
        if scratch.exists() {
            fs::remove_dir_all(scratch)?;
        }
        fs::create_dir_all(scratch)?;
        let own = Self(scratch.to_owned());
        copy(&path, &scratch.join(DATABASE), false)?;
        Ok(own)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // If this fails, the name of the directory still shows that it is a temporary copy.
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn copy(from: &Path, to: &Path, links: bool) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            let unchanging = UNCHANGING.iter().any(|name| entry.file_name() == *name);
            copy(&from, &to, unchanging)?;
        } else if links {
            symlink(&from, &to)?;
        } else {
            copy_file(&from, &to)?;
        }
    }
    Ok(())
}

/// Copies a file without writing its trailing zeros, because journals are created at their full
/// length.
fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let (mut from, mut to) = (File::open(from)?, File::create(to)?);
    let end = last_nonzero(&from, 0)?.unwrap_or(0);
    from.seek(SeekFrom::Start(0))?;
    io::copy(&mut (&from).take(end), &mut to)?;
    to.set_len(from.metadata()?.len())
}
