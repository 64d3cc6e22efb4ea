//! Shared code of the commands on keys with elements.
//!
//! A request names a bounded number of elements, and its reply has a bounded length. A command with
//! more elements becomes several requests. Each is atomic by itself; they are submitted in order,
//! and other clients may be served in between. Large collections are read page by page, and the
//! server lets all pages of a command see one snapshot.

pub(super) mod arguments;
pub(super) mod field_expiry;
pub(super) mod ordered;
pub(super) mod pops;
pub(super) mod scan_and_random;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, IN_ORDER_MAX, Score};
use netdb_node::request::{
    CollectionRead, CollectionResult, CollectionWrite, ELEMENTS_MAX, KEYS_BYTES_MAX, NAMED_MAX,
    Reply, Request, Side, Stretch,
};
use netdb_resp::{Protocol, Value, parse_i64};
use netdb_server::data_types::DataType;
use netdb_server::failure::Failure;
use netdb_server::spec::{
    Args, BULK_ROWS_MIN, BatchContext, Context, Outcome, Pipelining, ReplyMemory, Worker,
};

use crate::refusal::bail;
use crate::report::{array, array_of};
use crate::rows::CommandResult;

/// Elements per page when all are read: a node returns them in less than a millisecond.
pub(crate) const PAGE_ELEMENTS: usize = 256;

/// Most bytes of a write that is one request, counting its key once for each element. The pushes of such a
/// request fit one short message.
const WRITE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Elements per request of a command that has too many for one. Each takes a node about a millisecond.
const PART_ELEMENTS: usize = 64;

/// Most fields whose values one request reads: the values must fit one reply together.
const ASKED_FIELDS_MAX: usize = 64;

/// Elements with their values, which are empty for members of a set.
pub(crate) type Elements = Vec<(Bytes, Bytes)>;

/// The elements of one kind that a key has.
#[derive(Clone, Debug)]
pub(crate) struct Collection {
    pub(crate) key: Bytes,
    pub(crate) kind: CollectionKind,
}

impl Collection {
    pub(crate) fn read(self, ask: CollectionRead) -> Request {
        let Self { key, kind } = self;
        Request::Ask { key, kind, ask }
    }

    pub(crate) fn write(self, alter: CollectionWrite) -> Request {
        let Self { key, kind } = self;
        Request::Alter { key, kind, alter }
    }

    /// The request for the values of these elements.
    pub(crate) fn values(self, elements: Vec<Bytes>) -> Request {
        self.read(CollectionRead::Values { elements })
    }

    /// The reply to a read at the connection's consistency.
    pub(crate) async fn ask(&self, worker: &Worker, ask: CollectionRead) -> Result<Reply, Failure> {
        worker.run_part(self.clone().read(ask)).await
    }
}

/// The result in the reply to a [`CollectionWrite`].
pub(crate) fn altered(reply: Reply) -> CollectionResult {
    match reply {
        Reply::Altered(altered) => altered,
        _ => CollectionResult::default(),
    }
}

/// The elements in a reply, and where the next page begins.
pub(crate) fn elements_of(reply: Reply) -> (Elements, Option<u64>) {
    match reply {
        Reply::Elements { elements, next } => (elements, next),
        _ => (Elements::new(), None),
    }
}

/// The values in a reply about single elements.
pub(crate) fn values_of(reply: Reply) -> Vec<Option<Bytes>> {
    match reply {
        Reply::Values(values) => values,
        _ => Vec::new(),
    }
}

/// Divides elements among requests. Each request has at most `count_max` elements and about as many
/// bytes as a reply, or a single element.
pub(crate) fn divided<T>(
    elements: impl IntoIterator<Item = T>,
    count_max: usize,
    bytes: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut parts: Vec<Vec<T>> = Vec::new();
    let mut room = 0_usize;
    for element in elements {
        let bytes = bytes(&element);
        match parts.last_mut() {
            Some(part) if part.len() < count_max && bytes <= room => {
                room = room.saturating_sub(bytes);
                part.push(element);
            }
            _ => {
                room = KEYS_BYTES_MAX.saturating_sub(bytes);
                parts.push(vec![element]);
            }
        }
    }
    parts
}

/// Divides elements without values among requests.
pub(crate) fn divided_names(names: Vec<Bytes>) -> Vec<Vec<Bytes>> {
    divided_if_long(names, Bytes::len)
}

/// Divides elements with values among requests.
pub fn divided_pairs(elements: Elements) -> Vec<Elements> {
    divided_if_long(elements, |(element, value)| {
        element.len().saturating_add(value.len())
    })
}

/// Divides the elements that a command writes to `key`, unless they fit one request.
pub(crate) fn divided_write<T>(
    key: &[u8],
    elements: Vec<T>,
    bytes: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let rows = elements.iter().map(|element| key.len() + bytes(element));
    if (1..=NAMED_MAX).contains(&elements.len()) && rows.sum::<usize>() <= WRITE_BYTES_MAX {
        vec![elements]
    } else {
        divided_if_long(elements, bytes)
    }
}

/// Takes the names behind the key of a write, and divides them among requests.
pub(crate) fn written_names(args: &mut Args) -> Vec<Vec<Bytes>> {
    let names = args.take_from(2);
    divided_write(args.bytes(1), names, Bytes::len)
}

/// Divides the elements of a command. Nearly always they fit one request, and are not moved.
pub(crate) fn divided_if_long<T>(elements: Vec<T>, bytes: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let count_max = if elements.len() > ELEMENTS_MAX {
        PART_ELEMENTS
    } else {
        ELEMENTS_MAX
    };
    let fits = (1..=count_max).contains(&elements.len())
        && elements.iter().map(&bytes).sum::<usize>() <= KEYS_BYTES_MAX;
    if fits {
        vec![elements]
    } else {
        divided(elements, count_max, bytes)
    }
}

/// The pipelining of a write that the primary decides, whose elements follow the key: it is one
/// short request unless it is [divided](divided_if_long).
pub(crate) fn short_if_undivided(args: &Args) -> Pipelining {
    let words = args.from(2);
    let bytes = words.iter().map(|word| word.len() + Score::BYTES);
    if words.len() <= ELEMENTS_MAX && bytes.sum::<usize>() <= KEYS_BYTES_MAX {
        Pipelining::Short
    } else {
        Pipelining::Waits
    }
}

/// Runs writes that are parts of one command, and returns how many elements were added or removed.
pub(crate) fn counted(
    context: &BatchContext<'_, '_>,
    collection: Collection,
    parts: impl ExactSizeIterator<Item = CollectionWrite> + Send + 'static,
) -> CommandResult {
    let mut parts = parts.peekable();
    if parts.len() == 1
        && let Some(only) = parts.next_if(|only| only.rows() < BULK_ROWS_MIN)
    {
        return Ok(Outcome::Node(
            context.submit_or_join(collection.write(only)),
        ));
    }
    let parts = parts.map(move |part| collection.clone().write(part));
    context.joined(parts, |replies| {
        let counts = replies.into_iter().map(|reply| altered(reply).count);
        Value::number(counts.fold(0, u64::saturating_add))
    })
}

/// `HDEL`, `SREM` and `ZREM`.
pub(crate) fn remove(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    kind: CollectionKind,
) -> CommandResult {
    let parts = written_names(args).into_iter();
    let parts = parts.map(|elements| CollectionWrite::Remove { elements });
    let key = args.take(1);
    counted(context, Collection { key, kind }, parts)
}

/// `HLEN`, `LLEN`, `SCARD` and `ZCARD`.
pub(crate) fn count(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    kind: CollectionKind,
) -> CommandResult {
    let key = args.take(1);
    let count = Collection { key, kind }.read(CollectionRead::Count);
    Ok(Outcome::Node(context.submit(count)))
}

/// Returns `shape` of the value of one element.
pub(crate) fn one(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    kind: CollectionKind,
    shape: fn(Option<Bytes>) -> Value,
) -> CommandResult {
    let key = args.take(1);
    let read = Collection { key, kind }.values(vec![args.take(2)]);
    context.shaped(read, move |reply| shape(values_of(reply).pop().flatten()))
}

/// Whether an element is there, as a reply.
pub(crate) fn is_there(member: Option<Bytes>) -> Value {
    Value::number(member.is_some())
}

/// Whether a read names so many elements, or such long ones, that it may take several requests.
pub(crate) fn names_many(args: &Args) -> bool {
    let names = args.from(2);
    names.len() > ASKED_FIELDS_MAX || names.iter().map(Bytes::len).sum::<usize>() > KEYS_BYTES_MAX
}

/// Returns `shape` of the value of each of several elements.
pub(crate) fn several(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    kind: CollectionKind,
    shape: fn(Option<Bytes>) -> Value,
) -> CommandResult {
    let count_max = match kind {
        CollectionKind::Hash => ASKED_FIELDS_MAX,
        _ => ELEMENTS_MAX,
    };
    let parts = divided(args.take_from(2), count_max, Bytes::len).into_iter();
    let key = args.take(1);
    let collection = Collection { key, kind };
    let parts = parts.map(move |elements| collection.clone().values(elements));
    context.joined(parts, move |replies| {
        let values = replies.into_iter().flat_map(values_of);
        array_of(values, shape)
    })
}

/// Returns `shape` of all elements of a key.
pub(crate) fn whole(
    context: &mut Context<'_>,
    args: &mut Args,
    kind: CollectionKind,
    shape: fn(Elements) -> Value,
) -> CommandResult {
    let key = args.take(1);
    context.begin(|worker| async move { Ok(shape(all(&worker, Collection { key, kind }).await?)) })
}

/// All elements of a key.
pub(crate) async fn all(worker: &Worker, collection: Collection) -> Result<Elements, Failure> {
    let mut found = Elements::new();
    let mut pages = Pages::of(worker, collection);
    while let Some(page) = pages.next().await? {
        worker.memory().take_all(&page)?;
        found.extend(page);
    }
    Ok(found)
}

/// Reads a page with `ask` once the client has memory for it. Also returns where the next page
/// begins.
async fn page_within<F>(
    memory: &ReplyMemory,
    ask: impl Fn() -> F,
) -> Result<(Elements, Option<u64>), Failure>
where
    F: Future<Output = Result<Reply, Failure>>,
{
    memory.ready().await?;
    let mut may_wait = true;
    loop {
        let (page, next) = elements_of(ask().await?);
        if next.is_none() || !may_wait || !memory.must_enter() {
            return Ok((page, next));
        }
        drop(page);
        memory.enter().await;
        may_wait = false;
    }
}

/// The elements of a key, page by page. The pages of a list begin at indexes, and so do those of a sorted
/// set in a turn. All others begin at hashes.
pub(crate) struct Pages<'a> {
    worker: &'a Worker,
    collection: Collection,
    /// The hash or the index at which the next page begins, if there is one.
    from: Option<u64>,
}

impl<'a> Pages<'a> {
    pub(crate) fn of(worker: &'a Worker, collection: Collection) -> Self {
        Self {
            worker,
            collection,
            from: Some(0),
        }
    }

    /// The next page; none if there are no more. Other clients are served between two pages, and
    /// the command waits while there is no memory for it.
    pub(crate) async fn next(&mut self) -> Result<Option<Elements>, Failure> {
        let Some(from) = self.from else {
            return Ok(None);
        };
        if from > 0 {
            tokio::task::yield_now().await;
        }
        let (worker, collection) = (self.worker, &self.collection);
        let count = if from == 0 && !collection.kind.is_ordered() {
            IN_ORDER_MAX
        } else {
            PAGE_ELEMENTS
        };
        // In a turn no rank shifts, and the order of a sorted set is read without its rows.
        let is_by_rank = collection.kind == CollectionKind::SortedSet && worker.node().is_in_turn();
        let read = move || {
            if is_by_rank {
                CollectionRead::Range {
                    stretch: Stretch::ALL,
                    from: Side::First,
                    skip: from,
                    count: count as u64,
                }
            } else {
                CollectionRead::Page { from, count }
            }
        };
        let (page, next) = page_within(worker.memory(), || collection.ask(worker, read())).await?;
        self.from = next.or((is_by_rank && page.len() == count).then(|| from + count as u64));
        Ok(Some(page))
    }

    /// Whether there may be more pages.
    fn has_more(&self) -> bool {
        self.from.is_some()
    }
}

/// The names of elements, as an array.
pub(crate) fn names(elements: Elements) -> Vec<Value> {
    let names = elements.into_iter().map(|(element, _)| element);
    names.map(Value::Bulk).collect()
}

/// Sorts all members of a small set if they are integers, as Redis keeps them.
pub(crate) fn sort_integers<T>(members: &mut [T], name: impl Fn(&T) -> &Bytes) {
    let number = |member: &T| parse_i64(name(member));
    if members.len() <= IN_ORDER_MAX && members.iter().all(|member| number(member).is_some()) {
        members.sort_by_cached_key(number);
    }
}

/// What clients know an element by: its name, or in a list its value.
pub(crate) fn content(kind: CollectionKind, (name, value): (Bytes, Bytes)) -> Bytes {
    match kind {
        CollectionKind::List => value,
        _ => name,
    }
}

/// Refuses `i64::MIN` for an argument whose sign has a meaning of its own, because that number
/// cannot be negated.
pub(crate) fn signed(number: i64) -> Result<i64, Failure> {
    match number {
        i64::MIN => bail!(
            "ERR value is out of range, value must between {} and {}",
            -i64::MAX,
            i64::MAX
        ),
        number => Ok(number),
    }
}

/// The form of an array of elements in a reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ElementForm {
    Names,
    /// Names and values, alternating.
    Alternating,
    /// An array for each name with its value.
    Pairs,
}

impl ElementForm {
    pub(crate) fn of(with_values: bool, protocol: Protocol) -> Self {
        match (with_values, protocol) {
            (false, _) => Self::Names,
            (true, Protocol::Resp2) => Self::Alternating,
            (true, Protocol::Resp3) => Self::Pairs,
        }
    }

    pub(crate) fn show(self, kind: CollectionKind, elements: Elements) -> Value {
        let show = DataType::of(Some(kind)).show;
        let pair = |(name, value)| [Value::Bulk(name), show(value)];
        match self {
            Self::Names => Value::Array(names(elements)),
            Self::Alternating => array(elements.into_iter().flat_map(pair)),
            Self::Pairs => array_of(elements, |element| array(pair(element))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_bounded_in_elements_and_in_bytes() {
        let names = |count: usize, bytes: usize| vec![Bytes::from(vec![b'x'; bytes]); count];
        let sizes = |names| -> Vec<usize> {
            let parts = divided_names(names).into_iter();
            parts.map(|part| part.len()).collect()
        };
        assert_eq!(sizes(Vec::new()), [0_usize; 0]);
        assert_eq!(sizes(names(512, 1)), [512]);
        assert_eq!(sizes(names(514, 1)), [[64; 8].as_slice(), &[2]].concat());
        assert_eq!(sizes(names(5, KEYS_BYTES_MAX / 2)), [2, 2, 1]);
        assert_eq!(sizes(names(2, KEYS_BYTES_MAX + 1)), [1, 1]);
        let mut mixed = names(1, 10);
        mixed.extend(names(1, KEYS_BYTES_MAX));
        mixed.extend(names(1, 10));
        assert_eq!(sizes(mixed), [1, 1, 1]);
    }
}
