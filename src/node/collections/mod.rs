//! Sets, hashes, lists and sorted sets, under the shard lock of their key.

pub(super) mod clear;
mod ordered;
mod ranks;
pub(super) mod read;
mod state;
#[cfg(test)]
mod tests;
mod write;
