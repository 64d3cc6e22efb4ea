//! Waiting until other replicas have this connection's writes.
//!
//! A write is answered when as many replicas have it as its consistency requires. These commands
//! wait for more replicas, or for disks, and return how many were reached. They delay only their
//! own connection. In a transaction they do not wait: they return what this node knows already.

use std::sync::Arc;

use netdb_resp::Value;
use netdb_runtime::{Goal, Reached};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
use tokio::time::Instant;

use crate::rows::flags;

const BASE: Spec = Spec::family("generic").and(flags!(OF_CONNECTION));

const REPLICAS: Arg = Arg::new("numreplicas", "integer");
const TIMEOUT: Arg = Arg::new("timeout", "integer");

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("wait", flags!(BLOCKING))
        .args(&[REPLICAS, TIMEOUT])
        .since("3.0.0")
        .summary(
            "Waits until other owners of what this connection has written have it, and returns \
             how many have.",
        )
        .run(wait),
    BASE.command("waitaof", flags!(BLOCKING))
        .args(&[Arg::new("numlocal", "integer"), REPLICAS, TIMEOUT])
        .since("7.2.0")
        .summary(
            "Waits until what this connection has written is on the disks of the owner that \
             accepted it and of others, and returns whether and how many.",
        )
        .run(waitaof),
];

fn wait(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let goal = Goal {
        accepted: false,
        // As in Redis, a negative number is reached at once.
        others: usize::try_from(args.integer(1)?).unwrap_or(0),
        on_disk: false,
    };
    let deadline = context.deadline(args, 2)?;
    Ok(replicated(context, goal, deadline, |reached| {
        Value::number(reached.others)
    }))
}

fn waitaof(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let accepted = match args.integer(1)? {
        0 => false,
        1 => true,
        _ => {
            return Err(Failure::new(
                "ERR value is out of range, value must between 0 and 1",
            ));
        }
    };
    let others = usize::try_from(args.integer(2)?)
        .map_err(|_| Failure::new("ERR value is out of range, must be positive"))?;
    let goal = Goal {
        accepted,
        others,
        on_disk: true,
    };
    if context.node.status().disk.state == "none" {
        return Err(Failure::new(
            "ERR WAITAOF cannot be used on a node that keeps its data in memory only: start it \
             without --memory",
        ));
    }
    let deadline = context.deadline(args, 3)?;
    Ok(replicated(context, goal, deadline, |reached| {
        let accepted = Value::Integer(reached.accepted.into());
        Value::Array(vec![accepted, Value::number(reached.others)])
    }))
}

fn replicated(
    context: &Context<'_>,
    goal: Goal,
    deadline: Option<Instant>,
    shape: impl FnOnce(Reached) -> Value + Send + 'static,
) -> Outcome {
    let node = context.node.clone();
    let session = Arc::clone(&context.session.causal_session);
    let gone = context.session.record.gone.clone();
    Outcome::work(async move {
        let reached = tokio::select! {
            reached = node.replicated(&session, goal, deadline) => reached,
            // The client has gone, so there is no reason to wait longer.
            () = gone.cancelled() => node.replicated(&session, goal, Some(Instant::now())).await,
        };
        Ok(reached.map(shape)?)
    })
}
