//! The answers of a node about placement, and about what a change would move.

use std::net::SocketAddr;

use netdb_core::clock::NodeId;
use netdb_core::placement::WEIGHT_DEFAULT;
use netdb_node::Progress;

/// The progress of one member with the partitions that it must fetch or give up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SeatProgress {
    /// Partitions still to fetch or to give up.
    pub to_move: u64,
    /// Partitions fetched and given up in the present or last move.
    pub moved: u64,
    /// Bytes of keys and values fetched in that move.
    pub bytes: u64,
    /// When that move began, in milliseconds since the Unix epoch, by the member's clock; 0 if
    /// never.
    pub since_ms: u64,
    /// When that move ended; 0 while it goes on.
    pub until_ms: u64,
    /// Whether the progress refers to the placement that the answering node knows.
    pub is_current: bool,
}

/// The place of one member in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeatView {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The member's region; empty if none was configured.
    pub region: String,
    /// The member's zone; empty if none was configured.
    pub zone: String,
    /// The member's machine, by its address.
    pub host: String,
    /// The member's share of the partitions, relative to the weights of others.
    pub weight: u32,
    /// `joining`, `active` or `leaving`.
    pub phase: &'static str,
    /// `alive`, `suspect`, `failed` or `stopped`; `unknown` if the member has not answered since
    /// the answering node started, a moment ago; `left` if it has just given up its place.
    pub state: &'static str,
    /// When the member entered this state, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// Partitions that the member owns now.
    pub owns: u32,
    /// Partitions that the member will own after the present changes.
    pub will_own: u32,
    /// The member's progress, once it has reported any.
    pub progress: Option<SeatProgress>,
    /// Whether the member is the answering node itself.
    pub me: bool,
}

/// The placement of partitions, according to a node's roster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementView {
    /// The version of the roster.
    pub roster_version: u64,
    /// A hash of the roster: equal on nodes with the same roster.
    pub roster_fingerprint: u64,
    /// A hash of all owners: equal on nodes with the same placement.
    pub fingerprint: u64,
    /// Number of partitions of the keyspace.
    pub partitions: u16,
    /// Replicas of each partition, if there are enough members.
    pub replicas: u8,
    /// The members, by name.
    pub members: Vec<SeatView>,
}

/// One owner of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerView {
    /// The owner's name.
    pub name: String,
    /// The owner's id.
    pub id: NodeId,
    /// The owner's address for clients, if known.
    pub client_addr: Option<SocketAddr>,
    /// As in [`SeatView`].
    pub state: &'static str,
    /// As in [`SeatView`].
    pub phase: &'static str,
    /// Whether the member owns the key now.
    pub owns_now: bool,
    /// Whether the member will own the key after the present changes.
    pub will_own: bool,
    /// Whether the answering node can reach this member, or is this member.
    pub reachable: bool,
    /// Whether the answering node uses this owner as the primary.
    pub decides: bool,
    /// Whether the owner is the answering node itself.
    pub me: bool,
}

/// The owners of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnersView {
    /// The partition of the key.
    pub partition: u16,
    /// The hash of the key, which determines the partition.
    pub hash: u64,
    /// The present owners in order of preference, then the future ones.
    pub owners: Vec<OwnerView>,
    /// Whether the answering node serves the key itself instead of asking an owner.
    pub serves: bool,
}

/// A member that must confirm its copies before this node gives up its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandoffWait {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// As in [`SeatView`].
    pub state: &'static str,
    /// When the member entered this state, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// Number of partitions that the member must still confirm.
    pub partitions: u64,
}

/// The progress of a change of the roster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalanceView {
    /// This node's phase; `none` if it is not a member.
    pub phase: &'static str,
    /// This node's progress.
    pub own: Progress,
    /// Copies of partitions that members must still make until the future owners are the owners.
    pub copies: u64,
    /// Partitions that all members must still fetch or give up, as far as they have reported.
    pub to_move: u64,
    /// Partitions that members have fetched and given up in this change.
    pub moved: u64,
    /// Bytes that members have fetched in this change.
    pub bytes_moved: u64,
    /// Whether no work is left, as far as the reachable members have reported: no member joins or
    /// leaves, and none has partitions to fetch or to give up.
    pub is_settled: bool,
    /// The members that must confirm before this node gives up copies, by name. A member that is
    /// away delays this node until it is back or removed.
    pub waits_for: Vec<HandoffWait>,
    /// The members, by name.
    pub members: Vec<SeatView>,
}

/// A node that would join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedJoin {
    /// The node's name.
    pub name: String,
    /// The node's region; empty for none.
    pub region: String,
    /// The node's zone; empty for none.
    pub zone: String,
    /// The node's weight.
    pub weight: u32,
}

impl PlannedJoin {
    /// A node of that name with default settings.
    pub fn named(name: String) -> Self {
        Self {
            name,
            region: String::new(),
            zone: String::new(),
            weight: WEIGHT_DEFAULT,
        }
    }
}

/// The effect of a change on one member, in partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMember {
    /// The member's name.
    pub name: String,
    /// `joins`, `leaves` or `stays`.
    pub change: &'static str,
    /// Partitions owned before the change.
    pub before: u32,
    /// Partitions owned after the change.
    pub after: u32,
    /// Copies that the member fetches.
    pub takes: u32,
    /// Copies that the member gives up.
    pub gives: u32,
}

/// What a change would move.
#[derive(Clone, Debug, PartialEq)]
pub struct PlanView {
    /// All members before and after the change, by name.
    pub members: Vec<PlannedMember>,
    /// Copies of partitions that would be made.
    pub copies: u64,
    /// The least number of copies for which each member could get as many partitions.
    pub copies_min: u64,
    /// About how many bytes of keys and values would move, estimated from this node's data.
    pub bytes: u64,
    /// Partitions of the most loaded member after the change, divided by the mean of all members.
    pub imbalance: f64,
}
