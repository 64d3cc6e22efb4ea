//! Decisions behind a primary that keeps their order, and answers when the test wants it.

use super::*;

async fn ordered() -> (Server, Peer) {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    peer.expect("RPUSH q a b c\nSET k old\n", ":3\r\n+OK\r\n")
        .await;
    server.late.keeps_order.store(true, Ordering::Relaxed);
    (server, peer)
}

/// Sends a pipeline whose decisions must come in runs of these lengths, and get these replies.
async fn expect_runs(lines: &str, runs: &[usize], replies: &str) {
    let (server, mut peer) = ordered().await;
    let primary = async {
        for run in runs {
            assert_eq!(server.late.decide(*run).await, *run, "{lines}");
        }
    };
    tokio::join!(peer.expect(lines, replies), primary);
}

#[tokio::test]
async fn a_run_of_decisions_travels_as_a_whole_and_a_read_waits_for_it() {
    let lines = "INCR n\nRPOP q\nEVAL \"return redis.call('incr', 'n')\" 0\nLMOVE q r LEFT LEFT\n\
                 SET k new XX GET\nXADD s 1-1 f v\nINCR k\nLPOP q\nINCR n\nGET n\nGETDEL k\n";
    let replies = ":1\r\n$1\r\nc\r\n:2\r\n$1\r\na\r\n$3\r\nold\r\n$3\r\n1-1\r\n\
                   -ERR value is not an integer or out of range\r\n$1\r\nb\r\n:3\r\n\
                   $1\r\n3\r\n$3\r\nnew\r\n";
    expect_runs(lines, &[9, 1], replies).await;
}

#[tokio::test]
async fn a_plain_write_waits_for_decisions() {
    let lines = "INCR n\nSET n 7 EX 100\nINCR n\n";
    expect_runs(lines, &[1, 1], ":1\r\n+OK\r\n:8\r\n").await;
}

#[tokio::test]
async fn nothing_follows_a_command_that_may_take_more_steps() {
    let lines = "INCR n\nLPOP q 2\nINCR n\nRENAME n m\nINCR m\n";
    let replies = ":1\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n:2\r\n+OK\r\n:3\r\n";
    expect_runs(lines, &[2, 2, 1], replies).await;
}

#[tokio::test]
async fn a_transaction_follows_decisions() {
    let lines = "INCR n\nMULTI\nINCR n\nEXEC\nINCR n\n";
    let replies = ":1\r\n+OK\r\n+QUEUED\r\n*1\r\n:2\r\n:3\r\n";
    expect_runs(lines, &[2, 1], replies).await;
}

#[tokio::test]
async fn a_decision_without_a_reply_is_waited_for() {
    let lines = "CLIENT REPLY SKIP\nHSETNX h f v\nHLEN h\n";
    expect_runs(lines, &[1], ":1\r\n").await;
}

#[tokio::test]
async fn a_blocked_pop_ends_at_its_timeout_although_the_primary_is_silent() {
    let (_server, mut peer) = ordered().await;
    peer.expect("BLPOP q 0.01\nLLEN q\n", "*-1\r\n:3\r\n").await;
}
