//! Limits of both decoders.

/// Default maximum of a bulk string: the largest value, 64 MiB, plus the overhead of a `DUMP`
/// payload or a piece of a backup.
pub const BULK_BYTES_MAX_DEFAULT: usize = 72 * 1024 * 1024;

/// The longest bulk string that an operator can allow.
pub const BULK_BYTES_CEILING: usize = 256 * 1024 * 1024;

/// Longest header line (`*3`, `$11`): a sign, the 19 digits of an `i64` and the line end take 22
/// bytes. A longer line is not a number.
pub(super) const HEADER_BYTES_MAX: usize = 64;

/// Maximum memory of one command while it is being read. Redis's limit for a client's input.
pub const REQUEST_BYTES_MAX_DEFAULT: usize = 1024 * 1024 * 1024;

/// Limits of a [`RequestDecoder`](crate::RequestDecoder).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    /// Longest single argument, in bytes. A command with a longer one is refused.
    pub bulk_bytes_max: usize,
    /// Maximum bytes of one command: all arguments, plus
    /// [`ARG_OVERHEAD_BYTES`](crate::ARG_OVERHEAD_BYTES) for each.
    pub request_bytes_max: usize,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            bulk_bytes_max: BULK_BYTES_MAX_DEFAULT,
            request_bytes_max: REQUEST_BYTES_MAX_DEFAULT,
        }
    }
}
