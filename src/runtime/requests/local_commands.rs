//! Commands of clients without a connection, such as the page for people over HTTP.
//!
//! The server in front of the node runs them, so that the same rules hold for them as for the
//! commands of clients that connect. The runtime only brings the two together.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use netdb_resp::Value;

use crate::handle::Handle;

/// Commands that one client runs in a session of their own.
#[derive(Clone, Debug)]
pub struct LocalCommands {
    /// Where the client is.
    pub client: SocketAddr,
    /// The arguments of each command, its name first.
    pub commands: Vec<Vec<Bytes>>,
}

/// Why one of them was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalFailure {
    /// Whether the client has to log in first.
    pub needs_login: bool,
    /// The error as clients see it, code first.
    pub line: String,
}

/// The reply to each command, as clients that speak RESP3 get it.
pub type LocalReplies = Pin<Box<dyn Future<Output = Vec<Result<Value, LocalFailure>>> + Send>>;

/// Runs commands on the node, one after the other. It gets the handle at each call: one that it
/// kept would keep the node's data directory open for ever.
pub type CommandRunner = Arc<dyn Fn(Handle, LocalCommands) -> LocalReplies + Send + Sync>;

impl Handle {
    /// Has `runner` run all [`run_commands`](Self::run_commands) from now on.
    #[doc(hidden)]
    pub fn serve_commands(&self, runner: CommandRunner) {
        *self.core().runner.write() = Some(runner);
    }

    /// Runs commands as the client port would; `None` if no server serves clients.
    #[doc(hidden)]
    pub async fn run_commands(
        &self,
        commands: LocalCommands,
    ) -> Option<Vec<Result<Value, LocalFailure>>> {
        let runner = self.core().runner.read().clone()?;
        Some(runner(self.clone(), commands).await)
    }
}
