//! The users as the cluster keeps them: one key for each in the system partition, of which every
//! member has a copy.
//!
//! Nodes that change a user at once leave several versions of that user. They are read as one
//! ([`UserRecord::resolved`]), in which the stricter rule holds, until the next change replaces
//! them.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::formats;
use netdb_core::object::Object;
use netdb_node::request::{ConsistencyLevel, Durability, Reply, Request, RequestError};
use netdb_runtime::{Handle, failure};

use super::user::User;
use crate::mirror::{SystemMirror, SystemRecord, parsed};
use crate::spec::CommandTable;

/// How long the record of a deleted user stays: a change that another node made at the same time
/// must not bring the user back. Far longer than members are usually cut off.
const DELETED_KEPT_MS: u64 = 24 * 60 * 60 * 1_000;

/// The prefix of the first word of a user that was created again after a deletion. The time of the
/// deletion follows it.
const REMADE: &str = "-remade:";

/// What is stored of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UserRecord {
    /// The user as a command or an edit has set it.
    User(Arc<User>),
    /// The user as a node's password or file of users defines it. It counts only if nobody has set
    /// the user.
    Founding(Arc<User>),
    /// The user was deleted at this time, in milliseconds since the Unix epoch.
    Deleted { at_ms: u64 },
}

impl UserRecord {
    /// The user, unless it was deleted.
    pub(super) fn user(&self) -> Option<&Arc<User>> {
        match self {
            Self::User(user) | Self::Founding(user) => Some(user),
            Self::Deleted { .. } => None,
        }
    }

    /// `1 on #… ~* &* +@all`: the format, and the rules. See [`Stored::remade_ms`].
    fn encode(&self, remade_ms: u64) -> Bytes {
        let (first_words, rules) = match self {
            Self::User(user) if remade_ms > 0 => (format!("{REMADE}{remade_ms} "), user.rules()),
            Self::User(user) => (String::new(), user.rules()),
            Self::Founding(user) => ("founding ".to_owned(), user.rules()),
            Self::Deleted { at_ms } => (format!("deleted {at_ms}"), Vec::new()),
        };
        let head = format!("{} {first_words}", formats::USER.written);
        [head.into_bytes(), rules].concat().into()
    }

    /// Decodes a record. One that this release cannot read gives a user that cannot log in. Rules
    /// about commands that this release lacks are left out.
    fn decode(table: &'static CommandTable, text: &Bytes) -> Self {
        let mut words = text
            .split(|byte| *byte == b' ')
            .map(|word| text.slice_ref(word));
        let format = words.next().and_then(|word| parsed(&word));
        if format.is_none_or(|format| formats::USER.check(format).is_err()) {
            return Self::User(User::new(table).into());
        }
        let words: Vec<Bytes> = words.collect();
        let user = |first: usize| Arc::new(User::stored(table, &words[first..]));
        match words.first().map(|word| &**word) {
            Some(b"deleted") => Self::Deleted {
                at_ms: words.get(1).and_then(|at| parsed(at)).unwrap_or_default(),
            },
            Some(b"founding") => Self::Founding(user(1)),
            Some(word) if word.starts_with(REMADE.as_bytes()) => Self::User(user(1)),
            _ => Self::User(user(0)),
        }
    }

    /// The time of the deletion that a stored user came after; 0 if there was none.
    fn remade_ms(text: &[u8]) -> u64 {
        let word = text.split(|byte| *byte == b' ').nth(1);
        let time = word.and_then(|word| word.strip_prefix(REMADE.as_bytes()));
        time.and_then(parsed).unwrap_or_default()
    }

    /// Merges concurrent versions; none if there is no version. A deletion wins over any change, a
    /// user that was set wins over a founding one, and two changes give what both allow.
    fn resolved(versions: impl Iterator<Item = Self>) -> Option<Self> {
        versions.reduce(|one, other| match (one, other) {
            (Self::Deleted { at_ms }, Self::Deleted { at_ms: other }) => Self::Deleted {
                at_ms: at_ms.max(other),
            },
            (deleted @ Self::Deleted { .. }, _) | (_, deleted @ Self::Deleted { .. }) => deleted,
            (Self::User(one), Self::User(other)) => Self::User(one.and(&other).into()),
            (user @ Self::User(_), _) | (_, user @ Self::User(_)) => user,
            // All nodes must choose the same version, so the choice depends only on the rules.
            (Self::Founding(one), Self::Founding(other)) => {
                Self::Founding(std::cmp::min_by_key(one, other, |user| user.rules()))
            }
        })
    }
}

/// The versions of all users, deleted ones too.
pub(super) type UserMirror = SystemMirror<UserVersions>;

/// The concurrent versions of one user. They are decoded only once, because each change of any user
/// makes the table of all users again.
#[derive(Debug)]
pub(super) struct UserVersions {
    object: Object,
    stored: OnceLock<Stored>,
}

impl UserVersions {
    fn new(object: Object) -> Self {
        let stored = OnceLock::new();
        Self { object, stored }
    }

    pub(super) fn merge(&self, other: &Self) -> Self {
        Self::new(self.object.merge(&other.object))
    }

    /// The versions as one record.
    pub(super) fn stored(&self, table: &'static CommandTable) -> &Stored {
        self.stored.get_or_init(|| Stored::of(table, &self.object))
    }
}

impl SystemRecord for UserVersions {
    const PREFIX: &'static str = "user:";

    fn request(key: Bytes) -> Request {
        Request::Inspect { key }
    }

    fn of_reply(reply: Reply) -> Result<Option<Self>, RequestError> {
        match reply {
            Reply::Object(object) => Ok(Some(Self::new(object))),
            other => Err(failure(other)),
        }
    }
}

/// The record of a user, and the context that replaces it.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) record: Option<UserRecord>,
    /// The time of the last deletion before this user was created; 0 if none is known. From it, a
    /// node that missed the deletion learns that its connections belong to an earlier user of this
    /// name.
    pub(super) remade_ms: u64,
    pub(super) context: Arc<VersionVector>,
}

impl Stored {
    /// Merges the concurrent versions in `object` into one record.
    fn of(table: &'static CommandTable, object: &Object) -> Self {
        let texts = || object.versions.iter().map(|(_, version)| &version.value);
        let versions = texts().map(|text| UserRecord::decode(table, text));
        let times = texts().map(|text| UserRecord::remade_ms(text));
        Self {
            record: UserRecord::resolved(versions),
            remade_ms: times.max().unwrap_or_default(),
            context: Arc::new(object.context.clone()),
        }
    }
}

/// What the cluster has of one user, as a quorum knows it.
pub(super) async fn stored(
    table: &'static CommandTable,
    node: &Handle,
    name: &[u8],
) -> Result<Stored, RequestError> {
    let read = UserMirror::read(node, ConsistencyLevel::Quorum, name).await?;
    Ok(read.map_or_else(Stored::default, |read| Stored::of(table, &read.object)))
}

/// Replaces the versions in `read` by `record`.
pub(super) async fn replace(
    node: &Handle,
    name: &[u8],
    read: &Stored,
    record: &UserRecord,
) -> Result<(), RequestError> {
    let remade_ms = match read.record {
        Some(UserRecord::Deleted { at_ms }) => at_ms.max(read.remade_ms),
        _ => read.remade_ms,
    };
    write(node, name, read, Some(record.encode(remade_ms))).await
}

/// Stores a user of this node's settings or file, unless the cluster has a record of that name.
pub(super) async fn found(
    table: &'static CommandTable,
    node: &Handle,
    name: &[u8],
    user: User,
) -> Result<(), RequestError> {
    let read = stored(table, node, name).await?;
    if read.record.is_some() {
        return Ok(());
    }
    replace(node, name, &read, &UserRecord::Founding(user.into())).await
}

/// Removes the record of a user that was deleted more than `DELETED_KEPT_MS` ago.
pub(super) async fn forget(node: &Handle, name: &[u8], read: &Stored) -> Result<(), RequestError> {
    let is_old = matches!(read.record, Some(UserRecord::Deleted { at_ms })
        if at_ms.saturating_add(DELETED_KEPT_MS) < node.wall_ms());
    if !is_old {
        return Ok(());
    }
    write(node, name, read, None).await
}

async fn write(
    node: &Handle,
    name: &[u8],
    read: &Stored,
    value: Option<Bytes>,
) -> Result<(), RequestError> {
    let context = Some(Arc::clone(&read.context));
    UserMirror::write(node, Durability::Always, name, value, context).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::sample::TABLE;

    fn user(rules: &str) -> Arc<User> {
        let words = rules
            .split(' ')
            .map(|word| Bytes::copy_from_slice(word.as_bytes()));
        User::stored(&TABLE, &words.collect::<Vec<_>>()).into()
    }

    #[test]
    fn what_is_stored_is_read_again() {
        for (record, text) in [
            (
                UserRecord::User(user("on nopass ~a +get (~b +set)")),
                &b"1 on nopass ~a"[..],
            ),
            (
                UserRecord::Founding(User::unlimited(&TABLE, None).into()),
                b"1 founding on nopass ~* &* +@all",
            ),
            (UserRecord::Deleted { at_ms: 17 }, b"1 deleted 17"),
        ] {
            let stored = record.encode(0);
            assert!(stored.starts_with(text), "{stored:?}");
            assert_eq!(UserRecord::decode(&TABLE, &stored), record);
        }
    }

    #[test]
    fn a_user_who_was_made_again_is_stored_with_the_time_of_the_deletion() {
        let record = UserRecord::User(user("on nopass ~a +get"));
        let stored = record.encode(17);
        assert_eq!(stored, "1 -remade:17 on nopass ~a resetchannels -@all +get");
        assert_eq!(UserRecord::decode(&TABLE, &stored), record);
        assert_eq!(UserRecord::remade_ms(&stored), 17);
        assert_eq!(UserRecord::remade_ms(&record.encode(0)), 0);
    }

    #[test]
    fn what_a_later_release_has_stored_gives_no_right_that_is_not_understood() {
        let read = |text: &'static [u8]| match UserRecord::decode(&TABLE, &Bytes::from_static(text))
        {
            UserRecord::User(user) => user,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            read(b"1 on nopass ~* +get +xfuture -xfuture"),
            user("on nopass ~* +get")
        );
        for text in [
            &b"2 on nopass ~* +@all"[..],
            b"",
            b"x",
            b"1 on nopass ~* +@all future:x",
        ] {
            assert!(!read(text).is_open(), "{text:?}");
        }
    }

    #[test]
    fn of_changes_at_the_same_time_the_stricter_holds() {
        let file = |password: &str| {
            let password = netdb_config::Password::new(password.as_bytes()).unwrap();
            UserRecord::Founding(User::unlimited(&TABLE, Some(password)).into())
        };
        let (a, b) = (user("on nopass ~* +get +set"), user("on nopass ~a +get"));
        let deleted = |at_ms| UserRecord::Deleted { at_ms };
        let set = |user: &User| UserRecord::User(user.clone().into());
        for (one, other, expected) in [
            (set(&a), set(&b), set(&a.and(&b))),
            (set(&a), deleted(1), deleted(1)),
            (deleted(2), deleted(1), deleted(2)),
            (set(&a), file("x"), set(&a)),
            (file("x"), deleted(1), deleted(1)),
        ] {
            for pair in [[&one, &other], [&other, &one]] {
                let resolved = UserRecord::resolved(pair.into_iter().cloned());
                assert_eq!(resolved, Some(expected.clone()), "{pair:?}");
            }
        }
        let files = [file("x"), file("y")];
        let reversed = files.iter().rev().cloned();
        assert_eq!(
            UserRecord::resolved(reversed),
            UserRecord::resolved(files.iter().cloned())
        );
        assert_eq!(UserRecord::resolved(std::iter::empty()), None);
    }
}
