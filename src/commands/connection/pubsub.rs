//! Channels: subscribe, publish, and list subscribers.
//!
//! A message goes to the subscribers on all nodes that can be reached at that moment. It arrives at
//! most once and is not stored: a client that is not connected, or whose node cannot be reached,
//! never gets it. The commands count the subscribers of the same nodes, unless the server
//! answers per node.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::object::VALUE_BYTES_MAX;
use netdb_resp::Value;
use netdb_server::access::check_subscribed;
use netdb_server::pubsub::mailbox::SHARD_MARK;
use netdb_server::pubsub::publishing;
use netdb_server::pubsub::subscribers::SubscriptionKind::{self, Channel, Pattern, Shard};
use netdb_server::spec::{Arg, Args, CommandFlags, Context, Outcome, Spec};
use netdb_server::survey::question::{MemberAnswer, MemberQuestion, SURVEY_BYTES_MAX};
use netdb_server::survey::{Whom, gather};

use crate::generic::keyspace::checked_pattern;
use crate::refusal::bail;
use crate::report::array;
use crate::rows::{CommandResult, PATTERN, flags};
use crate::server::help;
use crate::streams::steps::bad_subcommand;
use crate::strings::values::value_or_null;

/// A message and its channel together may be this many bytes longer than the longest value. They
/// travel to other nodes in one frame.
const CHANNEL_ROOM: usize = 64 * 1024;

/// Not in a transaction: subscribing sends a frame for each name, not one reply.
const SUBSCRIBE: CommandFlags =
    flags!(PUBSUB | NOSCRIPT | LOADING | STALE | NO_MULTI | WHILE_LISTENING);
const PUBLISH: CommandFlags = flags!(PUBSUB | LOADING | STALE | FAST | SPREADS | TO_CHANNEL);
const SHOW: CommandFlags = flags!(PUBSUB | LOADING | STALE);

const CHANNEL: Arg = Arg::new("channel", "string");
const MESSAGE: Arg = Arg::new("message", "string");
const SHARD_CHANNEL: Arg = Arg::new("shardchannel", "string");

const BASE: Spec = Spec::family("pubsub").since("2.0.0");

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("psubscribe", SUBSCRIBE)
        .and(flags!(DENYOOM | OF_PATTERNS))
        .args(&[PATTERN.multiple()])
        .summary("Listens for messages published to channels that match one or more patterns.")
        .run(|context, args| subscribe(context, args, Pattern)),
    BASE.command("publish", PUBLISH)
        .args(&[CHANNEL, MESSAGE])
        .summary("Posts a message to a channel.")
        .run(|context, args| publish(context, args, Channel)),
    BASE.command("pubsub", flags!())
        .subcommands(SUBCOMMANDS)
        .since("2.8.0")
        .summary("A container for Pub/Sub commands."),
    BASE.command("punsubscribe", SUBSCRIBE)
        .args(&[PATTERN.optional().multiple()])
        .summary(
            "Stops listening to messages published to channels that match one or more patterns.",
        )
        .run(|context, args| Ok(unsubscribe(context, args, Pattern))),
    BASE.command("spublish", PUBLISH)
        .args(&[SHARD_CHANNEL, MESSAGE])
        .since("7.0.0")
        .summary("Like PUBLISH, for a shard channel.")
        .run(|context, args| publish(context, args, Shard)),
    BASE.command("ssubscribe", SUBSCRIBE)
        .and(flags!(DENYOOM | OF_CHANNELS))
        .args(&[SHARD_CHANNEL.multiple()])
        .since("7.0.0")
        .summary("Like SUBSCRIBE, for shard channels.")
        .run(|context, args| subscribe(context, args, Shard)),
    BASE.command("subscribe", SUBSCRIBE)
        .and(flags!(DENYOOM | OF_CHANNELS))
        .args(&[CHANNEL.multiple()])
        .summary("Listens for messages published to channels.")
        .run(|context, args| subscribe(context, args, Channel)),
    BASE.command("sunsubscribe", SUBSCRIBE)
        .args(&[SHARD_CHANNEL.optional().multiple()])
        .since("7.0.0")
        .summary("Like UNSUBSCRIBE, for shard channels.")
        .run(|context, args| Ok(unsubscribe(context, args, Shard))),
    BASE.command("unsubscribe", SUBSCRIBE)
        .args(&[CHANNEL.optional().multiple()])
        .summary("Stops listening to messages posted to channels.")
        .run(|context, args| Ok(unsubscribe(context, args, Channel))),
];

const SUBCOMMAND: Spec = Spec::subfamily("pubsub").since("2.8.0");

const SUBCOMMANDS: &[Spec] = &[
    SUBCOMMAND
        .command("channels", SHOW)
        .args(&[PATTERN.optional()])
        .summary("Returns the channels with subscribers.")
        .run(|context, args| channels(context, args, Channel)),
    help::HELP,
    SUBCOMMAND
        .command("numpat", SHOW)
        .summary("Returns a count of unique pattern subscriptions.")
        .run(numpat),
    SUBCOMMAND
        .command("numsub", SHOW)
        .args(&[CHANNEL.optional().multiple()])
        .summary("Returns a count of subscribers to channels.")
        .run(|context, args| numsub(context, args, Channel)),
    SUBCOMMAND
        .command("shardchannels", SHOW)
        .args(&[PATTERN.optional()])
        .since("7.0.0")
        .summary("Returns the shard channels with subscribers.")
        .run(|context, args| channels(context, args, Shard)),
    SUBCOMMAND
        .command("shardnumsub", SHOW)
        .args(&[SHARD_CHANNEL.optional().multiple()])
        .since("7.0.0")
        .summary("Counts the subscribers to shard channels.")
        .run(|context, args| numsub(context, args, Shard)),
];

/// What the frames of a kind of subscription are called: when it begins, and when it ends.
fn frame_words(kind: SubscriptionKind) -> (&'static str, &'static str) {
    match kind {
        Channel => ("subscribe", "unsubscribe"),
        Pattern => ("psubscribe", "punsubscribe"),
        Shard => ("ssubscribe", "sunsubscribe"),
    }
}

/// The frame about one subscription, with the client's current number of subscriptions.
fn frame(word: &'static str, name: Option<Bytes>, count: usize) -> Value {
    let name = value_or_null(name);
    Value::Push(vec![Value::bulk(word), name, Value::number(count)])
}

fn subscribe(context: &mut Context<'_>, args: &mut Args, kind: SubscriptionKind) -> CommandResult {
    if kind == Pattern {
        for pattern in args.from(1) {
            checked_pattern(pattern)?;
        }
    }
    let subscriptions = &mut context.session.subscriptions;
    let (word, _) = frame_words(kind);
    let mut frames = Vec::with_capacity(args.len());
    let done = |name, count| frames.push(frame(word, Some(name), count));
    subscriptions.add_all(kind, args.from(1).to_vec(), done)?;
    context.session.show_subscriptions();
    check_subscribed(context, kind, args.from(1));
    Ok(Outcome::Pushed {
        frames,
        subscribes: true,
    })
}

/// Unsubscribes from the given names, or from all of that kind.
fn unsubscribe(context: &mut Context<'_>, args: &mut Args, kind: SubscriptionKind) -> Outcome {
    let subscriptions = &mut context.session.subscriptions;
    let mut names = args.take_from(1);
    if names.is_empty() {
        names = subscriptions.names(kind);
    }
    let (_, word) = frame_words(kind);
    let mut frames = Vec::with_capacity(names.len());
    for name in names {
        subscriptions.remove(kind, &name);
        frames.push(frame(word, Some(name), subscriptions.count_with(kind)));
    }
    if frames.is_empty() {
        frames.push(frame(word, None, subscriptions.count_with(kind)));
    }
    context.session.show_subscriptions();
    Outcome::Pushed {
        frames,
        subscribes: false,
    }
}

fn publish(context: &mut Context<'_>, args: &mut Args, kind: SubscriptionKind) -> CommandResult {
    let (channel, payload) = (args.take(1), args.take(2));
    let bytes = channel.len().saturating_add(payload.len());
    let as_value = bytes.saturating_sub(CHANNEL_ROOM);
    // The configured limit is never below `VALUE_BYTES_MAX`, so short messages skip the lookup,
    // which takes a lock.
    if as_value > VALUE_BYTES_MAX
        && context
            .node
            .requests()
            .row_limits()
            .check_value(as_value)
            .is_err()
    {
        bail!(
            "ERR message of {bytes} bytes with its channel is too long: it may be as long as a value"
        );
    }
    let channel = match kind {
        Shard => [SHARD_MARK, &channel].concat().into(),
        _ if channel.starts_with(SHARD_MARK) => {
            bail!("ERR channels with this prefix are reserved for the cluster itself");
        }
        _ => channel,
    };
    Ok(publishing::publish(context, channel, payload))
}

fn channels(context: &mut Context<'_>, args: &mut Args, kind: SubscriptionKind) -> CommandResult {
    let pattern = match args.len() {
        2 => None,
        3 => Some(Bytes::copy_from_slice(checked_pattern(args.bytes(2))?)),
        _ => return Err(bad_subcommand(args)),
    };
    let question = MemberQuestion::Names(kind, pattern);
    let join = |answers: Vec<MemberAnswer>| Ok(Value::bulks(united(answers)));
    Ok(gather(context, Whom::usually(context), &question, join))
}

/// A pattern counts once, however many nodes have it.
fn numpat(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let question = MemberQuestion::Names(Pattern, None);
    let join = |answers: Vec<MemberAnswer>| Ok(Value::number(united(answers).len()));
    Ok(gather(context, Whom::usually(context), &question, join))
}

/// The names that are in any of the answers.
fn united(answers: Vec<MemberAnswer>) -> BTreeSet<Bytes> {
    let names = answers.into_iter().flat_map(|answer| match answer {
        MemberAnswer::Names(names) => names,
        _ => Vec::new(),
    });
    names.collect()
}

fn numsub(context: &mut Context<'_>, args: &mut Args, kind: SubscriptionKind) -> CommandResult {
    let names = args.take_from(2);
    // In the question to other nodes, the length of each name takes at most five bytes.
    if names.iter().map(|name| name.len() + 5).sum::<usize>() > SURVEY_BYTES_MAX {
        bail!("ERR the channels have more than {SURVEY_BYTES_MAX} bytes together: ask for fewer");
    }
    let question = MemberQuestion::Subscribers(kind, names.clone());
    let join = move |answers: Vec<MemberAnswer>| {
        let mut sums = vec![0_u64; names.len()];
        for answer in answers {
            if let MemberAnswer::Counts(counts) = answer {
                for (sum, count) in sums.iter_mut().zip(counts) {
                    *sum = sum.saturating_add(count);
                }
            }
        }
        let pairs = names.into_iter().zip(sums);
        let pairs = pairs.flat_map(|(name, sum)| [Value::Bulk(name), Value::number(sum)]);
        Ok(array(pairs))
    };
    Ok(gather(context, Whom::usually(context), &question, join))
}
