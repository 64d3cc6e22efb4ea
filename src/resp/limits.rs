//! Limits of both decoders.

/// Default maximum of a bulk string: the largest value, 64 MiB, plus the overhead of a `DUMP`
/// payload or a piece of a backup.
pub const BULK_BYTES_MAX_DEFAULT: usize = 72 * 1024 * 1024;

/// The longest bulk string that an operator can allow.
pub const BULK_BYTES_CEILING: usize = 256 * 1024 * 1024;

/// Longest header line (`*3`, `$11`): a sign, the 19 digits of an `i64` and the line end take 22
/// bytes. A longer line is not a number.
pub(super) const HEADER_BYTES_MAX: usize = 64;
