//! Neighbouring members of a sorted set, between two ranks, two scores or two names.

use std::ops::Bound;

use bytes::Bytes;
use netdb_core::object::CollectionKind::SortedSet;
use netdb_core::object::Score;
use netdb_node::request::{CollectionRead, OrderedWrite, Side, Stretch};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Context, Keys, Outcome, Pipelining, Spec};

use super::members::{BASE, WITH_SCORES, sorted_set};
use crate::elements::ElementForm;
use crate::elements::arguments::{LIMIT, STOP, loose_double};
use crate::elements::ordered::Excerpt;
use crate::generic::copy::store_result;
use crate::options::OptionReader;
use crate::refusal::bail;
use crate::rows::{
    ADD, CommandResult, DESTINATION, KEY, OVERWRITE, READ, READ_FAST, READ_VALUE, REMOVE, START,
    WRITE,
};

const MIN: Arg = Arg::new("min", "string");
const MAX: Arg = Arg::new("max", "string");
const BY: Arg = Arg::choice("sortby", &["BYSCORE", "BYLEX"]).optional();
const REV: Arg = Arg::switch("REV");

const REMOVAL: Spec = BASE.access(&[REMOVE]).atomic();

/// A stretch without members. Asking for it still checks the type of the key.
const NOTHING: Stretch = Stretch::Ranks(1, 0);

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("zcount", READ_FAST)
        .args(&[KEY, MIN, MAX])
        .since("2.0.0")
        .summary("Counts the members of a sorted set between two scores.")
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| count(context, args, RangeBy::Score)),
    BASE.command("zlexcount", READ_FAST)
        .args(&[KEY, MIN, MAX])
        .since("2.8.9")
        .summary("Counts the members of a sorted set between two names.")
        .run_in_batch(|context, args| count(context, args, RangeBy::Name)),
    BASE.command("zrange", READ)
        .args(&[KEY, MIN, MAX, BY, REV, LIMIT, WITH_SCORES])
        .summary("Returns the members of a sorted set between two ranks, scores or names.")
        .run(|context, args| range(context, args, None)),
    BASE.command("zrangebylex", READ)
        .args(&[KEY, MIN, MAX, LIMIT])
        .since("2.8.9")
        .summary("Returns the members of a sorted set between two names.")
        .run(|context, args| range(context, args, Some((RangeBy::Name, Side::First)))),
    BASE.command("zrangebyscore", READ)
        .args(&[KEY, MIN, MAX, WITH_SCORES, LIMIT])
        .since("1.0.5")
        .summary("Returns the members of a sorted set between two scores.")
        .run(|context, args| range(context, args, Some((RangeBy::Score, Side::First)))),
    BASE.command("zrangestore", ADD)
        .args(&[DESTINATION, KEY, MIN, MAX, BY, REV, LIMIT])
        .since("6.2.0")
        .summary("Replaces a key by the members between two ranks, scores or names of another.")
        .keys(Keys::FIRST_TWO)
        .access(&[OVERWRITE, READ_VALUE])
        .atomic()
        .run(zrangestore),
    REMOVAL
        .command("zremrangebylex", WRITE)
        .args(&[KEY, MIN, MAX])
        .since("2.8.9")
        .summary("Removes the members of a sorted set between two names.")
        .run(|context, args| remove(context, args, RangeBy::Name, "zremrangebylex")),
    REMOVAL
        .command("zremrangebyrank", WRITE)
        .args(&[KEY, START, STOP])
        .since("2.0.0")
        .summary("Removes the members of a sorted set between two ranks.")
        .run(|context, args| remove(context, args, RangeBy::Rank, "zremrangebyrank")),
    REMOVAL
        .command("zremrangebyscore", WRITE)
        .args(&[KEY, MIN, MAX])
        .summary("Removes the members of a sorted set between two scores.")
        .run(|context, args| remove(context, args, RangeBy::Score, "zremrangebyscore")),
    BASE.command("zrevrange", READ)
        .args(&[KEY, START, STOP, WITH_SCORES])
        .summary("Returns the members of a sorted set between two ranks, the highest first.")
        .run(|context, args| range(context, args, Some((RangeBy::Rank, Side::Last)))),
    BASE.command("zrevrangebylex", READ)
        .args(&[KEY, MAX, MIN, LIMIT])
        .since("2.8.9")
        .summary("Returns the members of a sorted set between two names, the highest first.")
        .run(|context, args| range(context, args, Some((RangeBy::Name, Side::Last)))),
    BASE.command("zrevrangebyscore", READ)
        .args(&[KEY, MAX, MIN, WITH_SCORES, LIMIT])
        .since("2.2.0")
        .summary("Returns the members of a sorted set between two scores, the highest first.")
        .run(|context, args| range(context, args, Some((RangeBy::Score, Side::Last)))),
];

/// What the bounds of a range are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RangeBy {
    Rank,
    Score,
    Name,
}

impl RangeBy {
    /// The stretch between the arguments with these indexes.
    fn stretch(self, args: &mut Args, min: usize, max: usize) -> Result<Stretch, Failure> {
        Ok(match self {
            Self::Rank => Stretch::Ranks(args.integer(min)?, args.integer(max)?),
            Self::Score => {
                Stretch::Scores(score_bound(args.bytes(min))?, score_bound(args.bytes(max))?)
            }
            Self::Name => {
                let (min, max) = (args.take(min), args.take(max));
                let stretch = Stretch::Members(name_bound(&min)?.into(), name_bound(&max)?.into());
                if min == "+" || max == "-" {
                    NOTHING
                } else {
                    stretch
                }
            }
        })
    }
}

fn score_bound(text: &[u8]) -> Result<Bound<Score>, Failure> {
    let score = |text| loose_double(text).and_then(Score::new);
    let bound = match text {
        [b'(', rest @ ..] => score(rest).map(Bound::Excluded),
        _ => score(text).map(Bound::Included),
    };
    bound.ok_or(Failure::new("ERR min or max is not a float"))
}

fn name_bound(text: &Bytes) -> Result<Bound<Bytes>, Failure> {
    match text.as_ref() {
        b"-" | b"+" => Ok(Bound::Unbounded),
        [b'(', ..] => Ok(Bound::Excluded(text.slice(1..))),
        [b'[', ..] => Ok(Bound::Included(text.slice(1..))),
        _ => bail!("ERR min or max not valid string range item"),
    }
}

/// Reads the bounds and options of a range. Returns the range, and whether scores are wanted. For
/// older commands such as `ZRANGEBYSCORE`, `fixed` has what `ZRANGE` takes as options.
fn parse(
    args: &mut Args,
    fixed: Option<(RangeBy, Side)>,
    stores: bool,
) -> Result<(Excerpt, bool), Failure> {
    let first = 2 + usize::from(stores);
    let (mut by, mut from) = fixed.unzip();
    let (mut offset, mut count, mut with_scores) = (0, -1, false);
    let mut options = OptionReader::of(args, first + 2);
    while options.next() {
        match options.name() {
            b"withscores" if !stores => with_scores = true,
            b"limit" if options.left() >= 2 => {
                (offset, count) = (options.integer()?, options.integer()?)
            }
            b"rev" if from.is_none() => from = Some(Side::Last),
            b"byscore" if by.is_none() => by = Some(RangeBy::Score),
            b"bylex" if by.is_none() => by = Some(RangeBy::Name),
            _ => return Err(Failure::SYNTAX),
        }
    }
    let (by, from) = (by.unwrap_or(RangeBy::Rank), from.unwrap_or(Side::First));
    if by == RangeBy::Rank && count != -1 {
        bail!(
            "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
        );
    }
    if by == RangeBy::Name && with_scores {
        bail!("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
    }
    let stretch = match (by, from) {
        (RangeBy::Rank, _) | (_, Side::First) => by.stretch(args, first, first + 1)?,
        (_, Side::Last) => by.stretch(args, first + 1, first)?,
    };
    let (stretch, skip) = match u64::try_from(offset) {
        _ if by == RangeBy::Rank => (stretch, 0),
        Ok(skip) => (stretch, skip),
        Err(_) => (NOTHING, 0),
    };
    let count = u64::try_from(count).unwrap_or(u64::MAX);
    let excerpt = Excerpt {
        stretch,
        from,
        skip,
        count,
    };
    Ok((excerpt, with_scores))
}

fn range(
    context: &mut Context<'_>,
    args: &mut Args,
    fixed: Option<(RangeBy, Side)>,
) -> CommandResult {
    let (excerpt, with_scores) = parse(args, fixed, false)?;
    let form = ElementForm::of(with_scores, context.session.protocol);
    let set = sorted_set(args.take(1));
    context.begin(
        |worker| async move { Ok(form.show(SortedSet, set.excerpt(&worker, excerpt).await?)) },
    )
}

fn zrangestore(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (excerpt, _) = parse(args, None, true)?;
    let (target, source) = (sorted_set(args.take(1)), sorted_set(args.take(2)));
    context.begin(|worker| async move {
        let members = source.excerpt(&worker, excerpt).await?;
        store_result(&worker, target, members, "zrangestore").await
    })
}

fn count(context: &BatchContext<'_, '_>, args: &mut Args, by: RangeBy) -> CommandResult {
    let count = CollectionRead::CountIn(by.stretch(args, 2, 3)?);
    let count = sorted_set(args.take(1)).read(count);
    Ok(Outcome::Node(context.submit(count)))
}

fn remove(
    context: &mut Context<'_>,
    args: &mut Args,
    by: RangeBy,
    event: &'static str,
) -> CommandResult {
    let remove = OrderedWrite::RemoveIn(by.stretch(args, 2, 3)?);
    let set = sorted_set(args.take(1));
    context.begin(|worker| async move {
        let removed = set.write_and_tell(&worker, remove, event).await?;
        Ok(Value::number(removed.count))
    })
}
