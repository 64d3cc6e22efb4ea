//! Pipelines of decisions: each command sees those before it, on whichever node.

use std::collections::VecDeque;

use netdb_resp::Value;

use crate::support::reshard::settled_cluster;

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
