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
use crate::server::commands::TABLE;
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
        let mut context = Context::new(node, shared, session, &TABLE);
        execute(&mut context, args, replies);
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{ClientAccess, Config, Listen, Storage};
    use crate::server::ServerLimits;
    use crate::server::access::Access;

    /// What this machine may do if clients need no certificate, or all do.
    async fn replies(open_addr: Option<&str>) -> Vec<Bytes> {
        let config = Config {
            listen: Listen::At("127.0.0.1:0".parse().unwrap()),
            client: Listen::Off,
            storage: Storage::Memory,
            ..Config::default()
        };
        let node = crate::runtime::start(config).await.unwrap();
        let open_addr = open_addr.map(|addr| addr.parse().unwrap());
        let access = Access::new(ClientAccess::default(), &node.prompt_login(), open_addr);
        let shared = Arc::new(ServerState::new(ServerLimits::default(), access));
        let lines = ["PING", "AUTH default any", "DBSIZE"];
        let words = |line: &str| {
            line.split(' ')
                .map(|word| Bytes::from(word.to_owned()))
                .collect()
        };
        let asked = LocalCommands {
            client: "127.0.0.1:1".parse().unwrap(),
            commands: lines.iter().map(|line| words(line)).collect(),
        };
        run(node, shared, asked).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_client_without_a_certificate_needs_a_password() {
        let replies_here = replies(Some("127.0.0.1:1")).await;
        assert_eq!(replies_here[0], "+PONG\r\n");
        let refused = replies(None).await;
        for at in [0, 2] {
            assert!(refused[at].starts_with(b"-NOAUTH "), "{refused:?}");
        }
    }
}
