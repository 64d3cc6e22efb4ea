//! Values of many keys at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_node::change::{Changed, OnlyIf, SetExpiry};
use netdb_node::request::{KeyRead, Reply, Request};
use netdb_resp::{Value, pairs, parse_i64};
use netdb_server::failure::Failure;
use netdb_server::spec::{
    Arg, Args, BatchContext, Context, Keys, Outcome, Pace, Pipelining, Spec, Worker,
};

use super::values::{changed, found, value_or_null};
use crate::generic::copy::is_there;
use crate::options::{EXPIRY_OR_KEEPTTL, NX_OR_XX, SetOptions};
use crate::rows::{ADD, CREATE, KEY, NUMKEYS, OVERWRITE, READ_FAST, VALUE, flags};
use crate::strings::values::setting;

const BASE: Spec = Spec::family("string");

/// Alternating keys and values.
const PAIRS: Keys = Keys {
    first: 1,
    last: -1,
    step: 2,
    ..Keys::NONE
};

const PAIRED: Arg = Arg::block("data", &[KEY, VALUE]).multiple();
const DATA: &[Arg] = &[PAIRED];

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("mget", READ_FAST)
        .pipelined(|_| Pipelining::ReadsStrings)
        .several_reads_if(|args| args.len() > 2)
        .args(&[KEY.multiple()])
        .summary("Returns the string values of one or more keys.")
        .keys(Keys::ALL)
        .run_in_batch(mget),
    BASE.command("mset", ADD)
        .and(flags!(RATHER_AS_ONE | REPEATABLE | WRITES_ARGUMENTS))
        .access(&[OVERWRITE])
        .args(DATA)
        .since("1.0.1")
        .summary("Sets the string values of one or more keys.")
        .keys(PAIRS)
        .run_in_batch(mset),
    BASE.command("msetex", ADD)
        .and(flags!(RATHER_AS_ONE | REPEATABLE | WRITES_ARGUMENTS))
        .args(&[NUMKEYS, PAIRED, NX_OR_XX, EXPIRY_OR_KEEPTTL.optional()])
        .since("8.4.0")
        .summary("Sets the string values of one or more keys, with a common expiration time.")
        .keys(Keys {
            step: 2,
            ..Keys::COUNTED
        })
        .access(&[OVERWRITE])
        .atomic_if(has_condition)
        .run_in_batch(msetex),
    BASE.command("msetnx", ADD)
        .args(DATA)
        .since("1.0.1")
        .summary("Sets the string values of one or more keys only when none of them exists.")
        .keys(PAIRS)
        .access(&[CREATE])
        .atomic()
        .run(msetnx),
];

fn mget(context: &BatchContext<'_, '_>, args: &mut Args) -> Result<Outcome, Failure> {
    context.read_each(args.take_from(1), KeyRead::Find, |replies| {
        Value::Array(replies.into_iter().map(found).map(value_or_null).collect())
    })
}

fn mset(context: &BatchContext<'_, '_>, args: &mut Args) -> Result<Outcome, Failure> {
    check_pairs(args, "mset")?;
    let puts = pairs(args.take_from(1)).map(|(key, value)| Request::Put {
        key,
        value,
        context: None,
    });
    context.write_at_one_time(Vec::from_iter(puts).into_iter(), |_| Value::ok())
}

/// The position of the first option of `MSETEX`.
fn end_of_pairs(args: &Args) -> Result<usize, Failure> {
    let count = parse_i64(args.bytes(1)).filter(|count| (1..=i64::from(i32::MAX)).contains(count));
    let count = count.ok_or(Failure::new("ERR invalid numkeys value"))?;
    let end = usize::try_from(2 + 2 * count).ok();
    end.filter(|end| *end <= args.len())
        .ok_or(Failure::new("ERR wrong number of key-value pairs"))
}

/// Whether an `MSETEX` depends on which keys exist.
fn has_condition(args: &Args) -> bool {
    let first = end_of_pairs(args).unwrap_or(args.len());
    (first..args.len()).any(|at| args.is(at, "nx") || args.is(at, "xx"))
}

fn msetex(context: &BatchContext<'_, '_>, args: &mut Args) -> Result<Outcome, Failure> {
    let end = end_of_pairs(args)?;
    let SetOptions { ends, only_if, .. } =
        SetOptions::parse(args, end, context.wall_ms(), "msetex")?;
    let mut words = args.take_from(2);
    words.truncate(end - 2);
    if only_if != OnlyIf::Always {
        let worker = context.release().worker();
        return Ok(Outcome::work(set_all(worker, words, ends, only_if)));
    }
    let updates = pairs(words).map(move |(key, value)| Request::Update {
        key,
        change: setting(value, ends, only_if),
    });
    context.write_at_one_time(Vec::from_iter(updates).into_iter(), |_| Value::Integer(1))
}

fn msetnx(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    check_pairs(args, "msetnx")?;
    let (worker, words) = (context.worker(), args.take_from(1));
    let work = set_all(worker, words, SetExpiry::Never, OnlyIf::Absent);
    Ok(Outcome::work(work))
}

/// Sets keys if all of them are absent, or all present. Checks all keys before it writes any. If it
/// runs in steps, the primary of each key then decides for itself; if one refuses, the keys that
/// were created are deleted again. So of concurrent commands that would create a common key at most
/// one gets 1.
async fn set_all(
    worker: Worker,
    words: Vec<Bytes>,
    ends: SetExpiry,
    only_if: OnlyIf,
) -> Result<Value, Failure> {
    // If a key is given twice, its last value counts.
    let values: BTreeMap<Bytes, Bytes> = pairs(words).collect();
    let (keys, mut pace) = (values.len(), Pace::begin());
    let creates = only_if == OnlyIf::Absent;
    for key in values.keys() {
        pace.step_of(keys).await;
        if is_there(&worker, key.clone()).await? == creates {
            return Ok(Value::Integer(0));
        }
    }
    let mut asked = Vec::with_capacity(keys);
    for (key, value) in values {
        pace.step_of(keys).await;
        let request = Request::Update {
            key: key.clone(),
            change: setting(value, ends, only_if),
        };
        asked.push((key, worker.submit(request)));
    }
    let (mut written, mut failure, mut is_whole) = (Vec::new(), None, true);
    for (key, answer) in asked {
        match answer.wait().await {
            Reply::Failed(error) => failure = failure.or(Some(error)),
            reply => {
                let Changed { done, dot, .. } = changed(reply);
                is_whole &= done;
                written.extend(dot.map(|dot| (key, dot)));
            }
        }
    }
    if let Some(error) = failure {
        return Err(error.into());
    }
    if !is_whole && creates {
        for (key, dot) in written {
            take_back(&worker, key, dot).await?;
        }
    }
    Ok(Value::Integer(is_whole.into()))
}

/// Deletes the value that this write gave a key, unless the key has any other version.
async fn take_back(worker: &Worker, key: Bytes, dot: Dot) -> Result<(), Failure> {
    let Reply::Object(object) = worker.read(Request::Inspect { key: key.clone() }).await? else {
        return Ok(());
    };
    if !object.versions.iter().map(|(dot, _)| dot).eq([dot]) {
        return Ok(());
    }
    let context = Some(Arc::new(object.context));
    worker.run(Request::Delete { key, context }).await?;
    Ok(())
}

fn check_pairs(args: &Args, command: &str) -> Result<(), Failure> {
    if args.len().is_multiple_of(2) {
        Err(Failure::arity(command))
    } else {
        Ok(())
    }
}
