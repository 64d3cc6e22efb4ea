//! Runs ordinary commands as the steps of another command, which then works on every data type.

use bytes::Bytes;
use netdb_resp::Value;
use netdb_resp::rdb::{CommandWords, RdbValue, ValueQuery};
use netdb_server::driver::Driver;
use netdb_server::failure::Failure;
use netdb_server::spec::{Context, Pace, Worker};

use crate::generic::payload::refusal;
use crate::refusal::bail;

/// A session for commands that the server itself has put together.
pub(super) struct InnerClient {
    worker: Worker,
    driver: Driver,
    pace: Pace,
}

impl InnerClient {
    /// A client for the steps of a command. The caller's rights to that command and its keys also
    /// cover the steps.
    pub(super) fn of(context: &Context<'_>) -> Self {
        let mut driver = Driver::within(context);
        // Another member may offer more databases than this one.
        driver.session_mut().databases = Some(netdb_core::object::DATABASES);
        let identity = &mut driver.session_mut().identity;
        *identity = identity.take().map(|user| user.for_steps());
        Self {
            worker: context.worker(),
            driver,
            pace: Pace::begin(),
        }
    }

    /// Runs a command, and returns its reply in RESP2.
    pub(super) async fn call(&mut self, command: CommandWords) -> Result<Value, Failure> {
        self.pace.step().await;
        self.driver.value(command).await
    }

    /// The whole value of a key, unless it takes more memory than `weight_max`.
    pub(super) async fn read(
        &mut self,
        key: &Bytes,
        weight_max: usize,
    ) -> Result<RdbValue, Failure> {
        let check = |weight| {
            if weight > weight_max {
                bail!("ERR the value takes more than {weight_max} bytes: use netdb export");
            }
            Ok(())
        };
        self.read_while(key, check).await
    }

    /// The whole value of a key. After each page `admit` gets the size so far, and may end the read
    /// with an error.
    pub(super) async fn read_while(
        &mut self,
        key: &Bytes,
        mut admit: impl FnMut(usize) -> Result<(), Failure>,
    ) -> Result<RdbValue, Failure> {
        let mut query = ValueQuery::new(key.clone());
        while let Some(command) = query.ask() {
            let reply = self.call(command).await.unwrap_or_else(Value::from);
            query
                .answer(&reply, self.worker.node().wall_ms())
                .map_err(refusal)?;
            admit(query.weight())?;
        }
        Ok(query.finish())
    }

    pub(super) fn worker(&self) -> &Worker {
        &self.worker
    }
}
