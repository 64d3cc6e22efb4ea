//! Commands on lists.

mod ends;
mod items;
mod moves;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[ends::COMMANDS, items::COMMANDS, moves::COMMANDS];
