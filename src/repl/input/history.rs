//! The history of typed lines, in a file of the user.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Maximum number of lines in the history.
pub const LINES_MAX: usize = 1_000;

/// Longest line in the history: longer ones are usually pasted data.
pub const LINE_BYTES_MAX: usize = 4_096;

/// The default file name in the home directory.
const FILE_NAME: &str = ".netdb_history";

/// The file of the history; `None` if it is not kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History(Option<PathBuf>);

impl History {
    /// Uses `named` if given, else a file in `home`, else no file.
    pub fn choose(named: Option<PathBuf>, home: Option<PathBuf>) -> Self {
        Self(named.or_else(|| home.map(|home| home.join(FILE_NAME))))
    }

    /// The file. It is created if missing, and only its owner can read it, since it contains typed
    /// values. `None` if the file cannot be used; that is not worth an error.
    ///
    /// Only a regular file is used. The file is created here because rustyline would change the
    /// umask of the whole process for it, which would also affect the node.
    pub(super) fn file(&self) -> Option<&Path> {
        let path = self.0.as_deref()?;
        if !path.exists() {
            OpenOptions::new()
                .append(true)
                .create(true)
                .mode(0o600)
                .open(path)
                .ok()?;
        }
        path.is_file().then_some(path)
    }
}

/// Whether the line gives a node a password. Such lines are not saved.
pub(super) fn has_password(line: &str) -> bool {
    let line = line.to_ascii_lowercase().replace(['"', '\''], "");
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    let has = |word| words.contains(&word);
    match words.first().copied() {
        Some("auth") => true,
        Some("migrate") => has("auth") || has("auth2"),
        Some("hello") => has("auth"),
        Some("config") => has("requirepass"),
        Some("acl") => has("setuser"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn lines_with_a_password_are_known() {
        for line in [
            "auth pw",
            " AUTH default pw",
            "\"auth\" \"pw\"",
            "hello 3 auth default pw",
            "config set timeout 1 'requirepass' pw",
            "acl setuser bob >pw",
        ] {
            assert!(has_password(line), "{line}");
        }
        for line in ["", "get auth", "hello 3", "config set timeout 1"] {
            assert!(!has_password(line), "{line}");
        }
    }

    #[test]
    fn the_file_is_the_named_one_or_in_the_home_directory() {
        let at = |path: &str| History(Some(path.into()));
        assert_eq!(
            History::choose(Some("/h".into()), Some("/home/a".into())),
            at("/h")
        );
        assert_eq!(
            History::choose(None, Some("/home/a".into())),
            at("/home/a/.netdb_history")
        );
        assert_eq!(History::choose(None, None).file(), None);
    }

    #[cfg(unix)]
    #[test]
    fn the_file_is_private_and_regular() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history");
        let history = History(Some(path.clone()));
        assert_eq!(history.file(), Some(path.as_path()));
        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(History(Some("/dev/null".into())).file(), None);
        assert_eq!(History(Some(dir.path().join("no/such"))).file(), None);
    }
}
