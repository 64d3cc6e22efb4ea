//! How many replicas each partition has.

use netdb_node::ReplicasError;
use netdb_resp::Value;
use netdb_runtime::ReplicasView;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};

use super::placement::{BASE, handoff_waits};
use crate::rows::ADMIN;

pub(super) const REPLICAS: Spec = BASE
    .command("replicas", ADMIN)
    .args(&[
        Arg::new("count", "integer").optional(),
        Arg::word("acceptsharding", "ACCEPTSHARDING").optional(),
    ])
    .summary(
        "Returns how many replicas each partition has; with a number, begins to change that in \
         the whole cluster.",
    )
    .run(replicas);

/// `NETDB REPLICAS [count [ACCEPTSHARDING]]`.
fn replicas(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let changed = match args.len() {
        2 => return Ok(replicas_fields(&context.node.operator().replicas()).into()),
        3 => context.node.operator().change_replicas(count(args, 2)?),
        4 if args.is(3, "acceptsharding") => {
            context.node.operator().accept_sharding(count(args, 2)?)
        }
        _ => return Err(Failure::SYNTAX),
    };
    changed.map_err(Failure::err)?;
    Ok(Outcome::OK)
}

pub(super) fn replicas_fields(view: &ReplicasView) -> Value {
    Value::map([
        ("count", Value::number(view.count)),
        ("next", Value::number(view.next)),
        ("waits_for", handoff_waits(&view.waits_for)),
        ("full_copies", Value::Boolean(view.full_copies)),
        (
            "full_copies_by_default",
            Value::Boolean(view.full_copies_by_default),
        ),
    ])
}

/// The number of replicas in an argument.
pub(super) fn count(args: &Args, at: usize) -> Result<u8, Failure> {
    let count = u8::try_from(args.integer(at)?);
    count.map_err(|_| Failure::err(ReplicasError::OutOfRange))
}
