//! Commands on values.

mod compared;
mod lcs;
mod multi_key;
pub(super) mod numbers;
pub(super) mod ranges;
pub(super) mod slices;
pub(super) mod values;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[
    compared::COMMANDS,
    lcs::COMMANDS,
    multi_key::COMMANDS,
    numbers::COMMANDS,
    ranges::COMMANDS,
    values::COMMANDS,
];
