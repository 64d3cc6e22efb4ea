//! What every layer shares: causality, the values of keys, where keys live, and how all that is
//! written down.
//!
//! The crate is pure: no I/O, no clock reads, no randomness.

pub mod clock;
pub mod codec;
pub mod consistency;
pub mod eviction;
pub mod formats;
pub mod invariant;
pub mod machine;
pub mod object;
pub mod placement;
pub mod protocol;
#[cfg(feature = "testing")]
pub mod transcript;
