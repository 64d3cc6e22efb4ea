//! What members tell each other apart from data: who is alive and what time it is; and how every
//! message between them becomes sealed bytes.
//!
//! The crate is pure, and does not know that there is storage.

mod counters;
pub mod founding;
pub mod membership;
pub mod timekeeping;
pub mod wire;
