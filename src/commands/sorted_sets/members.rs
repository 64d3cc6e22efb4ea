//! Single members of a sorted set, with their scores and ranks.

use std::iter::once;

use bytes::Bytes;
use netdb_core::object::CollectionKind::SortedSet;
use netdb_core::object::Score;
use netdb_node::request::{CollectionRead, OrderedWrite, Reply, ScoreCondition, Side};
use netdb_resp::Value;
use netdb_server::data_types::shown_score;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Keys, Pipelining, PlainWrite, Spec};

use crate::elements::arguments::double;
use crate::elements::ordered::in_parts;
use crate::elements::scan_and_random::{SCAN, random, scan};
use crate::elements::{
    Collection, count, divided_write, names_many, one, remove, several, short_if_undivided,
};
use crate::options::{GT, LT, NX_OR_XX};
use crate::refusal::bail;
use crate::report::{ToValue, array};
use crate::rows::{
    ADD_FAST, CommandResult, INSPECT, KEY, MEMBER, READ, READ_AND_WRITE, READ_FAST, REMOVE,
    REQUIRED_COUNT, UPDATE, WRITE_FAST, flags,
};

/// The defaults of commands on sorted sets.
pub(super) const BASE: Spec = Spec::family("sorted-set")
    .keys(Keys::FIRST)
    .and(flags!(WHOLE_ONLY))
    .since("1.2.0");

pub(super) const WITH_SCORES: Arg = Arg::switch("WITHSCORES");
const RANK: &[Arg] = &[KEY, MEMBER, Arg::switch("WITHSCORE")];
const CHOICE: &[Arg] = &[REQUIRED_COUNT, WITH_SCORES];

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("zadd", ADD_FAST)
        .args(&[
            KEY,
            NX_OR_XX,
            Arg::one_of("comparison", &[GT, LT]).optional(),
            Arg::word("change", "CH").optional(),
            Arg::word("increment", "INCR").optional(),
            Arg::block("data", &[Arg::new("score", "double"), MEMBER]).multiple(),
        ])
        .summary("Gives members of a sorted set their scores, and adds those that it lacks.")
        .access(&[UPDATE])
        .pipelined(zadd_pipelining)
        .run_in_batch(zadd),
    BASE.command("zcard", READ_FAST)
        .args(&[KEY])
        .summary("Counts the members of a sorted set.")
        .access(&[INSPECT])
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| count(context, args, SortedSet)),
    BASE.command("zincrby", ADD_FAST)
        .args(&[KEY, Arg::new("increment", "double"), MEMBER])
        .summary("Adds to the score of a member of a sorted set.")
        .access(&[READ_AND_WRITE])
        .pipelined(|_| Pipelining::Short)
        .run_in_batch(|context, args| increase(context, args, 2, ScoreCondition::default())),
    BASE.command("zmscore", READ_FAST)
        .several_reads_if(names_many)
        .args(&[KEY, MEMBER.multiple()])
        .since("6.2.0")
        .summary("Returns the scores of several members of a sorted set.")
        .run_in_batch(|context, args| several(context, args, SortedSet, score_or_null)),
    BASE.command("zrandmember", READ)
        .args(&[KEY, Arg::block("options", CHOICE).optional()])
        .since("6.2.0")
        .summary("Chooses members of a sorted set at random.")
        .run_in_batch(|context, args| random(context, args, SortedSet)),
    BASE.command("zrank", READ_FAST)
        .pipelined(|_| Pipelining::Coalesces)
        .args(RANK)
        .since("2.0.0")
        .summary("Returns the rank of a member of a sorted set, counted from the lowest score.")
        .run_in_batch(|context, args| rank(context, args, Side::First, "zrank")),
    BASE.command("zrem", WRITE_FAST)
        .args(&[KEY, MEMBER.multiple()])
        .summary("Removes members of a sorted set.")
        .access(&[REMOVE])
        .pipelined(short_if_undivided)
        .run_in_batch(|context, args| remove(context, args, SortedSet)),
    BASE.command("zrevrank", READ_FAST)
        .pipelined(|_| Pipelining::Coalesces)
        .args(RANK)
        .since("2.0.0")
        .summary("Returns the rank of a member of a sorted set, counted from the highest score.")
        .run_in_batch(|context, args| rank(context, args, Side::Last, "zrevrank")),
    BASE.command("zscan", READ)
        .args(SCAN)
        .since("2.8.0")
        .summary("Returns a page of the members of a sorted set, with their scores.")
        .run_in_batch(|context, args| scan(context, args, SortedSet)),
    BASE.command("zscore", READ_FAST)
        .args(&[KEY, MEMBER])
        .summary("Returns the score of one member of a sorted set.")
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| one(context, args, SortedSet, score_or_null)),
];

/// The sorted set of a key.
pub(super) fn sorted_set(key: Bytes) -> Collection {
    let kind = SortedSet;
    Collection { key, kind }
}

fn score_or_null(value: Option<Bytes>) -> Value {
    value.map_or(Value::Null, shown_score)
}

/// The `n`-th argument as a score.
fn score(args: &Args, n: usize) -> Result<Score, Failure> {
    let score = double(args.bytes(n)).and_then(Score::new);
    score.ok_or(Failure::new("ERR value is not a valid float"))
}

/// The options of `ZADD`.
#[derive(Default)]
struct ScoreOptions {
    only: ScoreCondition,
    counts_changed: bool,
    increases: bool,
}

impl ScoreOptions {
    /// The options, and the index of the first score.
    fn parse(args: &Args) -> Result<(Self, usize), Failure> {
        let (mut options, mut at) = (Self::default(), 2);
        let mut words = [
            ("nx", &mut options.only.absent),
            ("xx", &mut options.only.present),
            ("gt", &mut options.only.greater),
            ("lt", &mut options.only.less),
            ("ch", &mut options.counts_changed),
            ("incr", &mut options.increases),
        ];
        while let Some((_, is_given)) = words.iter_mut().find(|(word, _)| args.is(at, word)) {
            **is_given = true;
            at += 1;
        }
        let (only, rest) = (options.only, args.from(at).len());
        if rest == 0 || !rest.is_multiple_of(2) {
            return Err(Failure::SYNTAX);
        }
        if only.absent && only.present {
            bail!("ERR XX and NX options at the same time are not compatible");
        }
        if u8::from(only.absent) + u8::from(only.greater) + u8::from(only.less) > 1 {
            bail!("ERR GT, LT, and/or NX options at the same time are not compatible");
        }
        if options.increases && rest > 2 {
            bail!("ERR INCR option supports a single increment-element pair");
        }
        Ok((options, at))
    }
}

/// The primary decides a `ZADD` that depends on the old scores.
fn zadd_pipelining(args: &Args) -> Pipelining {
    match ScoreOptions::parse(args) {
        Ok((options, _)) if options.increases || options.only != ScoreCondition::default() => {
            short_if_undivided(args)
        }
        Ok((options, _)) => plain_scores(args, options.counts_changed),
        Err(_) => Pipelining::Waits,
    }
}

/// The pipelining of a write of scores that has no condition.
pub(super) fn plain_scores(args: &Args, counts_changed: bool) -> Pipelining {
    match short_if_undivided(args) {
        Pipelining::Short if counts_changed => Pipelining::Plain(PlainWrite::Comparing),
        _ => Pipelining::PLAIN,
    }
}

fn zadd(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let (options, first) = ScoreOptions::parse(args)?;
    let only = options.only;
    if options.increases {
        return increase(context, args, first, only);
    }
    let pairs = (first..args.len()).step_by(2);
    let members = pairs.map(|at| Ok((args.take(at + 1), score(args, at)?)));
    let members = members.collect::<Result<Vec<_>, Failure>>()?;
    give_scores(context, args.take(1), members, only, options.counts_changed)
}

/// Writes scores, and returns how many members are new; with `counts_changed`, new or changed.
pub(super) fn give_scores(
    context: &BatchContext<'_, '_>,
    key: Bytes,
    members: Vec<(Bytes, Score)>,
    only: ScoreCondition,
    counts_changed: bool,
) -> CommandResult {
    let parts = divided_write(&key, members, |(member, _)| member.len() + Score::BYTES).into_iter();
    let parts = parts.map(move |members| OrderedWrite::Score { members, only });
    in_parts(context, sorted_set(key), parts, move |result| {
        Value::number(if counts_changed {
            result.count.saturating_add(result.changed)
        } else {
            result.count
        })
    })
}

/// Adds the `at`-th argument to the score of the member behind it.
fn increase(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    at: usize,
    only: ScoreCondition,
) -> CommandResult {
    let write = OrderedWrite::Increase {
        amount: score(args, at)?,
        member: args.take(at + 1),
        only,
    };
    in_parts(context, sorted_set(args.take(1)), once(write), |result| {
        result.score.map(Score::get).to_value()
    })
}

fn rank(context: &BatchContext<'_, '_>, args: &mut Args, from: Side, name: &str) -> CommandResult {
    let with_score = match args.len() {
        3 => false,
        4 if args.is(3, "withscore") => true,
        4 => return Err(Failure::SYNTAX),
        _ => return Err(Failure::arity(name)),
    };
    let member = args.take(2);
    let read = sorted_set(args.take(1)).read(CollectionRead::Rank { member, from });
    context.shaped(read, move |reply| match reply {
        Reply::Ranked(Some((rank, score))) if with_score => {
            array([Value::number(rank), Value::Double(score.get())])
        }
        Reply::Ranked(Some((rank, _))) => Value::number(rank),
        _ if with_score => Value::NULL_ARRAY,
        _ => Value::Null,
    })
}
