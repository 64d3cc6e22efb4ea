//! Ordinary commands as the steps of another one, which so works on every type.

use netdb_resp::Value;
use netdb_resp::rdb::CommandWords;
use netdb_server::driver::Driver;
use netdb_server::failure::Failure;
use netdb_server::spec::{Context, Pace, Worker};

/// A session for commands that the server itself has put together.
pub(super) struct InnerClient {
    pub(super) worker: Worker,
    driver: Driver,
    pace: Pace,
}

impl InnerClient {
    /// The caller's rights to the outer command and its keys cover the steps.
    pub(super) fn of(context: &Context<'_>) -> Self {
        let mut driver = Driver::within(context);
        let identity = &mut driver.session.identity;
        *identity = identity.take().map(|user| user.for_steps());
        Self {
            worker: context.worker(),
            driver,
            pace: Pace::begin(),
        }
    }

    /// The reply in RESP2.
    pub(super) async fn call(&mut self, command: CommandWords) -> Result<Value, Failure> {
        self.pace.step().await;
        self.driver.value(command).await
    }

    /// Runs commands up to the first that fails.
    pub(super) async fn run(&mut self, commands: Vec<CommandWords>) -> Result<(), Failure> {
        for command in commands {
            self.call(command).await?;
        }
        Ok(())
    }
}
