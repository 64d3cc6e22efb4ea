//! Moving an item from an end of one list to an end of another.

use netdb_core::object::CollectionKind::List;
use netdb_node::request::{OrderedWrite, Side, Stretch};
use netdb_resp::Value;
use netdb_runtime::ItemDelivery;
use netdb_server::data_types::{pop_event, push_event};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Blocking, Context, Keys, LaneBy, Pipelining, Spec};

use super::ends::{self, SIDES, list};
use crate::elements::arguments::{TIMEOUT, side};
use crate::elements::ordered::Excerpt;
use crate::elements::pops::keys_and_timeout;
use crate::rows::{ADD, ADD_BLOCKING, CommandResult, DESTINATION, INSERT, SOURCE, TAKE};

const BASE: Spec = ends::BASE
    .keys(Keys::FIRST_TWO)
    .access(&[TAKE, INSERT])
    .atomic();

const FROM: Arg = Arg::choice("wherefrom", SIDES);
const TO: Arg = Arg::choice("whereto", SIDES);

const BLOCKING_MOVE: Spec = BASE.blocks(blocking).run(|context, args| {
    blocking(args)?;
    lmove(context, args)
});

const MOVE: Spec = BASE
    .lane(LaneBy::FirstArgument)
    .pipelined(|_| Pipelining::Long)
    .run(lmove);

pub(super) const COMMANDS: &[Spec] = &[
    BLOCKING_MOVE
        .command("blmove", ADD_BLOCKING)
        .args(&[SOURCE, DESTINATION, FROM, TO, TIMEOUT])
        .since("6.2.0")
        .summary("Moves an item from an end of a list to an end of another, and waits for one."),
    BLOCKING_MOVE
        .command("brpoplpush", ADD_BLOCKING)
        .args(&[SOURCE, DESTINATION, TIMEOUT])
        .since("2.2.0")
        .summary("Moves the last item of a list to the front of another, and waits for one."),
    MOVE.command("lmove", ADD)
        .args(&[SOURCE, DESTINATION, FROM, TO])
        .since("6.2.0")
        .summary("Moves an item from an end of a list to an end of another."),
    MOVE.command("rpoplpush", ADD)
        .args(&[SOURCE, DESTINATION])
        .since("1.2.0")
        .summary("Moves the last item of a list to the front of another."),
];

/// The end of the source and the end of the destination. `RPOPLPUSH` and `BRPOPLPUSH` have fixed
/// ends.
fn sides(args: &Args) -> Result<(Side, Side), Failure> {
    match args.len() {
        ..5 => Ok((Side::Last, Side::First)),
        _ => Ok((side(args, 3, List)?, side(args, 4, List)?)),
    }
}

fn blocking(args: &Args) -> Result<Blocking, Failure> {
    sides(args)?;
    let mut source = keys_and_timeout(args, List)?;
    source.keys.truncate(1);
    Ok(source)
}

/// Checks the type of the target, takes an item and pushes it. Returns the item, if there was one.
fn lmove(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (from, to) = sides(args)?;
    let (source, target) = (list(args.take(1)), list(args.take(2)));
    context.begin(|worker| async move {
        let length = match target.length(&worker).await {
            // Without an item it does not matter what the target holds.
            Err(_) if source.length(&worker).await? == 0 => return Ok(Value::Null),
            length => length?,
        };
        // The only item of a list stays in its place, because an empty list would lose its expiry.
        let stays = length == 1 && source.key == target.key;
        let (mut elements, is_emptied, claims) = if stays {
            let first = Excerpt::of(Stretch::Ranks(0, 0));
            (source.excerpt(&worker, first).await?, false, Vec::new())
        } else {
            let popped = source.take(&worker, from, 1).await?;
            (popped.elements, popped.is_emptied, popped.deliveries)
        };
        let Some((_, item)) = elements.pop() else {
            return Ok(Value::Null);
        };
        let push = |side| OrderedWrite::Push {
            side,
            items: vec![item.clone()],
            if_exists: false,
        };
        if !stays && let Err(failure) = target.run_write(&worker, push(to)).await {
            // The target may refuse for other reasons than its type, such as the length of its key.
            // A claimed item returns to the source by itself; any other is pushed back here.
            if claims.is_empty() {
                source.run_write(&worker, push(from)).await?;
            }
            return Err(failure);
        }
        ItemDelivery::done(claims);
        target.tell_change(&worker, push_event(to), false);
        source.tell_change(&worker, pop_event(List, from), is_emptied);
        Ok(Value::Bulk(item))
    })
}
