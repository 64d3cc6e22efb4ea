//! Which clients may connect, log in and run which command.
//!
//! Users belong to the cluster (`records`): a node mirrors them as it does scripts, and makes its
//! table of them again when they change. A session belongs to a user from its login on, and gets
//! that user's new rights before its next command. While the cluster stores no user `default`, that
//! user has the password of this node's own settings and may do everything.

mod absent;
mod commands;
pub mod definitions;
mod doubt;
pub mod file;
mod following;
pub(super) mod identity;
mod log;
mod patterns;
mod records;
mod refusals;
pub mod rights;
mod sessions;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod turn_refusals;
pub mod user;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use netdb_config::log::warn;
use netdb_config::{ClientAccess, Login, Password, USER_DEFAULT};
use netdb_node::request::RequestError;
use netdb_runtime::{Counter, Handle, Limiter, SystemData};
use parking_lot::{Mutex, RwLock};

use super::connection::session::Session;
use super::failure::Failure;
use super::spec::{CommandFlags, CommandTable, Context, Spec};
use doubt::Doubt;
use file::FileOfNode;
use identity::{EarlyLogin, Principal, UNSURE, UserSource};
pub use log::AclLogEntry;
use log::RefusalLog;
use records::UserMirror;
use rights::CommandCall;
use user::User;

pub use following::follow;
pub(crate) use following::{adopt_change, apply_reported, await_users};
pub use sessions::check_subscribed;
pub use table::Users;
pub use table::{change, require_password};

/// The error of protected mode. It begins with Redis's words, which clients and people search for.
/// The rest names the remedies in netdb.
pub(super) const DENIED: &str = "DENIED Redis is running in protected mode because protected mode \
    is enabled and no password is set for the default user. In this mode connections are only \
    accepted from the loopback interface. If you want to connect from external computers to Redis \
    you may adopt one of the following solutions: 1) Set up an authentication password for the \
    default user: start the node with --password-file, or send the command 'CONFIG SET requirepass' \
    from the loopback interface. 2) Just disable protected mode: start the node without \
    --protected-mode, or send the command 'CONFIG SET protected-mode no' from the loopback \
    interface, however MAKE SURE the node is not publicly accessible from internet if you do so.";

/// The rules for clients, and the users.
#[derive(Debug)]
pub struct Access {
    table: &'static CommandTable,
    /// A principal that may do everything, however the users change.
    unlimited: Principal,
    /// This node's own settings, which `CONFIG SET` may change.
    settings: RwLock<ClientAccess>,
    file: FileOfNode,
    /// A password that the operator has changed since the node's last start. It holds on this node
    /// from its first client on, and becomes the cluster's as soon as that can be written.
    new_password: Mutex<Option<Password>>,

    mirror: Arc<UserMirror>,
    /// The table of users, made from the records in `mirror`.
    users: RwLock<Arc<Users>>,
    /// Held while `users` is made from the records.
    making: Mutex<()>,
    /// Held by the one waiting connection that applies a change for all.
    applying: tokio::sync::Mutex<()>,
    /// The table of users against which the connections were last checked.
    enforced: Mutex<Option<Arc<Users>>>,
    doubt: Doubt,
    /// Grows with every change of the users.
    version: AtomicU64,
    /// Held while this node changes a user, so that the next change sees this one.
    changing: tokio::sync::Mutex<()>,
    /// The password of the prompt of this node's own process. It is random, and stays valid when
    /// the password of clients changes.
    prompt: Option<Password>,
    /// Where clients need no certificate, if anywhere.
    open_addr: Option<SocketAddr>,
    denied: DeniedCounters,
    log: RefusalLog,
    warnings: Limiter,
}

/// What clients were refused since the start.
#[derive(Debug, Default)]
pub struct DeniedCounters {
    /// Logins with a wrong user or password.
    pub logins: Counter,
    /// Commands that their user may not run.
    pub commands: Counter,
    /// Commands with a key that their user may not use.
    pub keys: Counter,
    /// Commands with a channel that their user may not use.
    pub channels: Counter,
}

/// Whether the session may run the command: this is asked before every command, and nowhere else.
pub(super) fn permit(context: &mut Context<'_>, call: CommandCall<'_>) -> Result<(), Failure> {
    let access = &context.shared.access;
    if access.version.load(Ordering::Acquire) != context.session.rights_version {
        // Looking up the users may read from the node, which would deadlock on this thread's shard
        // lock.
        context.release();
        access.renew(context.node, context.session, Some(call.row))?;
    }
    match &context.session.identity {
        Some(identity) if identity.may_everything => Ok(()),
        _ if call.row.is(CommandFlags::NO_AUTH) => Ok(()),
        None => Err(Failure::NOAUTH),
        Some(identity) => identity
            .user
            .check(call)
            .map_err(|denied| access.refuse(context.session, &denied, call)),
    }
}

impl Access {
    /// The rules of a node whose clients can connect to `open_addr` without a certificate.
    pub fn new(
        table: &'static CommandTable,
        settings: ClientAccess,
        prompt: &Login,
        open_addr: Option<SocketAddr>,
    ) -> Self {
        Self {
            table,
            unlimited: Principal {
                is_prompt: true,
                ..Principal::new(
                    &USER_DEFAULT.into(),
                    &Arc::new(User::unlimited(table, None)),
                )
            },
            users: RwLock::new(Arc::new(Users::with_default(
                table,
                BTreeMap::new(),
                settings.password,
                UserSource::Settings,
            ))),
            settings: RwLock::new(settings),
            file: FileOfNode::default(),
            new_password: Mutex::default(),
            mirror: Arc::default(),
            making: Mutex::default(),
            applying: tokio::sync::Mutex::default(),
            enforced: Mutex::default(),
            doubt: Doubt::default(),
            version: AtomicU64::new(0),
            changing: tokio::sync::Mutex::default(),
            prompt: Password::new(&prompt.password.0).ok(),
            open_addr,
            denied: DeniedCounters::default(),
            log: RefusalLog::default(),
            warnings: Limiter::default(),
        }
    }

    /// The users, as this node knows them.
    pub fn users(&self) -> Arc<Users> {
        self.users.read().clone()
    }

    /// Whether a user has changed since the table was made.
    pub(crate) fn is_behind(&self) -> bool {
        self.mirror.is_behind()
    }

    /// Looks up the session's rights, and makes a client that needs no login the user `default`.
    ///
    /// # Errors
    /// The node has joined a cluster and does not know its users yet. Then only a `row` that tells of
    /// the node's state may run.
    pub(super) fn renew(
        &self,
        node: &Handle,
        session: &mut Session,
        row: Option<&Spec>,
    ) -> Result<(), Failure> {
        if self.awaits_users(node) && !row.is_none_or(|row| runs_without_users(session, row)) {
            return Err(RequestError::NotJoined.into());
        }
        // Read before the users, so that a concurrent change makes the session look up its rights
        // again.
        let version = self.version.load(Ordering::Acquire);
        let users = self.users();
        if !users.confirm(&session.record) {
            session.identity = None;
        }
        match &mut session.identity {
            Some(identity) if identity.is_prompt => {}
            Some(identity) => match users.user_of(&session.record) {
                Some(user) => *identity = Principal::new(&identity.name, user),
                None => {
                    session.identity = None;
                    session.record.stop().cancel();
                }
            },
            None => self.begin(session),
        }
        let is_known = users.source() == UserSource::Established;
        session.rights_version = if is_known { version } else { UNSURE };
        Ok(())
    }

    /// Whether the node's cluster has users that the table lacks, and that cannot be read at once.
    pub fn awaits_users(&self, node: &Handle) -> bool {
        let source = self.users().source();
        source != UserSource::Established
            && match node.requests().system_data() {
                SystemData::Nowhere => false,
                SystemData::Here => source != UserSource::of(node) && !self.read_here(node),
                SystemData::Elsewhere => true,
            }
    }

    /// Logs the session in as `default` if that user needs no password. Otherwise the session has
    /// no user.
    pub fn begin(&self, session: &mut Session) {
        let users = self.users();
        let (name, user) = users.default();
        session.identity = user.is_open().then(|| Principal::new(name, user));
        match session.identity {
            Some(_) => show_user(session, &users, users.early_login(None)),
            None => session.record.profile().user = session.user_name(),
        }
    }

    /// Gives the session the rights of a client whose node has checked its login: those of the user
    /// `name`, or all.
    pub(super) fn act_as(
        &self,
        node: &Handle,
        session: &mut Session,
        name: Option<&Bytes>,
    ) -> Result<(), RequestError> {
        let Some(name) = name else {
            session.identity = Some(self.unlimited.clone());
            return Ok(());
        };
        let (is_awaited, users) = (self.awaits_users(node), self.users());
        let Some(user) = users.get(name).filter(|_| !is_awaited) else {
            let why = "the primary does not know this user yet; try again";
            return Err(RequestError::Refused(why.to_owned()));
        };
        // Like those of the prompt, these rights never change: a user that is deleted meanwhile
        // must not become `default`.
        session.identity = Some(Principal {
            is_prompt: true,
            ..Principal::new(name, user)
        });
        Ok(())
    }

    /// Whether the user `default` needs a password.
    pub fn has_password(&self) -> bool {
        self.users().default().1.needs_password()
    }

    /// Whether clients of other machines are refused while there is no password.
    pub fn is_protected(&self) -> bool {
        self.settings.read().protected_mode
    }

    /// Switches protected mode.
    pub(super) fn protect(&self, is_protected: bool) {
        self.settings.write().protected_mode = is_protected;
        self.warn_if_open();
    }

    /// Logs the session in. Failed logins are counted, and logged at a bounded rate.
    pub fn log_in(
        &self,
        session: &mut Session,
        name: &[u8],
        password: &[u8],
    ) -> Result<(), Failure> {
        let users = self.users();
        let user = users.get(name).filter(|user| user.admits(password));

        let mut identity = user.map(|user| Principal::new(&Bytes::copy_from_slice(name), user));
        if name == USER_DEFAULT.as_bytes() && self.prompt.is_some_and(|own| own.is(password)) {
            identity = Some(self.unlimited.clone());
        }
        let Some(identity) = identity else {
            self.refuse_login(session, name);
            if let Some(more) = self.warnings.admit("login") {
                let client = session.record.addr();
                warn!(%client, more, "a client gave a wrong user or password");
            }
            return Err(Failure::WRONGPASS);
        };
        let early = users
            .early_login(Some(password))
            .filter(|_| !identity.is_prompt);
        session.identity = Some(identity);
        show_user(session, &users, early);
        Ok(())
    }

    /// Whether a client is refused because of protected mode.
    pub(super) fn refuses(&self, client: SocketAddr) -> bool {
        self.is_protected() && !self.has_password() && !is_loopback(client.ip())
    }

    /// Who can use the node: `open` is everybody who reaches the port, `loopback` everybody on this
    /// machine, `certificate` everybody with a certificate for clients, `password` everybody who knows
    /// a password.
    pub fn word(&self) -> &'static str {
        match self.open_addr {
            _ if self.has_password() => "password",
            _ if self.is_protected() => "loopback",
            None => "certificate",
            Some(addr) if is_loopback(addr.ip()) => "loopback",
            Some(_) => "open",
        }
    }

    /// Logs a warning if everybody who reaches the port can use the node.
    pub(super) fn warn_if_open(&self) {
        if let ("open", Some(client)) = (self.word(), self.open_addr) {
            warn!(
                %client,
                "no password for clients: whoever reaches the client port can read and change \
                 everything; give --password-file, or --protected-mode to serve this machine only"
            );
        }
    }

    /// The command table to which the users' rules refer.
    pub(super) fn table(&self) -> &'static CommandTable {
        self.table
    }

    /// How often clients were refused.
    pub fn denied(&self) -> &DeniedCounters {
        &self.denied
    }

    /// The last refusals, for `ACL LOG`.
    pub fn log(&self) -> &RefusalLog {
        &self.log
    }
}

/// Whether a command may run before the node knows its cluster's users.
fn runs_without_users(session: &Session, row: &Spec) -> bool {
    let tells_state =
        row.is(CommandFlags::LOADING) && !row.is(CommandFlags::ADMIN | CommandFlags::PUBSUB);

    let repairs = is_loopback(session.record.addr().ip()) && row.is(CommandFlags::REPAIRS);
    row.is(CommandFlags::NO_AUTH) || tells_state || session.is_prompt() || repairs
}

/// Whether `ip` is a loopback address, also in the mapped form that an IPv4 client of an IPv6
/// socket has.
fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

/// Shows the user of a session to other clients.
fn show_user(session: &Session, users: &Users, early_login: Option<EarlyLogin>) {
    let mut profile = session.record.profile();
    (profile.user, profile.early_login) = (session.user_name(), early_login);
    profile.user_remade_ms = users.remade_ms(&profile.user);
}
