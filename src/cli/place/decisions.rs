//! `netdb decisions`: shows who decides, sets the rule for a split, or recovers from a lost majority.

use netdb_config::Endpoint;
use netdb_repl::{RECOVERY_PROMPT, RECOVERY_WARNING};

use super::{confirmed, unchanged};
use crate::cli::args::{DecisionsArgs, RegionsArgs};
use crate::cli::failure::Result;
use crate::cli::remote::{exec, say};

/// Runs the command of the REPL that the arguments stand for.
///
/// # Errors
/// If a recovery is not confirmed and there is no terminal, or the result cannot be printed.
pub fn decisions(node: Endpoint, args: &DecisionsArgs) -> Result<u8> {
    match (&args.key, &args.rule) {
        (Some(key), _) => exec(node, ["decisions", "--key", key]),
        (_, Some(rule)) => exec(node, ["decisions", "--rule", rule]),
        _ if args.recover => recover(node, args.yes),
        _ => exec(node, ["decisions"]),
    }
}

/// Shows the voters and what a recovery means, asks for confirmation, and recovers.
fn recover(node: Endpoint, yes: bool) -> Result<u8> {
    let shown = exec(node.clone(), ["decisions"])?;
    if shown != 0 {
        return Ok(shown);
    }
    say(RECOVERY_WARNING)?;
    if !yes && !confirmed(RECOVERY_PROMPT, "recover")? {
        return unchanged();
    }
    exec(node, ["decisions", "--recover", "--yes"])
}

/// `netdb regions`: shows the regions, after moving the decisions if asked to.
///
/// # Errors
/// The node cannot be reached.
pub fn regions(node: Endpoint, args: &RegionsArgs) -> Result<u8> {
    let given = [("--home", &args.home), ("--voters", &args.voters)]
        .into_iter()
        .filter_map(|(flag, value)| Some([flag, value.as_deref()?]));
    exec(node, ["regions"].into_iter().chain(given.flatten()))
}
