//! Commands on hashes.

pub(super) mod expiry;
mod fields;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[expiry::COMMANDS, fields::COMMANDS];
