//! Pipelines of decisions: each command sees those before it, on whichever node.

use netdb::resp::Value;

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
