//! How much memory the long values take that are on their way between a node and its clients.
//!
//! The length of an item is known only after its pop, and a popped item cannot be refused. So a pop
//! waits before it begins, if the items of its key have been long and others are still on their way to
//! clients. Its key names a *lane*. So does each script, and long requests and the long replies of
//! reads have a lane each. The number of lanes is fixed; two names in one only make the estimate rough.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_64;

/// The number of lanes: more than the queues that are busy at one time on most nodes.
const LANES: usize = 256;

/// Shorter values never wait: the output of each connection may have as much anyway.
pub const LONG_VALUE_BYTES: usize = 1024 * 1024;

/// The assumed length of the values of a lane that was not used lately.
const UNKNOWN_BYTES: usize = 8 * 1024 * 1024;

/// After a short value, the next values of its lane are assumed to be short for this long.
const SHORT_KNOWN_FOR: Duration = Duration::from_secs(1);

/// A client that has not read or sent its value after this time keeps no other waiting while
/// there is memory.
const READER_PATIENCE: Duration = Duration::from_secs(2);

/// A long request that has run for this time keeps no other waiting. Few run for so long, but a
/// blocking one may run for ever.
const RUNNING_PATIENCE: Duration = Duration::from_secs(10);

/// How often the first waiting command checks for memory that became free without a notification.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// The memory that a server has for long values.
#[derive(Clone, Copy, Debug)]
pub struct TransitRoom {
    /// The bytes that the long values of one lane may take.
    pub bytes: usize,
    /// Whether the memory for clients is so short that only one long value may be unread.
    pub is_short: bool,
}

/// The commands under way whose values may be long, and the long values that have not arrived.
#[derive(Debug)]
pub struct TransitLoad {
    lanes: Box<[TransitLane]>,
    unread: AtomicUsize,
}

#[derive(Debug, Default)]
struct TransitLane {
    state: Mutex<LaneState>,
    /// Waiting commands queue here, in the order of their arrival.
    entrance: tokio::sync::Mutex<()>,
    eased: Notify,
}

#[derive(Debug, Default)]
struct LaneState {
    unanswered: usize,
    /// When the last command was answered, and with how many bytes.
    last: Option<(Instant, usize)>,
    /// Each long value that has not arrived yet: until when it keeps others waiting, and its bytes.
    unread: Vec<(Instant, usize)>,
}

/// One command's share of the load; freed on drop.
#[derive(Debug)]
pub struct TransitShare {
    load: Arc<TransitLoad>,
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

impl TransitShare {
    /// Notes the length of the value, unless that is known already.
    pub fn measure(&mut self, bytes: usize, now: Instant) {
        if self.answer.is_some() {
            return;
        }
        let (lane, answer) = (&self.load.lanes[self.lane], (now + READER_PATIENCE, bytes));
        let mut state = lane.state.lock();
        state.unanswered -= 1;
        (state.last, self.answer) = (Some((now, bytes)), Some(answer));
        if bytes >= LONG_VALUE_BYTES {
            state.unread.push(answer);
            self.load.unread.fetch_add(1, Ordering::Relaxed);
        }
        drop(state);
        lane.eased.notify_one();
    }

    /// Notes that the long request has arrived and begins to run.
    pub fn run(&mut self, now: Instant) {
        let unread = &mut self.load.lanes[self.lane].state.lock().unread;
        if let Some(own) = unread.iter_mut().find(|one| Some(**one) == self.answer) {
            own.0 = now + RUNNING_PATIENCE;
            self.answer = Some(*own);
        }
    }
}

impl Drop for TransitShare {
    fn drop(&mut self) {
        let lane = &self.load.lanes[self.lane];
        match self.answer {
            None => lane.state.lock().unanswered -= 1,
            Some((_, ..LONG_VALUE_BYTES)) => return,
            Some(answer) => {
                let unread = &mut lane.state.lock().unread;
                if let Some(at) = unread.iter().position(|one| *one == answer) {
                    unread.swap_remove(at);
                }
                self.load.unread.fetch_sub(1, Ordering::Relaxed);
            }
        }
        lane.eased.notify_one();
    }
}

impl TransitLoad {
    /// Counts a command whose value is expected to be as long as the last of its lane.
    pub fn begin(self: &Arc<Self>, key: &[u8]) -> TransitShare {
        let (load, lane, answer) = (Arc::clone(self), lane_of(key), None);
        self.lanes[lane].state.lock().unanswered += 1;
        TransitShare { load, lane, answer }
    }

    /// Whether no long value is on its way.
    pub fn is_idle(&self) -> bool {
        self.unread.load(Ordering::Relaxed) == 0
    }

    /// Whether one more command of a lane may begin.
    pub fn has_room(&self, key: &[u8], room: TransitRoom, now: Instant) -> bool {
        let state = self.lanes[lane_of(key)].state.lock();
        let expected = match state.last {
            Some((_, bytes @ LONG_VALUE_BYTES..)) => bytes,
            Some((at, _)) if now.duration_since(at) < SHORT_KNOWN_FOR => return true,
            _ => UNKNOWN_BYTES,
        };
        if room.is_short {
            return state.unanswered == 0 && self.is_idle();
        }
        let recent = state.unread.iter().filter(|(until, _)| now < *until);
        let load = state.unanswered * expected + recent.map(|(_, bytes)| bytes).sum::<usize>();
        load == 0 || load + expected <= room.bytes
    }

    /// Waits behind earlier commands of this lane until `may_begin` is true. Cancel-safe.
    pub async fn wait(&self, key: &[u8], may_begin: impl Fn() -> bool) {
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
    fn begun(load: &Arc<TransitLoad>, room: TransitRoom, now: Instant) -> Vec<TransitShare> {
        let begin = |_| load.has_room(b"q", room, now).then(|| load.begin(b"q"));
        (0..100).map_while(begin).collect()
    }

    #[test]
    fn only_a_few_pops_begin_until_the_items_are_known_to_be_short() {
        let (load, now) = (Arc::new(TransitLoad::default()), Instant::now());
        let mut first = begun(&load, ROOM, now);
        assert_eq!(first.len(), 2);
        first[0].measure(100, now);
        let later = begun(&load, ROOM, now);
        assert_eq!(later.len(), 100);
        assert!(begun(&load, ROOM, now + SHORT_KNOWN_FOR).is_empty());
    }

    #[test]
    fn a_client_that_does_not_read_stops_others_only_while_memory_is_short() {
        let (load, now) = (Arc::new(TransitLoad::default()), Instant::now());
        let mut unread = load.begin(b"q");
        unread.measure(15_000_000, now);
        assert!(!load.has_room(b"q", ROOM, now));
        let later = now + READER_PATIENCE;
        let short = TransitRoom {
            is_short: true,
            ..ROOM
        };
        assert!(load.has_room(b"q", ROOM, later) && !load.has_room(b"other", short, later));
        drop(unread);
        assert_eq!(begun(&load, short, later).len(), 1);
    }
}
