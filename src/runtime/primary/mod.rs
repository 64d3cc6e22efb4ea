//! What waits around the primary: scripts in their turns, popped items on their way to a client,
//! and clients in wait queues.

pub(super) mod crowds;
pub(super) mod decisions;
pub(super) mod delivery;
pub(super) mod open_turn;
mod queue_places;
pub(crate) mod reports;
pub(super) mod turn;
pub(super) mod wait_queue;
pub(super) mod whole_commits;

// A script must end within its turn.
const _: () = assert!(
    (netdb_config::SCRIPT_TIMEOUT_MS_MAX as u128) < netdb_node::replication::TURN_MAX.as_millis()
);
