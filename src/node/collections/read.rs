//! Reads of collections.
//!
//! One replica answers from its own copy, at every consistency level. Each element is a row of its
//! own, and a merge would have to bring the elements of several replicas to one node.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::object::{
    CollectionKind, Expiry, Score, VALUE_BYTES_MAX, element_row_bytes, end_row, value_row,
};
use netdb_store::engine::fill_a_read;
use netdb_store::{Keys, Page, PageSize, Partition};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use xxhash_rust::xxh3::Xxh3;

use super::ranks;
use super::streams::StreamView;
use netdb_replication::CollectionRead::{Stream, StreamCopy, StreamDelivery};
use netdb_replication::{
    CollectionRead, ELEMENTS_MAX, FieldLife, KEYS_BYTES_MAX, KeySummary, Reply, RequestError, Side,
    check_elements,
};

/// Most elements in one page, whatever the client asks for.
const PAGE_MAX: usize = 10_000;

/// Most bytes of values in one reply to [`CollectionRead::Values`]: together they must fit in a
/// message, as a single value does.
const VALUES_BYTES_MAX: usize = VALUE_BYTES_MAX;

/// A sample is chosen among so many neighbours of each of some random places. The first neighbour
/// alone would be chosen more often if a wide gap lies before it.
const AMONG: usize = 64;

/// A large sample takes several elements from each place, because a place costs a search of the tables
/// and [`AMONG`] names. The sample still has at least `PLACES_MIN` places. Elements are sorted by their
/// hashes, so taking neighbours favours no kind of element.
const TAKEN_AT_PLACE_MAX: usize = AMONG / 4;
const PLACES_MIN: usize = 8;

/// Attempts per requested element, since the same element may be found twice.
const TRIES: usize = 4;

/// Fails if the key holds something else than elements of this kind. Returns the expiry of its
/// elements.
pub(crate) fn checked(
    keys: Keys<'_>,
    key: &Bytes,
    kind: CollectionKind,
    wall_ms: u64,
) -> Result<Expiry, RequestError> {
    let expiry = keys.expiry(key, wall_ms)?;
    let has = |kind| keys.has_elements(kind, key, &expiry);
    let mut is_other = keys.value_of(key, wall_ms)?.is_some();
    for other in CollectionKind::ALL {
        // If concurrent writes have left elements of several kinds, the first kind is the key's
        // type.
        is_other = is_other || other != kind && has(other)? && (other < kind || !has(kind)?);
    }
    (!is_other).then_some(expiry).ok_or(RequestError::WrongType)
}

/// The values of these elements.
fn values(
    keys: Keys<'_>,
    collection: &[u8],
    elements: &[Bytes],
    expiry: &Expiry,
) -> Result<Reply, RequestError> {
    check_elements(elements.len())?;
    let mut values = Vec::with_capacity(elements.len());
    let mut bytes = 0;
    for element in elements {
        let version = keys.element(collection, element, expiry)?;
        let value = version.map(|version| version.value);
        bytes += value.as_ref().map_or(0, Bytes::len);
        if elements.len() > 1 {
            check_values(bytes)?;
        }
        values.push(value);
    }
    Ok(Reply::Values(values))
}

/// The reply to a read of elements.
pub(crate) fn answer(
    partition: &Partition,
    now: Now,
    key: &Bytes,
    kind: CollectionKind,
    ask: CollectionRead,
) -> Result<Reply, RequestError> {
    let keys = partition.keys();
    let expiry = checked(keys, key, kind, now.wall_ms)?;
    let collection = kind.collection(key);
    let view = || {
        if kind.is_ordered() {
            Ok(keys.ordered(kind, key, &expiry)?)
        } else {
            Err(RequestError::WrongType)
        }
    };
    let judged_ms = || partition.judged_at(now.wall_ms);
    let stream = || StreamView::open(keys, kind, key, expiry, judged_ms());
    Ok(match ask {
        Stream(read) | StreamCopy(read) | StreamDelivery(read) => {
            Reply::Stream(stream()?.answer(*read)?.into())
        }
        CollectionRead::Range {
            stretch,
            from,
            skip,
            count,
        } => ranks::range(&view()?, &stretch, from, skip, count)?,
        CollectionRead::Pass { item, from, skip } => {
            Reply::Number(ranks::pass(&view()?, &item, from, skip)?)
        }
        CollectionRead::CountIn(stretch) => {
            let ranks = ranks::ranks_of(&view()?, &stretch, Side::First)?;
            Reply::Number(ranks.end - ranks.start)
        }
        CollectionRead::Rank { member, from } => {
            let (view, shown) = (view()?, keys.element(&collection, &member, &expiry)?);
            let score = shown.and_then(|version| Score::of_value(&version.value));
            ranks::of_member(&view, &member, score, from)?
        }
        CollectionRead::Page { from, count } if kind == CollectionKind::List => {
            ranks::page(&view()?, from, count)?
        }
        CollectionRead::Sample { seed, count } if kind.is_ordered() => {
            ranks::sample(&view()?, seed, count)?
        }
        CollectionRead::Count => Reply::Number(keys.count_elements(kind, key, &expiry)?),
        CollectionRead::Lives(fields) => lives(keys, &collection, &fields, &expiry)?,
        CollectionRead::NextEnd => {
            Reply::Number(keys.next_field_end(key, now.wall_ms)?.unwrap_or(0))
        }
        CollectionRead::Values { elements } => values(keys, &collection, &elements, &expiry)?,
        CollectionRead::Page { from, count } => {
            let size = PageSize {
                elements: count.clamp(1, PAGE_MAX),
                bytes: KEYS_BYTES_MAX,
            };
            let Page { elements, next } = keys.page(&collection, from, size, &expiry)?;
            let shown = elements.into_iter().map(|(name, one)| (name, one.value));
            let mut elements = Vec::from_iter(shown);
            if kind == CollectionKind::Stream {
                let stream = stream()?;
                for (name, value) in &mut elements {
                    if let Some(joined) = stream.joined_value(name)? {
                        *value = joined;
                    }
                }
            }
            Reply::Elements { elements, next }
        }
        CollectionRead::Sample { seed, count } => Reply::Elements {
            elements: sample(keys, kind, key, seed, count.min(ELEMENTS_MAX), &expiry)?,
            next: None,
        },
    })
}

/// Refuses values that do not fit in one reply together.
pub(super) fn check_values(bytes: usize) -> Result<(), RequestError> {
    if bytes > VALUES_BYTES_MAX {
        Err(RequestError::Refused(format!(
            "values are more than {VALUES_BYTES_MAX} bytes together: ask for fewer fields"
        )))
    } else {
        Ok(())
    }
}

fn lives(
    keys: Keys<'_>,
    collection: &[u8],
    fields: &[Bytes],
    expiry: &Expiry,
) -> Result<Reply, RequestError> {
    check_elements(fields.len())?;
    let mut lives = Vec::with_capacity(fields.len());
    for field in fields {
        lives.push(match keys.element(collection, field, expiry)? {
            Some(shown) => shown
                .expire_at_ms
                .map_or(FieldLife::Endless, FieldLife::Until),
            None => FieldLife::Missing,
        });
    }
    Ok(Reply::Lives(lives))
}

/// A number that changes with the state of a key: a hash of the live dots of its value, of the
/// visible state of its elements, and of their expiry.
pub(crate) fn fingerprint(keys: Keys<'_>, now: Now, key: &Bytes) -> Result<Reply, RequestError> {
    let mut hasher = Xxh3::new();
    let value = keys.rows().object(&value_row(key.clone()))?.versions;
    if value.value_at(now.wall_ms).is_some() {
        for (dot, version) in value.iter() {
            if !version.expired(now.wall_ms) {
                dot.hash(&mut hasher);
            }
        }
    }
    if let Some(kind) = keys.shown_kind(key, now.wall_ms)? {
        // Claimed rows are counted until they are settled, which no client can see.
        let rows = if kind.is_ordered() {
            0
        } else {
            keys.elements(kind, key)?.rows
        };
        (kind, rows, keys.seen_of_elements(kind, key)?).hash(&mut hasher);
        let ended = keys.ended_fields(kind, key, &keys.expiry(key, now.wall_ms)?)?;
        // Without expired fields, the fingerprint must stay the one that earlier releases compute.
        if ended > 0 {
            ended.hash(&mut hasher);
        }
        for dot in keys.rows().object(&end_row(key))?.versions.dots() {
            dot.hash(&mut hasher);
        }
    }
    Ok(Reply::Number(hasher.finish()))
}

/// Random elements, each once; all of them if there are no more than `count`. Fewer, but at least
/// one, if they do not fit in one reply.
pub(super) fn sample(
    keys: Keys<'_>,
    kind: CollectionKind,
    key: &Bytes,
    seed: u64,
    count: usize,
    expiry: &Expiry,
) -> Result<Vec<(Bytes, Bytes)>, RequestError> {
    let collection = kind.collection(key);
    let mut rng = SmallRng::seed_from_u64(seed);
    let rows = keys.elements(kind, key)?.rows;
    let alive = rows.saturating_sub(keys.ended_fields(kind, key, expiry)?);
    // A small collection has fewer names than its places would read, counting one place for the wrap-around.
    let places = count.div_ceil(taken_at_place(count)) + 1;
    let all = (alive <= (places * AMONG) as u64)
        .then(|| keys.shown_names(&collection, 0, usize::MAX, expiry))
        .transpose()?;
    let names = match all.filter(|all| !are_cut(&collection, all)) {
        Some(all) => all.sample(&mut rng, count).cloned().collect(),
        None => among_neighbours(keys, &collection, &mut rng, count, expiry)?,
    };
    let (mut sample, mut bytes) = (Vec::new(), 0);
    for name in names {
        let Some(version) = keys.element(&collection, &name, expiry)? else {
            continue;
        };
        bytes += name.len() + version.value.len();
        if bytes > KEYS_BYTES_MAX && !sample.is_empty() {
            break;
        }
        sample.push((name, version.value));
    }
    Ok(sample)
}

/// Whether a read of these elements has ended early because their names are long.
fn are_cut(collection: &[u8], names: &[Bytes]) -> bool {
    fill_a_read(names.iter().map(|name| element_row_bytes(collection, name)))
}

/// How many elements a sample of `count` takes from the neighbours of one place.
fn taken_at_place(count: usize) -> usize {
    (count / PLACES_MIN).clamp(1, TAKEN_AT_PLACE_MAX)
}

/// Names of random elements, each once. Each is chosen among the neighbours of a random place.
fn among_neighbours(
    keys: Keys<'_>,
    collection: &Bytes,
    rng: &mut SmallRng,
    count: usize,
    expiry: &Expiry,
) -> Result<Vec<Bytes>, RequestError> {
    let (mut names, mut known, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
    for _ in 0..count.saturating_mul(TRIES) {
        if names.len() >= count || bytes > KEYS_BYTES_MAX {
            break;
        }
        let mut near = keys.shown_names(collection, rng.next_u64(), AMONG, expiry)?;
        // Wrap around at the end, or the last elements would have fewer neighbours.
        if near.len() < AMONG && !are_cut(collection, &near) {
            let first = keys.shown_names(collection, 0, AMONG - near.len(), expiry)?;
            near.extend(first);
        }
        near.retain(|name| !known.contains(name));
        let wanted = taken_at_place(count).min(count - names.len());
        // After a wrap-around, `near` may have a name twice.
        for name in (near.sample(rng, wanted)).filter(|name| known.insert(Bytes::clone(name))) {
            bytes += name.len();
            names.push(name.clone());
        }
    }
    Ok(names)
}

/// Describes a key that has elements and no value.
pub(crate) fn describe(
    keys: Keys<'_>,
    key: &Bytes,
    kind: CollectionKind,
    wall_ms: u64,
) -> Result<KeySummary, RequestError> {
    let expiry = keys.expiry(key, wall_ms)?;
    Ok(KeySummary {
        kind: Some(kind),
        size: match kind {
            CollectionKind::Stream => {
                StreamView::open(keys, kind, key, expiry, wall_ms)?.length()?
            }
            _ => keys.count_elements(kind, key, &expiry)?,
        },
        ends_at_ms: expiry.ends_at_ms,
    })
}
