//! Commands on sets.

mod algebra;
mod members;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[algebra::COMMANDS, members::COMMANDS];
