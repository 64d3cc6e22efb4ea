//! Taking the members with the lowest or highest scores. The primary decides who gets them.

use netdb_core::object::CollectionKind::SortedSet;
use netdb_node::request::Side;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Keys, Spec};

use super::members::{self, sorted_set};
use crate::elements::ElementForm;
use crate::elements::arguments::TIMEOUT;
use crate::elements::pops::{FirstPop, keys_and_timeout, pop_count, pop_pipelining};
use crate::rows::{
    COUNT, COUNT_OPTION, CommandResult, KEY, NUMKEYS, TAKE, WRITE, WRITE_BLOCKING,
    WRITE_BLOCKING_FAST, WRITE_FAST,
};

const BASE: Spec = members::BASE.since("5.0.0").access(&[TAKE]);

const BLOCKING_POP: Spec = BASE
    .args(&[KEY.multiple(), TIMEOUT])
    .keys(Keys::ALL_BUT_LAST)
    .blocks(|args| keys_and_timeout(args, SortedSet));

const SIDE: Arg = Arg::choice("where", &["MIN", "MAX"]);

const POP: Spec = BASE.args(&[KEY, COUNT]).pipelined(pop_pipelining);

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("bzmpop", WRITE_BLOCKING)
        .args(&[TIMEOUT, NUMKEYS, KEY.multiple(), SIDE, COUNT_OPTION])
        .since("7.0.0")
        .summary("Takes members from the first sorted set that has any, and waits if none has.")
        .keys(Keys::COUNTED_BY_SECOND)
        .blocks(|args| Ok(FirstPop::waiting(args, SortedSet)?.among))
        .run(|context, args| FirstPop::waiting(args, SortedSet)?.attempt(context)),
    BLOCKING_POP
        .command("bzpopmax", WRITE_BLOCKING_FAST)
        .summary("Takes the highest member of the first sorted set that has any, or waits.")
        .run(|context, args| FirstPop::of_one(args, SortedSet, Side::Last)?.attempt(context)),
    BLOCKING_POP
        .command("bzpopmin", WRITE_BLOCKING_FAST)
        .summary("Takes the lowest member of the first sorted set that has any, or waits.")
        .run(|context, args| FirstPop::of_one(args, SortedSet, Side::First)?.attempt(context)),
    BASE.command("zmpop", WRITE)
        .args(&[NUMKEYS, KEY.multiple(), SIDE, COUNT_OPTION])
        .since("7.0.0")
        .summary("Takes members from an end of the first sorted set that has any.")
        .keys(Keys::COUNTED)
        .run(|context, args| FirstPop::counted(args, 1, SortedSet)?.attempt(context)),
    POP.command("zpopmax", WRITE_FAST)
        .summary("Takes the members of a sorted set that have the highest scores.")
        .run(|context, args| pop(context, args, Side::Last)),
    POP.command("zpopmin", WRITE_FAST)
        .summary("Takes the members of a sorted set that have the lowest scores.")
        .run(|context, args| pop(context, args, Side::First)),
];

fn pop(context: &mut Context<'_>, args: &mut Args, side: Side) -> CommandResult {
    if args.len() > 3 {
        return Err(Failure::SYNTAX);
    }
    let (count, form) = match pop_count(args)? {
        Some(count) => (count, ElementForm::of(true, context.session.protocol)),
        None => (1, ElementForm::Alternating),
    };
    let set = sorted_set(args.take(1));
    context.begin(
        |worker| async move { Ok(form.show(SortedSet, set.pop(&worker, side, count).await?)) },
    )
}
