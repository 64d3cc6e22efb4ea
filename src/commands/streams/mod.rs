//! Streams and their consumer groups. The primary does the work; these files read arguments and
//! shape replies.

mod arguments;
mod entries;
mod groups;
mod info;
mod pending;
mod reading;
mod references;
mod removal;
pub(super) mod steps;

use netdb_server::spec::Spec;

pub(super) const COMMANDS: &[&[Spec]] = &[
    entries::COMMANDS,
    groups::COMMANDS,
    info::COMMANDS,
    pending::COMMANDS,
    reading::COMMANDS,
    removal::COMMANDS,
];
