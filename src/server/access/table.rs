//! The table of users that a node keeps, and how a user is changed.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context as TaskContext, Poll, Waker};

use bytes::Bytes;
use netdb_config::log::warn;
use netdb_config::{Password, USER_DEFAULT};
use netdb_node::request::RequestError;
use netdb_runtime::Handle;

use super::Access;
use super::following::{catch_up, spread};
use super::identity::{EarlyLogin, UserSource};
use super::records::{self, Stored, UserMirror, UserRecord, UserVersions};
use super::user::User;
use crate::failure::Failure;
use crate::mirror::Mirrored;
use crate::mirror::is_nowhere;
use crate::spec::CommandTable;
use crate::state::{ClientRecord, ServerState};

/// Most users. Each node keeps all of them in memory, and copies the table of them when one changes.
const USERS_MAX: usize = 10_000;

/// Most bytes of a user's name, and of a user's rules.
const NAME_BYTES_MAX: usize = 256;
const RULES_BYTES_MAX: usize = 64 * 1024;

/// All users by name. There is always a user `default`.
#[derive(Debug)]
pub struct Users {
    by_name: BTreeMap<Bytes, Arc<User>>,
    source: UserSource,
    is_final: bool,
    /// The time of the last deletion, for each user that was created again afterwards.
    remade_ms: BTreeMap<Bytes, u64>,
}

impl Users {
    /// These users, and a user `default` with `password` if they include none.
    pub(super) fn with_default(
        table: &'static CommandTable,
        mut by_name: BTreeMap<Bytes, Arc<User>>,
        password: Option<Password>,
        source: UserSource,
    ) -> Self {
        let user = by_name.entry(USER_DEFAULT.into());
        user.or_insert_with(|| Arc::new(User::unlimited(table, password)));
        Self {
            by_name,
            source,
            is_final: false,
            remade_ms: BTreeMap::new(),
        }
    }

    /// The user of that name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// The user as which a client has logged in, unless that user was deleted since.
    pub(super) fn user_of(&self, client: &ClientRecord) -> Option<&Arc<User>> {
        let profile = client.profile();
        let is_same = self.remade_ms(&profile.user) <= profile.user_remade_ms;
        self.get(&profile.user).filter(|_| is_same)
    }

    /// The time of the last deletion of a user of this name, or 0. It tells the present user from
    /// earlier ones.
    pub(super) fn remade_ms(&self, name: &[u8]) -> u64 {
        self.remade_ms.get(name).copied().unwrap_or_default()
    }

    /// The user `default`, and its name.
    pub(super) fn default(&self) -> (&Bytes, &Arc<User>) {
        let found = self.by_name.get_key_value(USER_DEFAULT.as_bytes());
        found.expect("`with_default` has put him there")
    }

    /// The login to check again later; none if this table is final.
    pub(super) fn early_login(&self, password: Option<&[u8]>) -> Option<EarlyLogin> {
        let password = password.map(Password::hashed);
        (!self.is_final).then_some(EarlyLogin { password })
    }

    /// Checks the client's [`EarlyLogin`] again. Returns false if the cluster's users refuse it.
    pub(super) fn confirm(&self, client: &ClientRecord) -> bool {
        if !self.is_final {
            return true;
        }
        let mut profile = client.profile();
        let user = self.get(&profile.user);
        profile
            .early_login
            .take_if(|login| user.is_some_and(|user| login.holds_for(user)));
        profile.early_login.is_none()
    }

    /// All users, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &User)> {
        self.by_name.iter().map(|(name, user)| (name, &**user))
    }

    pub(super) fn source(&self) -> UserSource {
        self.source
    }

    /// Whether logins by this table need no second check.
    pub(super) fn is_final(&self) -> bool {
        self.is_final
    }
}

impl Access {
    /// Learns of the changes of users from now on.
    pub(crate) fn follow(&self, node: &Handle) {
        self.mirror.follow(node);
        let is_new = node
            .settings()
            .program()
            .is_some_and(|program| program.has_new_password());
        *self.new_password.lock() = self.settings.read().password.filter(|_| is_new);
        self.doubt.begin(node.requests().system_reach());
    }

    /// Waits, after a start, until the node has joined and has asked other members for the users.
    /// Clients that reconnect send their commands at once, and most do not repeat them after `LOADING`.
    pub(crate) async fn admits_clients(&self, node: &Handle) {
        // An import takes too long to wait for, and has its own clients.
        let joins = || node.requests().is_loading() && !node.settings().is_importing();
        let would_refuse = || joins() || self.awaits_users(node);
        self.doubt.admits_clients(would_refuse).await;
    }

    /// Makes the first table of a source from this node's own copy. Returns whether that was possible.
    pub(super) fn read_here(&self, node: &Handle) -> bool {
        let (source, _alone) = (UserSource::of(node), self.making.lock());
        if self.users().source == source {
            return true;
        }
        let mut read = pin!(UserMirror::read_copy(node));
        let mut task = TaskContext::from_waker(Waker::noop());
        // The local copy answers at once, unless the disk is slow. In that case the task `follow`
        // reads the users soon.
        let Poll::Ready(Ok(all)) = read.as_mut().poll(&mut task) else {
            return false;
        };
        self.take(&all, source);
        true
    }

    /// Makes the table of what the mirror has now, so an older reading never replaces a newer one.
    /// Returns the records.
    pub(super) fn remake(&self, source: UserSource) -> Mirrored<UserVersions> {
        let _alone = self.making.lock();
        let all = self.mirror.as_last_read();
        self.take(&all, source);
        all
    }

    /// Makes the table of users from their records.
    fn take(&self, all: &Mirrored<UserVersions>, source: UserSource) {
        let stored = || (all.iter()).map(|(name, versions)| (name, versions.stored(self.table)));
        let new_password = *self.new_password.lock();
        let users = stored().filter_map(|(name, stored)| {
            let mut user = Arc::clone(stored.record.as_ref()?.user()?);
            if new_password.is_some() && name == USER_DEFAULT {
                Arc::make_mut(&mut user).set_password(new_password);
            }
            Some((name.clone(), user))
        });
        let password = self.settings.read().password;
        let is_stored = |name: &[u8]| self.record_in(all, name).is_some();
        let users = users.chain(self.file.unfounded(is_stored));
        let remade = stored().filter(|(_, stored)| stored.remade_ms > 0);
        self.install(Users {
            is_final: source == UserSource::Established && self.doubt.is_over(),
            remade_ms: remade
                .map(|(name, stored)| (name.clone(), stored.remade_ms))
                .collect(),
            ..Users::with_default(
                self.table,
                self.file.edited(users.collect()),
                password,
                source,
            )
        });
    }

    fn record_in<'a>(
        &self,
        all: &'a Mirrored<UserVersions>,
        name: &[u8],
    ) -> Option<&'a UserRecord> {
        all.get(name)?.stored(self.table).record.as_ref()
    }

    /// Sets the password in the node's own settings, while there is no cluster to store users.
    pub(crate) fn set_own_password(&self, password: Option<Password>) {
        self.settings.write().password = password;
        self.use_settings();
        self.warn_if_open();
    }

    /// Makes the table of users of this node's own password and file.
    pub(super) fn use_settings(&self) {
        let (users, password) = (
            self.file.unfounded(|_| false),
            self.settings.read().password,
        );
        self.install(Users::with_default(
            self.table,
            users,
            password,
            UserSource::Settings,
        ));
    }

    fn install(&self, users: Users) {
        *self.users.write() = Arc::new(users);
        self.version.fetch_add(1, Ordering::AcqRel);
    }

    /// Makes the password of this node's settings the cluster's, if the cluster has none.
    pub(super) async fn found(
        &self,
        node: &Handle,
        all: &Mirrored<UserVersions>,
    ) -> Result<(), RequestError> {
        let Some(password) = self.settings.read().password else {
            return Ok(());
        };
        let name = USER_DEFAULT.as_bytes();
        let Some(record) = self.record_in(all, name) else {
            let user = User::unlimited(self.table, Some(password));
            return records::found(self.table, node, name, user).await;
        };
        if let Some(user) = record.user()
            && !user.has_password(password)
            && self.warnings.admit("password file").is_some()
        {
            warn!(
                "the password in this node's settings differs from the cluster's, and the \
                 cluster's applies; change it with CONFIG SET requirepass or ACL SETUSER default"
            );
        }
        Ok(())
    }
}

/// Changes a user for the whole cluster: it holds on all members that can be reached when this
/// returns. `change` gets the present user, if there is one, and returns the new one, or none to
/// delete the user. Returns whether the user existed.
pub async fn change(
    node: &Handle,
    shared: &ServerState,
    name: &[u8],
    change: impl FnOnce(Option<User>) -> Result<Option<User>, Failure>,
) -> Result<bool, Failure> {
    let access = &shared.access;
    let _alone = access.changing.lock().await;
    let users = access.users();
    let (read, present) = look_up(node, access, name).await?;
    let was_there = present.is_some();
    let user = change(present)?;
    if let Some(user) = &user {
        let others = users.by_name.len() - usize::from(users.get(name).is_some());
        check_size(name, user, others)?;
    }
    if was_there || user.is_some() {
        take_effect(node, shared, store(node, name, read, user).await).await?;
    }
    Ok(was_there)
}

/// Changes many users for the whole cluster. `changes` has the new user of each name, or none to
/// delete the user. The caller has checked their sizes.
pub(super) async fn change_all(
    node: &Handle,
    shared: &ServerState,
    changes: Vec<(Bytes, Option<User>)>,
) -> Result<(), Failure> {
    let _alone = shared.access.changing.lock().await;
    let mut written: Result<(), Failure> = Ok(());
    for (name, user) in changes {
        match look_up(node, &shared.access, &name).await {
            Ok((_, None)) if user.is_none() => {}
            // A change that too few members confirm still takes effect, so the remaining changes
            // are written too.
            Ok((read, _)) => written = written.and(store(node, &name, read, user).await),
            Err(failure) => {
                written = Err(failure);
                break;
            }
        }
    }
    take_effect(node, shared, written).await
}

/// Reads a user that is about to be changed: its stored versions, and the present user if there is
/// one.
async fn look_up(
    node: &Handle,
    access: &Access,
    name: &[u8],
) -> Result<(Stored, Option<User>), Failure> {
    let users = access.users();
    if is_nowhere(node) {
        return Err(Failure::new(
            "ERR users are kept by the cluster: this node has not joined one yet, or a member \
             is down; NETDB MEMBERS shows them",
        ));
    }
    if name == USER_DEFAULT.as_bytes() {
        access.found_file_now(node).await?;
    }
    let read = records::stored(access.table, node, name).await?;
    let present = match &read.record {
        Some(record) => record.user(),
        None => users.get(name),
    };
    let present = present.map(|user| User::clone(user));
    Ok((read, present))
}

/// Replaces the versions in `read` by `user`, or by a deletion if that is none.
async fn store(
    node: &Handle,
    name: &[u8],
    read: Stored,
    user: Option<User>,
) -> Result<(), Failure> {
    let record = match user {
        Some(user) => UserRecord::User(user.into()),
        None => UserRecord::Deleted {
            // Later than the last deletion, whatever the clock of its node said.
            at_ms: node.wall_ms().max(read.remade_ms.saturating_add(1)),
        },
    };
    Ok(records::replace(node, name, &read, &record).await?)
}

/// Puts what was written into effect, here and on all members that can be reached.
async fn take_effect(
    node: &Handle,
    shared: &ServerState,
    written: Result<(), Failure>,
) -> Result<(), Failure> {
    // Even if too few members have confirmed it, the change holds here.
    if !is_nowhere(node) {
        catch_up(node, shared).await?;
    }
    shared.access.warn_if_open();
    written?;
    spread(node).await
}

/// Refuses a user that is too large, or that would exceed `USERS_MAX` beside `others` users.
pub(super) fn check_size(name: &[u8], user: &User, others: usize) -> Result<(), Failure> {
    if name.len() > NAME_BYTES_MAX || others >= USERS_MAX {
        return Err(Failure::err(format!(
            "there can be {USERS_MAX} users, with names of {NAME_BYTES_MAX} bytes"
        )));
    }
    if user.rules().len() > RULES_BYTES_MAX {
        return Err(Failure::err(format!(
            "the rules of a user can have {RULES_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// `requirepass`: changes the password of the user `default`; without one, everybody may come in. A
/// node whose cluster keeps no users changes it for itself, until it stops.
pub async fn require_password(
    node: &Handle,
    shared: &ServerState,
    password: Option<Password>,
) -> Result<(), Failure> {
    if is_nowhere(node) {
        shared.access.set_own_password(password);
        return Ok(());
    }
    let set = |user: Option<User>| {
        let mut user = user.unwrap_or_else(|| User::new(shared.table));
        user.set_password(password);
        Ok(Some(user))
    };
    change(node, shared, USER_DEFAULT.as_bytes(), set).await?;
    Ok(())
}
