//! The version of Redis that a node says it is.

/// The highest version whose commands and options for data and connections are all there. Clients
/// choose by it what they use; a test of the command table keeps it true.
pub const REDIS_VERSION: &str = "7.4.0";

/// The same with one byte for each number, as scripts see it.
pub const REDIS_VERSION_NUMBER: u32 = 0x07_04_00;
