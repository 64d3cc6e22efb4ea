//! Which nodes own which partitions, and how members leave and are removed.

use netdb_node::LeaveError;
use netdb_resp::Value;
use netdb_runtime::{HandoffWait, OwnerView, OwnersView, PlacementView, RebalanceView, SeatView};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};

use crate::rows::{ADMIN, REVEALING, flags};

pub(super) const BASE: Spec = Spec::SUBCOMMAND.since("0.1.0");

pub(super) const PLACEMENT: Spec = BASE
    .command("placement", REVEALING)
    .like(&["info"])
    .summary(
        "Returns the members with their zones, weights, phases and numbers of partitions, and the \
         fingerprints of the roster and of the placement.",
    )
    .run(|context, _| Ok(placement_fields(&context.node.operator().placement()).into()));

pub(super) const OWNERS: Spec = BASE
    .command("owners", REVEALING)
    .like(&["info"])
    .args(&[Arg::new("key", "string")])
    .summary("Returns the partition of a key and the members that hold it, the primary first.")
    .run(owners);

pub(super) const REBALANCE: Spec = BASE
    .command("rebalance", REVEALING)
    .like(&["info"])
    .summary(
        "Returns how far this node and the cluster are with what the last change of members moves.",
    )
    .run(|context, _| Ok(rebalance_fields(&context.node.operator().rebalance()).into()));

pub(super) const LEAVE: Spec = BASE
    .command("leave", ADMIN)
    .like(&["shutdown"])
    .and(flags!(REPAIRS))
    .args(&[
        Arg::word("force", "FORCE").optional(),
        Arg::word("cancel", "CANCEL").optional(),
    ])
    .summary(
        "Begins to leave the cluster for good, handing off what this node holds; with FORCE at \
         once. CANCEL takes that back.",
    )
    .run(leave);

pub(super) const REMOVE: Spec = BASE
    .command("remove", ADMIN)
    .like(&["shutdown"])
    .and(flags!(REPAIRS))
    .args(&[
        Arg::new("name", "string"),
        Arg::word("loss", "ACCEPTLOSS").optional(),
    ])
    .summary(
        "Removes a dead member for good: what it held is made again on others. The only one that \
         owns data only with ACCEPTLOSS.",
    )
    .run(remove);

pub(super) fn placement_fields(view: &PlacementView) -> Value {
    let members = view.members.iter().map(seat);
    Value::map([
        ("roster_version", Value::number(view.roster_version)),
        ("roster_fingerprint", hash(view.roster_fingerprint)),
        ("fingerprint", hash(view.fingerprint)),
        ("partitions", Value::number(view.partitions)),
        ("replicas", Value::number(view.replicas)),
        ("members", Value::Array(members.collect())),
    ])
}

fn seat(view: &SeatView) -> Value {
    let progress = view.progress.unwrap_or_default();
    Value::map([
        ("name", Value::text(&view.name)),
        ("id", Value::text(view.id)),
        ("zone", Value::text(&view.zone)),
        ("region", Value::text(&view.region)),
        ("host", Value::text(&view.host)),
        ("weight", Value::number(view.weight)),
        ("phase", Value::text(view.phase)),
        ("state", Value::text(view.state)),
        ("since_ms", Value::number(view.since_ms)),
        ("owns", Value::number(view.owns)),
        ("will_own", Value::number(view.will_own)),
        ("to_move", or_null(view.progress.map(|one| one.to_move))),
        ("moved", or_null(view.progress.map(|one| one.moved))),
        ("bytes", or_null(view.progress.map(|one| one.bytes))),
        ("is_current", Value::Boolean(progress.is_current)),
        ("me", Value::Boolean(view.me)),
    ])
}

fn owners(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let key = context.stored_key(args.take(2));
    Ok(owners_fields(&context.node.operator().owners(&key)).into())
}

pub(super) fn owners_fields(view: &OwnersView) -> Value {
    let owners = view.owners.iter().map(owner);
    Value::map([
        ("partition", Value::number(view.partition)),
        ("serves", Value::Boolean(view.serves)),
        ("owners", Value::Array(owners.collect())),
    ])
}

/// One owner of a key.
pub(super) fn owner(view: &OwnerView) -> Value {
    Value::map([
        ("name", Value::text(&view.name)),
        ("id", Value::text(view.id)),
        ("client", Value::text_or_null(view.client_addr)),
        ("state", Value::text(view.state)),
        ("phase", Value::text(view.phase)),
        ("owns_now", Value::Boolean(view.owns_now)),
        ("will_own", Value::Boolean(view.will_own)),
        ("reachable", Value::Boolean(view.reachable)),
        ("decides", Value::Boolean(view.decides)),
        ("me", Value::Boolean(view.me)),
    ])
}

pub(super) fn rebalance_fields(view: &RebalanceView) -> Value {
    let members = view.members.iter().map(seat);
    Value::map([
        ("phase", Value::text(view.phase)),
        ("owned", Value::number(view.own.owned)),
        ("held", Value::number(view.own.held)),
        ("to_fetch", Value::number(view.own.to_fetch)),
        ("to_give_up", Value::number(view.own.to_give_up)),
        ("fetched", Value::number(view.own.fetched)),
        ("given_up", Value::number(view.own.given_up)),
        ("bytes", Value::number(view.own.bytes)),
        ("elapsed_ms", Value::number(view.own.elapsed_ms)),
        ("bytes_per_s", Value::number(view.own.bytes_per_s())),
        ("left_ms", or_null(view.own.left_ms())),
        ("copies", Value::number(view.copies)),
        ("to_move", Value::number(view.to_move)),
        ("moved", Value::number(view.moved)),
        ("bytes_moved", Value::number(view.bytes_moved)),
        ("is_settled", Value::Boolean(view.is_settled)),
        ("waits_for", handoff_waits(&view.waits_for)),
        ("members", Value::Array(members.collect())),
    ])
}

/// The members for which a change waits.
pub(super) fn handoff_waits(waits: &[HandoffWait]) -> Value {
    let waits = waits.iter().map(|wait| {
        Value::map([
            ("name", Value::text(&wait.name)),
            ("id", Value::text(wait.id)),
            ("state", Value::text(wait.state)),
            ("since_ms", Value::number(wait.since_ms)),
            ("partitions", Value::number(wait.partitions)),
        ])
    });
    Value::Array(waits.collect())
}

/// `NETDB LEAVE [FORCE | CANCEL]`.
fn leave(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let force = args.is(2, "force");
    match args.len() {
        2 => {}
        3 if force => {}
        3 if args.is(2, "cancel") => {
            context
                .node
                .operator()
                .cancel_leave()
                .map_err(Failure::err)?;
            return Ok(Outcome::OK);
        }
        _ => return Err(Failure::SYNTAX),
    }
    let begun = context.node.operator().leave(force);
    begun.map_err(|error| Failure::new(format!("{} {error}", leave_code(error))))?;
    Ok(Outcome::OK)
}

fn leave_code(error: LeaveError) -> &'static str {
    match error {
        LeaveError::NotMember => "TRYAGAIN",
        LeaveError::LastMember => "ERR",
    }
}

/// `NETDB REMOVE name [ACCEPTLOSS]`.
fn remove(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let name = String::from_utf8_lossy(args.bytes(2)).into_owned();
    let accepts_loss = args.is(3, "acceptloss");
    if args.len() > 3 && !(accepts_loss && args.len() == 4) {
        return Err(Failure::SYNTAX);
    }
    let removed = context.node.operator().remove(&name, accepts_loss);
    removed.map_err(Failure::err)?;
    Ok(Outcome::OK)
}

/// A number; null if it is unknown or does not apply.
pub(crate) fn or_null(number: Option<u64>) -> Value {
    number.map_or(Value::Null, Value::number)
}

/// A hash in hexadecimal: clients only compare it, and it may not fit an integer.
pub(super) fn hash(value: u64) -> Value {
    Value::text(format!("{value:016x}"))
}
