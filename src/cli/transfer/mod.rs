//! `netdb backup`, `netdb restore` and `netdb verify`: a cluster's data in a file.
//!
//! Nodes send and receive pieces (`NETDB BACKUP`, `NETDB RESTORE`) of the partitions that they
//! serve; the file has all partitions in frames ([`netdb_node::backup`]). Everything is checked: written
//! files can be read, and a restore sends nothing before the whole file was read and found intact.

mod backup;
mod databases;
mod libraries;
mod nodes;
mod regrouped;
mod restore;
mod settings;
mod source;
pub mod steps;
pub mod target;
mod verify;

use netdb_node::backup::Header;
use netdb_repl::utc;

pub use backup::backup;
pub use restore::{CheckedBackup, restore};
pub use verify::verify;

/// The origin of a backup.
pub fn origin(header: &Header) -> String {
    let (node, cluster) = (&header.node, &header.cluster);
    format!("{node} (cluster {cluster}, {})", utc(header.taken_ms))
}

/// `a`, `a and b`, `a, b and c`.
pub fn listed<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<String> = names.into_iter().cloned().collect();
    match names.as_slice() {
        [] => String::new(),
        [one] => one.clone(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

/// What a node does before it can serve a backup, given the members that it waits for.
fn reason_to_wait(members: &[String]) -> String {
    if members.is_empty() {
        "finishing earlier changes".to_owned()
    } else {
        format!("fetching what {} had", listed(members))
    }
}

#[cfg(test)]
mod tests;
