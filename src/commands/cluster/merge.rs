//! Merging clusters.

use std::net::SocketAddr;

use netdb_resp::Value;
use netdb_runtime::MergeView;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};

use super::placement::BASE;
use crate::rows::ADMIN;

pub(super) const MERGE: Spec = BASE
    .command("merge", ADMIN)
    .args(&[
        Arg::new("address", "string"),
        Arg::new("id", "string").optional(),
    ])
    .summary(
        "Returns which cluster lives at a cluster address; with its id, makes one cluster of that \
         and this node's, for good.",
    )
    .run(merge);

pub(super) const ESTABLISH: Spec = BASE
    .command("establish", ADMIN)
    .summary("Ends the time in which this node's cluster becomes one with any other that it meets.")
    .run(establish);

/// `NETDB MERGE address [id]`.
fn merge(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let at = String::from_utf8_lossy(args.bytes(2)).into_owned();
    let at: SocketAddr = (at.parse()).map_err(|_| {
        Failure::new("ERR the address is not IP:PORT, the cluster address of a node")
    })?;
    let id = match args.from(3) {
        [] => return Ok(seen_fields(&context.node.operator().look_at_cluster(at)).into()),
        [id] => String::from_utf8_lossy(id).into_owned(),
        _ => return Err(Failure::SYNTAX),
    };
    context
        .node
        .operator()
        .merge(at, &id)
        .map_err(Failure::err)?;
    Ok(Outcome::OK)
}

fn seen_fields(seen: &MergeView) -> Value {
    match seen {
        MergeView::Asking => Value::map([("state", Value::bulk("asking"))]),
        MergeView::Merged => Value::map([("state", Value::bulk("merged"))]),
        MergeView::Impossible(reason) => Value::map([
            ("state", Value::bulk("impossible")),
            ("reason", Value::text(reason)),
        ]),
        MergeView::Other { ours, theirs } => Value::map([
            ("state", Value::bulk("other")),
            ("ours", Value::text(&ours.id)),
            ("ours_began_ms", Value::text(ours.began_ms)),
            ("theirs", Value::text(&theirs.id)),
            ("theirs_began_ms", Value::text(theirs.began_ms)),
        ]),
    }
}

fn establish(context: &mut Context<'_>, _: &mut Args) -> Result<Outcome, Failure> {
    context.node.operator().establish();
    Ok(Outcome::OK)
}
