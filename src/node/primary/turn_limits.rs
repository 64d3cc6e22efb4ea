//! How large a script or transaction may be that the primary runs as one.

use netdb_core::object::VALUE_BYTES_MAX;
use netdb_core::protocol::PeerProtocol;

/// Bytes that a turn may always write. With the concurrent versions of their rows they fit a frame
/// of every member.
const WRITTEN_BYTES_MIN: usize = 32 * 1024 * 1024;

/// Most bytes of a turn's writes, of its program and of its answer. Each must fit one wide frame,
/// the writes with the concurrent versions of their rows.
const BYTES_MAX: usize = 160 * 1024 * 1024;

/// A turn may write one part in this many of the memory for clients. Its writes are in memory about
/// as often: in the program, the draft, the commit and the frames for the replicas.
const MEMORY_PART: usize = 6;

/// The bounds of one turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TurnLimits {
    /// Most bytes of its writes.
    pub written_bytes: usize,
    /// Most bytes of its program, and of its answer.
    pub message_bytes: usize,
}

impl TurnLimits {
    /// Most writes of values and elements. Every owner commits them in one step, for which all other
    /// requests wait. That must end well within the time that writes wait for replicas.
    pub const WRITES_MAX: usize = 250_000;

    /// What every member of every cluster allows.
    pub const LEAST: Self = Self {
        written_bytes: WRITTEN_BYTES_MIN,
        message_bytes: VALUE_BYTES_MAX,
    };

    /// The bounds on a node with so many bytes for its clients, whose members all speak `protocol`.
    pub fn of(protocol: PeerProtocol, client_memory: usize) -> Self {
        if protocol < PeerProtocol::WIDE_FRAMES {
            return Self::LEAST;
        }
        let share = (client_memory / MEMORY_PART).min(BYTES_MAX);
        Self {
            written_bytes: share.max(Self::LEAST.written_bytes),
            message_bytes: share.max(Self::LEAST.message_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_follow_the_memory_once_all_members_take_wide_frames() {
        let (old, new) = (PeerProtocol::OLDEST, PeerProtocol::NEWEST);
        assert_eq!(TurnLimits::of(old, usize::MAX), TurnLimits::LEAST);
        assert_eq!(TurnLimits::of(new, 160_000_000), TurnLimits::LEAST);
        assert_eq!(TurnLimits::of(new, 600_000_000).written_bytes, 100_000_000);
        assert_eq!(TurnLimits::of(new, usize::MAX).message_bytes, BYTES_MAX);
    }
}
