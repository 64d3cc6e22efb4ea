//! What a node does with its file of users: at its start, on `ACL LOAD` and on `ACL SAVE`.
//!
//! Users belong to the cluster, a file to one node. So a start only *founds* users and the
//! password, that is, stores them where the cluster has none: a node with an old file must not
//! bring back a replaced password or a deleted user. After that, a start applies only the *edits*:
//! the users whose lines have changed since the node's last start, `ACL LOAD` or `ACL SAVE`.
//!
//! The file is like Redis's `aclfile`: `user NAME RULE …` in each line.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use netdb_config::USER_DEFAULT;
use netdb_config::log::{debug, info, warn};
use netdb_node::request::RequestError;
use netdb_runtime::{Handle, UsersFile, aside};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::following::catch_up;
use super::table::{Users, change_all, check_size};
use super::user::User;
use super::{Access, records};
use crate::failure::{Failure, quoted};
use crate::spec::CommandTable;
use crate::state::ServerState;

impl Access {
    /// Takes the users of the node's file, if it has one, before any client is served.
    ///
    /// # Errors
    /// The same as for [`FileUsers::parse`].
    pub(crate) fn use_file(&self, node: &Handle) -> Result<(), String> {
        if let Some(file) = file_of(node) {
            let _ = self
                .file
                .first
                .set(FileUsers::parse(self.table, file.first_text())?);
            self.use_settings();
        }
        let program = node.settings().program();
        if let Some(before) = program.and_then(|program| program.users_before_edits()) {
            let before = FileUsers::parse(self.table, before)?;
            *self.file.edits.lock() = Some(self.edits_since(&before));
        }
        Ok(())
    }

    fn edits_since(&self, before: &FileUsers) -> UserChanges {
        let now = self.file.first.get_or_init(FileUsers::default);
        let mut edits = now.changes(before.0.iter().map(|(name, user)| (name, &**user)));
        if before.has(USER_DEFAULT.as_bytes()) && !now.has(USER_DEFAULT.as_bytes()) {
            match self.settings.read().password {
                None => warn!(
                    "the user default is no longer in the configuration, but stays unchanged, so \
                     that a start without a password does not expose the cluster; ACL SETUSER \
                     default changes that user"
                ),
                password => edits.push((
                    USER_DEFAULT.into(),
                    Some(User::unlimited(self.table, password)),
                )),
            }
        }
        edits
    }

    /// If the cluster has no user `default`, stores those users of the file that it lacks. Returns
    /// false while that must wait.
    pub(super) async fn found_file(&self, node: &Handle) -> Result<bool, RequestError> {
        // A provisional cluster may yet merge into one that has its own users.
        if self.file.unsettled().is_some() && !node.requests().is_system_provisional() {
            let _alone = self.changing.lock().await;
            self.found_file_now(node).await?;
        }
        Ok(self.file.unsettled().is_none())
    }

    /// Like `found_file`, but at once, for a caller that holds `changing`. This must precede a
    /// change of the user `default`, after which the file no longer counts.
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
        self.file.is_settled.store(true, Ordering::Relaxed);
        let changes = first.changes(self.users().iter());
        if let Some((name, _)) = changes.iter().find(|(_, user)| user.is_some()) {
            warn!(
                user = %name.escape_ascii(),
                "a user in this node's configuration differs from the cluster's, and the cluster's \
                 applies; edit that line and restart, or use ACL SETUSER, or with an aclfile ACL \
                 LOAD"
            );
        }
        Ok(())
    }
}

/// Tries to give the cluster the edits since this node's last start. Returns whether there were any.
pub(super) async fn adopt_edits(node: &Handle, shared: &ServerState) -> bool {
    let file = &shared.access.file;
    if !file.has_edits() {
        return false;
    }
    let _alone = file.in_use.lock().await;
    let (Some(edits), Some(first)) = (file.edits.lock().clone(), file.first.get()) else {
        return false;
    };
    let users = Vec::from_iter(edits.iter().map(|(name, _)| quoted(name, 128))).join(", ");
    match change_all(node, shared, edits).await {
        Ok(()) => {
            *file.edits.lock() = None;
            info!(
                users,
                "the users that were edited since the last start are now the cluster's"
            );
            record(node, &first.text());
        }
        Err(failure) => debug!(
            why = failure.line(),
            "the edited users are not on all members yet"
        ),
    }
    true
}

/// Makes `text` what the next start compares the file with.
fn record(node: &Handle, text: &[u8]) {
    if let Some(program) = node.settings().program() {
        aside(true, || program.record_users(text));
    }
}

/// `ACL LOAD`: makes the users in this node's file those of the cluster. A file with a mistake
/// changes nothing.
pub async fn load(node: &Handle, shared: &ServerState) -> Result<(), Failure> {
    let file = file_of(node).ok_or(Failure::new(
        "ERR This Redis instance is not configured to use an ACL file. Start the node with \
         --aclfile, or use ACL SETUSER: the cluster keeps its users by itself.",
    ))?;
    let _alone = shared.access.file.in_use.lock().await;
    let table = shared.table;
    let read = spawn_blocking(move || {
        let users = FileUsers::parse(table, &file.read()?);
        users.map_err(|why| format!("{}:{why}", file.path().display()))
    });
    let unchanged = |why: String| Failure::err(format!("{why}. No user was changed"));
    let users = read.await.map_err(Failure::err)?.map_err(unchanged)?;
    if shared.access.file.edits.lock().take().is_some() {
        // The table must show what the cluster has.
        catch_up(node, shared).await?;
    }
    let changes = users.changes(shared.access.users().iter());
    change_all(node, shared, changes).await?;
    record(node, &users.text());
    Ok(())
}

/// `ACL SAVE`: replaces this node's file, if it has one, by the users of the cluster.
pub async fn save(node: &Handle, shared: &ServerState) -> Result<(), Failure> {
    let Some(file) = file_of(node) else {
        return Ok(());
    };
    let _alone = shared.access.file.in_use.lock().await;
    let (table, users) = (shared.table, shared.access.users());
    let saved = spawn_blocking(move || {
        text(table, &users).and_then(|text| file.replace(&text).map(|()| text))
    });
    let text = saved.await.map_err(Failure::err)?.map_err(Failure::err)?;
    // Edits that the cluster lacks must still be edits at the next start.
    if !shared.access.file.has_edits() {
        record(node, &text);
    }
    Ok(())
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

/// The users in a file, by name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FileUsers(BTreeMap<Bytes, Arc<User>>);

/// The new user of each name, or none to delete that user.
type UserChanges = Vec<(Bytes, Option<User>)>;

/// What a node keeps of its file.
#[derive(Debug, Default)]
pub(super) struct FileOfNode {
    /// The users that the file had at the start.
    first: OnceLock<FileUsers>,
    /// Whether the users in `first` were stored in the cluster, or the cluster turned out to have
    /// its own.
    is_settled: AtomicBool,
    /// The edits since the last start. They hold on this node from its first client on, and are kept
    /// until the cluster has them.
    edits: Mutex<Option<UserChanges>>,
    /// Held by `ACL LOAD` and `ACL SAVE`: half of a load must not be saved.
    in_use: tokio::sync::Mutex<()>,
}

impl FileUsers {
    /// Reads a text. A comment begins with a `#` that is first in its line or stands alone.
    ///
    /// # Errors
    /// The number of the first wrong line, and what is wrong with it.
    pub fn parse(table: &'static CommandTable, text: &[u8]) -> Result<Self, String> {
        let mut users = Self::default();
        for (number, line) in (1_usize..).zip(text.split(|byte| *byte == b'\n')) {
            let lines = line.split(|byte| *byte == b'\r');
            for line in lines.filter(|line| !line.trim_ascii_start().starts_with(b"#")) {
                users.add(table, line).map_err(|failure| {
                    let why = failure.line();
                    format!("{number}: {}", why.strip_prefix("ERR ").unwrap_or(why))
                })?;
            }
        }
        Ok(users)
    }

    fn add(&mut self, table: &'static CommandTable, line: &[u8]) -> Result<(), Failure> {
        let words = line.split(|byte| matches!(byte, b' ' | b'\t'));
        let words = words.filter(|word| !word.is_empty());
        let words = words.take_while(|word| !matches!(**word, [b'#']));
        let words: Vec<Bytes> = words.map(Bytes::copy_from_slice).collect();
        let (name, rules) = match words.as_slice() {
            [] => return Ok(()),
            [first, name, rules @ ..] if first == "user" && !name.contains(&0) => (name, rules),
            _ => return Err(Failure::err("a line must begin with 'user' and a name")),
        };
        let mut user = User::new(table);
        user.apply(rules)?;
        let others =
            self.0.len() + usize::from(name != USER_DEFAULT && !self.has(USER_DEFAULT.as_bytes()));
        check_size(name, &user, others)?;
        match self.0.insert(name.clone(), Arc::new(user)) {
            None => Ok(()),
            Some(_) => Err(Failure::err(format!(
                "Duplicate user '{}' found",
                quoted(name, 128)
            ))),
        }
    }

    /// A file with these users and the hashes of their passwords. Equal users give equal texts.
    pub fn text(&self) -> Vec<u8> {
        let lines = self.0.iter().map(|(name, user)| line(name, user));
        lines
            .flat_map(|line| line.into_iter().chain(*b"\n"))
            .collect()
    }

    /// Whether the file has a user of that name.
    fn has(&self, name: &[u8]) -> bool {
        self.0.contains_key(name)
    }

    /// The users, with `default` last: storing `default` ends the founding of users, and it may be
    /// an operator's only way to log in.
    fn in_order(&self) -> Vec<(&Bytes, &Arc<User>)> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(name, _)| **name == USER_DEFAULT);
        all
    }

    /// The changes that turn `users` into the users of the file.
    fn changes<'a>(&self, users: impl Iterator<Item = (&'a Bytes, &'a User)>) -> UserChanges {
        let users = BTreeMap::from_iter(users);
        let gone = users
            .keys()
            .filter(|name| **name != USER_DEFAULT && !self.has(name));
        let mut changes = Vec::from_iter(gone.map(|name| (Bytes::clone(name), None)));
        for (name, user) in self.in_order() {
            if users.get(name) != Some(&&**user) {
                changes.push((name.clone(), Some(User::clone(user))));
            }
        }
        changes
    }
}

impl FileOfNode {
    fn has_edits(&self) -> bool {
        self.edits.lock().is_some()
    }

    /// These users after the edits that the cluster may still lack.
    pub(super) fn edited(
        &self,
        mut users: BTreeMap<Bytes, Arc<User>>,
    ) -> BTreeMap<Bytes, Arc<User>> {
        for (name, user) in self.edits.lock().iter().flatten() {
            match user {
                Some(user) => users.insert(name.clone(), Arc::new(user.clone())),
                None => users.remove(name),
            };
        }
        users
    }

    fn unsettled(&self) -> Option<&FileUsers> {
        self.first
            .get()
            .filter(|_| !self.is_settled.load(Ordering::Relaxed))
    }

    /// The users of the file that count on this node until they are founded. `is_stored` says
    /// whether the cluster has a record of a name.
    pub(super) fn unfounded(
        &self,
        is_stored: impl Fn(&[u8]) -> bool,
    ) -> BTreeMap<Bytes, Arc<User>> {
        let first = self
            .unsettled()
            .filter(|_| !is_stored(USER_DEFAULT.as_bytes()));
        let mut users = first.map(|first| first.0.clone()).unwrap_or_default();
        users.retain(|name, _| !is_stored(name));
        users
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::sample::TABLE;

    fn parse(text: &str) -> Result<FileUsers, String> {
        FileUsers::parse(&TABLE, text.as_bytes())
    }

    #[test]
    fn a_file_is_read_however_it_was_written() {
        let plain = parse("user a on >pw ~a +get (~b +set)\nuser b\n").unwrap();
        assert_eq!(plain.0.len(), 2);
        for text in [
            "user a on >pw ~a +get (~b +set)\r\nuser b",
            "user a on >pw ~a +get (~b +set)\ruser b\r",
            "#users\n\n  user\ta  on >pw ~a +get ( ~b +set ) # the app\n \n # user c\nuser b",
        ] {
            assert_eq!(parse(text).unwrap(), plain, "{text:?}");
        }
        assert_eq!(parse(""), Ok(FileUsers::default()));
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        let long = format!("user {}", "n".repeat(1_000));
        for (text, why) in [
            (
                "user a\r\n\r\nuser b -flushal",
                "3: Error in ACL SETUSER modifier '-flushal'",
            ),
            ("user a\nuser a", "2: Duplicate user 'a'"),
            ("requirepass secret", "1: a line must begin with 'user'"),
            ("user", "1: a line must begin with 'user'"),
            ("user a (+get", "1: Unmatched parenthesis"),
            (long.as_str(), "1: there can be"),
        ] {
            let refused = parse(text).unwrap_err();
            assert!(refused.starts_with(why), "{refused}");
        }
    }

    #[test]
    fn a_file_counts_until_the_cluster_has_a_default_user_and_never_against_a_record() {
        let file = FileOfNode::default();
        file.first.set(parse("user a\nuser b").unwrap()).unwrap();
        for (stored, count) in [("c", 2), ("a", 1), ("default", 0)] {
            let users = file.unfounded(|name| name == stored.as_bytes());
            assert_eq!(users.len(), count, "{stored}");
        }
        // The record of a deletion is forgotten after a day.
        file.is_settled.store(true, Ordering::Relaxed);
        assert!(file.unfounded(|_| false).is_empty());
    }
}
