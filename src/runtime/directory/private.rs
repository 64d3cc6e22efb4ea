//! File permissions: only the node's own user may access its data.

use std::fs::{DirBuilder, metadata};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use netdb_config::log::warn;
use rustix::fs::Mode;
use rustix::process::umask;

/// The permission bits of group and others.
const OF_OTHERS: u32 = 0o077;

/// Makes all files that the process creates from now on, also those of the database, accessible to
/// its own user only. For programs that are a node; a program that embeds one keeps its umask.
pub fn keep_files_private() {
    umask(Mode::from_raw_mode(OF_OTHERS));
}

/// Whether other users have any access to the file or directory at `path`.
pub fn is_open_to_others(path: &Path) -> bool {
    metadata(path).is_ok_and(|found| found.permissions().mode() & OF_OTHERS != 0)
}

/// Creates a data directory. An existing one stays as it is.
pub(crate) fn make(directory: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o777 & !OF_OTHERS);
    builder.create(directory)?;
    if is_open_to_others(directory) {
        let path = directory.display();
        warn!(%path, "others may read the data directory; chmod 700 it");
    }
    Ok(())
}
