//! Union, intersection and difference of sets.
//!
//! Each set is read by itself and page by page, so sets of any size can be compared. For an
//! intersection or difference one set is read, and the others are asked only for its members.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Keys, Pace, Spec, Worker};

use super::members::{self, set, shown, size, written};
use crate::elements::arguments::{all_if_zero, at_least, positive};
use crate::generic::copy::store_result;
use crate::options::OptionReader;
use crate::refusal::bail;
use crate::rows::{ADD, CommandResult, DESTINATION, KEY, NUMKEYS, OVERWRITE, READ, READ_VALUE};
use crate::sorted_sets::algebra::{Combination, Operation};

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

fn read(context: &mut Context<'_>, args: &mut Args, operation: Operation) -> CommandResult {
    let keys = args.take_from(1);
    context.begin(|worker| async move { Ok(shown(combined(&worker, operation, keys).await?)) })
}

/// Runs an operation and stores its result, which replaces whatever the destination holds.
fn store(
    context: &mut Context<'_>,
    args: &mut Args,
    operation: Operation,
    event: &'static str,
) -> CommandResult {
    let (keys, to) = (args.take_from(2), args.take(1));
    context.begin(|worker| async move {
        let members = combined(&worker, operation, keys).await?;
        store_result(&worker, set(to), written(members), event).await
    })
}

fn sintercard(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let numkeys = positive(args, 1, "ERR numkeys should be greater than 0")?;
    let end = numkeys.saturating_add(2);
    if end > args.len() {
        bail!("ERR Number of keys can't be greater than number of args");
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
    let keys = args.take_from(2);
    context.begin(|worker| async move {
        let sets = combination(&worker, Operation::Intersection, keys).await?;
        Ok(Value::number(sets.count(limit).await?))
    })
}

/// The result of an operation on sets, each member once.
async fn combined(
    worker: &Worker,
    operation: Operation,
    keys: Vec<Bytes>,
) -> Result<Vec<Bytes>, Failure> {
    let (mut found, mut united) = (Vec::new(), BTreeSet::new());
    let visit = |member: Bytes, _| {
        let bytes = member.len();
        if operation != Operation::Union {
            found.push(member);
        } else if !united.insert(member) {
            return Ok(true);
        }
        worker.memory().take(bytes).map(|()| true)
    };
    combination(worker, operation, keys)
        .await?
        .walk(visit)
        .await?;
    found.extend(united);
    Ok(found)
}

/// For an intersection the smallest set is read. An intersection or a difference fails if any key
/// holds another type, whatever the other keys hold.
async fn combination(
    worker: &Worker,
    operation: Operation,
    keys: Vec<Bytes>,
) -> Result<Combination<'_>, Failure> {
    let (mut sized, mut pace) = (Vec::new(), Pace::begin());
    for key in keys {
        pace.step().await;
        sized.push(match operation {
            // A union reads every set, so it need not ask for sizes.
            Operation::Union => (u64::MAX, key),
            _ => (size(worker, &set(key.clone())).await?, key),
        });
    }
    if operation == Operation::Intersection {
        sized.sort();
        sized.dedup();
    }
    let operands = sized.into_iter().map(|(size, key)| (set(key), size));
    Ok(Combination::new(worker, operation, operands))
}
