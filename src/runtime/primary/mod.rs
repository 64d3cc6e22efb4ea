//! What waits around the primary: scripts in their turns, popped items on their way to a client,
//! and clients in line.

pub(super) mod delivery;
pub(super) mod line;
pub(super) mod turn;

// A script must end within its turn.
const _: () = assert!(
    (crate::config::SCRIPT_TIMEOUT_MS_MAX as u128) < crate::replication::TURN_MAX.as_millis()
);
