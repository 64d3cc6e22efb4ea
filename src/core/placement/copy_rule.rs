//! Whether a cluster may divide its data among its members when it grows.
//!
//! A script or transaction over keys with different owners works only while every member has all
//! data. So a cluster that was given no number of replicas keeps full copies. The first such script
//! makes any cluster keep full copies until an operator agrees to sharding.
//!
//! The roster stores the rule like the number of replicas: as the departure of an id that no node
//! has. Placement reads the rule from the roster, so members that join at the same time cannot
//! shard the data before the rule takes effect.

use super::member::{Departure, Record};
use crate::clock::NodeId;

/// Why a cluster has [`CopyRule::FullCopies`], for operators.
pub const WHY_FULL_COPIES: &str = "scripts or transactions have used keys without a common {tag}";

/// Why a cluster has [`CopyRule::FullByDefault`], for operators.
pub const WHY_FULL_BY_DEFAULT: &str = "the cluster was created without --replicas";

/// From this many members on, a cluster with full copies says that sharding would give room. With
/// three replicas, six members would hold twice as much.
pub const ROOM_ADVICE_MEMBERS_MIN: usize = 6;

/// How a cluster with full copies gets more room, for operators.
pub const ROOM_ADVICE: &str = "With full copies, more members add no room. For room, give the keys \
    of each script and transaction a common {tag}, then: netdb replicas --accept-sharding 3";

/// The version of the fact that marks full copies as the default. No fact has a lower version, so
/// the rule that a script sets replaces the default.
const DEFAULT_VERSION: u64 = 1;

/// What operators accept with sharding.
pub const SHARDING_COSTS: &str = "With fewer replicas than members, scripts and transactions over \
    keys without a common {tag} get CROSSSLOT; with key placement hash, so does every one that \
    uses several keys";

/// What decides the number of replicas. A cluster only moves down this list, and when rosters are
/// merged the later rule wins. So scripts that still run cannot undo an operator's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyRule {
    /// The configured number of replicas applies. Nothing has needed full copies so far.
    Undecided,
    /// Every member has all data, because no number was configured. No script relies on that yet.
    FullByDefault,
    /// Every member has all data, and scripts or transactions rely on it.
    FullCopies,
    /// The configured number of replicas applies, even if scripts fail because of it.
    ShardingAccepted,
}

impl CopyRule {
    /// The id under which the roster stores the rule.
    pub const ID: NodeId = NodeId(u64::MAX - 1);

    /// Whether every member has all data.
    pub fn keeps_full_copies(self) -> bool {
        matches!(self, Self::FullByDefault | Self::FullCopies)
    }

    /// Whether a script or transaction over keys in different slots changes the rule to
    /// `FullCopies`.
    pub fn yields_to_scripts(self) -> bool {
        matches!(self, Self::Undecided | Self::FullByDefault)
    }

    /// The rule as a fact of the roster.
    pub(super) fn departure(self, version: u64) -> Departure {
        let (incarnation, version) = match self {
            Self::Undecided => (0, version),
            Self::FullByDefault => (1, DEFAULT_VERSION),
            Self::FullCopies => (1, version.max(DEFAULT_VERSION + 1)),
            Self::ShardingAccepted => (2, version),
        };
        Departure {
            incarnation,
            version,
        }
    }

    /// The rule in the roster's record of [`ID`](Self::ID); none if the record is not valid.
    pub(super) fn of(record: &Record) -> Option<Self> {
        let fact = record.fact()?;
        match (fact.incarnation, fact.version) {
            (1, DEFAULT_VERSION) => Some(Self::FullByDefault),
            (1, _) => Some(Self::FullCopies),
            (2, _) => Some(Self::ShardingAccepted),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::{Keyspace, Phase, Placement, Profile, REPLICAS_MAX, Roster};

    #[test]
    fn the_default_never_replaces_a_later_rule() {
        let mut roster = Roster::default();
        for rule in [
            CopyRule::FullByDefault,
            CopyRule::FullCopies,
            CopyRule::ShardingAccepted,
        ] {
            roster.set_copy_rule(rule).unwrap();
            roster.set_copy_rule(CopyRule::FullByDefault).unwrap();
            assert_eq!(roster.copy_rule(), rule);
        }
    }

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
