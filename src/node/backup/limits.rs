//! Limits of the file format.

/// Longest frame: the most that an operator can allow a client to send at once. A piece has about
/// 256 KiB of rows, or one row.
pub const FRAME_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Longest name in a header, in bytes.
pub const TEXT_BYTES_MAX: usize = 1024;

/// Most libraries of functions: as many of the shortest as fill a frame.
pub(super) const LIBRARIES_MAX: usize = FRAME_BYTES_MAX / 64;

/// Most users: several times what a cluster takes.
pub(super) const USERS_MAX: usize = 65_536;
