//! Commands about the server itself: its time and its version.

use netdb_resp::Value;
use netdb_server::spec::{Arg, Args, Context, Spec};

use crate::report::array_of;
use crate::rows::{ANY_TIME_FAST, CommandResult, READ_FAST};

pub(super) const COMMANDS: &[Spec] = &[
    Spec::NONE
        .command("lolwut", READ_FAST)
        .args(&[Arg::option("version", "integer", "VERSION")])
        .since("5.0.0")
        .summary("Returns the version of the server.")
        .run(lolwut),
    Spec::NONE
        .command("time", ANY_TIME_FAST)
        .since("2.6.0")
        .summary("Returns the server time.")
        .run(time),
];

/// Ignores its arguments: there is one picture, and it has no parameters.
fn lolwut(_: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let version = env!("CARGO_PKG_VERSION");
    let text = format!("o--o--o\n|  |  |\no--o--o\n\nnetdb ver. {version}\n");
    Ok(Value::verbatim(text).into())
}

/// Seconds since the Unix epoch, and microseconds beyond, by the clock that decides about expiry:
/// clients add a lifetime to it.
fn time(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let since_us = context.node.wall_us();
    let parts = [since_us / 1_000_000, since_us % 1_000_000];
    Ok(array_of(parts, Value::text).into())
}
