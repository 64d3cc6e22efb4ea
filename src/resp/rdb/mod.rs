//! Data as Redis and Valkey write it: RDB files, the snapshots that replicas get, and the payloads
//! of `DUMP`.
//!
//! A value is a sequence of [`RdbPart`]s, whatever its encoding. Four things translate it:
//!
//! | | to parts | from parts |
//! |---|---|---|
//! | bytes | [`RdbDecoder`], [`RdbPayload`] | [`RdbWriter`], [`payload_of`] |
//! | ordinary commands | [`ValueQuery`] | [`ValueCommands`] |
//!
//! Values that are too large to hold are compared by their [`ValueDigest`]s.
//!
//! No input is trusted: a declared length allocates nothing before its bytes have arrived.
//! Deliberately absent: the data of modules, which is refused with the module's name.

mod commands;
mod decoder;
mod digest;
mod encoder;
mod format;
mod input;
mod packed;
mod parts;
mod payload;
mod query;
mod replies;
mod streams;
mod values;
mod writer;

#[cfg(test)]
mod tests;

pub use commands::{CommandWords, ValueCommands, command, field_expiry, sparse_slices};
pub use decoder::{RdbDecoder, RdbRecord};
pub use digest::ValueDigest;
pub use encoder::RdbOutline;
pub use format::RdbError;
pub use parts::{RdbGroup, RdbId, RdbPart, RdbPending, RdbValue};
pub use payload::{RdbPayload, library_payload, payload_of, whole_payload_of};
pub use query::ValueQuery;
pub use replies::{library_sources, named, scan_page, words_in};
pub use writer::{RdbDialect, RdbSummary, RdbWriter};
