//! A script as a client: its commands run as those of a connection do, in a session of its own.

use std::sync::Arc;

use bytes::Bytes;
use netdb_config::log::{debug, info, warn};
use tokio_util::sync::CancellationToken;

use crate::lua::{Interpreter, KILLED, ScriptHost};
use crate::resp::{Protocol, ReplyDecoder, ReplyLimits, Value};
use crate::runtime::Handle;
use crate::server::access::rights::CommandCall;
use crate::server::commands::rows::flags;
use crate::server::connection::replies::Replies;
use crate::server::execute::execute;
use crate::server::failure::Failure;
use crate::server::monitoring::Meter;
use crate::server::scripts::running;
use crate::server::spec::{Args, CommandFlags, CommandTable, Context, Session};
use crate::server::state::ServerState;
use crate::server::transaction::exec_lock::ExecLock;

/// Flags of commands that need a connection, or do what cannot be taken back with a killed script.
const REFUSED: CommandFlags = flags!(NOSCRIPT | NO_MULTI | ADMIN);

/// Whom a script runs for, and on what.
pub(super) struct ScriptCaller {
    pub(super) node: Handle,
    pub(super) shared: Arc<ServerState>,
    pub(super) may_write: bool,
    session: Session,
    table: &'static CommandTable,
}

impl ScriptCaller {
    pub(super) fn of(context: &Context<'_>) -> Self {
        Self {
            node: context.store.clone(),
            shared: Arc::clone(context.shared),
            may_write: false,
            session: context.session.inner(context.shared),
            table: context.table,
        }
    }

    /// The same caller for one more [`run`](Self::run).
    pub(super) fn again(&self) -> Self {
        Self {
            node: self.node.clone(),
            shared: Arc::clone(&self.shared),
            session: self.session.inner(&self.shared),
            ..*self
        }
    }

    /// Does work with an interpreter, until it ends, is killed, or the future is dropped.
    pub(super) async fn run<T: Send + 'static>(
        self,
        function: Option<String>,
        work: impl FnOnce(&mut Interpreter, Box<dyn ScriptHost>) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let (node, shared) = (self.node.clone(), Arc::clone(&self.shared));
        let stop = CancellationToken::new();
        let _stops = stop.clone().drop_guard();
        let meter = Meter::of_script(
            Arc::clone(&shared.monitor),
            Arc::clone(&self.session.record),
        );
        let host = Box::new(ScriptClient {
            caller: self,
            replies: Replies::measured_by(meter),
            runtime: tokio::runtime::Handle::try_current().map_err(Failure::err)?,
            stop: stop.clone(),
        });
        let scripts = &shared.scripts;
        let result = scripts
            .threads
            .begin(|interpreter| work(interpreter, host))
            .await?;
        tokio::select! {
            biased;
            why = running::watch(&scripts.long, &node, function, scripts.time_max(), &stop) => {
                Err(Failure::new(format!("{KILLED}{why}")))
            }
            result = result => {
                result.map_err(|_| Failure::new(format!("{KILLED}: its interpreter failed")))
            }
        }
    }

    fn call_of<'a>(&self, args: &'a [Bytes]) -> Option<CommandCall<'a>> {
        let mut command = 0;
        let found = self.table.find_from(&mut command, args.first()?)?;
        let row = match args.get(1).filter(|_| !found.subcommands.is_empty()) {
            Some(name) => found.subcommand(name)?,
            None => found,
        };
        Some(CommandCall { row, command, args })
    }

    /// Refuses what no user may do in this script.
    fn check(&self, command: &[Bytes]) -> Result<(), &'static str> {
        let row = self
            .call_of(command)
            .ok_or("ERR Unknown Redis command called from script")?
            .row;
        if !row.accepts(command.len()) {
            return Err("ERR Wrong number of args calling Redis command from script");
        }
        if row.is(REFUSED) {
            return Err("ERR This Redis command is not allowed from script");
        }
        if !self.may_write && row.is(CommandFlags::WRITE | CommandFlags::SPREADS) {
            return Err("ERR Write commands are not allowed from read-only scripts.");
        }
        Ok(())
    }
}

/// The caller on the thread of its script.
struct ScriptClient {
    caller: ScriptCaller,
    replies: Replies,
    runtime: tokio::runtime::Handle,
    stop: CancellationToken,
}

impl ScriptHost for ScriptClient {
    fn call(&mut self, command: Vec<Bytes>, protocol: Protocol) -> Value {
        if let Err(why) = self.caller.check(&command) {
            return Value::error(why);
        }
        let ScriptCaller {
            node,
            shared,
            session,
            table,
            ..
        } = &mut self.caller;
        session.protocol = protocol;
        self.runtime.block_on(self.stop.run_until_cancelled(async {
            execute(
                &mut Context::new(node, shared, session, table),
                Args::new(command),
                &mut self.replies,
            );
            // A script takes no turns among the clients, so nobody else has this lock.
            self.replies.settle(&ExecLock::default()).await;
        }));
        // Through bytes, so that the script sees exactly what a client of that protocol would.
        let mut output = self.replies.output().split();
        match ReplyDecoder::new(ReplyLimits::default()).decode(&mut output) {
            Ok(reply) => reply.unwrap_or(Value::Null),
            Err(error) => Value::error(format!("ERR {error}")),
        }
    }

    fn permits(&self, command: &[Bytes]) -> Option<bool> {
        let call = self.caller.call_of(command)?;
        Some(
            self.caller
                .session
                .identity
                .as_ref()
                .is_some_and(|user| user.may(call)),
        )
    }

    fn log(&self, level: u8, text: &str) {
        let lines = &self.caller.shared.scripts.lines;
        if level < 2 {
            debug!(text, "a script says");
        } else if level == 2
            && let Some(more) = lines.admit("notice")
        {
            info!(text, more, "a script says");
        } else if level > 2
            && let Some(more) = lines.admit("warning")
        {
            warn!(text, more, "a script says");
        }
    }

    fn is_stopped(&self) -> bool {
        self.stop.is_cancelled()
    }
}
