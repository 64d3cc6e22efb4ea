//! `CLIENT PAUSE`, `UNPAUSE` and `UNBLOCK`: making other clients wait, and go on. A pause is for
//! the clients of this node; a blocked client is found on any node.

use std::time::Duration;

use netdb_resp::Value;
use netdb_server::connection::pause::PauseScope;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
use netdb_server::survey::question::{MemberAnswer, MemberQuestion};
use netdb_server::survey::{Whom, gather};
use tokio::time::Instant;

use crate::refusal::bail;
use crate::rows::{ADMIN, CommandResult, flags};

const BASE: Spec = Spec::subfamily("connection");

pub(super) const PAUSE: Spec = BASE
    .command("pause", ADMIN)
    .args(&[
        Arg::new("timeout", "integer"),
        Arg::choice("mode", &["WRITE", "ALL"]).optional(),
    ])
    .since("3.0.0")
    .summary("Holds back the commands of this node's clients, or their writes, for a time.")
    .run(pause);

pub(super) const UNBLOCK: Spec = BASE
    .command("unblock", ADMIN)
    .args(&[
        Arg::new("client-id", "integer"),
        Arg::choice("unblock-type", &["TIMEOUT", "ERROR"]).optional(),
    ])
    .since("5.0.0")
    .summary("Ends the wait of a client for an element.")
    .run(unblock);

pub(super) const UNPAUSE: Spec = BASE
    .command("unpause", ADMIN)
    .and(flags!(WHILE_PAUSED))
    .since("6.2.0")
    .summary("Ends the pause of this node's clients.")
    .run(|context, _| {
        context.shared.pause.end();
        Ok(Outcome::OK)
    });

fn pause(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let scope = match args.len() {
        3 => PauseScope::All,
        4 if args.is(3, "all") => PauseScope::All,
        4 if args.is(3, "write") => PauseScope::Writes,
        _ => bail!("ERR CLIENT PAUSE mode must be WRITE or ALL"),
    };
    let end = Instant::now().checked_add(Duration::from_millis(args.timeout_ms(2)?));
    let end = end.ok_or("ERR timeout is out of range")?;
    context.shared.pause.begin(scope, end);
    Ok(Outcome::OK)
}

fn unblock(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let fails = match args.len() {
        3 => false,
        4 if args.is(3, "timeout") => false,
        4 if args.is(3, "error") => true,
        _ => {
            bail!("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        }
    };
    // No client has the id 0.
    let client = u64::try_from(args.integer(2)?).unwrap_or_default();
    let whom = Whom::for_client(context, client);
    let question = MemberQuestion::Unblock { client, fails };
    let join = |answers: Vec<MemberAnswer>| Ok(Value::number(MemberAnswer::sum(&answers)));
    Ok(gather(context, whom, &question, join))
}
