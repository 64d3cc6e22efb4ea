//! Limits how fast a node fetches writes that it missed.
//!
//! Anti-entropy competes with clients for disks, network and locks, on both sides. The node that is
//! behind drives it: each request brings one piece. So the pacer only has to delay the requests:
//! each piece is charged at the configured rate, and the next request waits until that time has
//! passed. Unused time is saved up to [`BURST`] only.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;

/// Unused time that may be saved up. Timers are coarse, and small differences should not wait.
const BURST: Duration = Duration::from_millis(100);

/// A delayed request: the partition to fetch more of, and the peer to ask.
pub type Question = (PartitionId, NodeId);

/// Decides when a node may request the next piece of the writes that it missed.
#[derive(Debug)]
pub struct Pacer {
    bytes_per_second: NonZeroU64,
    /// When the charged time for everything fetched so far has passed.
    paid_at: Instant,
    /// When each delayed request is due. Bounded: one per partition and peer.
    waiting: BTreeMap<Question, Instant>,
}

impl Pacer {
    /// A pacer with a rate of `bytes_per_second`.
    pub const fn new(bytes_per_second: NonZeroU64) -> Self {
        Self {
            bytes_per_second,
            paid_at: Instant::ZERO,
            waiting: BTreeMap::new(),
        }
    }

    /// Changes the rate for the pieces that arrive from now on.
    pub fn set_rate(&mut self, bytes_per_second: NonZeroU64) {
        self.bytes_per_second = bytes_per_second;
    }

    /// Charges `bytes` that have just arrived. Returns when the next request may be sent.
    pub fn charge(&mut self, now: Instant, bytes: u64) -> Instant {
        let seconds = bytes as f64 / self.bytes_per_second.get() as f64;
        let idle_from = Instant::from_elapsed(now.elapsed().saturating_sub(BURST));
        let cost = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        self.paid_at = self.paid_at.max(idle_from) + cost;
        self.paid_at.max(now)
    }

    /// Delays all requests for further pieces until this time at least.
    pub fn pause(&mut self, until: Instant) {
        self.paid_at = self.paid_at.max(until);
        self.waiting
            .values_mut()
            .for_each(|due| *due = until.max(*due));
    }

    /// Delays a request until `due`.
    pub fn wait(&mut self, question: Question, due: Instant) {
        self.waiting.insert(question, due);
    }

    /// Removes and returns the requests that are due now.
    pub fn take_due(&mut self, now: Instant) -> Vec<Question> {
        let due = self.waiting.extract_if(.., |_, due| *due <= now);
        due.map(|(question, _)| question).collect()
    }

    /// Drops the requests to peers for which `can_answer` is false.
    pub fn retain(&mut self, can_answer: impl Fn(NodeId) -> bool) {
        self.waiting.retain(|(_, peer), _| can_answer(*peer));
    }

    /// When the next request is due.
    pub fn deadline(&self) -> Option<Instant> {
        self.waiting.values().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_elapsed(Duration::from_millis(ms))
    }

    fn rate(bytes_per_second: u64) -> NonZeroU64 {
        NonZeroU64::new(bytes_per_second).unwrap()
    }

    #[test]
    fn questions_wait_until_what_came_is_paid_off() {
        let mut pacer = Pacer::new(rate(1_000));
        let question = (PartitionId(1), NodeId(2));
        assert_eq!(pacer.charge(at(10_000), 50), at(10_000), "within the burst");
        assert_eq!(pacer.charge(at(10_000), 1_050), at(11_000));
        pacer.wait(question, at(11_000));
        assert_eq!(pacer.deadline(), Some(at(11_000)));
        assert_eq!(pacer.take_due(at(10_999)), []);
        assert_eq!(pacer.take_due(at(11_000)), [question]);
        assert_eq!(pacer.deadline(), None);
    }

    #[test]
    fn nobody_waits_for_a_peer_that_is_gone() {
        let mut pacer = Pacer::new(rate(1));
        pacer.wait((PartitionId(1), NodeId(2)), at(1));
        pacer.wait((PartitionId(1), NodeId(3)), at(2));
        pacer.retain(|peer| peer == NodeId(3));
        assert_eq!(pacer.take_due(at(9)), [(PartitionId(1), NodeId(3))]);
    }

    #[test]
    fn no_number_overflows() {
        let mut pacer = Pacer::new(rate(1));
        for _ in 0..3 {
            pacer.charge(at(1), u64::MAX);
        }
        assert!(pacer.charge(at(1), 1) > at(u64::MAX / 2_000));
    }

    proptest! {
        /// A node that keeps to the returned times never fetches more than the rate, the burst and
        /// one piece allow.
        #[test]
        fn what_comes_keeps_to_the_rate(
            pieces in prop::collection::vec((0u64..300_000, 0u64..500), 1..50),
        ) {
            let mut pacer = Pacer::new(rate(1_000_000));
            let (mut now, mut sum, mut longest) = (at(5_000), 0, 0);
            let began = now;
            for (bytes, pause) in pieces {
                sum += bytes;
                longest = longest.max(bytes);
                let elapsed = now.since(began) + BURST;
                prop_assert!(sum - longest <= elapsed.as_millis() as u64 * 1_000 + longest);
                now = pacer.charge(now, bytes).max(now + Duration::from_millis(pause));
            }
        }
    }
}
