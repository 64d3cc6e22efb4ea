//! Commands that monitoring tools and client libraries send.

mod acl;
mod command;
pub(super) mod config;
mod debug;
pub(super) mod describe;
pub(super) mod help;
pub(super) mod info;
mod latency;
mod memory;
mod process;
mod redis_cluster;
mod saving;
mod sentinel;
mod slow_log;
mod time;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[
    acl::COMMANDS,
    command::COMMANDS,
    config::COMMANDS,
    debug::COMMANDS,
    info::COMMANDS,
    latency::COMMANDS,
    memory::COMMANDS,
    process::COMMANDS,
    redis_cluster::COMMANDS,
    saving::COMMANDS,
    sentinel::COMMANDS,
    slow_log::COMMANDS,
    time::COMMANDS,
];
