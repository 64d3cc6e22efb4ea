//! `netdb verify`: checks a backup without a node.

use std::path::Path;

use bytes::Bytes;
use netdb_node::backup::{BackupPart, Header};
use netdb_repl::{bytes, counted};

use super::origin;
use super::source::BackupFile;
use crate::cli::failure::Result;
use crate::cli::progress::ProgressBar;

/// Checks the backup at `path` and prints a summary.
///
/// # Errors
/// If the file cannot be read or is damaged.
pub fn verify(path: &Path) -> Result<u8> {
    let mut source = BackupFile::open(path)?;
    let BackupOutline {
        header,
        libraries,
        users,
    } = check(&mut source)?;
    let totals = source.totals();
    say!(
        "{} is whole: {} in {}, {}.",
        path.display(),
        counted(totals.versions, "value"),
        counted(totals.partitions, "partition"),
        bytes(source.position())
    )?;
    say!(
        "Backup of {}, by netdb {}; key placement {}, hash seed {}.",
        origin(&header),
        header.program,
        header.key_placement.word(),
        header.hash_seed
    )?;
    if !libraries.is_empty() {
        say!("Libraries of functions: {}.", libraries.len())?;
    }
    if !header.settings.is_empty() {
        say!("Settings: {}.", header.settings.escape_debug())?;
    }
    if !users.is_empty() {
        say!("Users: {}.", users.len())?;
    }
    Ok(0)
}

/// What a backup has besides keys.
#[derive(Default)]
pub struct BackupOutline {
    pub header: Header,
    pub libraries: Vec<Bytes>,
    pub users: Vec<Bytes>,
}

/// Reads all of `source` and checks it.
///
/// # Errors
/// If the file cannot be read or is damaged.
pub fn check(source: &mut BackupFile) -> Result<BackupOutline> {
    let (mut outline, mut progress) = (BackupOutline::default(), ProgressBar::new());
    while let Some(part) = source.next()? {
        match part {
            BackupPart::Header(found) => outline.header = found,
            BackupPart::Libraries(found) => outline.libraries = found,
            BackupPart::Users(found) => outline.users = found,
            _ => {}
        }
        source.tell(&mut progress, "checking");
    }
    Ok(outline)
}
