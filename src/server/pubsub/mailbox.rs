//! The messages that were published for one client and not sent to it yet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Bytes, BytesMut};
use netdb_resp::{Protocol, Value, encode};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::connection::client_memory::{ClientMemory, MessageMemory};

/// Most bytes that wait for one subscriber, besides its longest message. A subscriber that falls
/// further behind is dropped: publishers must not wait for it, and it notices a disconnect, but not a
/// gap in its messages. Redis's own limit; here a message to many subscribers is in memory once. The
/// messages for all subscribers together are bounded too: see `client_memory`.
pub const MAILBOX_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Memory of an invalidation beyond its key: its place in the queue, and reference counts.
const DELIVERY_BYTES: usize = 128;

/// Bytes of the shortest frame beyond its words. Like Redis, a mailbox counts the bytes of frames,
/// not the memory that they take.
const FRAMING_BYTES: usize = 29;

/// A longer message goes to its subscribers in parts of this size, so that many subscribers do not
/// have a copy each.
const PART_BYTES: usize = 1024 * 1024;

/// Most keys in one invalidation, so that a message stays as small as a burst of others.
const JOINED_KEYS_MAX: usize = 1_024;

/// The channel on which a RESP2 client receives invalidations for other clients.
const INVALIDATIONS: &str = "__redis__:invalidate";

/// A message to a shard channel travels like any other, with these bytes before the channel's name.
/// The last eight bytes were drawn at random, so that no channel in use begins like this.
pub const SHARD_MARK: &[u8] = b"\0shard:\x7b\x56\x9b\x8e\x69\x94\xd9\x5e";

/// A published message.
#[derive(Debug)]
pub(crate) struct Publication {
    channel: Bytes,
    payload: Bytes,
    bytes: usize,
    /// Its share of the client memory, while any subscriber waits for it.
    _counted: MessageMemory,
}

impl Publication {
    /// A message for any number of mailboxes.
    pub(super) fn new(
        channel: &Bytes,
        payload: &Bytes,
        client_memory: &Arc<ClientMemory>,
    ) -> Arc<Self> {
        let bytes = channel.len() + payload.len() + size_of::<Self>();
        Arc::new(Self {
            channel: channel.clone(),
            payload: payload.clone(),
            bytes,
            _counted: client_memory.message(bytes),
        })
    }

    /// Its share of the client memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether it is sent in parts.
    pub(super) fn is_long(&self) -> bool {
        self.payload.len() > PART_BYTES
    }

    /// The frame for a subscriber, with `payload` in place of the message's own.
    fn frame(&self, pattern: Option<Bytes>, payload: Bytes) -> Value {
        let (kind, mark_bytes) = match pattern {
            Some(_) => ("pmessage", 0),
            None if self.channel.starts_with(SHARD_MARK) => ("smessage", SHARD_MARK.len()),
            None => ("message", 0),
        };
        let head = std::iter::once(Bytes::from(kind)).chain(pattern);
        let words = head.chain([self.channel.slice(mark_bytes..), payload]);
        Value::Push(words.map(Value::Bulk).collect())
    }

    /// The bytes of the subscriber's frame that precede the payload.
    fn head(&self, pattern: Option<Bytes>, protocol: Protocol) -> Bytes {
        let mut head = BytesMut::new();
        encode(&self.frame(pattern, Bytes::new()), protocol, &mut head);
        head.truncate(head.len() - "$0\r\n\r\n".len());
        head.extend_from_slice(format!("${}\r\n", self.payload.len()).as_bytes());
        head.freeze()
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
        /// The entry's own share of the client memory, which does not wait for other subscribers.
        _counted: MessageMemory,
    },
    /// A command of another client, for a client that has sent `MONITOR`: the payload.
    Watched(Arc<Publication>),
    /// The client must forget its cached value of a key, or of all keys.
    Invalid {
        /// The key; none for all.
        key: Option<Bytes>,
        /// For `BCAST`, the number of the prefix. Keys of one prefix that wait together are one message.
        prefix: Option<usize>,
        /// Whether the client receives this for another client.
        is_redirected: bool,
        /// Its share of the client memory.
        _counted: MessageMemory,
    },
    /// The keys of several `Invalid` entries that were taken together, and whether they are redirected.
    Joined(Vec<Bytes>, bool),
    /// The client with this id, which received the invalidations for this one, has gone.
    ListenerGone(u64),
}

impl Delivery {
    /// The entry of one subscriber for a message.
    pub(super) fn of(
        message: &Arc<Publication>,
        pattern: Option<Bytes>,
        client_memory: &Arc<ClientMemory>,
    ) -> Self {
        Self::Published {
            pattern,
            message: Arc::clone(message),
            _counted: client_memory.message(size_of::<Self>()),
        }
    }

    /// The memory of an `Invalid` entry.
    pub(super) fn invalid_bytes(key: Option<&Bytes>) -> usize {
        key.map_or(0, Bytes::len).saturating_add(DELIVERY_BYTES)
    }

    fn weight(&self) -> usize {
        let bytes = match self {
            Self::Published {
                pattern, message, ..
            } => {
                let words = message.channel.len().saturating_add(message.payload.len());
                words.saturating_add(pattern.as_ref().map_or(0, Bytes::len))
            }
            Self::Watched(message) => message.payload.len(),
            Self::Invalid { key, .. } => key.as_ref().map_or(0, Bytes::len),
            Self::Joined(..) | Self::ListenerGone(_) => 0,
        };
        bytes.saturating_add(FRAMING_BYTES)
    }

    /// Marks an invalidation as one that matches the `BCAST` prefix with this number.
    pub(super) fn of_prefix(mut self, number: Option<usize>) -> Self {
        if let Self::Invalid { prefix, .. } = &mut self {
            *prefix = number;
        }
        self
    }

    /// For `BCAST`: what the entries of one message have in common, and the key.
    fn broadcast(&self) -> Option<((usize, bool), &Bytes)> {
        match self {
            Self::Invalid {
                key,
                prefix,
                is_redirected,
                ..
            } => Some((((*prefix)?, *is_redirected), key.as_ref()?)),
            _ => None,
        }
    }

    /// Whether this entry is an invalidation that only repeats `earlier`.
    fn repeats(&self, earlier: &Self) -> bool {
        matches!(
            (self, earlier),
            (
                Self::Invalid { key, is_redirected, .. },
                Self::Invalid { key: same, is_redirected: was_redirected, .. },
            ) if key == same && is_redirected == was_redirected
        )
    }

    /// The frame for the client, if it gets one. RESP2 has invalidations only as messages to a
    /// subscriber, for the caches of other clients.
    pub(crate) fn into_frame(self, protocol: Protocol, is_subscriber: bool) -> Option<Value> {
        let is_resp3 = protocol == Protocol::Resp3;
        let invalidation = |keys, is_redirected: bool| {
            if is_resp3 {
                return Some(Value::Push(vec![Value::bulk("invalidate"), keys]));
            }
            (is_redirected && is_subscriber).then(|| {
                Value::Push(vec![
                    Value::bulk("message"),
                    Value::bulk(INVALIDATIONS),
                    keys,
                ])
            })
        };
        match self {
            Self::Published {
                pattern, message, ..
            } => Some(message.frame(pattern, message.payload.clone())),
            Self::Watched(message) => {
                Some(Value::simple(String::from_utf8_lossy(&message.payload)))
            }
            Self::Invalid {
                key, is_redirected, ..
            } => invalidation(
                key.map_or(Value::Null, |key| Value::bulks([key])),
                is_redirected,
            ),
            Self::Joined(keys, is_redirected) => invalidation(Value::bulks(keys), is_redirected),
            Self::ListenerGone(client) => is_resp3.then(|| {
                Value::Push(vec![
                    Value::bulk("tracking-redir-broken"),
                    Value::number(client),
                ])
            }),
        }
    }
}

/// What a connection takes out of its mailbox.
#[derive(Debug)]
pub(crate) enum Mail {
    Whole(Delivery),
    /// The next bytes of a long message's frame. Nothing else may be sent before its last ones.
    Part {
        pieces: [Bytes; 3],
        is_last: bool,
    },
}

/// The entries that wait for one client: bounded, filled by any task, emptied by the client's own.
#[derive(Debug, Default)]
pub struct Mailbox {
    letters: Mutex<Letters>,
    /// Whether an entry waits or the mailbox is closed. Most clients never get one, and their
    /// commands take no lock here.
    has_news: AtomicBool,
    /// Notified when an entry was put in. Only the connection's task waits for it.
    arrived: Notify,
}

#[derive(Debug, Default)]
struct Letters {
    waiting: VecDeque<Delivery>,
    /// The weight of all that has not been taken.
    bytes: usize,
    /// The part of `bytes` that belongs to the longest entry. After that entry was taken, this may
    /// be too low.
    longest: usize,
    /// Bytes of the first entry's payload that were taken in parts.
    taken: usize,
    loss: Option<Loss>,
}

/// Why a client has lost messages. The client gets no more then, and must be dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The client has read too slowly.
    Overrun,
    /// Messages of another node have not reached this one.
    Gap,
}

impl Letters {
    fn closed(loss: Loss) -> Self {
        Self {
            loss: Some(loss),
            ..Self::default()
        }
    }

    /// Takes the invalidations of one `BCAST` prefix, if the entries begin with such.
    fn take_broadcast(&mut self, protocol: Protocol) -> Option<Mail> {
        let (common, _) = self.waiting.front()?.broadcast()?;
        let (mut keys, before) = (Vec::new(), self.bytes);
        while keys.len() < JOINED_KEYS_MAX
            && before - self.bytes < PART_BYTES
            && let Some((its, key)) = self.waiting.front().and_then(Delivery::broadcast)
            && its == common
        {
            keys.push(key.clone());
            self.take(protocol);
        }
        keys.sort_unstable();
        keys.dedup();
        Some(Mail::Whole(Delivery::Joined(keys, common.1)))
    }

    fn take(&mut self, protocol: Protocol) -> Option<Mail> {
        let first = self.waiting.front()?;
        let (from, left) = (self.taken, first.weight() - self.taken);
        let (mut part, mut bytes) = (None, left);
        self.taken = 0;
        if let Delivery::Published {
            pattern, message, ..
        } = first
            && message.is_long()
        {
            let head = (from == 0).then(|| message.head(pattern.clone(), protocol));
            let until = message.payload.len().min(from + PART_BYTES);
            let is_last = until == message.payload.len();
            let end = Bytes::from(if is_last { "\r\n" } else { "" });
            let pieces = [
                head.unwrap_or_default(),
                message.payload.slice(from..until),
                end,
            ];
            part = Some(Mail::Part { pieces, is_last });
            if !is_last {
                (bytes, self.taken) = (PART_BYTES, until);
            }
        }
        if self.longest == left {
            self.longest -= bytes;
        }
        self.bytes -= bytes;
        let whole = (self.taken == 0)
            .then(|| self.waiting.pop_front())
            .flatten();
        part.or(whole.map(Mail::Whole))
    }
}

impl Mailbox {
    /// Puts an entry at the end. Returns `false` if there is no room: then the waiting entries are
    /// lost, and the client gets no more and must be dropped.
    pub(super) fn put(&self, delivery: Delivery) -> bool {
        let mut letters = self.letters.lock();
        if letters.loss.is_some() {
            return false;
        }
        let last = letters.waiting.back();
        if last.is_some_and(|last| delivery.repeats(last)) {
            return true;
        }
        letters.bytes = letters.bytes.saturating_add(delivery.weight());
        letters.longest = letters.longest.max(delivery.weight());
        let fits = letters.bytes - letters.longest <= MAILBOX_BYTES_MAX;
        if fits {
            letters.waiting.push_back(delivery)
        } else {
            *letters = Letters::closed(Loss::Overrun)
        }
        self.wake(letters);
        fits
    }

    /// Tells the connection of a change of the entries.
    fn wake(&self, letters: MutexGuard<'_, Letters>) {
        self.has_news.store(true, Ordering::Release);
        drop(letters);
        self.arrived.notify_one();
    }

    /// The bytes that wait besides the longest entry; none if no entry waits.
    pub(super) fn behind(&self) -> Option<usize> {
        let letters = self.news()?;
        (letters.bytes > 0).then(|| letters.bytes - letters.longest)
    }

    /// The bytes of all that waits.
    pub(super) fn bytes(&self) -> usize {
        self.news().map_or(0, |letters| letters.bytes)
    }

    /// Deletes the waiting entries. The client gets no more and must be dropped.
    pub(super) fn close(&self, loss: Loss) {
        let mut letters = self.letters.lock();
        *letters = Letters::closed(loss);
        self.wake(letters);
    }

    /// Takes the oldest entry, or the next part of it. An empty mailbox keeps no memory.
    pub(crate) fn take(&self, protocol: Protocol) -> Option<Mail> {
        let mut letters = self.news()?;
        let mail = letters
            .take_broadcast(protocol)
            .or_else(|| letters.take(protocol))?;
        if letters.waiting.is_empty() {
            *letters = Letters::default();
            self.has_news.store(false, Ordering::Release);
        }
        Some(mail)
    }

    /// Whether the oldest entry is an invalidation for `BCAST`.
    pub(crate) fn begins_with_broadcast(&self) -> bool {
        self.news().is_some_and(|letters| {
            letters
                .waiting
                .front()
                .and_then(Delivery::broadcast)
                .is_some()
        })
    }

    /// Takes all entries. No part of one must have been taken.
    pub(crate) fn take_all(&self) -> VecDeque<Delivery> {
        let Some(mut letters) = self.news().filter(|letters| letters.loss.is_none()) else {
            return VecDeque::new();
        };
        self.has_news.store(false, Ordering::Release);
        std::mem::take(&mut *letters).waiting
    }

    /// Why the client must be dropped, if it must.
    pub(crate) fn loss(&self) -> Option<Loss> {
        self.news()?.loss
    }

    /// Waits until the client must be dropped or, with `for_messages`, until there is an entry.
    /// Cancel-safe; for one waiter.
    pub(crate) async fn wait(&self, for_messages: bool) {
        let is_over = || {
            self.news()
                .is_some_and(|letters| letters.loss.is_some() || for_messages)
        };
        while !is_over() {
            self.arrived.notified().await;
        }
    }

    /// The entries, if there are any or the mailbox is closed.
    fn news(&self) -> Option<MutexGuard<'_, Letters>> {
        let has_news = self.has_news.load(Ordering::Acquire);
        has_news.then(|| self.letters.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(bytes: usize) -> Delivery {
        let client_memory = Arc::new(ClientMemory::new(usize::MAX));
        let message = Publication::new(&Bytes::new(), &vec![0; bytes].into(), &client_memory);
        Delivery::of(&message, None, &client_memory)
    }

    fn encoded(delivery: Delivery) -> BytesMut {
        let mut out = BytesMut::new();
        let frame = delivery.into_frame(Protocol::Resp2, true).unwrap();
        encode(&frame, Protocol::Resp2, &mut out);
        out
    }

    /// The bytes of the oldest message, however it is taken.
    fn next_frame(mailbox: &Mailbox) -> BytesMut {
        let mut out = BytesMut::new();
        loop {
            match mailbox.take(Protocol::Resp2).unwrap() {
                Mail::Whole(delivery) => return encoded(delivery),
                Mail::Part { pieces, is_last } => {
                    out.extend_from_slice(&pieces.concat());
                    if is_last {
                        return out;
                    }
                }
            }
        }
    }

    #[test]
    fn what_does_not_fit_ends_the_mailbox() {
        let mailbox = Mailbox::default();
        for _ in 0..4 {
            assert!(mailbox.put(delivery(MAILBOX_BYTES_MAX / 4)));
        }
        next_frame(&mailbox);
        assert!(mailbox.put(delivery(MAILBOX_BYTES_MAX / 4)));
        assert_eq!(mailbox.loss(), None);
        assert!(!mailbox.put(delivery(MAILBOX_BYTES_MAX / 4)));
        assert_eq!(mailbox.loss(), Some(Loss::Overrun));
        assert!(mailbox.take(Protocol::Resp2).is_none());
        assert!(!mailbox.put(delivery(1)), "it has missed something");
    }

    #[test]
    fn one_message_always_fits_and_an_empty_mailbox_holds_nothing() {
        let mailbox = Mailbox::default();
        let sizes = [1, MAILBOX_BYTES_MAX + 1, PART_BYTES + 1, 2];
        for bytes in sizes {
            assert!(mailbox.put(delivery(bytes)));
        }
        for bytes in sizes {
            assert!(next_frame(&mailbox) == encoded(delivery(bytes)), "{bytes}");
        }
        let letters = mailbox.letters.lock();
        assert_eq!((letters.bytes, letters.waiting.capacity()), (0, 0));
    }

    #[test]
    fn many_small_messages_are_bounded_too() {
        let mailbox = Mailbox::default();
        let fit = (0..).take_while(|_| mailbox.put(delivery(200))).count();
        assert_eq!(fit, MAILBOX_BYTES_MAX / (FRAMING_BYTES + 200) + 1);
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
