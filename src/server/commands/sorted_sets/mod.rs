//! Commands on sorted sets.

mod algebra;
mod ends;
mod members;
mod ranges;

use crate::server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[
    algebra::COMMANDS,
    ends::COMMANDS,
    members::COMMANDS,
    ranges::COMMANDS,
];
