//! Inputs and outputs of membership.

use std::net::SocketAddr;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::placement::Founding;

use super::cluster::{ClusterCard, Mismatch};
use super::member::{Identity, Member};
use super::packet::Packet;

/// The process that sent a datagram, as authenticated by its seal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The node's id.
    pub id: NodeId,
    /// The generation at which the process started.
    pub session: u64,
}

/// An input of membership.
#[derive(Clone, Debug)]
pub enum Input {
    /// A datagram arrived and was authenticated and decoded.
    Packet {
        /// The source address.
        from: SocketAddr,
        /// The process that sealed the datagram.
        sender: Sender,
        /// The decoded packet.
        packet: Packet,
    },
    /// The resolved addresses of the seeds; they replace the earlier ones.
    Seeds(Vec<SocketAddr>),
    /// Identities from gossiped node facts. Used only for nodes that SWIM does not know.
    Heard(Vec<Identity>),
    /// The cluster that this node belongs to now.
    Cluster(ClusterCard),
    /// Leave the cluster: tell all members, then end with [`Event::Left`] about this node.
    Leave,
    /// The driver was stalled for this long; the socket may hold unread replies.
    LocalStall(Duration),
}

/// An output of membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this datagram.
    Send {
        /// The destination address.
        to: SocketAddr,
        /// The packet to send.
        packet: Packet,
    },
    /// Report this event to the node.
    Event(Event),
}

/// A change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A member became active: it is new, or it restarted after it failed or left.
    Joined(Member),
    /// A member did not answer a probe.
    Suspected(Member),
    /// A suspect proved that it is alive, or a member declared failed came back without a restart.
    Recovered(Member),
    /// A member was declared failed.
    Failed(Member),
    /// A member left on purpose. If it is this node, leaving is complete and the machine does
    /// nothing any more.
    Left(Member),
    /// A member restarted before its failure was detected. Everything kept for the old process,
    /// such as connections, is invalid.
    Restarted {
        /// The identity before the restart.
        old: Identity,
        /// The member after the restart.
        new: Member,
    },
    /// This node renewed its identity without a restart: it was declared failed by mistake, or the
    /// cluster remembered a greater generation of it. If the generation changed, the driver should
    /// store it.
    Renewed(Identity),
    /// Another live process has this node's name and keeps it. Until the name is free, this node is
    /// inactive: it has left, its member list is empty, and it asks for the name again every few
    /// seconds.
    Conflict {
        /// The process that has the name.
        holder: Identity,
    },
    /// Another node refused this node, or this node refused it. Reported at most once a minute per
    /// address.
    Refused {
        /// The other node's address.
        from: SocketAddr,
        /// The reason.
        reason: RefusedReason,
        /// Whether the refusal came from a member of this node's own cluster, or of the cluster
        /// that it asked to join. This node then cannot join with its present settings.
        is_final: bool,
    },
}

/// Why two nodes did not join.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RefusedReason {
    /// Cluster-wide settings differ.
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
    /// A live member has the name.
    #[error("the node name is in use by the live member at {}, give every node its own name", .0.addr)]
    NameTaken(Identity),
    /// The cluster is full.
    #[error("the cluster has {0} members, the most that it may have")]
    Full(u32),
    /// The nodes belong to two different established clusters.
    #[error(
        "it belongs to another cluster ({} there, {} here); the two stay apart unless they are merged with `netdb merge`",
        .theirs.id(), .ours.id()
    )]
    OtherCluster {
        /// The founding of this node's cluster.
        ours: Founding,
        /// The founding of the other node's cluster.
        theirs: Founding,
    },
}
