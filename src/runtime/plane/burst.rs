//! Gathers published messages, so that they are numbered, kept and sent together.

use std::mem;

use bytes::Bytes;

use super::DataPlane;
use crate::messages::Messages;

/// Most bytes of the channels and payloads of a burst, unless it has one message. Such a burst fits in a frame, and
/// holds too little to matter to the bounds of the links.
const BURST_BYTES_MAX: usize = 64 * 1024;

/// Most messages of a burst. More would save no time, and would keep other publishers waiting.
const BURST_MESSAGES_MAX: usize = 512;

/// Messages that have not left yet. They leave when the burst is full, [sent](Self::send) or dropped.
pub struct OpenBurst<'a> {
    plane: &'a DataPlane,
    listeners: &'a Messages,
    messages: Vec<(Bytes, Bytes)>,
    bytes: usize,
    /// Whether this node has subscribers for any of the messages.
    is_heard_here: bool,
}

impl<'a> OpenBurst<'a> {
    pub(super) fn new(plane: &'a DataPlane, listeners: &'a Messages) -> Self {
        Self {
            plane,
            listeners,
            messages: Vec::new(),
            bytes: 0,
            is_heard_here: false,
        }
    }

    /// Adds a message for the whole cluster. Returns how many subscribers of this node will get it.
    pub fn push(&mut self, channel: Bytes, payload: Bytes) -> usize {
        let (bytes, receivers) = (
            channel.len() + payload.len(),
            self.listeners.receivers(&channel),
        );
        if self.bytes + bytes > BURST_BYTES_MAX {
            self.send();
        }
        self.bytes += bytes;
        self.is_heard_here |= receivers > 0;
        self.messages.push((channel, payload));
        if self.bytes >= BURST_BYTES_MAX || self.messages.len() >= BURST_MESSAGES_MAX {
            self.send();
        }
        receivers
    }

    /// Whether all messages have left.
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Publishes the messages that were added.
    pub fn send(&mut self) {
        if !self.is_empty() {
            self.bytes = 0;
            let messages = self.messages.drain(..).collect();
            self.plane
                .publish(messages, mem::take(&mut self.is_heard_here));
        }
    }
}

impl Drop for OpenBurst<'_> {
    fn drop(&mut self) {
        self.send();
    }
}
