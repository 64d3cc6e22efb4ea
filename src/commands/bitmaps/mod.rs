//! Commands on the bits of a value.

mod fields;
mod whole;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[fields::COMMANDS, whole::COMMANDS];
