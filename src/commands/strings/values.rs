//! One value per key: read it, replace it, take it.

use bytes::Bytes;

use netdb_node::change::{Change, Changed, OnlyIf, SetExpiry, UNASKED_BYTES_MAX};
use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_runtime::Submitted;
use netdb_server::failure::Failure;
use netdb_server::primary::LaterProgram;
use netdb_server::spec::{Arg, Args, BatchContext, Keys, LaneBy, Outcome, Pipelining, Spec};

use super::compared::{holds, set_compares};
use crate::options::{
    EXPIRY_OR_KEEPTTL, EXPIRY_OR_PERSIST, MS, SECONDS, SET_CONDITION, SetOptions, Unit,
    expiry_change, has_word,
};
use crate::rows::{
    ADD, ADD_FAST, CREATE, CommandResult, KEY, OVERWRITE, READ_AND_WRITE, READ_FAST, TAKE, VALUE,
    WRITE_FAST, flags,
};

/// The defaults of commands on one string.
pub(crate) const BASE: Spec = Spec::family("string").keys(Keys::FIRST);

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("get", READ_FAST)
        .pipelined(|_| Pipelining::ReadsStrings)
        .args(&[KEY])
        .summary("Returns the string value of a key.")
        .run_in_batch(get),
    BASE.command("getdel", WRITE_FAST)
        .lane(LaneBy::Command)
        .args(&[KEY])
        .since("6.2.0")
        .summary("Returns the string value of a key after deleting the key.")
        .access(&[TAKE])
        .pipelined(|_| Pipelining::Long)
        .run_in_batch(|context, args| update(context, args.take(1), Change::Take, before)),
    BASE.command("getex", WRITE_FAST)
        .pipelined(|_| Pipelining::RenewsString)
        .args(&[KEY, EXPIRY_OR_PERSIST.optional()])
        .since("6.2.0")
        .summary("Returns the string value of a key after setting its expiration time.")
        .access(&[READ_AND_WRITE])
        .run_in_batch(getex),
    BASE.command("getset", ADD_FAST)
        .lane(LaneBy::Command)
        .args(&[KEY, VALUE])
        .summary("Returns the previous string value of a key after setting it to a new value.")
        .access(&[READ_AND_WRITE])
        .pipelined(|_| Pipelining::Long)
        .run_in_batch(getset),
    BASE.command("psetex", ADD)
        .access(&[OVERWRITE])
        .args(&[KEY, MS, VALUE])
        .since("2.6.0")
        .summary(
            "Sets both string value and expiration time in milliseconds of a key. The key is \
             created if it doesn't exist.",
        )
        .pipelined(|_| Pipelining::PLAIN)
        .run_in_batch(|context, args| set_with_end(context, args, Unit::PX, "psetex")),
    BASE.command("set", ADD)
        .and(flags!(NEVER_IN_STEPS))
        .args(&[
            KEY,
            VALUE,
            SET_CONDITION,
            Arg::switch("GET"),
            EXPIRY_OR_KEEPTTL.optional(),
        ])
        .summary(
            "Sets the string value of a key, ignoring its type. The key is created if it doesn't \
             exist.",
        )
        .access(&[&["RW", "access", "update", "variable_flags"]])
        .atomic_if(set_compares)
        .pipelined(set_pipelining)
        .run_in_batch(set),
    BASE.command("setex", ADD)
        .access(&[OVERWRITE])
        .args(&[KEY, SECONDS, VALUE])
        .since("2.0.0")
        .summary(
            "Sets the string value and expiration time of a key. Creates the key if it doesn't \
             exist.",
        )
        .pipelined(|_| Pipelining::PLAIN)
        .run_in_batch(|context, args| set_with_end(context, args, Unit::EX, "setex")),
    BASE.command("setnx", ADD_FAST)
        .args(&[KEY, VALUE])
        .summary("Sets the string value of a key only when the key doesn't exist.")
        .access(&[CREATE])
        .pipelined(|_| Pipelining::Short)
        .run_in_batch(|context, args| {
            let key = args.take(1);
            let change = setting(args.take(2), SetExpiry::Never, OnlyIf::Absent);
            Ok(is_done(context.update(key, change)))
        }),
];

/// The change that sets a value without returning the old one.
pub(crate) fn setting(value: Bytes, ends: SetExpiry, only_if: OnlyIf) -> Change {
    Change::Set {
        value,
        ends,
        only_if,
        is_swap: false,
    }
}

/// The result in the reply to a [`Change`].
pub(crate) fn changed(reply: Reply) -> Changed {
    match reply {
        Reply::Changed(changed) => changed,
        _ => Changed::default(),
    }
}

/// Returns whether a [`Change`] was made.
pub(crate) fn is_done(submitted: Submitted) -> Outcome {
    Outcome::shaped(submitted, |reply| Value::number(changed(reply).done))
}

/// A value, or null.
pub(crate) fn value_or_null(value: Option<Bytes>) -> Value {
    value.map_or(Value::Null, Value::Bulk)
}

/// Changes a value, and returns `shape` of the result.
pub(crate) fn update(
    context: &BatchContext<'_, '_>,
    key: Bytes,
    change: Change,
    shape: impl FnOnce(Changed) -> Value + Send + 'static,
) -> CommandResult {
    context.shaped(Request::Update { key, change }, |reply| {
        shape(changed(reply))
    })
}

/// The value that a change has replaced.
fn before(changed: Changed) -> Value {
    value_or_null(changed.before)
}

/// The value in the reply to a `Get` or a `Find`.
pub(super) fn found(reply: Reply) -> Option<Bytes> {
    match reply {
        Reply::Value(value) => value,
        _ => None,
    }
}

fn get(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let key = args.take(1);
    Ok(Outcome::Node(context.submit(Request::Get { key })))
}

fn getex(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let Some(change) = expiry_change(args, context.wall_ms())? else {
        return get(context, args);
    };
    let (command, key) = (args.all().to_vec(), args.take(1));
    let context = context.release();
    let mut program = LaterProgram::of(context, &key);
    context.begin(|worker| async move {
        // The read fails if the key holds a collection, which would otherwise get the expiry.
        let read = found(worker.read(Request::Get { key: key.clone() }).await?);
        // The reply to a change leaves a long value out, so only a program can read that value in one
        // step with the change.
        if read
            .as_ref()
            .is_some_and(|value| value.len() > UNASKED_BYTES_MAX)
            && let Some(reply) = run_as_one(program.take(), &command).await?
        {
            return Ok(reply);
        }
        let Changed { before, length, .. } =
            changed(worker.run(Request::Update { key, change }).await?);
        let is_left_out = length > 0 && before.as_ref().is_some_and(Bytes::is_empty);
        if !is_left_out {
            return Ok(value_or_null(before));
        }
        let reply = run_as_one(program, &command).await?;
        Ok(reply.unwrap_or_else(|| value_or_null(read)))
    })
}

/// The reply of the primary to a command; none if the command is to run here.
async fn run_as_one(
    program: Option<LaterProgram>,
    command: &[Bytes],
) -> Result<Option<Value>, Failure> {
    let Some(program) = program else {
        return Ok(None);
    };
    let replies = program.run(vec![command.to_vec()]).await?;
    Ok(replies.and_then(|mut replies| replies.pop()))
}

fn getset(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let change = Change::Set {
        value: args.take(2),
        ends: SetExpiry::Never,
        only_if: OnlyIf::Always,
        is_swap: true,
    };
    update(context, args.take(1), change, before)
}

fn set(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    if args.len() == 3 {
        return Ok(Outcome::Node(context.submit(Request::Put {
            key: args.take(1),
            value: args.take(2),
            context: None,
        })));
    }
    let SetOptions {
        ends,
        only_if,
        compared,
        get,
    } = SetOptions::parse(args, 3, context.wall_ms(), "set")?;
    let (key, value) = (args.take(1), args.take(2));
    if let Some((comparison, operand)) = compared {
        return context.release().begin(|worker| async move {
            let before = found(worker.run_part(Request::Get { key: key.clone() }).await?);
            let is_done = match &before {
                Some(before) => holds(comparison, before, &operand)?,
                // A missing value differs from all others.
                None => !comparison.wants_equal,
            };
            if is_done {
                let change = setting(value, ends, OnlyIf::Always);
                worker.run(Request::Update { key, change }).await?;
            }
            Ok(if get {
                value_or_null(before)
            } else {
                ok_or_null(is_done)
            })
        });
    }
    let change = Change::Set {
        value,
        ends,
        only_if,
        is_swap: get,
    };
    if get {
        return update(context, key, change, before);
    }
    update(context, key, change, |changed| ok_or_null(changed.done))
}

/// The primary decides a `SET` that depends on the old value.
fn set_pipelining(args: &Args) -> Pipelining {
    let has = |option| has_word(args, 3, option);
    if has("get") {
        Pipelining::Long
    } else if has("nx") || has("xx") || has("keepttl") {
        Pipelining::Short
    } else {
        Pipelining::PLAIN
    }
}

fn ok_or_null(is_done: bool) -> Value {
    if is_done { Value::ok() } else { Value::Null }
}

/// `SETEX` and `PSETEX`.
fn set_with_end(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    unit: Unit,
    command: &str,
) -> CommandResult {
    let deadline = unit.time(args, 2, context.wall_ms(), command)?;
    let key = args.take(1);
    let change = setting(args.take(3), deadline.into(), OnlyIf::Always);
    update(context, key, change, |_| Value::ok())
}
