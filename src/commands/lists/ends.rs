//! The ends of a list. Every owner takes pushes, which never conflict; the primary decides pops.

use bytes::Bytes;
use netdb_core::object::CollectionKind::List;
use netdb_node::request::{ELEMENTS_MAX, OrderedWrite, Side};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{
    Arg, Args, BatchContext, Context, Keys, LaneBy, Pipelining, PlainWrite, Spec,
};

use crate::elements::arguments::TIMEOUT;
use crate::elements::ordered::in_parts;
use crate::elements::pops::{FirstPop, keys_and_timeout, pop_count, pop_pipelining};
use crate::elements::{Collection, short_if_undivided, written_names};
use crate::report::array;
use crate::rows::{
    ADD_FAST, COUNT, COUNT_OPTION, CommandResult, INSERT, KEY, NUMKEYS, TAKE, WRITE,
    WRITE_BLOCKING, WRITE_FAST, flags,
};
use crate::strings::values::value_or_null;

/// The defaults of commands on lists.
pub(super) const BASE: Spec = Spec::family("list")
    .keys(Keys::FIRST)
    .and(flags!(WHOLE_ONLY));

pub(super) const ITEM: Arg = Arg::new("element", "string");
pub(super) const SIDES: &[&str] = &["LEFT", "RIGHT"];
const SIDE: Arg = Arg::choice("where", SIDES);

const PUSH: Spec = BASE
    .args(&[KEY, ITEM.multiple()])
    .access(&[INSERT])
    .pipelined(push_pipelining);
const PUSH_IF_EXISTS: Spec = PUSH
    .since("2.2.0")
    .pipelined(short_if_undivided)
    .atomic_if(|args| args.from(2).len() > ELEMENTS_MAX);
const POP: Spec = BASE.access(&[TAKE]);
const BLOCKING_POP: Spec = BASE
    .args(&[KEY.multiple(), TIMEOUT])
    .since("2.0.0")
    .keys(Keys::ALL_BUT_LAST)
    .blocks(|args| keys_and_timeout(args, List))
    .access(&[TAKE]);

const PLAIN_POP: Spec = POP
    .args(&[KEY, COUNT])
    .lane(LaneBy::PoppedKey(1))
    .pipelined(pop_pipelining);

pub(super) const COMMANDS: &[Spec] = &[
    POP.command("blmpop", WRITE_BLOCKING)
        .args(&[TIMEOUT, NUMKEYS, KEY.multiple(), SIDE, COUNT_OPTION])
        .since("7.0.0")
        .summary("Takes items from the first list that has any, and waits if none has.")
        .keys(Keys::COUNTED_BY_SECOND)
        .blocks(|args| Ok(FirstPop::waiting(args, List)?.among))
        .run(|context, args| FirstPop::waiting(args, List)?.attempt(context)),
    BLOCKING_POP
        .command("blpop", WRITE_BLOCKING)
        .summary("Takes the first item of the first list that has any, and waits if none has.")
        .run(|context, args| FirstPop::of_one(args, List, Side::First)?.attempt(context)),
    BLOCKING_POP
        .command("brpop", WRITE_BLOCKING)
        .summary("Takes the last item of the first list that has any, and waits if none has.")
        .run(|context, args| FirstPop::of_one(args, List, Side::Last)?.attempt(context)),
    POP.command("lmpop", WRITE)
        .lane(LaneBy::PoppedKey(2))
        .args(&[NUMKEYS, KEY.multiple(), SIDE, COUNT_OPTION])
        .since("7.0.0")
        .summary("Takes items from the first list that has any.")
        .keys(Keys::COUNTED)
        .run(|context, args| FirstPop::counted(args, 1, List)?.attempt(context)),
    PLAIN_POP
        .command("lpop", WRITE_FAST)
        .summary("Takes the first items of a list.")
        .run(|context, args| pop(context, args, Side::First, "lpop")),
    PUSH.command("lpush", ADD_FAST)
        .summary("Adds items before the first one of a list.")
        .run_in_batch(|context, args| push(context, args, Side::First, false)),
    PUSH_IF_EXISTS
        .command("lpushx", ADD_FAST)
        .summary("Adds items before the first one of a list, if the list exists.")
        .run_in_batch(|context, args| push(context, args, Side::First, true)),
    PLAIN_POP
        .command("rpop", WRITE_FAST)
        .summary("Takes the last items of a list.")
        .run(|context, args| pop(context, args, Side::Last, "rpop")),
    PUSH.command("rpush", ADD_FAST)
        .summary("Adds items behind the last one of a list.")
        .run_in_batch(|context, args| push(context, args, Side::Last, false)),
    PUSH_IF_EXISTS
        .command("rpushx", ADD_FAST)
        .summary("Adds items behind the last one of a list, if the list exists.")
        .run_in_batch(|context, args| push(context, args, Side::Last, true)),
];

/// The list of a key.
pub(super) fn list(key: Bytes) -> Collection {
    Collection { key, kind: List }
}

fn push_pipelining(args: &Args) -> Pipelining {
    match short_if_undivided(args) {
        Pipelining::Short => Pipelining::Plain(PlainWrite::Push),
        other => other,
    }
}

fn push(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    side: Side,
    if_exists: bool,
) -> CommandResult {
    let parts = written_names(args).into_iter();
    let parts = parts.map(move |items| OrderedWrite::Push {
        side,
        items,
        if_exists,
    });
    in_parts(context, list(args.take(1)), parts, |pushed| {
        Value::number(pushed.length)
    })
}

fn pop(context: &mut Context<'_>, args: &mut Args, side: Side, name: &str) -> CommandResult {
    if args.len() > 3 {
        return Err(Failure::arity(name));
    }
    let count = pop_count(args)?;
    let list = list(args.take(1));
    context.begin(|worker| async move {
        if count == Some(0) && list.length(&worker).await? > 0 {
            return Ok(array([]));
        }
        let taken = list.pop(&worker, side, count.unwrap_or(1)).await?;
        let mut items = taken.into_iter().map(|(_, item)| item);
        Ok(match count {
            None => value_or_null(items.next()),
            Some(_) if items.len() == 0 => Value::NULL_ARRAY,
            Some(_) => Value::bulks(items),
        })
    })
}
