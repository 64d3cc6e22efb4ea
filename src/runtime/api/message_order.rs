//! Keeps published messages in order, on their way out and on their way in.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

/// Most bytes of messages that wait for writes: the longest fits. A write is awaited for a second at
/// most, and almost always for microseconds. Beyond this the oldest are delivered without it.
const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The order of one node's messages.
#[derive(Debug, Default)]
pub(crate) struct MessageOrder {
    sending: Mutex<()>,
    /// Locked while its messages are delivered, so that a later one cannot come between them.
    held: Mutex<HeldMessages>,
    is_holding: AtomicBool,
}

/// Messages of peers that wait for writes, oldest first.
#[derive(Debug, Default)]
struct HeldMessages {
    messages: VecDeque<HeldMessage>,
    bytes: usize,
}

/// A peer's message that cannot be delivered yet.
#[derive(Debug)]
pub(super) struct HeldMessage {
    /// The writes for which it waits, if not only for the messages before it.
    pub(super) writes: Option<u64>,
    pub(super) channel: Bytes,
    pub(super) payload: Bytes,
}

impl HeldMessage {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.payload.len()
    }
}

impl MessageOrder {
    /// Held while a message is queued, so that none slips ahead of the writes that another announces.
    pub(super) fn send_alone(&self) -> MutexGuard<'_, ()> {
        self.sending.lock()
    }

    /// Whether messages are held or being released, so that a new one must go behind them.
    pub(super) fn is_holding(&self) -> bool {
        self.is_holding.load(Ordering::SeqCst)
    }

    pub(super) fn hold(&self, message: HeldMessage) {
        let mut held = self.held.lock();
        self.is_holding.store(true, Ordering::SeqCst);
        held.bytes += message.bytes();
        held.messages.push_back(message);
    }

    /// Passes the oldest messages to `deliver`, up to the first whose writes have not arrived.
    pub(super) fn release(
        &self,
        has_arrived: impl Fn(u64) -> bool,
        deliver: impl Fn(&HeldMessage),
    ) {
        if !self.is_holding() {
            return;
        }
        let mut held = self.held.lock();
        while let Some(first) = held.messages.front() {
            let waits = first.writes.is_some_and(|writes| !has_arrived(writes));
            if waits && held.bytes <= HELD_BYTES_MAX {
                return;
            }
            deliver(first);
            let bytes = first.bytes();
            held.bytes -= bytes;
            held.messages.pop_front();
        }
        *held = HeldMessages::default();
        self.is_holding.store(false, Ordering::SeqCst);
    }
}
