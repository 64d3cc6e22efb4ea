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
    expect_runs_of(&server, &mut peer, lines, runs, replies).await;
}

async fn expect_runs_of(
    server: &Server,
    peer: &mut Peer,
    lines: &str,
    runs: &[usize],
    replies: &str,
) {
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
async fn a_short_plain_write_travels_with_the_decision_before_it() {
    let lines = "SET n 1\nINCR n\nSET n 7 EX 100\nINCR n\n";
    expect_runs(lines, &[3], "+OK\r\n:2\r\n+OK\r\n:8\r\n").await;
}

#[tokio::test]
async fn a_plain_write_waits_if_it_is_long_or_one_of_many() {
    let lines = format!("INCR n\nSADD s{}\nINCR n\n", " a".repeat(64));
    expect_runs(&lines, &[1, 1], ":1\r\n:1\r\n:2\r\n").await;
    let lines = format!("INCR n\n{}INCR n\n", "SET k v\n".repeat(20));
    let replies = format!(":1\r\n{}:2\r\n", "+OK\r\n".repeat(20));
    expect_runs(&lines, &[17, 1], &replies).await;
}

#[tokio::test]
async fn plain_writes_behind_a_program_are_coalesced() {
    let lines = "EVAL \"return 1\" 0\nSET n 7\nINCR n\n";
    expect_runs(lines, &[1, 1], ":1\r\n+OK\r\n:8\r\n").await;
    let lines = "MSET a 1 b 2\nEXPIRE a 100\nEXPIRE b 100\n".repeat(3);
    expect_runs(&lines, &[1, 1], &"+OK\r\n:1\r\n:1\r\n".repeat(3)).await;
}

#[tokio::test]
async fn a_write_of_places_or_fields_with_a_condition_begins_a_run() {
    for write in [
        "GEOADD g CH NX 1 1 a",
        "HSETEX h FNX FIELDS 1 f v",
        "HSETEX h FIELDS 1 f v KEEPTTL",
    ] {
        expect_runs(&format!("{write}\nINCR n\n"), &[2], ":1\r\n:1\r\n").await;
    }
    for write in ["GEOADD g 1 1 nx", "HSETEX h FIELDS 1 fnx fxx"] {
        expect_runs(&format!("{write}\nINCR n\n"), &[1], ":1\r\n:1\r\n").await;
    }
}

#[tokio::test]
async fn short_writes_behind_a_command_that_may_take_more_steps_share_one_turn() {
    let lines = "INCR n\nLPOP q 2\nINCR n\nRENAME n m\nINCR k\nSET n 5\nLTRIM q 1 0\nMGET n m\n";
    let replies = ":1\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n:2\r\n+OK\r\n\
                   -ERR value is not an integer or out of range\r\n+OK\r\n+OK\r\n\
                   *2\r\n$1\r\n5\r\n$1\r\n2\r\n";
    expect_runs(lines, &[2, 1], replies).await;
}

#[tokio::test]
async fn a_pop_is_not_coalesced_because_its_items_must_be_claimed() {
    let lines = "LTRIM q 0 9\nRPOP q\nLTRIM q 0 9\nLPOP q 2\n";
    let replies = "+OK\r\n$1\r\nc\r\n+OK\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n";
    expect_runs(lines, &[1, 2, 1], replies).await;
}

#[tokio::test]
async fn a_long_turn_leaves_the_later_coalesced_calls_to_the_next_one() {
    let (server, mut peer) = ordered().await;
    let members = String::from_iter((0..2_000).map(|n| format!(" {n}")));
    peer.expect(&format!("SADD s{members}\n"), ":2000\r\n")
        .await;
    let lines = "LTRIM q 0 9\nINCR n\nSUNIONSTORE t s\nINCR n\nSUNIONSTORE u t\nINCR n\n";
    let replies = "+OK\r\n:1\r\n:2000\r\n:2\r\n:2000\r\n:3\r\n";
    expect_runs_of(&server, &mut peer, lines, &[1, 1, 1, 1], replies).await;
}

#[tokio::test]
async fn coalesced_calls_run_one_by_one_if_the_primary_refuses_their_program() {
    let lines = "LTRIM q 0 9\nINCR n\nRENAME k k-bulk\nINCR n\nGET k-bulk\n";
    let replies = "+OK\r\n:1\r\n+OK\r\n:2\r\n$3\r\nold\r\n";
    expect_runs(lines, &[1; 5], replies).await;
}

#[tokio::test]
async fn coalesced_writes_all_fail_if_their_answer_is_lost() {
    let (server, mut peer) = ordered().await;
    peer.send(b"LTRIM q 0 9\r\nINCR n\r\nINCR n\r\nLLEN q\r\n")
        .await;
    server.late.decide(1).await;
    server.late.wait_for(1).await;
    server.late.lose();
    assert_eq!(peer.receive().await, Some(Value::ok()));
    for _ in 0..2 {
        let reply = peer.receive().await;
        assert!(format!("{reply:?}").contains("TIMEOUT"), "{reply:?}");
    }
    assert_eq!(peer.receive().await, Some(Value::Integer(3)));
}

#[tokio::test]
async fn a_write_that_would_wait_for_a_decision_is_coalesced() {
    let lines = "INCR n\nPFADD h a\nEXPIRE h 100\nDEL k n\nINCR n\nPFCOUNT h\n";
    expect_runs(lines, &[1, 1], ":1\r\n:1\r\n:1\r\n:2\r\n:1\r\n:1\r\n").await;
}

#[tokio::test]
async fn a_count_between_decisions_is_coalesced_and_one_behind_them_is_read_here() {
    let window = "ZREMRANGEBYSCORE w 0 1\nZADD w 5 a\nZCARD w\nEXPIRE w 100\nTTL w\n";
    expect_runs(window, &[1, 1], ":0\r\n:1\r\n:1\r\n:1\r\n:100\r\n").await;
    let lines = "RPOP q\nLLEN q\nTTL q\n";
    expect_runs(lines, &[1], "$1\r\nc\r\n:2\r\n:-1\r\n").await;
}

#[tokio::test]
async fn the_length_of_a_stream_between_decisions_is_coalesced() {
    let lines = "XADD s 1 f v\nXLEN s\nXADD s 2 f v\nXLEN s\nXADD s 3 f v\n";
    let replies = "$3\r\n1-0\r\n:1\r\n$3\r\n2-0\r\n:2\r\n$3\r\n3-0\r\n";
    expect_runs(lines, &[1, 1], replies).await;
}

#[tokio::test]
async fn reads_of_short_strings_between_decisions_are_coalesced() {
    let lines = "GET k\nEXPIRE k 100\nEXISTS k\n".repeat(3);
    expect_runs(&lines, &[1, 1], &"$3\r\nold\r\n:1\r\n:1\r\n".repeat(3)).await;
    let lines = "MSET a 1 b 2\nMGET a b\n".repeat(3);
    let replies = "+OK\r\n*2\r\n$1\r\n1\r\n$1\r\n2\r\n".repeat(3);
    expect_runs(&lines, &[1, 1], &replies).await;
}

#[tokio::test]
async fn renewals_of_short_strings_are_coalesced_behind_the_first() {
    let lines =
        "SET decided old\n".to_owned() + &"GETEX decided EX 100\n".repeat(4) + "TTL decided\n";
    let replies = "+OK\r\n".to_owned() + &"$3\r\nold\r\n".repeat(4) + ":100\r\n";
    expect_runs(&lines, &[1, 1], &replies).await;
}

/// The replies of coalesced calls are all in memory before the first is sent.
#[tokio::test]
async fn a_read_of_long_strings_is_not_coalesced() {
    let (server, mut peer) = ordered().await;
    let value = "v".repeat(10_000);
    expect_runs_of(
        &server,
        &mut peer,
        &format!("SET v {value}\n"),
        &[],
        "+OK\r\n",
    )
    .await;
    let bulk = format!("$10000\r\n{value}\r\n");
    let replies = String::from_iter((1..=3).map(|n| format!(":{n}\r\n*2\r\n{bulk}{bulk}")));
    let lines = "INCR n\nMGET v v\n".repeat(3);
    expect_runs_of(&server, &mut peer, &lines, &[1, 1, 1], &replies).await;
}

#[tokio::test]
async fn writes_of_bits_and_of_the_expiry_of_fields_travel_together() {
    let lines = "HSET h f v\nSETBIT b 7 1\nBITFIELD b INCRBY u8 0 1\nHEXPIRE h 100 FIELDS 1 f\n\
                 HGETEX h PERSIST FIELDS 1 f\nHSETEX h FIELDS 1 f w\nHGETDEL h FIELDS 1 f\n\
                 BITFIELD b GET u8 0\n";
    let replies = ":1\r\n:0\r\n*1\r\n:2\r\n*1\r\n:1\r\n*1\r\n$1\r\nv\r\n:1\r\n*1\r\n$1\r\nw\r\n\
                   *1\r\n:2\r\n";
    expect_runs(lines, &[6], replies).await;
}

#[tokio::test]
async fn the_first_pfadd_of_each_key_travels_at_once() {
    let lines = "PFADD a x\nPFADD b x\nPFADD a y\nPFADD c x\nPFADD a y\nPFCOUNT a\n";
    expect_runs(lines, &[3, 1], ":1\r\n:1\r\n:1\r\n:1\r\n:0\r\n:2\r\n").await;
}

#[tokio::test]
async fn transactions_travel_with_each_other_and_with_decisions() {
    let (server, mut peer) = ordered().await;
    let lines = "INCR n\nMULTI\nINCR n\nINCR k\nGET none\nEXEC\nMULTI\nRPOP q\nEXEC\nINCR n\n\
                 MULTI\nSET n 7\nEXEC\nGET n\n";
    let replies = ":1\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n\
                   *3\r\n:2\r\n-ERR value is not an integer or out of range\r\n$-1\r\n\
                   +OK\r\n+QUEUED\r\n*1\r\n$1\r\nc\r\n:3\r\n\
                   +OK\r\n+QUEUED\r\n*1\r\n+OK\r\n$1\r\n7\r\n";
    expect_runs_of(&server, &mut peer, lines, &[5], replies).await;
    let stats = peer.call("INFO commandstats").await;
    let stats = String::from_utf8_lossy(stats.as_bytes().unwrap());
    assert!(stats.contains("cmdstat_incr:calls=4,"), "{stats}");
}

#[tokio::test]
async fn nothing_follows_a_transaction_of_which_a_part_may_be_left_to_its_node() {
    for (command, reply) in [
        ("SELECT 0", "+OK"),
        ("PING", "+PONG"),
        ("RENAME k m", "+OK"),
    ] {
        let lines = format!("MULTI\nINCR n\n{command}\nEXEC\nINCR n\n");
        let replies = format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n{reply}\r\n:2\r\n");
        expect_runs(&lines, &[1, 1], &replies).await;
    }
}

#[tokio::test]
async fn a_transaction_runs_in_steps_only_if_nothing_has_travelled_with_it() {
    let (server, mut peer) = ordered().await;
    let lines = "MULTI\nSET n-bulk 5\nEXEC\nGET n-bulk\n";
    let replies = "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n$1\r\n5\r\n";
    expect_runs_of(&server, &mut peer, lines, &[1], replies).await;
    let lines = "MULTI\nSET n-bulk 0\nEXEC\nINCR n-bulk\n";
    let refusal = netdb_node::request::RequestError::TurnTooLarge;
    let replies = format!("+OK\r\n+QUEUED\r\n-ERR {refusal}\r\n:6\r\n");
    expect_runs_of(&server, &mut peer, lines, &[2], &replies).await;
}

#[tokio::test]
async fn a_transaction_that_deletes_may_run_in_steps_amid_a_pipeline() {
    for delete in ["DEL", "UNLINK"] {
        let lines = format!("SET n-bulk 5\nMULTI\n{delete} n-bulk\nEXEC\nINCR n\n");
        expect_runs(
            &lines,
            &[1, 1],
            "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n:1\r\n",
        )
        .await;
    }
}

#[tokio::test]
async fn a_transaction_may_run_in_steps_before_what_sends_nothing() {
    for (rest, reply) in [
        ("MULTI\nINCR n\n", "+OK\r\n+QUEUED\r\n"),
        (
            "GET \"n\n",
            "-ERR Protocol error: unbalanced quotes in request\r\n",
        ),
    ] {
        let lines = format!("MULTI\nSET n-bulk 5\nEXEC\n{rest}");
        let replies = format!("+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n{reply}");
        expect_runs(&lines, &[1], &replies).await;
    }
}

#[tokio::test]
async fn only_decisions_of_one_group_travel_together() {
    let (server, mut peer) = ordered().await;
    server.late.is_sharded.store(true, Ordering::Relaxed);
    let lines = "INCR {a}n\nEVAL \"return 0\" 1 {a}m\nINCR {b}n\nMULTI\nINCR {b}n\nEXEC\n\
                 MULTI\nINCR {a}n\nEXEC\n";
    let replies = ":1\r\n:0\r\n:1\r\n+OK\r\n+QUEUED\r\n*1\r\n:2\r\n+OK\r\n+QUEUED\r\n*1\r\n:2\r\n";
    expect_runs_of(&server, &mut peer, lines, &[2, 2, 1], replies).await;
    // What has keys that lie apart runs in steps, so nothing may follow it.
    let lines = "LMOVE {a}q {b}q LEFT LEFT\nMULTI\nINCR {a}n\nINCR {b}n\nEXEC\nINCR {a}n\n";
    let replies = "$-1\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:3\r\n:3\r\n:4\r\n";
    expect_runs_of(&server, &mut peer, lines, &[1, 1, 1], replies).await;
}

#[tokio::test]
async fn a_decision_without_a_reply_is_waited_for() {
    let lines = "CLIENT REPLY SKIP\nHSETNX h f v\nHLEN h\n";
    expect_runs(lines, &[1], ":1\r\n").await;
}
