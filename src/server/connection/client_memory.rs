//! The memory that a node spends on clients: requests that are read or executed, replies that are
//! being built (`reply_memory`) or not sent yet, and what the node keeps for clients beside those.
//!
//! It is bounded. A request that does not fit is refused as soon as its length is known, and while
//! the memory is full no command begins that may need some: a client that gets an early error can
//! try again, a node that the system has killed cannot.
//!
//! Requests and replies are freed within seconds. Subscriptions, watched keys and queued
//! transactions stay as long as their clients like, and messages until their subscribers read them.
//! So each of these two kinds may fill only a part of the memory ([`KEPT_PART`],
//! [`MESSAGES_PART`]): some always remains for requests and replies.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::reply_ledger::ReplyLedger;
use crate::failure::Failure;

/// Memory of one connection that is not counted: most connections use less, and then cost only a
/// comparison. Ten thousand of them use 160 MB at most.
const FREE_BYTES: usize = 16 * 1024;

/// One in so many parts of the client memory may be kept as long as clients like. The longest
/// transaction fits into half of the smallest memory that can be configured.
const KEPT_PART: usize = 2;

/// The same for messages that wait for subscribers. The fullest mailbox fits into a quarter of the
/// smallest memory that can be configured.
const MESSAGES_PART: usize = 4;

/// The memory that all clients use, and its limit.
#[derive(Debug)]
pub struct ClientMemory {
    /// All bytes in use.
    bytes: AtomicUsize,
    /// The part of `bytes` that is kept as long as clients like.
    kept: AtomicUsize,
    /// The part of `bytes` for messages that wait for subscribers.
    messages: AtomicUsize,
    replies: ReplyLedger,
    bytes_max: AtomicUsize,
}

impl ClientMemory {
    /// A memory of at most `bytes_max` bytes for all clients.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes: AtomicUsize::new(0),
            kept: AtomicUsize::new(0),
            messages: AtomicUsize::new(0),
            replies: ReplyLedger::default(),
            bytes_max: AtomicUsize::new(bytes_max),
        }
    }

    pub fn bytes_max(&self) -> usize {
        self.bytes_max.load(Ordering::Relaxed)
    }

    /// Changes the limit. Clients keep what they use beyond it.
    pub(crate) fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    /// Bytes in use.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Checks that there is room to begin a command that may need memory.
    ///
    /// # Errors
    /// The error for the client.
    pub fn check(&self) -> Result<(), Failure> {
        match self.bytes() < self.bytes_max() {
            true => Ok(()),
            false => Err(self.full()),
        }
    }

    /// The error for clients while the memory is full.
    pub(crate) fn full(&self) -> Failure {
        Failure::new(format!(
            "OOM command not allowed when used memory > 'maxmemory-clients': requests, answers \
             and what else is kept for clients take {} of {} bytes; try again later, or start \
             the node with a larger --client-memory",
            self.bytes(),
            self.bytes_max()
        ))
    }

    /// The error for a client when the part that clients may keep is full.
    fn full_of_kept(&self) -> Failure {
        Failure::new(format!(
            "OOM command not allowed when used memory > 'maxmemory-clients': subscriptions, \
             watched keys and queued transactions of all clients take {} of {} bytes; end some, \
             or start the node with a larger --client-memory",
            self.kept.load(Ordering::Relaxed),
            self.kept_max()
        ))
    }

    fn kept_max(&self) -> usize {
        self.bytes_max() / KEPT_PART
    }

    /// Memory that a client will keep as long as it likes: no bytes yet.
    pub(crate) fn keep(self: &Arc<Self>) -> SessionMemory {
        SessionMemory {
            client_memory: Arc::clone(self),
            bytes: 0,
        }
    }

    /// Counts a message that waits for subscribers, until the result is dropped. The message exists
    /// already, so it counts even beyond the limit.
    pub(crate) fn message(self: &Arc<Self>, bytes: usize) -> MessageMemory {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.messages.fetch_add(bytes, Ordering::Relaxed);
        MessageMemory {
            client_memory: Arc::clone(self),
            bytes,
        }
    }

    /// By how many bytes the messages that wait exceed their part.
    pub(crate) fn excess_of_messages(&self) -> usize {
        let messages = self.messages.load(Ordering::Relaxed);
        messages.saturating_sub(self.bytes_max() / MESSAGES_PART)
    }

    /// The account of a new connection, or of a turn that answers for one.
    pub(crate) fn account(self: &Arc<Self>) -> Account {
        Account {
            client_memory: Arc::clone(self),
            counted: 0,
            reading: 0,
            executing: 0,
            unsent: 0,
        }
    }

    /// Takes `more` bytes if they fit.
    fn try_take(&self, more: usize) -> bool {
        try_add(&self.bytes, more, self.bytes_max())
    }

    /// The part of `bytes` for replies under construction.
    pub(super) fn replies(&self) -> &ReplyLedger {
        &self.replies
    }

    /// Adds to the bytes of replies under construction; a decrease wraps.
    pub(super) fn count_reply(&self, more: usize, is_pooled: bool) {
        self.bytes.fetch_add(more, Ordering::Relaxed);
        self.replies.count(more, is_pooled);
    }
}

/// Adds to a sum unless the result would exceed `max`.
fn try_add(sum: &AtomicUsize, more: usize, max: usize) -> bool {
    let fits = |bytes: usize| bytes.checked_add(more).filter(|bytes| *bytes <= max);
    sum.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits)
        .is_ok()
}

/// Memory that one client keeps as long as it likes; freed on drop.
#[derive(Debug)]
pub(crate) struct SessionMemory {
    client_memory: Arc<ClientMemory>,
    bytes: usize,
}

impl SessionMemory {
    /// Keeps `more` bytes in addition, if there is room.
    ///
    /// # Errors
    /// The error for the client. Nothing has changed then.
    pub(crate) fn grow(&mut self, more: usize) -> Result<(), Failure> {
        let client_memory = &self.client_memory;
        if !try_add(&client_memory.kept, more, client_memory.kept_max()) {
            return Err(client_memory.full_of_kept());
        }
        if !client_memory.try_take(more) {
            client_memory.kept.fetch_sub(more, Ordering::Relaxed);
            return Err(client_memory.full());
        }
        self.bytes = self.bytes.saturating_add(more);
        Ok(())
    }

    /// Keeps at most `bytes` from now on.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        self.shrink_by(self.bytes.saturating_sub(bytes));
    }

    /// Frees `less` bytes, or all if there are fewer.
    pub(crate) fn shrink_by(&mut self, less: usize) {
        let less = less.min(self.bytes);
        self.client_memory.kept.fetch_sub(less, Ordering::Relaxed);
        self.client_memory.bytes.fetch_sub(less, Ordering::Relaxed);
        self.bytes = self.bytes.saturating_sub(less);
    }

    /// Keeps exactly `bytes` from now on, if there is room.
    ///
    /// # Errors
    /// As of [`grow`](Self::grow).
    pub(crate) fn resize(&mut self, bytes: usize) -> Result<(), Failure> {
        match bytes.checked_sub(self.bytes) {
            Some(0) => Ok(()),
            Some(more) => self.grow(more),
            None => {
                self.shrink_to(bytes);
                Ok(())
            }
        }
    }
}

impl Drop for SessionMemory {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// Memory of a message that waits for subscribers; freed on drop.
#[derive(Debug)]
pub(crate) struct MessageMemory {
    client_memory: Arc<ClientMemory>,
    bytes: usize,
}

impl Drop for MessageMemory {
    fn drop(&mut self) {
        self.client_memory
            .messages
            .fetch_sub(self.bytes, Ordering::Relaxed);
        self.client_memory
            .bytes
            .fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Memory that one connection uses; freed on drop.
#[derive(Debug)]
pub(crate) struct Account {
    client_memory: Arc<ClientMemory>,
    /// The part that is counted in the ledger.
    counted: usize,
    /// Bytes of the command that is being read, by its declared length.
    reading: usize,
    /// Bytes of commands that have been read and not answered.
    executing: usize,
    /// Bytes of replies that wait to be sent.
    unsent: usize,
}

impl Account {
    /// Reserves `bytes` for the command that is being read, if they fit.
    pub(super) fn admit(&mut self, bytes: usize) -> bool {
        if bytes <= FREE_BYTES {
            return true;
        }
        let countable = countable(bytes, self.executing, self.unsent);
        let more = countable.saturating_sub(self.counted);
        let fits = more == 0 || self.client_memory.try_take(more);
        if fits {
            self.counted = self.counted.max(countable);
            self.reading = bytes;
        }
        fits
    }

    /// Whether memory is reserved for a command that is being read.
    pub(super) fn is_reading(&self) -> bool {
        self.reading > 0
    }

    /// The command has been read completely, or was refused.
    pub(super) fn read(&mut self) {
        self.executing = self.executing.saturating_add(self.reading);
        self.reading = 0;
    }

    /// So many more bytes of replies exist.
    pub(crate) fn add_unsent(&mut self, more: usize) {
        self.answered(self.unsent.saturating_add(more));
    }

    /// All commands that were read are answered, and `unsent` bytes of replies wait to be sent. The
    /// replies exist already, so they count even beyond the limit.
    pub(crate) fn answered(&mut self, unsent: usize) {
        self.executing = 0;
        self.unsent = unsent;
        let countable = countable(self.reading, 0, unsent);
        let bytes = &self.client_memory.bytes;
        if countable > self.counted {
            bytes.fetch_add(countable - self.counted, Ordering::Relaxed);
        } else if countable < self.counted {
            bytes.fetch_sub(self.counted - countable, Ordering::Relaxed);
        }
        self.counted = countable;
    }
}

fn countable(reading: usize, executing: usize, unsent: usize) -> usize {
    let bytes = reading.saturating_add(executing).saturating_add(unsent);
    bytes.saturating_sub(FREE_BYTES)
}

impl Drop for Account {
    fn drop(&mut self) {
        self.client_memory
            .bytes
            .fetch_sub(self.counted, Ordering::Relaxed);
    }
}

/// The account in which a connection's answers count before they are encoded. A session without a
/// connection has none, and an answer may come after the connection has ended.
#[derive(Clone, Debug, Default)]
pub struct AnswerAccount(Weak<Mutex<Account>>);

impl AnswerAccount {
    pub(super) fn of(account: &Arc<Mutex<Account>>) -> Self {
        Self(Arc::downgrade(account))
    }

    pub(crate) fn add_unsent(&self, bytes: usize) {
        if let Some(account) = self.0.upgrade() {
            account.lock().add_unsent(bytes);
        }
    }
}
#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 1_000_000;

    #[test]
    fn a_request_fits_or_not_and_gives_back_what_it_took() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let (mut first, mut second) = (client_memory.account(), client_memory.account());
        assert!(first.admit(MAX));
        assert!(first.is_reading());
        assert!(!second.admit(FREE_BYTES + FREE_BYTES + 1));
        assert!(!second.is_reading());
        assert!(second.admit(FREE_BYTES), "most are not counted");
        assert!(client_memory.check().is_ok());
        first.read();
        assert!(!second.admit(MAX), "it is executed still");
        first.answered(0);
        assert_eq!(client_memory.bytes(), 0);
        assert!(second.admit(MAX));
        drop(second);
        assert_eq!(client_memory.bytes(), 0);
    }

    #[test]
    fn answers_are_counted_though_there_is_no_room() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let mut account = client_memory.account();
        account.answered(2 * MAX);
        assert!(
            client_memory
                .check()
                .unwrap_err()
                .line()
                .starts_with("OOM ")
        );
        assert!(!account.admit(FREE_BYTES + 1));
        account.answered(100);
        assert_eq!(client_memory.bytes(), 0);
        assert!(client_memory.check().is_ok());
    }

    #[test]
    fn what_is_kept_leaves_room_for_requests() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let (mut first, mut second) = (client_memory.keep(), client_memory.keep());
        first.grow(MAX / 4).unwrap();
        second.grow(MAX / 4).unwrap();
        let refused = second.grow(1).unwrap_err();
        let refused = refused.line();
        assert!(refused.starts_with("OOM "), "{refused}");
        assert!(refused.contains("--client-memory"), "{refused}");
        assert!(client_memory.account().admit(MAX / 2));
        first.shrink_to(10);
        second.resize(MAX / 4 + 1).unwrap();
        second.resize(20).unwrap();
        assert_eq!(client_memory.bytes(), 30);
        drop((first, second));
        assert_eq!(client_memory.bytes(), 0);
        // Requests may fill the whole memory; then nothing more can be kept either.
        let mut account = client_memory.account();
        assert!(account.admit(MAX + FREE_BYTES));
        let mut third = client_memory.keep();
        assert!(third.grow(1).is_err());
        drop(account);
        third.grow(1).unwrap();
    }

    #[test]
    fn messages_that_wait_are_counted_and_have_a_bound_of_their_own() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let first = client_memory.message(MAX / 4);
        assert_eq!(client_memory.excess_of_messages(), 0);
        let second = client_memory.message(1);
        assert_eq!(client_memory.excess_of_messages(), 1);
        assert_eq!(client_memory.bytes(), MAX / 4 + 1);
        drop(first);
        assert_eq!(client_memory.excess_of_messages(), 0);
        drop(second);
        assert_eq!(client_memory.bytes(), 0);
    }

    #[test]
    fn a_request_that_grows_is_counted_once() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let mut account = client_memory.account();
        for bytes in [100_000, 200_000, 300_000] {
            assert!(account.admit(bytes));
        }
        assert_eq!(client_memory.bytes(), 300_000 - FREE_BYTES);
        account.read();
        assert!(account.admit(200_000));
        assert_eq!(client_memory.bytes(), 500_000 - FREE_BYTES);
        assert!(!account.admit(800_000));
        account.answered(0);
        assert_eq!(
            client_memory.bytes(),
            200_000 - FREE_BYTES,
            "it is being read still"
        );
    }
}
