//! Commands on values, sets and hashes.

pub(super) mod elements;
pub(super) mod fields;
mod hashes;
mod hyperloglog;
mod lcs;
mod multi_key;
mod numbers;
pub(super) mod ranges;
pub(super) mod scan_and_random;
pub(super) mod set_algebra;
mod sets;
pub(super) mod strings;

use crate::server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[
    fields::COMMANDS,
    hashes::COMMANDS,
    hyperloglog::COMMANDS,
    lcs::COMMANDS,
    multi_key::COMMANDS,
    numbers::COMMANDS,
    ranges::COMMANDS,
    set_algebra::COMMANDS,
    sets::COMMANDS,
    strings::COMMANDS,
];
