//! A script as a client: its commands run as those of a connection do, in a session of its own.

use std::sync::Arc;

use bytes::Bytes;
use netdb_config::log::{debug, info, warn};
use netdb_lua::{Interpreter, ScriptError, ScriptHost};
use netdb_resp::{Protocol, Value};
use netdb_server::access::rights::CommandCall;
use netdb_server::driver::Driver;
use netdb_server::failure::Failure;
use netdb_server::monitoring::Meter;
use netdb_server::scripts::running;
use netdb_server::spec::{CommandFlags, Context};
use tokio_util::sync::CancellationToken;

use crate::rows::flags;

/// Flags of commands that need a connection, or do what cannot be taken back with a killed script.
const REFUSED: CommandFlags = flags!(NOSCRIPT | NO_MULTI);

/// Whom a script runs for, and on what.
pub(super) struct ScriptCaller {
    pub(super) driver: Driver,
    pub(super) may_write: bool,
}

impl ScriptCaller {
    pub(super) fn of(context: &Context<'_>) -> Self {
        Self {
            driver: Driver::within(context),
            may_write: false,
        }
    }

    /// The same caller for one more [`run`](Self::run).
    pub(super) fn again(&self) -> Self {
        Self {
            driver: self.driver.again(),
            ..*self
        }
    }

    /// Does work with an interpreter, until it ends, is killed, or the future is dropped.
    pub(super) async fn run<T: Send + 'static>(
        self,
        function: Option<String>,
        work: impl FnOnce(&mut Interpreter, Box<dyn ScriptHost>) -> Result<T, ScriptError>
        + Send
        + 'static,
    ) -> Result<T, Failure> {
        let (node, shared) = (self.driver.node.clone(), Arc::clone(&self.driver.shared));
        let stop = CancellationToken::new();
        let _stops = stop.clone().drop_guard();
        let meter = Meter::of_script(
            Arc::clone(&shared.monitor),
            Arc::clone(&self.driver.session.record),
        );
        let host = Box::new(ScriptClient {
            caller: self,
            meter,
            runtime: tokio::runtime::Handle::try_current().map_err(Failure::err)?,
            stop: stop.clone(),
        });
        let scripts = &shared.scripts;
        let result = scripts
            .threads
            .begin(|interpreter| work(interpreter, host))
            .await?;
        let result = tokio::select! {
            biased;
            why = running::watch(&scripts.long, &node, function, scripts.time_max(), &stop) => {
                Err(ScriptError::Killed(why))
            }
            result = result => {
                result.unwrap_or_else(|_| Err(ScriptError::Killed(": its interpreter failed".into())))
            }
        };
        Ok(result?)
    }

    /// Refuses what no user may do in this script.
    fn check(&self, command: &[Bytes]) -> Result<(), &'static str> {
        let call = CommandCall::of(self.driver.shared.table, command);
        let row = call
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
    meter: Meter,
    runtime: tokio::runtime::Handle,
    stop: CancellationToken,
}

impl ScriptHost for ScriptClient {
    fn call(&mut self, command: Vec<Bytes>, protocol: Protocol) -> Value {
        if let Err(why) = self.caller.check(&command) {
            return Value::error(why);
        }
        let (driver, meter) = (&mut self.caller.driver, &mut self.meter);
        driver.session.protocol = protocol;
        meter.begin(&command);
        let called = self.stop.run_until_cancelled(driver.value(command));
        let result = self.runtime.block_on(called).unwrap_or(Ok(Value::Null));
        if let Some(called) = driver.session.called.take() {
            meter.found(called);
        }
        meter.end(result.is_err());
        meter.pause();
        // An error is one line, also where it quotes an argument.
        result.unwrap_or_else(|failure| Value::Error(failure.line().replace(['\r', '\n'], " ")))
    }

    fn permits(&self, command: &[Bytes]) -> Option<bool> {
        let Driver {
            shared, session, ..
        } = &self.caller.driver;
        let call = CommandCall::of(shared.table, command)?;
        Some(session.identity.as_ref().is_some_and(|user| user.may(call)))
    }

    fn log(&self, level: u8, text: &str) {
        let lines = &self.caller.driver.shared.scripts.lines;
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
