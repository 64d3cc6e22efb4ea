//! Progress of the fetches and handoffs that the last roster changes made necessary.
//!
//! This module only observes; `roster_changes` and `handoff` act. Each look notes what is to be done
//! with this node's copy of every partition. The next look shows what was done.

use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_store::Partition;

use super::Cluster;

/// What this node has done, and has still to do, since it last began to move partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Partitions that this node owns now.
    pub owned: u64,
    /// Partitions that this node should hold and has completely.
    pub held: u64,
    /// Partitions that this node should hold and does not have completely.
    pub to_fetch: u64,
    /// Copies to give up, because other members should hold them or this node is leaving.
    pub to_give_up: u64,
    /// Partitions that have become complete here.
    pub fetched: u64,
    /// Copies that this node gave up or, if it is leaving, that the successors have.
    pub given_up: u64,
    /// Bytes of keys and values that arrived for partitions to fetch.
    pub bytes: u64,
    /// Duration so far, or until all was done, in milliseconds.
    pub elapsed_ms: u64,
    /// When the moves began, in milliseconds since the Unix epoch by this node's clock; 0 if there
    /// was never anything to do.
    pub since_ms: u64,
    /// When all was done; 0 until then.
    pub until_ms: u64,
}

impl Progress {
    /// Number of partitions still to move.
    pub fn to_move(&self) -> u64 {
        self.to_fetch + self.to_give_up
    }

    /// Number of partitions moved.
    pub fn moved(&self) -> u64 {
        self.fetched + self.given_up
    }

    /// Average speed in bytes per second.
    pub fn bytes_per_s(&self) -> u64 {
        let bytes = self.bytes.saturating_mul(1_000);
        bytes.checked_div(self.elapsed_ms).unwrap_or(0)
    }

    /// Estimated time until all is done, in milliseconds; none while it cannot be estimated.
    pub fn left_ms(&self) -> Option<u64> {
        match self.to_move() {
            0 => Some(0),
            left => self
                .elapsed_ms
                .saturating_mul(left)
                .checked_div(self.moved()),
        }
    }
}

/// What is to be done with this node's copy of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RebalanceStep {
    /// Fetch it.
    Fetch,
    /// Keep it.
    Keep,
    /// Give it up.
    GiveUp,
    /// Nothing: there is no copy, and none is needed.
    Nothing,
}

/// The steps observed so far.
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    /// The step of each partition at the last look.
    steps: Vec<RebalanceStep>,
    began: Option<Now>,
    ended: Option<Now>,
    fetched: u64,
    given_up: u64,
    bytes: u64,
}

impl Tracker {
    /// Notes the current steps.
    fn look(&mut self, now: Now, steps: Vec<RebalanceStep>) {
        let has_work =
            steps.contains(&RebalanceStep::Fetch) || steps.contains(&RebalanceStep::GiveUp);
        if self.began.is_some() && self.ended.is_none() {
            self.count(&steps);
            self.ended = (!has_work).then_some(now);
        } else if has_work {
            *self = Self {
                began: Some(now),
                ..Self::default()
            };
        }
        self.steps = steps;
    }

    /// Counts the steps done since the last look. A dropped copy can come back, for example with a
    /// hint for an absent owner. Then it must be given up again.
    fn count(&mut self, steps: &[RebalanceStep]) {
        for change in self.steps.iter().zip(steps) {
            match change {
                (RebalanceStep::Fetch, RebalanceStep::Keep) => self.fetched += 1,
                (RebalanceStep::GiveUp, RebalanceStep::Nothing) => self.given_up += 1,
                (RebalanceStep::Nothing, RebalanceStep::GiveUp) => {
                    self.given_up = self.given_up.saturating_sub(1);
                }
                _ => {}
            }
        }
    }

    /// Data of a partition has arrived.
    fn brought(&mut self, id: PartitionId, bytes: u64) {
        if self.steps.get(usize::from(id.0)) == Some(&RebalanceStep::Fetch) {
            self.bytes = self.bytes.saturating_add(bytes);
        }
    }

    fn progress(&self, now: Now, owned: u64) -> Progress {
        let count = |step| self.steps.iter().filter(|one| **one == step).count() as u64;
        let until = self.ended.unwrap_or(now);
        let elapsed = |began: Now| until.mono.since(began.mono).as_millis() as u64;
        let wall_ms = |at: Option<Now>| at.map_or(0, |at| at.wall_ms);
        Progress {
            owned,
            held: count(RebalanceStep::Keep),
            to_fetch: count(RebalanceStep::Fetch),
            to_give_up: count(RebalanceStep::GiveUp),
            fetched: self.fetched,
            given_up: self.given_up,
            bytes: self.bytes,
            elapsed_ms: self.began.map_or(0, elapsed),
            since_ms: wall_ms(self.began),
            until_ms: wall_ms(self.ended),
        }
    }
}

/// Whether a copy has nothing to fetch. The rows of a large key that was deleted may still be there.
fn is_complete(copy: &Partition) -> bool {
    copy.rows().is_whole() || copy.rows().is_removing() && !copy.rows().is_rebuilding()
}

impl Cluster {
    /// How far this node is with the partitions that it has to fetch and to give up.
    pub fn progress(&self, now: Now) -> Progress {
        let view = self.copies.view();
        let owned = self
            .copies
            .keyspace()
            .all()
            .filter(|id| view.group(*id).is_owner)
            .count() as u64;
        self.look(now);
        self.progress.lock().progress(now, owned)
    }

    /// Notes what is to be done now.
    pub(crate) fn look(&self, now: Now) {
        let view = self.copies.view();
        let is_gone = self.local_member.lock().is_gone();
        let step = |id| match self.successors(&view, id) {
            _ if is_gone => RebalanceStep::Nothing,
            None if self.copies.copy_is(id, is_complete) => RebalanceStep::Keep,
            None => RebalanceStep::Fetch,
            Some(_) if self.is_handed_over(&view, id) => RebalanceStep::Nothing,
            Some(_) => RebalanceStep::GiveUp,
        };
        let steps = self.copies.keyspace().all().map(step).collect();
        self.progress.lock().look(now, steps);
    }

    /// So many bytes of a partition have arrived.
    pub(crate) fn note_fetched(&self, id: PartitionId, bytes: u64) {
        self.progress.lock().brought(id, bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use netdb_core::machine::Instant;

    use super::RebalanceStep::{Fetch, GiveUp, Keep, Nothing};
    use super::*;

    fn at(secs: u64) -> Now {
        Now {
            mono: Instant::from_elapsed(Duration::from_secs(secs)),
            wall_ms: 1_000_000 + secs,
        }
    }

    #[test]
    fn what_was_to_be_done_and_is_done_counts() {
        let mut tracker = Tracker::default();
        tracker.look(at(1), vec![Keep, Nothing, Keep, Nothing]);
        assert_eq!(tracker.progress(at(2), 2).elapsed_ms, 0, "nothing began");
        tracker.look(at(2), vec![GiveUp, Fetch, Fetch, Nothing]);
        tracker.brought(PartitionId(1), 1_000);
        tracker.brought(PartitionId(0), 7);
        tracker.look(at(4), vec![GiveUp, Keep, Fetch, Nothing]);
        let progress = tracker.progress(at(4), 2);
        let expected = Progress {
            owned: 2,
            held: 1,
            to_fetch: 1,
            to_give_up: 1,
            fetched: 1,
            given_up: 0,
            bytes: 1_000,
            elapsed_ms: 2_000,
            since_ms: 1_000_002,
            until_ms: 0,
        };
        assert_eq!(progress, expected);
        assert_eq!(progress.bytes_per_s(), 500);
        assert_eq!(progress.left_ms(), Some(4_000), "one took two seconds");
        tracker.look(at(6), vec![Nothing, Keep, Keep, Nothing]);
        let done = tracker.progress(at(60), 2);
        assert_eq!((done.to_move(), done.moved()), (0, 3));
        assert_eq!((done.elapsed_ms, done.left_ms()), (4_000, Some(0)));
        assert_eq!(done.until_ms, 1_000_006);
    }

    #[test]
    fn what_comes_next_is_counted_anew() {
        let mut tracker = Tracker::default();
        tracker.look(at(0), vec![Fetch, Keep]);
        tracker.look(at(1), vec![Keep, Keep]);
        tracker.look(at(9), vec![Keep, GiveUp]);
        let progress = tracker.progress(at(10), 1);
        assert_eq!((progress.moved(), progress.to_move()), (0, 1));
        assert_eq!((progress.elapsed_ms, progress.left_ms()), (1_000, None));
    }

    #[test]
    fn a_copy_that_comes_back_is_given_up_once() {
        let mut tracker = Tracker::default();
        tracker.look(at(0), vec![GiveUp, GiveUp]);
        tracker.look(at(1), vec![Nothing, GiveUp]);
        tracker.look(at(2), vec![GiveUp, GiveUp]);
        tracker.look(at(3), vec![Nothing, Nothing]);
        assert_eq!(tracker.progress(at(3), 0).given_up, 2);
    }

    #[test]
    fn what_needs_no_fetching_any_more_is_not_counted() {
        let mut tracker = Tracker::default();
        tracker.look(at(0), vec![Fetch, Fetch]);
        tracker.look(at(1), vec![GiveUp, Nothing]);
        tracker.look(at(2), vec![Keep, Nothing]);
        assert_eq!(tracker.progress(at(2), 1).moved(), 0);
    }
}
