//! The order of the keys in a [`RowMap`], without a second copy of them.
//!
//! A tree of all keys would take 37 bytes for each, and an allocation for a long one. Here a tree
//! leads to short sorted runs of places, and the keys are read where their rows are: 9 bytes for each.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::chunk_map::up_to;
use super::name_delta::shared_bytes;
use super::{PackedKey, RowMap, RowPlace};

/// The most places in a run. Each comparison within a run reads a row, so longer runs would slow
/// down every insert, and save at most two bytes per key.
const RUN_MAX: usize = 32;

/// A run with fewer places is appended to the previous run, if that run has room.
const RUN_MIN: usize = RUN_MAX / 4;

/// Places of a map, in the order of their keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyOrder {
    /// The runs by their lower bounds: no key of a run is less than the run's bound, and all keys
    /// of earlier runs are. The first run has the empty bound and is never removed.
    runs: BTreeMap<PackedKey, Vec<RowPlace>>,
}

impl KeyOrder {
    /// Adds a place that is not in the order.
    pub(crate) fn insert<M: Default>(&mut self, rows: &RowMap<M>, place: RowPlace) {
        let key_at = |place: RowPlace| rows.row(place).key();
        let key = key_at(place);
        let Some((_, run)) = self.runs.range_mut::<[u8], _>(up_to(key)).next_back() else {
            self.runs.insert(PackedKey::new(&[]), vec![place]);
            return;
        };
        let at = run.partition_point(|other| key_at(*other) < key);
        if run.len() < RUN_MAX {
            return run.insert(at, place);
        }
        // Keys that count upwards leave full runs behind.
        let kept = if at == RUN_MAX {
            RUN_MAX - 1
        } else {
            RUN_MAX / 2
        };
        let later = run.split_off(kept);
        let bound = between(key_at(run[kept - 1]), key_at(later[0]));
        self.runs.insert(PackedKey::new(bound), later);
        self.insert(rows, place);
    }

    /// Removes the place of `key`.
    pub(crate) fn remove(&mut self, key: &[u8], place: RowPlace) {
        let mut runs = self.runs.range_mut::<[u8], _>(up_to(key));
        let Some((bound, run)) = runs.next_back() else {
            return;
        };
        run.retain(|other| *other != place);
        if run.len() < RUN_MIN
            && let Some((_, before)) = runs.next_back()
            && before.len() + run.len() <= RUN_MAX
        {
            before.append(run);
            let bound = bound.clone();
            self.runs.remove(&bound);
        }
    }

    /// The places from a key on.
    pub(crate) fn places<'a, M: Default>(
        &'a self,
        rows: &RowMap<M>,
        from: Bound<&[u8]>,
    ) -> impl Iterator<Item = RowPlace> + use<'a, M> {
        let key = match from {
            Bound::Included(key) | Bound::Excluded(key) => key,
            Bound::Unbounded => &[],
        };
        let is_before = |place: &RowPlace| match from {
            Bound::Excluded(_) => rows.row(*place).key() <= key,
            _ => rows.row(*place).key() < key,
        };
        let first = self.runs.range::<[u8], _>(up_to(key)).next_back();
        let first = first.map(|(_, run)| &run[run.partition_point(is_before)..]);
        let later = (self.runs).range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded));
        let runs = first.into_iter().chain(later.map(|(_, run)| &run[..]));
        runs.flatten().copied()
    }

    /// Follows a [compaction](RowMap::compact) of the map.
    pub(crate) fn follow(&mut self, moved: &[RowPlace]) {
        for place in self.runs.values_mut().flatten() {
            *place = moved[*place as usize];
        }
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.runs.values().map(Vec::len).sum()
    }
}

/// The shortest prefix of `high` that is greater than `low`.
fn between<'a>(low: &[u8], high: &'a [u8]) -> &'a [u8] {
    &high[..=shared_bytes(low, high)]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::maps::PackedRow;

    /// Few letters, so that keys are beginnings of each other. Some are too long to be inline.
    fn key(rng: &mut SmallRng) -> Vec<u8> {
        let mut key = vec![1; 30 * rng.random_range(0..2)];
        let length = rng.random_range(0..7);
        key.extend((0..length).map(|_| rng.random_range(0..3_u8)));
        key
    }

    #[test]
    fn the_order_is_that_of_a_tree_while_keys_come_and_go() {
        let mut rng = SmallRng::seed_from_u64(1);
        let (mut rows, mut order) = (RowMap::<()>::new(1), KeyOrder::default());
        let (mut tree, mut compactions) = (BTreeSet::<Vec<u8>>::new(), 0);
        for step in 0..24_000 {
            let (key, grows) = (key(&mut rng), step / 4_000 % 2 == 0);
            let gone = tree.range(key.clone()..).next().filter(|_| !grows).cloned();
            if let Some(gone) = gone {
                let place = rows.find(&gone).unwrap();
                order.remove(&gone, place);
                rows.remove(place);
                tree.remove(&gone);
            } else if grows && tree.insert(key.clone()) {
                let place = rows.insert(PackedRow::absent(&key));
                order.insert(&rows, place);
            }
            if let Some(moved) = rows.compact() {
                order.follow(&moved);
                compactions += 1;
            }
            for from in [
                Bound::Included(&key[..]),
                Bound::Excluded(&key),
                Bound::Unbounded,
            ] {
                let found = order.places(&rows, from).map(|place| rows.row(place).key());
                let expected = tree.range::<[u8], _>((from, Bound::Unbounded));
                assert!(
                    found.take(2 * RUN_MAX).eq(expected.take(2 * RUN_MAX)),
                    "step {step}"
                );
            }
            assert_eq!(order.len(), tree.len());
            assert!(
                order.runs.len() <= 1 + tree.len() / 2,
                "runs stay short of keys"
            );
        }
        assert!(compactions >= 3);
    }
}
