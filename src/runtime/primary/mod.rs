//! What waits around the primary: scripts in their turns, popped items on their way to a client,
//! and clients in line.

pub(super) mod delivery;
pub(super) mod line;
pub(super) mod turn;
