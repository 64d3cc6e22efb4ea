//! What `CONFIG` changes beside the node: the filter of the log, and the configuration file.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use netdb::config::{Knob, Place, Settings, Sources};
use netdb::runtime::Program;
use parking_lot::Mutex;
use tempfile::NamedTempFile;

use super::files;
use crate::cli::log::{self, FilterHandle};

/// The process of `netdb start`.
pub struct NodeProcess {
    /// The file of `--config`.
    pub file: Option<PathBuf>,
    /// Where the settings of this start came from.
    pub sources: Sources,
    pub filter: FilterHandle,
    pub filter_text: Mutex<String>,
}

impl Program for NodeProcess {
    fn log_filter(&self) -> String {
        self.filter_text.lock().clone()
    }

    fn set_log_filter(&self, text: &str) -> Result<(), String> {
        let filter = log::filter(Some(text), false).map_err(|failure| failure.words)?;
        self.filter
            .reload(filter)
            .map_err(|error| error.to_string())?;
        text.clone_into(&mut self.filter_text.lock());
        Ok(())
    }

    fn rewrite(&self, values: &[(&'static Knob, String)]) -> Option<Result<(), String>> {
        let written = rewrite(self.file.as_ref()?, values);
        for given in self.sources.iter() {
            let is_written =
                written.is_ok() && values.iter().any(|(knob, _)| knob.key == given.key);
            if is_written && !matches!(given.place, Place::File { .. }) {
                tracing::warn!(
                    "{} overrides the rewritten file; leave it out at the next start",
                    given.place
                );
            }
        }
        Some(written)
    }
}

/// Reads the file again, because the operator may have edited it since the start.
fn rewrite(file: &Path, values: &[(&Knob, String)]) -> Result<(), String> {
    if !file.is_file() {
        return Err(format!("{} is no regular file now", file.display()));
    }
    let before = files::config("--config", file).map_err(|failure| failure.words)?;
    let mut text = before.clone();
    for (knob, value) in values {
        text = Settings::rewritten(file, &text, knob, value).map_err(|error| error.to_string())?;
    }
    if text == before {
        return Ok(());
    }
    replace(file, &text)
        .map_err(|error| format!("cannot replace {}: {}", file.display(), error.kind()))
}

/// Leaves the old text or the new one, also after a crash or on a full disk. Links to the file, its
/// mode and its owner stay.
fn replace(file: &Path, text: &str) -> io::Result<()> {
    let file = file.canonicalize()?;
    let (old, directory) = (file.metadata()?, file.parent().unwrap_or(&file));
    let mut new = NamedTempFile::new_in(directory)?;
    new.write_all(text.as_bytes())?;
    // Only root may give a file away.
    let _ = fchown(&new, Some(old.uid()), Some(old.gid()));
    new.as_file().set_permissions(old.permissions())?;
    new.as_file().sync_all()?;
    new.persist(&file)?;
    fs::File::open(directory)?.sync_all()
}
