//! Replaces a damaged database by a new one, safely at any crash: see `repair`.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use netdb_store::engine::EngineError;

use crate::files::{self, DATABASE, fsync_dir};

/// A new database that is being built.
pub(super) const BUILDING: &str = "rebuilding";
/// A new database that is complete: its repair is committed.
pub(super) const BUILT: &str = "rebuilt";
/// The files that repairs have set aside.
pub(super) const QUARANTINE: &str = "quarantine";
/// A temporary copy of the database, to examine it.
pub(super) const SCRATCH_COPY: &str = "specimen";

/// A file in `rebuilt/`. It names the folder in `quarantine/` for the old files.
const ASIDE: &str = "ASIDE";

/// The files that a repair replaces. `ROSTER` stays, because it is no part of the database.
const FILES: [&str; 5] = [DATABASE, "FORMAT", "SYNCED", "KEYSPACE", "REPLICAS"];

/// Completes a committed repair, or removes what an uncommitted one has left.
pub(crate) fn finish(dir: &Path) -> Result<(), EngineError> {
    let built = dir.join(BUILT);
    let done = if built.exists() {
        install(dir, &built)
    } else {
        remove(&dir.join(BUILDING)).and_then(|()| remove(&dir.join(SCRATCH_COPY)))
    };
    done.map_err(files::io("cannot complete the repair of", dir))
}

fn install(dir: &Path, built: &Path) -> io::Result<()> {
    let name = fs::read_to_string(built.join(ASIDE))?;
    let aside = dir.join(QUARANTINE).join(name.trim());
    fs::create_dir_all(&aside)?;
    for file in FILES {
        let (new, old) = (built.join(file), dir.join(file));
        // If the new file is missing, an interrupted attempt has moved it already.
        if new.exists() {
            if old.exists() {
                fs::rename(&old, aside.join(file))?;
            }
            fs::rename(&new, &old)?;
        }
    }
    fsync_dir(&aside)?;
    fsync_dir(&dir.join(QUARANTINE))?;
    fsync_dir(dir)?;
    fs::remove_dir_all(built)
}

pub(super) fn remove(dir: &Path) -> io::Result<()> {
    files::if_found(fs::remove_dir_all(dir)).map(drop)
}

/// The folder with the files of the last repair, if there was one.
pub fn quarantine_of(dir: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(dir.join(QUARANTINE)).ok()?;
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    paths.max()
}

/// A free name in `quarantine` for a repair at `now_s` seconds since the Unix epoch.
pub(super) fn free_name(quarantine: &Path, now_s: u64) -> String {
    let mut name = format!("{now_s:010}");
    for n in 2.. {
        if !quarantine.join(&name).exists() {
            break;
        }
        name = format!("{now_s:010}-{n}");
    }
    name
}

/// Stores in the new database which folder in the quarantine gets the old files.
pub(super) fn write_name(building: &Path, name: &str) -> io::Result<()> {
    let mut file = fs::File::create(building.join(ASIDE))?;
    writeln!(file, "{name}")?;
    file.sync_all()?;
    fsync_dir(building)
}
