//! Sets, hashes, lists, sorted sets and streams, under the shard lock of their key.

mod claims;
pub(super) mod clear;
mod cut;
mod fields;
pub(crate) mod joined;
mod ordered;
mod ranks;
pub(super) mod read;
mod state;
pub(super) mod streams;
pub(super) mod sweep;
#[cfg(test)]
mod tests;
mod write;
