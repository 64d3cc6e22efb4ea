//! The messages that were published for one client and not sent to it yet.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use netdb_resp::{Protocol, Value};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::connection::client_memory::{ClientMemory, MessageMemory};

/// Most bytes that wait for one subscriber. A subscriber that falls further behind is dropped:
/// publishers must not wait for it, and it notices a disconnect, but not a gap in its messages.
/// Redis's own limit; here a message to many subscribers is in memory once. The messages for all
/// subscribers together are bounded too: see `client_memory`.
pub const MAILBOX_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Memory of a message beyond its bytes: its place in the queue, and reference counts.
const DELIVERY_BYTES: usize = 128;

/// A message to a shard channel travels like any other, with these bytes before the channel's name.
/// The last ones were drawn at random, so that no channel in use begins like this.
pub const SHARD_MARK: &[u8] = b"\0shard:\x7b\x56\x9b\x8e\x69\x94\xd9\x5e";

/// A published message.
#[derive(Debug)]
pub(crate) struct Publication {
    channel: Bytes,
    payload: Bytes,
    /// Its share of the client memory, while any subscriber waits for it.
    _counted: MessageMemory,
}

impl Publication {
    /// A message that will be put into `deliveries` mailboxes.
    pub(super) fn new(
        channel: &Bytes,
        payload: &Bytes,
        deliveries: usize,
        client_memory: &Arc<ClientMemory>,
    ) -> Arc<Self> {
        let words = channel.len().saturating_add(payload.len());
        let bytes = words.saturating_add(deliveries.saturating_mul(DELIVERY_BYTES));
        Arc::new(Self {
            channel: channel.clone(),
            payload: payload.clone(),
            _counted: client_memory.message(bytes),
        })
    }
}

/// An entry of a mailbox.
#[derive(Debug)]
pub(crate) enum Delivery {
    /// A message for one of its subscriptions.
    Published {
        /// The pattern that matched; none for a subscription to the channel itself.
        pattern: Option<Bytes>,
        /// The message, shared by all its subscribers.
        message: Arc<Publication>,
    },
    /// A command of another client, for a client that has sent `MONITOR`: the payload.
    Watched(Arc<Publication>),
    /// The client must forget its cached value of a key, or of all keys.
    Invalid {
        /// The key; none for all.
        key: Option<Bytes>,
        /// The channel to use, if the client receives this for another client.
        channel: Option<&'static str>,
        /// Its share of the client memory.
        _counted: MessageMemory,
    },
    /// The client with this id, which received the invalidations for this one, has gone.
    ListenerGone(u64),
}

impl Delivery {
    /// The memory of an `Invalid` entry.
    pub(super) fn invalid_bytes(key: Option<&Bytes>) -> usize {
        key.map_or(0, Bytes::len).saturating_add(DELIVERY_BYTES)
    }

    fn weight(&self) -> usize {
        let bytes = match self {
            Self::Published { pattern, message } => {
                let words = message.channel.len().saturating_add(message.payload.len());
                words.saturating_add(pattern.as_ref().map_or(0, Bytes::len))
            }
            Self::Watched(message) => message.payload.len(),
            Self::Invalid { key, .. } => key.as_ref().map_or(0, Bytes::len),
            Self::ListenerGone(_) => 0,
        };
        bytes.saturating_add(DELIVERY_BYTES)
    }

    /// Whether a client of this protocol gets it: RESP2 has no invalidations of its own cache.
    pub(crate) fn is_for(&self, protocol: Protocol) -> bool {
        let is_own = matches!(
            self,
            Self::Invalid { channel: None, .. } | Self::ListenerGone(_)
        );
        !is_own || protocol != Protocol::Resp2
    }

    /// The frame for the client.
    pub(crate) fn into_value(self) -> Value {
        let words = match self {
            Self::Published { pattern, message } => {
                let (kind, mark_bytes) = match pattern {
                    Some(_) => ("pmessage", 0),
                    None if message.channel.starts_with(SHARD_MARK) => {
                        ("smessage", SHARD_MARK.len())
                    }
                    None => ("message", 0),
                };
                let head = std::iter::once(Bytes::from(kind)).chain(pattern);
                let rest = [message.channel.slice(mark_bytes..), message.payload.clone()];
                head.chain(rest).map(Value::Bulk).collect()
            }
            Self::Watched(message) => {
                return Value::Simple(String::from_utf8_lossy(&message.payload).into_owned());
            }
            Self::Invalid { key, channel, .. } => {
                let keys = key.map_or(Value::Null, |key| Value::Array(vec![Value::Bulk(key)]));
                match channel {
                    Some(channel) => vec![Value::bulk("message"), Value::bulk(channel), keys],
                    None => vec![Value::bulk("invalidate"), keys],
                }
            }
            Self::ListenerGone(client) => {
                vec![Value::bulk("tracking-redir-broken"), Value::number(client)]
            }
        };
        Value::Push(words)
    }
}

/// The entries that wait for one client: bounded, filled by any task, emptied by the client's own.
#[derive(Debug, Default)]
pub struct Mailbox {
    letters: Mutex<Letters>,
    /// Notified when an entry was put in. Only the connection's task waits for it.
    arrived: Notify,
}

#[derive(Debug, Default)]
struct Letters {
    waiting: VecDeque<Delivery>,
    bytes: usize,
    is_overrun: bool,
}

impl Mailbox {
    /// Puts an entry at the end. Returns `false` if there is no room: then the waiting entries are
    /// lost, and the client gets no more and must be dropped.
    pub(super) fn put(&self, delivery: Delivery) -> bool {
        let mut letters = self.letters.lock();
        if letters.is_overrun {
            return false;
        }
        let bytes = letters.bytes.saturating_add(delivery.weight());
        // One message always fits, however long it is.
        letters.is_overrun = bytes > MAILBOX_BYTES_MAX && !letters.waiting.is_empty();
        if letters.is_overrun {
            (letters.waiting, letters.bytes) = (VecDeque::new(), 0);
        } else {
            letters.bytes = bytes;
            letters.waiting.push_back(delivery);
        }
        let fits = !letters.is_overrun;
        drop(letters);
        self.arrived.notify_one();
        fits
    }

    /// The bytes that wait.
    pub(super) fn bytes(&self) -> usize {
        self.letters.lock().bytes
    }

    /// Deletes the waiting entries. The client gets no more and must be dropped.
    pub(super) fn overrun(&self) {
        *self.letters.lock() = Letters {
            is_overrun: true,
            ..Letters::default()
        };
        self.arrived.notify_one();
    }

    /// Takes the oldest entry. An empty mailbox keeps no memory.
    pub(crate) fn take(&self) -> Option<Delivery> {
        let mut letters = self.letters.lock();
        let delivery = letters.waiting.pop_front()?;
        letters.bytes = letters.bytes.saturating_sub(delivery.weight());
        if letters.waiting.is_empty() {
            letters.waiting = VecDeque::new();
        }
        Some(delivery)
    }

    /// Takes all entries.
    pub(crate) fn take_all(&self) -> VecDeque<Delivery> {
        let mut letters = self.letters.lock();
        letters.bytes = 0;
        std::mem::take(&mut letters.waiting)
    }

    /// Whether the client must be dropped.
    pub(crate) fn is_overrun(&self) -> bool {
        self.letters.lock().is_overrun
    }

    /// Waits until the client must be dropped or, with `for_messages`, until there is an entry.
    /// Cancel-safe; for one waiter.
    pub(crate) async fn wait(&self, for_messages: bool) {
        loop {
            let arrived = self.arrived.notified();
            {
                let letters = self.letters.lock();
                if letters.is_overrun || for_messages && !letters.waiting.is_empty() {
                    return;
                }
            }
            arrived.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(bytes: usize) -> Delivery {
        let client_memory = Arc::new(ClientMemory::new(usize::MAX));
        Delivery::Published {
            pattern: None,
            message: Publication::new(&Bytes::new(), &vec![0; bytes].into(), 1, &client_memory),
        }
    }

    #[test]
    fn what_does_not_fit_ends_the_mailbox() {
        let mailbox = Mailbox::default();
        for _ in 0..3 {
            assert!(mailbox.put(delivery(MAILBOX_BYTES_MAX / 4)));
        }
        assert!(mailbox.take().is_some());
        assert!(mailbox.put(delivery(MAILBOX_BYTES_MAX / 4)));
        assert!(!mailbox.is_overrun());
        assert!(!mailbox.put(delivery(MAILBOX_BYTES_MAX / 4)));
        assert!(mailbox.is_overrun());
        assert!(mailbox.take().is_none());
        assert!(!mailbox.put(delivery(1)), "it has missed something");
    }

    #[test]
    fn one_message_always_fits_and_an_empty_mailbox_holds_nothing() {
        let mailbox = Mailbox::default();
        assert!(mailbox.put(delivery(MAILBOX_BYTES_MAX)));
        assert!(mailbox.take().is_some());
        let letters = mailbox.letters.lock();
        assert_eq!((letters.bytes, letters.waiting.capacity()), (0, 0));
    }

    #[test]
    fn many_small_messages_are_bounded_too() {
        let mailbox = Mailbox::default();
        let fit = (0..).take_while(|_| mailbox.put(delivery(0))).count();
        assert_eq!(fit, MAILBOX_BYTES_MAX / DELIVERY_BYTES);
    }

    #[tokio::test]
    async fn who_waits_is_woken() {
        let mailbox = Arc::new(Mailbox::default());
        let other = mailbox.clone();
        let waiter = tokio::spawn(async move { other.wait(true).await });
        tokio::task::yield_now().await;
        mailbox.put(delivery(1));
        waiter.await.unwrap();
        mailbox.wait(true).await;
    }
}
