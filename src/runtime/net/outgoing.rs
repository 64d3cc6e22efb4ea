//! The outgoing side of one link: the waiting messages and their stream.
//!
//! Two tasks write to the stream. The flusher ([`flush`](super::flush)) serves all peers, and
//! writes as much as the kernel accepts at once. If there is more, or the peer is slow, the link's
//! own task takes over, and may wait.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::warn;
use netdb_gossip::wire::{BatchPacker, WireError};
use netdb_node::replication::PeerMessage;
use tokio::sync::{Mutex, Notify};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::queue::{LONG_BYTES, PeerQueue, room_after, weight};
use super::stream::{BEAT, Frame, FrameWriter, StreamError};

/// Bytes of one frame under load. Larger frames cost less per message, but make the first message
/// wait for the last one.
const FRAME_BUDGET: usize = 128 * 1024;

/// Bytes that are sealed before they are written: several frames per system call.
const FLUSH_BYTES: usize = 512 * 1024;

/// Most bytes of messages that the flusher takes for one peer, since it serves all peers. More than
/// that is sealed by the links' own tasks, in parallel.
const FLUSHED_BYTES_MAX: usize = 64 * 1024;

/// Hands staged writes to the system. Called between taking messages, which may tell of such writes,
/// and writing them.
type Persist<'a> = &'a (dyn Fn() + Sync);

/// The messages and the stream of one peer.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) queue: PeerQueue,
    /// None once the link is down.
    stream: Mutex<Option<LinkWriter>>,
    /// Notified when the link's task must write.
    pub(super) handed_over: Notify,
    /// When the peer's last heartbeat arrived on this stream.
    pub(super) heard: Arc<parking_lot::Mutex<Instant>>,
}

impl Outgoing {
    pub(super) fn new(writer: FrameWriter) -> Self {
        let heard = Arc::clone(&writer.sink.heard);
        let writing = LinkWriter {
            writer,
            packer: BatchPacker::new(FRAME_BUDGET),
            messages: VecDeque::new(),
            failed: None,
        };
        Self {
            stream: Mutex::new(Some(writing)),
            heard,
            ..Self::closed()
        }
    }

    /// A link that is down already.
    pub(super) fn closed() -> Self {
        Self {
            queue: PeerQueue::default(),
            stream: Mutex::default(),
            handed_over: Notify::new(),
            heard: Arc::new(parking_lot::Mutex::new(Instant::now())),
        }
    }

    /// Writes the waiting messages if they are few and the stream accepts them at once. Otherwise
    /// the link's task takes over.
    pub(super) fn flush_or_hand_over(&self, persist: Persist<'_>) {
        let is_flushed = self.stream.try_lock().is_ok_and(|mut stream| {
            let Some(writing) = stream.as_mut() else {
                return false;
            };
            writing
                .try_write(&self.queue, persist)
                .unwrap_or_else(|error| {
                    writing.failed = Some(error);
                    false
                })
        });
        if !is_flushed {
            self.handed_over.notify_one();
        }
    }

    /// Writes all waiting messages, many to a frame. Not cancel-safe.
    pub(super) async fn write(&self, persist: Persist<'_>) -> Result<(), StreamError> {
        match self.stream.lock().await.as_mut() {
            Some(writing) => writing.write(&self.queue, persist).await,
            None => Err(StreamError::Closed),
        }
    }

    /// Closes the stream. Returns the messages that will not be written.
    pub(super) async fn close(&self) -> VecDeque<PeerMessage> {
        let writing = self.stream.lock().await.take();
        let mut left = writing.map_or_else(VecDeque::new, |writing| writing.messages);
        let mut waiting = VecDeque::new();
        self.queue.take(&mut waiting);
        left.append(&mut waiting);
        left
    }

    /// Writes a heartbeat, and sets how long the peer may be silent. Not cancel-safe.
    pub(super) async fn beat(&self, number: u64, silence_max: Duration) -> Result<(), StreamError> {
        let mut stream = self.stream.lock().await;
        let writer = &mut stream.as_mut().ok_or(StreamError::Closed)?.writer;
        writer.sink.silence_max = silence_max;
        writer.send(&Frame::Ping(number)).await
    }
}

/// The stream of a link, and the messages that are being written to it.
#[derive(Debug)]
struct LinkWriter {
    writer: FrameWriter,
    packer: BatchPacker,
    /// Messages that were taken from the queue and are not packed yet.
    messages: VecDeque<PeerMessage>,
    /// The flusher's error, with which the link's task will end.
    failed: Option<StreamError>,
}

impl LinkWriter {
    /// Writes waiting messages as far as the stream accepts them. Returns whether that was all.
    fn try_write(&mut self, queue: &PeerQueue, persist: Persist<'_>) -> Result<bool, StreamError> {
        // If this is false, the link's task has not finished its own messages.
        let is_idle = self.messages.is_empty() && self.writer.sink.out.is_empty();
        if !is_idle || !queue.take_up_to(FLUSHED_BYTES_MAX, &mut self.messages) {
            return Ok(false);
        }
        persist();
        while self.pack() {
            let frame = self.packer.frame().unwrap_or_default();
            self.writer.put_whole(frame)?;
        }
        self.writer.sink.try_flush()
    }

    async fn write(&mut self, queue: &PeerQueue, persist: Persist<'_>) -> Result<(), StreamError> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        loop {
            persist();
            while !self.messages.is_empty() {
                if !self.pack() {
                    self.pack_long().await?;
                }
                if let Some(frame) = self.packer.frame() {
                    self.writer.put(frame).await?;
                }
                self.packer.clear();
                if self.writer.sink.out.len() >= FLUSH_BYTES {
                    self.writer.sink.flush().await?;
                }
            }
            self.writer.sink.flush().await?;
            if !queue.take(&mut self.messages) {
                return Ok(());
            }
        }
    }

    /// Fills a frame with the next messages, up to a long one. Returns whether the frame has any.
    fn pack(&mut self) -> bool {
        self.packer.clear();
        while let Some(message) = self.messages.front()
            && weight(message) <= LONG_BYTES
        {
            match self.packer.push(message) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => self.give_up(message, &error),
            }
            self.messages.pop_front();
        }
        if self.messages.is_empty() {
            self.messages.shrink_to(room_after(self.packer.len()));
        }
        let counters = &self.writer.sink.counters;
        counters.peer_messages_sent.add(self.packer.len());
        !self.packer.is_empty()
    }

    /// Fills the empty frame with the next message. A million writes take seconds to encode, so
    /// another thread does that, and heartbeats go on.
    async fn pack_long(&mut self) -> Result<(), StreamError> {
        self.writer.sink.flush().await?;
        let Some(message) = self.messages.pop_front() else {
            return Ok(());
        };
        let mut packer = std::mem::replace(&mut self.packer, BatchPacker::new(0));
        let mut packing = spawn_blocking(move || {
            let error = packer.push(&message).err();
            (packer, error.map(|error| (message, error)))
        });
        let (packer, refused) = loop {
            match timeout(BEAT, &mut packing).await {
                Ok(packed) => break packed.map_err(|_| StreamError::Closed)?,
                Err(_) => self.writer.send(&Frame::Ping(0)).await?,
            }
        };
        self.packer = packer;
        match refused {
            Some((message, error)) => self.give_up(&message, &error),
            None => self.writer.sink.counters.peer_messages_sent.one(),
        }
        Ok(())
    }

    /// Drops a message that is larger than any frame, and so can never be sent.
    fn give_up(&self, message: &PeerMessage, error: &WireError) {
        warn!(%error, "a message to a peer cannot be sent");
        self.writer.sink.counters.dropped(message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_the_flusher_cannot_write_is_for_the_link() {
        let outgoing = Outgoing::closed();
        outgoing.queue.put(PeerMessage::Root(1)).unwrap();
        outgoing.flush_or_hand_over(&|| ());
        outgoing.handed_over.notified().await;
        assert!(matches!(
            outgoing.write(&|| ()).await,
            Err(StreamError::Closed)
        ));
        outgoing.queue.put(PeerMessage::Root(2)).unwrap();
        let left = outgoing.close().await;
        assert_eq!(left, [PeerMessage::Root(1), PeerMessage::Root(2)]);
    }
}
