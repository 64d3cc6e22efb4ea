//! Sets of counters as sorted, disjoint, non-touching runs.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize, Serializer};

use super::{COUNTER_MAX, ClockError, RUNS_MAX, hash_of};

/// A set of counters, each in `1..=COUNTER_MAX`, kept as maximal runs.
///
/// As bytes, each run is its distance from the run before and its length, both reduced by the
/// minimum that normal form requires. So sets that are not in normal form have no encoding.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Vec<(u64, u64)>")]
pub struct RunSet {
    /// The first counter of each run, with its last.
    runs: BTreeMap<u64, u64>,
    /// Number of counters in all runs.
    count: u64,
    /// Wrapping sum of the hashes of the runs. Equal sets have equal runs, so also equal hashes.
    hash: u64,
}

impl RunSet {
    /// The empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds `n`. False if it was already there or is not a valid counter.
    pub fn insert(&mut self, n: u64) -> bool {
        let before = self.count;
        self.insert_run(n, n);
        self.count != before
    }

    /// Adds all of `start..=last`, without numbers that are not valid counters.
    pub fn insert_run(&mut self, start: u64, last: u64) {
        let (mut start, mut last) = (start.max(1), last.min(COUNTER_MAX));
        if start > last {
            return;
        }
        if let Some((s, l)) = self.run_before(start)
            && l >= start - 1
        {
            if l >= last {
                return;
            }
            self.take(s);
            start = s;
        }
        while let Some((&s, &l)) = self.runs.range(start..=last + 1).next() {
            self.take(s);
            last = last.max(l);
        }
        self.put(start, last);
    }

    /// Removes all counters up to `n`.
    pub fn remove_to(&mut self, n: u64) {
        while let Some((start, last)) = self.first_run()
            && start <= n
        {
            self.take(start);
            if last > n {
                self.put(n + 1, last);
            }
        }
    }

    /// Whether the set contains `n`.
    pub fn contains(&self, n: u64) -> bool {
        self.run_before(n).is_some_and(|(_, last)| last >= n)
    }

    /// The runs as (first, last), ascending.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u64, u64)> {
        self.runs.iter().map(|(&start, &last)| (start, last))
    }

    /// The largest counter.
    pub fn last(&self) -> Option<u64> {
        self.runs.last_key_value().map(|(_, &last)| last)
    }

    /// Number of runs.
    pub fn len(&self) -> usize {
        self.runs.len()
    }

    /// Number of counters.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// A hash of the set, in constant time.
    pub(super) fn hash(&self) -> u64 {
        self.hash
    }

    /// The first run.
    pub(super) fn first_run(&self) -> Option<(u64, u64)> {
        self.iter().next()
    }

    /// The last run that starts at or before `n`.
    fn run_before(&self, n: u64) -> Option<(u64, u64)> {
        let (&start, &last) = self.runs.range(..=n).next_back()?;
        Some((start, last))
    }

    /// Adds a run that touches no other.
    pub(super) fn put(&mut self, start: u64, last: u64) {
        self.runs.insert(start, last);
        self.count += last - start + 1;
        self.hash = self.hash.wrapping_add(hash_of([start, last]));
    }

    /// Removes the run that starts at `start`.
    pub(super) fn take(&mut self, start: u64) {
        if let Some(last) = self.runs.remove(&start) {
            self.count -= last - start + 1;
            self.hash = self.hash.wrapping_sub(hash_of([start, last]));
        }
    }
}

/// The counters of the ascending runs `left` that are in none of the ascending runs `right`.
pub(super) fn difference(
    left: impl Iterator<Item = (u64, u64)>,
    right: impl Iterator<Item = (u64, u64)>,
) -> RunSet {
    let mut out = RunSet::default();
    let mut right = right.peekable();
    for (start, last) in left {
        let mut from = start;
        while let Some(&(s, l)) = right.peek() {
            if l < from {
                right.next();
                continue;
            }
            if s > last {
                break;
            }
            if s > from {
                out.put(from, s - 1);
            }
            from = l.saturating_add(1);
            if l >= last {
                break;
            }
        }
        if from <= last {
            out.put(from, last);
        }
    }
    out
}

impl fmt::Debug for RunSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let runs = self.iter().map(|(start, last)| start..=last);
        f.debug_set().entries(runs).finish()
    }
}

impl Serialize for RunSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The smallest start that the next run can have.
        let mut next = 1;
        serializer.collect_seq(self.iter().map(|(start, last)| {
            let run = (start - next, last - start);
            next = last.saturating_add(2);
            run
        }))
    }
}

impl TryFrom<Vec<(u64, u64)>> for RunSet {
    type Error = ClockError;

    fn try_from(encoded: Vec<(u64, u64)>) -> Result<Self, ClockError> {
        if encoded.len() > RUNS_MAX {
            return Err(ClockError::Runs);
        }
        let mut set = Self::default();
        let mut next = 1u64;
        for (skip, more) in encoded {
            let start = next.checked_add(skip).ok_or(ClockError::Counter)?;
            let last = start.checked_add(more).ok_or(ClockError::Counter)?;
            if last > COUNTER_MAX {
                return Err(ClockError::Counter);
            }
            set.put(start, last);
            next = last.saturating_add(2);
        }
        Ok(set)
    }
}

impl FromIterator<u64> for RunSet {
    fn from_iter<I: IntoIterator<Item = u64>>(counters: I) -> Self {
        let mut set = Self::default();
        for n in counters {
            set.insert(n);
        }
        set
    }
}
