//! The rows of a partition that are in memory.
//!
//! Every row is in the engine too, because a batch is committed before it is applied here: any row
//! may be dropped at any time. The second-chance (clock) algorithm chooses the row. It walks in the
//! order of hashes, so neighbouring keys are not dropped together, and no separate list is needed.

use std::cell::Cell;

use crate::object::Row;
use crate::store::budget::Share;
use crate::store::maps::{ByHash, PackedKey, PackedRow};

/// About how many bytes a row takes besides its key and its packed form: its place in a tree that is
/// two thirds full, and the rounding of its allocations.
const PER_ROW: usize = 144;

/// How many rows the clock hand passes at most to find one that was not used since its last visit.
/// Then it drops the last one seen: a search must not delay a write when all rows are in use.
const PASSED_MAX: usize = 64;

/// Rows in memory, by hash.
#[derive(Debug)]
pub(super) struct Cache {
    rows: ByHash<PackedKey, Cached>,
    /// The hash at which the clock hand stands.
    hand: u64,
    share: Share,
}

#[derive(Debug)]
struct Cached {
    row: PackedRow,
    /// The row was read or written since the clock hand last passed.
    used: Cell<bool>,
}

impl Cache {
    pub(super) fn new(share: Share) -> Self {
        Self {
            rows: ByHash::default(),
            hand: 0,
            share,
        }
    }

    /// The row of a key, if it is in memory.
    pub(super) fn get(&self, (hash, key): (u64, &[u8])) -> Option<&PackedRow> {
        let (_, cached) = self.rows.get(hash, key)?;
        // A write would take the memory away from other cores.
        if !cached.used.get() {
            cached.used.set(true);
        }
        Some(&cached.row)
    }

    /// Whether this cache never holds rows.
    pub(super) fn is_off(&self) -> bool {
        self.share.is_none()
    }

    /// Adds or replaces the row of a key.
    pub(super) fn put(&mut self, hash: u64, key: &[u8], row: &Row) {
        let (before, after) = match self.rows.get_mut(hash, key) {
            Some(cached) => {
                let before = cost(key, &cached.row);
                cached.row.set(row);
                cached.used.set(true);
                (before, cost(key, &cached.row))
            }
            None => {
                let (row, used) = (PackedRow::new(row), Cell::new(false));
                let after = cost(key, &row);
                (self.rows).put(hash, &PackedKey::new(key), |_| {}, || Cached { row, used });
                (0, after)
            }
        };
        if before != after {
            self.share.give_back(before);
            self.share.take(after);
        }
        self.trim();
    }

    /// Drops the row of a key.
    pub(super) fn remove(&mut self, (hash, key): (u64, &[u8])) {
        if let Some(cached) = self.rows.remove(hash, key) {
            self.share.give_back(cost(key, &cached.row));
        }
    }

    /// How many rows are in memory.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// About how many bytes the rows take.
    pub(super) fn bytes(&self) -> usize {
        self.share.bytes()
    }

    /// Drops rows until the partition is within its share.
    pub(super) fn trim(&mut self) {
        while self.share.is_over() {
            let Some((hash, key)) = self.next_out() else {
                return;
            };
            self.hand = hash;
            self.remove((hash, &key));
        }
    }

    /// The next row to drop: from the hand on, the first that was not used since the last visit.
    fn next_out(&self) -> Option<(u64, PackedKey)> {
        let mut out = None;
        for (hash, key, cached) in self.rows.from(self.hand).take(PASSED_MAX) {
            out = Some((hash, key));
            if !cached.used.replace(false) {
                break;
            }
        }
        out.map(|(hash, key)| (hash, key.clone()))
    }

    #[cfg(test)]
    pub(super) fn iter(&self) -> impl Iterator<Item = (&PackedKey, &PackedRow)> {
        self.rows.from(0).map(|(_, key, cached)| (key, &cached.row))
    }
}

/// About how many bytes a row takes in memory.
fn cost(key: &[u8], row: &PackedRow) -> usize {
    PER_ROW + key.len() + row.bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::{ActorId, Dot, Hlc};
    use crate::object::Version;
    use crate::store::budget::RowBudget;

    fn row(length: usize) -> Row {
        let version = Version {
            hlc: Hlc::default(),
            expire_at_ms: None,
            value: vec![0; length].into(),
            part: None,
        };
        let actor = ActorId::default();
        Row {
            versions: [(Dot { actor, n: 1 }, version)].into_iter().collect(),
            ..Row::default()
        }
    }

    fn key(n: u64) -> [u8; 8] {
        n.to_be_bytes()
    }

    #[test]
    fn rows_in_use_outlive_others() {
        let budget = RowBudget::new(100 * cost(&key(0), &PackedRow::new(&row(10))));
        let mut cache = Cache::new(budget.share());
        for n in 0..10_000u64 {
            cache.put(n.wrapping_mul(0x9e37_79b9_7f4a_7c15), &key(n), &row(10));
            for hot in 0..10u64 {
                let hash = hot.wrapping_mul(0x9e37_79b9_7f4a_7c15);
                assert!(
                    n < hot || cache.get((hash, &key(hot))).is_some(),
                    "{hot} at {n}"
                );
            }
        }
        assert_eq!(cache.len(), 100);
        assert_eq!(cache.bytes(), budget.bytes());
    }

    #[test]
    fn the_bound_holds_whatever_comes() {
        let budget = RowBudget::new(10_000);
        let mut cache = Cache::new(budget.share());
        for n in 0..1_000 {
            cache.put(n % 50, &key(n % 50), &row((n as usize * 7_919) % 4_000));
            assert!(cache.bytes() <= 10_000);
            for used in 0..n % 50 {
                cache.get((used, &key(used)));
            }
        }
        cache.put(7, &key(7), &row(20_000));
        assert!(cache.get((7, &key(7))).is_none(), "larger than all memory");
        for n in 0..50 {
            cache.remove((n, &key(n)));
        }
        assert_eq!((cache.len(), budget.bytes()), (0, 0));
    }
}
