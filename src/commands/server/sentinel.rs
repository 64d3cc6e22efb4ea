//! `SENTINEL` on the client port.

use crate::rows::{CommandResult, flags};
use netdb_server::sentinel::SentinelView;
use netdb_server::spec::{Arg, Args, Context, Spec};

use super::help;
use crate::rows::ANY_TIME;

const BASE: Spec = Spec::SUBCOMMAND.since("2.8.4");
const PLAIN: Spec = BASE.and(flags!(NOSCRIPT)).run(answer);
const NAMED: Spec = PLAIN.args(&[Arg::new("master-name", "string")]);

pub(super) const COMMANDS: &[Spec] = &[BASE
    .command("sentinel", flags!())
    .subcommands(SUBCOMMANDS)
    .summary("A container for the commands of clients for Redis Sentinel.")];

const SUBCOMMANDS: &[Spec] = &[
    NAMED
        .command("ckquorum", ANY_TIME)
        .summary("Returns how many members can name a master."),
    NAMED
        .command("get-master-addr-by-name", ANY_TIME)
        .summary("Returns the address of the member that clients should use."),
    NAMED
        .command("get-primary-addr-by-name", ANY_TIME)
        .summary("Returns the address of the member that clients should use."),
    help::HELP,
    NAMED
        .command("master", ANY_TIME)
        .summary("Describes the member that clients should use."),
    PLAIN
        .command("masters", ANY_TIME)
        .summary("Describes that member under each name of the cluster."),
    PLAIN
        .command("myid", ANY_TIME)
        .summary("Returns the id of this node."),
    PLAIN
        .command("primaries", ANY_TIME)
        .summary("Describes that member under each name of the cluster."),
    NAMED
        .command("primary", ANY_TIME)
        .summary("Describes the member that clients should use."),
    NAMED
        .command("replicas", ANY_TIME)
        .summary("Returns no replicas: every node takes writes."),
    NAMED
        .command("sentinels", ANY_TIME)
        .summary("Describes the other members."),
    NAMED
        .command("slaves", ANY_TIME)
        .summary("Returns no replicas: every node takes writes."),
];

fn answer(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    context.shared.settings.become_sentinel();
    let view = SentinelView {
        node: context.node,
        reached_at: context.session.record.local_addr().ip(),
        is_encrypted: context.session.is_encrypted,
        own_port: None,
    };
    Ok(view.answer(args.bytes(1), args.from(2))?.into())
}
