//! Parts of a value: its length, a range of its bytes, appending and overwriting.

use bytes::Bytes;
use netdb_node::change::{Change, Changed};
use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_server::spec::{Arg, Args, BatchContext, Pipelining, Spec};

use super::values::{BASE, found, update};
use crate::rows::{
    ADD, ADD_FAST, CommandResult, INSERT, INSPECT, KEY, READ, READ_FAST, START, UPDATE, VALUE,
};

const RANGE: &[Arg] = &[KEY, START, Arg::new("end", "integer")];

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("append", ADD_FAST)
        .args(&[KEY, VALUE])
        .since("2.0.0")
        .summary("Appends a string to the value of a key. Creates the key if it doesn't exist.")
        .access(&[INSERT])
        .pipelined(|_| Pipelining::Short)
        .run_in_batch(|context, args| {
            let tail = args.take(2);
            update(context, args.take(1), Change::Append { tail }, new_length)
        }),
    BASE.command("getrange", READ)
        .args(RANGE)
        .since("2.4.0")
        .summary("Returns a substring of the string stored at a key.")
        .run_in_batch(getrange),
    BASE.command("setrange", ADD)
        .args(&[KEY, Arg::new("offset", "integer"), VALUE])
        .since("2.2.0")
        .summary(
            "Overwrites a part of a string value with another by an offset. Creates the key if it \
             doesn't exist.",
        )
        .access(&[UPDATE])
        .pipelined(|_| Pipelining::Short)
        .run_in_batch(setrange),
    BASE.command("strlen", READ_FAST)
        .pipelined(|_| Pipelining::Coalesces)
        .args(&[KEY])
        .since("2.2.0")
        .summary("Returns the length of a string value.")
        .access(&[INSPECT])
        .run_in_batch(|context, args| {
            let key = args.take(1);
            context.shaped(Request::Length { key }, |reply| match reply {
                Reply::Number(length) => Value::number(length),
                _ => Value::Integer(0),
            })
        }),
    BASE.command("substr", READ)
        .args(RANGE)
        .summary("Returns a substring from a string value; the old name of GETRANGE.")
        .run_in_batch(getrange),
];

/// The value of a reply to `Get`; empty if there is none.
pub(crate) fn value_of(reply: Reply) -> Bytes {
    found(reply).unwrap_or_default()
}

fn new_length(changed: Changed) -> Value {
    Value::number(changed.length)
}

fn setrange(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let offset = usize::try_from(args.integer(2)?).map_err(|_| "ERR offset is out of range")?;
    let (key, bytes) = (args.take(1), args.take(3));
    update(
        context,
        key,
        Change::Overwrite { offset, bytes },
        new_length,
    )
}

fn getrange(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let (start, end) = bounds(args.integer(2)?, args.integer(3)?);
    let key = args.take(1);
    context.shaped(Request::Slice { key, start, end }, |reply| {
        Value::Bulk(value_of(reply))
    })
}

/// As in Redis, two negative positions in the wrong order name no byte, even before the first one.
fn bounds(start: i64, end: i64) -> (i64, i64) {
    if end < start && start < 0 {
        (1, 0)
    } else {
        (start, end)
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::object::positions;

    use super::*;

    fn part(value: &Bytes, start: i64, end: i64) -> Bytes {
        let (start, end) = bounds(start, end);
        value.slice(positions(value.len(), start, end))
    }

    #[test]
    fn ranges_are_cut_as_redis_does() {
        let value = Bytes::from_static(b"This is a string");
        for (start, end, text) in [
            (0, 3, "This"),
            (-3, -1, "ing"),
            (0, -1, "This is a string"),
            (10, 100, "string"),
            (0, -100, "T"),
            (-100, -200, ""),
            (5, 3, ""),
            (16, 20, ""),
            (i64::MIN, i64::MAX, "This is a string"),
            (i64::MAX, i64::MAX, ""),
            (i64::MIN, i64::MIN, "T"),
        ] {
            assert_eq!(part(&value, start, end), text.as_bytes(), "{start} {end}");
            assert_eq!(part(&Bytes::new(), start, end), b""[..]);
        }
    }
}
