//! Rows by key: a hash table of places in a vector.
//!
//! A row keeps its place until the map is compacted, so other structures name it by four bytes instead of
//! its key. The order of the table is never shown, so no result depends on the seed.

use std::mem::take;

use bytes::Bytes;
use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::PackedRow;
use super::segmented::SegmentedVec;

/// The number of a row in its map. Four billion rows of one partition do not fit any memory.
pub(crate) type RowPlace = u32;

/// The fewest free places that are worth a compaction.
const FREE_MIN: usize = 64;

/// Free places per row at which a map is compacted. This is one step under a lock, so few rows must
/// be left to move. Until then a free place takes about a tenth of what its row took.
const FREE_PER_ROW: usize = 15;

/// Rows by key, each with a mark that belongs to the caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowMap<M> {
    /// A secret seed, so that clients cannot choose keys that collide.
    seed: u64,
    /// The hash and the place of each key. The hash is stored so that growing the table reads no
    /// row.
    table: HashTable<(u32, RowPlace)>,
    rows: SegmentedVec<PackedRow>,
    /// The mark of each row. Stored beside its row, a mark of one byte would be padded to eight.
    marks: Vec<M>,
    /// The places of removed rows. New rows take them first.
    free: Vec<RowPlace>,
}

/// The names of sampled rows, and the cursor for the next sample if rows are left.
pub type RowSample = (Vec<Bytes>, Option<u64>);

impl<M: Default> RowMap<M> {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    pub(crate) fn seed(&self) -> u64 {
        self.seed
    }

    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    /// The place of the row of `key`.
    pub(crate) fn find(&self, key: &[u8]) -> Option<RowPlace> {
        let hash = self.hash(key);
        let is_it = |&(of, place): &(u32, RowPlace)| of == hash && self.row(place).key() == key;
        let (_, place) = self.table.find(widened(hash), is_it)?;
        Some(*place)
    }

    /// Reads the memory of the row whose key has this [hash](Self::hash). No key is compared: the
    /// fewer the instructions, the more calls the processor runs at a time.
    pub(crate) fn touch(&self, hash: u32) {
        if let Some((_, place)) = self.table.find(widened(hash), |(of, _)| *of == hash) {
            self.row(*place).touch();
        }
    }

    /// Adds a row whose key has none yet, with the default mark.
    pub(crate) fn insert(&mut self, row: PackedRow) -> RowPlace {
        let hash = self.hash(row.key());
        let place = self.free.pop().unwrap_or_else(|| {
            self.rows.push(PackedRow::default());
            self.marks.push(M::default());
            (self.rows.len() - 1) as RowPlace
        });
        *self.row_mut(place) = row;
        (self.table).insert_unique(widened(hash), (hash, place), |(hash, _)| widened(*hash));
        place
    }

    pub(crate) fn remove(&mut self, place: RowPlace) -> PackedRow {
        let row = take(self.row_mut(place));
        *self.mark_mut(place) = M::default();
        let hash = widened(self.hash(row.key()));
        if let Ok(entry) = self.table.find_entry(hash, |(_, other)| *other == place) {
            entry.remove();
            self.free.push(place);
        }
        row
    }

    /// Frees the memory of free places if nearly all places are free. Rows then move but keep their
    /// order, and the result maps each old place to the new one.
    pub(crate) fn compact(&mut self) -> Option<Vec<RowPlace>> {
        if self.free.len() < FREE_MIN.max(FREE_PER_ROW * self.len()) {
            return None;
        }
        let mut moved = Vec::with_capacity(self.rows.len());
        let (rows, marks) = (take(&mut self.rows), take(&mut self.marks));
        for (row, mark) in rows.into_items().zip(marks) {
            moved.push(self.rows.len() as RowPlace);
            if !row.is_vacant() {
                self.rows.push(row);
                self.marks.push(mark);
            }
        }
        self.free = Vec::new();
        self.table.shrink_to_fit(|(hash, _)| widened(*hash));
        for (_, place) in &mut self.table {
            *place = moved[*place as usize];
        }
        Some(moved)
    }

    pub(crate) fn row(&self, place: RowPlace) -> &PackedRow {
        &self.rows[place as usize]
    }

    /// The row at `place`. The caller must not change its key, or the hash table would lose the
    /// row.
    pub(crate) fn row_mut(&mut self, place: RowPlace) -> &mut PackedRow {
        &mut self.rows[place as usize]
    }

    pub(crate) fn mark(&self, place: RowPlace) -> &M {
        &self.marks[place as usize]
    }

    pub(crate) fn mark_mut(&mut self, place: RowPlace) -> &mut M {
        &mut self.marks[place as usize]
    }

    /// The places of all rows: those from `first` on, then the others.
    pub(crate) fn places_from(&self, first: RowPlace) -> impl Iterator<Item = RowPlace> {
        let end = self.rows.len() as RowPlace;
        let places = (first..end).chain(0..first.min(end));
        places.filter(|place| !self.row(*place).is_vacant())
    }

    /// Samples `count` places from the cursor `from` on. Returns the names of the wanted rows, and
    /// the next cursor. The places are scattered, because adjacent rows have about the same age.
    pub(crate) fn sample(
        &self,
        from: u64,
        count: usize,
        is_wanted: impl Fn(&PackedRow, &M) -> bool,
    ) -> RowSample {
        const PRIME: u64 = 4_294_967_291;
        let all = self.rows.len() as u64;
        let end = all.min(from.saturating_add(count as u64));
        let places = Vec::from_iter((from..end).map(|step| (step * PRIME % all) as RowPlace));
        places.iter().for_each(|place| self.row(*place).touch());
        let rows = (places.into_iter()).map(|place| (self.row(place), self.mark(place)));
        let wanted = rows.filter(|(row, mark)| !row.is_vacant() && is_wanted(row, mark));
        let names = Vec::from_iter(wanted.map(|(row, _)| row.key()));
        let mut joined = Bytes::from(names.concat());
        (
            names
                .iter()
                .map(|name| joined.split_to(name.len()))
                .collect(),
            (end < all).then_some(end),
        )
    }

    /// The rows that may have this value.
    pub(crate) fn holders<'a>(&'a self, value: &'a [u8]) -> impl Iterator<Item = &'a PackedRow> {
        let rows = self.places_from(0).map(|place| self.row(place));
        rows.filter(|row| row.may_have(value))
    }

    pub(crate) fn hash(&self, key: &[u8]) -> u32 {
        xxh3_64_with_seed(key, self.seed) as u32
    }
}

/// Repeats a hash in both halves of a `u64`, because `HashTable` takes the bucket from the lowest
/// bits and the tag from the highest.
fn widened(hash: u32) -> u64 {
    u64::from(hash) << u32::BITS | u64::from(hash)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn rows_keep_their_places_and_marks(steps in vec(0usize..12, 0..200), seed: u64) {
            let (mut map, mut model) = (RowMap::<usize>::new(seed), BTreeMap::new());
            for length in steps {
                let key = vec![0; length];
                prop_assert_eq!(map.find(&key), model.get(&key).copied());
                if let Some(place) = model.remove(&key) {
                    prop_assert_eq!(*map.mark(place), length);
                    let row = map.remove(place);
                    prop_assert_eq!(row.key(), &key);
                } else {
                    let place = map.insert(PackedRow::absent(&key));
                    prop_assert_eq!(std::mem::replace(map.mark_mut(place), length), 0);
                    model.insert(key, place);
                }
                let all = map.places_from(5).map(|place| (map.row(place).key().to_vec(), place));
                prop_assert_eq!(&all.collect::<BTreeMap<_, _>>(), &model);
                prop_assert_eq!(map.len(), model.len());
                prop_assert!(map.rows.len() <= 12, "free places are used again");
            }
        }
    }

    #[test]
    fn a_map_that_has_lost_most_rows_gives_their_places_back() {
        let mut map = RowMap::<u32>::new(1);
        for n in 0..1_000_u32 {
            let place = map.insert(PackedRow::absent(&n.to_le_bytes()));
            *map.mark_mut(place) = n;
        }
        assert_eq!(map.compact(), None);
        for n in (0..1_000).filter(|n| n % 20 != 0) {
            map.remove(n);
        }
        let moved = map.compact().unwrap();
        assert_eq!((map.rows.len(), map.compact()), (50, None));
        for n in (0..1_000_u32).step_by(20) {
            let place = moved[n as usize];
            assert_eq!(map.find(&n.to_le_bytes()), Some(place));
            assert_eq!(*map.mark(place), n);
        }
    }

    #[test]
    fn keys_with_one_hash_are_told_apart() {
        let mut map = RowMap::<()>::new(1);
        let mut seen = BTreeMap::new();
        let mut keys = (0_u64..).map(u64::to_le_bytes);
        let pair = keys.find_map(|key| Some([seen.insert(map.hash(&key), key)?, key]));
        let [one, other] = pair.unwrap();
        let first = map.insert(PackedRow::absent(&one));
        assert_eq!(map.find(&other), None);
        let second = map.insert(PackedRow::absent(&other));
        map.remove(first);
        assert_eq!((map.find(&one), map.find(&other)), (None, Some(second)));
    }
}
