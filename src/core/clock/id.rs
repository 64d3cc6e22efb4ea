//! Identifiers of nodes, actors and single writes.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A node's identity, made from cluster and node name at its first start, then kept.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u64);

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// An actor, the only issuer of its dots: one opening of one partition by one process (PROTOCOL
/// rule R1).
///
/// `incarnation` is 64 random bits per opening, never a timestamp: two openings in the
/// same microsecond must not share an actor.
///
/// Encoded as two numbers, or as an index if the stream has named the actor before: see
/// [`ActorNames`](super::ActorNames).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActorId {
    /// The node that opened the partition.
    pub node: NodeId,
    /// Random bits that distinguish this opening from all others.
    pub incarnation: u64,
}

impl ActorId {
    /// One of several actors that are drawn together, such as one for each partition. The encodings of
    /// such actors differ only in their last bytes, so the journal compresses them.
    pub fn numbered(self, number: u16) -> Self {
        Self {
            incarnation: self.incarnation ^ u64::from(number).swap_bytes(),
            ..self
        }
    }
}

impl fmt::Debug for ActorId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:016x}", self.node, self.incarnation)
    }
}

/// One write: the `n`-th that `actor` issued, counted from 1.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    /// The actor that issued the write.
    pub actor: ActorId,
    /// The write's number among that actor's writes, counted from 1.
    pub n: u64,
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.actor, self.n)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn numbered_actors_all_differ() {
        let all = BTreeSet::from_iter((0..=u16::MAX).map(|n| ActorId::default().numbered(n)));
        assert_eq!(all.len(), 1 << u16::BITS);
    }
}
