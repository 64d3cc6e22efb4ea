//! Union, intersection and difference of sets.
//!
//! Each set is read by itself and page by page, so sets of any size can be compared. For an
//! intersection or difference one set is read, and the others are asked only for its members. Except
//! in a turn, a concurrent write may be seen in one set and not in another.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_node::request::CollectionRead;
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Keys, Outcome, Pace, Spec, Worker};

use super::members::{self, set, shown, size, written};
use crate::elements::arguments::{all_if_zero, at_least};
use crate::elements::{Pages, divided_names, values_of};
use crate::generic::copy::store_result;
use crate::options::OptionReader;
use crate::rows::{ADD, DESTINATION, KEY, NUMKEYS, OVERWRITE, READ, READ_VALUE};

const KEYS: &[Arg] = &[KEY.multiple()];

/// The defaults of commands on several sets.
const BASE: Spec = members::BASE.keys(Keys::ALL);

const STORING: Spec = BASE
    .args(&[DESTINATION, KEY.multiple()])
    .access(&[OVERWRITE, READ_VALUE])
    .atomic();

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("sdiff", READ)
        .args(KEYS)
        .summary("Returns the difference of multiple sets.")
        .run(|context, args| read(context, args, Operation::Difference)),
    STORING
        .command("sdiffstore", ADD)
        .summary("Stores the difference of multiple sets in a key.")
        .run(|context, args| store(context, args, Operation::Difference, "sdiffstore")),
    BASE.command("sinter", READ)
        .args(KEYS)
        .summary("Returns the intersect of multiple sets.")
        .run(|context, args| read(context, args, Operation::Intersection)),
    BASE.command("sintercard", READ)
        .args(&[
            NUMKEYS,
            KEY.multiple(),
            Arg::option("limit", "integer", "LIMIT"),
        ])
        .since("7.0.0")
        .summary("Returns the number of members of the intersect of multiple sets.")
        .keys(Keys::COUNTED)
        .run(sintercard),
    STORING
        .command("sinterstore", ADD)
        .summary("Stores the intersect of multiple sets in a key.")
        .run(|context, args| store(context, args, Operation::Intersection, "sinterstore")),
    BASE.command("sunion", READ)
        .args(KEYS)
        .summary("Returns the union of multiple sets.")
        .run(|context, args| read(context, args, Operation::Union)),
    STORING
        .command("sunionstore", ADD)
        .summary("Stores the union of multiple sets in a key.")
        .run(|context, args| store(context, args, Operation::Union, "sunionstore")),
];

/// The operation on several sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Union,
    Intersection,
    /// The first set without the members of the others.
    Difference,
}

fn read(
    context: &mut Context<'_>,
    args: &mut Args,
    operation: Operation,
) -> Result<Outcome, Failure> {
    let (worker, keys) = (context.worker(), args.take_from(1));
    Ok(Outcome::begin(async move {
        Ok(shown(combined(&worker, operation, keys).await?))
    }))
}

/// The result replaces whatever the key holds.
fn store(
    context: &mut Context<'_>,
    args: &mut Args,
    operation: Operation,
    event: &'static str,
) -> Result<Outcome, Failure> {
    let (worker, keys, to) = (context.worker(), args.take_from(2), args.take(1));
    Ok(Outcome::begin(async move {
        let members = combined(&worker, operation, keys).await?;
        store_result(&worker, set(to), written(members), event).await
    }))
}

fn sintercard(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let numkeys = at_least(1, args.bytes(1), "ERR numkeys should be greater than 0")?;
    let end = usize::try_from(numkeys).unwrap_or(usize::MAX);
    let end = end.saturating_add(2);
    if end > args.len() {
        return Err(Failure::new(
            "ERR Number of keys can't be greater than number of args",
        ));
    }
    let mut limit = u64::MAX;
    let mut options = OptionReader::of(args, end);
    while options.next() {
        if !options.is("limit") {
            return Err(Failure::SYNTAX);
        }
        let given = at_least(0, options.value()?, "ERR LIMIT can't be negative")?;
        limit = all_if_zero(given);
    }
    args.take_from(end);
    let (worker, keys) = (context.worker(), args.take_from(2));
    Ok(Outcome::begin(async move {
        let mut count = 0_u64;
        let kept = FilteredMembers::of(&worker, Operation::Intersection, keys).await?;
        let Some(mut kept) = kept else {
            return Ok(Value::number(count));
        };
        while let Some(members) = kept.next().await? {
            count = count.saturating_add(members.len() as u64);
            if count >= limit {
                return Ok(Value::number(limit));
            }
        }
        Ok(Value::number(count))
    }))
}

/// The result of an operation on sets, each member once.
async fn combined(
    worker: &Worker,
    operation: Operation,
    keys: Vec<Bytes>,
) -> Result<Vec<Bytes>, Failure> {
    if operation == Operation::Union {
        return union(worker, keys).await;
    }
    let Some(mut kept) = FilteredMembers::of(worker, operation, keys).await? else {
        return Ok(Vec::new());
    };
    let mut found = Vec::new();
    while let Some(members) = kept.next().await? {
        for member in &members {
            worker.memory().take(member.len())?;
        }
        found.extend(members);
    }
    Ok(found)
}

async fn union(worker: &Worker, keys: Vec<Bytes>) -> Result<Vec<Bytes>, Failure> {
    let (mut found, mut pace) = (BTreeSet::new(), Pace::begin());
    for key in keys {
        let mut pages = Pages::of(worker, set(key));
        while let Some(page) = pages.next().await? {
            pace.step().await;
            for (member, _) in page {
                if !found.contains(&member) {
                    worker.memory().take(member.len())?;
                    found.insert(member);
                }
            }
        }
    }
    Ok(found.into_iter().collect())
}

/// The members of a set that are in all other sets, or in none of them, some at a time.
struct FilteredMembers<'a> {
    worker: &'a Worker,
    pages: Pages<'a>,
    others: Vec<Bytes>,
    /// Whether to keep members that are in all other sets, or in none.
    in_all: bool,
    pace: Pace,
}

impl<'a> FilteredMembers<'a> {
    /// Chooses the set to read, and the sets to ask for its members; none if the result is empty.
    /// For an intersection the smallest set is read. Fails if any key holds another type, whatever
    /// the other keys hold.
    async fn of(
        worker: &'a Worker,
        operation: Operation,
        keys: Vec<Bytes>,
    ) -> Result<Option<Self>, Failure> {
        let (mut sized, mut pace) = (Vec::with_capacity(keys.len()), Pace::begin());
        for key in keys {
            pace.step().await;
            sized.push((size(worker, key.clone()).await?, key));
        }
        let in_all = operation == Operation::Intersection;
        if in_all {
            sized.sort();
            sized.dedup();
        }
        let mut sized = sized.into_iter();
        let Some((1.., base)) = sized.next() else {
            return Ok(None);
        };
        Ok(Some(Self {
            worker,
            pages: Pages::of(worker, set(base)),
            others: sized.map(|(_, key)| key).collect(),
            in_all,
            pace: Pace::begin(),
        }))
    }

    /// The members to keep from the next page; none if there are no more pages.
    async fn next(&mut self) -> Result<Option<Vec<Bytes>>, Failure> {
        let Some(page) = self.pages.next().await? else {
            return Ok(None);
        };
        let mut members: Vec<Bytes> = page.into_iter().map(|(member, _)| member).collect();
        for other in &self.others {
            let mut kept = Vec::with_capacity(members.len());
            for elements in divided_names(members) {
                self.pace.step().await;
                let ask = CollectionRead::Values {
                    elements: elements.clone(),
                };
                let reply = self.worker.read(set(other.clone()).read(ask)).await?;
                let asked = elements.into_iter().zip(values_of(reply));
                let asked = asked.filter(|(_, found)| found.is_some() == self.in_all);
                kept.extend(asked.map(|(member, _)| member));
            }
            members = kept;
        }
        Ok(Some(members))
    }
}
