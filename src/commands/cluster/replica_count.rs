//! How many replicas each partition has.

use netdb_node::ReplicasError;
use netdb_resp::Value;
use netdb_runtime::ReplicasView;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};

use super::placement::BASE;
use crate::report::{ToValue, record};
use crate::rows::{ADMIN, COUNT, CommandResult};

pub(super) const REPLICAS: Spec = BASE
    .command("replicas", ADMIN)
    .args(&[
        COUNT,
        Arg::word("acceptsharding", "ACCEPTSHARDING").optional(),
    ])
    .summary(
        "Returns how many replicas each partition has; with a number, begins to change that in \
         the whole cluster.",
    )
    .run(replicas);

/// `NETDB REPLICAS [count [ACCEPTSHARDING]]`.
fn replicas(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let operator = context.node.operator();
    let changed = match args.len() {
        2 => return Ok(operator.replicas().to_value().into()),
        3 => operator.change_replicas(count(args, 2)?),
        4 if args.is(3, "acceptsharding") => operator.accept_sharding(count(args, 2)?),
        _ => return Err(Failure::SYNTAX),
    };
    changed.map_err(Failure::err)?;
    Ok(Outcome::OK)
}

impl ToValue for ReplicasView {
    fn to_value(&self) -> Value {
        record([
            ("count", &u64::from(self.count)),
            ("next", &u64::from(self.next)),
            ("waits_for", &self.waits_for),
            ("full_copies", &self.full_copies),
            ("full_copies_by_default", &self.full_copies_by_default),
        ])
    }
}

/// The number of replicas in an argument.
pub(super) fn count(args: &Args, at: usize) -> Result<u8, Failure> {
    let count = u8::try_from(args.integer(at)?);
    count.map_err(|_| Failure::err(ReplicasError::OutOfRange))
}
