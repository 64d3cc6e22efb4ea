//! The messages that wait for one peer: a bounded queue, to which adding never blocks.
//!
//! The queue says when it is *crowded*. Clients that publish or write much then wait until it is not,
//! so it seldom fills up. If it does, messages are dropped: sync replaces a push, and a client whose
//! request or reply is lost gets an error. Published messages come in floods, so these are
//! counted apart. So are pushes for which nobody waits: a slow link to another region must neither hold
//! clients up nor displace other messages.

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use netdb_core::object::Row;
use netdb_node::replication::{PeerMessage, PrimaryMessage};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Most messages that wait for one peer. At 50,000 writes per second that is more than a second of
/// messages, and a silent link is given up after about that time anyway.
const QUEUE_MESSAGES_MAX: usize = 65_536;

/// Most bytes of keys and values that wait for one peer, without long messages. Short requests
/// are not held back, and may bring much: a hundred workers that each pop a job of a megabyte. The
/// writer may hold as many bytes again. Most of them are shared with rows and with other links.
const QUEUE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The buffers of a stream always keep capacity for this many messages and effects. Most frames
/// have fewer.
const MESSAGES_KEPT: usize = 128;

/// Under load, the buffers of a stream keep capacity for a full frame of writes, because fresh
/// memory costs page faults.
const MESSAGES_KEPT_MAX: usize = 4_096;

/// The capacity that a buffer keeps after it has held this many `messages`.
pub(crate) fn room_after(messages: usize) -> usize {
    if messages > 1 {
        MESSAGES_KEPT_MAX
    } else {
        MESSAGES_KEPT
    }
}

/// Larger messages are long ones. They have a limit of their own, so that they delay the messages
/// behind them but do not cause these to be dropped: replies to clients, and confirmations.
pub(crate) const LONG_BYTES: usize = 4 * 1024 * 1024;

/// No further long message is accepted while this many bytes of them wait.
const QUEUE_LONG_BYTES_MAX: usize = QUEUE_BYTES_MAX;

/// The queue is crowded while this many bytes wait. That keeps a fast link busy, and delays the
/// messages behind them by milliseconds.
pub(crate) const CROWDED_BYTES: usize = 4 * 1024 * 1024;

/// Clients wait for a silent peer only from this many bytes on. Less would hold them up until the
/// peer has lost its link; more would not fit a node of 256 MiB.
const CROWDED_BYTES_IN_SILENCE: usize = 32 * 1024 * 1024;

/// No further published message is accepted while this many bytes of them wait. Only publishers
/// that cannot be made to wait reach this limit: a program around the node, or expiry events.
const PUBLISHED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// No further push that nobody waits for is accepted while this many bytes of them wait: some seconds
/// of the slowest link. Decisions queue behind them, and sync replaces what is dropped.
const UNAWAITED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// A message of more bytes is *bulky*: it is longer than a full frame of short messages, and delays
/// the others noticeably.
pub(crate) const BULKY_BYTES: usize = 128 * 1024;

/// The cost of a message beyond its keys and values: clocks, dots, tags.
const MESSAGE_BYTES: usize = 128;

/// The messages that wait for one peer.
#[derive(Debug, Default)]
pub(crate) struct PeerQueue {
    waiting: Mutex<QueuedMessages>,
    /// Changes only while `waiting` is locked.
    is_crowded: AtomicBool,
    /// Notified when the queue is no longer crowded.
    eased: Notify,
}

#[derive(Debug, Default)]
struct QueuedMessages {
    messages: VecDeque<PeerMessage>,
    bytes: usize,
    /// Bytes of long messages about data; `bytes` has those of the others.
    long_bytes: usize,
    /// How many of the messages are for subscribers, and their bytes.
    published: usize,
    published_bytes: usize,
    /// How many of the messages are pushes that nobody waits for, and their bytes.
    unawaited: usize,
    unawaited_bytes: usize,
    /// Bytes of the bulky messages that were added, since that was last asked.
    bulky_bytes: usize,
}

impl QueuedMessages {
    /// Counts a message, if there is room for it.
    fn admit(&mut self, weight: usize, message: &PeerMessage) -> bool {
        if message.is_unawaited() {
            let fits = self.unawaited_bytes < UNAWAITED_BYTES_MAX;
            self.unawaited += usize::from(fits);
            self.unawaited_bytes += weight * usize::from(fits);
            return fits;
        }
        let is_published = is_for_subscribers(message);
        if !is_published
            && self.messages.len() - self.published - self.unawaited >= QUEUE_MESSAGES_MAX
        {
            return false;
        }
        let (bytes, bytes_max) = match (is_published, weight > LONG_BYTES) {
            (true, _) => (&mut self.published_bytes, PUBLISHED_BYTES_MAX),
            (false, true) => (&mut self.long_bytes, QUEUE_LONG_BYTES_MAX),
            (false, false) => (&mut self.bytes, QUEUE_BYTES_MAX),
        };
        if *bytes >= bytes_max {
            return false;
        }
        *bytes = bytes.saturating_add(weight);
        if weight > BULKY_BYTES {
            self.bulky_bytes += weight;
        }
        self.published += usize::from(is_published);
        true
    }

    fn awaited_bytes(&self) -> usize {
        self.bytes + self.long_bytes + self.published_bytes
    }
}

impl PeerQueue {
    /// Adds a message, or returns it if there is no room. On success, returns whether it is the
    /// first one: the flusher must be told then.
    pub(crate) fn put(&self, message: PeerMessage) -> Result<bool, PeerMessage> {
        let weight = weight(&message);
        let mut waiting = self.waiting.lock();
        if !waiting.admit(weight, &message) {
            return Err(message);
        }
        waiting.messages.push_back(message);
        if waiting.awaited_bytes() >= CROWDED_BYTES {
            self.is_crowded.store(true, SeqCst);
        }
        Ok(waiting.messages.len() == 1)
    }

    /// Whether clients that send much should wait.
    pub(crate) fn is_crowded(&self) -> bool {
        self.is_crowded.load(SeqCst)
    }

    /// Whether clients that send much should wait even for a silent peer. That is always so while a
    /// long message is queued, because a few long messages fill the memory.
    pub(crate) fn is_crowded_in_silence(&self) -> bool {
        let waiting = self.waiting.lock();
        waiting.long_bytes > 0 || waiting.awaited_bytes() >= CROWDED_BYTES_IN_SILENCE
    }

    /// Waits, if the queue is crowded, until its messages are taken. Cancel-safe.
    pub(crate) async fn eased(&self) {
        let eased = self.eased.notified();
        if self.is_crowded() {
            eased.await;
        }
    }

    /// Moves all waiting messages into `taken`, which must be empty. Returns whether there were
    /// any.
    pub(crate) fn take(&self, taken: &mut VecDeque<PeerMessage>) -> bool {
        self.take_up_to(usize::MAX, taken) && !taken.is_empty()
    }

    /// Moves all waiting messages into `taken`, which must be empty, unless they have more than
    /// `bytes_max` bytes. Returns whether it did so.
    pub(crate) fn take_up_to(&self, bytes_max: usize, taken: &mut VecDeque<PeerMessage>) -> bool {
        let mut waiting = self.waiting.lock();
        if waiting.awaited_bytes() + waiting.unawaited_bytes > bytes_max {
            return false;
        }
        if self.is_crowded() {
            self.is_crowded.store(false, SeqCst);
            self.eased.notify_waiters();
        }
        let emptied = QueuedMessages {
            messages: mem::take(taken),
            bulky_bytes: waiting.bulky_bytes,
            ..QueuedMessages::default()
        };
        *taken = mem::replace(&mut *waiting, emptied).messages;
        true
    }

    /// The bytes of the bulky messages that were added since the last call.
    pub(crate) fn take_bulky_bytes(&self) -> usize {
        mem::take(&mut self.waiting.lock().bulky_bytes)
    }

    /// Whether more than one message waits.
    pub(crate) fn has_several(&self) -> bool {
        self.waiting.lock().messages.len() > 1
    }
}

/// Whether a message is a published one, or names the writes that a published message must not
/// overtake. Surveys count too: nearly all their messages answer a published one, and come in the same
/// floods.
fn is_for_subscribers(message: &PeerMessage) -> bool {
    match message {
        PeerMessage::Broadcast(_) | PeerMessage::Survey(_) => true,
        PeerMessage::Primary(message) => matches!(**message, PrimaryMessage::Preceding(_)),
        _ => false,
    }
}

/// About how many bytes of memory a message takes.
pub(crate) fn weight(message: &PeerMessage) -> usize {
    let body = match message {
        PeerMessage::Push { push, .. } => {
            push.key.len().saturating_add(push.versions.value_bytes())
        }
        PeerMessage::Delta(delta) => rows_weight(&delta.rows),
        PeerMessage::FullRows(rows) => rows_weight(&rows.rows),
        PeerMessage::Hashes { partitions, .. } => partitions.len().saturating_mul(16),
        PeerMessage::Roster { records, .. } => records.len().saturating_mul(MESSAGE_BYTES),
        PeerMessage::Forward(forward) => forward.request.bytes(),
        PeerMessage::Ran(_, reply) | PeerMessage::RanFor(.., reply) => reply.bytes(),
        PeerMessage::Forwarded(_, reply) => reply.as_ref().map_or(0, |reply| reply.bytes()),
        PeerMessage::Broadcast(message) => message.bytes(),
        PeerMessage::Primary(message) => message.bytes(),
        PeerMessage::Survey(message) => message.bytes(),
        PeerMessage::Group(message) => message.bytes(),
        PeerMessage::Bundle(parts) => parts.iter().map(weight).sum(),
        PeerMessage::Read(_, key) => key.len(),
        PeerMessage::Used(hashes) => size_of_val(&hashes[..]),
        PeerMessage::RangeDelete { deletion, .. } => {
            deletion.range.after.len() + deletion.range.until.as_ref().map_or(0, Bytes::len)
        }
        PeerMessage::Known(_, object) => object.versions.value_bytes(),
        _ => 0,
    };
    body.saturating_add(MESSAGE_BYTES)
}

fn rows_weight(rows: &[(Bytes, Row)]) -> usize {
    rows.iter()
        .map(|(key, row)| key.len() + row.versions.value_bytes() + MESSAGE_BYTES)
        .sum()
}

#[cfg(test)]
pub(super) mod tests {
    use netdb_core::clock::NodeId;
    use netdb_core::machine::Instant;
    use netdb_core::placement::PartitionId;
    use netdb_node::replication::{BroadcastMessage, NewBurst, Outbox, PartitionHash, Reply};

    use super::*;

    pub(crate) fn published(bytes: usize) -> PeerMessage {
        let messages = [(Bytes::new(), vec![0; bytes].into())].into();
        let burst = Outbox::new(NodeId(1), 1).add(
            Instant::ZERO,
            NewBurst {
                messages,
                ..NewBurst::default()
            },
        );
        PeerMessage::Broadcast(BroadcastMessage::Burst(burst))
    }

    fn taken(queue: &PeerQueue) -> VecDeque<PeerMessage> {
        let mut taken = VecDeque::new();
        queue.take(&mut taken);
        taken
    }

    #[test]
    fn little_is_taken_alone() {
        let queue = PeerQueue::default();
        assert_eq!(queue.put(PeerMessage::Root(1)), Ok(true));
        assert!(!queue.has_several());
        assert_eq!(queue.put(PeerMessage::Root(2)), Ok(false));
        assert!(queue.has_several());
        let mut taken = VecDeque::new();
        assert!(!queue.take_up_to(2 * MESSAGE_BYTES - 1, &mut taken));
        assert!(taken.is_empty());
        assert!(queue.take_up_to(2 * MESSAGE_BYTES, &mut taken));
        assert_eq!(taken, [PeerMessage::Root(1), PeerMessage::Root(2)]);
        assert!(!queue.take(&mut VecDeque::new()));
        assert_eq!(queue.put(PeerMessage::Root(3)), Ok(true));
    }

    #[test]
    fn a_full_queue_gives_the_message_back() {
        let queue = PeerQueue::default();
        for root in 0..QUEUE_MESSAGES_MAX as u64 {
            let fits = queue.put(PeerMessage::Root(root)).is_ok();
            if !fits {
                assert!(root as usize * MESSAGE_BYTES >= QUEUE_BYTES_MAX);
            }
        }
        assert_eq!(queue.put(PeerMessage::Root(9)), Err(PeerMessage::Root(9)));
        assert_eq!(taken(&queue).front(), Some(&PeerMessage::Root(0)));
        assert!(queue.put(PeerMessage::Root(9)).is_ok());
    }

    #[test]
    fn published_messages_and_writes_do_not_crowd_each_other_out() {
        let queue = PeerQueue::default();
        let message = published(CROWDED_BYTES / 2);
        assert!(queue.put(message.clone()).is_ok() && !queue.is_crowded());
        assert!(queue.put(message.clone()).is_ok() && queue.is_crowded());
        while queue.put(PeerMessage::Root(1)).is_ok() {}
        let more = (0..).take_while(|_| queue.put(message.clone()).is_ok());
        let published = 2 + more.count();
        assert_eq!(published, 2 * PUBLISHED_BYTES_MAX / CROWDED_BYTES);
        assert_eq!(taken(&queue).len(), QUEUE_MESSAGES_MAX + published);
        assert!(!queue.is_crowded());
    }

    /// Messages behind a long one come late but are not lost, and long messages are bounded too.
    #[test]
    fn long_messages_crowd_nothing_out() {
        let queue = PeerQueue::default();
        let forward = netdb_node::replication::ForwardId {
            epoch: None,
            partition: PartitionId(0),
            id: 0,
        };
        let long = |bytes: usize| {
            let reply = Reply::Value(Some(vec![0; bytes].into()));
            PeerMessage::Forwarded(forward, Some(reply.into()))
        };
        assert!(queue.put(long(LONG_BYTES)).is_ok());
        assert!(queue.put(long(QUEUE_LONG_BYTES_MAX)).is_ok());
        assert!(queue.put(long(LONG_BYTES)).is_err());
        for root in 0..1_000 {
            assert!(queue.put(PeerMessage::Root(root)).is_ok());
        }
        assert_eq!(taken(&queue).len(), 1_002);
        assert!(queue.put(long(LONG_BYTES)).is_ok());
    }

    #[test]
    fn bytes_are_bounded_too() {
        let queue = PeerQueue::default();
        let hash = PartitionHash {
            partition: PartitionId(0),
            hash: 0,
        };
        let some = || PeerMessage::Hashes {
            roster: 0,
            partitions: vec![hash; LONG_BYTES / 16 - 100],
        };
        let put = (0..99).take_while(|_| queue.put(some()).is_ok()).count();
        assert_eq!(put, QUEUE_BYTES_MAX / LONG_BYTES + 1);
        assert!(queue.put(PeerMessage::Root(1)).is_err() && queue.is_crowded());
        taken(&queue);
        assert!(queue.put(PeerMessage::Root(1)).is_ok());
    }
}
