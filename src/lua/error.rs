//! How a script can end without a reply.

use super::host::KILLED;

/// Why a script has no reply. It is displayed as the error line for the client.
#[derive(Debug, thiserror::Error)]
pub enum ScriptError {
    /// It was ended from outside. The text continues the words "Script killed".
    #[error("{KILLED}{0}")]
    Killed(String),
    /// It was refused memory.
    #[error("{KILLED}: it needs more memory than a script may have")]
    OutOfMemory,
    /// It must run again, for a host that [has room](super::ScriptHost::has_room).
    #[error("{KILLED}: it unpacks nearly 8,000 values, and could not be repeated for that")]
    NeedsRoom,
    /// It does not compile, or cannot run: the error line.
    #[error("{0}")]
    Failed(String),
}
