//! The expiry of values: set it, remove it, read it.
//!
//! The expiry is part of the value (PROTOCOL R22), so setting it writes the value anew: of
//! concurrent writes on several nodes one wins, with its own expiry. The expiry of a set or hash is
//! stored beside its elements.

use netdb_node::change::{Change, ExpiryCondition};
use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_server::failure::{Failure, quoted};
use netdb_server::spec::{Args, BatchContext, Keys, Pipelining, PlainWrite, Spec};

use crate::options::{AT_MS, AT_SECONDS, CONDITION, MS, SECONDS, Unit, has_word};
use crate::refusal::bail;
use crate::rows::{CommandResult, KEY, READ_FAST, UPDATE, WRITE_FAST, flags};
use crate::strings::values::is_done;

const BASE: Spec = Spec::family("generic").keys(Keys::FIRST);
const ENDING: Spec = BASE.access(&[UPDATE]).pipelined(end_pipelining);

pub(super) const COMMANDS: &[Spec] = &[
    ENDING
        .command("expire", WRITE_FAST)
        .args(&[KEY, SECONDS, CONDITION])
        .summary("Sets the expiration time of a key in seconds.")
        .run_in_batch(|context, args| end(context, args, Unit::EX, "expire")),
    ENDING
        .command("expireat", WRITE_FAST)
        .args(&[KEY, AT_SECONDS, CONDITION])
        .since("1.2.0")
        .summary("Sets the expiration time of a key to a Unix timestamp.")
        .run_in_batch(|context, args| end(context, args, Unit::EXAT, "expireat")),
    BASE.command("expiretime", READ_FAST)
        .pipelined(|_| Pipelining::Coalesces)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .since("7.0.0")
        .summary("Returns the expiration time of a key as a Unix timestamp.")
        .run_in_batch(|context, args| when(context, args, |at_ms, _| seconds(at_ms))),
    BASE.command("persist", WRITE_FAST)
        .pipelined(|_| Pipelining::Plain(PlainWrite::Expiry))
        .args(&[KEY])
        .since("2.2.0")
        .summary("Removes the expiration time of a key.")
        .access(&[UPDATE])
        .run_in_batch(|context, args| Ok(is_done(context.update(args.take(1), Change::Persist)))),
    ENDING
        .command("pexpire", WRITE_FAST)
        .args(&[KEY, MS, CONDITION])
        .since("2.6.0")
        .summary("Sets the expiration time of a key in milliseconds.")
        .run_in_batch(|context, args| end(context, args, Unit::PX, "pexpire")),
    ENDING
        .command("pexpireat", WRITE_FAST)
        .args(&[KEY, AT_MS, CONDITION])
        .since("2.6.0")
        .summary("Sets the expiration time of a key to a Unix milliseconds timestamp.")
        .run_in_batch(|context, args| end(context, args, Unit::PXAT, "pexpireat")),
    BASE.command("pexpiretime", READ_FAST)
        .pipelined(|_| Pipelining::Coalesces)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .since("7.0.0")
        .summary("Returns the expiration time of a key as a Unix milliseconds timestamp.")
        .run_in_batch(|context, args| when(context, args, |at_ms, _| at_ms)),
    BASE.command("pttl", READ_FAST)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .since("2.6.0")
        .summary("Returns the expiration time in milliseconds of a key.")
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| when(context, args, u64::saturating_sub)),
    BASE.command("ttl", READ_FAST)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .summary("Returns the expiration time in seconds of a key.")
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| {
            when(context, args, |at_ms, now_ms| {
                seconds(at_ms.saturating_sub(now_ms))
            })
        }),
];

/// Rounds to the nearest second.
fn seconds(ms: u64) -> u64 {
    ms.saturating_add(500) / 1_000
}

/// Reads `[NX | XX | GT | LT]`, if they can be combined.
fn condition(args: &Args) -> Result<ExpiryCondition, Failure> {
    let known = ["nx", "xx", "gt", "lt"];
    let mut options = 3..args.len();
    if let Some(at) = options.find(|at| !known.iter().any(|word| args.is(*at, word))) {
        let option = quoted(args.bytes(at), 128);
        bail!("ERR Unsupported option {option}");
    }
    let given = known.map(|word| has_word(args, 3, word));
    Ok(match given {
        [true, xx, gt, lt] if xx || gt || lt => {
            bail!("ERR NX and XX, GT or LT options at the same time are not compatible");
        }
        [_, _, true, true] => {
            bail!("ERR GT and LT options at the same time are not compatible");
        }
        [true, ..] => ExpiryCondition::Endless,
        // No expiry counts as the latest, so `GT` never holds for it: `XX` adds nothing to `GT`.
        [_, _, true, _] => ExpiryCondition::Later,
        [_, true, _, true] => ExpiryCondition::EndingEarlier,
        [_, _, _, true] => ExpiryCondition::Earlier,
        [_, true, ..] => ExpiryCondition::Ending,
        _ => ExpiryCondition::Any,
    })
}

/// The primary decides an expiry that has a condition.
fn end_pipelining(args: &Args) -> Pipelining {
    match condition(args) {
        Ok(ExpiryCondition::Any) => Pipelining::Plain(PlainWrite::Expiry),
        Ok(_) => Pipelining::Short,
        Err(_) => Pipelining::Waits,
    }
}

fn end(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    unit: Unit,
    command: &str,
) -> CommandResult {
    let only_if = condition(args)?;
    let now_ms = context.release().node.wall_ms();
    let change = Change::end(unit.any_time(args, 2, now_ms, command)?, only_if);
    Ok(is_done(context.update(args.take(1), change)))
}

/// Returns `shape` of the expiry and of now, both in milliseconds since the Unix epoch; -1 for a
/// key without an expiry, -2 for a missing key.
fn when(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    shape: fn(u64, u64) -> u64,
) -> CommandResult {
    // The clock is read with the reply, because a request that waits may find a lifetime that began later.
    let node = context.release().node.clone();
    context.shaped(Request::Describe { key: args.take(1) }, move |reply| {
        let Reply::Held(Some(held)) = reply else {
            return Value::Integer(-2);
        };
        let shaped = held.ends_at_ms.map(|at_ms| shape(at_ms, node.wall_ms()));
        shaped.map_or(Value::Integer(-1), Value::number)
    })
}
