//! The links that are up: one stream to each peer, opened by this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use netdb_core::clock::NodeId;
use netdb_node::replication::PeerMessage;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::outgoing::Outgoing;
use super::queue::BULKY_BYTES;

/// The links that are up, and the messages that wait for each.
///
/// A link is in the map exactly while its stream works: the link's task adds it after the
/// introduction and removes it when the stream ends.
#[derive(Debug, Default)]
pub(crate) struct Links {
    up: RwLock<BTreeMap<NodeId, Arc<Outgoing>>>,
    /// Links with new waiting messages.
    queued: Mutex<Vec<Arc<Outgoing>>>,
    /// Notified when the first message waits; for one waiter.
    pub(super) first_queued: Notify,
    /// Peers with a new stream in either direction, since that was last asked.
    relinked: Mutex<BTreeSet<NodeId>>,
    /// Notified when a link has come up or gone down, or a peer's stream is new; for one waiter.
    pub(super) changed: Notify,
    /// Notified when a link has come up.
    opened: Notify,
    /// Set when a link has become crowded, and cleared by the first who finds that none is.
    may_be_crowded: AtomicBool,
    /// Bytes of the bulky frames that peers have sent, since that was last asked.
    bulky_received: AtomicUsize,
}

impl Links {
    /// Queues a message for the peer. Returns the message if there is no link or no room.
    #[expect(clippy::result_large_err, reason = "the message itself comes back")]
    pub(crate) fn send(&self, to: NodeId, message: PeerMessage) -> Result<(), PeerMessage> {
        let up = self.up.read();
        let Some(outgoing) = up.get(&to) else {
            return Err(message);
        };
        let is_first = outgoing.queue.put(message)?;
        if outgoing.queue.is_crowded() {
            self.may_be_crowded.store(true, Ordering::Relaxed);
        }
        if is_first {
            let mut queued = self.queued.lock();
            queued.push(Arc::clone(outgoing));
            if queued.len() == 1 {
                self.first_queued.notify_one();
            }
        }
        Ok(())
    }

    /// Whether so much waits for some peer that clients who send much should wait. As a rule this
    /// costs one atomic read.
    pub(crate) fn are_crowded(&self) -> bool {
        self.crowded().is_some()
    }

    /// Waits until no link is crowded. A link whose peer is silent is given up after
    /// [`SILENCE_MAX`](super::stream::SILENCE_MAX), which ends the wait for it. Cancel-safe.
    pub(crate) async fn eased(&self) {
        while let Some(link) = self.crowded() {
            link.queue.eased().await;
        }
    }

    /// Notes a frame of this length from a peer.
    pub(super) fn note_received(&self, bytes: usize) {
        if bytes > BULKY_BYTES {
            self.bulky_received.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// The bytes of the bulky messages that were queued or received since the last call.
    pub(crate) fn take_bulky_bytes(&self) -> usize {
        let up = self.up.read();
        let queued = up.values().map(|link| link.queue.take_bulky_bytes());
        queued.sum::<usize>() + self.bulky_received.swap(0, Ordering::Relaxed)
    }

    fn crowded(&self) -> Option<Arc<Outgoing>> {
        if !self.may_be_crowded.load(Ordering::Relaxed) {
            return None;
        }
        let find = |up: &BTreeMap<NodeId, Arc<Outgoing>>| {
            up.values().find(|link| link.queue.is_crowded()).cloned()
        };
        let found = find(&self.up.read());
        found.or_else(|| {
            // Nothing is queued under this lock, so no link becomes crowded unnoticed.
            let up = self.up.write();
            let found = find(&up);
            self.may_be_crowded
                .store(found.is_some(), Ordering::Relaxed);
            found
        })
    }

    /// Whether more than one message waits for some peer.
    pub(super) fn has_several_waiting(&self) -> bool {
        let queued = self.queued.lock();
        queued.iter().any(|outgoing| outgoing.queue.has_several())
    }

    /// The links for which messages have been queued since the last call.
    pub(super) fn take_queued(&self) -> Vec<Arc<Outgoing>> {
        std::mem::take(&mut *self.queued.lock())
    }

    /// Registers a link that has come up. Its queue is empty: sync delivers what an earlier link
    /// had not written.
    pub(super) fn open(&self, peer: NodeId, outgoing: &Arc<Outgoing>) {
        self.up.write().insert(peer, Arc::clone(outgoing));
        self.note_relinked(peer);
        self.opened.notify_waiters();
    }

    /// Notes that a new stream to or from a peer works.
    pub(super) fn note_relinked(&self, peer: NodeId) {
        self.relinked.lock().insert(peer);
        self.changed.notify_one();
    }

    /// The peers that have got a new stream since the last call.
    pub(super) fn take_relinked(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut *self.relinked.lock())
    }

    /// When a peer was last heard on its link, if that is up.
    pub(super) fn heard(&self, peer: NodeId) -> Option<Instant> {
        self.up.read().get(&peer).map(|link| *link.heard.lock())
    }

    /// Waits until the link to a peer is up. Cancel-safe.
    pub(super) async fn opened(&self, peer: NodeId) {
        loop {
            let opened = self.opened.notified();
            if self.up.read().contains_key(&peer) {
                return;
            }
            opened.await;
        }
    }

    /// Removes a link that is down, unless a newer one has replaced it.
    pub(super) fn close(&self, peer: NodeId, outgoing: &Arc<Outgoing>) {
        let mut up = self.up.write();
        let current = up.get(&peer);
        if current.is_some_and(|current| Arc::ptr_eq(current, outgoing)) {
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::queue::CROWDED_BYTES;

    fn open(links: &Links, peer: NodeId) -> Arc<Outgoing> {
        let outgoing = Arc::new(Outgoing::closed());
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
        assert!(matches!(queued.as_slice(), [only] if Arc::ptr_eq(only, &link)));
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
        let message = PeerMessage::Published {
            channel: "news".into(),
            payload: vec![0; CROWDED_BYTES].into(),
        };
        for peer in [1, 2, 1, 2] {
            assert!(links.send(NodeId(peer), message.clone()).is_ok());
        }
        let other = links.clone();
        let publisher = tokio::spawn(async move { other.eased().await });
        tokio::task::yield_now().await;
        assert!(slow.queue.take(&mut std::collections::VecDeque::new()));
        tokio::task::yield_now().await;
        assert!(links.are_crowded() && !publisher.is_finished());
        links.close(NodeId(2), &dead);
        assert_eq!(dead.close().await.len(), 2);
        publisher.await.unwrap();
        assert!(!links.are_crowded());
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
        tokio::task::yield_now().await;
        open(&links, NodeId(2));
        tokio::task::yield_now().await;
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
}
