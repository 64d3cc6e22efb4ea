//! Whether a cluster may divide its data among its members when it grows.
//!
//! A script or transaction over keys that lie apart works only while every member has all data. So
//! the first one makes the cluster keep full copies, until an operator agrees to sharding. Like the
//! number of replicas, that is a fact of the roster: the departure of an id that no node has.
//! Placement follows it directly, so members that join at the same time cannot outrun it.

use super::member::{Departure, Record};
use crate::clock::NodeId;

/// Why a cluster keeps full copies, for operators.
pub const WHY_FULL_COPIES: &str = "scripts or transactions have used keys that do not lie together";

/// What operators accept with sharding.
pub const SHARDING_COSTS: &str = "With fewer replicas than members, scripts and transactions over \
    keys without a common {tag} get CROSSSLOT; with key placement hash, all over several keys do";

/// What decides the number of replicas. A cluster only moves down this list, and when rosters are
/// merged the later rule wins. So scripts that still run cannot undo an operator's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyRule {
    /// The number that was set. Nothing has needed full copies so far.
    Undecided = 0,
    /// Every member has all data.
    FullCopies = 1,
    /// The number that was set, whatever fails because of it.
    ShardingAccepted = 2,
}

impl CopyRule {
    /// The id under which the roster stores the rule.
    pub const ID: NodeId = NodeId(u64::MAX - 1);

    /// The rule as a fact of the roster.
    pub(super) fn departure(self, version: u64) -> Departure {
        Departure {
            incarnation: self as u64,
            version,
        }
    }

    /// The rule in the roster's record of [`ID`](Self::ID); none if the record is not valid.
    pub(super) fn of(record: &Record) -> Option<Self> {
        let fact = record.departure.filter(|_| record.claim.is_none())?;
        let mut stated = [Self::FullCopies, Self::ShardingAccepted].into_iter();
        stated.find(|rule| *rule as u64 == fact.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::{Keyspace, Phase, Placement, Profile, REPLICAS_MAX, Roster};

    #[test]
    fn full_copies_go_beyond_the_most_replicas_until_sharding_is_accepted() {
        let (mut roster, keyspace) = (Roster::default(), Keyspace::by_hash(4, 0));
        let mut accepted = roster.clone();
        accepted.set_copy_rule(CopyRule::ShardingAccepted).unwrap();
        for id in (1..=REPLICAS_MAX + 2).map(|n| NodeId(n.into())) {
            roster.join(id, 1, Profile::new(id, "n")).unwrap();
            roster.advance(id, Phase::Active).unwrap();
        }
        roster.set_copy_rule(CopyRule::FullCopies).unwrap();
        let placement = Placement::of(&roster, keyspace, 3);
        assert_eq!(placement.replicas(), REPLICAS_MAX + 2);
        assert!(
            keyspace
                .all()
                .all(|id| placement.current(id).len() == roster.len())
        );
        roster.merge(&accepted).unwrap();
        assert_eq!(Placement::of(&roster, keyspace, 3).replicas(), 3);
        assert!(
            roster
                .join(CopyRule::ID, 9, Profile::new(NodeId(1), "n"))
                .is_err()
        );
    }
}
