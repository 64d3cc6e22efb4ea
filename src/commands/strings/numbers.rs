//! Numbers: every addition counts, even if several nodes add to the same key at once.

use bytes::Bytes;
use netdb_core::object::Decimal;
use netdb_node::change::Change;
use netdb_node::request::RequestError;
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Pipelining, Spec};

use super::values::{BASE, update};
use crate::rows::{ADD_FAST, CommandResult, KEY};

const COUNTER: Spec = BASE.pipelined(|_| Pipelining::Counter);

pub(super) const COMMANDS: &[Spec] = &[
    COUNTER
        .command("decr", ADD_FAST)
        .args(&[KEY])
        .summary(
            "Decrements the integer value of a key by one. Uses 0 as initial value if the key \
             doesn't exist.",
        )
        .run_in_batch(|context, args| add(context, args.take(1), -1)),
    COUNTER
        .command("decrby", ADD_FAST)
        .args(&[KEY, Arg::new("decrement", "integer")])
        .summary(
            "Decrements a number from the integer value of a key. Uses 0 as initial value if the \
             key doesn't exist.",
        )
        .run_in_batch(|context, args| {
            let amount = args.integer(2)?.checked_neg();
            let amount = amount.ok_or("ERR decrement would overflow")?;
            add(context, args.take(1), amount)
        }),
    COUNTER
        .command("incr", ADD_FAST)
        .args(&[KEY])
        .summary(
            "Increments the integer value of a key by one. Uses 0 as initial value if the key \
             doesn't exist.",
        )
        .run_in_batch(|context, args| add(context, args.take(1), 1)),
    COUNTER
        .command("incrby", ADD_FAST)
        .args(&[KEY, Arg::new("increment", "integer")])
        .summary(
            "Increments the integer value of a key by a number. Uses 0 as initial value if the \
             key doesn't exist.",
        )
        .run_in_batch(|context, args| {
            let amount = args.integer(2)?;
            add(context, args.take(1), amount)
        }),
    COUNTER
        .command("incrbyfloat", ADD_FAST)
        .args(&[KEY, Arg::new("increment", "double")])
        .since("2.6.0")
        .summary(
            "Increment the floating point value of a key by a number. Uses 0 as initial value if \
             the key doesn't exist.",
        )
        .run_in_batch(incrbyfloat),
];

fn add(context: &BatchContext<'_, '_>, key: Bytes, amount: i64) -> CommandResult {
    let change = Change::Add {
        amount: amount.into(),
        whole: true,
    };
    update(context, key, change, |changed| {
        let sum = changed.sum.and_then(Decimal::to_i64);
        Value::Integer(sum.unwrap_or_default())
    })
}

/// An argument as a decimal number; the error `infinite` if it stands for infinity.
pub(crate) fn decimal(word: &[u8], infinite: impl Fn() -> Failure) -> Result<Decimal, Failure> {
    let is_infinite = || {
        let text = std::str::from_utf8(word).ok()?;
        text.parse().ok().map(f64::is_infinite)
    };
    Decimal::parse(word).ok_or_else(|| match is_infinite() {
        Some(true) => infinite(),
        _ => RequestError::NotAFloat.into(),
    })
}

fn incrbyfloat(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let amount = decimal(args.bytes(2), || RequestError::Infinite.into())?;
    let change = Change::Add {
        amount,
        whole: false,
    };
    update(context, args.take(1), change, |changed| {
        Value::text(changed.sum.unwrap_or_default())
    })
}
