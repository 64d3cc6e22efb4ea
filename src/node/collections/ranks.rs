//! Reads of lists and sorted sets. Every stretch is first turned into ranks.

use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;
use netdb_core::object::Score;
use netdb_store::{OrderedView, StoreError};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::index;

use netdb_replication::{ELEMENTS_MAX, KEYS_BYTES_MAX, PASSED_AT_ONCE, Reply, Side, Stretch};

/// The number of sort keys in the first fetch. A search often ends at one of the first items.
const FETCHED_MIN: u64 = 16;

/// The most sort keys in each later fetch. Long keys are fetched in smaller numbers.
const FETCHED_MAX: u64 = 128;

/// The most elements that one request looks at. That blocks the shard for about a millisecond.
const VISITED_MAX: u64 = 4 * ELEMENTS_MAX as u64;

/// The most items that one request searches. That also blocks the shard for about a millisecond.
const SEARCHED_MAX: u64 = 16 * PASSED_AT_ONCE;

/// Items at the end of a list that a search reads one by one: it often ends there.
const NEAR_THE_END: u64 = 64;

/// Up to this size Redis walks through a sorted set to find a range of names.
const WALKED_MAX: u64 = 128;

/// An element that a request has reached.
pub(super) struct Visited {
    /// The element's rank, counted from the end at which the visit began.
    pub(super) rank: u64,
    pub(super) key: Bytes,
    pub(super) name: Bytes,
    pub(super) value: Bytes,
}

/// Passes the elements with these ranks to `each` until it returns false, or one request has done
/// enough. Returns the first rank that was not reached.
pub(super) fn visit(
    view: &OrderedView<'_>,
    from: Side,
    ranks: Range<u64>,
    mut each: impl FnMut(Visited) -> bool,
) -> Result<u64, StoreError> {
    let end = ranks.end.min(ranks.start.saturating_add(VISITED_MAX));
    let (mut next, mut bytes) = (ranks.start, 0);
    while next < end {
        let count = (next - ranks.start)
            .clamp(FETCHED_MIN, FETCHED_MAX)
            .min(end - next);
        let keys = view.some_keys(from == Side::Last, next, count as usize, KEYS_BYTES_MAX)?;
        if keys.is_empty() {
            return Ok(ranks.end);
        }
        for key in keys {
            let rank = next;
            next += 1;
            let Some((name, value)) = view.element(&key)? else {
                continue;
            };
            bytes += key.len() + value.len();
            if bytes > KEYS_BYTES_MAX && bytes > key.len() + value.len() {
                return Ok(rank);
            }
            if !each(Visited {
                rank,
                key,
                name,
                value,
            }) {
                return Ok(next);
            }
        }
    }
    Ok(next)
}

/// As [`visit`], but items of a list that differ from `item` may be left out.
pub(super) fn search(
    view: &OrderedView<'_>,
    item: &[u8],
    from: Side,
    ranks: Range<u64>,
    mut each: impl FnMut(Visited) -> bool,
) -> Result<u64, StoreError> {
    let (mut next, mut goes_on) = (ranks.start, true);
    // Returns how far the visit has got, and whether the search goes on behind it.
    let mut look_at = |some: Range<u64>| {
        let reached = visit(view, from, some.clone(), |one| {
            goes_on = each(one);
            goes_on
        })?;
        Ok::<_, StoreError>((reached, goes_on && reached == some.end))
    };
    if next == 0 {
        let (reached, goes_on) = look_at(0..ranks.end.min(NEAR_THE_END))?;
        if !goes_on || reached == ranks.end {
            return Ok(reached);
        }
        next = reached;
    }
    if let Some(found) = find_cached(view, item, from, next..ranks.end)? {
        for rank in found {
            if let (reached, false) = look_at(rank..rank + 1)? {
                return Ok(reached);
            }
        }
        return Ok(ranks.end);
    }
    let last = ranks.end.min(ranks.start.saturating_add(SEARCHED_MAX));
    let (mut room, mut goes_on) = (VISITED_MAX, true);
    while goes_on && next < last && room > 0 {
        let start = pass_stored(view, item, from, next..last)?;
        let end = ranks.end.min(start + PASSED_AT_ONCE.min(room));
        (next, goes_on) = look_at(start..end)?;
        room -= end - start;
    }
    Ok(next)
}

/// Skips the ranks at which a list cannot have `item`, as far as one request gets. Returns the
/// first rank that was not skipped.
pub(super) fn pass(
    view: &OrderedView<'_>,
    item: &[u8],
    from: Side,
    start: u64,
) -> Result<u64, StoreError> {
    let end = view.count()?.max(start);
    match find_cached(view, item, from, start..end)? {
        Some(found) => Ok(found.first().copied().unwrap_or(end)),
        None => {
            let last = end.min(start.saturating_add(SEARCHED_MAX));
            pass_stored(view, item, from, start..last)
        }
    }
}

/// The ranks at which a list may have `item`, if the cached rows tell that sooner than the stored ones.
/// A search often ends early, so its first request scans the cache only if that scan is quicker than
/// searching [`SEARCHED_MAX`] stored items.
fn find_cached(
    view: &OrderedView<'_>,
    item: &[u8],
    from: Side,
    ranks: Range<u64>,
) -> Result<Option<Vec<u64>>, StoreError> {
    let mut reads = ranks.end.saturating_sub(ranks.start);
    if ranks.start < SEARCHED_MAX {
        reads = reads.min(SEARCHED_MAX);
    }
    view.find_cached(from == Side::Last, ranks, item, reads)
}

/// The first of `ranks` at which the stored rows of a list may have `item`.
fn pass_stored(
    view: &OrderedView<'_>,
    item: &[u8],
    from: Side,
    ranks: Range<u64>,
) -> Result<u64, StoreError> {
    let mut next = ranks.start;
    // A short rest is not scanned: in a queue, crossing the rows of popped items would take longer
    // than reading the items.
    while ranks.end.saturating_sub(next) >= PASSED_AT_ONCE {
        let end = next + PASSED_AT_ONCE;
        if view.may_hold(from == Side::Last, next..end, item, KEYS_BYTES_MAX / 2)? {
            break;
        }
        next = end;
    }
    Ok(next)
}

/// The ranks of a stretch, counted from the end `from`.
pub(super) fn ranks_of(
    view: &OrderedView<'_>,
    stretch: &Stretch,
    from: Side,
) -> Result<Range<u64>, StoreError> {
    let count = view.count()?;
    let (start, end) = match stretch {
        Stretch::Ranks(start, stop) => {
            let start = rank_at(*start, count).unwrap_or(0).min(count);
            let end = rank_at(*stop, count).map_or(0, |stop| stop + 1);
            return Ok(start..end.clamp(start, count));
        }
        Stretch::Scores(min, max) => between(min, max, count, |score, is_behind| {
            view.rank(&(score.ordinal() + u64::from(is_behind)).to_be_bytes())
        })?,
        Stretch::Members(min, max) => by_names(view, min, max, from)?,
    };
    Ok(match from {
        Side::First => start..end,
        Side::Last => count.saturating_sub(end)..count.saturating_sub(start),
    })
}

/// The first rank within two bounds of names and the first behind them.
///
/// Names are in order if all scores are equal, or rise with them. For other sets Redis promises
/// nothing, but programs rely on how it walks through a small one.
fn by_names(
    view: &OrderedView<'_>,
    min: &Bound<Bytes>,
    max: &Bound<Bytes>,
    from: Side,
) -> Result<(u64, u64), StoreError> {
    let count = view.count()?;
    let first = view.keys(false, 0, 1)?.pop().unwrap_or_default();
    let last = view.keys(true, 0, 1)?.pop().unwrap_or_default();
    let score = first.get(..Score::BYTES).unwrap_or_default();
    if last.starts_with(score) {
        return between(min, max, count, |member, is_behind| {
            view.rank(&[score, member, if is_behind { &[0] } else { &[] }].concat())
        });
    }
    let name_of = |key: &Bytes| -> Result<Bytes, StoreError> {
        Ok(view.element(key)?.map(|(name, _)| name).unwrap_or_default())
    };
    if count <= WALKED_MAX
        && let keys = view.some_keys(false, 0, count as usize, KEYS_BYTES_MAX)?
        && keys.len() as u64 == count
    {
        let names: Vec<Bytes> = keys.iter().map(name_of).collect::<Result<_, _>>()?;
        let Range { start, end } = walked(&names, min, max, from);
        return Ok((start as u64, end as u64));
    }
    between(min, max, count, |member, is_behind| {
        let (mut low, mut high) = (0, count);
        while low < high {
            let middle = low + (high - low) / 2;
            let name = name_of(&view.keys(false, middle, 1)?.pop().unwrap_or_default())?;
            if name < *member || is_behind && name == *member {
                low = middle + 1
            } else {
                high = middle
            }
        }
        Ok(low)
    })
}

/// The places that a walk from an end passes: from the first name within the nearer bound, while
/// names are within the other one.
fn walked(names: &[Bytes], min: &Bound<Bytes>, max: &Bound<Bytes>, from: Side) -> Range<usize> {
    let is_above = |name: &&Bytes| (min.clone(), Bound::Unbounded).contains(*name);
    let is_below = |name: &&Bytes| (Bound::Unbounded, max.clone()).contains(*name);
    if names.last().filter(is_above).is_none() || names.first().filter(is_below).is_none() {
        return 0..0;
    }
    match from {
        Side::First => {
            let start = names.iter().take_while(|name| !is_above(name)).count();
            start..start + names[start..].iter().take_while(is_below).count()
        }
        Side::Last => {
            let end = names.len()
                - names
                    .iter()
                    .rev()
                    .take_while(|name| !is_below(name))
                    .count();
            end - names[..end].iter().rev().take_while(is_above).count()..end
        }
    }
}

/// The rank for an index that may count from the other end; none if it lies before the first.
pub(super) fn rank_at(index: i64, count: u64) -> Option<u64> {
    u64::try_from(index)
        .ok()
        .or(count.checked_add_signed(index))
}

/// The first rank within two bounds and the first behind them. `rank` counts the elements before a
/// value, or those up to and with it.
fn between<T>(
    min: &Bound<T>,
    max: &Bound<T>,
    count: u64,
    rank: impl Fn(&T, bool) -> Result<u64, StoreError>,
) -> Result<(u64, u64), StoreError> {
    let of = |bound: &Bound<T>, is_upper: bool| match bound {
        Bound::Included(value) => rank(value, is_upper),
        Bound::Excluded(value) => rank(value, !is_upper),
        Bound::Unbounded => Ok(if is_upper { count } else { 0 }),
    };
    let start = of(min, false)?;
    Ok((start, of(max, true)?.max(start)))
}

/// The rank of a member of a sorted set, if it has a score.
pub(super) fn of_member(
    view: &OrderedView<'_>,
    member: &[u8],
    score: Option<Score>,
    from: Side,
) -> Result<Reply, StoreError> {
    let Some(score) = score else {
        return Ok(Reply::Ranked(None));
    };
    let mut rank = view.rank(&Vec::from_iter(score.sort_key(member)))?;
    if from == Side::Last {
        rank = view.count()?.saturating_sub(rank + 1);
    }
    Ok(Reply::Ranked(Some((rank, score))))
}

/// At most `count` elements of a stretch after the first `skip`, and the next `skip` if they do not
/// fit in one reply.
pub(super) fn range(
    view: &OrderedView<'_>,
    stretch: &Stretch,
    from: Side,
    skip: u64,
    count: u64,
) -> Result<Reply, StoreError> {
    let ranks = ranks_of(view, stretch, from)?;
    let start = ranks.start.saturating_add(skip);
    let end = ranks.end.min(start.saturating_add(count));
    let mut elements = Vec::new();
    let reached = visit(view, from, start..end, |one| {
        elements.push((one.name, one.value));
        true
    })?;
    Ok(Reply::Elements {
        elements,
        next: (reached < end).then(|| reached - ranks.start),
    })
}

/// About `count` items of a list from the index `from` on.
pub(super) fn page(view: &OrderedView<'_>, from: u64, count: usize) -> Result<Reply, StoreError> {
    let (length, mut elements) = (view.count()?, Vec::new());
    let reached = visit(view, Side::First, from..length, |one| {
        elements.push((one.name, one.value));
        elements.len() < count
    })?;
    Ok(Reply::Elements {
        elements,
        next: (reached < length).then_some(reached),
    })
}

/// Elements at random ranks, each once. Fewer, but at least one, if they do not fit in one reply.
pub(super) fn sample(view: &OrderedView<'_>, seed: u64, count: usize) -> Result<Reply, StoreError> {
    let length = usize::try_from(view.count()?).unwrap_or(usize::MAX);
    let count = count.min(ELEMENTS_MAX).min(length);
    let (mut elements, mut bytes) = (Vec::new(), 0);
    for rank in index::sample(&mut SmallRng::seed_from_u64(seed), length, count) {
        visit(view, Side::First, rank as u64..rank as u64 + 1, |one| {
            bytes += one.name.len() + one.value.len();
            if bytes <= KEYS_BYTES_MAX || elements.is_empty() {
                elements.push((one.name, one.value));
            }
            false
        })?;
        if bytes > KEYS_BYTES_MAX {
            break;
        }
    }
    Ok(Reply::Elements {
        elements,
        next: None,
    })
}
