//! The versions of the protocol between nodes.
//!
//! A release shares a cluster with the one before it, and refuses older ones. Two nodes use the
//! newest version that both support; each connection finds it out in the handshake. A node never
//! sends a member a message that the member's version cannot read, forward or store. A feature that
//! all replicas must support starts only when every member of the roster, stopped ones included, is
//! known to support it: `View::protocol` says so.

use serde::{Deserialize, Serialize};

/// A version of the protocol between nodes: of datagrams, frames and the messages in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PeerProtocol(pub u16);

impl PeerProtocol {
    /// Stands for the version of a member that was never met: nothing can be assumed.
    pub const UNKNOWN: Self = Self(0);

    /// Rules of users may name first arguments and commands that a member lacks, and the answer of
    /// the primary tells what its client was refused.
    pub const RULES_OF_REDIS: Self = Self(13);

    /// The oldest version that this program supports, that of release e69b8ac0.
    pub const OLDEST: Self = Self(12);

    /// The newest version that this program supports.
    pub const NEWEST: Self = Self(14);

    /// From this version on a node takes frames that are longer than the longest value needs.
    pub const WIDE_FRAMES: Self = Self(13);

    /// From this version on a primary knows comparisons such as `SET … IFEQ`, `MSETEX`, the later
    /// operations of `BITOP`, and which entries of a stream its groups still need.
    pub const LATER_COMMANDS: Self = Self(13);

    /// From this version on a node can pass over the items of a list that differ from a given one.
    pub const LIST_SEARCH: Self = Self(13);

    /// From this version on a node stores [large rows](crate::object::is_large_row).
    pub const LARGE_ROWS: Self = Self(13);

    /// From this version on a node stores [when an element was added](crate::object::Version::added).
    pub const INSERTION_ORDER: Self = Self(13);

    /// The first version in which a node can ask the servers of all members something.
    pub const SURVEYS: Self = Self(13);

    /// The primary tells the node of a client which commands its scripts have run, if that asks.
    pub const SCRIPT_LINES: Self = Self(13);

    /// From this version on a node can be in a group that decides by consensus.
    pub const GROUPS: Self = Self(13);

    /// From this version on a node keeps the rows of a stream hidden that a cut has left to the sweep.
    pub const CUTS: Self = Self(13);

    /// From this version on a node places copies by regions, and passes writes on in its own.
    pub const REGIONS: Self = Self(13);

    /// The version to use with a peer whose newest version is `theirs`.
    pub fn with(theirs: Self) -> Self {
        theirs.min(Self::NEWEST)
    }
}

/// A node speaks a version before [`PeerProtocol::OLDEST`]. Both nodes may log this text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "releases before 0.3 cannot share a cluster with later ones; stop all nodes, then start them \
     with the new release"
)]
pub struct ReleaseTooOld;
