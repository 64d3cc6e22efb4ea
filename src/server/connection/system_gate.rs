//! Holds a connection's commands back until the node has the cluster's present users, scripts, settings
//! and order of databases (PROTOCOL R102).
//!
//! A command takes these from memory before it sends any request, so the lease of its key comes too late.

use std::time::Duration;

use bytes::Bytes;
use netdb_runtime::Handle;
use tokio::time::timeout;

use crate::access::apply_reported;
use crate::spec::{CommandFlags, CommandTable, Context, Keys, Session};
use crate::state::ServerState;

/// How long a command that uses no data waits for a lease. That takes a round trip if a majority works, and
/// otherwise an operator must still be able to log in.
const WITHOUT_DATA_WAIT: Duration = Duration::from_secs(1);

/// Why a command depends on the system partition. The greater one waits longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dependence {
    /// The command logs in, or uses users, settings or channels.
    WithoutData,
    /// The command uses keys or scripts.
    Data,
}

impl Dependence {
    /// None for a command that must not wait for other nodes, such as `PING` or `INFO`.
    fn of(table: &CommandTable, command: &[Bytes]) -> Option<Self> {
        let (found, row) = table.find_call(command)?;
        match found.name {
            "auth" | "acl" | "config" => Some(Self::WithoutData),
            _ if found.is(CommandFlags::PUBSUB) => Some(Self::WithoutData),
            // The words behind the version may be a login.
            "hello" => (command.len() > 2).then_some(Self::WithoutData),
            _ => (row.keys != Keys::NONE
                || row.is(CommandFlags::WRITE | CommandFlags::READONLY)
                || matches!(found.group, "scripting" | "transactions"))
            .then_some(Self::Data),
        }
    }
}

/// Checks the first command of each burst that depends on the system partition. All other commands of the
/// burst had arrived by then.
#[derive(Default)]
pub(super) struct SystemGate {
    open_for: Option<Dependence>,
}

impl SystemGate {
    /// Why a command must [wait](Self::wait), if it must.
    pub(super) fn holds(&mut self, context: &Context<'_>, command: &[Bytes]) -> Option<Dependence> {
        if self.open_for == Some(Dependence::Data) {
            return None;
        }
        let (dependence, shared) = (Dependence::of(context.table, command)?, context.shared);
        let session = Some(&*context.session.causal_session);
        if (context.node.requests()).is_system_current(session, context.consistency())
            && !shared.access.is_behind()
            && !shared.event_setting.is_behind()
            && !shared.data_limits.is_behind()
        {
            self.open_for = Some(Dependence::Data);
        }
        (self.open_for < Some(dependence)).then_some(dependence)
    }

    /// Waits for a lease, and puts the changes into effect that have come to this node.
    pub(super) async fn wait(
        &mut self,
        node: &Handle,
        shared: &ServerState,
        session: &Session,
        dependence: Dependence,
    ) {
        let level = (session.consistency).unwrap_or_else(|| node.settings().consistency());
        let lease = (node.requests()).await_current_system(Some(&session.causal_session), level);
        match dependence {
            Dependence::Data => lease.await,
            Dependence::WithoutData => _ = timeout(WITHOUT_DATA_WAIT, lease).await,
        }
        apply_reported(node, shared).await;
        shared.event_setting.catch_up(node).await;
        shared.data_limits.catch_up(node).await;
        self.open_for = Some(dependence);
    }

    pub(super) fn end_burst(&mut self) {
        self.open_for = None;
    }
}
