//! What tests ask of a member, and the product does not.

use crate::membership::{Membership, Packet};
use crate::protocol::PeerProtocol;

impl Membership {
    /// Makes this member speak an older protocol, like a member of the previous release in a
    /// cluster that is being upgraded.
    #[must_use]
    pub fn speaking(mut self, protocol: PeerProtocol) -> Self {
        self.protocol = protocol;
        self
    }
}

impl Packet {
    /// The first version of the protocol that has this packet.
    pub fn since(&self) -> PeerProtocol {
        match self {
            Self::Introduce { .. } | Self::Enter(..) | Self::Entered(..) | Self::Barred { .. } => {
                PeerProtocol::CLUSTER_IDS
            }
            _ => PeerProtocol::OLDEST,
        }
    }
}
