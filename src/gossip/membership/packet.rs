//! The packets that members exchange, besides SWIM's own messages.
//!
//! Every packet fits into one datagram ([`PACKET_BYTES_MAX`] encoded). The joining protocol is
//! HELLO, then WELCOME or REFUSED. A node announces itself to SWIM only after WELCOME. Nonces match
//! replies to requests, so that unrequested or repeated replies have no effect.

use netdb_core::clock::NodeId;
use serde::{Deserialize, Serialize};

use super::cluster::{ClusterCard, Fingerprint};
use super::member::{Identity, LEFT_INCARNATION, State};

/// Maximum bytes of one encoded packet: a datagram of 1,400 bytes without the seal and the tags,
/// with a margin for later fields.
pub const PACKET_BYTES_MAX: usize = 1_300;

/// Maximum bytes of one SWIM message, so that its packet stays within [`PACKET_BYTES_MAX`].
pub const SWIM_BYTES_MAX: usize = 1_280;

/// Maximum entries of one [`MemberPage`]: the largest entry encodes to 52 bytes.
pub const ROSTER_ENTRIES_MAX: usize = 24;

/// One datagram of the membership protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Packet {
    /// A request to join, with the sender's identity, cluster-wide settings and cluster card.
    Hello(Box<Hello>, ClusterCard),
    /// The sender of the HELLO may join, and may announce itself to this identity.
    Welcome(Box<Welcome>, ClusterCard),
    /// The sender of the HELLO may not join.
    Refused {
        /// The nonce of the HELLO.
        nonce: u64,
        /// The reason; `None` if the two clusters stay separate.
        refusal: Option<JoinRefusal>,
        /// The sender's cluster card.
        card: ClusterCard,
    },
    /// The receiver did not answer a probe and must prove that it is alive (Lifeguard's buddy
    /// notice). Has the suspect and its incarnation.
    Suspect(Identity, u16),
    /// The sender is alive: the reply to [`Packet::Suspect`]. Has the sender and its present
    /// incarnation.
    Alive(Identity, u16),
    /// A SWIM message, encoded by this module's codec.
    Swim(Vec<u8>),
    /// A request for one page of the member list.
    RosterAsk(RosterAsk),
    /// A page of the member list.
    Roster(MemberPage),
    /// This member leaves on purpose.
    Left(Identity),
    /// The sender has recorded that the receiver leaves.
    LeftAck {
        /// The sender's id.
        by: NodeId,
    },
}

/// A request to join. Often only the receiver's address is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Matches the reply to this request.
    pub nonce: u64,
    /// The sender's identity.
    pub identity: Identity,
    /// The sender's cluster-wide settings.
    pub fingerprint: Fingerprint,
    /// Whether the sender is an active member. Of two processes with one name, an active one keeps
    /// the name against an inactive one.
    pub active: bool,
}

/// The reply to a HELLO from a node that may join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The nonce of the HELLO.
    pub nonce: u64,
    /// The sender's identity.
    pub identity: Identity,
    /// The sender's cluster-wide settings.
    pub fingerprint: Fingerprint,
    /// The entry in the sender's member list about the node that wants to join.
    pub known: Option<RosterEntry>,
}

/// Why a node may not join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinRefusal {
    /// The cluster-wide settings differ; these are the settings of the refusing node.
    Fingerprint(Fingerprint),
    /// The name belongs to a member that has not been declared failed.
    NameTaken {
        /// The member that has the name.
        holder: Identity,
        /// Whether the holder has answered recently. If not, it may be an earlier start of the same
        /// node that will soon be declared failed, so the node should wait.
        answering: bool,
    },
    /// The cluster has the maximum number of members.
    Full {
        /// That maximum.
        members_max: u32,
    },
}

/// A request for one page of the member list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RosterAsk {
    /// Matches the reply to this request.
    pub nonce: u64,
    /// Return only entries with a greater id; `None` starts at the first.
    pub after: Option<NodeId>,
    /// Digest of the sender's own list: an equal list need not be sent.
    pub digest: u64,
}

/// One page of the member list, ordered by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberPage {
    /// The nonce of the request.
    pub nonce: u64,
    /// At most [`ROSTER_ENTRIES_MAX`] entries.
    pub entries: Vec<RosterEntry>,
    /// Whether entries with greater ids follow.
    pub more: bool,
}

/// One member, as the sender sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RosterEntry {
    /// The member's identity.
    pub identity: Identity,
    /// The SWIM incarnation.
    pub incarnation: u16,
    /// The member's state.
    pub state: State,
    /// Seconds since the state changed. With it, all members forget a failed member at about the
    /// same time, and do not learn it again from a member that still remembers it.
    pub age_s: u32,
}

impl RosterEntry {
    /// Whether the entry is valid.
    pub(crate) fn is_possible(&self) -> bool {
        self.identity.check().is_ok() && self.incarnation != LEFT_INCARNATION
    }
}
