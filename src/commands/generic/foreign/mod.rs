//! Keys to and from other servers, in the payloads of Redis.

pub(super) mod content;
mod inner;
pub(super) mod migrate;
pub(super) mod snapshot;
