//! Items anywhere in a list, by their index or by their content.

use bytes::Bytes;
use netdb_core::object::CollectionKind::List;
use netdb_node::request::{CollectionRead, OrderedWrite, PASSED_AT_ONCE, Reply, Side, Stretch};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Context, Pipelining, Spec, Worker};

use super::ends::{BASE, ITEM, list};
use crate::elements::arguments::{STOP, all_if_zero, at_least, side_among};
use crate::elements::ordered::{Excerpt, result_of};
use crate::elements::{Collection, PAGE_ELEMENTS, count, elements_of, signed};
use crate::options::OptionReader;
use crate::refusal::bail;
use crate::rows::{
    ADD, COUNT_OPTION, CommandResult, INSERT, INSPECT, KEY, READ, READ_FAST, REMOVE,
    REQUIRED_COUNT, START, UPDATE, WRITE,
};

const INDEX: Arg = Arg::new("index", "integer");

const NO_SUCH_KEY: &str = "ERR no such key";

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("lindex", READ)
        .args(&[KEY, INDEX])
        .summary("Returns the item at an index of a list.")
        .run_in_batch(lindex),
    BASE.command("linsert", ADD)
        .args(&[
            KEY,
            Arg::choice("where", &["BEFORE", "AFTER"]),
            Arg::new("pivot", "string"),
            ITEM,
        ])
        .since("2.2.0")
        .summary("Adds an item to a list beside the first one that equals the pivot.")
        .access(&[INSERT])
        .atomic()
        .pipelined(|_| Pipelining::Long)
        .run(linsert),
    BASE.command("llen", READ_FAST)
        .args(&[KEY])
        .summary("Returns the number of items in a list.")
        .access(&[INSPECT])
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| count(context, args, List)),
    BASE.command("lpos", READ)
        .args(&[
            KEY,
            ITEM,
            Arg::option("rank", "integer", "RANK"),
            COUNT_OPTION,
            Arg::option("len", "integer", "MAXLEN"),
        ])
        .since("6.0.6")
        .summary("Returns the indexes at which a list has an item.")
        .run(lpos),
    BASE.command("lrange", READ)
        .args(&[KEY, START, STOP])
        .summary("Returns the items of a list from one index to another.")
        .run(lrange),
    BASE.command("lrem", WRITE)
        .args(&[KEY, REQUIRED_COUNT, ITEM])
        .summary("Removes items of a list that equal the given one.")
        .access(&[REMOVE])
        .atomic()
        .pipelined(|args| match args.integer(2) {
            Ok(1 | -1) => Pipelining::Long,
            _ => Pipelining::Last,
        })
        .run(lrem),
    BASE.command("lset", ADD)
        .args(&[KEY, INDEX, ITEM])
        .summary("Replaces the item at an index of a list.")
        .access(&[UPDATE])
        .pipelined(|args| match args.integer(2) {
            Ok(_) => Pipelining::Short,
            Err(_) => Pipelining::Waits,
        })
        .run_in_batch(lset),
    BASE.command("ltrim", WRITE)
        .args(&[KEY, START, STOP])
        .summary("Keeps only the items of a list from one index to another.")
        .access(&[REMOVE])
        .atomic()
        .run(ltrim),
];

/// The reply to an index that is no number. Redis looks at the key first.
fn bad_index(context: &Context<'_>, list: Collection, if_missing: Value) -> CommandResult {
    context.begin(|worker| async move {
        match list.length(&worker).await? {
            0 => Ok(if_missing),
            _ => Err(Failure::NOT_AN_INTEGER),
        }
    })
}

/// The end at which a search begins, by the sign of a number, and the number without its sign.
fn directed(number: i64) -> (Side, u64) {
    let from = if number < 0 { Side::Last } else { Side::First };
    (from, number.unsigned_abs())
}

fn lindex(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let list = list(args.take(1));
    let Ok(index) = args.integer(2) else {
        return bad_index(context.release(), list, Value::Null);
    };
    let read = list.read(Excerpt::of(Stretch::Ranks(index, index)).read());
    context.shaped(read, |reply| {
        let found = elements_of(reply).0.pop();
        found.map_or(Value::Null, |(_, item)| Value::Bulk(item))
    })
}

fn lrange(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let excerpt = Excerpt::of(Stretch::Ranks(args.integer(2)?, args.integer(3)?));
    let list = list(args.take(1));
    context.begin(|worker| async move {
        let found = list.excerpt(&worker, excerpt).await?;
        Ok(Value::bulks(found.into_iter().map(|(_, item)| item)))
    })
}

fn lset(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let (list, item) = (list(args.take(1)), args.take(3));
    let Ok(index) = args.integer(2) else {
        return bad_index(context.release(), list, Value::error(NO_SUCH_KEY));
    };
    context.shaped(list.change(OrderedWrite::SetAt { index, item }), |reply| {
        let result = result_of(reply);
        match (result.length, result.changed) {
            (0, _) => Value::error(NO_SUCH_KEY),
            (_, 0) => Value::error("ERR index out of range"),
            _ => Value::ok(),
        }
    })
}

fn linsert(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let insert = OrderedWrite::Insert {
        side: side_among(args, 2, ["before", "after"])?,
        pivot: Box::new(args.take(3)),
        item: args.take(4),
        skip: 0,
    };
    let list = list(args.take(1));
    context.begin(|worker| async move {
        let result = list.write_and_tell(&worker, insert, "linsert").await?;
        Ok(match (result.length, result.count) {
            (1.., 0) => Value::Integer(-1),
            (length, _) => Value::number(length),
        })
    })
}

fn lrem(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (from, count) = directed(args.integer(2)?);
    let remove = OrderedWrite::RemoveEqual {
        item: args.take(3),
        from,
        count: all_if_zero(count),
        skip: 0,
    };
    let list = list(args.take(1));
    context.begin(|worker| async move {
        let removed = list.write_and_tell(&worker, remove, "lrem").await?;
        Ok(Value::number(removed.count))
    })
}

fn ltrim(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let trim = OrderedWrite::Trim(args.integer(2)?, args.integer(3)?);
    let list = list(args.take(1));
    context.begin(|worker| async move {
        let result = list.run_write(&worker, trim).await?;
        // Redis publishes the event for every list that exists, even if it keeps all items.
        if result.length > 0 || result.count > 0 {
            list.tell_change(&worker, "ltrim", result.is_emptied);
        }
        Ok(Value::ok())
    })
}

/// What `LPOS` looks for.
struct ItemSearch {
    item: Bytes,
    from: Side,
    /// The number of the first match to return, from 1.
    rank: u64,
    /// The most matches to return; none for one without an array around it.
    count: Option<u64>,
    /// The most items to look at.
    reach: u64,
}

impl ItemSearch {
    fn parse(args: &mut Args) -> Result<Self, Failure> {
        let mut search = Self {
            item: args.take(2),
            from: Side::First,
            rank: 1,
            count: None,
            reach: u64::MAX,
        };
        let mut options = OptionReader::of(args, 3);
        while options.next() {
            match options.name() {
                b"rank" => {
                    (search.from, search.rank) = directed(signed(options.integer()?)?);
                    if search.rank == 0 {
                        bail!(
                            "ERR RANK can't be zero: use 1 to start from the first match, 2 from \
                             the second ... or use negative to start from the end of the list"
                        );
                    }
                }
                b"count" => {
                    let count = at_least(0, options.value()?, "ERR COUNT can't be negative")?;
                    search.count = Some(all_if_zero(count));
                }
                b"maxlen" => {
                    let reach = at_least(0, options.value()?, "ERR MAXLEN can't be negative")?;
                    search.reach = all_if_zero(reach);
                }
                _ => return Err(Failure::SYNTAX),
            }
        }
        Ok(search)
    }

    /// The indexes of the matches. The list is read page by page, and no further than needed.
    async fn indexes(&self, worker: &Worker, list: Collection) -> Result<Vec<Value>, Failure> {
        let length = list.length(worker).await?;
        let mut found = Vec::new();
        let (mut seen, mut matches, end) = (0, 0, length.min(self.reach));
        let mut passes_from = PAGE_ELEMENTS as u64;
        while seen < end {
            if seen > 0 {
                tokio::task::yield_now().await;
            }
            if seen >= passes_from {
                let (item, from, skip) = (self.item.clone(), self.from, seen);
                let pass = list.clone().read(CollectionRead::Pass { item, from, skip });
                match worker.read(pass).await? {
                    Reply::Number(reached) if reached > seen => seen = reached,
                    _ => passes_from = seen + PASSED_AT_ONCE,
                }
                continue;
            }
            worker.memory().ready().await?;
            let page = Excerpt {
                stretch: Stretch::ALL,
                from: self.from,
                skip: seen,
                count: (end - seen).min(PAGE_ELEMENTS as u64),
            };
            let (page, _) = elements_of(worker.read(list.clone().read(page.read())).await?);
            if page.is_empty() {
                break;
            }
            for (_, item) in page {
                let is_match = item == self.item;
                seen += 1;
                matches += u64::from(is_match);
                if !is_match || matches < self.rank {
                    continue;
                }
                worker.memory().take(0)?;
                found.push(Value::number(match self.from {
                    Side::First => seen - 1,
                    Side::Last => length.saturating_sub(seen),
                }));
                if found.len() as u64 == self.count.unwrap_or(1) {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }
}

fn lpos(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let search = ItemSearch::parse(args)?;
    let list = list(args.take(1));
    context.begin(|worker| async move {
        let mut indexes = search.indexes(&worker, list).await?;
        Ok(match search.count {
            Some(_) => Value::Array(indexes),
            None => indexes.pop().unwrap_or(Value::Null),
        })
    })
}
