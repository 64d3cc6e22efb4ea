//! Reads the files that an operator names, and says in the operator's words why one cannot be read.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The bytes of a file; none if it has more than `limit`, since a wrong path may name any file.
///
/// # Errors
/// The words of [`unreadable`].
pub fn read_within(path: &Path, limit: u64) -> Result<Option<Vec<u8>>, String> {
    let mut bytes = Vec::new();
    let length = File::open(path)
        .and_then(|file| file.take(limit + 1).read_to_end(&mut bytes))
        .map_err(|error| unreadable(&error))?;
    Ok((length as u64 <= limit).then_some(bytes))
}

/// Why a file cannot be read, and how to fix it. The words continue the file's name.
pub fn unreadable(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "does not exist; give the path of a file".to_owned(),
        io::ErrorKind::IsADirectory => "is a directory; give the path of a file".to_owned(),
        io::ErrorKind::PermissionDenied => "may not be read by this user".to_owned(),
        _ => format!("cannot be read: {error}"),
    }
}
