//! The commands that the operator has disabled or renamed.
//!
//! Names are resolved where a command comes in: from a connection, a script or the web UI. All later
//! steps see the usual name, and commands that are made of others are not affected.

use bytes::Bytes;
use netdb_runtime::Handle;

use crate::failure::Failure;
use crate::spec::{CommandFlags, CommandTable, Session};

/// Gives a renamed command its usual name.
///
/// # Errors
/// This client cannot run a command of that name.
pub fn resolve(
    node: &Handle,
    table: &CommandTable,
    session: &Session,
    command: &mut [Bytes],
) -> Result<(), Failure> {
    if session.is_on_import_port {
        let logs_in = || {
            table
                .row_of(command)
                .is_some_and(|row| row.is(CommandFlags::NO_AUTH))
        };
        return (session.is_prompt() || logs_in())
            .then_some(())
            .ok_or(Failure::NOAUTH);
    }
    let config = &node.profile().server;
    if config.disabled_commands.is_empty() {
        return Ok(());
    }
    let mut aliases = config.command_aliases.iter();
    let alias = command.first_mut().and_then(|name| {
        let (_, usual) = aliases.find(|(alias, _)| name.eq_ignore_ascii_case(alias.as_bytes()))?;
        Some(std::mem::replace(name, usual.clone().into()))
    });
    let Some((found, row)) = table.find_call(command) else {
        return Ok(());
    };
    let is_disabled = |name: &str| {
        config
            .disabled_commands
            .iter()
            .any(|one| one.eq_ignore_ascii_case(name))
    };
    if alias.is_none() && is_disabled(found.name) {
        return Err(Failure::unknown_command(command));
    }
    match row.like.iter().find(|twin| is_disabled(twin)) {
        Some(twin) => Err(Failure::err(format!(
            "unknown command '{}': it does the work of {}, which is disabled or renamed on this node",
            row.name,
            twin.to_ascii_uppercase()
        ))),
        None => Ok(()),
    }
}
