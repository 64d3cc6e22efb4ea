//! The table of users that a node keeps, and how it follows the cluster's.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context as TaskContext, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use netdb_config::log::{debug, warn};
use netdb_config::{ClientAccess, Password, USER_DEFAULT};
use netdb_node::request::{ConsistencyLevel, RequestError};
use netdb_runtime::{Handle, SystemData};
use tokio::time::timeout;

use super::Access;
use super::identity::{EarlyLogin, UserSource};
use super::records::{self, Stored, UserRecord, UserVersions};
use super::user::User;
use crate::failure::Failure;
use crate::mirror::Mirrored;
use crate::spec::CommandTable;
use crate::state::{ClientRecord, ServerState};

/// Most users. Each node keeps all of them in memory, and reads all when one changes.
const USERS_MAX: usize = 10_000;

/// Most bytes of the name of a user, and of his rules.
const NAME_BYTES_MAX: usize = 256;
const RULES_BYTES_MAX: usize = 64 * 1024;

/// How often the users are read again without a notice of a change: some members may have been out
/// of reach.
const READ_EVERY: Duration = Duration::from_secs(60);

/// Pause after the users could not be read or founded.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// All users by name. There is always a user `default`.
#[derive(Debug)]
pub struct Users {
    by_name: BTreeMap<Bytes, Arc<User>>,
    pub(super) source: UserSource,
}

impl Users {
    /// Only the user `default`, with the password of the settings.
    pub(super) fn of_settings(table: &'static CommandTable, settings: &ClientAccess) -> Self {
        let source = UserSource::Settings;
        Self::with_default(table, BTreeMap::new(), settings.password, source)
    }

    fn with_default(
        table: &'static CommandTable,
        mut by_name: BTreeMap<Bytes, Arc<User>>,
        password: Option<Password>,
        source: UserSource,
    ) -> Self {
        let name = Bytes::from_static(USER_DEFAULT.as_bytes());
        let user = by_name.entry(name);
        user.or_insert_with(|| Arc::new(User::unlimited(table, password)));
        Self { by_name, source }
    }

    /// The user of that name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// The user `default` with his name.
    pub(super) fn default(&self) -> (&Bytes, &Arc<User>) {
        let found = self.by_name.get_key_value(USER_DEFAULT.as_bytes());
        found.expect("`with_default` has put him there")
    }

    /// What must be checked again of a login by this table, if anything.
    pub(super) fn early_login(&self, password: Option<&[u8]>) -> Option<EarlyLogin> {
        let password = password.map(Password::hashed);
        (self.source != UserSource::Established).then_some(EarlyLogin { password })
    }

    /// Checks the client's [`EarlyLogin`] again. Returns false if the cluster's users refuse it.
    pub(super) fn confirm(&self, client: &ClientRecord) -> bool {
        if self.source != UserSource::Established {
            return true;
        }
        let mut profile = client.profile.lock();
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
}

impl Access {
    /// Learns of the changes of users from now on.
    pub(crate) fn follow(&self, node: &Handle) {
        self.mirror.follow(node);
    }

    /// Takes over the cluster's users from this node's own copy. Returns whether that was possible.
    pub(super) fn read_here(&self, node: &Handle) -> bool {
        let source = UserSource::of(node);
        let mut read = pin!(self.mirror.read_again(node, ConsistencyLevel::One));
        let mut task = TaskContext::from_waker(Waker::noop());
        // The copy answers at once, unless its disk is slow. Then `follow` reads them soon.
        let Poll::Ready(Ok(all)) = read.as_mut().poll(&mut task) else {
            return false;
        };
        self.take(all, source);
        true
    }

    /// Takes over the cluster's users as the mirror has them.
    async fn read_mirror(&self, node: &Handle) -> Result<(), RequestError> {
        let source = UserSource::of(node);
        self.take(self.mirror.by_name(node).await?, source);
        Ok(())
    }

    /// Makes the table of users, and returns their records.
    fn take(&self, all: Mirrored<UserVersions>, source: UserSource) -> BTreeMap<Bytes, Stored> {
        let all: BTreeMap<_, _> = all
            .into_iter()
            .map(|(name, versions)| (name, Stored::of(self.table, &versions)))
            .collect();
        let users = all.iter().filter_map(|(name, stored)| {
            let user = stored.record.as_ref()?.user()?;
            Some((name.clone(), Arc::new(user.clone())))
        });
        let password = self.settings.read().password;
        let is_stored = |name: &[u8]| all.get(name).is_some_and(|stored| stored.record.is_some());
        let users = users.chain(self.file.unfounded(is_stored));
        let users = Users::with_default(self.table, users.collect(), password, source);
        *self.users.write() = Arc::new(users);
        self.version.fetch_add(1, Ordering::AcqRel);
        all
    }

    /// The password of the node's own settings, for clusters that cannot keep users yet.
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
        let users = Users::with_default(self.table, users, password, UserSource::Settings);
        *self.users.write() = Arc::new(users);
        self.version.fetch_add(1, Ordering::AcqRel);
    }

    /// Makes the password of this node's settings the cluster's, if the cluster has none.
    async fn found(
        &self,
        node: &Handle,
        all: &BTreeMap<Bytes, Stored>,
    ) -> Result<(), RequestError> {
        let Some(password) = self.settings.read().password else {
            return Ok(());
        };
        let name = USER_DEFAULT.as_bytes();
        let Some(record) = all.get(name).and_then(|stored| stored.record.as_ref()) else {
            let read = records::stored(self.table, node, name).await?;
            if read.record.is_some() {
                return Ok(());
            }
            let record = UserRecord::Founding(User::unlimited(self.table, Some(password)));
            return records::replace(node, name, read, &record).await;
        };
        if let Some(user) = record.user()
            && !user.passwords.contains(&password)
            && self.warnings.admit("password file").is_some()
        {
            warn!(
                "the password of this node's settings is not the cluster's, which counts; \
                 change that with CONFIG SET requirepass or ACL SETUSER default"
            );
        }
        Ok(())
    }
}

/// Changes a user for the whole cluster: all members that can be reached have the change when
/// this returns. `change` gets the present user, if there is one, and returns the new one, or
/// none to delete him. Returns whether he was there.
pub async fn change(
    node: &Handle,
    shared: &ServerState,
    name: &[u8],
    change: impl FnOnce(Option<User>) -> Result<Option<User>, Failure>,
) -> Result<bool, Failure> {
    let access = &shared.access;
    let _alone = access.changing.lock().await;
    let users = access.users();
    if node.system_data() == SystemData::Nowhere {
        return Err(Failure::new(
            "ERR users are kept by the cluster: this node has not joined one yet, or a member \
             is down or runs an earlier release; NETDB MEMBERS shows them",
        ));
    }
    if name == USER_DEFAULT.as_bytes() {
        access.found_file_now(node).await?;
    }
    let read = records::stored(access.table, node, name).await?;
    let present = match &read.record {
        Some(record) => record.user().cloned(),
        None => users.get(name).map(|user| User::clone(user)),
    };
    let was_there = present.is_some();
    let record = match change(present)? {
        Some(user) => UserRecord::User(user),
        None if !was_there => return Ok(false),
        None => UserRecord::Deleted {
            at_ms: node.wall_ms(),
        },
    };
    if let Some(user) = record.user() {
        let others = users.by_name.len() - usize::from(users.get(name).is_some());
        check_size(name, user, others)?;
    }
    let written = records::replace(node, name, read, &record).await;
    // Even if too few members have confirmed it, the change holds here.
    access.read_mirror(node).await?;
    end_sessions(shared, &users);
    access.warn_if_open();
    written?;
    Ok(was_there)
}

/// Refuses a user who is too large, or one too many beside `others` users.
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
    if node.system_data() == SystemData::Nowhere {
        shared.access.set_own_password(password);
        return Ok(());
    }
    let set = |user: Option<User>| {
        let mut user = user.unwrap_or_else(|| User::new(shared.table));
        user.has_no_password = password.is_none();
        user.passwords = password.into_iter().collect();
        Ok(Some(user))
    };
    change(node, shared, USER_DEFAULT.as_bytes(), set).await?;
    Ok(())
}

/// Keeps the table of users up to date for as long as the server runs, and ends the connections of
/// users who are gone.
pub async fn follow(node: Handle, shared: Arc<ServerState>) {
    loop {
        let pause = match refresh(&node, &shared).await {
            Ok(true) => READ_EVERY,
            Ok(false) => RETRY_PAUSE,
            Err(error) => {
                debug!(%error, "the cluster's users cannot be read now");
                RETRY_PAUSE
            }
        };
        let _ = timeout(pause, shared.access.mirror.next_change()).await;
    }
}

/// Reads the users again. Returns false while no established cluster keeps them.
async fn refresh(node: &Handle, shared: &ServerState) -> Result<bool, RequestError> {
    if node.system_data() == SystemData::Nowhere {
        return Ok(false);
    }
    // Clients come in as soon as the users are known, and must find their databases.
    node.learn_database_order().await?;
    let access = &shared.access;
    let before = access.users();
    if before.source == UserSource::Settings {
        // Clients wait for the first table, and a quorum may take long after a start.
        access.read_mirror(node).await?;
    }
    let source = UserSource::of(node);
    let all = access.mirror.read_again(node, ConsistencyLevel::Quorum);
    let all = access.take(all.await?, source);
    end_sessions(shared, &before);
    if access.found_file(node).await? {
        access.found(node, &all).await?;
    }
    for (name, stored) in all {
        records::forget(node, &name, stored).await?;
    }
    Ok(access.users().source == UserSource::Established)
}

/// Ends the connections of users who are gone, and of subscribers whose channels have changed or
/// whose early login is refused.
fn end_sessions(shared: &ServerState, before: &Users) {
    let now = shared.access.users();
    for client in shared.clients() {
        let (name, is_subscriber) = {
            let profile = client.profile.lock();
            (profile.user.clone(), profile.is_subscriber())
        };
        let is_refused = !now.confirm(&client);
        if is_refused {
            shared.watchers.remove(client.id);
        }
        let channels = |users: &Users| {
            let rights = users.get(&name)?.rights();
            Some(rights.map(|[_, _, channels]| channels).collect::<Vec<_>>())
        };
        let (before, now) = (channels(before), channels(&now));
        let has_other_channels = before.is_some() && before != now;
        if now.is_none() || is_subscriber && (has_other_channels || is_refused) {
            client.stop.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use netdb_config::Login;

    use super::*;
    use crate::ServerLimits;
    use crate::spec::sample::TABLE;

    #[test]
    fn a_client_that_has_just_connected_is_not_taken_for_a_deleted_user() {
        let access = Access::new(&TABLE, ClientAccess::default(), &Login::random(), None);
        let shared = Arc::new(ServerState::new(ServerLimits::default(), access));
        let addr = "127.0.0.1:1".parse().unwrap();
        let client = shared.register(addr, addr, Default::default());
        end_sessions(&shared, &shared.access.users());
        assert!(!client.record.stop.is_cancelled());
    }
}
