//! Workers on several nodes: blocking pops, the hand-over of items, counters and scripts.

use std::assert_matches;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use netdb_resp::Value;

use crate::support::client::text;
use crate::support::reshard::{owners, primary_first, settled_cluster};
use crate::support::{Cluster, Connection, LATER, Node, call, eventually, same};

/// A client whose commands are sent, and whose replies are read later or never.
struct Sent(BufReader<TcpStream>);

impl Sent {
    fn to(node: &Node, commands: &str) -> Self {
        let mut stream = TcpStream::connect(node.ports.client).unwrap();
        stream.set_read_timeout(Some(LATER)).unwrap();
        stream
            .write_all(format!("{commands}\r\n").as_bytes())
            .unwrap();
        Self(BufReader::new(stream))
    }

    /// Sends a command, and returns once it blocks. The reply before it must not wait.
    fn blocked(node: &Node, command: &str) -> Self {
        let mut sent = Self::to(node, &format!("PING\r\n{command}"));
        assert_eq!(sent.lines(1), "+PONG");
        // This follows the client's request to the primary.
        call(node, "INCR round-trips");
        sent
    }

    fn lines(&mut self, count: usize) -> String {
        let lines = (&mut self.0).lines().take(count).map(Result::unwrap);
        lines.collect::<Vec<_>>().join(" ")
    }
}

/// Waits until all clocks have passed the present time of `node`. A place in a line is a time of the
/// client's node, and clocks agree only to about a millisecond.
fn await_later_time(cluster: &Cluster, node: &Node) {
    let now = time_of(node);
    eventually("all clocks have passed that time", LATER, || {
        same(cluster.nodes.iter().all(|node| time_of(node) > now), true)
    });
}

/// The seconds and microseconds of a node's clock.
fn time_of(node: &Node) -> Vec<u64> {
    let Value::Array(parts) = call(node, "TIME") else {
        panic!("a time has parts")
    };
    parts
        .iter()
        .map(|part| text(part).parse().unwrap())
        .collect()
}

/// Runs a client on each node at once, and returns all that they got.
fn on_each<T: Send>(
    cluster: &Cluster,
    client: impl Fn(&mut Connection) -> Vec<T> + Sync,
) -> Vec<T> {
    thread::scope(|scope| {
        let begin = |node: &Node| {
            let (mut connection, client) = (node.connect(), &client);
            scope.spawn(move || client(&mut connection))
        };
        let clients: Vec<_> = cluster.nodes.iter().map(begin).collect();
        clients
            .into_iter()
            .flat_map(|one| one.join().unwrap())
            .collect()
    })
}

#[test]
fn counters_pops_scripts_and_watches_have_one_answer_on_all_nodes() {
    const EACH: usize = 60;
    const NEXT: &str = "local n = (redis.call('GET', KEYS[1]) or 0) + 1 \
        redis.call('SET', KEYS[1], n) redis.call('HSET', 'job:' .. n, 'n', n) \
        redis.call('RPUSH', 'jobs', n) return n";
    let cluster = settled_cluster(3, 3);
    let all: BTreeSet<_> = (1..=3 * EACH).map(|n| n.to_string()).collect();
    let commands: [&[&str]; 5] = [
        &["INCR", "id"],
        &["HINCRBY", "ids", "next", "1"],
        &["EVAL", NEXT, "1", "scripted"],
        &["BLMOVE", "jobs", "active", "LEFT", "RIGHT", "0"],
        &["LPOP", "active"],
    ];
    for command in commands {
        let answers = on_each(&cluster, |client| {
            (0..EACH)
                .map(|_| text(&client.call(command).unwrap()))
                .collect()
        });
        assert_eq!(BTreeSet::from_iter(answers), all, "{command:?}");
    }
    on_each(&cluster, |client| {
        vec![super::transactions::count_up(client, "watched", EACH)]
    });
    cluster.nodes[0].await_value("watched", Some(&(3 * EACH).to_string()));
}

#[test]
fn clients_are_served_in_their_order_also_by_the_next_primary() {
    let mut cluster = primary_first(settled_cluster(3, 3));
    let gone = Sent::blocked(&cluster.nodes[1], "BLPOP jobs 0");
    let mut waiting = [2, 1, 2, 1].map(|at| {
        let sent = Sent::blocked(&cluster.nodes[at], "BLPOP other jobs 0");
        await_later_time(&cluster, &cluster.nodes[at]);
        sent
    });
    drop(gone);
    eventually("the client has gone", LATER, || {
        same(
            text(&call(&cluster.nodes[1], "INFO clients")).contains("blocked_clients:2\r"),
            true,
        )
    });
    let mut several = [(); 3].map(|()| Sent::blocked(&cluster.nodes[2], "BLPOP several 0"));
    call(&cluster.nodes[1], "RPUSH several 0 1 2");
    for (n, client) in several.iter_mut().enumerate() {
        assert_eq!(client.lines(5), format!("*2 $7 several $1 {n}"));
    }
    // `$` is the end of each stream at the time of the command.
    let read = "XREAD BLOCK 0 STREAMS s0 s1 s2 s3 s4 s5 s6 s7 $ $ $ $ $ $ $ $";
    let mut reader = Sent::to(&cluster.nodes[1], &format!("PING\r\n{read}"));
    assert_eq!(reader.lines(1), "+PONG");
    call(&cluster.nodes[1], "XADD s7 1-0 f v");
    assert_eq!(reader.lines(8), "*1 *2 $2 s7 *1 *2 $3 1-0");
    for (n, client) in waiting[..2].iter_mut().enumerate() {
        call(&cluster.nodes[n], &format!("RPUSH jobs {n}"));
        assert_eq!(client.lines(5), format!("*2 $4 jobs $1 {n}"));
    }
    cluster.nodes[0].kill();
    call(&cluster.nodes[1], "RPUSH other x x");
    for client in &mut waiting[2..] {
        assert_eq!(client.lines(5), "*2 $5 other $1 x");
    }
    assert_eq!(
        Sent::to(&cluster.nodes[2], "BLPOP jobs other 0.05").lines(1),
        "*-1"
    );
}

#[test]
fn a_short_timeout_does_not_hide_the_items_while_the_primary_is_replaced() {
    let cluster = primary_first(settled_cluster(3, 3));
    let node = &cluster.nodes[1];
    for line in ["RPUSH list a", "RPUSH source b", "ZADD scores 1 c"] {
        assert_eq!(call(node, line), Value::Integer(1));
    }
    cluster.nodes[0].signal("STOP");
    let mut clients = [
        "BLPOP list 0.01",
        "BLMOVE source target LEFT LEFT 0.01",
        "BZPOPMIN scores 0.01",
        "BLPOP missing 0.01",
    ]
    .map(|line| Sent::to(node, line));
    let first_lines = clients.each_mut().map(|client| client.lines(1));
    assert_eq!(first_lines, ["*2", "$1", "*3", "*-1"]);
}

#[test]
fn a_blocked_pop_ends_if_its_primary_is_silent_and_no_other_can_be_elected() {
    let cluster = primary_first(settled_cluster(3, 3));
    let node = &cluster.nodes[2];
    assert_eq!(call(node, "RPUSH list a"), Value::Integer(1));
    for other in &cluster.nodes[..2] {
        other.signal("STOP");
    }
    let mut client = Sent::to(node, "BLPOP list 0.01\r\nLLEN list");
    assert_eq!(client.lines(2), "*-1 :1");
}

#[test]
fn a_short_timeout_does_not_hide_an_item_from_a_client_whose_node_stalls() {
    /// Longer than a client waits for a primary.
    const STALL: Duration = Duration::from_millis(3_500);
    let cluster = primary_first(settled_cluster(3, 3));
    let (primary, node) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert_eq!(call(node, "RPUSH list a"), Value::Integer(1));
    primary.signal("STOP");
    let mut client = Sent::to(node, "BLPOP list 0.01");
    eventually("the node has begun the pop", LATER, || {
        same(text(&call(node, "CLIENT LIST")).contains("cmd=blpop"), true)
    });
    node.signal("STOP");
    thread::sleep(STALL);
    node.signal("CONT");
    assert_eq!(client.lines(1), "*2");
}

#[test]
fn a_short_timeout_does_not_hide_the_last_items_from_workers_that_race() {
    const WORKERS: usize = 30;
    let cluster = settled_cluster(3, 3);
    // In the second race, workers lose the item of their first key to each other.
    for (pop, other_items) in [("BLPOP jobs 0.001", 0), ("BLPOP urgent jobs 0.001", 1)] {
        for _ in 0..20 {
            let node = &cluster.nodes[0];
            call(node, "DEL jobs urgent");
            call(node, &format!("RPUSH jobs{}", " x".repeat(2 * WORKERS)));
            for _ in 0..other_items {
                call(node, "RPUSH urgent y");
            }
            let pop_twice = |n| Sent::to(&cluster.nodes[n % 3], &format!("{pop}\r\n{pop}"));
            for mut worker in Vec::from_iter((0..WORKERS).map(pop_twice)) {
                for _ in 0..2 {
                    assert_eq!(worker.lines(1), "*2", "{pop}");
                    worker.lines(4);
                }
            }
        }
    }
}

#[test]
fn a_pop_of_several_keys_finds_an_element_that_moves_between_them() {
    let cluster = settled_cluster(3, 3);
    for (add, pop) in [
        ("RPUSH a x", "LMPOP 2 a b LEFT"),
        ("ZADD a 1 x", "ZMPOP 2 a b MIN"),
        ("RPUSH a x", "BLPOP a b 0.001"),
    ] {
        for round in 0..40 {
            call(&cluster.nodes[0], add);
            let moves = ["RENAME a b", "RENAME b a"].repeat(3).join("\r\n");
            let mut mover = Sent::to(&cluster.nodes[0], &moves);
            let first_line = Sent::to(&cluster.nodes[round % 3], pop).lines(1);
            assert_eq!(first_line, "*2", "{pop}");
            mover.lines(6);
            call(&cluster.nodes[0], "DEL a b");
        }
    }
}

/// The second key gets its element only after the first has one. The long items take another path.
#[test]
fn a_worker_that_polls_several_keys_gets_the_element_of_the_first() {
    let cluster = settled_cluster(3, 3);
    let long = format!("RPUSH # {}", "x".repeat(70_000));
    for (add, pop) in [
        ("RPUSH # x", ["LMPOP", "3", "high", "none", "low", "LEFT"]),
        ("ZADD # 1 x", ["ZMPOP", "3", "high", "none", "low", "MIN"]),
        (&long, ["LMPOP", "3", "high", "none", "low", "LEFT"]),
    ] {
        for round in 0..20 {
            let mut worker = cluster.nodes[round % 3].connect();
            let mut next_key = move || loop {
                if let Value::Array(taken) = worker.call(&pop).unwrap() {
                    return text(&taken[0]);
                }
            };
            let taken = thread::spawn(move || [next_key(), next_key()]);
            let [high, low] = ["high", "low"].map(|key| add.replace('#', key));
            for line in ["MULTI", &high, &low, "EXEC"] {
                call(&cluster.nodes[0], line);
            }
            assert_eq!(taken.join().unwrap(), ["high", "low"]);
        }
    }
}

/// The pop finds only its second key filled, and then waits for a script that changes both keys.
#[test]
fn a_blocking_pop_beside_a_script_takes_the_old_item_or_that_of_its_first_key() {
    const SCRIPT: &str = "for n = 1, 2e6 do end \
        redis.call('LSET', 'low', 0, 'new') return redis.call('RPUSH', 'high', 'new')";
    let cluster = primary_first(settled_cluster(3, 3));
    let primary = &cluster.nodes[0];
    for node in cluster.nodes.iter().cycle().take(9) {
        call(primary, "DEL high low");
        call(primary, "RPUSH low old");
        let mut script = Sent::to(primary, &format!("EVAL \"{SCRIPT}\" 2 high low"));
        let popped = Sent::to(node, "BLPOP high low 0").lines(5);
        assert_matches!(&*popped, "*2 $3 low $3 old" | "*2 $4 high $3 new");
        script.lines(1);
    }
}

#[test]
fn a_node_that_wakes_pops_from_the_first_key_that_has_an_item() {
    // The primary would ask its own copy, and so would a node whose idle clients share a place.
    for (waking, idle) in [(0, 0), (1, 9)] {
        let cluster = primary_first(settled_cluster(3, 3));
        let (node, other) = (&cluster.nodes[waking], &cluster.nodes[2]);
        call(other, &format!("RPUSH jobs{}", " x".repeat(100)));
        let _crowd = Vec::from_iter((0..idle).map(|_| Sent::blocked(node, "BLPOP urgent 0")));
        let mut client = Sent::to(node, "PING");
        assert_eq!(client.lines(1), "+PONG");
        node.signal("STOP");
        other.await_links(1);
        // The backlog of the partition delays the urgent items.
        for _ in 0..6 {
            call(
                other,
                &format!("RPUSH {{urgent}}:log{}", " x".repeat(5_000)),
            );
        }
        call(other, &format!("RPUSH urgent{}", " x".repeat(100)));
        let pop = b"BLPOP urgent jobs 0.01\r\n";
        client.0.get_mut().write_all(pop).unwrap();
        node.signal("CONT");
        assert_eq!(client.lines(3), "*2 $6 urgent");
    }
}

#[test]
fn crowds_of_idle_clients_are_served_in_their_order_also_by_the_next_primary() {
    let mut cluster = primary_first(settled_cluster(3, 3));
    let block = |n: usize| {
        let node = &cluster.nodes[1 + n % 3 % 2];
        let sent = Sent::blocked(node, "BLPOP urgent jobs 0");
        await_later_time(&cluster, node);
        sent
    };
    let mut waiting: Vec<_> = (0..48).map(block).collect();
    // Among them are the first clients that share a place.
    waiting.drain(10..15);
    eventually("five clients have gone", LATER, || {
        let has = |at: usize, count| {
            let clients = text(&call(&cluster.nodes[at], "INFO clients"));
            clients.contains(&format!("blocked_clients:{count}\r"))
        };
        same(has(1, 29) && has(2, 14), true)
    });
    call(&cluster.nodes[1], "SET urgent text");
    let refusal = Sent::to(&cluster.nodes[1], "BLPOP urgent 0").lines(1);
    assert!(refusal.starts_with("-WRONGTYPE"), "{refusal}");
    call(&cluster.nodes[1], "DEL urgent");

    let (first, rest) = waiting.split_at_mut(30);
    let items: Vec<_> = (100..130).map(|n| n.to_string()).collect();
    let push = format!("RPUSH jobs {}", items.join(" "));
    call(&cluster.nodes[0], &push);
    for (client, item) in first.iter_mut().zip(items) {
        assert_eq!(client.lines(5), format!("*2 $4 jobs $3 {item}"));
    }
    cluster.nodes[0].kill();
    call(
        &cluster.nodes[1],
        &format!("RPUSH urgent{}", " x".repeat(13)),
    );
    for client in rest {
        assert_eq!(client.lines(5), "*2 $6 urgent $1 x");
    }
}

#[test]
fn one_more_idle_client_of_a_crowd_costs_no_messages() {
    let cluster = primary_first(settled_cluster(3, 3));
    let node = &cluster.nodes[1];
    let keys: String = (0..20).map(|n| format!(" queue:{n}")).collect();
    let _crowd = [(); 9].map(|()| Sent::blocked(node, &format!("BLPOP{keys} 0")));
    // With places of their own, these would send 1,200 messages. Others are sent as time goes by.
    eventually("twenty clients come and go at little cost", LATER, || {
        let before = node.peer_messages_sent();
        let brief = [(); 20].map(|()| Sent::to(node, &format!("BLPOP{keys} 0.01")));
        for mut client in brief {
            assert_eq!(client.lines(1), "*-1");
        }
        same(node.peer_messages_sent() - before < 400, true)
    });
}

#[test]
fn an_item_on_its_way_lets_no_client_overtake_another() {
    let cluster = primary_first(settled_cluster(2, 2));
    let [primary, other] = &cluster.nodes[..] else {
        panic!("two nodes")
    };
    // More than the buffers of a socket take, so it is never delivered.
    primary.call(&["RPUSH", "jobs", &"x".repeat(16 << 20)]);
    let _unread = Sent::to(primary, "LPOP jobs");
    eventually("the item is on its way", LATER, || {
        same(primary.try_call(&["LLEN", "jobs"])?, Value::Integer(0))
    });
    // The second client is nearer to the item, and would win a race.
    for _ in 0..10 {
        let mut first = Sent::blocked(other, "BLPOP jobs 0");
        await_later_time(&cluster, other);
        let mut second = Sent::blocked(primary, "BLPOP jobs 0");
        for client in [&mut first, &mut second] {
            call(primary, "RPUSH jobs a");
            assert_eq!(client.lines(5), "*2 $4 jobs $1 a");
        }
    }
}

#[test]
fn a_blocked_client_gets_what_a_swap_brings_into_its_database() {
    let cluster = Cluster::start(1);
    let mut waiting = Sent::blocked(&cluster.nodes[0], "BLPOP jobs 0");
    for command in ["SELECT 1", "RPUSH jobs a", "SWAPDB 0 1"] {
        call(&cluster.nodes[0], command);
    }
    assert_eq!(waiting.lines(5), "*2 $4 jobs $1 a");
}

#[test]
fn an_item_whose_reply_is_not_written_goes_back_to_its_place() {
    let mut cluster = primary_first(settled_cluster(3, 3));
    // More than the buffers of a socket take.
    let long = "x".repeat(16 << 20);
    cluster.nodes[0].call(&["RPUSH", "jobs", &long, "second"]);
    let has = |node: &Node, items| {
        eventually("the length of the list", LATER, || {
            same(node.try_call(&["LLEN", "jobs"])?, Value::Integer(items))
        });
    };
    has(&cluster.nodes[1], 2);
    for (pop, kills_node) in [
        ("LPOP jobs", false),
        ("LMPOP 2 none jobs LEFT", false),
        ("LPOP jobs", true),
    ] {
        let client = Sent::to(&cluster.nodes[1], pop);
        has(&cluster.nodes[0], 1);
        if kills_node {
            cluster.nodes[1].kill();
        }
        drop(client);
        has(&cluster.nodes[0], 2);
    }
    assert_eq!(text(&call(&cluster.nodes[2], "RPOP jobs")), "second");
}

#[test]
fn a_running_script_delays_no_plain_write_and_leaves_nothing_when_it_is_killed() {
    let cluster = primary_first(settled_cluster(2, 2));
    let [primary, other] = &cluster.nodes[..] else {
        panic!("two nodes")
    };
    call(primary, "CONFIG SET loglevel notice");
    let script = "redis.call('SET', 'mine', 1) redis.log(3, 'looping') while true do end";
    let mut running = Sent::to(other, &format!("EVAL \"{script}\" 0"));
    eventually("the script runs", LATER, || {
        same(primary.log().contains("looping"), true)
    });
    assert_eq!(primary.get("mine"), Ok(None));
    assert_eq!(call(other, "SET else 1"), Value::ok());
    eventually("it is killed", LATER, || {
        same(other.try_call(&["SCRIPT", "KILL"])?, Value::ok())
    });
    assert!(running.lines(1).starts_with("-ERR Script killed"));
    assert_eq!(call(other, "INCR mine"), Value::Integer(1));
}

#[test]
fn in_a_sharded_cluster_scripts_need_a_common_tag() {
    const BOTH: &str = "redis.call('INCR', KEYS[1]) return redis.call('INCR', ARGV[1])";
    let cluster = settled_cluster(3, 1);
    for (n, node) in (1..).zip(&cluster.nodes) {
        let apart = node.call(&["EVAL", BOTH, "1", "{q}b", "elsewhere"]);
        assert!(text(&apart).contains("CROSSSLOT"), "{apart:?}");
        assert_eq!(
            node.call(&["EVAL", BOTH, "1", "{q}a", "{q}b"]),
            Value::Integer(n)
        );
        let transaction = Sent::to(node, "MULTI\r\nSADD queues a\r\nLPUSH a job\r\nEXEC").lines(4);
        assert!(transaction.contains("+QUEUED -CROSSSLOT"), "{transaction}");
        call(node, "RPUSH from job");
        assert_eq!(text(&call(node, "BRPOPLPUSH from to 0")), "job");
        assert_eq!(
            [call(node, "LLEN from"), call(node, "LLEN to")],
            [0, n].map(Value::Integer)
        );
    }
}

#[test]
fn a_cluster_that_has_run_a_script_without_tags_grows_with_full_copies() {
    let mut cluster = settled_cluster(1, 1);
    let script = [
        "EVAL",
        "redis.call('INCR', 'a') return redis.call('INCR', 'b')",
        "0",
    ];
    assert_eq!(cluster.nodes[0].call(&script), Value::Integer(1));
    cluster.add();
    eventually("two owners", LATER, || {
        same(owners(&cluster.nodes[1], "a").1.len(), 2)
    });
    assert_eq!(cluster.nodes[1].call(&script), Value::Integer(2));
}

#[test]
fn local_counters_need_no_primary() {
    let cluster = primary_first(settled_cluster(2, 2));
    let mut client = cluster.nodes[1].connect();
    assert_eq!(
        client.call(&["NETDB", "COUNTERS"]),
        Ok(Value::bulk("primary"))
    );
    assert_eq!(
        client.call(&["NETDB", "COUNTERS", "Local"]),
        Ok(Value::bulk("local"))
    );
    client.call(&["NETDB", "CONSISTENCY", "write=one"]).unwrap();
    cluster.nodes[0].signal("STOP");
    assert_eq!(client.call(&["INCR", "visits"]), Ok(Value::Integer(1)));
    cluster.nodes[0].signal("CONT");
    cluster.nodes[0].await_value("visits", Some("1"));
}

#[test]
fn pops_of_long_jobs_wait_for_the_clients_before_them() {
    const JOBS: usize = 8;
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--client-memory", "160MB"]);
    let job = "j".repeat(12_000_000);
    (0..JOBS).for_each(|_| drop(node.call(&["RPUSH", "q", &job])));
    // The first reply shows that the node has come to the pop behind it.
    let workers = ["LPOP q", "BRPOP q 0"].repeat(JOBS / 2).into_iter();
    let workers = Vec::from_iter(workers.map(|pop| (pop, Sent::blocked(node, pop))));
    let Value::Integer(left) = call(node, "LLEN q") else {
        panic!("a length is a number")
    };
    assert!(left >= 2, "only {left} jobs wait");
    thread::scope(|scope| {
        for (pop, mut sent) in workers {
            let (lines, job) = (if pop == "LPOP q" { 2 } else { 5 }, &job);
            scope.spawn(move || assert!(sent.lines(lines).ends_with(job)));
        }
    });
}

/// Fifty such clients once got a node in a container of 256 MiB killed.
#[test]
fn long_requests_and_replies_wait_for_the_clients_before_them() {
    const CLIENTS: usize = 20;
    const JOB_BYTES: usize = 10_000_000;
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--client-memory", "160MB"]);
    let job = "j".repeat(JOB_BYTES);
    let head = format!("*3\r\n$3\r\nSET\r\n$3\r\njob\r\n${JOB_BYTES}\r\n");
    let set = (head.as_str(), format!("{job}\r\n"), "+OK\r\n".to_owned());
    let long_reply = format!("${JOB_BYTES}\r\n{job}\r\n");
    let reads = [
        "GET job\r\n",
        "EVAL \"return redis.call('GET', 'job')\" 0\r\n",
    ];
    let reads = reads.map(|read| (read, String::new(), long_reply.clone()));
    for (head, rest, reply) in [set].iter().chain(&reads) {
        // All commands begin before any ends. Together they have more than the memory for clients.
        let clients = Vec::from_iter((0..CLIENTS).map(|_| {
            let mut stream = TcpStream::connect(node.ports.client).unwrap();
            stream.set_read_timeout(Some(LATER)).unwrap();
            stream
                .write_all(format!("PING\r\n{head}").as_bytes())
                .unwrap();
            stream.read_exact(&mut [0; b"+PONG\r\n".len()]).unwrap();
            stream
        }));
        assert_eq!(node.get("short"), Ok(None));
        thread::scope(|scope| {
            for mut stream in clients {
                scope.spawn(move || {
                    stream.write_all(rest.as_bytes()).unwrap();
                    let mut got = vec![0; reply.len()];
                    let (first, others) = got.split_at_mut(1);
                    stream.read_exact(first).unwrap();
                    assert_ne!(first, b"-", "{head}");
                    stream.read_exact(others).unwrap();
                    assert!(got == reply.as_bytes(), "{head}");
                });
            }
        });
    }
}

#[test]
fn a_pop_sends_no_long_job_between_nodes() {
    const JOBS: usize = 20;
    const JOB_BYTES: usize = 100_000;
    let cluster = primary_first(settled_cluster(3, 3));
    let (primary, worker) = (&cluster.nodes[0], &cluster.nodes[1]);
    let job = |n: usize| (n % 10).to_string().repeat(JOB_BYTES);
    (0..JOBS).for_each(|n| drop(primary.call(&["RPUSH", "q", &job(n)])));
    let sent = || -> usize {
        primary.status().unwrap()["peer_bytes_sent"]
            .parse()
            .unwrap()
    };
    let before = sent();
    for n in 0..JOBS {
        assert!(call(worker, "LPOP q") == Value::bulk(job(n)), "job {n}");
    }
    // Anti-entropy may send a few rows whose claims are under way.
    let bytes = sent() - before;
    assert!(bytes < JOBS * JOB_BYTES / 2, "{bytes} bytes");
}
