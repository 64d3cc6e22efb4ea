//! Streams on whole nodes: ids, groups and blocked readers between nodes.

use std::time::Instant;

use netdb_resp::Value;

use super::ordered::{ask, await_all, check_merges, joined, race};
use crate::cluster::commands::transcripts::RawClient;
use crate::support::reshard::{primary_first, settled_cluster};
use crate::support::{Cluster, Connection, LATER, Node, call, eventually, same};

/// A client that waits with this command, and its id.
fn blocked(node: &Node, command: &str) -> (RawClient, String) {
    let mut client = RawClient::open(node.ports.client);
    let id = client.call("CLIENT ID").replace(':', "");
    client.send(command);
    eventually(command, LATER, || {
        same(
            ask(node, &format!("CLIENT LIST ID {id}")).contains("flags=b"),
            true,
        )
    });
    (client, id)
}

#[test]
fn what_all_nodes_add_goes_to_one_consumer() {
    let cluster = settled_cluster(3, 2);
    ask(&cluster.nodes[0], "XGROUP CREATE s g 0 MKSTREAM");
    let add = "EVAL return(redis.call('XADD',KEYS[1],'1-*','n',ARGV[1]):sub(3)) 1 s";
    let all = race(&cluster, |n, round| format!("{add} {}", 3 * round + n));
    assert_eq!(all, Vec::from_iter(0..all.len()));
    let read = |n, _| format!("XREADGROUP GROUP g c{n} COUNT 1 BLOCK 0 STREAMS s >");
    assert_eq!(race(&cluster, read), all);
    let ids = joined(all.iter().map(|n| format!("1-{n}")));
    ask(
        &cluster.nodes[0],
        &format!("XCLAIM s g dead 0 {ids} TIME 1"),
    );
    let claim = "EVAL return#(redis.call('XAUTOCLAIM',KEYS[1],'g','c',999999,0,'COUNT',30)[2]) 1 s";
    for contested in [
        claim.to_owned(),
        format!("XACK s g {ids}"),
        format!("XDEL s {ids}"),
    ] {
        let counts = race(&cluster, |_, _| contested.clone());
        assert_eq!(counts.iter().sum::<usize>(), all.len(), "{contested}");
    }
    await_all(&cluster, "TYPE s", "stream");
}

/// Sends commands that are separated by commas as one pipeline.
fn call_lines(client: &mut Connection, lines: &str) {
    let words = |line: &str| line.split(' ').map(str::to_owned).collect();
    let commands = Vec::from_iter(lines.split(',').map(words));
    client.call_all(&commands).unwrap();
}

/// Each transaction adds one entry to both streams, so every reply must have equally many of each.
#[test]
fn a_read_of_several_streams_sees_a_transaction_whole() {
    const ROUNDS: usize = 150;
    let cluster = settled_cluster(3, 3);
    for key_and_group in ["a g", "b g", "a h", "b h"] {
        let create = format!("XGROUP CREATE {key_and_group} 0 MKSTREAM");
        ask(&cluster.nodes[0], &create);
    }
    let follow = |mut client: RawClient, command: fn(usize) -> String| {
        let mut seen = 0;
        while seen < ROUNDS {
            let reply = client.call(&command(seen));
            let [of_a, of_b] = ["in-a", "in-b"].map(|field| reply.matches(field).count());
            assert_eq!(of_a, of_b, "{}: {reply}", command(seen));
            seen += of_a;
        }
    };
    let readers: [fn(usize) -> String; 4] = [
        |seen| format!("XREAD STREAMS a b {seen} {seen}"),
        |seen| format!("XREAD BLOCK 0 STREAMS b a {seen} {seen}"),
        |_| "XREADGROUP GROUP g c COUNT 200 BLOCK 0 STREAMS a b > >".to_owned(),
        |_| "XREADGROUP GROUP h c STREAMS a b > >".to_owned(),
    ];
    std::thread::scope(|scope| {
        for (node, command) in cluster.nodes.iter().cycle().zip(readers) {
            let client = RawClient::open(node.ports.client);
            scope.spawn(move || follow(client, command));
        }
        let mut writer = cluster.nodes[0].connect();
        for id in 1..=ROUNDS {
            let lines = format!("MULTI,XADD a {id} in-a 1,XADD b {id} in-b 1,EXEC");
            call_lines(&mut writer, &lines);
        }
    });
}

/// If the calls took steps, each would get some entries from between those of another.
#[test]
fn consumers_that_read_at_once_get_whole_batches() {
    const BATCH: usize = 1000;
    let cluster = settled_cluster(3, 3);
    ask(&cluster.nodes[0], "XGROUP CREATE s g 0 MKSTREAM");
    let adds = (0..3 * BATCH).map(|n| format!("XADD s * batch-{} 1", n / BATCH));
    call_lines(
        &mut cluster.nodes[0].connect(),
        &Vec::from_iter(adds).join(","),
    );
    let mut clients = Vec::from_iter(
        cluster
            .nodes
            .iter()
            .map(|node| RawClient::open(node.ports.client)),
    );
    for (n, client) in clients.iter_mut().enumerate() {
        client.send(&format!(
            "XREADGROUP GROUP g c{n} COUNT {BATCH} STREAMS s >"
        ));
    }
    for reply in clients.iter_mut().map(RawClient::reply) {
        let counts = [0, 1, 2].map(|n| reply.matches(&format!("batch-{n}")).count());
        assert!(counts.contains(&BATCH), "{counts:?}");
    }
}

#[test]
fn a_reader_that_waits_for_the_last_entry_gets_only_that() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let readers = ["s +", "other s + +"]
        .map(|streams| blocked(node, &format!("XREAD BLOCK 0 STREAMS {streams}")).0);
    for line in ["MULTI", "XADD s 1 n early", "XADD s 2 n late", "EXEC"] {
        ask(node, line);
    }
    for reply in readers.map(|mut reader| reader.reply()) {
        assert!(
            reply.contains("late") && !reply.contains("early"),
            "{reply}"
        );
    }
}

/// Each write adds one entry and trims one, so the stream always has the same length. A read of so many entries
/// takes several steps.
#[test]
fn a_long_read_of_one_stream_sees_one_state() {
    const LENGTH: usize = 3000;
    let cluster = settled_cluster(3, 3);
    let (mut writer, add) = (
        cluster.nodes[0].connect(),
        format!("XADD s MAXLEN {LENGTH} * field 1"),
    );
    call_lines(&mut writer, &vec![&*add; LENGTH].join(","));
    let mut reader = RawClient::open(cluster.nodes[1].ports.client);
    std::thread::scope(|scope| {
        let reading = scope.spawn(move || {
            for _ in 0..30 {
                let reply = reader.call("XREAD STREAMS s 0");
                assert_eq!(reply.matches("field").count(), LENGTH);
            }
        });
        while !reading.is_finished() {
            call_lines(&mut writer, &add);
        }
    });
}

#[test]
fn readers_and_pending_entries_outlast_their_primary() {
    let mut cluster = primary_first(settled_cluster(3, 3));
    ask(&cluster.nodes[0], "XADD s 1 n a");
    ask(&cluster.nodes[0], "XGROUP CREATE s g 0");
    assert_eq!(
        ask(&cluster.nodes[0], "XREADGROUP GROUP g dead STREAMS s >"),
        "s 1-0 n a"
    );
    let waiting = [
        blocked(&cluster.nodes[1], "XREAD BLOCK 0 STREAMS none s $ $"),
        blocked(&cluster.nodes[2], "XREAD BLOCK 0 STREAMS s 1"),
        blocked(
            &cluster.nodes[2],
            "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
        ),
    ];
    cluster.nodes[0].kill();
    for node in &cluster.nodes[1..] {
        assert_eq!(ask(node, "XAUTOCLAIM s g c 0 0"), "0-0 1-0 n a ");
    }
    assert_eq!(ask(&cluster.nodes[1], "XADD s 1-* n b"), "1-1");
    for (mut client, _) in waiting {
        assert_eq!(client.reply(), "*1 *2 $1 s *1 *2 $3 1-1 *2 $1 n $1 b");
    }
}

/// These reads were once decisions, so they waited for elections and failed without a majority.
#[test]
fn the_last_node_reads_streams_from_its_copy() {
    let mut cluster = primary_first(settled_cluster(3, 3));
    let reads = [
        "XLEN s",
        "XRANGE s - +",
        "XREVRANGE s + -",
        "XREAD STREAMS s 0",
        "XREAD BLOCK 5000 STREAMS s 0",
        "XPENDING s g",
        "XINFO GROUPS s",
        "XINFO STREAM s",
    ];
    ask(&cluster.nodes[2], "XADD s 1 n a");
    ask(&cluster.nodes[2], "XGROUP CREATE s g 0");
    ask(&cluster.nodes[2], "XREADGROUP GROUP g c STREAMS s >");
    let before = reads.map(|read| ask(&cluster.nodes[2], read));
    assert_eq!(before[..2], ["1", "1-0 n a"]);
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    assert_eq!(reads.map(|read| ask(&cluster.nodes[2], read)), before);
}

/// The producer does not wait for replies. About one reader in 500 was once faster than the data.
#[test]
fn a_reader_finds_the_data_of_an_entry_through_any_node() {
    let cluster = primary_first(settled_cluster(3, 3));
    let [mut producer, mut reader, mut other] =
        [0, 1, 2].map(|at| RawClient::open(cluster.nodes[at].ports.client));
    for id in 1..2_000 {
        producer.send(&format!("SET data{id} lamp"));
        producer.send(&format!("XADD jobs {id} key data"));
        let (read, end) = (
            format!("XREAD STREAMS jobs {}", id - 1),
            Instant::now() + LATER,
        );
        while !reader.call(&read).contains("data") {
            assert!(Instant::now() < end, "entry {id} has not come");
        }
        assert!(
            other.call(&format!("GET data{id}")).contains("lamp"),
            "{id}"
        );
    }
}

#[test]
fn a_wait_ends_with_its_group_a_swap_or_an_operator() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let (mut reader, _) = blocked(node, "XREAD BLOCK 0 STREAMS s $");
    for (ending, reply) in [
        ("CLIENT UNBLOCK #", "*-1"),
        ("CLIENT UNBLOCK # ERROR", "-UNBLOCKED"),
        ("XGROUP DESTROY s g", "-NOGROUP"),
        ("DEL s", "-NOGROUP"),
        ("SET s text", "-WRONGTYPE"),
    ] {
        ask(node, "XGROUP CREATE s g 0 MKSTREAM");
        let (mut client, id) = blocked(node, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
        ask(node, &ending.replace('#', &id));
        assert_eq!(client.reply().split(' ').next(), Some(reply), "{ending}");
    }
    for command in ["SELECT 1", "XADD s 1 n a", "SWAPDB 0 1"] {
        ask(node, command);
    }
    assert_eq!(reader.reply(), "*1 *2 $1 s *1 *2 $3 1-0 *2 $1 n $1 a");
}

#[test]
fn a_stream_is_dumped_explained_and_expires_with_its_groups() {
    let cluster = Cluster::start(1);
    let (node, long) = (&cluster.nodes[0], "x".repeat(600_000));
    for n in 1..=3 {
        ask(node, &format!("XADD s {n} n {long}"));
    }
    ask(node, "XGROUP CREATE s g 0");
    for read in [
        "XREADGROUP GROUP g a STREAMS s >",
        "XCLAIM s g b 0 1 2 3",
        "XREVRANGE s + -",
    ] {
        assert_eq!(ask(node, read).len() / long.len(), 3, "{read}");
    }
    let dump = call(node, "DUMP s");
    let restore = [b"RESTORE", &b"t"[..], b"0", dump.as_bytes().unwrap()];
    assert_eq!(node.connect().call_bytes(&restore), Ok(Value::ok()));
    assert!(call(node, "XINFO STREAM t FULL") == call(node, "XINFO STREAM s FULL"));
    assert!(ask(node, "NETDB.EXPLAIN t").contains("type stream elements 3"));
    assert!(
        ask(node, "MEMORY USAGE t SAMPLES 0")
            .parse::<usize>()
            .unwrap()
            > 3 * long.len()
    );
    assert!(ask(node, &format!("XADD t * n {}", long.repeat(28))).contains("too long"));
    ask(node, "PEXPIRE t 1");
    await_all(&cluster, "EXISTS t", "0");
    let anew = ["XADD t 1 n a", "XLEN t", "XINFO GROUPS t", "TTL t"];
    assert_eq!(anew.map(|line| ask(node, line)), ["1-0", "1", "", "-1"]);
}

#[test]
fn a_user_needs_the_right_to_every_stream() {
    let cluster = Cluster::start(1);
    let mut client = RawClient::open(cluster.nodes[0].ports.client);
    assert_eq!(
        client.call("ACL SETUSER ann on >a-long-password ~own +@stream"),
        "+OK"
    );
    assert_eq!(client.call("AUTH ann a-long-password"), "+OK");
    assert_eq!(client.call("XREAD STREAMS own 0"), "*-1");
    for command in [
        "XREAD STREAMS own other 0 0",
        "XREADGROUP GROUP streams own STREAMS other >",
        "XINFO STREAM other",
    ] {
        assert!(client.call(command).starts_with("-NOPERM"), "{command}");
    }
}

#[test]
fn writes_that_did_not_see_each_other_merge_as_the_manual_says() {
    check_merges("Concurrent writes of streams", |_| {
        ("XADD k 1 f a", "XRANGE k - +")
    });
}
