//! Rows of the command table as replies to `COMMAND` and `COMMAND DOCS`.

use netdb_resp::Value;
use netdb_server::spec::{Access, Arg, Keys, Spec};

/// A row as `COMMAND` shows it, in the order that Redis fixed.
pub(super) fn row(spec: &Spec, name: &str) -> Value {
    let subcommands = spec.subcommands.iter();
    // Clients for Redis Cluster route by shard channels as if they were keys.
    let keys = match name {
        "spublish" => Keys::FIRST,
        "ssubscribe" | "sunsubscribe" => Keys::ALL,
        _ => spec.keys,
    };
    Value::Array(vec![
        Value::bulk(name.to_owned()),
        Value::Integer(spec.arity),
        Value::Set(flags(spec).into_iter().map(Value::Simple).collect()),
        Value::Integer(keys.first),
        Value::Integer(keys.last),
        Value::Integer(keys.step),
        Value::Set(spec.categories().into_iter().map(Value::Simple).collect()),
        Value::Array(Vec::new()),
        Value::Array(spec.accesses().into_iter().map(key_spec).collect()),
        Value::Array(
            subcommands
                .map(|sub| row(sub, &format!("{name}|{}", sub.name)))
                .collect(),
        ),
    ])
}

/// The command's flags; `movablekeys` if other arguments say where its keys are.
fn flags(spec: &Spec) -> Vec<String> {
    let mut flags: Vec<_> = spec.flags.shown().collect();
    if spec.keys.count != 0
        || spec.keys.streams != 0
        || spec.keys.stored
        || spec.keys == Keys::MIGRATED
    {
        flags.push("movablekeys".to_owned());
    }
    flags
}

/// Words without an order.
pub(super) fn words<'a>(words: impl Iterator<Item = &'a str>) -> Value {
    Value::Set(words.map(Value::simple).collect())
}

/// The positions of some keys, in the form that replaced first, last and step.
fn key_spec((keys, access): (Keys, Access)) -> Value {
    let last = match keys.last {
        ..0 => keys.last,
        last => last.saturating_sub(keys.first),
    };
    let range = [("lastkey", last), ("keystep", keys.step), ("limit", 0)];
    let counted = [("keynumidx", 0), ("firstkey", 1), ("keystep", 1)];
    let index = |at| typed("index", [("index", at)]);
    let (begin, find) = match keys.count {
        _ if keys.stored || keys == Keys::MIGRATED => (typed("unknown", []), typed("unknown", [])),
        _ if keys.streams != 0 => {
            let word = [
                ("keyword", Value::bulk("STREAMS")),
                ("startfrom", Value::Integer(keys.streams)),
            ];
            let begin = Value::map([("type", Value::bulk("keyword")), ("spec", Value::map(word))]);
            (
                begin,
                typed("range", [("lastkey", -1), ("keystep", 1), ("limit", 2)]),
            )
        }
        0 => (index(keys.first), typed("range", range)),
        count => (index(count), typed("keynum", counted)),
    };
    Value::map([
        ("flags", words(access.iter().copied())),
        ("begin_search", begin),
        ("find_keys", find),
    ])
}

fn typed<const N: usize>(kind: &'static str, fields: [(&'static str, i64); N]) -> Value {
    let fields = fields.into_iter();
    let spec = fields.map(|(name, value)| (name, Value::Integer(value)));
    Value::map([("type", Value::bulk(kind)), ("spec", Value::map(spec))])
}

/// A row as `COMMAND DOCS` shows it.
pub(super) fn documentation(spec: &Spec, name: &str) -> Value {
    let mut fields = vec![
        ("summary", Value::bulk(spec.summary)),
        ("since", Value::bulk(spec.since)),
        ("group", Value::bulk(spec.group)),
    ];
    if !spec.args.is_empty() {
        let last_keys = spec.accesses().len().saturating_sub(1);
        fields.push(("arguments", arguments(spec.args, last_keys)));
    }
    if !spec.subcommands.is_empty() {
        let subcommands = spec.subcommands.iter().map(|sub| {
            let full_name = format!("{name}|{}", sub.name);
            let docs = documentation(sub, &full_name);
            (Value::bulk(full_name), docs)
        });
        fields.push(("subcommands", Value::Map(subcommands.collect())));
    }
    Value::map(fields)
}

/// Describes arguments. The keys among them belong to ranges, up to the number `last_keys`.
fn arguments(args: &[Arg], last_keys: usize) -> Value {
    let mut keys = 0_usize;
    let numbered = args.iter().map(|arg| {
        let range = keys.min(last_keys);
        keys = keys.saturating_add(usize::from(arg.kind == "key"));
        argument(arg, range)
    });
    Value::Array(numbered.collect())
}

/// Describes an argument; if it is a key, it belongs to the range `range`.
fn argument(arg: &Arg, range: usize) -> Value {
    let mut fields = vec![
        ("name", Value::bulk(arg.name)),
        ("type", Value::bulk(arg.kind)),
    ];
    if !matches!(arg.kind, "block" | "oneof" | "pure-token") {
        fields.push(("display_text", Value::bulk(arg.name)));
    }
    if arg.kind == "key" {
        fields.push(("key_spec_index", Value::number(range)));
    }
    if let Some(token) = arg.token {
        fields.push(("token", Value::bulk(token)));
    }
    let flags = [(arg.optional, "optional"), (arg.multiple, "multiple")];
    let flags: Vec<&str> = flags
        .into_iter()
        .filter_map(|(set, flag)| set.then_some(flag))
        .collect();
    if !flags.is_empty() {
        fields.push(("flags", words(flags.into_iter())));
    }
    if !arg.parts.is_empty() {
        fields.push(("arguments", arguments(arg.parts, range)));
    }
    Value::map(fields)
}
