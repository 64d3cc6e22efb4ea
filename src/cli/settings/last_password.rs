//! The password with which a node was last started.
//!
//! The password belongs to the cluster, so an old one in the settings of a node must not come back. One
//! that differs from the node's last is news, though: the operator has changed the secret.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use netdb_config::Password;
use netdb_core::formats::PASSWORD;
use tokio::sync::Notify;

use super::files;

/// Its one line has the number of the format, and the hash of the password or `none`.
const FILE: &str = "last-password";

/// How long a start waits until the cluster has a new password. Other members may be down.
const ADOPTION_WAIT: Duration = Duration::from_secs(5);

/// The record of a password that is not written yet.
pub struct PasswordRecord {
    file: PathBuf,
    line: String,
    written: Notify,
}

impl PasswordRecord {
    /// The record to write once the cluster has this password; none if the cluster's own is to stay.
    pub fn if_changed(directory: PathBuf, password: Option<Password>) -> Option<Self> {
        let (format, file) = (format!("{} ", PASSWORD.written), directory.join(FILE));
        let line = format!(
            "{format}{}\n",
            password.map_or("none".to_owned(), |password| password.hex())
        );
        let record = Self {
            file,
            line,
            written: Notify::new(),
        };
        let Ok(last) = fs::read_to_string(&record.file) else {
            record.write();
            return None;
        };
        (password.is_some() && last.starts_with(&format) && last != record.line).then_some(record)
    }

    pub fn write(&self) {
        if let Err(error) = files::replace(&self.file, self.line.as_bytes(), None) {
            tracing::warn!(%error, "cannot record the password of this start");
        }
        self.written.notify_one();
    }

    /// Returns when the password would outlast a kill, unless that takes long.
    pub async fn adopted(&self) {
        let _ = tokio::time::timeout(ADOPTION_WAIT, self.written.notified()).await;
    }
}
