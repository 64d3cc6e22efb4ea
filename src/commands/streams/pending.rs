//! Entries that were delivered: acknowledging, listing and claiming them.

use bytes::Bytes;
use netdb_node::request::{
    ClaimTerms, ConsumerWrite, GroupWrite, RequestError, STREAM_STEP_MAX, Side, StreamEntry,
    StreamRead, StreamSpan, StreamWrite,
};
use netdb_resp::{Value, parse_i64};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, LaneBy, Outcome, Spec};

use super::arguments::{BASE, CONSUMER, END, GROUP, ID, START, bound, clamped, id, ids, span};
use super::steps::{StreamWorker, ids_pipelining, named, shown_entry};
use crate::options::OptionReader;
use crate::report::{array, array_of};
use crate::rows::{
    COUNT_OPTION, CommandResult, KEY, READ, REMOVE, REQUIRED_COUNT, UPDATE, WRITE_FAST,
};

/// Redis's numbers for `XAUTOCLAIM`: its default and its greatest `COUNT`, and how many entries it
/// looks at for each that it may return.
const CLAIMED_DEFAULT: u64 = 100;
const CLAIMED_MAX: u64 = i64::MAX as u64 / 16;
const ATTEMPTS_EACH: u64 = 10;

const MIN_IDLE: Arg = Arg::new("min-idle-time", "integer");
const JUST_ID: Arg = Arg::switch("JUSTID");
const FILTERS: &[Arg] = &[
    MIN_IDLE.token("IDLE").optional(),
    START,
    END,
    REQUIRED_COUNT,
    CONSUMER.optional(),
];

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("xack", WRITE_FAST)
        .args(&[KEY, GROUP, ID.multiple()])
        .access(&[UPDATE])
        .summary("Acknowledges entries, so that they are no longer pending in a group.")
        .atomic_if(|args| args.len() > STREAM_STEP_MAX)
        .pipelined(|args| ids_pipelining(args.from(3)))
        .run(xack),
    BASE.command("xautoclaim", WRITE_FAST)
        .lane(LaneBy::FirstArgument)
        .args(&[KEY, GROUP, CONSUMER, MIN_IDLE, START, COUNT_OPTION, JUST_ID])
        .access(&[REMOVE])
        .since("6.2.0")
        .summary("Gives a consumer the next entries that have been pending for long.")
        .run(xautoclaim),
    BASE.command("xclaim", WRITE_FAST)
        .lane(LaneBy::FirstArgument)
        .args(&[
            KEY,
            GROUP,
            CONSUMER,
            MIN_IDLE,
            ID.multiple(),
            Arg::option("ms", "integer", "IDLE"),
            Arg::option("unix-time-milliseconds", "unix-time", "TIME"),
            Arg::option("count", "integer", "RETRYCOUNT"),
            Arg::switch("FORCE"),
            JUST_ID,
            Arg::option("lastid", "string", "LASTID"),
        ])
        .access(&[UPDATE])
        .summary("Gives pending entries to another consumer.")
        .atomic_if(|args| args.len() > STREAM_STEP_MAX)
        .run(xclaim),
    BASE.command("xpending", READ)
        .args(&[KEY, GROUP, Arg::block("filters", FILTERS).optional()])
        .summary("Counts or lists the pending entries of a group.")
        .run(xpending),
];

fn xack(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let ids = ids(args.from(3))?;
    let (mut stream, group) = (StreamWorker::of(context, args.take(1)), args.take(2));
    let write = move |ids| StreamWrite::Group(group.clone(), GroupWrite::Acknowledge(ids));
    Ok(Outcome::begin(async move {
        Ok(Value::number(stream.write_for(&ids, write).await?.count))
    }))
}

fn number(word: &[u8], what: &str, command: &str) -> Result<i64, Failure> {
    parse_i64(word).ok_or_else(|| Failure::err(format!("Invalid {what} argument for {command}")))
}

/// The terms of `XCLAIM`, whose options begin at `first`.
fn claim_terms(args: &Args, first: usize, now_ms: u64) -> Result<ClaimTerms, Failure> {
    let number = |word, what| number(word, what, "XCLAIM");
    let mut terms = ClaimTerms {
        idle_ms: clamped(number(args.bytes(4), "min-idle-time")?),
        ..ClaimTerms::default()
    };
    let mut words = args.from(first).iter();
    while let Some(option) = words.next() {
        let unknown = || Failure::err(format!("Unrecognized XCLAIM option '{}'", named(option)));
        let mut value = || words.next().ok_or_else(unknown);
        match &option.to_ascii_lowercase()[..] {
            b"force" => terms.is_forced = true,
            b"justid" => terms.is_brief = true,
            b"idle" => {
                terms.delivered_ms = now_ms.checked_sub(clamped(number(value()?, "IDLE option")?))
            }
            b"time" => terms.delivered_ms = number(value()?, "TIME option")?.try_into().ok(),
            b"retrycount" => {
                terms.deliveries = number(value()?, "RETRYCOUNT option")?.try_into().ok()
            }
            b"lastid" => terms.last = id(value()?)?,
            _ => return Err(unknown()),
        }
    }
    Ok(terms)
}

fn claimed(entries: Vec<StreamEntry>, terms: ClaimTerms) -> Value {
    if terms.is_brief {
        array_of(entries, |entry| Value::text(entry.id))
    } else {
        array_of(entries, shown_entry)
    }
}

fn xclaim(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let ids: Vec<_> = args
        .from(5)
        .iter()
        .map_while(|word| id(word).ok())
        .collect();
    let terms = claim_terms(args, 5 + ids.len(), context.node.wall_ms())?;
    let mut stream = StreamWorker::of(context, args.take(1));
    let (group, consumer) = (args.take(2), args.take(3));
    Ok(Outcome::begin(async move {
        let claim = |ids| GroupWrite::Consumer(consumer.clone(), ConsumerWrite::Claim(ids, terms));
        let result = stream
            .write_for(&ids, |ids| StreamWrite::Group(group.clone(), claim(ids)))
            .await;
        let result = result.map_err(|error| stream.about_either(&group, error))?;
        stream.tell_if(result.has_changed_consumers, "xgroup-createconsumer");
        Ok(claimed(result.entries, terms))
    }))
}

fn xautoclaim(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let idle_ms = clamped(number(args.bytes(4), "min-idle-time", "XAUTOCLAIM")?);
    let mut terms = ClaimTerms {
        idle_ms,
        ..ClaimTerms::default()
    };
    let mut span = StreamSpan::since(bound(args.bytes(5), Side::First)?, CLAIMED_DEFAULT);
    let mut options = OptionReader::of(args, 6);
    while options.next() {
        match options.name() {
            b"count" => {
                let count = parse_i64(options.value()?)
                    .map(clamped)
                    .filter(|count| (1..=CLAIMED_MAX).contains(count));
                span.count = count.ok_or("ERR COUNT must be > 0")?;
            }
            b"justid" => terms.is_brief = true,
            _ => return Err(Failure::SYNTAX),
        }
    }
    let mut stream = StreamWorker::of(context, args.take(1));
    let (group, consumer) = (args.take(2), args.take(3));
    let search = ConsumerWrite::Search {
        span,
        attempts: span.count * ATTEMPTS_EACH,
        terms,
    };
    Ok(Outcome::begin(async move {
        let result = stream.consume(&group, &consumer, search).await;
        let result = result.map_err(|error| stream.about_either(&group, error))?;
        Ok(array([
            Value::text(result.id.unwrap_or_default()),
            claimed(result.entries, terms),
            array_of(result.gone, Value::text),
        ]))
    }))
}

fn xpending(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (mut stream, group) = (StreamWorker::reading(context, args.take(1)), args.take(2));
    let (idle_ms, at) = match args.len() {
        3 => {
            return Ok(Outcome::begin(async move {
                let counts = counts(&mut stream, &group).await;
                counts.map_err(|error| stream.about_either(&group, error))
            }));
        }
        6..=9 if args.is(3, "idle") => (clamped(args.integer(4)?), 5),
        6..=9 => (0, 3),
        _ => return Err(Failure::SYNTAX),
    };
    let [low, high, _, consumer @ ..] = args.from(at) else {
        return Err(Failure::SYNTAX);
    };
    let span = span(low, high, clamped(args.integer(at + 2)?))?;
    let read = StreamRead::Pending {
        group: group.clone(),
        consumer: consumer.first().cloned(),
        span,
        idle_ms,
    };
    Ok(Outcome::begin(async move {
        let result = stream
            .read(read)
            .await
            .map_err(|error| stream.about_either(&group, error))?;
        Ok(array_of(result.pending, |one| {
            array([
                Value::text(one.id),
                Value::Bulk(one.consumer),
                stream.since(one.delivered_ms),
                Value::number(one.deliveries),
            ])
        }))
    }))
}

/// The short form of `XPENDING`.
async fn counts(stream: &mut StreamWorker, group: &Bytes) -> Result<Value, RequestError> {
    let mut result = stream.consumers(group).await?;
    let pending = result
        .groups
        .pop()
        .and_then(|group| Some((group.pending, group.pending_ends?)));
    let Some((count, (first, last))) = pending else {
        return Ok(array([
            Value::Integer(0),
            Value::Null,
            Value::Null,
            Value::NULL_ARRAY,
        ]));
    };
    result.consumers.retain(|one| one.pending > 0);
    let consumers = array_of(result.consumers, |one| {
        array([Value::Bulk(one.name), Value::text(one.pending)])
    });
    Ok(array([
        Value::number(count),
        Value::text(first),
        Value::text(last),
        consumers,
    ]))
}
