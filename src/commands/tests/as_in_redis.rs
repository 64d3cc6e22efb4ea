//! The whole table beside what a Redis says of its commands. Rights follow from both.

use std::collections::{BTreeMap, BTreeSet};

use netdb_server::access::user::User;

use super::*;
use crate::TABLE;

const RECORDED: &str = include_str!("commands-of-redis.txt");

/// Flags that netdb adds, because it cannot run the command in a script or in a transaction.
const MORE_FLAGS: &[(&str, &[&str])] = &[
    ("client|reply", &["no_multi"]),
    ("migrate", &["noscript", "no_multi"]),
    ("psubscribe", &["no_multi"]),
    ("punsubscribe", &["no_multi"]),
    ("ssubscribe", &["no_multi"]),
    ("subscribe", &["no_multi"]),
    ("sunsubscribe", &["no_multi"]),
    ("swapdb", &["noscript"]),
    ("unsubscribe", &["no_multi"]),
];

/// The names of the categories, and the line of each command by its name.
fn recorded() -> (Vec<&'static str>, BTreeMap<&'static str, &'static str>) {
    let mut lines = RECORDED.lines().filter(|line| !line.starts_with('#'));
    let categories = lines.next().unwrap().split(' ').collect();
    let rows = lines.map(|line| (line.split(' ').next().unwrap(), line));
    (categories, rows.collect())
}

/// To Redis, the subcommands of `DEBUG` are arguments, and only a Sentinel has `SENTINEL`.
fn is_ours(name: &str) -> bool {
    name.starts_with("netdb") || name.starts_with("debug|") || name.starts_with("sentinel")
}

fn items(reply: &Value) -> &[Value] {
    match reply {
        Value::Array(items) => items,
        other => panic!("{other:?}"),
    }
}

fn words(reply: &Value) -> Vec<String> {
    match reply {
        Value::Array(items) => items.iter().flat_map(words).collect(),
        Value::Integer(number) => vec![number.to_string()],
        text => vec![String::from_utf8(text.as_bytes().unwrap().to_vec()).unwrap()],
    }
}

/// The flags, and the values that say where the keys are.
fn key_spec(fields: &Value) -> Vec<String> {
    let fields = items(fields);
    let mut all = words(&fields[1]);
    for place in [items(&fields[3]), items(&fields[5])] {
        all.extend(words(&place[1]));
        all.extend(items(&place[3]).iter().skip(1).step_by(2).flat_map(words));
    }
    all
}

/// The name of a row of `COMMAND`, and the row as it is recorded.
fn line(row: &Value) -> (String, String) {
    let row = items(row);
    let name = words(&row[0]).concat();
    let mut flags = words(&row[2]);
    for (_, more) in MORE_FLAGS.iter().filter(|(known, _)| *known == name) {
        let before = flags.len();
        flags.retain(|flag| !more.contains(&flag.as_str()));
        assert_eq!(before - flags.len(), more.len(), "{name}");
    }
    let keys = row[3..6].iter().flat_map(words).collect();
    let mut columns = vec![words(&row[0]), words(&row[1]), flags, keys, words(&row[6])];
    columns.extend(items(&row[8]).iter().map(key_spec));
    let columns = columns.iter().map(|words| {
        if words.is_empty() {
            "-".to_owned()
        } else {
            words.join(",")
        }
    });
    (name, columns.collect::<Vec<_>>().join(" "))
}

#[tokio::test]
async fn commands_have_the_arity_flags_keys_and_categories_that_redis_gives_them() {
    let (categories, rows) = recorded();
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let all = peer.call("COMMAND").await;
    let mut wrong = String::new();
    for command in items(&all) {
        for row in std::iter::once(command).chain(items(&items(command)[9])) {
            let (name, ours) = line(row);
            let theirs = rows.get(name.as_str()).copied().unwrap_or_default();
            if ours != theirs && !is_ours(&name) {
                wrong += &format!("netdb: {ours}\nRedis: {theirs}\n");
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");

    let names: BTreeSet<String> = TABLE.rows().map(|(_, name)| name).collect();
    let mut with_commands = Vec::new();
    for category in categories {
        let word = format!("@{category}");
        let theirs = rows.iter().filter(|(name, line)| {
            names.contains(**name) && line.split([' ', ',']).any(|one| one == word)
        });
        let theirs: Vec<&str> = theirs.map(|(name, _)| *name).collect();
        if !theirs.is_empty() {
            let mut ours = words(&peer.call(&format!("ACL CAT {category}")).await);
            ours.retain(|name| !is_ours(name));
            ours.sort();
            assert_eq!(ours, theirs, "{category}");
            with_commands.push(category);
        }
    }
    assert_eq!(words(&peer.call("ACL CAT").await), with_commands);

    let docs = peer.call("COMMAND DOCS").await.into_pairs().unwrap();
    for (name, docs) in docs {
        assert_eq!(items(&docs)[6], Value::bulk("complexity"), "{name:?}");
    }
}

#[test]
fn a_rule_may_name_every_command_and_category_of_redis() {
    let (categories, rows) = recorded();
    let categories = categories.iter().map(|name| format!("-@{name}"));
    let rules = categories.chain(rows.keys().map(|name| format!("-{name}")));
    let is_refused = |rule: &String| {
        User::new(&TABLE)
            .apply(&[Bytes::from(rule.clone())])
            .is_err()
    };
    let refused: Vec<String> = rules.filter(is_refused).collect();
    assert!(refused.is_empty(), "{refused:?}");
}
