//! Chooses the keys to evict: the least useful ones in the next sample of a cursor, the *hand*,
//! that cycles through all keys.
//!
//! The hand goes through memory or the index of hashes, so its keys are a random sample that costs no read
//! of a row, and they lie in few partitions, which share commits and frames.

use bytes::Bytes;
use netdb_core::eviction::{EvictionPolicy, VictimOrder};
use netdb_core::object::{CollectionKind, Namespace, shared_key_of};
use netdb_core::placement::PartitionId;
use netdb_store::{Partition, StoreError};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{DataUsage, EvictionHand};
use crate::collections::evicting::{ends_at_ms, has_claims};
use crate::copies::Copies;

/// The keys that are compared at a time.
const SAMPLE_KEYS: usize = 384;

/// At most one in so many sampled keys is evicted. A larger number costs time, and saves few cache
/// misses.
const SAMPLED_PER_VICTIM: usize = 4;

/// The most keys that are looked at for one sample, if few have an expiry time: some milliseconds.
const EXAMINED_MAX: usize = 8 * SAMPLE_KEYS;

/// The bound of the random worth under a random policy. It is near the worth under other policies,
/// because one sample may have keys of both.
const RANDOM_WORTH_MAX: u64 = 1 << 15;

/// A key that may be evicted. The candidate with the least worth goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct EvictionCandidate {
    worth: u64,
    partition: PartitionId,
    place: usize,
    key: Bytes,
}

impl EvictionHand {
    /// At most `count` keys of these namespaces, in the order of their partitions.
    pub(super) fn choose(
        &mut self,
        copies: &Copies,
        usage: &DataUsage,
        namespaces: u128,
        count: usize,
        wall_ms: u64,
    ) -> Vec<(PartitionId, Bytes)> {
        let (view, partitions) = (copies.view(), copies.keyspace().partitions);
        let (mut sample, mut examined, mut passed) = (Vec::with_capacity(SAMPLE_KEYS), 0, 0);
        while sample.len() < SAMPLE_KEYS && examined < EXAMINED_MAX && passed < partitions {
            let shard = copies.shard_of(self.partition).lock();
            let copy = shard
                .partition(self.partition)
                .filter(|copy| copy.rows().is_whole() && view.group(copy.id()).is_owner);
            let mut rest = Namespace::among(namespaces).filter(|one| *one >= self.namespace);
            let Some((copy, namespace)) = copy
                .and_then(|copy| Some((copy, rest.find(|one| copy.keys().share(*one).keys > 0)?)))
            else {
                passed += self.pass(None, partitions);
                continue;
            };
            let from = if namespace == self.namespace {
                self.cursor
            } else {
                0
            };
            // What cannot be read is counted as damage, and passed over here.
            let (found, next) = copy
                .keys()
                .sample(namespace, from, SAMPLE_KEYS - sample.len())
                .unwrap_or_default();
            examined += found.len().max(1);
            // The rows of values have the names of their keys.
            copies
                .changes()
                .history()
                .warm(found.iter().map(|name| &name[..]));
            for name in found {
                let (partition, key) = (copy.id(), shared_key_of(&name));
                if let Ok(Some(worth)) = worth(
                    copies,
                    copy,
                    &name,
                    &key,
                    usage.policies[namespace.index()],
                    wall_ms,
                ) {
                    sample.push(EvictionCandidate {
                        worth,
                        partition,
                        place: sample.len(),
                        key,
                    });
                }
            }
            passed += self.pass(
                next.map(|cursor| (namespace, cursor))
                    .or_else(|| Some((rest.next()?, 0))),
                partitions,
            );
        }
        let count = count.min(sample.len().div_ceil(SAMPLED_PER_VICTIM));
        if count < sample.len() {
            sample.select_nth_unstable(count);
        }
        let mut victims = Vec::from_iter(
            sample
                .into_iter()
                .take(count)
                .map(|one| (one.partition, one.key)),
        );
        victims.sort_unstable();
        victims.dedup();
        victims
    }

    /// Moves the hand to `next` in its partition, or else to the next partition. Returns the number
    /// of partitions passed: 0 or 1.
    fn pass(&mut self, next: Option<(Namespace, u64)>, partitions: u16) -> u16 {
        (self.namespace, self.cursor) = next.unwrap_or_default();
        let passed = u16::from(next.is_none());
        self.partition.0 = (self.partition.0 + passed) % partitions;
        self.fruitless += u32::from(passed);
        passed
    }
}

/// How much it is worth to keep a key that has a row or collection of this name; none if it must stay.
fn worth(
    copies: &Copies,
    copy: &Partition,
    name: &Bytes,
    key: &Bytes,
    policy: EvictionPolicy,
    wall_ms: u64,
) -> Result<Option<u64>, StoreError> {
    if CollectionKind::ordered_of(name).is_some() && has_claims(copy.keys(), key)? {
        return Ok(None);
    }
    let ends_at_ms = || ends_at_ms(copy.keys(), key);
    Ok(match policy.order() {
        None => None,
        Some(VictimOrder::Ttl) => ends_at_ms()?.map(|at_ms| at_ms.saturating_sub(wall_ms)),
        Some(_) if matches!(policy, EvictionPolicy::Volatile(_)) && ends_at_ms()?.is_none() => None,
        Some(VictimOrder::Random) => Some(xxh3_64_with_seed(key, wall_ms) % RANDOM_WORTH_MAX),
        Some(order) => Some(copies.changes().history().worth(key, order)),
    })
}
