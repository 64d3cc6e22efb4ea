//! The memory of replies under construction, and of all else that a command gathers page by page.
//!
//! How much a command will need is not known when it begins, and commands that each hold a part
//! while they wait for more would wait for ever. So they share only a small *pool*. A command that
//! finds the pool full waits, in the order of arrival, for the *lead*, which one command has at a
//! time. That one may grow to the longest reply. It waits for no other command, only for clients
//! that have yet to read their replies. So every reply that can fit gets its turn.
//!
//! Commands in a turn of the primary have a lead of their own: they hold partitions, for which the
//! other leader may wait.
//!
//! A page is counted after it was read, and the command waits before it reads the next one. A
//! reply of one page never waits. If the pool is full and the first page turns out to be one of
//! several, the command drops it, and waits at the *entrance* with nothing in its hands.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_resp::{ARG_OVERHEAD_BYTES, BULK_BYTES_MAX_DEFAULT};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep};

use super::client_memory::ClientMemory;
use crate::failure::Failure;

/// Bytes are counted in whole steps, so most commands never touch what all threads share.
const STEP_BYTES: usize = 16 * 1024;

/// A reply is short up to this length, which is that of a page.
pub(crate) const SHORT_REPLY_BYTES: usize = 1024 * 1024;

/// One reply may take one part in so many of the client memory.
const REPLY_PART: usize = 2;

/// The same for the pool. Long replies get half of it, so that short ones pass them.
const POOL_PART: usize = 8;

/// Long replies do not grow into this last part. Half of it is the pool, the rest is for requests.
const SPARED_PART: usize = 4;

/// How often the first of those that wait looks for room: a small part of the time in which a long
/// reply is sent.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// How long a leader waits while no memory becomes free. Clients that read nothing are dropped
/// sooner.
const PATIENCE: Duration = Duration::from_secs(40);

/// The same in a turn, which keeps others from its partitions meanwhile.
const PATIENCE_IN_TURN: Duration = Duration::from_secs(2);

/// The memory that one command has gathered; freed on drop.
#[derive(Debug)]
pub struct ReplyMemory {
    client_memory: Arc<ClientMemory>,
    is_in_turn: bool,
    state: Mutex<GatheredBytes>,
}

#[derive(Debug, Default)]
struct GatheredBytes {
    bytes: usize,
    /// The part that is in the ledger.
    counted: usize,
    lead: Option<OwnedMutexGuard<Option<Instant>>>,
}

impl ClientMemory {
    /// The bytes that the replies of a transaction in steps may have. It cannot wait for memory, so
    /// it gets what is free now, and always enough for one long value.
    pub(crate) fn room_for_replies(&self) -> usize {
        let free = self.bytes_max().saturating_sub(self.bytes());
        let room = free.min(self.bytes_max() / REPLY_PART);
        room.max(BULK_BYTES_MAX_DEFAULT)
    }

    /// Checks that a reply of so many bytes can ever fit.
    ///
    /// # Errors
    /// The error for the client.
    pub fn check_reply(&self, bytes: usize) -> Result<(), Failure> {
        let bytes_max = self.bytes_max() / REPLY_PART;
        if bytes <= bytes_max {
            return Ok(());
        }
        Err(Failure::new(format!(
            "OOM the command needs more than {bytes_max} bytes, half of the memory for clients: \
             ask for less at a time, or start the node with a larger --client-memory"
        )))
    }
}

impl ReplyMemory {
    pub(crate) fn new(client_memory: &Arc<ClientMemory>, is_in_turn: bool) -> Self {
        Self {
            client_memory: Arc::clone(client_memory),
            is_in_turn,
            state: Mutex::default(),
        }
    }

    /// The bytes so far.
    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Whether they are enough to count against the client memory.
    pub fn is_counted(&self) -> bool {
        self.bytes() >= STEP_BYTES
    }

    /// Counts one more element of so many bytes.
    ///
    /// # Errors
    /// As of [`resize`](Self::resize).
    pub fn take(&self, bytes: usize) -> Result<(), Failure> {
        self.grow(bytes.saturating_add(ARG_OVERHEAD_BYTES))
    }

    /// Counts elements with their values.
    ///
    /// # Errors
    /// As of [`resize`](Self::resize).
    pub fn take_all(&self, elements: &[(Bytes, Bytes)]) -> Result<(), Failure> {
        let each = elements
            .iter()
            .map(|(name, value)| name.len() + value.len() + ARG_OVERHEAD_BYTES);
        self.grow(each.sum())
    }

    /// Counts so many more bytes.
    ///
    /// # Errors
    /// As of [`resize`](Self::resize).
    pub fn grow(&self, more: usize) -> Result<(), Failure> {
        self.resize(self.bytes().saturating_add(more))
    }

    /// Counts exactly `bytes` from now on.
    ///
    /// # Errors
    /// They can never fit. Nothing has changed then.
    pub fn resize(&self, bytes: usize) -> Result<(), Failure> {
        self.check(bytes)?;
        self.count(&mut self.state.lock(), bytes);
        Ok(())
    }

    /// Checks that so many bytes could be counted.
    ///
    /// # Errors
    /// They can never fit.
    pub fn check(&self, bytes: usize) -> Result<(), Failure> {
        let checked = self.client_memory.check_reply(bytes);
        checked.map_err(|failure| failure.undoing(self.is_in_turn))
    }

    /// Gives back everything, also the lead. A command must do so before it waits for a client.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        self.count(&mut state, 0);
        state.lead = None;
    }

    /// Whether the command holds nothing yet, and must [`enter`](Self::enter) before it gathers
    /// several pages. The partitions bound the number of turns, so those need not.
    pub fn must_enter(&self) -> bool {
        !self.is_in_turn && !self.has_pool_room(0) && !self.is_counted()
    }

    /// Waits, in the order of arrival, until the pool has room for a first page.
    pub async fn enter(&self) {
        let wait = async {
            let _first = self.client_memory.replies().queue_at_entrance().await;
            while !self.has_pool_room(0) {
                sleep(LOOK_AGAIN).await;
            }
        };
        if self.must_enter() {
            // Boxed, so that the work of every command does not keep the room for it.
            Box::pin(wait).await;
        }
    }

    /// Waits until the command may read one more page.
    ///
    /// # Errors
    /// The memory has stayed full for long. A command that holds nothing never fails.
    pub async fn ready(&self) -> Result<(), Failure> {
        let (bytes, leads) = {
            let state = self.state.lock();
            (state.bytes, state.lead.is_some())
        };
        if !leads && (bytes < STEP_BYTES || self.has_pool_room(bytes)) {
            return Ok(());
        }
        Box::pin(self.wait(leads)).await
    }

    async fn wait(&self, leads: bool) -> Result<(), Failure> {
        let since = Instant::now();
        if !leads {
            let lead = self.client_memory.replies().lead(self.is_in_turn).await;
            self.begin_to_lead(lead);
        }
        self.await_room(since).await
    }

    fn has_pool_room(&self, bytes: usize) -> bool {
        let memory = &self.client_memory;
        let pooled = memory.replies().pooled();
        let pool = memory.bytes_max() / POOL_PART;
        match bytes < SHORT_REPLY_BYTES {
            true => pooled <= pool,
            false => pooled <= pool / 2 && memory.bytes() <= self.filled_max(),
        }
    }

    /// Up to where long replies fill the client memory.
    fn filled_max(&self) -> usize {
        let bytes_max = self.client_memory.bytes_max();
        bytes_max - bytes_max / SPARED_PART
    }

    fn begin_to_lead(&self, lead: OwnedMutexGuard<Option<Instant>>) {
        let mut state = self.state.lock();
        self.client_memory.replies().leave_pool(state.counted);
        state.lead = Some(lead);
    }

    /// The wait of a leader that began to wait at `since`. If earlier leaders have waited in vain
    /// since then, it does not begin again.
    async fn await_room(&self, since: Instant) -> Result<(), Failure> {
        let patience = match self.is_in_turn {
            true => PATIENCE_IN_TURN,
            false => PATIENCE,
        };
        let mut least = self.filled();
        loop {
            let filled = self.filled();
            let has_room = filled <= self.filled_max();
            let moved_at = self.moved_at(has_room || filled < least);
            if has_room {
                return Ok(());
            }
            if moved_at.map_or(since, |at| at.max(since)).elapsed() >= patience {
                return Err(self.client_memory.full().undoing(self.is_in_turn));
            }
            least = least.min(filled);
            sleep(LOOK_AGAIN).await;
        }
    }

    /// The client memory in use, without that of commands which may be waiting for this leader.
    fn filled(&self) -> usize {
        let memory = &self.client_memory;
        let (ignored, own) = match self.is_in_turn {
            true => (memory.replies().building(), self.bytes()),
            false => (memory.replies().pooled(), 0),
        };
        memory.bytes().saturating_sub(ignored) + own
    }

    /// When a leader last got on; now, if this one `has_moved`.
    fn moved_at(&self, has_moved: bool) -> Option<Instant> {
        let mut state = self.state.lock();
        let moved_at = state.lead.as_deref_mut()?;
        if has_moved {
            *moved_at = Some(Instant::now());
        }
        *moved_at
    }

    fn count(&self, state: &mut GatheredBytes, bytes: usize) {
        let counted = bytes - bytes % STEP_BYTES;
        // Wrapping arithmetic is right for a decrease, too.
        let more = counted.wrapping_sub(state.counted);
        (state.bytes, state.counted) = (bytes, counted);
        if more == 0 {
            return;
        }
        self.client_memory.count_reply(more, state.lead.is_none());
    }
}

impl Drop for ReplyMemory {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;
    use crate::failure::Code;

    const MAX: usize = 64 * SHORT_REPLY_BYTES;

    fn waits(memory: &ReplyMemory) -> bool {
        let mut task = Context::from_waker(Waker::noop());
        pin!(memory.ready()).poll(&mut task).is_pending()
    }

    #[tokio::test]
    async fn many_long_replies_all_get_their_turn_within_the_bound() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let mut readers = tokio::task::JoinSet::new();
        for _ in 0..30 {
            let client_memory = Arc::clone(&client_memory);
            readers.spawn(async move {
                let memory = ReplyMemory::new(&client_memory, false);
                memory.enter().await;
                while memory.bytes() < MAX / REPLY_PART {
                    memory.ready().await.unwrap();
                    memory.grow(SHORT_REPLY_BYTES).unwrap();
                    assert!(client_memory.bytes() < MAX);
                    tokio::task::yield_now().await;
                }
                assert!(memory.take(0).unwrap_err().line().starts_with("OOM "));
            });
        }
        readers.join_all().await;
        assert_eq!(client_memory.bytes(), 0);
        assert_eq!(client_memory.replies().pooled(), 0);
    }

    #[tokio::test]
    async fn a_leader_waits_for_unread_replies_and_stops_neither_short_ones_nor_turns() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let begun = |is_in_turn, bytes| {
            let memory = ReplyMemory::new(&client_memory, is_in_turn);
            memory.resize(bytes).unwrap();
            memory
        };
        let leader = begun(false, MAX / 2);
        assert!(!waits(&leader));
        let second = begun(false, MAX / 4);
        assert!(waits(&second));
        let fresh = begun(false, 0);
        assert!(fresh.must_enter() && !waits(&fresh));
        drop(second);
        assert!(!waits(&begun(false, SHORT_REPLY_BYTES / 2)));
        assert!(!waits(&begun(true, MAX / 2)));
        let mut unread = client_memory.account();
        unread.answered(MAX / 2);
        assert!(waits(&leader));
        unread.answered(0);
        leader.ready().await.unwrap();
        let refused = begun(true, 0).grow(MAX).unwrap_err();
        assert_eq!(refused.code(), Code::Killed);
    }
}
