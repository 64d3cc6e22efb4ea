//! The links that are up: one stream to each peer, opened by this node, and its waiting messages.
//!
//! Two tasks write to a stream. The flusher serves all peers, and writes as much as the kernel
//! accepts at once. If there is more, or the peer is slow, the link's own task takes over, and may
//! wait.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use netdb_config::log::warn;
use netdb_core::clock::NodeId;
use netdb_gossip::wire::{BatchPacker, WireError};
use netdb_node::Node;
use netdb_node::replication::PeerMessage;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{Instant, timeout};

use super::queue::{BULKY_BYTES, LONG_BYTES, PeerQueue, room_after, weight};
use super::stream::{BEAT, Frame, FrameWriter, StreamError};

/// A peer that has sent nothing for this long has missed a heartbeat, and is probably frozen.
const SILENT_AFTER: Duration = BEAT.saturating_add(Duration::from_millis(200));

/// The links that are up, and the messages that wait for each.
///
/// A link is in the map exactly while its stream works: the link's task adds it after the
/// introduction and removes it when the stream ends.
#[derive(Debug, Default)]
pub struct Links {
    up: RwLock<BTreeMap<NodeId, Arc<Outgoing>>>,
    /// Links with new waiting messages.
    queued: Mutex<Vec<Arc<Outgoing>>>,
    /// Notified when the first message waits; for one waiter.
    first_queued: Notify,
    /// Peers with a new stream in either direction, since that was last asked.
    relinked: Mutex<BTreeSet<NodeId>>,
    /// Notified when a link has come up or gone down, or a peer's stream is new; for one waiter.
    changed: Notify,
    /// Notified when a link has come up.
    opened: Notify,
    /// Set when a link becomes crowded, and cleared by the first caller that finds no crowded link.
    may_be_crowded: AtomicBool,
    /// Bytes of the bulky frames that peers have sent, since that was last asked.
    bulky_received: AtomicUsize,
}

impl Links {
    /// Queues a message for the peer. Returns the message if there is no link or no room.
    pub(crate) fn send(&self, to: NodeId, message: PeerMessage) -> Result<(), PeerMessage> {
        let up = self.up.read();
        let Some(outgoing) = up.get(&to) else {
            return Err(message);
        };
        let is_first = outgoing.queue.put(message)?;
        if outgoing.queue.is_crowded() {
            self.may_be_crowded.store(true, Relaxed);
        }
        if is_first {
            let mut queued = self.queued.lock();
            queued.push(outgoing.clone());
            if queued.len() == 1 {
                self.first_queued.notify_one();
            }
        }
        Ok(())
    }

    /// Whether so much waits for some peer that clients who send much should wait. As a rule this
    /// costs one atomic read.
    pub fn are_crowded(&self) -> bool {
        self.crowded().is_some()
    }

    /// Waits until no link is crowded. A link whose peer is silent is given up after
    /// [`SILENCE_MAX`](super::stream::SILENCE_MAX), which ends the wait for it. Cancel-safe.
    pub(crate) async fn eased(&self) {
        while let Some(link) = self.crowded() {
            let _ = timeout(SILENT_AFTER / 10, link.queue.eased()).await;
        }
    }

    /// Notes a frame of this length from a peer.
    pub(crate) fn note_received(&self, bytes: usize) {
        if bytes > BULKY_BYTES {
            self.bulky_received.fetch_add(bytes, Relaxed);
        }
    }

    /// The bytes of the bulky messages that were queued or received since the last call.
    pub(crate) fn take_bulky_bytes(&self) -> usize {
        let up = self.up.read();
        let queued = up.values().map(|link| link.queue.take_bulky_bytes());
        queued.sum::<usize>() + self.bulky_received.swap(0, Relaxed)
    }

    fn crowded(&self) -> Option<Arc<Outgoing>> {
        if !self.may_be_crowded.load(Relaxed) {
            return None;
        }
        let is_crowded = |link: &Arc<Outgoing>| link.queue.is_crowded();
        let up = self.up.read();
        if up.values().any(is_crowded) {
            return up.values().find(|link| link.holds_clients()).cloned();
        }
        drop(up);
        // Nothing is queued under this lock, so no link becomes crowded unnoticed.
        let up = self.up.write();
        (self.may_be_crowded).store(up.values().any(is_crowded), Relaxed);
        up.values().find(|link| link.holds_clients()).cloned()
    }

    /// Whether more than one message waits for some peer.
    fn has_several_waiting(&self) -> bool {
        self.queued
            .lock()
            .iter()
            .any(|outgoing| outgoing.queue.has_several())
    }

    /// The links for which messages have been queued since the last call.
    fn take_queued(&self) -> Vec<Arc<Outgoing>> {
        mem::take(&mut *self.queued.lock())
    }

    /// Registers a link that has come up. Its queue is empty: sync delivers what an earlier link
    /// had not written.
    pub(crate) fn open(&self, peer: NodeId, outgoing: &Arc<Outgoing>) {
        self.up.write().insert(peer, outgoing.clone());
        self.note_relinked(peer);
        self.opened.notify_waiters();
    }

    /// Notes that a new stream to or from a peer works.
    pub(crate) fn note_relinked(&self, peer: NodeId) {
        self.relinked.lock().insert(peer);
        self.changed.notify_one();
    }

    /// The peers that have got a new stream since the last call.
    pub(crate) fn take_relinked(&self) -> BTreeSet<NodeId> {
        mem::take(&mut *self.relinked.lock())
    }

    /// When a peer was last heard on its link, if that is up.
    pub(crate) fn heard(&self, peer: NodeId) -> Option<Instant> {
        self.up.read().get(&peer).map(|link| *link.heard.lock())
    }

    /// Waits until the link to a peer is up. Cancel-safe.
    pub(crate) async fn opened(&self, peer: NodeId) {
        loop {
            let opened = self.opened.notified();
            if self.is_up(peer) {
                return;
            }
            opened.await;
        }
    }

    /// Removes a link that is down, unless a newer one has replaced it.
    pub(crate) fn close(&self, peer: NodeId, outgoing: &Arc<Outgoing>) {
        let mut up = self.up.write();
        if up
            .get(&peer)
            .is_some_and(|current| Arc::ptr_eq(current, outgoing))
        {
            up.remove(&peer);
        }
        drop(up);
        self.changed.notify_one();
    }

    /// Whether the link to a peer is up.
    pub(crate) fn is_up(&self, peer: NodeId) -> bool {
        self.up.read().contains_key(&peer)
    }

    /// How many links are up.
    pub(crate) fn count(&self) -> usize {
        self.up.read().len()
    }

    /// Waits until a link has come up or gone down, or a peer's stream is new; for one waiter.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The flusher: the task that writes to peers. Other tasks only queue their messages.
    ///
    /// A frame costs its sender and receiver about as much as some dozens of messages. So if several
    /// requests are under way, the flusher lets other tasks run first, and they add their messages. A
    /// single request is not delayed.
    pub(crate) async fn run_flusher(
        self: Arc<Self>,
        node: Arc<Node>,
        requests_waiting: impl Fn() -> usize,
    ) {
        loop {
            self.first_queued.notified().await;
            if requests_waiting() > 1 || self.has_several_waiting() {
                yield_now().await;
            }
            self.write_queued(&node);
        }
    }

    /// Writes the queued messages as far as that does not block, and leaves the rest to the links'
    /// own tasks.
    pub(crate) fn write_queued(&self, node: &Node) {
        for outgoing in self.take_queued() {
            outgoing.flush_or_hand_over(&|| _ = node.copies().flush());
        }
    }
}

/// Bytes of one frame under load. Larger frames cost less per message, but make the first message
/// wait for the last one.
const FRAME_BUDGET: usize = 128 * 1024;

/// Bytes that are sealed before they are written: several frames per system call.
const FLUSH_BYTES: usize = 512 * 1024;

/// Most bytes of messages that the flusher takes for one peer, since it serves all peers. More than
/// that is sealed by the links' own tasks, in parallel.
const FLUSHED_BYTES_MAX: usize = 64 * 1024;

/// Flushes staged writes to the operating system. Called after messages are taken from the queue
/// and before they are sent, because they may refer to those writes.
type Persist<'a> = &'a (dyn Fn() + Sync);

/// The messages and the stream of one peer.
#[derive(Debug)]
pub(crate) struct Outgoing {
    queue: PeerQueue,
    /// None once the link is down.
    stream: AsyncMutex<Option<LinkWriter>>,
    /// Notified when the link's task must write.
    handed_over: Notify,
    /// When the peer's last heartbeat arrived on this stream.
    heard: Arc<Mutex<Instant>>,
}

impl Outgoing {
    /// Whether clients that send much should wait for this link.
    fn holds_clients(&self) -> bool {
        let is_silent = || self.heard.lock().elapsed() >= SILENT_AFTER;
        self.queue.is_crowded() && (!is_silent() || self.queue.is_crowded_in_silence())
    }

    pub(crate) fn new(writer: FrameWriter) -> Self {
        let heard = writer.heard();
        let writing = LinkWriter {
            writer,
            packer: BatchPacker::new(FRAME_BUDGET),
            messages: VecDeque::new(),
            failed: None,
        };
        Self {
            queue: PeerQueue::default(),
            stream: AsyncMutex::new(Some(writing)),
            handed_over: Notify::new(),
            heard,
        }
    }

    /// Writes the waiting messages if they are few and the stream accepts them at once. Otherwise
    /// the link's task takes over.
    fn flush_or_hand_over(&self, persist: Persist<'_>) {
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

    /// Waits until the link's task must [`write`](Self::write). Cancel-safe.
    pub(crate) async fn handed_over(&self) {
        self.handed_over.notified().await;
    }

    /// Writes all waiting messages, many to a frame. Not cancel-safe.
    pub(crate) async fn write(&self, persist: Persist<'_>) -> Result<(), StreamError> {
        match self.stream.lock().await.as_mut() {
            Some(writing) => writing.write(&self.queue, persist).await,
            None => Err(StreamError::Closed),
        }
    }

    /// Closes the stream. Returns the messages that will not be written.
    pub(crate) async fn close(&self) -> VecDeque<PeerMessage> {
        let writing = self.stream.lock().await.take();
        let mut left = writing.map_or_else(VecDeque::new, |writing| writing.messages);
        let mut waiting = VecDeque::new();
        self.queue.take(&mut waiting);
        left.append(&mut waiting);
        left
    }

    /// Writes a heartbeat, and sets how long the peer may be silent. Not cancel-safe.
    pub(crate) async fn beat(&self, number: u64, silence_max: Duration) -> Result<(), StreamError> {
        let mut stream = self.stream.lock().await;
        let writer = &mut stream.as_mut().ok_or(StreamError::Closed)?.writer;
        writer.ping(number, silence_max).await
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
        let is_idle = self.messages.is_empty() && self.writer.unflushed() == 0;
        if !is_idle || !queue.take_up_to(FLUSHED_BYTES_MAX, &mut self.messages) {
            return Ok(false);
        }
        persist();
        while self.pack() {
            self.writer
                .put_whole(self.packer.frame().unwrap_or_default())?;
        }
        self.writer.sink().try_flush()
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
                if self.writer.unflushed() >= FLUSH_BYTES {
                    self.writer.sink().flush().await?;
                }
            }
            self.writer.sink().flush().await?;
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
        self.writer
            .counters()
            .peer_messages_sent
            .add(self.packer.len());
        !self.packer.is_empty()
    }

    /// Fills the empty frame with the next message. A million writes take seconds to encode, so
    /// another thread does that, and heartbeats go on.
    async fn pack_long(&mut self) -> Result<(), StreamError> {
        self.writer.sink().flush().await?;
        let Some(message) = self.messages.pop_front() else {
            return Ok(());
        };
        let mut packer = mem::replace(&mut self.packer, BatchPacker::new(0));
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
            None => self.writer.counters().peer_messages_sent.one(),
        }
        Ok(())
    }

    /// Drops a message that is larger than any frame, and so can never be sent.
    fn give_up(&self, message: &PeerMessage, error: &WireError) {
        warn!(%error, "a message to a peer cannot be sent");
        self.writer.counters().dropped(message);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::transport::queue::CROWDED_BYTES;
    use crate::transport::queue::tests::published;

    /// A link that is down already.
    fn closed() -> Outgoing {
        Outgoing {
            queue: PeerQueue::default(),
            stream: AsyncMutex::default(),
            handed_over: Notify::new(),
            heard: Arc::new(Mutex::new(Instant::now())),
        }
    }

    fn open(links: &Links, peer: NodeId) -> Arc<Outgoing> {
        let outgoing = Arc::new(closed());
        links.open(peer, &outgoing);
        outgoing
    }

    #[tokio::test]
    async fn a_link_is_told_of_once_until_it_is_written() {
        let links = Links::default();
        let link = open(&links, NodeId(1));
        open(&links, NodeId(2));
        links.send(NodeId(1), PeerMessage::Root(1)).unwrap();
        assert!(!links.has_several_waiting());
        links.send(NodeId(1), PeerMessage::Root(2)).unwrap();
        assert!(links.has_several_waiting());
        links.first_queued.notified().await;
        let queued = links.take_queued();
        assert_matches!(queued.as_slice(), [only] if Arc::ptr_eq(only, &link));
        assert!(links.take_queued().is_empty());
        assert!(link.queue.take(&mut std::collections::VecDeque::new()));
        links.send(NodeId(1), PeerMessage::Root(3)).unwrap();
        links.first_queued.notified().await;
        assert_eq!(links.take_queued().len(), 1);
    }

    #[tokio::test]
    async fn publishers_wait_until_each_crowded_link_is_written_or_down() {
        let links = Arc::new(Links::default());
        let (slow, dead) = (open(&links, NodeId(1)), open(&links, NodeId(2)));
        assert!(!links.are_crowded());
        let message = published(CROWDED_BYTES);
        for peer in [1, 2, 1, 2] {
            assert!(links.send(NodeId(peer), message.clone()).is_ok());
        }
        let other = links.clone();
        let publisher = tokio::spawn(async move { other.eased().await });
        yield_now().await;
        assert!(slow.queue.take(&mut std::collections::VecDeque::new()));
        yield_now().await;
        assert!(links.are_crowded() && !publisher.is_finished());
        links.close(NodeId(2), &dead);
        assert_eq!(dead.close().await.len(), 2);
        publisher.await.unwrap();
        assert!(!links.are_crowded());
    }

    /// A `SET` of 20 kB once waited until a frozen peer had lost its link.
    #[tokio::test]
    async fn clients_wait_for_a_silent_peer_only_when_much_more_is_queued() {
        let links = Links::default();
        open(&links, NodeId(1));
        let message = published(CROWDED_BYTES);
        assert!(links.send(NodeId(1), message.clone()).is_ok() && links.are_crowded());
        assert!(timeout(20 * SILENT_AFTER, links.eased()).await.is_ok());
        (0..8).for_each(|_| assert!(links.send(NodeId(1), message.clone()).is_ok()));
        assert!(links.are_crowded());
    }

    #[test]
    fn a_message_without_a_link_comes_back() {
        let links = Links::default();
        assert!(links.send(NodeId(1), PeerMessage::Root(1)).is_err());
        let link = open(&links, NodeId(1));
        assert!(links.send(NodeId(1), PeerMessage::Root(1)).is_ok());
        links.close(NodeId(1), &link);
        assert!(links.send(NodeId(1), PeerMessage::Root(1)).is_err());
    }

    #[tokio::test]
    async fn who_waits_for_a_link_goes_on_when_it_is_up() {
        let links = Arc::new(Links::default());
        let other = links.clone();
        let waiter = tokio::spawn(async move { other.opened(NodeId(1)).await });
        yield_now().await;
        open(&links, NodeId(2));
        yield_now().await;
        assert!(!waiter.is_finished());
        open(&links, NodeId(1));
        waiter.await.unwrap();
        links.opened(NodeId(1)).await;
    }

    #[test]
    fn an_old_link_does_not_close_its_successor() {
        let links = Links::default();
        let old = open(&links, NodeId(1));
        let _new = open(&links, NodeId(1));
        links.close(NodeId(1), &old);
        assert_eq!(links.count(), 1);
        assert_eq!(links.take_relinked(), BTreeSet::from([NodeId(1)]));
        assert!(links.take_relinked().is_empty());
    }

    #[tokio::test]
    async fn what_the_flusher_cannot_write_is_for_the_link() {
        let outgoing = closed();
        outgoing.queue.put(PeerMessage::Root(1)).unwrap();
        outgoing.flush_or_hand_over(&|| ());
        outgoing.handed_over.notified().await;
        assert_matches!(outgoing.write(&|| ()).await, Err(StreamError::Closed));
        outgoing.queue.put(PeerMessage::Root(2)).unwrap();
        let left = outgoing.close().await;
        assert_eq!(left, [PeerMessage::Root(1), PeerMessage::Root(2)]);
    }
}
