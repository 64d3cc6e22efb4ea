//! Members of a set: add, find and remove them. A write to one member does not affect the others,
//! on whatever nodes it is made.

use bytes::Bytes;
use netdb_core::object::CollectionKind::Set;
use netdb_node::request::{CollectionRead, CollectionWrite, ELEMENTS_MAX, PutMode, Reply};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Args, BatchContext, Context, Keys, Pipelining, Spec, Worker};
use rand::RngExt;

use crate::elements::pops::{pop_count, pop_pipelining};
use crate::elements::scan_and_random::{SCAN, random, scan};
use crate::elements::{
    Collection, Elements, altered, count, counted, is_there, names_many, one, remove, several,
    sort_integers, values_of, whole, written_names,
};
use crate::report::set_of;
use crate::rows::{
    ADD_FAST, COUNT, CommandResult, DESTINATION, INSERT, INSPECT, KEY, MEMBER, READ, READ_FAST,
    REMOVE, SOURCE, TAKE, WRITE_FAST,
};
use crate::strings::values::value_or_null;

/// The defaults of commands on sets.
pub(super) const BASE: Spec = Spec::family("set").keys(Keys::FIRST);

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("sadd", ADD_FAST)
        .args(&[KEY, MEMBER.multiple()])
        .summary("Adds one or more members to a set. Creates the key if it doesn't exist.")
        .access(&[INSERT])
        .pipelined(|_| Pipelining::PLAIN)
        .run_in_batch(sadd),
    BASE.command("scard", READ_FAST)
        .args(&[KEY])
        .summary("Returns the number of members in a set.")
        .access(&[INSPECT])
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| count(context, args, Set)),
    BASE.command("sismember", READ_FAST)
        .args(&[KEY, MEMBER])
        .summary("Determines whether a member belongs to a set.")
        .access(&[INSPECT])
        .pipelined(|_| Pipelining::Coalesces)
        .run_in_batch(|context, args| one(context, args, Set, is_there)),
    BASE.command("smembers", READ)
        .args(&[KEY])
        .summary("Returns all members of a set.")
        .run(|context, args| {
            whole(context, args, Set, |members| {
                shown(members.into_iter().map(|(member, _)| member).collect())
            })
        }),
    BASE.command("smismember", READ_FAST)
        .several_reads_if(names_many)
        .args(&[KEY, MEMBER.multiple()])
        .since("6.2.0")
        .summary("Determines whether multiple members belong to a set.")
        .run_in_batch(|context, args| several(context, args, Set, is_there)),
    BASE.command("smove", WRITE_FAST)
        .args(&[SOURCE, DESTINATION, MEMBER])
        .summary("Moves a member from one set to another.")
        .keys(Keys::FIRST_TWO)
        .access(&[TAKE, INSERT])
        .atomic()
        .pipelined(|_| Pipelining::Long)
        .run(smove),
    BASE.command("spop", WRITE_FAST)
        .args(&[KEY, COUNT])
        .summary(
            "Returns one or more random members from a set after removing them. Deletes the set \
             if the last member was popped.",
        )
        .access(&[TAKE])
        .pipelined(pop_pipelining)
        .run_in_batch(spop),
    BASE.command("srandmember", READ)
        .args(&[KEY, COUNT])
        .summary("Returns one or multiple random members from a set.")
        .run_in_batch(|context, args| random(context, args, Set)),
    BASE.command("srem", WRITE_FAST)
        .args(&[KEY, MEMBER.multiple()])
        .summary(
            "Removes one or more members from a set. Deletes the set if the last member was \
             removed.",
        )
        .access(&[REMOVE])
        .pipelined(|_| Pipelining::PLAIN)
        .run_in_batch(|context, args| remove(context, args, Set)),
    BASE.command("sscan", READ)
        .args(SCAN)
        .since("2.8.0")
        .summary("Iterates over members of a set.")
        .run_in_batch(|context, args| scan(context, args, Set)),
];

/// Members as a reply. Those of a small set of integers are sorted, as in Redis.
pub(super) fn shown(mut members: Vec<Bytes>) -> Value {
    sort_integers(&mut members, |member| member);
    set_of(members, Value::Bulk)
}

/// Members as elements to write.
pub(super) fn written(members: Vec<Bytes>) -> Elements {
    let members = members.into_iter();
    members.map(|member| (member, Bytes::new())).collect()
}

fn sadd(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let parts = written_names(args).into_iter();
    let parts = parts.map(|members| CollectionWrite::Put {
        elements: written(members),
        only: PutMode::All,
    });
    counted(context, set(args.take(1)), parts)
}

/// Adds the member to the new set before it removes it from the old one: if it runs in steps, a
/// crash in between leaves it in both.
fn smove(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (from, to, member) = (set(args.take(1)), set(args.take(2)), args.take(3));
    context.begin(|worker| async move {
        if size(&worker, &from).await? == 0 {
            return Ok(Value::Integer(0));
        }
        // This fails if the other key holds another type; nothing has been written then.
        size(&worker, &to).await?;
        let there = worker
            .read(from.clone().values(vec![member.clone()]))
            .await?;
        let is_there = values_of(there).pop().flatten().is_some();
        if !is_there || from.key == to.key {
            return Ok(Value::number(is_there));
        }
        let put = to.clone().write(CollectionWrite::Put {
            elements: written(vec![member.clone()]),
            only: PutMode::All,
        });
        let added = altered(worker.run_part(put).await?);
        let elements = vec![member];
        let remove = from.clone().write(CollectionWrite::Remove { elements });
        let removed = altered(worker.run_part(remove).await?);
        if removed.count > 0 {
            from.tell_change(&worker, "srem", removed.is_emptied);
        }
        if added.count > 0 {
            to.tell_change(&worker, "sadd", false);
        }
        // If the count is 0, another client has removed the member meanwhile.
        Ok(Value::number(removed.count))
    })
}

fn spop(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    if args.len() > 3 {
        return Err(Failure::SYNTAX);
    }
    let Some(count) = pop_count(args)? else {
        let seed = rand::rng().random();
        let pop = set(args.take(1)).write(CollectionWrite::Pop { seed, count: 1 });
        return context.shaped(pop, |reply| value_or_null(altered(reply).taken.pop()));
    };
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let key = args.take(1);
    context
        .release()
        .begin(|worker| async move { Ok(set_of(taken(&worker, key, count).await?, Value::Bulk)) })
}

/// Removes `count` members, some at a time, or all, or as many as one reply can hold. Returns the
/// removed members, even if a later step failed.
async fn taken(worker: &Worker, key: Bytes, count: usize) -> Result<Vec<Bytes>, Failure> {
    let mut taken = Vec::new();
    loop {
        let seed = rand::rng().random();
        let pop = set(key.clone()).write(CollectionWrite::Pop {
            seed,
            count: count.saturating_sub(taken.len()).min(ELEMENTS_MAX),
        });
        let step = match worker.run(pop).await {
            Err(failure) if taken.is_empty() => return Err(failure),
            Err(_) => break,
            Ok(reply) => altered(reply),
        };
        let is_full = (step.taken.iter()).any(|member| worker.memory().take(member.len()).is_err());
        let is_last = step.taken.is_empty() || step.is_emptied;
        taken.extend(step.taken);
        if is_full || is_last || taken.len() >= count || worker.memory().ready().await.is_err() {
            break;
        }
        tokio::task::yield_now().await;
    }
    Ok(taken)
}

/// How many members a key has.
pub(super) async fn size(worker: &Worker, set: &Collection) -> Result<u64, Failure> {
    match set.ask(worker, CollectionRead::Count).await? {
        Reply::Number(size) => Ok(size),
        _ => Ok(0),
    }
}

/// The set of a key.
pub(super) fn set(key: Bytes) -> Collection {
    Collection { key, kind: Set }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shows(members: &[&'static str], expected: &[&'static str]) {
        let members = members
            .iter()
            .map(|member| Bytes::from_static(member.as_bytes()));
        let expected = expected.iter().copied().map(Value::bulk);
        assert_eq!(shown(members.collect()), Value::Set(expected.collect()));
    }

    #[test]
    fn sets_of_integers_ascend() {
        shows(&["10", "-2", "9"], &["-2", "9", "10"]);
        shows(&["10", "9", "08"], &["10", "9", "08"]);
        shows(&[], &[]);
    }
}
