//! Commands on sorted sets.

pub(super) mod algebra;
mod ends;
mod geo;
mod members;
mod ranges;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[
    algebra::COMMANDS,
    ends::COMMANDS,
    geo::places::COMMANDS,
    geo::search::COMMANDS,
    members::COMMANDS,
    ranges::COMMANDS,
];
