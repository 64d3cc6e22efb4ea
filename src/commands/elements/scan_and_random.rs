//! Some of the elements of a key: page by page, or at random.

use std::collections::HashSet;

use netdb_core::object::CollectionKind;
use netdb_node::request::{CollectionRead, Reply, Request};
use netdb_resp::{ARG_OVERHEAD_BYTES, Value, double_text};
use netdb_server::data_types::{DataType, fits_listpack};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Worker};
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{
    Collection, ElementForm, Elements, PAGE_ELEMENTS, Pages, all, elements_of, names, signed,
    sort_integers,
};
use crate::generic::keyspace::{read_cursor, scan_options, show_cursor};
use crate::refusal::bail;
use crate::report::array;
use crate::rows::{COUNT_OPTION, CURSOR, CommandResult, KEY, MATCH};

/// Most elements that an owner of the key samples in one request. Each sample reads neighbouring
/// elements.
const CHOSEN_THERE_MAX: usize = 64;

/// Choosing one random element takes about as long as reading so many in their order.
const READS_PER_CHOICE: u64 = 8;

const NOVALUES: Arg = Arg::switch("NOVALUES");

/// The arguments of commands that return page by page.
pub(crate) const SCAN: &[Arg] = &[KEY, CURSOR, MATCH, COUNT_OPTION];
pub(crate) const SCAN_FIELDS: &[Arg] = &[KEY, CURSOR, MATCH, COUNT_OPTION, NOVALUES];

/// `HSCAN`, `SSCAN` and `ZSCAN`. A cursor is the hash of the next element, so an element that
/// exists throughout the scan is returned exactly once.
pub(crate) fn scan(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    kind: CollectionKind,
) -> CommandResult {
    let from = read_cursor(args.bytes(2))?;
    let options = scan_options(args, 3, Some(kind))?;
    let key = args.take(1);
    let collection = Collection { key, kind };
    context.release().begin(|worker| async move {
        let (mut page, next) = scanned(&worker, collection, from, options.count).await?;
        page.retain(|(element, _)| options.matches(element));
        let cursor = show_cursor(next.unwrap_or(0));
        let shown = if DataType::of(Some(kind)).has_values && options.with_values {
            names_and_values(kind, page)
        } else {
            names(page)
        };
        Ok(array([cursor, Value::Array(shown)]))
    })
}

/// One page, and where the next begins. As in Redis, a small collection of short elements is returned whole
/// whatever the `count`, and in Redis's order: programs rely on both.
async fn scanned(
    worker: &Worker,
    collection: Collection,
    from: u64,
    count: usize,
) -> Result<(Elements, Option<u64>), Failure> {
    let small_max = DataType::of(Some(collection.kind)).packed_max;
    let ask = |read| worker.run_part(collection.clone().read(read));
    let page_of = async |count| {
        ask(CollectionRead::Page { from, count })
            .await
            .map(elements_of)
    };
    let mut whole = None;
    if from == 0
        && (count as u64) < small_max
        && let Reply::Number(length) = ask(CollectionRead::Count).await?
        && length <= small_max
    {
        whole = Some(page_of(small_max as usize).await?).filter(|(all, _)| {
            all.len() <= count || all.iter().all(|(name, value)| fits_listpack(name, value))
        });
    }
    let (mut page, next) = match whole {
        Some(whole) => whole,
        None => page_of(count).await?,
    };
    if collection.kind == CollectionKind::SortedSet {
        // The bytes of scores sort as the numbers do.
        page.sort_unstable_by(|(a, score_a), (b, score_b)| (score_a, a).cmp(&(score_b, b)));
    } else if collection.kind == CollectionKind::Set {
        sort_integers(&mut page, |(name, _)| name);
    }
    Ok((page, next))
}

/// The names and values of a page, alternating. Here scores are texts, also in RESP3.
fn names_and_values(kind: CollectionKind, page: Elements) -> Vec<Value> {
    let text = |value| match (DataType::of(Some(kind)).show)(value) {
        Value::Double(score) => Value::bulk(double_text(score)),
        text => text,
    };
    let pair = |(name, value)| [Value::Bulk(name), text(value)];
    page.into_iter().flat_map(pair).collect()
}

/// `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
pub(crate) fn random(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    kind: CollectionKind,
) -> CommandResult {
    if args.len() == 2 {
        let seed = rand::rng().random();
        let (key, ask) = (args.take(1), CollectionRead::Sample { seed, count: 1 });
        return context.shaped(Request::Ask { key, kind, ask }, |reply| {
            let chosen = elements_of(reply).0.pop();
            chosen.map_or(Value::Null, |(element, _)| Value::Bulk(element))
        });
    }
    if args.len() > 3 && !DataType::of(Some(kind)).has_values {
        return Err(Failure::SYNTAX);
    }
    let count = signed(args.integer(2)?)?;
    let with_values = match kind {
        CollectionKind::SortedSet => args.is(3, "withscores"),
        _ => args.is(3, "withvalues"),
    };
    if args.len() > 4 || (args.len() == 4 && !with_values) {
        return Err(Failure::SYNTAX);
    }
    if with_values && count.unsigned_abs() > i64::MAX.unsigned_abs() / 2 {
        bail!("ERR value is out of range");
    }
    let form = ElementForm::of(with_values, context.release().session.protocol);
    let key = args.take(1);
    context.release().begin(|worker| async move {
        let elements = chosen(&worker, Collection { key, kind }, count).await?;
        Ok(form.show(kind, elements))
    })
}

/// Chooses `count` random elements, each at most once, or all if there are fewer. If `count` is
/// negative, elements may repeat.
async fn chosen(worker: &Worker, collection: Collection, count: i64) -> Result<Elements, Failure> {
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count < 0 {
        return repeated(worker, collection, wanted).await;
    }
    if (wanted <= CHOSEN_THERE_MAX || is_sparse(wanted, collection.length(worker).await?))
        && let Some(chosen) = sample_in_parts(worker, &collection, wanted).await?
    {
        return Ok(chosen);
    }
    let mut elements = all(worker, collection).await?;
    if wanted < elements.len() {
        elements = elements.sample(&mut rand::rng(), wanted).cloned().collect();
    }
    Ok(elements)
}

/// Whether choosing `wanted` of `length` elements takes less time than reading all.
fn is_sparse(wanted: usize, length: u64) -> bool {
    length / READS_PER_CHOICE >= wanted as u64
}

/// Turns a sample of distinct elements into as many independent draws from a key of `length` elements.
/// Each draw repeats an earlier one as often as it would by chance.
fn with_repetitions(mut sample: Elements, length: u64) -> Elements {
    let (mut rng, mut draws) = (rand::rng(), Elements::with_capacity(sample.len()));
    let (count, mut distinct) = (sample.len(), Elements::new());
    for _ in 0..count {
        let earlier = distinct.get(rng.random_range(0..length) as usize).cloned();
        draws.extend(earlier.or_else(|| sample.pop().inspect(|new| distinct.push(new.clone()))));
    }
    draws
}

/// Lets an owner of the key choose `wanted` elements, each once. None if the key has too few, or if they
/// are long.
async fn sample_in_parts(
    worker: &Worker,
    collection: &Collection,
    wanted: usize,
) -> Result<Option<Elements>, Failure> {
    let (mut chosen, mut names) = (Elements::new(), HashSet::new());
    // In a sparse sample few elements come twice. The bound is for a key that shrinks meanwhile.
    for _ in 0..2 * wanted.div_ceil(CHOSEN_THERE_MAX) + 2 {
        let count = CHOSEN_THERE_MAX.min(wanted - chosen.len());
        let part = sample(worker, collection, count).await?;
        if part.len() != count {
            break;
        }
        for (name, value) in part {
            if names.insert(name.clone()) {
                worker.memory().take(name.len() + value.len())?;
                chosen.push((name, value));
            }
        }
        if chosen.len() == wanted {
            return Ok(Some(chosen));
        }
        worker.memory().ready().await?;
        tokio::task::yield_now().await;
    }
    Ok(None)
}

/// Lets an owner of the key choose `count` elements. The owner returns fewer if there are no more,
/// or if they are long.
async fn sample(
    worker: &Worker,
    collection: &Collection,
    count: usize,
) -> Result<Elements, Failure> {
    let seed = rand::rng().random();
    let sample = CollectionRead::Sample { seed, count };
    Ok(elements_of(collection.ask(worker, sample).await?).0)
}

/// Chooses `wanted` random elements, which may repeat.
async fn repeated(
    worker: &Worker,
    collection: Collection,
    wanted: usize,
) -> Result<Elements, Failure> {
    let mut pages = Pages::of(worker, collection.clone());
    let mut among = pages.next().await?.unwrap_or_default();
    let mut chosen = Elements::new();
    if pages.has_more() {
        if wanted <= CHOSEN_THERE_MAX {
            for _ in 0..wanted {
                chosen.extend(sample(worker, &collection, 1).await?);
            }
            return Ok(chosen);
        }
        let length = collection.length(worker).await?;
        if is_sparse(wanted, length)
            && let Some(sample) = sample_in_parts(worker, &collection, wanted).await?
        {
            return Ok(with_repetitions(sample, length));
        }
        among = all(worker, collection).await?;
    }
    if !among.is_empty() {
        let least = wanted.saturating_mul(ARG_OVERHEAD_BYTES);
        worker.memory().check(least)?;
    }
    for n in 1..=wanted {
        if n.is_multiple_of(PAGE_ELEMENTS) {
            tokio::task::yield_now().await;
        }
        worker.memory().ready().await?;
        let Some((element, value)) = among.choose(&mut rand::rng()) else {
            break;
        };
        worker
            .memory()
            .take(element.len().saturating_add(value.len()))?;
        chosen.push((element.clone(), value.clone()));
    }
    Ok(chosen)
}
