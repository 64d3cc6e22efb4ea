//! Fields of a key, each with its own value: write, read, add to and delete them. A write to one
//! field does not affect the others, on whatever nodes it is made.

use bytes::Bytes;
use netdb_core::object::CollectionKind::Hash;
use netdb_core::object::Decimal;
use netdb_node::request::{CollectionWrite, PutMode};
use netdb_resp::{Value, pairs};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Keys, Outcome, Pipelining, Spec};

use crate::elements::scan_and_random::{SCAN_FIELDS, random, scan};
use crate::elements::{
    Collection, Elements, altered, count, counted, divided_write, is_there, names, names_many, one,
    remove, several, whole,
};
use crate::report::map_of;
use crate::rows::{
    ADD_FAST, CommandResult, INSERT, INSPECT, KEY, READ, READ_AND_WRITE, READ_FAST, REMOVE,
    REQUIRED_COUNT, UPDATE, VALUE, WRITE_FAST,
};
use crate::strings::numbers::decimal;
use crate::strings::values::value_or_null;

/// The defaults of commands on one hash.
pub(super) const BASE: Spec = Spec::family("hash").keys(Keys::FIRST).since("2.0.0");

pub(super) const FIELD: Arg = Arg::new("field", "string");

pub(super) const DATA: Arg = Arg::block("data", &[FIELD, VALUE]).multiple();

const RANDOM: Arg = Arg::block("options", &[REQUIRED_COUNT, Arg::switch("WITHVALUES")]);

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("hdel", WRITE_FAST)
        .args(&[KEY, FIELD.multiple()])
        .summary(
            "Deletes one or more fields and their values from a hash. Deletes the hash if no \
             fields remain.",
        )
        .access(&[REMOVE])
        .pipelined(|_| Pipelining::PLAIN)
        .run_in_batch(|context, args| remove(context, args, Hash)),
    BASE.command("hexists", READ_FAST)
        .args(&[KEY, FIELD])
        .summary("Determines whether a field exists in a hash.")
        .access(&[INSPECT])
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| one(context, args, Hash, is_there)),
    BASE.command("hget", READ_FAST)
        .args(&[KEY, FIELD])
        .summary("Returns the value of a field in a hash.")
        .run_in_batch(|context, args| one(context, args, Hash, value_or_null)),
    BASE.command("hgetall", READ)
        .args(&[KEY])
        .summary("Returns all fields and values in a hash.")
        .run(|context, args| whole(context, args, Hash, map)),
    BASE.command("hincrby", ADD_FAST)
        .args(&[KEY, FIELD, Arg::new("increment", "integer")])
        .summary(
            "Increments the integer value of a field in a hash by a number. Uses 0 as initial \
             value if the field doesn't exist.",
        )
        .access(&[READ_AND_WRITE])
        .pipelined(|_| Pipelining::Counter)
        .run_in_batch(|context, args| add(context, args, args.integer(3)?.into(), true)),
    BASE.command("hincrbyfloat", ADD_FAST)
        .args(&[KEY, FIELD, Arg::new("increment", "double")])
        .since("2.6.0")
        .summary(
            "Increments the floating point value of a field by a number. Uses 0 as initial value \
             if the field doesn't exist.",
        )
        .access(&[READ_AND_WRITE])
        .pipelined(|_| Pipelining::Counter)
        .run_in_batch(|context, args| {
            let infinite = || Failure::new("ERR value is NaN or Infinity");
            let amount = decimal(args.bytes(3), infinite)?;
            add(context, args, amount, false)
        }),
    BASE.command("hkeys", READ)
        .args(&[KEY])
        .summary("Returns all fields in a hash.")
        .run(|context, args| whole(context, args, Hash, |fields| Value::Array(names(fields)))),
    BASE.command("hlen", READ_FAST)
        .args(&[KEY])
        .summary("Returns the number of fields in a hash.")
        .access(&[INSPECT])
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| count(context, args, Hash)),
    BASE.command("hmget", READ_FAST)
        .several_reads_if(names_many)
        .args(&[KEY, FIELD.multiple()])
        .summary("Returns the values of all given fields in a hash.")
        .run_in_batch(|context, args| several(context, args, Hash, value_or_null)),
    BASE.command("hmset", ADD_FAST)
        .args(&[KEY, DATA])
        .summary("Sets the values of multiple fields.")
        .access(&[UPDATE])
        .pipelined(|_| Pipelining::PLAIN)
        .run_in_batch(hmset),
    BASE.command("hrandfield", READ)
        .args(&[KEY, RANDOM.optional()])
        .since("6.2.0")
        .summary("Returns one or more random fields from a hash.")
        .run_in_batch(|context, args| random(context, args, Hash)),
    BASE.command("hscan", READ)
        .args(SCAN_FIELDS)
        .since("2.8.0")
        .summary("Iterates over fields and values of a hash.")
        .run_in_batch(|context, args| scan(context, args, Hash)),
    BASE.command("hset", ADD_FAST)
        .args(&[KEY, DATA])
        .summary("Creates or modifies the value of a field in a hash.")
        .access(&[UPDATE])
        .pipelined(|_| Pipelining::PLAIN)
        .run_in_batch(|context, args| {
            let parts = puts(args, "hset")?;
            counted(context, hash(args.take(1)), parts)
        }),
    BASE.command("hsetnx", ADD_FAST)
        .args(&[KEY, FIELD, VALUE])
        .summary("Sets the value of a field in a hash only when the field doesn't exist.")
        .access(&[INSERT])
        .pipelined(|_| Pipelining::Short)
        .run_in_batch(hsetnx),
    BASE.command("hstrlen", READ_FAST)
        .args(&[KEY, FIELD])
        .since("3.2.0")
        .summary("Returns the length of the value of a field.")
        .access(&[INSPECT])
        .run_in_batch(|context, args| {
            one(context, args, Hash, |value| {
                Value::number(value.map_or(0, |value| value.len()))
            })
        }),
    BASE.command("hvals", READ)
        .args(&[KEY])
        .summary("Returns all values in a hash.")
        .run(|context, args| whole(context, args, Hash, values)),
];

fn map(fields: Elements) -> Value {
    map_of(fields, |(field, value)| {
        (Value::Bulk(field), Value::Bulk(value))
    })
}

fn values(fields: Elements) -> Value {
    Value::bulks(fields.into_iter().map(|(_, value)| value))
}

/// The hash of a key.
pub(super) fn hash(key: Bytes) -> Collection {
    Collection { key, kind: Hash }
}

/// The writes for alternating fields and values, divided into as many parts as needed.
fn puts(
    args: &mut Args,
    command: &str,
) -> Result<impl ExactSizeIterator<Item = CollectionWrite> + use<>, Failure> {
    if !args.len().is_multiple_of(2) {
        return Err(Failure::arity(command));
    }
    let elements = pairs(args.take_from(2)).collect();
    let parts = divided_write(args.bytes(1), elements, |(field, value)| {
        field.len() + value.len()
    })
    .into_iter();
    Ok(parts.map(|elements| CollectionWrite::Put {
        elements,
        only: PutMode::All,
    }))
}

fn hmset(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let parts = puts(args, "hmset")?;
    let hash = hash(args.take(1));
    context.joined(parts.map(move |put| hash.clone().write(put)), |_| {
        Value::ok()
    })
}

fn hsetnx(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let put = CollectionWrite::Put {
        elements: vec![(args.take(2), args.take(3))],
        only: PutMode::Absent,
    };
    let put = hash(args.take(1)).write(put);
    Ok(Outcome::Node(context.submit(put)))
}

/// Adds to a field, and returns the sum.
fn add(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    amount: Decimal,
    whole: bool,
) -> CommandResult {
    let add = CollectionWrite::Add {
        element: args.take(2),
        amount,
        whole,
    };
    context.shaped(hash(args.take(1)).write(add), move |reply| {
        let sum = altered(reply).sum.unwrap_or_default();
        if whole {
            Value::Integer(sum.to_i64().unwrap_or_default())
        } else {
            Value::text(sum)
        }
    })
}
