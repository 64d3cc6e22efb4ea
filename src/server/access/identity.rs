//! The user of a session, and that user's rights.

use std::sync::Arc;

use bytes::Bytes;
use netdb_config::Password;
use netdb_runtime::Handle;

use super::rights::CommandCall;
use super::user::User;

/// The user as which a session runs commands.
#[derive(Clone, Debug)]
pub struct Principal {
    pub(crate) name: Bytes,
    pub(crate) user: Arc<User>,
    pub(crate) may_everything: bool,
    /// Whether the rights never change: for the prompt of the node's own process, and for a turn on
    /// the primary.
    pub(crate) is_prompt: bool,
}

impl Principal {
    pub(super) fn new(name: &Bytes, user: &Arc<User>) -> Self {
        Self {
            name: name.clone(),
            user: Arc::clone(user),
            may_everything: user.may_everything(),
            is_prompt: false,
        }
    }

    /// This user without further checks, for the steps of a command that has been permitted.
    pub fn for_steps(self) -> Self {
        Self {
            may_everything: true,
            ..self
        }
    }

    /// Whether the user has the rights for a call. A refusal is not logged.
    pub fn may(&self, call: CommandCall<'_>) -> bool {
        self.user.check(call).is_ok()
    }
}

/// A login that happened before the node was sure of its cluster's users. It is checked again once
/// the node is sure.
#[derive(Clone, Copy, Debug)]
pub struct EarlyLogin {
    /// The password that the client gave, if any.
    pub(super) password: Option<Password>,
}

impl EarlyLogin {
    /// Whether the login would have worked for this user of the cluster.
    pub(super) fn holds_for(self, user: &User) -> bool {
        let is_known = |password| user.is_on() && user.has_password(password);
        user.is_open() || self.password.is_some_and(is_known)
    }
}

/// The `rights_version` of a session whose rights must be looked up before every command.
pub(crate) const UNSURE: u64 = u64::MAX;

/// Where a table of users comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UserSource {
    /// The settings of this node.
    Settings,
    /// A cluster that still looks for its seeds, and may become a part of one with other users; or
    /// an incomplete copy.
    Provisional,
    /// The cluster in which this node stays.
    Established,
}

impl UserSource {
    /// The source of users that are read from now on.
    pub(super) fn of(node: &Handle) -> Self {
        if node.requests().is_system_provisional() {
            Self::Provisional
        } else {
            Self::Established
        }
    }
}
