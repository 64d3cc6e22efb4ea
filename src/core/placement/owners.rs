//! The owners of every partition, as a pure function of the roster.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::Xxh3Default;

use super::balance::place;
use super::copy_rule::CopyRule;
use super::field::Field;
use super::keyspace::{Keyspace, PartitionId};
use super::member::{Claim, Phase};
use super::regions::Regions;
use super::replicas::Replicas;
use super::roster::Roster;
use super::score::RaceTime;
use super::share::{SLACK_PERCENT, cap, shares};
use crate::clock::NodeId;

/// The owners of every partition for one roster, now and after the changes under way.
///
/// - The *current* owners are chosen among active and leaving members. They serve the partition,
///   and only they count for the consistency level of a write.
/// - The *target* owners are chosen among joining and active members. A target owner that is not a
///   current one is a future owner: it gets every write and fetches older ones by transfer, but
///   neither serves nor counts.
/// - The *successors* are chosen among active members only: they are the owners if all leaving
///   members depart and nobody joins. They differ from the targets only while members leave and
///   others join. They hold the partition too; otherwise a leaving member would have to wait for a
///   joining one, which may have died.
/// - So a write goes to all of them, the [`recipients`](Self::recipients) (PROTOCOL 3.11).
/// - A joining member with the seat of another replaces it. The old member is no target owner, but
///   a current one until the new member is active and has stated the old one's departure.
///
/// A member becomes an owner by its own claim, [`Phase::Active`], and counts from that moment. It
/// may make the claim only when it holds all partitions that it owns in the roster *with that
/// claim*. These can be more than its targets while others join or leave: it may own a partition
/// only until one of them takes it. A leaving member is an owner until it departs, which it may do
/// when the successors of each of its partitions hold that partition.
///
/// While the cluster changes its number of replicas, there are as many current owners as before the
/// change, and as many target owners and successors as after it.
///
/// Each region is placed by itself, and gets the full number of replicas. The owners in the home
/// region come first.
///
/// Owners are in order of preference. Nodes learn of a new roster at different times, so their
/// placements differ for a while. This is safe because of the rule by which copies are dropped
/// (PROTOCOL 3.11), not because of placement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    keyspace: Keyspace,
    replicas: Replicas,
    copy_rule: CopyRule,
    regions: Option<Regions>,
    roster_version: u64,
    fingerprint: u64,
    current: Vec<Vec<NodeId>>,
    /// The members and their phases, sorted by id. Some members may own nothing.
    members: Vec<(NodeId, Phase)>,
    /// None if the target owners are the current ones.
    target: Option<Vec<Vec<NodeId>>>,
    /// None if the successors are the target owners.
    successors: Option<Vec<Vec<NodeId>>>,
    /// The target owners that are no current ones. Empty if the target owners are the current ones.
    future: Vec<Vec<NodeId>>,
}

impl Placement {
    /// The placement for `roster`: the same on all nodes with the same roster. `replicas` is the
    /// number of owners of each partition, unless the roster has another number or keeps full
    /// copies.
    pub fn of(roster: &Roster, keyspace: Keyspace, replicas: u8) -> Self {
        Self::with_slack(roster, keyspace, replicas, SLACK_PERCENT)
    }

    /// As [`Self::of`], with another slack of the caps, to measure its cost.
    pub(super) fn with_slack(
        roster: &Roster,
        keyspace: Keyspace,
        replicas: u8,
        slack_percent: u64,
    ) -> Self {
        let replicas = roster.replicas().unwrap_or(Replicas::fixed(replicas));
        let copy_rule = roster.copy_rule();
        let least = if copy_rule.keeps_full_copies() {
            roster.len()
        } else {
            0
        };
        let taken: BTreeSet<NodeId> = roster
            .members()
            .filter(|(_, claim)| claim.phase == Phase::Joining)
            .map(|(_, claim)| claim.profile.seat)
            .collect();
        let is_target = |claim: &Claim| match claim.phase {
            Phase::Joining => true,
            Phase::Active => !taken.contains(&claim.profile.seat),
            Phase::Leaving => false,
        };
        let regions = roster
            .region_rule()
            .map(|rule| Regions::new(rule, roster.members()));
        let region_of = |id| regions.as_ref().and_then(|regions| regions.of(id));
        let owners = |count: u8, counts: &dyn Fn(&Claim) -> bool| {
            let mut among = Vec::from_iter(roster.members().filter(|(_, claim)| counts(claim)));
            among.sort_by_key(|(id, _)| region_of(*id));
            let mut all = vec![Vec::new(); keyspace.all_and_system().count()];
            for region in among.chunk_by(|one, next| region_of(one.0) == region_of(next.0)) {
                let placed = owners(
                    region.iter().copied(),
                    &keyspace,
                    least.max(count.into()),
                    slack_percent,
                );
                all.iter_mut()
                    .zip(placed)
                    .for_each(|(all, more)| all.extend(more));
            }
            all
        };
        let members: Vec<(NodeId, Phase)> = roster
            .members()
            .map(|(id, claim)| (id, claim.phase))
            .collect();
        let any = |phase: Phase| members.iter().any(|(_, one)| *one == phase);
        let (joins, leaves) = (any(Phase::Joining), any(Phase::Leaving));
        let changes = joins || leaves || replicas.is_changing();
        let mut placement = Self {
            keyspace,
            replicas,
            copy_rule,
            roster_version: roster.version(),
            fingerprint: 0,
            current: owners(replicas.count(), &|claim| claim.phase.is_current()),
            target: changes.then(|| owners(replicas.next(), &is_target)),
            successors: (joins && leaves)
                .then(|| owners(replicas.next(), &|claim| claim.phase == Phase::Active)),
            future: Vec::new(),
            members,
            regions,
        };
        let changed = placement.target.iter().flatten().zip(&placement.current);
        placement.future = Vec::from_iter(changed.map(|(target, current)| only(target, current)));
        placement.fingerprint = placement.hash();
        placement
    }

    /// How keys map to partitions.
    pub fn keyspace(&self) -> Keyspace {
        self.keyspace
    }

    /// Number of replicas of each partition, if there are enough members.
    pub fn replicas(&self) -> u8 {
        if !self.copy_rule.keeps_full_copies() {
            return self.replicas.count();
        }
        let owners = u8::try_from(self.current(PartitionId(0)).len()).unwrap_or(u8::MAX);
        owners.max(self.replicas.count())
    }

    /// What decides the number of replicas.
    pub fn copy_rule(&self) -> CopyRule {
        self.copy_rule
    }

    /// The regions; none while the cluster has none.
    pub fn regions(&self) -> Option<&Regions> {
        self.regions.as_ref()
    }

    /// Whether two members are in different regions.
    pub fn are_apart(&self, one: NodeId, other: NodeId) -> bool {
        let both = self
            .regions()
            .and_then(|regions| regions.of(one).zip(regions.of(other)));
        both.is_some_and(|(one, other)| one != other)
    }

    /// Whether a member is outside the home region.
    pub fn is_abroad(&self, member: NodeId) -> bool {
        self.regions().and_then(|regions| regions.of(member)) > Some(Regions::HOME)
    }

    /// Whether the cluster is changing its number of replicas.
    pub fn changes_replicas(&self) -> bool {
        self.replicas.is_changing()
    }

    /// The version of the roster from which the placement was computed.
    pub fn roster_version(&self) -> u64 {
        self.roster_version
    }

    /// A hash of all owners: equal on nodes with the same placement.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// The owners of `partition`, the preferred first. Empty if the partition does not exist or all
    /// members are joining.
    pub fn current(&self, partition: PartitionId) -> &[NodeId] {
        self.at(&self.current, partition)
    }

    /// The owners of `partition` after the changes under way, the preferred first.
    pub fn target(&self, partition: PartitionId) -> &[NodeId] {
        self.at(self.target.as_ref().unwrap_or(&self.current), partition)
    }

    /// The target owners of `partition` that are no current owners yet, the preferred first.
    pub fn future(&self, partition: PartitionId) -> &[NodeId] {
        self.at(&self.future, partition)
    }

    /// The members, by id. If there are many more members than partitions, some own none.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, Phase)> {
        self.members.iter().copied()
    }

    /// The owners of `partition` if all leaving members depart and nobody joins.
    pub fn successors(&self, partition: PartitionId) -> &[NodeId] {
        match &self.successors {
            Some(successors) => self.at(successors, partition),
            None => self.target(partition),
        }
    }

    /// The members that get the writes of `partition`: current owners, then future owners, then the
    /// other successors.
    pub fn recipients(&self, partition: PartitionId) -> impl Iterator<Item = NodeId> {
        let (current, target) = (self.current(partition), self.target(partition));
        let successors = self.at(self.successors.as_deref().unwrap_or_default(), partition);
        let successors =
            (successors.iter()).filter(move |one| !current.contains(one) && !target.contains(one));
        let future = self.future(partition);
        current.iter().chain(future).chain(successors).copied()
    }

    fn at<'a>(&self, owners: &'a [Vec<NodeId>], partition: PartitionId) -> &'a [NodeId] {
        let place = self.keyspace.place_of(partition);
        let owners = place.and_then(|place| owners.get(place));
        owners.map_or(&[], Vec::as_slice)
    }

    /// Hashes the owners of all partitions but the system partition, whose owners are all members.
    fn hash(&self) -> u64 {
        let mut hash = Xxh3Default::new();
        hash.update(&self.keyspace.partitions.to_le_bytes());
        hash.update(&self.keyspace.hash_seed.to_le_bytes());
        hash.update(&[self.replicas.count()]);
        for partition in self.keyspace.all() {
            for owners in [self.current(partition), self.target(partition)] {
                hash.update(&(owners.len() as u64).to_le_bytes());
                for owner in owners {
                    hash.update(&owner.0.to_le_bytes());
                }
            }
        }
        hash.digest()
    }
}

/// The owners among `these` that are not among `those`, in their order.
pub(super) fn only(these: &[NodeId], those: &[NodeId]) -> Vec<NodeId> {
    if these == those {
        return Vec::new();
    }
    Vec::from_iter(these.iter().copied().filter(|one| !those.contains(one)))
}

/// The members that may stand in for a dead owner of `partition`, the preferred first: all active
/// and leaving members except the `recipients` of its writes. The order does not depend on load, so
/// nodes that miss the same owner choose the same stand-in.
pub fn stand_ins(
    roster: &Roster,
    keyspace: Keyspace,
    partition: PartitionId,
    recipients: &[NodeId],
) -> Vec<NodeId> {
    let others = roster
        .members()
        .filter(|(id, claim)| claim.phase.is_current() && !recipients.contains(id));
    let mut ranked: Vec<(RaceTime, NodeId)> = others
        .map(|(id, claim)| {
            let (seat, weight) = (claim.profile.seat, claim.profile.weight);
            (RaceTime::of(&keyspace, partition, seat, weight), id)
        })
        .collect();
    ranked.sort_unstable();
    ranked.into_iter().map(|(_, id)| id).collect()
}

/// The owners of each partition, in the order of [`Keyspace::all_and_system`]. All members own the
/// system partition.
fn owners<'a>(
    members: impl Iterator<Item = (NodeId, &'a Claim)>,
    keyspace: &Keyspace,
    replicas: usize,
    slack_percent: u64,
) -> Vec<Vec<NodeId>> {
    let field = Field::new(members);
    let shares = shares(&field, replicas);
    let caps: Vec<usize> = (field.competitors.iter().zip(shares))
        .map(|(one, share)| cap(share, keyspace.partitions, slack_percent, one.seat))
        .collect();
    let placed = place(&field, keyspace, replicas, &caps)
        .into_iter()
        .map(|chosen| {
            chosen
                .iter()
                .map(|&index| field.competitors[index].id)
                .collect()
        });
    let everyone = field.competitors.iter().map(|one| one.id).collect();
    placed.chain([everyone]).collect()
}
