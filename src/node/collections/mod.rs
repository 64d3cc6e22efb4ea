//! Sets, hashes, lists, sorted sets and streams, under the shard lock of their key.

mod claims;
pub(crate) mod clear;
pub(crate) mod cut;
pub(crate) mod evicting;
mod fields;

pub(crate) mod ordered;
pub(crate) mod parts;
mod ranks;
pub(crate) mod read;
pub(crate) mod state;
pub(crate) mod streams;
pub(crate) mod sweep;
#[cfg(test)]
mod tests;
pub(crate) mod write;
