//! Pipelines of decisions: each command sees those before it, on whichever node.

use std::collections::VecDeque;
use std::thread;

use netdb_resp::Value;

use crate::support::client::{fields, text};
use crate::support::cuttable::Cuttable;
use crate::support::reshard::{
    await_group, await_partition_groups, owner_fields, owners, settled_cluster,
};
use crate::support::{Cluster, LATER, SOON, call, eventually, same};

fn words(line: &[&str]) -> Vec<String> {
    line.iter().map(|&word| word.into()).collect()
}

#[test]
fn a_pipeline_of_decisions_and_plain_commands_keeps_its_order() {
    let cluster = settled_cluster(3, 3);
    let script = "return redis.call('RPUSH', KEYS[2], redis.call('INCR', KEYS[1]))";
    for node in &cluster.nodes {
        let (mut commands, mut expected) = (Vec::new(), Vec::new());
        for round in 0..40_i64 {
            commands.push(words(&["INCR", "n"]));
            commands.push(words(&["EVAL", script, "2", "n", "q"]));
            commands.push(words(&["RPOP", "q"]));
            commands.extend([&["MULTI"][..], &["INCR", "n"], &["EXEC"]].map(words));
            expected.push(Value::Integer(3 * round + 1));
            expected.push(Value::Integer(1));
            expected.push(Value::bulk((3 * round + 2).to_string()));
            expected.extend([Value::ok(), Value::simple("QUEUED")]);
            expected.push(Value::Array(vec![Value::Integer(3 * round + 3)]));
        }
        commands.push(words(&["GET", "n"]));
        commands.push(words(&["SET", "n", "7"]));
        commands.push(words(&["GETDEL", "n"]));
        expected.extend([Value::bulk("120"), Value::ok(), Value::bulk("7")]);
        assert_eq!(node.connect().call_all(&commands), Ok(expected));
    }

    // The elements of this key were deleted in steps, and the second command overtook the first.
    let mut connection = cluster.nodes[0].connect();
    let mut add = words(&["SADD", "set"]);
    add.extend((0..1_000).map(|member| member.to_string()));
    assert_eq!(connection.call_all(&[add]), Ok(vec![Value::Integer(1_000)]));
    let commands = [&["SET", "set", "a", "XX"][..], &["APPEND", "set", "b"]].map(words);
    let expected = vec![Value::ok(), Value::Integer(2)];
    assert_eq!(connection.call_all(&commands), Ok(expected));
}

/// Each of these writes once waited for the decision before it, and so each decision took an entry of the log.
#[test]
fn plain_writes_travel_with_the_decisions_of_their_pipeline() {
    let cluster = settled_cluster(3, 3);
    let round = [
        ("SET k 5", Value::ok()),
        ("EXPIRE k 100", Value::Integer(1)),
        ("HSET h f 1", Value::Integer(1)),
        ("HINCRBY h f 1", Value::Integer(2)),
        ("HDEL h f", Value::Integer(1)),
        ("INCR k", Value::Integer(6)),
        ("PERSIST k", Value::Integer(1)),
        ("DEL k", Value::Integer(1)),
        ("RPUSH q a", Value::Integer(1)),
        ("RPUSHX q b", Value::Integer(2)),
        ("LREM q 1 a", Value::Integer(1)),
        ("LREM q 1 b", Value::Integer(1)),
    ];
    const ROUNDS: u64 = 100;
    let (commands, expected): (Vec<_>, Vec<_>) = (0..ROUNDS)
        .flat_map(|_| round.clone())
        .map(|(line, reply)| (words(&Vec::from_iter(line.split(' '))), reply))
        .unzip();
    for node in &cluster.nodes {
        let entries = || {
            let group = fields(call(node, "NETDB DECISIONS")).unwrap();
            group["committed"].parse::<u64>().unwrap()
        };
        // Writes do wait while the node has no lease.
        eventually("few entries", LATER, || {
            let before = entries();
            assert_eq!(node.connect().call_all(&commands), Ok(expected.clone()));
            let taken = entries() - before;
            (taken < 2 * ROUNDS).then_some(()).ok_or(format!("{taken}"))
        });
    }
}

/// The primary deletes so large a key in steps. It may not do so if a later command has travelled with it.
#[test]
fn a_write_amid_a_pipeline_of_decisions_replaces_a_large_key() {
    let cluster = settled_cluster(3, 3);
    let mut add = words(&["SADD", "k"]);
    add.extend((0..17_000).map(|member| member.to_string()));
    let writes = [
        (&["SET", "k", "a"][..], Value::ok(), 2),
        (&["SET", "k", "a", "XX"], Value::ok(), 2),
        (&["EXPIRE", "k", "0"], Value::Integer(1), 1),
    ];
    for (node, (write, reply, length)) in cluster.nodes.iter().zip(writes) {
        let mut connection = node.connect();
        assert_eq!(
            connection.call_all(&[add.clone()]),
            Ok(vec![Value::Integer(17_000)])
        );
        let commands = [
            &["SETNX", "k", "v"][..],
            write,
            &["APPEND", "k", "b"],
            &["DEL", "k"],
        ];
        let expected = vec![
            Value::Integer(0),
            reply,
            Value::Integer(length),
            Value::Integer(1),
        ];
        assert_eq!(connection.call_all(&commands.map(words)), Ok(expected));
    }
}

/// The primary runs such neighbours in one step.
#[test]
fn neighbouring_pops_and_entries_answer_as_if_one_by_one() {
    let cluster = settled_cluster(3, 3);
    for (node, stream) in cluster.nodes.iter().zip(["x", "y", "z"]) {
        let mut connection = node.connect();
        let mut call = |commands: &[Vec<String>]| connection.call_all(commands).unwrap();
        let mut items: VecDeque<_> = (0..250).map(|item| item.to_string()).collect();
        call(&[[words(&["RPUSH", "q"]), items.clone().into()].concat()]);
        let (pops, expected): (Vec<_>, Vec<_>) = (0..300)
            .map(|at| match at / 70 % 2 {
                0 => ("LPOP", items.pop_front()),
                _ => ("RPOP", items.pop_back()),
            })
            .map(|(pop, item)| (words(&[pop, "q"]), item.map_or(Value::Null, Value::bulk)))
            .unzip();
        assert_eq!(call(&pops), expected);

        let add = |n: usize| words(&["XADD", stream, "*", "n", &n.to_string()]);
        let ids = call(&Vec::from_iter((0..200).map(add)));
        let entries = ids.into_iter().enumerate().map(|(n, id)| {
            let fields = vec![Value::bulk("n"), Value::bulk(n.to_string())];
            Value::Array(vec![id, Value::Array(fields)])
        });
        assert_eq!(
            call(&[words(&["XRANGE", stream, "-", "+"])]),
            [Value::Array(entries.collect())]
        );

        // Two ids are left, so the step fails as a whole.
        call(&[words(&[
            "XSETID",
            stream,
            &format!("{}-{}", u64::MAX, u64::MAX - 2),
        ])]);
        let replies = call(&Vec::from_iter((0..4).map(add)));
        let failed = replies.iter().map(|reply| matches!(reply, Value::Error(_)));
        assert_eq!(Vec::from_iter(failed), [false, false, true, true]);
    }
}

#[test]
fn a_script_that_moves_to_a_thread_takes_effect_once() {
    let cluster = settled_cluster(3, 3);
    // Not even one that catches errors notices the end of its first attempt.
    let script = "local n = redis.call('INCR', KEYS[1])
        local is_done = pcall(function() for _ = 1, 2e7 do end end)
        return is_done and n";
    let eval = words(&["EVAL", script, "1", "n"]);
    let commands = [eval.clone(), words(&["INCR", "n"]), eval];
    let replies = cluster.nodes[1].connect().call_all(&commands).unwrap();
    assert_eq!(replies, [1, 2, 3].map(Value::Integer));
    let counted = cluster.nodes.iter().filter_map(|node| {
        let info = node
            .connect()
            .call_all(&[words(&["INFO", "commandstats"])])
            .unwrap();
        let info = std::str::from_utf8(info[0].as_bytes()?).ok()?;
        info.split_once("cmdstat_incr:calls=")?
            .1
            .split_once(',')?
            .0
            .parse::<u64>()
            .ok()
    });
    assert_eq!(counted.sum::<u64>(), 3);
}

/// Four nodes with three replicas, so each key has one node without a copy.
fn sharded_cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.more = words(&["--replicas=3", "--partitions=8"]);
    for _ in 0..4 {
        cluster.add();
    }
    cluster.await_whole();
    await_partition_groups(&cluster.nodes, 3);
    cluster
}

/// A node without a copy forwards plain writes, and makes pushes decisions. There the command after the
/// deletion of a large key once took effect between the steps of that deletion.
#[test]
fn a_pipeline_keeps_its_order_through_any_node_of_a_sharded_cluster() {
    let cluster = sharded_cluster();
    let items = Vec::from_iter((0..700).map(|item| item.to_string()));
    let mut commands = vec![words(&["SET", "k", "old"]), words(&["DEL", "k"])];
    commands.extend(items[..100].iter().map(|item| words(&["RPUSH", "k", item])));
    commands.push([words(&["RPUSH", "k"]), items[100..].to_vec()].concat());
    commands.push(words(&["LRANGE", "k", "0", "-1"]));
    commands.extend([&["DEL", "k"][..], &["LPUSH", "k", "a"], &["DEL", "k"]].map(words));
    commands.push([words(&["SADD", "k"]), items.clone()].concat());
    commands.extend([&["DEL", "k"][..], &["SADD", "k", "1"], &["SCARD", "k"]].map(words));
    let mut expected = vec![Value::ok(), Value::Integer(1)];
    expected.extend((1..=100).chain([700]).map(Value::Integer));
    expected.push(Value::Array(items.into_iter().map(Value::bulk).collect()));
    expected.extend([1, 1, 1, 700, 1, 1, 1].map(Value::Integer));
    for node in &cluster.nodes {
        assert_eq!(node.connect().call_all(&commands), Ok(expected.clone()));
    }

    // The primary deletes so large a key in steps, which a node without a copy once refused to take.
    let (_, owners) = owners(&cluster.nodes[0], "k");
    let outsider = (cluster.nodes.iter()).find(|node| !owners.contains(&node.name));
    let mut add = words(&["SADD", "k"]);
    add.extend((2..17_002).map(|member| member.to_string()));
    let replace = words(&["SET", "k", "v", "XX"]);
    let commands = [
        add.clone(),
        words(&["EXPIRE", "k", "0"]),
        add,
        replace,
        words(&["APPEND", "k", "w"]),
    ];
    let mut expected = [17_000, 1, 17_000].map(Value::Integer).to_vec();
    expected.extend([Value::ok(), Value::Integer(2)]);
    assert_eq!(
        outsider.unwrap().connect().call_all(&commands),
        Ok(expected)
    );
}

/// The push once ran on the asked node while the write before it waited for a frozen owner.
#[test]
fn a_job_does_not_overtake_its_data_in_a_sharded_cluster() {
    let cluster = sharded_cluster();
    let (_, mut of_data) = owner_fields(&cluster.nodes[0], "data");
    of_data.sort_by_key(|owner| owner["decides"] != "1");
    let mut nodes = Vec::from_iter(&cluster.nodes);
    nodes.sort_by_key(|node| of_data.iter().position(|owner| owner["name"] == node.name));
    let [asked, primary, other, _] = nodes[..] else {
        unreachable!("four nodes");
    };
    let is_local = |key: &String| owners(asked, key).1.contains(&asked.name);
    let queue = (0..100)
        .map(|n| format!("queue {n}"))
        .find(is_local)
        .unwrap();
    asked.put("data", "old");
    primary.signal("STOP");
    thread::scope(|scope| {
        let job = [
            words(&["SET", "data", "new"]),
            words(&["RPUSH", &queue, "job"]),
        ];
        let mut connection = asked.connect();
        let producer = scope.spawn(move || connection.call_all(&job));
        eventually("the job is there", LATER, || {
            same(asked.try_call(&["LLEN", &queue])?, Value::Integer(1))
        });
        assert_eq!(other.get("data"), Ok(Some("new".to_owned())));
        assert_eq!(
            producer.join().unwrap(),
            Ok(vec![Value::ok(), Value::Integer(1)])
        );
    });
    primary.signal("CONT");
}

/// Such a read first asks the other owners, and once showed the writes behind it.
#[test]
fn a_quorum_read_shows_no_later_write_of_its_pipeline() {
    let mut cluster = Cluster::new();
    cluster.more = words(&["--read=quorum"]);
    for _ in 0..3 {
        cluster.add();
    }
    cluster.await_whole();
    let round = |n: i64| {
        [
            words(&["SCARD", "k"]),
            words(&["SADD", "k", &n.to_string()]),
        ]
    };
    let commands = Vec::from_iter((0..20).flat_map(round));
    let expected = (0..20).flat_map(|n| [n, 1]).map(Value::Integer).collect();
    assert_eq!(cluster.nodes[0].connect().call_all(&commands), Ok(expected));
}

/// Such a `DEL` once waited ten seconds for the node's copy.
#[test]
fn a_node_that_is_far_behind_has_the_primary_delete_several_keys() {
    let mut cluster = Cluster::new();
    cluster.more = words(&["--partitions=1", "--sync-rate=1MB"]);
    for _ in 0..3 {
        cluster.add();
    }
    cluster.await_whole();
    await_group(&cluster.nodes);
    cluster.nodes[2].kill();
    let large = "x".repeat(500_000);
    for n in 0..80 {
        cluster.nodes[0].put(&n.to_string(), &large);
    }
    cluster.nodes[2].launch();
    let [one, other, behind] = &cluster.nodes[..] else {
        unreachable!("three nodes");
    };
    eventually("the node has its links", SOON, || {
        same(
            behind.try_call(&["SET", "a", "1", "GET"])?,
            Value::bulk("1"),
        )
    });
    for _ in 0..8 {
        call(one, "MSET a 1 b 1");
        assert_eq!(call(behind, "DEL a b c"), Value::Integer(2));
        assert_eq!(call(other, "EXISTS a b"), Value::Integer(0));
    }
    let keys: u64 = behind.status().unwrap()["keys"].parse().unwrap();
    assert!(keys < 80, "the deletions have waited for all {keys} keys");
}

/// The two ends of a cut link have no lease. Such a node once asked the others only once for a pipeline,
/// although a reply of the primary, or a newer write in its own copy, had told the client more.
#[test]
fn a_pipeline_on_a_node_without_a_lease_never_goes_back_in_time() {
    let net = Cuttable::start(3, 3, &[]);
    let [middle, far, near] = &net.cluster.nodes[..] else {
        unreachable!("three nodes");
    };
    call(middle, "MSET {t}data 0 {t}flag 0");
    net.cut(1, &[2]);
    let read_in_pairs = |first: [&str; 2], second: [&str; 2]| {
        let commands = Vec::from_iter((0..20).flat_map(|_| [words(&first), words(&second)]));
        let replies = near.connect().call_all(&commands).unwrap();
        let numbers = Vec::from_iter(
            replies
                .iter()
                .map(|reply| text(reply).parse::<u64>().unwrap()),
        );
        assert!(
            numbers.chunks(2).all(|pair| pair[0] <= pair[1]),
            "{first:?}, {second:?}: {numbers:?}"
        );
    };
    thread::scope(|scope| {
        let (mut far, mut middle) = (far.connect(), middle.connect());
        let writer = scope.spawn(move || {
            for n in (1..=1_000).map(|n| n.to_string()) {
                assert_eq!(far.call(&["SET", "{t}data", &n]), Ok(Value::ok()));
                assert_eq!(middle.call(&["SET", "{t}flag", &n]), Ok(Value::ok()));
            }
        });
        while !writer.is_finished() {
            read_in_pairs(["GET", "{t}flag"], ["GET", "{t}data"]);
            read_in_pairs(["INCR", "count"], ["GET", "count"]);
        }
    });
}
