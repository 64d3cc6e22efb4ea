//! Commands on keys, whatever they hold.

pub(super) mod copy;
mod databases;
mod dump;
mod expiry;
mod flush;
mod foreign;
pub(super) mod keys;
pub(super) mod keyspace;
pub(super) mod object;
mod payload;
mod sort;

pub(crate) use foreign::content::{RdbContent, dialect_for_expiries};
use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[
    databases::COMMANDS,
    dump::COMMANDS,
    expiry::COMMANDS,
    flush::COMMANDS,
    foreign::migrate::COMMANDS,
    foreign::snapshot::COMMANDS,
    keys::COMMANDS,
    keyspace::COMMANDS,
    object::COMMANDS,
    sort::COMMANDS,
];
