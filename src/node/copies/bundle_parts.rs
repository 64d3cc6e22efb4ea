//! Which copies may lack a part of a bundle that other copies of this node have (PROTOCOL 3.16).
//!
//! Anti-entropy brings one partition at a time, so it may bring a part of a bundle before the rest.
//! The bundle's own node had all parts by then. So a copy has its part once it has reached the clocks
//! that the other owners of the region had after that fetch.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use netdb_core::clock::Hlc;
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_replication::{BundleRun, Ordered, OrderedGuard, Rank, Request};
use netdb_store::InjectedFault;

use super::Copies;

impl Copies {
    /// Lets `write` run the `requests` of a bundle, which write to these partitions. Their timestamp is
    /// later than every version which the bundle replaces, also if a fetch has brought only a part of
    /// another bundle (R69). The caller must hold no shard lock.
    pub fn write_bundle<'r, T>(
        &self,
        wall_ms: u64,
        ids: &[PartitionId],
        requests: impl IntoIterator<Item = &'r Request>,
        write: impl FnOnce(BundleRun) -> T,
    ) -> T {
        let deletes_any = !self.breaks(InjectedFault::SkipMissingKeys)
            && (requests.into_iter()).any(|request| self.finds_deleted_key(request, wall_ms));
        let _no_fetch = (!ids.is_empty()).then(|| self.bundle_parts.changing.lock());
        let seen = ids
            .iter()
            .filter(|_| !self.breaks(InjectedFault::StampByWallClock));
        let seen = seen.filter_map(|id| self.with_copy(*id, |copy| copy.last_timestamp(wall_ms)));
        let timestamp = seen.max().unwrap_or(Hlc::at(wall_ms)).next_of_bundle();
        write(BundleRun {
            timestamp: Hlc(timestamp.0 + u64::from(self.breaks(InjectedFault::ReviewBundles))),
            deletes_any,
        })
    }

    /// Whether a request deletes a key that exists in this node's copy.
    fn finds_deleted_key(&self, request: &Request, wall_ms: u64) -> bool {
        let Request::Delete { key, .. } = request else {
            return false;
        };
        let id = request.partition(&self.keyspace());
        let shown = self.with_copy(id, |copy| copy.keys().shown(key, wall_ms));
        matches!(shown, Some(Ok(Some(_))))
    }
}

/// For one partition, the numbers of two fetches.
#[derive(Default)]
struct PartitionFetches {
    /// The last fetch of this partition.
    own: AtomicU64,
    /// The last fetch of any partition after which this one has caught up.
    followed: AtomicU64,
}

/// The fetches that have brought plain writes of this region. They are numbered from one.
pub struct BundleParts {
    last: AtomicU64,
    partitions: Box<[PartitionFetches]>,
    /// Held while a bundle is written, and while such a fetch is merged.
    changing: Ordered<()>,
}

impl BundleParts {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        let partitions = keyspace.all().map(|_| PartitionFetches::default());
        Self {
            last: AtomicU64::new(0),
            partitions: partitions.collect(),
            changing: Ordered::new(Rank::Bundle, ()),
        }
    }

    fn of(&self, id: PartitionId) -> Option<&PartitionFetches> {
        self.partitions.get(usize::from(id.0))
    }

    /// Notes a fetch, whose rows are merged before the result is dropped.
    pub(crate) fn begin_fetch(&self, id: PartitionId) -> OrderedGuard<'_, ()> {
        let no_bundle = self.changing.lock();
        let number = self.last_fetch() + 1;
        // A reader that has seen the number of a fetch must also find its partition lacking.
        self.of(id).map(|of| of.own.fetch_max(number, SeqCst));
        self.last.store(number, SeqCst);
        no_bundle
    }

    /// The number of the last fetch; zero if there was none.
    pub fn last_fetch(&self) -> u64 {
        self.last.load(SeqCst)
    }

    /// Notes that a copy has all that the other owners had after the fetch with this `number`.
    pub fn note_caught_up(&self, id: PartitionId, number: u64) {
        self.of(id).map(|of| of.followed.fetch_max(number, SeqCst));
    }

    /// Those of these partitions that may lack a part of a bundle which one of them has.
    pub fn lacking_among(&self, ids: &[PartitionId]) -> Vec<PartitionId> {
        let all = || ids.iter().filter_map(|id| Some((*id, self.of(*id)?)));
        let last = all().map(|(_, of)| of.own.load(SeqCst)).max();
        let lacking = all().filter(|(_, of)| Some(of.followed.load(SeqCst)) < last);
        lacking.map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_that_are_read_together_must_follow_the_last_fetch_among_them() {
        let parts = BundleParts::new(netdb_store::Options::default().keyspace);
        let [a, b, c] = [0, 1, 2].map(PartitionId);
        drop(parts.begin_fetch(a));
        assert_eq!(parts.lacking_among(&[b, c]), []);
        assert_eq!(parts.lacking_among(&[a, b]), [a, b]);
        let number = parts.last_fetch();
        drop(parts.begin_fetch(c));
        parts.note_caught_up(a, number);
        parts.note_caught_up(b, number);
        assert_eq!(parts.lacking_among(&[a, b]), []);
        assert_eq!(parts.lacking_among(&[b, c]), [b, c]);
    }
}
