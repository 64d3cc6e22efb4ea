//! `NETDB LOAD` and `NETDB HOTKEYS`: what all reachable members are busy with.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use netdb_resp::Value;
use netdb_runtime::MemberView;
use netdb_server::failure::Failure;
use netdb_server::monitoring::{HOT_KEYS_MAX, Happening, LoadSample};
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
use netdb_server::survey::question::{MemberAnswer, MemberQuestion};
use netdb_server::survey::{Whom, gather, gather_by_member};

use super::placement::{BASE, or_null};
use crate::rows::REVEALING;

pub(super) const LOAD: Spec = BASE
    .command("load", REVEALING)
    .like(&["info"])
    .since("0.2.0")
    .args(&[Arg::new("after", "unix-time").optional()])
    .arity(-2)
    .summary("Returns the figures of each member, and its history after a time.")
    .run(load);

pub(super) const HOT_KEYS: Spec = BASE
    .command("hotkeys", REVEALING)
    .like(&["keys"])
    .since("0.2.0")
    .summary("Returns the keys that clients have named most in the last minute.")
    .run(hot_keys);

fn load(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let after_s = match args.len() {
        2 => u64::MAX,
        3 => args.integer(2)?.max(0).unsigned_abs(),
        _ => return Err(Failure::SYNTAX),
    };
    Ok(gather_by_member(
        context,
        &MemberQuestion::Load(after_s),
        |answers| Value::Array(answers.iter().filter_map(member).collect()),
    ))
}

fn member((member, answer): &(MemberView, MemberAnswer)) -> Option<Value> {
    let MemberAnswer::Load(load) = answer else {
        return None;
    };
    let figures = load
        .figures
        .iter()
        .map(|(name, number)| (Value::text(name), Value::number(*number)));
    Some(Value::map([
        ("name", Value::text(&member.name)),
        ("id", Value::text(member.id)),
        ("now", Value::Map(figures.collect())),
        (
            "samples",
            Value::Array(load.samples.iter().map(sample).collect()),
        ),
        (
            "events",
            Value::Array(load.happenings.iter().map(event).collect()),
        ),
    ]))
}

fn sample(one: &LoadSample) -> Value {
    Value::map([
        ("at_s", Value::number(one.at_s)),
        ("commands", Value::number(one.commands)),
        ("p99_us", or_null(one.p99_us)),
        ("errors", Value::number(one.errors)),
        ("evicted", Value::number(one.evicted)),
        ("memory_bytes", Value::number(one.memory_bytes)),
    ])
}

fn event(one: &Happening) -> Value {
    Value::map([
        ("at_ms", Value::number(one.at_ms)),
        ("is_fault", Value::Boolean(one.is_fault)),
        ("text", Value::text(&one.text)),
    ])
}

fn hot_keys(context: &mut Context<'_>, _: &mut Args) -> Result<Outcome, Failure> {
    Ok(gather(
        context,
        Whom::AllNodes,
        &MemberQuestion::HotKeys,
        |answers| {
            let mut sums = BTreeMap::<_, u64>::new();
            for answer in answers {
                let MemberAnswer::HotKeys(keys) = answer else {
                    continue;
                };
                for one in keys {
                    let sum = sums.entry((one.database, one.key)).or_default();
                    *sum = sum.saturating_add(one.per_minute);
                }
            }
            let mut all = Vec::from_iter(sums);
            all.sort_by_key(|(_, uses)| Reverse(*uses));
            let rows = all
                .into_iter()
                .take(HOT_KEYS_MAX)
                .map(|((database, key), uses)| {
                    Value::Array(vec![
                        Value::number(database),
                        Value::bulk(key),
                        Value::number(uses),
                    ])
                });
            Ok(Value::Array(rows.collect()))
        },
    ))
}
