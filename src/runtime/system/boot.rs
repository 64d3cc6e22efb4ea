//! Whether the system may have lost writes that a process had handed to it, but not forced to disk.
//!
//! Such writes outlive the process. They do not outlive the boot of the machine, nor a file system
//! that goes down and is mounted again, and an earlier copy of a directory lacks them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

/// A number that is the same at two starts only if `directory` still has all that was written to
/// it in between. `None` if the system does not tell its boots apart.
pub(crate) fn boot_of(directory: &Path) -> Option<u64> {
    let boot = fs::read("/proc/sys/kernel/random/boot_id").ok()?;
    let found = fs::metadata(directory).ok()?;
    let mounting = mounting_of(directory, found.dev());
    // A copy that is put in the place of the directory may get its inode, but was created later.
    let folder = (found.dev(), found.ino(), found.created().ok());
    let all = format!("{boot:?} {mounting:?} {folder:?}");
    (!boot.is_empty()).then(|| xxh3_64(all.as_bytes()))
}

/// A number that changes when the file system of `directory` is mounted anew.
#[cfg(target_os = "linux")]
fn mounting_of(directory: &Path, device: u64) -> Option<u64> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};

    /// File systems that have a folder in `/sys/fs`, named after their device, while mounted.
    const LISTED: [&str; 3] = ["ext4", "xfs", "f2fs"];
    /// `STATX_MNT_ID_UNIQUE` of Linux 6.8. The plain id of a mount is given again to the next one.
    const UNIQUE_MOUNT: StatxFlags = StatxFlags::from_bits_retain(0x4000);

    // That folder gets a new inode at each mounting, and is the same for all containers.
    let listed = || {
        let link = format!("/sys/dev/block/{}:{}", major(device), minor(device));
        let link = fs::read_link(link).ok()?;
        let name = link.file_name()?;
        let folders = LISTED.map(|kind| Path::new("/sys/fs").join(kind).join(name));
        let found = folders.iter().find_map(|folder| fs::metadata(folder).ok());
        found.map(|folder| folder.ino())
    };
    // This also changes with each start of a container, which errs on the safe side.
    let unique = || {
        let found = statx(CWD, directory, AtFlags::empty(), UNIQUE_MOUNT).ok()?;
        (found.stx_mask & UNIQUE_MOUNT.bits() != 0).then_some(found.stx_mnt_id)
    };
    listed().or_else(unique)
}

#[cfg(not(target_os = "linux"))]
fn mounting_of(_: &Path, _: u64) -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_keeps_its_number_and_another_in_its_place_does_not_get_it() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("store");
        assert_eq!(boot_of(&directory), None);
        fs::create_dir(&directory).unwrap();
        let first = boot_of(&directory);
        assert_eq!(first.is_some(), cfg!(target_os = "linux"));
        fs::write(directory.join("file"), "written").unwrap();
        assert_eq!(boot_of(&directory), first);
        let copy = parent.path().join("copy");
        fs::create_dir(&copy).unwrap();
        fs::remove_dir_all(&directory).unwrap();
        fs::rename(&copy, &directory).unwrap();
        assert!(first.is_none() || boot_of(&directory) != first);
    }
}
