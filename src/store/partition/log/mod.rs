//! The dot log: which key each dot wrote, for dots that a replica may still lack (PROTOCOL 3.5).

mod frontier;
mod line;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use netdb_core::clock::{ActorId, Clock, Dot, DotSet, VersionVector};
use netdb_core::invariant;
use netdb_core::machine::Instant;
use netdb_core::object::{Name, key_of};

use self::line::ActorLog;
pub use self::line::LOG_ROW_BYTES;
use crate::partition::options::Options;
use crate::partition::rows::Rows;
use bytes::Bytes;
use netdb_core::clock::RUNS_MAX;

/// Age marks within the maximum age: a row is dropped at most an eighth of that age too late.
const MARKS: u32 = 8;

/// The dot log, in memory only, indexed by dot and by key: a delta needs the keys of the missing
/// dots, and all dots of those keys (R6).
///
/// Invariant: every dot of the clock without a row here is at or below the floor.
#[derive(Debug, Default)]
pub(crate) struct DotLog {
    /// The key of each dot; none for a void dot. No `ActorLog` is empty.
    rows: BTreeMap<ActorId, ActorLog>,

    len: usize,
    /// Whether the write of an element was logged since the log was last empty.
    has_elements: bool,
    /// About how many bytes all rows take.
    bytes: usize,
    /// The largest logged counter of each actor at past moments, oldest first. When a moment is too
    /// old, the rows up to these counters are dropped.
    marks: VecDeque<(Instant, VersionVector)>,
    /// For a dot at or below the floor that has no row, the key is unknown (R10).
    floor: VersionVector,
    /// The actors with dots below the floor that a replica may still lack. From an opening until the
    /// clocks of all replicas are known this is none, and any actor may have such dots.
    unspread: Option<BTreeSet<ActorId>>,
}

impl DotLog {
    /// The log of a partition opened with `clock`: the keys of all earlier dots are unknown.
    pub(super) fn after(clock: &Clock) -> Self {
        let mut floor = clock.base_vector();
        for (actor, entry) in clock.holed() {
            floor.raise(actor, entry.top());
        }
        Self {
            floor,
            ..Self::default()
        }
    }

    /// How many dots have a row.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// About how many bytes the log takes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Logs the key of `dot`; none marks the dot as void.
    pub(super) fn insert(&mut self, dot: Dot, key: Option<&[u8]>) {
        self.has_elements = self.has_elements && self.len > 0
            || key.is_some_and(|row| Name::collection_of(row).is_some());
        self.change(dot.actor, |line| line.insert(dot.n, key));
    }

    /// Whether the log may have writes of elements, even if the partition has no collection left.
    pub(super) fn has_elements(&self) -> bool {
        self.has_elements
    }

    /// The rows of `actor` from `start` to `last`.
    pub(super) fn range(
        &self,
        actor: ActorId,
        start: u64,
        last: u64,
    ) -> impl Iterator<Item = (Dot, Option<&[u8]>)> + '_ {
        let line = self.rows.get(&actor);
        line.into_iter()
            .flat_map(move |line| line.range(start, last))
            .map(move |row| (row.dot(actor), row.key()))
    }

    /// All dots of `key` that have a row.
    pub(super) fn dots_of<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = Dot> {
        self.rows.iter().flat_map(|(&actor, line)| {
            let dots = Vec::from_iter(line.of_key(key).map(|row| row.dot(actor)));
            dots.into_iter().rev()
        })
    }

    /// The recent dots that may have written a row of a client's `key`. Only about `count` dots of each actor
    /// are examined. If the actor has more, the oldest examined dot is included too: pushes keep their order, so
    /// a replica with that dot has the earlier ones.
    pub(super) fn newest_of<'a>(&'a self, key: &'a [u8], count: u64) -> impl Iterator<Item = Dot> {
        self.rows.iter().flat_map(move |(&actor, line)| {
            let (last, has_earlier) = (line.last(), line.len() as u64 > count);
            let rows = line.range(last.saturating_sub(count), last).enumerate();
            rows.filter(move |(at, row)| {
                *at == 0 && has_earlier || row.key().is_none_or(|row| *key_of(row) == *key)
            })
            .map(move |(_, row)| row.dot(actor))
        })
    }

    /// The actors whose dots have rows.
    pub(super) fn actors(&self) -> impl Iterator<Item = ActorId> + '_ {
        self.rows.keys().copied()
    }

    /// The actors of which a replica may lack dots that have no log row; none if any actor may have
    /// such dots.
    pub(super) fn unspread(&self) -> Option<&BTreeSet<ActorId>> {
        self.unspread.as_ref()
    }

    /// Whether each of `dots` has a row; if not, the peer is below the floor (R10). The cost grows
    /// with the rows found, not with the number of dots asked for.
    pub(super) fn reaches(&self, dots: &DotSet) -> bool {
        dots.runs().all(|(actor, start, last)| {
            let rows = self.range(actor, start, last).count();
            let whole = u64::try_from(rows).is_ok_and(|rows| rows == last - start + 1);
            invariant!(
                whole || start <= self.floor.get(actor),
                "dots above the floor without a row"
            );
            whole
        })
    }

    /// Raises the floor: the keys of `actor`'s dots up to `n` are unknown unless they have a row.
    pub(super) fn raise_floor(&mut self, actor: ActorId, n: u64) {
        self.floor.raise(actor, n);
        if let Some(unspread) = self.unspread.as_mut().filter(|_| n > 0) {
            unspread.insert(actor);
        }
    }

    /// For each actor, the counter up to which dots may have no log row.
    pub(super) fn floor(&self) -> &VersionVector {
        &self.floor
    }

    /// Drops the rows of dots that all of `clocks` hold, or all rows if `clocks` is empty (vernemq
    /// #2538: a single node that never pruned), and raises the floor over them. Returns how many.
    pub(super) fn drop_known(&mut self, clocks: &[&Clock]) -> usize {
        let before = self.len;
        let actors: Vec<ActorId> = self.rows.keys().copied().collect();
        for actor in actors {
            let bases = clocks.iter().map(|clock| clock.base(actor));
            let base = bases.min().unwrap_or(u64::MAX);
            self.drop_rows(actor, |line| line.remove_to(base));
            // Only dots above a gap in one of the clocks can still be in all of them.
            if clocks.iter().all(|clock| clock.top(actor) > base) {
                let held = |n: u64| clocks.iter().all(|clock| clock.contains(Dot { actor, n }));
                self.drop_rows(actor, |line| line.remove_where(held));
            }
        }
        let floor = &self.floor;
        let all = || floor.iter().map(|(actor, _)| actor).collect();
        self.unspread.get_or_insert_with(all).retain(|&actor| {
            let lacks = |clock: &&&Clock| clock.base(actor) < floor.get(actor);
            (clocks.iter().filter(lacks)).any(|clock| !clock.is_closed(actor))
        });
        before - self.len
    }

    /// Keeps at most `rows_max` rows and about `bytes_max` bytes. Beyond that it drops the older
    /// half of each actor's rows and raises the floor over them: a peer that is far behind gets a
    /// full sync, a peer that is close still gets a delta.
    pub(super) fn bound(&mut self, rows_max: usize, bytes_max: usize) {
        while self.len > rows_max || self.bytes > bytes_max {
            let actors: Vec<ActorId> = self.rows.keys().copied().collect();
            for actor in actors {
                self.drop_rows(actor, ActorLog::remove_half);
            }
        }
    }

    /// Drops rows older than `age_max`, up to an eighth of it late, and raises the floor over them.
    /// A dot that filled a gap late counts as old as the dots after it.
    pub(super) fn age(&mut self, now: Instant, age_max: Duration) {
        while let Some((at, _)) = self.marks.front()
            && now.since(*at) >= age_max
            && let Some((_, tops)) = self.marks.pop_front()
        {
            for (actor, n) in tops.iter() {
                self.drop_rows(actor, |line| line.remove_to(n));
            }
        }
        let last = self.marks.back().map(|(at, _)| now.since(*at));
        if self.len > 0 && last.is_none_or(|since| since >= age_max / MARKS) {
            let tops = self.rows.iter();
            let tops = tops.map(|(&actor, line)| (actor, line.last()));
            let tops = tops.collect();
            self.marks.push_back((now, tops));
        }
    }

    /// Lets `remove` drop rows of `actor`, and raises the floor over them.
    fn drop_rows(&mut self, actor: ActorId, remove: impl FnOnce(&mut ActorLog) -> u64) {
        let last = self.change(actor, remove);
        self.raise_floor(actor, last);
    }

    /// Changes the rows of `actor`, and counts them.
    fn change<T>(&mut self, actor: ActorId, change: impl FnOnce(&mut ActorLog) -> T) -> T {
        let line = (self.rows.entry(actor)).or_insert_with(|| ActorLog::new(actor.incarnation));
        let others = (self.len - line.len(), self.bytes - line.bytes());
        let result = change(line);
        (self.len, self.bytes) = (others.0 + line.len(), others.1 + line.bytes());
        if line.len() == 0 {
            self.rows.remove(&actor);
        }
        result
    }

    /// Logs the new dots of a committed step, each with its key; a dot without a key is void.
    pub(super) fn insert_all(&mut self, rows: &Rows, logged: Vec<(Dot, Option<Bytes>)>) {
        for (dot, key) in logged {
            #[cfg(any(test, feature = "testing"))]
            let key = key.filter(|key| rows.logs_key_of(dot, key));
            self.insert(dot, key.as_deref());
        }
        self.keep_within(rows.options());
    }

    /// Keeps the log within its limits; to be called after each step that adds to it.
    pub(super) fn keep_within(&mut self, options: &Options) {
        let rows_max = options.log_rows_max.clamp(2, RUNS_MAX);
        self.bound(rows_max, options.log_bytes_max);
    }

    /// Raises the floor over `dots`, whose keys are unknown: a peer that lacks them needs a full sync.
    pub(super) fn raise_floor_over(&mut self, dots: &DotSet) {
        for (actor, runs) in dots.actors() {
            self.raise_floor(actor, runs.last().unwrap_or(0));
        }
    }
}
