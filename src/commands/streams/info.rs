//! `XINFO`: the figures of a stream, its groups and their consumers.

use bytes::Bytes;
use netdb_core::object::StreamId;
use netdb_node::request::{
    GroupSummary, RequestError, Side, StreamRead, StreamRefusal, StreamSpan,
};
use netdb_resp::Value;
use netdb_server::spec::{Arg, Args, Context, Outcome, Pace, Spec};

use super::arguments::{CONTAINER, GROUP, SUBCOMMAND};
use super::steps::{StreamWorker, bad_subcommand, shown_entry};
use crate::elements::arguments::all_if_zero;
use crate::report::{array_of, fields, record};
use crate::rows::{COUNT_OPTION, CommandResult, KEY, READ, flags};
use crate::server::help::HELP;

/// Redis's default `COUNT` for `XINFO STREAM FULL`.
const LISTED_DEFAULT: u64 = 10;

/// Short entries that Redis keeps under one key of its tree. There is no such tree here, but
/// clients expect its figures.
const ENTRIES_PER_TREE_KEY: u64 = 100;

/// The time of a consumer that has never got an entry.
const NEVER: Value = Value::Integer(-1);

pub(super) const COMMANDS: &[Spec] = &[CONTAINER
    .command("xinfo", flags!())
    .subcommands(SUBCOMMANDS)
    .summary("A container for commands that describe a stream.")];

const SUBCOMMANDS: &[Spec] = &[
    SUBCOMMAND
        .command("consumers", READ)
        .args(&[KEY, GROUP])
        .summary("Describes the consumers of a group.")
        .run(consumers),
    SUBCOMMAND
        .command("groups", READ)
        .args(&[KEY])
        .summary("Describes the groups of a stream.")
        .run(groups),
    HELP,
    SUBCOMMAND
        .command("stream", READ)
        .args(&[
            KEY,
            Arg::block("full-block", &[Arg::word("full", "FULL"), COUNT_OPTION]).optional(),
        ])
        .summary("Describes a stream.")
        .run(stream),
];

fn consumers(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (mut stream, group) = (StreamWorker::reading(context, args.take(2)), args.take(3));
    Ok(Outcome::begin(async move {
        let result = stream
            .consumers(&group)
            .await
            .map_err(|error| stream.about_group(&group, error))?;
        Ok(array_of(result.consumers, |one| {
            record([
                ("name", &one.name),
                ("pending", &one.pending),
                ("idle", &stream.since(one.seen_ms)),
                (
                    "inactive",
                    &one.active_ms.map_or(NEVER, |ms| stream.since(ms)),
                ),
            ])
        }))
    }))
}

fn progress(group: &GroupSummary) -> [(&'static str, Value); 3] {
    fields([
        ("last-delivered-id", &group.last.to_string()),
        ("entries-read", &group.read),
        ("lag", &group.lag),
    ])
}

fn groups(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let mut stream = StreamWorker::reading(context, args.take(2));
    Ok(Outcome::begin(async move {
        let groups = stream.read(StreamRead::Groups(Bytes::new())).await?.groups;
        Ok(array_of(groups, |group| {
            let counts = fields([
                ("name", &group.name),
                ("consumers", &group.consumers),
                ("pending", &group.pending),
            ]);
            Value::map(counts.into_iter().chain(progress(&group)))
        }))
    }))
}

fn stream(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let listed = match args.len() {
        3 => None,
        4 if args.is(3, "full") => Some(LISTED_DEFAULT),
        6 if args.is(3, "full") && args.is(4, "count") => {
            Some(u64::try_from(args.integer(5)?).map_or(LISTED_DEFAULT, all_if_zero))
        }
        _ => return Err(bad_subcommand(args)),
    };
    let stream = StreamWorker::reading(context, args.take(2));
    Ok(Outcome::begin(async move {
        Ok(describe(stream, listed).await?)
    }))
}

async fn describe(mut stream: StreamWorker, listed: Option<u64>) -> Result<Value, RequestError> {
    let summary = stream
        .read(StreamRead::Summary)
        .await?
        .summary
        .ok_or(StreamRefusal::NoStream)?;
    let tree_keys = summary.length.div_ceil(ENTRIES_PER_TREE_KEY);
    let mut fields = Vec::from(fields([
        ("length", &summary.length),
        ("radix-tree-keys", &tree_keys),
        ("radix-tree-nodes", &(tree_keys + 1)),
        ("last-generated-id", &summary.last.to_string()),
        ("max-deleted-entry-id", &summary.deleted.to_string()),
        ("entries-added", &summary.added),
        ("recorded-first-entry-id", &summary.first.to_string()),
    ]));
    let Some(count) = listed else {
        fields.push(("groups", Value::number(summary.groups)));
        for (name, side) in [("first-entry", Side::First), ("last-entry", Side::Last)] {
            let span = StreamSpan {
                high: summary.last,
                ..StreamSpan::end(side)
            };
            let entries = stream.read(StreamRead::Entries(span)).await?.entries;
            fields.push((
                name,
                entries.into_iter().next().map_or(Value::Null, shown_entry),
            ));
        }
        return Ok(Value::map(fields));
    };
    let span = StreamSpan::since(StreamId::MIN, count);
    let entries = stream.read(StreamRead::Entries(span)).await?.entries;
    let (mut groups, mut pace) = (Vec::new(), Pace::begin());
    for group in stream.read(StreamRead::Groups(Bytes::new())).await?.groups {
        pace.step().await;
        groups.push(describe_group(&mut stream, group, span).await?);
    }
    fields.extend([
        ("entries", array_of(entries, shown_entry)),
        ("groups", Value::Array(groups)),
    ]);
    Ok(Value::map(fields))
}

async fn describe_group(
    stream: &mut StreamWorker,
    group: GroupSummary,
    span: StreamSpan,
) -> Result<Value, RequestError> {
    let (mut consumers, mut pace) = (Vec::new(), Pace::begin());
    for one in stream.consumers(&group.name).await?.consumers {
        pace.step().await;
        consumers.push(Value::map([
            ("name", Value::Bulk(one.name.clone())),
            ("seen-time", Value::number(one.seen_ms)),
            ("active-time", one.active_ms.map_or(NEVER, Value::number)),
            ("pel-count", Value::number(one.pending)),
            (
                "pending",
                pending(stream, &group.name, Some(one.name), span).await?,
            ),
        ]));
    }
    let mut fields = vec![("name", Value::Bulk(group.name.clone()))];
    fields.extend(progress(&group));
    fields.extend([
        ("pel-count", Value::number(group.pending)),
        ("pending", pending(stream, &group.name, None, span).await?),
        ("consumers", Value::Array(consumers)),
    ]);
    Ok(Value::map(fields))
}

async fn pending(
    stream: &mut StreamWorker,
    group: &Bytes,
    consumer: Option<Bytes>,
    span: StreamSpan,
) -> Result<Value, RequestError> {
    let is_of_all = consumer.is_none();
    let read = StreamRead::Pending {
        group: group.clone(),
        consumer,
        span,
        idle_ms: 0,
    };
    Ok(array_of(stream.read(read).await?.pending, |one| {
        let mut row = vec![Value::text(one.id)];
        row.extend(is_of_all.then_some(Value::Bulk(one.consumer)));
        row.extend([one.delivered_ms, one.deliveries].map(Value::number));
        Value::Array(row)
    }))
}
