//! Runs commands without a socket.
//!
//! Scripts, the web UI, turns on the primary, blocked commands, and commands that are made of
//! others (`RESTORE`, `MIGRATE`) all have a [`Driver`]. It runs one command at a time to its end,
//! and returns an answer or a [`Failure`].
//!
//! Deliberately absent: the guard against transactions (`exec_lock`). The task that polls a driver
//! must hold the guard that the commands need.

use std::sync::Arc;

use netdb_runtime::Handle;

use super::answer::Answer;
use super::failure::Failure;
use super::outcome::Outcome;
use super::spec::{Context, Session};
use super::state::ServerState;

/// A session that is not a connection's, and all that its commands need.
pub struct Driver {
    node: Handle,
    shared: Arc<ServerState>,
    session: Session,
}

impl Driver {
    /// A driver for this session.
    pub(crate) fn new(node: &Handle, shared: &Arc<ServerState>, session: Session) -> Self {
        Self {
            node: node.clone(),
            shared: Arc::clone(shared),
            session,
        }
    }

    /// A driver for the command that runs in `context`, with an inner session.
    pub fn within(context: &Context<'_>) -> Self {
        let session = context.session.inner(context.shared);
        Self::new(context.node, context.shared, session)
    }

    /// Like [`within`](Self::within), for answers that go to the client as they are.
    pub fn for_client(context: &Context<'_>) -> Self {
        let mut driver = Self::within(context);
        driver.session.protocol = context.session.protocol;
        driver
    }

    /// Another driver for the same command.
    pub fn again(&self) -> Self {
        Self::new(&self.node, &self.shared, self.session.inner(&self.shared))
    }

    /// Begins a command with `begin`, and waits for its end.
    pub(crate) async fn run(
        &mut self,
        begin: impl FnOnce(&mut Context<'_>) -> Result<Outcome, Failure>,
    ) -> Result<Answer, Failure> {
        // The context may hold a shard lock, so it ends before the wait.
        let outcome = begin(&mut self.context())?;
        outcome.settled().await
    }

    /// The node on which the commands run.
    pub fn node(&self) -> &Handle {
        &self.node
    }

    /// The state that all connections of the server share.
    pub fn shared(&self) -> &Arc<ServerState> {
        &self.shared
    }

    /// The session in which the commands run.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// The session, to change it between two commands.
    pub fn session_mut(&mut self) -> &mut Session {
        &mut self.session
    }

    /// The context for its next command.
    pub(crate) fn context(&mut self) -> Context<'_> {
        Context::new(&self.node, &self.shared, &mut self.session)
    }
}
