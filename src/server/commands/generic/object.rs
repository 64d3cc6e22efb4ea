//! `OBJECT`: how Redis would store a value, for tools that ask.

use crate::node::request::{Reply, Request};
use crate::object::Version;
use crate::resp::{Value, parse_i64};
use crate::server::commands::rows::{INSPECT, KEY, READ};
use crate::server::commands::server::help;
use crate::server::data_types::DataType;
use crate::server::failure::Failure;
use crate::server::spec::{Args, Context, Keys, Outcome, Spec};

/// Longest value that Redis stores in one block with its header.
const EMBEDDED_BYTES_MAX: usize = 44;

const BASE: Spec = Spec {
    keys: Keys {
        first: 2,
        last: 2,
        ..Keys::FIRST
    },
    access: &[INSPECT],
    group: "generic",
    since: "2.2.3",
    ..Spec::SUBCOMMAND
};

pub(super) const COMMANDS: &[Spec] = &[Spec {
    keys: Keys::NONE,
    ..BASE
}
.command("object", &[])
.subcommands(SUBCOMMANDS)
.summary("A container for object introspection commands.")];

const SUBCOMMANDS: &[Spec] = &[
    BASE.command("encoding", READ)
        .args(&[KEY])
        .summary("Returns the internal encoding that Redis would use for the value.")
        .run(|context, args| ask(context, args, encoding)),
    BASE.command("freq", READ)
        .args(&[KEY])
        .since("4.0.0")
        .summary("Always an error: how often keys are used is not counted.")
        .run(|context, args| ask(context, args, |_, _| not_counted())),
    help::HELP,
    BASE.command("idletime", READ)
        .args(&[KEY])
        .summary("Returns the seconds since the value was written; reads are not noted.")
        .run(|context, args| ask(context, args, idle)),
    BASE.command("refcount", READ)
        .args(&[KEY])
        .summary("Returns the reference count of the value, which is 1.")
        .run(|context, args| ask(context, args, |_, _| Value::Integer(1))),
];

/// The content of a key: a value, or the number of elements of a type.
enum KeyContent {
    Value(Version),
    Elements(&'static DataType, u64),
}

/// Returns `shape` of the key's content and of now; null if the key does not exist.
fn ask(
    context: &mut Context<'_>,
    args: &mut Args,
    shape: fn(&KeyContent, u64) -> Value,
) -> Result<Outcome, Failure> {
    let (worker, key) = (context.worker(), args.take(2));
    Ok(Context::work(async move {
        let held = worker.read(Request::Describe { key: key.clone() }).await?;
        let Reply::Held(Some(held)) = held else {
            return Ok(Value::Null);
        };
        let subject = match held.kind {
            Some(_) => KeyContent::Elements(DataType::of(held.kind), held.size),
            None => match worker.read(Request::Lookup { key }).await? {
                Reply::Version(Some(version)) => KeyContent::Value(version),
                _ => return Ok(Value::Null),
            },
        };
        Ok(shape(&subject, worker.store.wall_ms()))
    }))
}

fn encoding(subject: &KeyContent, _: u64) -> Value {
    let value = match subject {
        KeyContent::Elements(data_type, size) => {
            let is_packed = *size <= data_type.packed_max;
            return Value::bulk(if is_packed {
                "listpack"
            } else {
                data_type.encoding
            });
        }
        KeyContent::Value(version) => &version.value,
    };
    Value::bulk(if parse_i64(value).is_some() {
        "int"
    } else if value.len() <= EMBEDDED_BYTES_MAX {
        "embstr"
    } else {
        "raw"
    })
}

/// The time of the last write to elements is not looked up: that would read all of them.
fn idle(subject: &KeyContent, now_ms: u64) -> Value {
    let idle_ms = match subject {
        KeyContent::Elements(..) => 0,
        KeyContent::Value(version) => now_ms.saturating_sub(version.hlc.wall_ms()),
    };
    Value::number(idle_ms / 1_000)
}

/// Redis's own text.
fn not_counted() -> Value {
    Value::error(
        "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note \
         that when switching between policies at runtime LRU and LFU data will take some time to \
         adjust.",
    )
}
