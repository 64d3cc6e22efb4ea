//! Commands about the connection that sends them, and about other clients.

mod causality;
pub(super) mod client;
mod client_pause;
mod greeting;
mod pubsub;
mod tokens;
mod tracking;
mod transactions;
mod wait;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[
    causality::COMMANDS,
    greeting::COMMANDS,
    pubsub::COMMANDS,
    tokens::COMMANDS,
    transactions::COMMANDS,
    wait::COMMANDS,
];
