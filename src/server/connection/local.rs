//! Commands without a connection, such as those of the web UI.
//!
//! They run as a client's commands do (`driver`), in a session that ends with the last of them, so
//! a user has the same rights there and here. The session is in no list of clients and its commands
//! are not measured: the UI asks every second, and would mostly show itself. Deliberately absent:
//! transactions and subscriptions, which need a connection.

use std::sync::Arc;

use bytes::Bytes;
use netdb_config::USER_DEFAULT;
use netdb_resp::{Protocol, Value};
use netdb_runtime::{Handle, LocalCommands, LocalFailure};

use crate::command_names::resolve;
use crate::connection::session::Session;
use crate::connection::system_gate::SystemGate;
use crate::driver::Driver;
use crate::failure::{Code, Failure};
use crate::state::ServerState;

/// The error where every client must show a certificate, which a browser does not have.
const NO_CERTIFICATE: &str = "NOAUTH Authentication required: clients of this node need a \
    certificate, or the login of a user with a password";

/// Runs the commands one after the other, and returns the reply to each.
pub async fn run(
    node: Handle,
    shared: Arc<ServerState>,
    asked: LocalCommands,
) -> Vec<Result<Value, LocalFailure>> {
    shared.access.admits_clients(&node).await;
    let record = shared.clients.unlisted(
        asked.client,
        asked.client,
        node.lifecycle().stopping().child_token(),
    );

    let mut session = Session::of_client(record, &node, &shared);
    session.protocol = Protocol::Resp3;
    let needs_certificate = shared.access.word() == "certificate";
    let mut driver = Driver::new(&node, &shared, session);
    let mut replies = Vec::with_capacity(asked.commands.len());
    let mut gate = SystemGate::default();
    for mut command in asked.commands {
        let is_auth = |name: &Bytes| name.eq_ignore_ascii_case(b"auth");
        let is_stranger = needs_certificate && driver.session().user_name() == USER_DEFAULT;
        let result =
            if let Err(failure) = resolve(&node, shared.table, driver.session(), &mut command) {
                Err(failure)
            } else if is_stranger && !command.first().is_some_and(is_auth) {
                Err(Failure::new(NO_CERTIFICATE))
            } else {
                let held = gate.holds(&driver.context(), &command);
                if let Some(dependence) = held {
                    gate.wait(&node, &shared, driver.session(), dependence)
                        .await;
                }
                shared.exec_lock.steps(driver.value(command)).await
            };
        replies.push(result.map_err(|failure| LocalFailure {
            needs_login: failure.code() == Code::NoAuth,
            line: failure.line().to_owned(),
        }));
    }
    driver.session().outbox.wrote(0, 0, false);
    replies
}
