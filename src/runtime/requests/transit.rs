//! How much memory the pops of a node's clients are about to take.
//!
//! The length of an item is known only after its pop, and a popped item cannot be refused. So a pop
//! waits before it begins, if the items of its key have been long and others are still on their way to
//! clients. Keys share a fixed number of lanes; two keys in one lane only make the estimate rough.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_64;

/// The number of lanes: more than the queues that are busy at one time on most nodes.
const LANES: usize = 256;

/// Pops of fewer bytes never wait: the output of each connection may have as much anyway.
const LONG_BYTES: usize = 1024 * 1024;

/// The assumed length of the items of a key that was not popped lately.
const UNKNOWN_BYTES: usize = 8 * 1024 * 1024;

/// After a short item, the next items of its lane are assumed to be short for this long.
const SHORT_KNOWN_FOR: Duration = Duration::from_secs(1);

/// A client that has not read its item after this time keeps no other pop waiting while there is memory.
const READER_PATIENCE: Duration = Duration::from_secs(2);

/// How often the first waiting pop checks for memory that became free without a notification.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// The memory that a server has for popped items.
#[derive(Clone, Copy, Debug)]
pub struct TransitRoom {
    /// The bytes that the long items of one key may take.
    pub bytes: usize,
    /// Whether the memory for clients is so short that only one long item may be unread.
    pub is_short: bool,
}

/// The pops under way, and the long items that clients have not read.
pub(super) struct TransitLoad {
    lanes: Box<[TransitLane]>,
    unread: AtomicUsize,
}

#[derive(Default)]
struct TransitLane {
    state: Mutex<LaneState>,
    /// Waiting pops queue here, in the order of their arrival.
    entrance: tokio::sync::Mutex<()>,
    eased: Notify,
}

#[derive(Default)]
struct LaneState {
    unanswered: usize,
    /// When the last pop was answered, and with how many bytes.
    last: Option<(Instant, usize)>,
    /// The time and the bytes of each long answer that its client has not read yet.
    unread: Vec<(Instant, usize)>,
}

/// One pop's share of the load, until it is [ended](TransitLoad::end).
#[derive(Clone, Copy, Debug)]
pub(super) struct TransitShare {
    lane: usize,
    answer: Option<(Instant, usize)>,
}

impl Default for TransitLoad {
    fn default() -> Self {
        Self {
            lanes: (0..LANES).map(|_| TransitLane::default()).collect(),
            unread: AtomicUsize::new(0),
        }
    }
}

fn lane_of(key: &[u8]) -> usize {
    xxh3_64(key) as usize % LANES
}

impl TransitLoad {
    pub(super) fn begin(&self, key: &[u8]) -> TransitShare {
        let lane = lane_of(key);
        self.lanes[lane].state.lock().unanswered += 1;
        TransitShare { lane, answer: None }
    }

    pub(super) fn answer(&self, share: &mut TransitShare, bytes: usize, now: Instant) {
        let (lane, answer) = (&self.lanes[share.lane], (now, bytes));
        let mut state = lane.state.lock();
        state.unanswered -= 1;
        (state.last, share.answer) = (Some(answer), Some(answer));
        if bytes >= LONG_BYTES {
            state.unread.push(answer);
            self.unread.fetch_add(1, Ordering::Relaxed);
        }
        drop(state);
        lane.eased.notify_one();
    }

    pub(super) fn end(&self, share: TransitShare) {
        let lane = &self.lanes[share.lane];
        match share.answer {
            None => lane.state.lock().unanswered -= 1,
            Some((_, ..LONG_BYTES)) => return,
            Some(answer) => {
                let unread = &mut lane.state.lock().unread;
                if let Some(at) = unread.iter().position(|one| *one == answer) {
                    unread.swap_remove(at);
                }
                self.unread.fetch_sub(1, Ordering::Relaxed);
            }
        }
        lane.eased.notify_one();
    }

    pub(super) fn has_room(&self, key: &[u8], room: TransitRoom, now: Instant) -> bool {
        let state = self.lanes[lane_of(key)].state.lock();
        let expected = match state.last {
            Some((_, bytes @ LONG_BYTES..)) => bytes,
            Some((at, _)) if now.duration_since(at) < SHORT_KNOWN_FOR => return true,
            _ => UNKNOWN_BYTES,
        };
        if room.is_short {
            return state.unanswered == 0 && self.unread.load(Ordering::Relaxed) == 0;
        }
        let recent =
            (state.unread.iter()).filter(|(at, _)| now.duration_since(*at) < READER_PATIENCE);
        let load = state.unanswered * expected + recent.map(|(_, bytes)| bytes).sum::<usize>();
        load == 0 || load + expected <= room.bytes
    }

    /// Waits behind earlier pops of this key until `may_begin` is true. Cancel-safe.
    pub(super) async fn wait(&self, key: &[u8], may_begin: impl Fn() -> bool) {
        let lane = &self.lanes[lane_of(key)];
        let _first = lane.entrance.lock().await;
        while !may_begin() {
            let _ = timeout(LOOK_AGAIN, lane.eased.notified()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: TransitRoom = TransitRoom {
        bytes: 20_000_000,
        is_short: false,
    };

    /// Begins pops until one has to wait, or there are a hundred.
    fn begun(load: &TransitLoad, room: TransitRoom, now: Instant) -> Vec<TransitShare> {
        let begin = |_| load.has_room(b"q", room, now).then(|| load.begin(b"q"));
        (0..100).map_while(begin).collect()
    }

    #[test]
    fn only_a_few_pops_begin_until_the_items_are_known_to_be_short() {
        let (load, now) = (TransitLoad::default(), Instant::now());
        let mut first = begun(&load, ROOM, now);
        assert_eq!(first.len(), 2);
        load.answer(&mut first[0], 100, now);
        assert_eq!(begun(&load, ROOM, now).len(), 100);
        assert!(begun(&load, ROOM, now + SHORT_KNOWN_FOR).is_empty());
    }

    #[test]
    fn a_client_that_does_not_read_stops_others_only_while_memory_is_short() {
        let (load, now) = (TransitLoad::default(), Instant::now());
        let mut unread = load.begin(b"q");
        load.answer(&mut unread, 15_000_000, now);
        assert!(!load.has_room(b"q", ROOM, now));
        let later = now + READER_PATIENCE;
        let short = TransitRoom {
            is_short: true,
            ..ROOM
        };
        assert!(load.has_room(b"q", ROOM, later) && !load.has_room(b"other", short, later));
        load.end(unread);
        assert_eq!(begun(&load, short, later).len(), 1);
    }
}
