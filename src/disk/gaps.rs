//! Key ranges of the database that are known to be empty, called *stretches*.
//!
//! A deleted record leaves a tombstone until tables are merged, and every scan steps over each
//! tombstone. Where much was deleted, as in a set that is used as a queue, this takes longer than
//! all else. So a stretch that took long to cross is remembered here, and later scans skip it. A
//! write into a stretch divides it. A delete between two stretches joins them.

use std::collections::BTreeMap;
use std::ops::Bound;

use netdb_store::LogStore;
use parking_lot::Mutex;

use super::journal::items::DiskRecord;
use super::places::{PARTITION_BYTES, behind};

/// The most stretches that are remembered: some hundred kilobytes. When there are more, all are
/// forgotten, and scans find the important ones again.
const GAPS_MAX: usize = 4_096;

/// The number of change counters. Partitions share them.
const COUNTS: usize = 256;

/// The stretches of one keyspace: the first place in each, and the first place after it.
type Stretches = BTreeMap<Vec<u8>, Vec<u8>>;

/// The known empty stretches in the current state of the database.
#[derive(Default)]
pub(super) struct Gaps {
    state: Mutex<GapsState>,
}

struct GapsState {
    keyspaces: BTreeMap<u8, Stretches>,
    /// The change counters. If a counter has changed since a scan began, a stretch that the scan
    /// found may not be empty any more.
    changes: Vec<u64>,
    /// For each change counter, whether one of its partitions may have a stretch.
    has_stretches: Vec<bool>,
}

impl Default for GapsState {
    fn default() -> Self {
        Self {
            keyspaces: BTreeMap::new(),
            changes: vec![0; COUNTS + 1],
            has_stretches: vec![false; COUNTS + 1],
        }
    }
}

fn count_of(place: &[u8]) -> usize {
    // The log of decisions has its own counter. It changes with every decision, so a partition that
    // shared the counter could never remember a stretch.
    if place.starts_with(&LogStore::PLACE.0.to_be_bytes()) {
        return COUNTS;
    }
    let partition = place.iter().take(PARTITION_BYTES);
    partition.fold(0, |sum, byte| sum * 256 + usize::from(*byte)) % COUNTS
}

impl GapsState {
    fn remember(&mut self, keyspace: u8, mut from: Vec<u8>, mut to: Vec<u8>) {
        if from >= to {
            return;
        }
        if self.keyspaces.values().map(BTreeMap::len).sum::<usize>() >= GAPS_MAX {
            self.keyspaces.clear();
            self.has_stretches.fill(false);
        }
        self.has_stretches[count_of(&from)] = true;
        let stretches = self.keyspaces.entry(keyspace).or_default();
        // All stretches that touch the new one are joined with it.
        while let Some((start, end)) = stretches
            .range::<[u8], _>((Bound::Unbounded, Bound::Included(to.as_slice())))
            .next_back()
            .filter(|(_, end)| **end >= from)
            .map(|(start, end)| (start.clone(), end.clone()))
        {
            stretches.remove(&start);
            from = from.min(start);
            to = to.max(end);
        }
        stretches.insert(from, to);
    }
}

impl Gaps {
    /// The change counter for `place`. A scan must read the counter before it reads the database.
    pub(super) fn changes(&self, place: &[u8]) -> u64 {
        let state = self.state.lock();
        state.changes[count_of(place)]
    }

    /// The next part of a scan that has reached `from`: the first place that may have a record, and
    /// the start of the next empty stretch, if that is before the end of the scan.
    pub(super) fn ahead(
        &self,
        keyspace: u8,
        mut from: Vec<u8>,
        end: Option<&Vec<u8>>,
    ) -> (Vec<u8>, Option<Vec<u8>>) {
        let state = self.state.lock();
        let Some(stretches) = state.keyspaces.get(&keyspace) else {
            return (from, None);
        };
        if let Some((_, end)) = stretch_of(stretches, &from) {
            from = end.clone();
        }
        let next = stretches.range::<[u8], _>((Bound::Excluded(from.as_slice()), Bound::Unbounded));
        let to = next.map(|(start, _)| start).next();
        let to = to.filter(|to| end.is_none_or(|end| *to < end)).cloned();
        (from, to)
    }

    /// Remembers that a scan found nothing from `from` to before `to`. `changes` is the
    /// [counter](Self::changes) before the scan: if it has changed, the stretch is not remembered.
    pub(super) fn found(&self, keyspace: u8, from: Vec<u8>, to: Vec<u8>, changes: u64) {
        let mut state = self.state.lock();
        let now = state.changes[count_of(&from)];
        if now == changes {
            state.remember(keyspace, from, to);
        }
    }

    /// Remembers that a write left nothing from `from` to before `to`. Call this after
    /// [`follow`](Self::follow), and before the writer continues.
    pub(super) fn emptied(&self, keyspace: u8, from: Vec<u8>, to: Vec<u8>) {
        self.state.lock().remember(keyspace, from, to);
    }

    /// Applies a write. Call this once reads see the write, and before the writer continues.
    pub(super) fn follow<'a>(&self, records: impl Iterator<Item = DiskRecord<'a>>) {
        let mut state = self.state.lock();
        for one in records {
            let count = count_of(one.place);
            state.changes[count] = state.changes[count].wrapping_add(1);
            if state.has_stretches[count]
                && let Some(stretches) = state.keyspaces.get_mut(&one.keyspace)
            {
                match one.record {
                    Some(_) => divide(stretches, one.place),
                    None => join(stretches, one.place),
                }
            }
        }
    }
}

/// The stretch that contains `place`.
fn stretch_of<'a>(stretches: &'a Stretches, place: &[u8]) -> Option<(&'a Vec<u8>, &'a Vec<u8>)> {
    let until = (Bound::Unbounded, Bound::Included(place));
    let last = stretches.range::<[u8], _>(until).next_back();
    last.filter(|(_, end)| end.as_slice() > place)
}

/// Divides a stretch, because `place` has a record now.
fn divide(stretches: &mut Stretches, place: &[u8]) {
    let Some((start, end)) = stretch_of(stretches, place) else {
        return;
    };
    let (start, end) = (start.clone(), end.clone());
    stretches.remove(&start);
    let behind = behind(place);
    if behind < end {
        stretches.insert(behind, end);
    }
    if start.as_slice() < place {
        stretches.insert(start, place.to_vec());
    }
}

/// Joins the stretches on both sides of `place`, because its record was removed.
fn join(stretches: &mut Stretches, place: &[u8]) {
    let until = (Bound::Unbounded, Bound::Excluded(place));
    let before = stretches.range::<[u8], _>(until).next_back();
    let before = before.filter(|(_, end)| end.as_slice() == place);
    let before = before.map(|(start, _)| start.clone());
    let behind = behind(place);
    let after = stretches.get(&behind).cloned();
    if before.is_none() && after.is_none() {
        return;
    }
    stretches.remove(&behind);
    stretches.insert(
        before.unwrap_or_else(|| place.to_vec()),
        after.unwrap_or(behind),
    );
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const ROWS: u8 = 1;

    /// A step in a keyspace of 256 places.
    #[derive(Clone, Debug)]
    enum Step {
        Put(u8),
        Remove(u8),
        /// A scan from this place finds the next record or the end, and remembers the stretch.
        Cross(u8),
        /// A scan as in `Cross`, while another writer puts a record at the second place.
        CrossBeside(u8, u8),
        /// A writer removes all records between these places, and reports the empty stretch.
        Empty(u8, u8),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            any::<u8>().prop_map(Step::Put),
            any::<u8>().prop_map(Step::Remove),
            any::<u8>().prop_map(Step::Cross),
            (any::<u8>(), any::<u8>()).prop_map(|(from, put)| Step::CrossBeside(from, put)),
            (any::<u8>(), any::<u8>()).prop_map(|(from, to)| Step::Empty(from, to)),
        ]
    }

    fn place(n: u8) -> Vec<u8> {
        vec![0, 0, n]
    }

    fn end() -> Vec<u8> {
        vec![0, 1]
    }

    /// The first record that a scan from `from` on finds, and how many parts it has read.
    fn first(gaps: &Gaps, live: &BTreeSet<Vec<u8>>, mut from: Vec<u8>) -> (Option<Vec<u8>>, usize) {
        let end = end();
        for parts in 1.. {
            let (begin, to) = gaps.ahead(ROWS, from, Some(&end));
            let until = to.as_ref().unwrap_or(&end);
            let mut found = live.iter().filter(|p| **p >= begin && *p < until);
            if let Some(found) = found.next() {
                return (Some(found.clone()), parts);
            }
            match to {
                Some(to) => from = to,
                None => return (None, parts),
            }
        }
        unreachable!()
    }

    fn next(live: &BTreeSet<Vec<u8>>, from: &[u8]) -> Option<Vec<u8>> {
        live.iter().find(|place| place.as_slice() >= from).cloned()
    }

    /// Applies a write of one record, which is put or removed.
    fn follow(gaps: &Gaps, place: &[u8], is_put: bool) {
        let record = is_put.then_some(&[1][..]);
        gaps.follow(std::iter::once(DiskRecord {
            keyspace: ROWS,
            place,
            record,
        }));
    }

    proptest! {
        // Each step of a case is checked from all 256 places.
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn no_record_is_passed_over(steps in prop::collection::vec(step(), 1..200)) {
            let (gaps, mut live) = (Gaps::default(), BTreeSet::new());
            for step in steps {
                match step {
                    Step::Put(n) => {
                        live.insert(place(n));
                        follow(&gaps, &place(n), true);
                    }
                    Step::Remove(n) => {
                        live.remove(&place(n));
                        follow(&gaps, &place(n), false);
                    }
                    Step::Cross(n) => {
                        let changes = gaps.changes(&place(n));
                        let to = next(&live, &place(n)).unwrap_or_else(end);
                        gaps.found(ROWS, place(n), to, changes);
                        prop_assert_eq!(first(&gaps, &live, place(n)).1, 1, "all is one stretch");
                    }
                    Step::CrossBeside(n, put) => {
                        let changes = gaps.changes(&place(n));
                        let to = next(&live, &place(n)).unwrap_or_else(end);
                        live.insert(place(put));
                        follow(&gaps, &place(put), true);
                        gaps.found(ROWS, place(n), to, changes);
                    }
                    Step::Empty(from, to) => {
                        let all = (from..=to).map(place).filter(|place| live.remove(place));
                        all.for_each(|place| follow(&gaps, &place, false));
                        gaps.emptied(ROWS, place(from), behind(&place(to)));
                    }
                }
                for from in 0..=255 {
                    let right = next(&live, &place(from));
                    prop_assert_eq!(first(&gaps, &live, place(from)).0, right, "from {}", from);
                }
            }
        }
    }

    /// A transaction writes to the second of its partitions while a scan crosses that place.
    #[test]
    fn a_commit_of_several_partitions_outdates_the_scans_of_each() {
        let put = |place| DiskRecord {
            keyspace: ROWS,
            place,
            record: Some(&[1]),
        };
        let (gaps, from) = (Gaps::default(), vec![0, 1, 0]);
        let before = gaps.changes(&from);
        gaps.follow([put(&[0, 0, 7]), put(&[0, 1, 7])].into_iter());
        gaps.found(ROWS, from.clone(), vec![0, 2], before);
        assert_eq!(gaps.ahead(ROWS, from.clone(), None), (from, None));
    }

    #[test]
    fn the_log_shares_its_counter_with_no_partition() {
        let of_log = count_of(&LogStore::PLACE.0.to_be_bytes());
        assert!((0..LogStore::PLACE.0).all(|id| count_of(&id.to_be_bytes()) != of_log));
    }

    #[test]
    fn a_queue_leaves_one_stretch() {
        let gaps = Gaps::default();
        gaps.found(ROWS, place(0), end(), 0);
        for n in 0..=255 {
            follow(&gaps, &place(n), true);
            assert_eq!(
                gaps.state.lock().keyspaces[&ROWS].len(),
                if n == 0 { 1 } else { 2 }
            );
            follow(&gaps, &place(n), false);
            assert_eq!(gaps.state.lock().keyspaces[&ROWS].len(), 1);
        }
    }

    #[test]
    fn only_so_many_are_remembered() {
        let gaps = Gaps::default();
        for n in 0..=GAPS_MAX as u64 * 2 {
            let from = [&[0, 0][..], &n.to_be_bytes()].concat();
            gaps.found(ROWS, from.clone(), behind(&from), 0);
            assert!(gaps.state.lock().keyspaces[&ROWS].len() <= GAPS_MAX);
        }
    }
}
