//! The files beside the database: `LOCK`, `FORMAT`, `SYNCED`, `KEYSPACE`, `REPLICAS` and
//! `ROSTER`.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use netdb_core::formats::{DIRECTORY, DIRECTORY_SLOTS, DIRECTORY_SLOTS_EARLIER};
use netdb_core::placement::{KeyPlacement, Keyspace, PartitionId};
use netdb_store::engine::{EngineError, NOTE_BYTES_MAX};

use super::records::{open_record, seal_record};

/// The folder with the journals and tables. It has the name of the library that wrote it up to
/// directory format 17.
pub(crate) const DATABASE: &str = "fjall";

/// The text before the number in `FORMAT`. A line end follows the number.
const FORMAT_BEGIN: &str = "netdb data ";

/// The most bytes that are read of a small file.
const SMALL_FILE_MAX: u64 = 256;

/// The most bytes that are read of `REPLICAS`: more than it takes to list every second one of
/// 65,536 partitions.
const REPLICAS_BYTES_MAX: u64 = 512 * 1024;

/// The most bytes that are read of `ROSTER`: a note, and the version, length and checksum of its
/// record.
const ROSTER_BYTES_MAX: u64 = NOTE_BYTES_MAX as u64 + 32;

/// This process's hold on a directory.
pub(super) struct DirectoryLock(File);

impl Drop for DirectoryLock {
    /// Unlocks explicitly. Closing the file is not enough: a child process that another thread is
    /// spawning has a copy of the descriptor until its `exec`, and would keep the lock until then.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

/// Locks the directory for this process. The error names the process that has it already.
pub(super) fn lock(dir: &Path) -> Result<DirectoryLock, EngineError> {
    let path = dir.join("LOCK");
    let mut file = open_small(&path)?;
    take(dir, &path, &file)?;
    let pid = format!("{}\n", std::process::id());
    file.set_len(0)
        .and_then(|()| file.write_all(pid.as_bytes()))
        .map_err(io("cannot write", &path))?;
    Ok(DirectoryLock(file))
}

/// Locks the directory like [`lock`], but writes nothing. `None` if no process has ever locked the
/// directory.
pub(super) fn lock_to_read(dir: &Path) -> Result<Option<DirectoryLock>, EngineError> {
    let path = dir.join("LOCK");
    let Some(file) = if_found(File::open(&path)).map_err(io("cannot open", &path))? else {
        return Ok(None);
    };
    take(dir, &path, &file)?;
    Ok(Some(DirectoryLock(file)))
}

fn take(dir: &Path, path: &Path, file: &File) -> Result<(), EngineError> {
    match file.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => {
            let pid = read_if_any(path, SMALL_FILE_MAX)?.unwrap_or_default();
            Err(EngineError::Locked {
                dir: dir.display().to_string(),
                pid: String::from_utf8_lossy(&pid).trim().to_owned(),
            })
        }
        Err(TryLockError::Error(source)) => Err(io("cannot lock", path)(source)),
    }
}

/// Refuses a directory of another format.
///
/// # Errors
/// [`EngineError::Format`] for another version, [`EngineError::Damaged`] if there is no version.
pub(super) fn check_format(dir: &Path) -> Result<(), EngineError> {
    let number = read_format(dir)?.ok_or(EngineError::Damaged("FORMAT does not name a version"))?;
    DIRECTORY
        .check(number)
        .map_err(|format| EngineError::Format {
            dir: dir.display().to_string(),
            format,
        })
}

/// Refuses a directory that names another format, before anything in it is changed. A directory
/// that names no format may be new, or in the middle of a repair.
pub(super) fn check_named_format(dir: &Path) -> Result<(), EngineError> {
    match check_format(dir) {
        Err(error) if error.is_damage() => Ok(()),
        checked => checked,
    }
}

/// Refuses a directory whose format this release cannot read. Any other directory gets the current
/// format, so that earlier releases refuse it. The format is on disk when this returns.
pub(super) fn raise_format(dir: &Path) -> Result<(), EngineError> {
    match check_format(dir) {
        // Without a database the directory is new, or its creation was interrupted.
        Err(error) if error.is_damage() && !dir.join(DATABASE).exists() => {}
        checked => checked?,
    }
    if read_format(dir)?.is_some_and(has_slots) {
        write_format(dir, DIRECTORY_SLOTS)
    } else {
        write_format(dir, DIRECTORY.written)
    }
}

/// Whether the keys of a directory of this format are placed by slots.
pub(super) fn has_slots(format: u64) -> bool {
    format == DIRECTORY_SLOTS || DIRECTORY_SLOTS_EARLIER.contains(&format)
}

/// The number in `FORMAT`; `None` if the file is missing or damaged.
pub(super) fn read_format(dir: &Path) -> Result<Option<u64>, EngineError> {
    let found = read_if_any(&dir.join("FORMAT"), SMALL_FILE_MAX)?.unwrap_or_default();
    let found = String::from_utf8_lossy(&found);
    let number = found.strip_prefix(FORMAT_BEGIN);
    Ok(number.and_then(|rest| rest.strip_suffix('\n')?.parse().ok()))
}

fn write_format(dir: &Path, number: u64) -> Result<(), EngineError> {
    if read_format(dir)? == Some(number) {
        return Ok(());
    }
    replace(
        dir,
        "FORMAT",
        format!("{FORMAT_BEGIN}{number}\n").as_bytes(),
    )
}

/// The number in `SYNCED`; `None` if the file is missing or damaged.
pub(super) fn read_synced(dir: &Path) -> Result<Option<u64>, EngineError> {
    read_record(dir, "SYNCED", b"synced", SMALL_FILE_MAX)
}

/// Refuses a database that ends at batch `found` although `confirmed` was synced.
pub(super) fn check_synced(dir: &Path, found: u64, confirmed: u64) -> Result<(), EngineError> {
    if found < confirmed {
        Err(EngineError::Behind {
            dir: dir.display().to_string(),
            found,
            confirmed,
        })
    } else {
        Ok(())
    }
}

/// How keys are placed, from `KEYSPACE`; `None` if the file is missing or damaged.
pub(super) fn read_keyspace(dir: &Path) -> Result<Option<Keyspace>, EngineError> {
    for placement in [KeyPlacement::Slots, KeyPlacement::Hash] {
        let found = read_record(dir, "KEYSPACE", keyspace_place(placement), SMALL_FILE_MAX)?;
        if let Some((partitions, seed)) = found {
            return Ok(Some(
                Keyspace::by_hash(partitions, seed).placed_by(placement),
            ));
        }
    }
    Ok(None)
}

/// Stores how keys are placed, and the matching format. `FORMAT` says slots whenever `KEYSPACE`
/// does, because `FORMAT` is the fallback if `KEYSPACE` is lost.
pub(super) fn write_keyspace(dir: &Path, keyspace: Keyspace) -> Result<(), EngineError> {
    let placement = keyspace.key_placement;
    if placement == KeyPlacement::Slots {
        write_format(dir, DIRECTORY_SLOTS)?;
    }
    let value = (keyspace.partitions, keyspace.hash_seed);
    write_record(dir, "KEYSPACE", keyspace_place(placement), &value)?;
    if placement == KeyPlacement::Hash {
        write_format(dir, DIRECTORY.written)?;
    }
    Ok(())
}

/// The place that the checksum of `KEYSPACE` covers. It tells the placements apart, so an earlier
/// release finds no record that it could misread, and goes on to refuse the format.
fn keyspace_place(placement: KeyPlacement) -> &'static [u8] {
    match placement {
        KeyPlacement::Hash => b"keyspace",
        KeyPlacement::Slots => b"slots",
    }
}

/// The partitions that have had another replica, from `REPLICAS`; `None` if the file is missing or
/// damaged. The file is needed only when the database cannot be read.
pub(super) fn read_replicated(dir: &Path) -> Result<Option<BTreeSet<PartitionId>>, EngineError> {
    let runs: Option<Vec<(u16, u16)>> =
        read_record(dir, "REPLICAS", b"replicas", REPLICAS_BYTES_MAX)?;
    let partitions = |runs: Vec<(u16, u16)>| {
        let partitions = runs.into_iter().flat_map(|(first, last)| first..=last);
        partitions.map(PartitionId).collect()
    };
    Ok(runs.map(partitions))
}

/// Stores which partitions have had another replica.
pub(super) fn write_replicated(
    dir: &Path,
    partitions: &BTreeSet<PartitionId>,
) -> Result<(), EngineError> {
    let mut runs: Vec<(u16, u16)> = Vec::new();
    for partition in partitions {
        match runs.last_mut() {
            Some((_, last)) if last.checked_add(1) == Some(partition.0) => *last = partition.0,
            _ => runs.push((partition.0, partition.0)),
        }
    }
    write_record(dir, "REPLICAS", b"replicas", &runs)
}

/// The note from `ROSTER`; `None` if the file is missing, damaged, or too long for a note.
pub(super) fn read_note(dir: &Path) -> Result<Option<Bytes>, EngineError> {
    let length = fs::metadata(dir.join("ROSTER")).map_or(0, |file| file.len());
    if length > ROSTER_BYTES_MAX {
        Ok(None)
    } else {
        read_record(dir, "ROSTER", b"roster", ROSTER_BYTES_MAX)
    }
}

/// Replaces the note.
pub(super) fn write_note(dir: &Path, note: &[u8]) -> Result<(), EngineError> {
    write_record(dir, "ROSTER", b"roster", &Bytes::copy_from_slice(note))
}

/// The value in a file; `None` if the file is missing or damaged. A record of a later release is an
/// error.
fn read_record<T: serde::de::DeserializeOwned>(
    dir: &Path,
    name: &str,
    place: &[u8],
    bytes_max: u64,
) -> Result<Option<T>, EngineError> {
    let Some(record) = read_if_any(&dir.join(name), bytes_max)? else {
        return Ok(None);
    };
    match open_record(place, &record) {
        Err(error) if error.is_damage() => Ok(None),
        opened => opened.map(Some),
    }
}

/// Replaces a file by a record, completely or not at all.
fn write_record<T: serde::Serialize>(
    dir: &Path,
    name: &str,
    place: &[u8],
    value: &T,
) -> Result<(), EngineError> {
    replace(dir, name, &seal_record(place, value)?)
}

/// Replaces the content of a file, completely or not at all.
fn replace(dir: &Path, name: &str, bytes: &[u8]) -> Result<(), EngineError> {
    let (path, new) = (dir.join(name), dir.join(format!("{name}.new")));
    let written = File::create(&new)
        .and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()))
        .and_then(|()| fs::rename(&new, &path))
        .and_then(|()| fsync_dir(dir));
    written.map_err(io("cannot write", &path))
}

/// The free and the total bytes of the file system that `dir` is on.
pub(super) fn room_of(dir: &Path) -> Result<(u64, u64), EngineError> {
    let stat = rustix::fs::statvfs(dir).map_err(|error| io("cannot look at", dir)(error.into()))?;
    let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    Ok((bytes(stat.f_bavail), bytes(stat.f_blocks)))
}

/// Makes created, renamed and removed files in `dir` survive a loss of power.
pub(super) fn fsync_dir(dir: &Path) -> std::io::Result<()> {
    File::open(dir)?.sync_all()
}

fn read_if_any(path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>, EngineError> {
    let Some(file) = if_found(File::open(path)).map_err(io("cannot open", path))? else {
        return Ok(None);
    };
    let mut bytes = Vec::new();
    let read = file.take(bytes_max).read_to_end(&mut bytes);
    read.map_err(io("cannot read", path))?;
    Ok(Some(bytes))
}

/// `None` if the file or folder does not exist.
pub(super) fn if_found<T>(done: std::io::Result<T>) -> std::io::Result<Option<T>> {
    match done {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        done => done.map(Some),
    }
}

pub(super) fn open_small(path: &PathBuf) -> Result<File, EngineError> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
        .map_err(io("cannot open", path))
}

pub(super) fn io(what: &str, path: &Path) -> impl FnOnce(std::io::Error) -> EngineError {
    let what = format!("{what} {}", path.display());
    move |source| EngineError::Io { what, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_free_although_a_child_still_has_the_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let held = lock(dir.path()).unwrap();
        let _inherited = held.0.try_clone().unwrap();
        assert!(lock(dir.path()).is_err());
        drop(held);
        assert!(lock(dir.path()).is_ok());
    }
}
