//! Values of many keys at once. `MGET` and `MSET` read or write each key by itself: other clients
//! and other nodes may see some keys written and others not.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_node::change::{Changed, OnlyIf, SetExpiry};
use netdb_node::request::{Reply, Request};
use netdb_resp::{Value, pairs};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Context, Keys, Outcome, Pace, Spec, Worker};

use super::values::changed;
use crate::generic::copy::is_there;
use crate::rows::{ADD, CREATE, KEY, OVERWRITE, READ_FAST};
use crate::strings::values::setting;

const BASE: Spec = Spec::family("string");

/// Alternating keys and values.
const PAIRS: Keys = Keys {
    first: 1,
    last: -1,
    step: 2,
    ..Keys::NONE
};

const DATA: &[Arg] = &[Arg::block("data", &[KEY, Arg::new("value", "string")]).multiple()];

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("mget", READ_FAST)
        .args(&[KEY.multiple()])
        .summary("Returns the string values of one or more keys.")
        .keys(Keys::ALL)
        .run_in_batch(mget),
    BASE.command("mset", ADD)
        .access(&[OVERWRITE])
        .args(DATA)
        .since("1.0.1")
        .summary("Sets the string values of one or more keys, one after the other.")
        .keys(PAIRS)
        .run_in_batch(mset),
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
    let keys = args.take_from(1).into_iter();
    context.joined(keys.map(|key| Request::Find { key }), |replies| {
        Value::Array(replies.into_iter().map(value).collect())
    })
}

fn value(reply: Reply) -> Value {
    match reply {
        Reply::Value(Some(value)) => Value::Bulk(value),
        _ => Value::Null,
    }
}

fn mset(context: &BatchContext<'_, '_>, args: &mut Args) -> Result<Outcome, Failure> {
    check_pairs(args, "mset")?;
    let puts = pairs(args.take_from(1)).map(|(key, value)| Request::Put {
        key,
        value,
        context: None,
    });
    context.joined(puts, |_| Value::ok())
}

/// Checks all keys before it writes any. If it runs in steps, the primary of each key then decides
/// for itself; if one refuses, the keys that were written are deleted again. So of concurrent
/// commands with a common key at most one gets 1.
fn msetnx(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    check_pairs(args, "msetnx")?;
    let (worker, words) = (context.worker(), args.take_from(1));
    Ok(Outcome::work(async move {
        // If a key is given twice, its last value counts.
        let values: BTreeMap<Bytes, Bytes> = pairs(words).collect();
        let (keys, mut pace) = (values.len(), Pace::begin());
        for key in values.keys().cloned() {
            pace.step_of(keys).await;
            if is_there(&worker, key).await? {
                return Ok(Value::Integer(0));
            }
        }
        let mut asked = Vec::with_capacity(keys);
        for (key, value) in values {
            pace.step_of(keys).await;
            let change = setting(value, SetExpiry::Never, OnlyIf::Absent);
            let request = Request::Update {
                key: key.clone(),
                change,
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
        if !is_whole {
            for (key, dot) in written {
                take_back(&worker, key, dot).await?;
            }
        }
        Ok(Value::Integer(is_whole.into()))
    }))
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
    match args.len().is_multiple_of(2) {
        true => Err(Failure::arity(command)),
        false => Ok(()),
    }
}
