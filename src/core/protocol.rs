//! The versions of the protocol between nodes.
//!
//! Two nodes use the newest version that both support; each connection finds it out in the
//! handshake. A node never sends a member a message that the member's version cannot read, forward
//! or store. A feature that all replicas must support starts only when every member of the roster,
//! stopped ones included, is known to support it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A version of the protocol between nodes: of datagrams, frames and the messages in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PeerProtocol(pub u16);

impl PeerProtocol {
    /// The oldest version that this program supports. Also assumed for members whose version is not
    /// known.
    pub const OLDEST: Self = Self(5);

    /// Clusters have an id, which nodes compare before they accept each other.
    pub const CLUSTER_IDS: Self = Self(6);

    /// Members ask each other for their clocks.
    pub const CLOCKS: Self = Self(6);

    /// Members tell a node its id when it starts for the first time.
    pub const FIRST_IDS: Self = Self(6);

    /// Clock entries of earlier starts are written as lists, which a stream sends in full only
    /// once, and packed on disk (docs/folding.md).
    pub const FOLDED_STARTS: Self = Self(6);

    /// Clients get cursors of at most 53 bits, which any node can continue.
    pub const SHORT_CURSORS: Self = Self(7);

    /// Nodes tell owners which writes of their partitions clients have seen. An owner that lacks
    /// such writes leaves the reply to other owners until it has them.
    pub const SEEN_WRITES: Self = Self(8);

    /// Nodes can ask members to delete all rows of a partition.
    pub const EMPTYING: Self = Self(9);

    /// Nodes forward writes that have both a causal context and an expiry.
    pub const REPLACING: Self = Self(10);

    /// Every member has a copy of the partition with the cluster's own data, such as its users.
    pub const SYSTEM_PARTITION: Self = Self(11);

    /// Primaries decide under terms. There are lists, sorted sets, scripts and databases.
    pub const TERMS: Self = Self(12);
    /// The newest version that this program supports.
    pub const NEWEST: Self = Self(12);

    /// The version to use with a peer whose newest version is `theirs`.
    pub fn with(theirs: Self) -> Self {
        theirs.min(Self::NEWEST)
    }
}

impl fmt::Display for PeerProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
