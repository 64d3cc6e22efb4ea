//! What happens in which order: blocked clients, transactions beside reads, and what monitors see.

use super::monitoring::await_blocked;
use super::*;

/// A new client that waits in this command, as the `nth` one.
async fn blocked(server: &Server, peer: &mut Peer, line: &str, nth: usize) -> Peer {
    let mut client = server.connect().await;
    client.send(format!("{line}\r\n").as_bytes()).await;
    await_blocked(peer, nth).await;
    client
}

#[tokio::test]
async fn a_blocked_client_gets_nothing_that_its_user_may_no_longer_have() {
    let server = Server::with_defaults().await;
    let mut admin = server.connect().await;
    for (wait, write, length) in [
        ("BLPOP l 0", "RPUSH l a", "LLEN l"),
        ("BZPOPMIN z 0", "ZADD z 1 a", "ZCARD z"),
        ("XREAD BLOCK 0 STREAMS s $", "XADD s * f v", "XLEN s"),
    ] {
        admin.call("ACL SETUSER bob on >pw ~* +@all").await;
        let mut bob = blocked(&server, &mut admin, &format!("AUTH bob pw\r\n{wait}"), 1).await;
        assert_eq!(bob.receive().await, Some(Value::ok()));
        admin.call("ACL SETUSER bob resetkeys").await;
        admin.call(write).await;
        let reply = bob.receive().await;
        assert!(
            matches!(&reply, Some(Value::Error(text)) if text.starts_with("NOPERM")),
            "{reply:?}"
        );
        assert_eq!(admin.call(length).await, Value::Integer(1));
    }
}
