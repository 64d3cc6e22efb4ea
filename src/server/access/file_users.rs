//! The users in a file like Redis's `aclfile`: `user NAME RULE …` in each line.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use netdb_config::USER_DEFAULT;

use super::table::{Users, check_size};
use super::user::User;
use crate::failure::{Failure, quoted};
use crate::spec::CommandTable;

/// The users in a file, by name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FileUsers(BTreeMap<Bytes, Arc<User>>);

/// What a node keeps of its file.
#[derive(Debug, Default)]
pub(super) struct FileOfNode {
    /// The users that it had at the start.
    first: OnceLock<FileUsers>,
    /// Whether they were founded, or the cluster turned out to have its own.
    is_settled: AtomicBool,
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

    /// Whether the file has a user of that name.
    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.0.contains_key(name)
    }

    /// The user `default` comes last: he ends a founding, and may be an operator's only way in.
    pub(super) fn in_order(&self) -> Vec<(&Bytes, &Arc<User>)> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(name, _)| **name == USER_DEFAULT);
        all
    }

    /// What makes `users` those of the file: the new user of each name, or none to delete him.
    pub(super) fn changes(&self, users: &Users) -> Vec<(Bytes, Option<User>)> {
        let mut changes = Vec::new();
        for (name, _) in users.iter() {
            if name != USER_DEFAULT && !self.0.contains_key(name) {
                changes.push((name.clone(), None));
            }
        }
        for (name, user) in self.in_order() {
            if users.get(name) != Some(user) {
                changes.push((name.clone(), Some(User::clone(user))));
            }
        }
        changes
    }
}

impl FileOfNode {
    pub(super) fn unsettled(&self) -> Option<&FileUsers> {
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

    pub(super) fn begin(&self, first: FileUsers) {
        let _ = self.first.set(first);
    }

    pub(super) fn settle(&self) {
        self.is_settled.store(true, Ordering::Relaxed);
    }

    pub(super) async fn lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.in_use.lock().await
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
