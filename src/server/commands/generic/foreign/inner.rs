//! Ordinary commands as the steps of another one, which so works on every type.

use std::sync::Arc;

use crate::rdb::CommandWords;
use crate::resp::{ReplyDecoder, ReplyLimits, Value};
use crate::server::connection::replies::Replies;
use crate::server::execute::execute;
use crate::server::failure::Failure;
use crate::server::spec::{Args, CommandTable, Context, Pace, Session, Worker};
use crate::server::state::ServerState;
use crate::server::transaction::exec_lock::ExecLock;

/// A session for commands that the server itself has put together.
pub(super) struct InnerClient {
    pub(super) worker: Worker,
    shared: Arc<ServerState>,
    session: Session,
    table: &'static CommandTable,
    pace: Pace,
}

impl InnerClient {
    /// The caller's rights to the outer command and its keys cover the steps.
    pub(super) fn of(context: &Context<'_>) -> Self {
        let mut session = context.session.inner(context.shared);
        session.identity = session.identity.take().map(|user| user.for_steps());
        Self {
            worker: context.worker(),
            shared: Arc::clone(context.shared),
            session,
            table: context.table,
            pace: Pace::begin(),
        }
    }

    /// The reply in RESP2, which may be an error.
    pub(super) async fn call(&mut self, command: CommandWords) -> Value {
        self.pace.step().await;
        let mut replies = Replies::default();
        execute(
            &mut Context::new(
                &self.worker.store,
                &self.shared,
                &mut self.session,
                self.table,
            ),
            Args::new(command),
            &mut replies,
        );
        // The outer command takes the turns among the clients, so nobody else has this lock.
        replies.settle(&ExecLock::default()).await;
        match ReplyDecoder::new(ReplyLimits::default()).decode(replies.output()) {
            Ok(reply) => reply.unwrap_or(Value::Null),
            Err(error) => Value::error(format!("ERR {error}")),
        }
    }

    /// Runs commands up to the first that fails.
    pub(super) async fn run(&mut self, commands: Vec<CommandWords>) -> Result<(), Failure> {
        for command in commands {
            if let Value::Error(words) = self.call(command).await {
                return Err(Failure::new(words));
            }
        }
        Ok(())
    }
}
