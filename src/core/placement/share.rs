//! The fair share of each member: its expected number of replicas, in proportion to weight as far
//! as zones and hosts allow.
//!
//! A partition has at most one replica on a member, and at most one in a zone if there are as many
//! zones as replicas. So a member with half of the total weight of three cannot have half of all
//! replicas, and a small zone that every partition needs has more than its weight suggests.
//! Replicas are divided first among zones, then among the hosts of each zone, then among the
//! members of each host. Each time they are divided in proportion to weight, within the minimum and
//! maximum that the choice of owners allows.

use xxhash_rust::xxh3::xxh3_64;

use super::field::Field;
use crate::clock::NodeId;

/// Fractional bits of a share.
const POINT: u32 = 20;

/// A zone, a host or a member that gets a share.
#[derive(Clone, Copy, Default)]
struct FailureDomain {
    weight: u64,
    /// The most replicas of one partition that it can have: its number of members.
    members: u64,
}

/// The expected number of replicas of one partition for each competitor, with [`POINT`] fractional
/// bits.
pub(super) fn shares(field: &Field, replicas: usize) -> Vec<u64> {
    let mut zones = vec![FailureDomain::default(); field.zones];
    let mut hosts = vec![FailureDomain::default(); field.hosts];
    let mut zone_of = vec![0; field.hosts];
    for one in &field.competitors {
        for part in [&mut zones[one.zone], &mut hosts[one.host]] {
            part.weight += u64::from(one.weight);
            part.members += 1;
        }
        zone_of[one.host] = one.zone;
    }
    let replicas = replicas.min(field.competitors.len()) as u64;
    let of_zones = divide(replicas << POINT, &zones);
    let of_hosts = divide_each(&of_zones, &hosts, &zone_of);
    let members: Vec<FailureDomain> = field
        .competitors
        .iter()
        .map(|one| FailureDomain {
            weight: u64::from(one.weight),
            members: 1,
        })
        .collect();
    let host_of: Vec<usize> = field.competitors.iter().map(|one| one.host).collect();
    divide_each(&of_hosts, &members, &host_of)
}

/// Divides each of `totals` among its own parts; `owner` has the index of the total for each part.
fn divide_each(totals: &[u64], parts: &[FailureDomain], owner: &[usize]) -> Vec<u64> {
    let mut within = vec![Vec::new(); totals.len()];
    for (index, &whole) in owner.iter().enumerate() {
        within[whole].push(index);
    }
    let mut shares = vec![0; parts.len()];
    for (indices, &total) in within.iter().zip(totals) {
        let few: Vec<FailureDomain> = indices.iter().map(|&index| parts[index]).collect();
        for (&index, share) in indices.iter().zip(divide(total, &few)) {
            shares[index] = share;
        }
    }
    shares
}

/// Divides `total` among `parts` in proportion to weight, each within its minimum and maximum: a
/// part gets a second replica only when all parts that can have one have their first.
fn divide(total: u64, parts: &[FailureDomain]) -> Vec<u64> {
    let filled = |level: u64| -> u64 { parts.iter().map(|part| part.members.min(level)).sum() };
    let mut level = 0;
    while filled(level + 1) > filled(level) && filled(level + 1) << POINT <= total {
        level += 1;
    }
    let least = |part: &FailureDomain| part.members.min(level) << POINT;
    let most = |part: &FailureDomain| part.members.min(level + 1) << POINT;
    // Bisection for the share per weight at which the whole total is given away. At the upper end
    // all parts have their maximum.
    let at = |per_weight: u64, part: &FailureDomain| {
        let share = (u128::from(per_weight) * u128::from(part.weight)) >> POINT;
        u64::try_from(share)
            .unwrap_or(u64::MAX)
            .clamp(least(part), most(part))
    };
    let given = |per_weight: u64| -> u64 { parts.iter().map(|part| at(per_weight, part)).sum() };
    let (mut low, mut high) = (0, (level + 1) << (2 * POINT));
    while low < high {
        let middle = low.midpoint(high);
        if given(middle) < total {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    parts.iter().map(|part| at(low, part)).collect()
}

/// How far a member's cap is above its fair number of partitions, in percent of that number's
/// square root, which is about its random deviation.
///
/// Better balance costs more movement: if a new member takes a partition from a member at its cap,
/// that member takes back one that it had refused. With this slack few members are at their caps,
/// whatever the size of the cluster, and a change moves a few percent more than necessary (a test
/// prints the table). With 50 members, the highest load is 1.41 times the mean, and a join moves 5
/// % more than necessary; at 100 percent it is 1.30 and 12 %, without caps 1.61 and 0 %.
pub(super) const SLACK_PERCENT: u64 = 150;

/// The most partitions for the member with `seat` and this `share` of each partition.
///
/// The fraction is rounded up or down by the seat's hash. If it were rounded up for all, one more
/// member could lower all caps by one at once, and many partitions would move for nothing.
pub(super) fn cap(share: u64, partitions: u16, slack_percent: u64, seat: NodeId) -> usize {
    let fair = share * u64::from(partitions);
    let deviation = (fair << POINT).isqrt();
    let dither = xxh3_64(&seat.0.to_le_bytes()) >> (64 - POINT);
    let most = fair + deviation * slack_percent / 100 + dither;
    usize::try_from(most >> POINT).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ONE: u64 = 1 << POINT;

    fn part(weight: u64, members: u64) -> FailureDomain {
        FailureDomain { weight, members }
    }

    #[test]
    fn shares_follow_weights_within_what_a_part_can_have() {
        let half = ONE / 2;
        let five = [2, 1, 1, 1, 1].map(|weight| part(weight, 1));
        assert_eq!(divide(3 * ONE, &five), [ONE, half, half, half, half]);
        let heavy = [9, 1, 1].map(|weight| part(weight, 1));
        assert_eq!(divide(2 * ONE, &heavy), [ONE, half, half]);
        let zones = [part(1, 1), part(8, 8), part(8, 8)];
        assert_eq!(divide(3 * ONE, &zones), [ONE; 3]);
        assert_eq!(divide(5 * ONE, &zones), [ONE, 2 * ONE, 2 * ONE]);
        assert_eq!(divide(0, &zones), [0; 3]);
        assert_eq!(divide(ONE, &[]), [0; 0]);
    }

    proptest! {
        #[test]
        fn all_is_given_away_and_no_part_has_more_than_it_can(
            parts in prop::collection::vec((1..10_000u64, 1..9u64), 1..40),
            replicas in 0..20u64,
        ) {
            let parts: Vec<FailureDomain> = parts.iter().map(|&(weight, members)| part(weight, members)).collect();
            let room: u64 = parts.iter().map(|part| part.members).sum();
            let total = replicas.min(room) << POINT;
            let shares = divide(total, &parts);
            let given: u64 = shares.iter().sum();
            // One unit of the bisection, for each part, is as near as it comes.
            prop_assert!(given >= total && given - total <= parts.len() as u64 * 2, "{given} of {total}");
            for (share, part) in shares.iter().zip(&parts) {
                prop_assert!(*share <= part.members << POINT);
            }
        }
    }
}
