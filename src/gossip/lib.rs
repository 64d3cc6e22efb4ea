//! What members tell each other apart from data: who is alive and what time it is; and how every
//! message between them becomes sealed bytes.
//!
//! The crate is pure, and does not know that there is storage.

use netdb_core::clock;
use netdb_core::codec;
use netdb_core::machine;
use netdb_core::placement;
use netdb_core::protocol;
#[cfg(test)]
use netdb_core::transcript;

pub mod membership;
pub mod timekeeping;
pub mod wire;
