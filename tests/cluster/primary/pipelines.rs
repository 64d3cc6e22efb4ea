//! Pipelines of decisions: each command sees those before it, on whichever node.

use netdb::resp::Value;

use crate::support::reshard::settled_cluster;

#[test]
fn a_pipeline_of_decisions_and_plain_commands_keeps_its_order() {
    let cluster = settled_cluster(3, 3);
    let words = |line: &[&str]| -> Vec<String> { line.iter().map(|&word| word.into()).collect() };
    let script = "return redis.call('RPUSH', KEYS[2], redis.call('INCR', KEYS[1]))";
    for node in &cluster.nodes {
        let (mut commands, mut expected) = (Vec::new(), Vec::new());
        for round in 0..40_i64 {
            commands.push(words(&["INCR", "n"]));
            commands.push(words(&["EVAL", script, "2", "n", "q"]));
            commands.push(words(&["RPOP", "q"]));
            expected.push(Value::Integer(2 * round + 1));
            expected.push(Value::Integer(1));
            expected.push(Value::bulk((2 * round + 2).to_string()));
        }
        commands.push(words(&["GET", "n"]));
        commands.push(words(&["SET", "n", "7"]));
        commands.push(words(&["GETDEL", "n"]));
        expected.extend([Value::bulk("80"), Value::ok(), Value::bulk("7")]);
        assert_eq!(node.connect().call_all(&commands), Ok(expected));
    }
}
