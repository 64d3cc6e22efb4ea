//! Commands without a connection, such as those of the page for people over HTTP.
//!
//! They run as a client's commands do (`execute`), in a session that ends with the last of them, so
//! a user has the same rights there and here. The session is in no list of clients and its commands
//! are not measured: the page asks every second, and would mostly show itself. Deliberately absent:
//! transactions and subscriptions, which need a connection.

use std::sync::Arc;

use bytes::Bytes;

use crate::config::USER_DEFAULT;
use crate::resp::Protocol;
use crate::runtime::{Handle, LocalCommands};
use crate::server::connection::replies::Replies;
use crate::server::connection::session::Session;
use crate::server::execute::execute;
use crate::server::failure::Failure;
use crate::server::spec::{Args, Context};
use crate::server::state::ServerState;

/// The error where every client must show a certificate, which a browser does not have.
const NO_CERTIFICATE: &str = "NOAUTH Authentication required: clients of this node need a \
    certificate, or the login of a user with a password";

/// Runs the commands one after the other, and returns the reply to each.
pub(crate) async fn run(
    node: Handle,
    shared: Arc<ServerState>,
    asked: LocalCommands,
) -> Vec<Bytes> {
    let record = shared.record(asked.client, asked.client, node.stopping().child_token());
    let subscriptions = shared.subscriptions(record.id);
    let mut session = Session::new(record, subscriptions);
    session.protocol = Protocol::Resp3;
    session.is_loading = !node.has_joined();
    // Without a command there is nothing to refuse.
    let _ = shared.access.renew(&node, &mut session, None);
    let mut replies = Replies::default();
    let needs_certificate = shared.access.word() == "certificate";
    let mut answers = Vec::with_capacity(asked.commands.len());
    for command in asked.commands {
        let args = Args::new(command);
        if needs_certificate && session.user_name() == USER_DEFAULT && !args.is(0, "auth") {
            replies.push_failure(&Failure::new(NO_CERTIFICATE));
            answers.push(replies.output().split().freeze());
            continue;
        }
        let mut args = Some(args);
        while !begin(&node, &shared, &mut session, &mut args, &mut replies) {
            tokio::task::yield_now().await;
        }
        replies.settle(&shared.exec_lock).await;
        answers.push(replies.output().split().freeze());
    }
    session.outbox.wrote(0, 0, false);
    answers
}

/// Executes the command, unless a transaction runs just now.
fn begin(
    node: &Handle,
    shared: &Arc<ServerState>,
    session: &mut Session,
    args: &mut Option<Args>,
    replies: &mut Replies,
) -> bool {
    let Some(_turn) = shared.exec_lock.share() else {
        return false;
    };
    if let Some(args) = args.take() {
        let mut context = Context::new(node, shared, session, shared.table);
        execute(&mut context, args, replies);
    }
    true
}
