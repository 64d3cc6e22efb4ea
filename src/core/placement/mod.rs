//! Placement: a pure function from a key to its partition, and from the roster of members to the
//! owners of every partition.
//!
//! The slot of a key gives its partition ([`Keyspace`]). The [`Roster`] has the members that joined
//! and have not departed. [`Placement`] gives each partition its owners, and [`Plan`] shows what a
//! change of the roster would move.
//!
//! *The roster* is a join-semilattice of facts about single members, so nodes that know the same
//! facts have equal rosters, however they learned them. A member states its own facts: that it
//! joins, its profile, its phase. Only its departure may be stated by others too, and only a later
//! incarnation of the member overrides it.
//!
//! *Placement* is weighted rendezvous hashing (`score`): in every partition each member has a score
//! that depends only on the partition, the member and its weight. The owners are the members with
//! the best scores, in distinct zones and there on distinct hosts as far as possible (`field`).
//! Scores are random, so some members are preferred by too many partitions. Each member has a cap
//! near its fair share (`share`) and refuses the partitions above it, those that prefer it least
//! first (`balance`).
//!
//! Invariants:
//!
//! - equal rosters give equal placements, to the bit, on every machine: all arithmetic is in
//!   integers, and all order is by id;
//! - a partition has the configured number of owners, or all members if there are fewer; no member
//!   owns it twice; no two owners share a zone while another zone with members has none, and
//!   likewise for hosts within a zone;
//! - without caps, a member that joins, departs or changes its weight changes at most one owner of
//!   a partition, and only the partitions that it takes or gives move. Caps add a few percent where
//!   they apply, as a [`Plan`] shows; with 5 members they rarely do.
//!
//! *Weights.* A member wins partitions in proportion to its weight, but holds each only once. So a
//! heavy member has less than its proportional share if there are many replicas and few members.
//! With three replicas, a member of twice the weight has 1.45 times as much as another among 5
//! members, 1.8 times among 10, 1.95 times among 50. Among members of a zone that has one replica
//! of each partition, the proportion is exact except for chance.
//!
//! Not here, on purpose: liveness (a crashed member keeps its place until it is removed), a memory
//! of earlier placements, and consensus. Nodes with different rosters have different placements for
//! a while. No write is lost by that, because a copy is dropped only after every owner has been
//! shown to have it (PROTOCOL 3.11).

mod balance;
mod copy_rule;
mod field;
mod founding;
mod keyspace;
mod member;
mod owners;
mod plan;
mod regions;
mod replicas;
mod roster;
mod score;
mod share;
mod split_rule;

#[cfg(test)]
mod tests;

pub use copy_rule::{
    CopyRule, ROOM_ADVICE, ROOM_ADVICE_MEMBERS_MIN, SHARDING_COSTS, WHY_FULL_BY_DEFAULT,
    WHY_FULL_COPIES,
};
pub use founding::{ClusterId, FORMER_IDS_MAX, Founding};
pub use keyspace::{
    KeyPlacement, Keyspace, PARTITIONS_DEFAULT, PartitionId, SYSTEM, SYSTEM_KEY, is_system_key,
};
pub use member::{
    COUNTER_MAX, Claim, Departure, LABEL_BYTES_MAX, Phase, Profile, ProfileError, Record,
    RecordError, WEIGHT_DEFAULT, WEIGHT_MAX,
};
pub use owners::{Placement, stand_ins};
pub use plan::{Move, Plan, Tally};
pub use regions::{RegionRule, Regions, VoterRegions};
pub use replicas::{REPLICAS_MAX, Replicas};
pub use roster::{MEMBERS_MAX, NAMES_MAX, Roster, RosterError};
pub use split_rule::SplitRule;
