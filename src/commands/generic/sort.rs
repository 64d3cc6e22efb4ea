//! `SORT`: the elements of a list, a set or a sorted set, ordered by themselves or by other keys.

use bytes::Bytes;
use netdb_core::object::CollectionKind::{Hash, List, Set, Stream};
use netdb_core::object::Score;
use netdb_node::request::{Reply, Request, RequestError, Side, Stretch};
use netdb_resp::ARG_OVERHEAD_BYTES;
use netdb_runtime::is_system_key;
use netdb_server::failure::Failure;
use netdb_server::spec::args::sort_values;
use netdb_server::spec::{Arg, Args, Context, Keys, Pace, Spec, Worker};

use super::copy::store_result;
use crate::elements::arguments::{LIMIT, ORDER, loose_double};
use crate::elements::ordered::{Excerpt, sort_aside};
use crate::elements::{Collection, all, content, values_of};
use crate::options::OptionReader;
use crate::report::array_of;
use crate::rows::{ADD, CommandResult, DESTINATION, KEY, OVERWRITE, READ, READ_VALUE, flags};
use crate::strings::values::value_or_null;

const BASE: Spec = Spec::family("generic").keys(Keys::FIRST);

const BY: Arg = Arg::option("by-pattern", "pattern", "BY");
const GET: Arg = Arg::option("get-pattern", "pattern", "GET").multiple();
const ALPHA: Arg = Arg::word("sorting", "ALPHA").optional();
const STORE: Arg = DESTINATION.token("STORE").optional();

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("sort", ADD)
        .several_reads_if(|_| true)
        .and(flags!(SORTS))
        .args(&[KEY, BY, LIMIT, GET, ORDER, ALPHA, STORE])
        .summary("Orders the elements of a key, and returns them or stores them as a list.")
        .keys(Keys::FIRST_AND_STORED)
        .access(&[READ_VALUE, OVERWRITE])
        .atomic_if(|args| sort_values(args.all(), "store").next().is_some())
        .run(|context, args| sort(context, args, true)),
    BASE.command("sort_ro", READ)
        .and(flags!(SORTS))
        .args(&[KEY, BY, LIMIT, GET, ORDER, ALPHA])
        .since("7.0.0")
        .summary("Orders the elements of a key, and returns them.")
        .run(|context, args| sort(context, args, false)),
];

/// The options of `SORT`.
#[derive(Default)]
struct SortOptions {
    by: Option<Bytes>,
    /// Whether a pattern of `BY` had no `*`: then the elements stay in the order that they have.
    keeps_order: bool,
    gets: Vec<Bytes>,
    skip: usize,
    count: Option<usize>,
    descends: bool,
    is_alpha: bool,
    store: Option<Bytes>,
}

/// What an element is ordered by. A missing text comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortWeight {
    Number(Score),
    Text(Option<Bytes>),
}

impl SortOptions {
    fn parse(args: &mut Args, may_store: bool) -> Result<Self, Failure> {
        let (mut found, mut options) = (Self::default(), OptionReader::of(args, 2));
        while options.next() {
            match options.name() {
                b"asc" => found.descends = false,
                b"desc" => found.descends = true,
                b"alpha" => found.is_alpha = true,
                b"limit" if options.left() >= 2 => {
                    found.skip = usize::try_from(options.integer()?).unwrap_or(0);
                    found.count = usize::try_from(options.integer()?).ok();
                }
                b"store" if may_store => found.store = Some(options.take()?),
                b"by" => found.keeps_order |= !found.by.insert(options.take()?).contains(&b'*'),
                b"get" => found.gets.push(options.take()?),
                _ => return Err(Failure::SYNTAX),
            }
        }
        if found.gets.is_empty() {
            found.gets.push(Bytes::from_static(b"#"));
        }
        Ok(found)
    }

    /// The elements of a key within the limit, in their new order.
    async fn elements(&self, worker: &Worker, key: Bytes) -> Result<Vec<Bytes>, Failure> {
        let describe = Request::Describe { key: key.clone() };
        let Reply::Held(Some(held)) = worker.run_part(describe).await? else {
            return Ok(Vec::new());
        };
        let kind = held.kind.filter(|kind| !matches!(kind, Hash | Stream));
        let kind = kind.ok_or(RequestError::WrongType)?;
        let (source, count) = (Collection { key, kind }, self.count.unwrap_or(usize::MAX));
        let content = |element| content(kind, element);
        if self.keeps_order && kind != Set {
            let excerpt = Excerpt {
                stretch: Stretch::ALL,
                from: if self.descends {
                    Side::Last
                } else {
                    Side::First
                },
                skip: self.skip as u64,
                count: count as u64,
            };
            let found = source.excerpt(worker, excerpt).await?;
            return Ok(found.into_iter().map(content).collect());
        }
        let (mut weighed, mut pace) = (Vec::new(), Pace::begin());
        for element in all(worker, source).await?.into_iter().map(content) {
            pace.step_of(weighed.len()).await;
            weighed.push((self.weight(worker, &element).await?, element));
        }
        sort_aside(&mut weighed, Ord::cmp);
        if self.descends {
            weighed.reverse();
        }
        let within = weighed.into_iter().skip(self.skip).take(count);
        Ok(within.map(|(_, element)| element).collect())
    }

    async fn weight(&self, worker: &Worker, element: &Bytes) -> Result<SortWeight, Failure> {
        let text = match &self.by {
            // A set has no order to keep, so all members get the same weight, and sort by name.
            _ if self.keeps_order => None,
            Some(pattern) => look_up(worker, pattern, element).await?,
            None => Some(element.clone()),
        };
        if self.is_alpha {
            // Without `BY` the weight is the element itself, whose memory is already counted.
            if let (Some(text), Some(_)) = (&text, &self.by) {
                worker.memory().take(text.len())?;
                worker.memory().ready().await?;
            }
            return Ok(SortWeight::Text(text));
        }
        let number = loose_double(&text.unwrap_or_default()).and_then(Score::new);
        let wrong = Failure::new("ERR One or more scores can't be converted into double");
        number.map(SortWeight::Number).ok_or(wrong)
    }
}

/// What a pattern names for an element: `#` the element, `a*b` a value, `a*b->f` a field of a hash.
async fn look_up(
    worker: &Worker,
    pattern: &[u8],
    element: &Bytes,
) -> Result<Option<Bytes>, Failure> {
    let mut parts = pattern.splitn(2, |byte| *byte == b'*');
    let (Some(before), Some(after)) = (parts.next(), parts.next()) else {
        return Ok((pattern == b"#").then(|| element.clone()));
    };
    let arrow = after.windows(3).position(|text| text.starts_with(b"->"));
    let (after, field) = after.split_at(arrow.unwrap_or(after.len()));
    let key = Bytes::from([before, element, after].concat());
    // The key is built from a pattern, so the check of the command's keys has not seen it.
    if is_system_key(&key) {
        return Ok(None);
    }
    let request = match field.strip_prefix(b"->") {
        Some(field) => Collection { key, kind: Hash }.values(vec![Bytes::copy_from_slice(field)]),
        None => Request::Get { key },
    };
    match worker.begin_part(request).wait().await {
        Reply::Failed(RequestError::WrongType) => Ok(None),
        Reply::Failed(error) => Err(error.into()),
        Reply::Value(value) => Ok(value),
        reply => Ok(values_of(reply).pop().flatten()),
    }
}

fn sort(context: &mut Context<'_>, args: &mut Args, may_store: bool) -> CommandResult {
    let options = SortOptions::parse(args, may_store)?;
    let key = args.take(1);
    context.begin(|worker| async move {
        let elements = options.elements(&worker, key).await?;
        let (mut found, mut pace) = (Vec::new(), Pace::begin());
        // The reply replaces the elements in memory, so the count grows only once the reply is
        // larger than they were.
        let (gathered, mut bytes) = (worker.memory().bytes(), 0);
        for element in elements {
            for pattern in &options.gets {
                pace.step_of(found.len()).await;
                let value = look_up(&worker, pattern, &element).await?;
                bytes += value.as_ref().map_or(0, Bytes::len) + ARG_OVERHEAD_BYTES;
                if bytes > gathered {
                    worker.memory().resize(bytes)?;
                    worker.memory().ready().await?;
                }
                found.push(value);
            }
        }
        let found = found.into_iter();
        let Some(key) = options.store else {
            return Ok(array_of(found, value_or_null));
        };
        let items = found.map(|value| (Bytes::new(), value.unwrap_or_default()));
        let target = Collection { key, kind: List };
        store_result(&worker, target, items.collect(), "sortstore").await
    })
}
