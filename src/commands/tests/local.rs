//! Commands without a connection.

use netdb_config::ClientAccess;
use netdb_runtime::{LocalCommands, LocalFailure};
use netdb_server::access::Access;
use netdb_server::connection::local::run;
use netdb_server::state::ServerState;

use super::*;
use crate::TABLE;

/// What this machine may do if clients need no certificate, or all do.
async fn replies(open_addr: Option<&str>) -> Vec<Result<Value, LocalFailure>> {
    let config = Config {
        listen: Listen::At("127.0.0.1:0".parse().unwrap()),
        client: Listen::Off,
        storage: Storage::Memory,
        ..Config::default()
    };
    let node = start(config).await.unwrap();
    let open_addr = open_addr.map(|addr| addr.parse().unwrap());
    let access = Access::new(
        &TABLE,
        ClientAccess::default(),
        &node.profile().prompt_login.clone(),
        open_addr,
    );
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
    assert_eq!(replies_here[0], Ok(Value::simple("PONG")));
    let refused = replies(None).await;
    for at in [0, 2] {
        let failure = refused[at].as_ref().unwrap_err();
        assert!(
            failure.needs_login && failure.line.starts_with("NOAUTH "),
            "{refused:?}"
        );
    }
}
