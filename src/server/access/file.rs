//! What a node does with its file of users: at its start, on `ACL LOAD` and on `ACL SAVE`.
//!
//! Users belong to the cluster, a file to one node. So a start only *founds* users, as it does a
//! password: a node with an old file must not bring back a replaced password or a deleted user.
//! After that, only `ACL LOAD` makes a file count.

use std::sync::Arc;

use netdb_config::USER_DEFAULT;
use netdb_config::log::warn;
use netdb_node::request::RequestError;
use netdb_runtime::{Handle, UsersFile};
use tokio::task::spawn_blocking;

use super::file_users::FileUsers;
use super::table::{Users, change_all};
use super::user::User;
use super::{Access, records};
use crate::failure::Failure;
use crate::spec::CommandTable;
use crate::state::ServerState;

impl Access {
    /// Takes the users of the node's file, if it has one, before any client is served.
    ///
    /// # Errors
    /// As of [`FileUsers::parse`].
    pub(crate) fn use_file(&self, node: &Handle) -> Result<(), String> {
        if let Some(file) = file_of(node) {
            self.file
                .begin(FileUsers::parse(self.table, file.first_text())?);
            self.use_settings();
        }
        Ok(())
    }

    /// Gives a cluster without a user `default` the users of the file that it lacks. Returns false
    /// while that must wait.
    pub(super) async fn found_file(&self, node: &Handle) -> Result<bool, RequestError> {
        // The cluster may yet become a part of one that has its users.
        if self.file.unsettled().is_some() && node.operator().is_established() {
            let _alone = self.changing.lock().await;
            self.found_file_now(node).await?;
        }
        Ok(self.file.unsettled().is_none())
    }

    /// The same at once, for a caller that holds `changing`. It must precede a change of the user
    /// `default`, after which the file no longer counts.
    pub(super) async fn found_file_now(&self, node: &Handle) -> Result<(), RequestError> {
        let Some(first) = self.file.unsettled() else {
            return Ok(());
        };
        let default = records::stored(self.table, node, USER_DEFAULT.as_bytes()).await?;
        if default.record.is_none() {
            for (name, user) in first.in_order() {
                records::found(self.table, node, name, User::clone(user)).await?;
            }
        }
        // From here on the table is made without the file, so the mirror must have its users.
        self.mirror.read_stale(node).await?;
        self.file.settle();
        if !first.changes(&self.users()).is_empty() {
            warn!(
                "the users in this node's aclfile are not the cluster's, which count; ACL LOAD \
                 gives the cluster those of the file, ACL SAVE the file those of the cluster"
            );
        }
        Ok(())
    }
}

/// `ACL LOAD`: makes the users in this node's file those of the cluster. A file with a mistake
/// changes nothing.
pub async fn load(node: &Handle, shared: &ServerState) -> Result<(), Failure> {
    let file = file_of(node).ok_or(Failure::new(
        "ERR This Redis instance is not configured to use an ACL file. Start the node with \
         --aclfile, or use ACL SETUSER: the cluster keeps its users by itself.",
    ))?;
    let _alone = shared.access.file.lock().await;
    let table = shared.table;
    let read = spawn_blocking(move || {
        let users = FileUsers::parse(table, &file.read()?);
        users.map_err(|why| format!("{}:{why}", file.path().display()))
    });
    let unchanged = |why: String| Failure::err(format!("{why}. No user was changed"));
    let users = read.await.map_err(Failure::err)?.map_err(unchanged)?;
    let changes = users.changes(&shared.access.users());
    change_all(node, shared, changes).await
}

/// `ACL SAVE`: replaces this node's file, if it has one, by the users of the cluster.
pub async fn save(node: &Handle, shared: &ServerState) -> Result<(), Failure> {
    let Some(file) = file_of(node) else {
        return Ok(());
    };
    let _alone = shared.access.file.lock().await;
    let (table, users) = (shared.table, shared.access.users());
    let saved = spawn_blocking(move || file.replace(&text(table, &users)?));
    saved.await.map_err(Failure::err)?.map_err(Failure::err)
}

/// A user as a line of a file, and of `ACL LIST`.
pub fn line(name: &[u8], user: &User) -> Vec<u8> {
    [&b"user "[..], name, b" ", &user.rules()].concat()
}

/// The text of a file with these users. A line end in a name or pattern must not become a rule.
fn text(table: &'static CommandTable, users: &Users) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    for (name, user) in users.iter() {
        let line = line(name, user);
        let is_word = |byte: &u8| !matches!(byte, b'\t' | b'\n' | b'\r');
        let read = FileUsers::parse(table, &line).unwrap_or_default();
        if !line.iter().all(is_word) || !read.has(name) {
            let name = name.escape_ascii();
            return Err(format!(
                "the name or a pattern of the user '{name}' cannot be in a file"
            ));
        }
        text.extend(line);
        text.push(b'\n');
    }
    Ok(text)
}

fn file_of(node: &Handle) -> Option<Arc<dyn UsersFile>> {
    node.settings().program()?.users_file()
}
