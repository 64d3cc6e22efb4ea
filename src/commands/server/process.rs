//! Commands about a Redis server's role, snapshots and end. A node of netdb takes every key and
//! every write, and its data is always on its way to the disk: the replies say that in Redis's form.

use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, CommandFlags, Context, Outcome, Spec};

use super::help;
use crate::refusal::bail;
use crate::report::{array, tuple};
use crate::rows::{ADMIN, ANY_TIME_FAST, CommandResult, flags};

const ONCE_LOADED: CommandFlags = flags!(ADMIN | NOSCRIPT | NO_ASYNC_LOADING);

const SAVE: Spec = Spec::NONE.summary("Forces all data of this node to disk.");

const FOLLOW: Spec = Spec::NONE
    .and(flags!(STALE))
    .args(&[Arg::new("host", "string"), Arg::new("port", "string")])
    .summary("Accepts only NO ONE: every node takes writes.")
    .run(replica_of);

const MODULE_LIST: Spec = Spec::SUBCOMMAND
    .command("list", flags!(ADMIN | NOSCRIPT))
    .since("4.0.0")
    .summary("Returns the loaded modules: none.")
    .run(|_, _| Ok(array([]).into()));

pub(super) const COMMANDS: &[Spec] = &[
    SAVE.command("bgrewriteaof", ONCE_LOADED)
        .run(|context, _| save(context, "Background append only file rewriting started")),
    SAVE.command("bgsave", ONCE_LOADED)
        .args(&[Arg::word("schedule", "SCHEDULE").optional()])
        .run(|context, _| save(context, "Background saving started")),
    Spec::NONE
        .command("lastsave", ANY_TIME_FAST)
        .and(flags!(REVEALS))
        .summary("Returns the Unix time until which all writes of this node are on disk.")
        .run(|context, _| {
            Ok(Value::number(context.node.operator().status().disk.saved_ms / 1_000).into())
        }),
    Spec::NONE
        .command("module", flags!())
        .subcommands(&[help::HELP, MODULE_LIST])
        .since("4.0.0")
        .summary("A container for commands about modules."),
    Spec::NONE
        .command("monitor", ADMIN)
        .summary("Listens for all commands that clients of this node send.")
        .run(|context, _| {
            let mailbox = context.session.subscriptions.open_mailbox();
            let client = context.session.record.id();
            context.shared.watchers.add(client, mailbox);
            Ok(Outcome::OK)
        }),
    FOLLOW.command("replicaof", ONCE_LOADED).since("5.0.0"),
    Spec::NONE
        .command("role", ANY_TIME_FAST)
        .and(flags!(NOSCRIPT | REVEALS))
        .since("2.8.12")
        .summary("Returns the replication role, which is always master.")
        .run(|_, _| {
            // A master without replicas. There is no replication stream that could have an offset.
            Ok(tuple(&[&"master", &0, &tuple(&[])]).into())
        }),
    SAVE.command("save", ONCE_LOADED)
        .and(flags!(NO_MULTI))
        .run(|context, _| save(context, "OK")),
    Spec::NONE
        .command("shutdown", ADMIN)
        .and(flags!(NO_MULTI | ALLOW_BUSY))
        .args(&[Arg::new("option", "string").optional().multiple()])
        .summary("Stops this node; its place in the cluster and its data stay.")
        .run(shutdown),
    FOLLOW.command("slaveof", ONCE_LOADED),
];

fn replica_of(_: &mut Context<'_>, args: &mut Args) -> CommandResult {
    if !args.is(1, "no") || !args.is(2, "one") {
        bail!("ERR a node of netdb follows no master: start it as a member of the cluster");
    }
    Ok(Outcome::OK)
}

/// Stops the node. It keeps its place in the cluster, and all data is on the disk, whatever the
/// options say. Only an error has a reply.
fn shutdown(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let known = ["nosave", "save", "now", "force"];
    if args.is(1, "abort") {
        bail!("ERR No shutdown in progress.");
    }
    if !(1..args.len()).all(|at| known.iter().any(|word| args.is(at, word))) {
        return Err(Failure::SYNTAX);
    }
    context.session.closing = true;
    context.node.lifecycle().stop_for_client();
    Ok(Outcome::SILENT)
}

fn save(context: &Context<'_>, done: &'static str) -> CommandResult {
    context.work(|node, _| async move {
        node.store().save().await?;
        Ok(Value::simple(done))
    })
}
