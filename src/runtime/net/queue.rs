//! The messages that wait for one peer: a bounded queue that drops messages when it is full.
//!
//! A task that answers a client must not wait for a slow peer, so adding a message never blocks.
//! Dropped messages about data do no harm, since sync replaces them. Dropped published messages are
//! lost, which clients of publish/subscribe must expect anyway.

use std::collections::VecDeque;

use netdb_node::replication::PeerMessage;
use parking_lot::Mutex;

/// Most messages that wait for one peer. At 50,000 writes per second that is more than a second of
/// messages, and a silent link is given up after about that time anyway.
pub(super) const QUEUE_MESSAGES_MAX: usize = 65_536;

/// Most bytes of keys and values that wait for one peer, without long messages: several deltas at
/// once. The writer may hold as many bytes again.
pub(super) const QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Most messages and effects for which a stream's lists keep their memory. Most frames have fewer.
pub(crate) const MESSAGES_KEPT_MAX: usize = 128;

/// Larger messages are long ones. They have a limit of their own, so that they delay the messages
/// behind them but do not cause these to be dropped: replies to clients, and confirmations.
const LONG_BYTES: usize = 4 * 1024 * 1024;

/// No further long message is accepted while this many bytes of them wait. So about two of the
/// longest messages can wait at most.
const QUEUE_LONG_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Published messages are only accepted while less than one part in this many of each limit is
/// used. A flood of them must not crowd out writes, although only published messages are lost for
/// good.
const PUBLISHED_SHARE: usize = 2;

/// The cost of a message beyond its keys and values: clocks, dots, tags.
const MESSAGE_BYTES: usize = 128;

/// The messages that wait for one peer.
#[derive(Debug, Default)]
pub(super) struct PeerQueue {
    waiting: Mutex<QueuedMessages>,
}

#[derive(Debug, Default)]
struct QueuedMessages {
    messages: VecDeque<PeerMessage>,
    bytes: usize,
    /// Bytes of long messages; `bytes` has those of all others.
    long_bytes: usize,
}

impl QueuedMessages {
    /// The byte counter for a message of that weight, and its limit.
    fn bound(&mut self, weight: usize) -> (&mut usize, usize) {
        match weight > LONG_BYTES {
            true => (&mut self.long_bytes, QUEUE_LONG_BYTES_MAX),
            false => (&mut self.bytes, QUEUE_BYTES_MAX),
        }
    }
}

impl PeerQueue {
    /// Adds a message, or returns it if there is no room. On success, returns whether it is the
    /// first one: the flusher must be told then.
    #[expect(clippy::result_large_err, reason = "the message itself comes back")]
    pub(super) fn put(&self, message: PeerMessage) -> Result<bool, PeerMessage> {
        let weight = weight(&message);
        let share = match message {
            PeerMessage::Published { .. } => PUBLISHED_SHARE,
            _ => 1,
        };
        let mut waiting = self.waiting.lock();
        let count = waiting.messages.len();
        let (bytes, bytes_max) = waiting.bound(weight);
        if count >= QUEUE_MESSAGES_MAX / share || *bytes >= bytes_max / share {
            return Err(message);
        }
        *bytes = bytes.saturating_add(weight);
        waiting.messages.push_back(message);
        Ok(count == 0)
    }

    /// Moves all waiting messages into `taken`, which must be empty. Returns whether there were
    /// any.
    pub(super) fn take(&self, taken: &mut VecDeque<PeerMessage>) -> bool {
        self.take_up_to(usize::MAX, taken) && !taken.is_empty()
    }

    /// Moves all waiting messages into `taken`, which must be empty, unless they have more than
    /// `bytes_max` bytes. Returns whether it did so.
    pub(super) fn take_up_to(&self, bytes_max: usize, taken: &mut VecDeque<PeerMessage>) -> bool {
        let mut waiting = self.waiting.lock();
        if waiting.bytes.saturating_add(waiting.long_bytes) > bytes_max {
            return false;
        }
        (waiting.bytes, waiting.long_bytes) = (0, 0);
        std::mem::swap(&mut waiting.messages, taken);
        true
    }

    /// Whether more than one message waits.
    pub(super) fn has_several(&self) -> bool {
        self.waiting.lock().messages.len() > 1
    }
}

/// About how many bytes of memory a message takes.
fn weight(message: &PeerMessage) -> usize {
    let body = match message {
        PeerMessage::Push { push, .. } => {
            push.key.len().saturating_add(push.versions.value_bytes())
        }
        PeerMessage::Delta(delta) => rows_weight(delta.rows.iter()),
        PeerMessage::FullRows(rows) => rows_weight(rows.rows.iter()),
        PeerMessage::Hashes { partitions, .. } => partitions.len().saturating_mul(16),
        PeerMessage::Roster { records, .. } => records.len().saturating_mul(MESSAGE_BYTES),
        PeerMessage::Forward { request, .. } => request.bytes(),
        PeerMessage::Forwarded { reply, .. } => reply.as_ref().map_or(0, |reply| reply.bytes()),
        PeerMessage::Published { channel, payload } => channel.len().saturating_add(payload.len()),
        PeerMessage::Primary(message) => message.bytes(),
        PeerMessage::Known { object, .. } => object.versions.value_bytes(),
        _ => 0,
    };
    body.saturating_add(MESSAGE_BYTES)
}

fn rows_weight<'a>(
    rows: impl Iterator<Item = &'a (bytes::Bytes, netdb_core::object::Row)>,
) -> usize {
    rows.map(|(key, row)| key.len() + row.versions.value_bytes() + MESSAGE_BYTES)
        .sum()
}

#[cfg(test)]
mod tests {
    use netdb_core::placement::PartitionId;
    use netdb_node::replication::PartitionHash;

    use super::*;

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
    fn what_is_published_leaves_room_for_writes() {
        let queue = PeerQueue::default();
        let published = || PeerMessage::Published {
            channel: "news".into(),
            payload: vec![0; QUEUE_BYTES_MAX / 16].into(),
        };
        let put = (0..16).filter(|_| queue.put(published()).is_ok()).count();
        assert_eq!(put, 8);
        assert!(queue.put(PeerMessage::Root(1)).is_ok());
        taken(&queue);
        assert!(queue.put(published()).is_ok());
    }

    /// Messages behind a long one come late but are not lost, and long messages are bounded too.
    #[test]
    fn long_messages_crowd_nothing_out() {
        let queue = PeerQueue::default();
        let long = |bytes: usize| PeerMessage::Published {
            channel: "news".into(),
            payload: vec![0; bytes].into(),
        };
        assert!(queue.put(long(LONG_BYTES)).is_ok());
        assert!(queue.put(long(QUEUE_LONG_BYTES_MAX / 2)).is_ok());
        assert!(queue.put(long(LONG_BYTES)).is_err(), "a half of the bound");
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
        let put = (0..9).take_while(|_| queue.put(some()).is_ok()).count();
        assert_eq!(put, QUEUE_BYTES_MAX / LONG_BYTES + 1);
        assert!(queue.put(PeerMessage::Root(1)).is_err());
        taken(&queue);
        assert!(queue.put(PeerMessage::Root(1)).is_ok());
    }
}
