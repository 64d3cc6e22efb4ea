//! Keyspace notifications: publishes what this node's clients change, under Redis's names.
//!
//! Off by default, and the same on all nodes (`shared_settings`). While off, a write costs one look at
//! a number. Events are published like any message, so subscribers on every node get them.
//!
//! Published are successful writes, before their reply is sent, and keys that expire (`expired`):
//! by the preferred owner, or by the owner that is on duty to remove keys that need a removal. Not
//! published are writes that were not confirmed in time, and writes by clients of other nodes,
//! which those nodes publish.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Lapse};
use netdb_node::change::{Change, SetExpiry};
use netdb_node::request::{CollectionRead, CollectionWrite, FieldFate, FieldWrite, Reply, Request};
use netdb_runtime::RequestBatch;
use netdb_runtime::{Handle, Submitted, reply_of};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::data_types::DataType;

/// The classes of events, and the two forms, by Redis's letters and in Redis's order.
const LETTERS: &[(char, u16)] = &[
    ('g', Events::GENERIC),
    ('$', Events::STRING),
    ('l', 1 << 2),
    ('s', 1 << 3),
    ('h', Events::HASH),
    ('z', 1 << 5),
    ('x', Events::EXPIRED),
    ('e', Events::EVICTED),
    ('t', 1 << 7),
    ('d', 1 << 8),
    ('n', Events::NEW),
    ('K', Events::BY_KEY),
    ('E', Events::BY_EVENT),
    ('m', Events::MISSED),
];

/// All classes but new and missed keys: the letter `A`.
const ALL: u16 = ((1 << 9) - 1) | Events::EXPIRED;

/// The events to publish: a bit for each class and each form.
#[derive(Debug, Default)]
pub struct Events(AtomicU16);

impl Events {
    pub(crate) const GENERIC: u16 = 1;
    const STRING: u16 = 1 << 1;
    const HASH: u16 = 1 << 4;
    const EVICTED: u16 = 1 << 6;
    const BY_KEY: u16 = 1 << 9;
    const BY_EVENT: u16 = 1 << 10;
    const EXPIRED: u16 = 1 << 11;
    pub(crate) const NEW: u16 = 1 << 12;
    pub(crate) const MISSED: u16 = 1 << 13;

    /// The bits for these letters; none if one of them is unknown.
    pub fn parse(letters: &[u8]) -> Option<u16> {
        let mut bits = 0;
        for byte in letters {
            let letter = char::from(*byte);
            bits |= match LETTERS.iter().find(|(known, _)| *known == letter) {
                Some((_, bit)) => *bit,
                None if letter == 'A' => ALL,
                None => return None,
            };
        }
        Some(bits)
    }

    pub(crate) fn bits(&self) -> u16 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, bits: u16) {
        self.0.store(bits, Ordering::Relaxed);
    }

    /// The setting in letters, as Redis orders them.
    pub fn letters(&self) -> String {
        Self::letters_of(self.bits())
    }

    pub(crate) fn letters_of(bits: u16) -> String {
        let has_all = bits & ALL == ALL;
        let all = has_all.then_some('A');
        let single = LETTERS.iter().filter(|(_, bit)| {
            let is_in_all = has_all && bit & ALL != 0;
            bits & bit != 0 && !is_in_all
        });
        all.into_iter()
            .chain(single.map(|(letter, _)| *letter))
            .collect()
    }

    /// The setting, if it publishes events of that class.
    fn telling(&self, class: u16) -> Option<u16> {
        let bits = self.bits();
        let is_told = bits & class != 0 && bits & (Self::BY_KEY | Self::BY_EVENT) != 0;
        is_told.then_some(bits)
    }

    /// Publishes an event about a key, if the setting includes its class.
    pub(crate) fn tell(
        &self,
        node: &Handle,
        database: u8,
        class: u16,
        event: &'static str,
        key: &Bytes,
    ) {
        node.publish_all(self.messages(database, class, event, key));
    }

    /// The messages to publish when a key or its fields have expired, with their channels.
    pub(crate) fn expired(&self, database: u8, key: &Bytes, lapse: Lapse) -> Vec<(Bytes, Bytes)> {
        let of = |class, event| self.messages(database, class, event, key);
        match lapse {
            Lapse::Key => of(Self::EXPIRED, "expired"),
            Lapse::Evicted => of(Self::EVICTED, "evicted"),
            Lapse::Fields => of(Self::HASH, "hexpired"),
            Lapse::LastFields => [of(Self::HASH, "hexpired"), of(Self::GENERIC, "del")].concat(),
        }
    }

    fn messages(
        &self,
        database: u8,
        class: u16,
        event: &'static str,
        key: &Bytes,
    ) -> Vec<(Bytes, Bytes)> {
        let mut messages = Vec::new();
        let Some(bits) = self.telling(class) else {
            return messages;
        };
        if bits & Self::BY_KEY != 0 {
            let event = Bytes::from_static(event.as_bytes());
            messages.push((channel("keyspace", database, key), event));
        }
        if bits & Self::BY_EVENT != 0 {
            let channel = channel("keyevent", database, event.as_bytes());
            messages.push((channel, key.clone()));
        }
        messages
    }

    /// Whether requests may have [events](Self::event_of).
    pub(crate) fn are_told(&self) -> bool {
        self.has(ALL & !Self::EXPIRED | Self::NEW)
    }

    /// Whether events of any of these classes are published.
    pub(crate) fn has(&self, classes: u16) -> bool {
        self.telling(classes).is_some()
    }

    /// The event to publish once a request is done; none if nothing is to be published.
    pub(crate) fn event_of(
        self: &Arc<Self>,
        node: &Handle,
        database: u8,
        request: &Request,
    ) -> Option<KeyspaceEvent> {
        self.are_told().then_some(())?;
        let (key, what) = match request {
            Request::Put { key, .. } => (key, EventKind::String("set")),
            Request::Delete { key, .. } => (key, EventKind::Generic("del")),
            Request::Update { key, change } => (key, EventKind::of(change)),
            Request::Alter {
                key,
                alter: CollectionWrite::Fields(write),
                ..
            } => (key, EventKind::of_fields(write)),
            Request::Alter { key, kind, alter } => {
                let data_type = DataType::of(Some(*kind));
                let event = (data_type.event)(alter);
                (key, EventKind::Elements(data_type, event))
            }
            _ => return None,
        };
        Some(KeyspaceEvent {
            events: Arc::clone(self),
            node: node.clone(),
            database,
            key: key.clone(),
            what,
            probe: None,
        })
    }

    /// The event `keymiss`, to publish once the [`probe`] of a key is answered.
    pub(crate) fn missed_key(
        self: &Arc<Self>,
        node: &Handle,
        database: u8,
        key: Bytes,
    ) -> KeyspaceEvent {
        KeyspaceEvent {
            events: Arc::clone(self),
            node: node.clone(),
            database,
            key,
            what: EventKind::Missed,
            probe: None,
        }
    }

    /// The event `new`, to publish once a write is done that has followed the [`probe`] of its key.
    pub(crate) fn new_key(
        self: &Arc<Self>,
        node: &Handle,
        database: u8,
        key: Bytes,
        probe: Submitted,
    ) -> Option<KeyspaceEvent> {
        let probe = match probe {
            Submitted::Ready(reply) if reply == ABSENT => None,
            Submitted::Ready(_) => return None,
            pending => Some(Box::new(pending)),
        };
        Some(KeyspaceEvent {
            what: EventKind::New,
            probe,
            ..self.missed_key(node, database, key)
        })
    }
}

/// Asks whether a stored key exists. Unlike `EXISTS`, it counts as no hit or miss in `INFO`.
pub(crate) fn probe(key: Bytes) -> Request {
    Request::Ask {
        key,
        kind: CollectionKind::Set,
        ask: CollectionRead::Count,
    }
}

/// The reply to a [`probe`] of a missing key. A key of another type than a set gives an error.
const ABSENT: Reply = Reply::Number(0);

fn channel(form: &str, database: u8, rest: &[u8]) -> Bytes {
    [format!("__{form}@{database}__:").as_bytes(), rest]
        .concat()
        .into()
}

/// What happens to a key.
#[derive(Clone, Copy, Debug)]
enum EventKind {
    /// A write has made the key.
    New,
    /// A read has not found the key.
    Missed,
    Generic(&'static str),
    String(&'static str),
    /// Elements were written, or went.
    Elements(&'static DataType, &'static str),
    /// A value with an expiry, which causes two events.
    SetWithEnd,
    /// A value whose expiry has passed already: it deletes the value that was there, if any.
    SetTooLate,
    /// Fields were written or deleted, perhaps with values. The event is about the expiry of those that stay.
    Fields {
        has_values: bool,
        of_time: Option<&'static str>,
    },
}

impl EventKind {
    fn of_fields(write: &FieldWrite) -> Self {
        let of_time = match write {
            FieldWrite::Set { fields, .. } => matches!(
                fields.first(),
                Some((.., SetExpiry::At(_) | SetExpiry::After(_)))
            )
            .then_some("hexpire"),
            FieldWrite::End { at_ms: None, .. } => Some("hpersist"),
            FieldWrite::End { .. } | FieldWrite::EndAfter { .. } => Some("hexpire"),
        };
        let has_values = matches!(write, FieldWrite::Set { .. });
        Self::Fields {
            has_values,
            of_time,
        }
    }

    fn of(change: &Change) -> Self {
        match change {
            Change::Set {
                ends: SetExpiry::At(0),
                ..
            } => Self::SetTooLate,
            Change::Set {
                ends: SetExpiry::At(_) | SetExpiry::After(_),
                ..
            } => Self::SetWithEnd,
            Change::Set { .. } => Self::String("set"),
            Change::Append { .. } => Self::String("append"),
            Change::Overwrite { .. } => Self::String("setrange"),
            Change::Bits(_) => Self::String("setbit"),
            Change::Add { whole: true, .. } => Self::String("incrby"),
            Change::Add { whole: false, .. } => Self::String("incrbyfloat"),
            Change::Take => Self::Generic("del"),
            Change::End { at_ms: 0, .. } => Self::Generic("del"),
            Change::End { .. } | Change::EndAfter { .. } => Self::Generic("expire"),
            Change::Persist => Self::Generic("persist"),
        }
    }
}

/// The event to publish once a request is done.
pub(crate) struct KeyspaceEvent {
    events: Arc<Events>,
    node: Handle,
    database: u8,
    key: Bytes,
    what: EventKind,
    /// A pending probe of the key. The event is published only if the probe finds no key.
    probe: Option<Box<Submitted>>,
}

impl KeyspaceEvent {
    /// Publishes the event, if the reply says that the write took effect.
    fn tell(&self, reply: &Reply) {
        let is_done = match (reply, self.what) {
            (reply, EventKind::Missed) => *reply == ABSENT,
            (Reply::Stream(result), EventKind::New) => result.dot.is_some(),
            (Reply::Fields(result), EventKind::New) => result.fates.contains(&FieldFate::Written),
            (Reply::Stored(_) | Reply::Fields(_), _) => true,
            (Reply::Deleted(dot), _) => dot.is_some(),
            (Reply::Changed(changed), EventKind::SetTooLate) => {
                changed.done && changed.before.is_some()
            }
            (Reply::Changed(changed), _) => changed.done,
            // A member that exists already is written again, without an event.
            (Reply::Altered(altered), EventKind::Elements(data_type, _))
                if !data_type.has_values =>
            {
                altered.count > 0
            }
            (Reply::Altered(altered), _) => altered.done,
            (Reply::Stream(result), _) => result.id.is_some(),
            (Reply::Ordered(result), _) => result.count > 0 || result.changed > 0,
            _ => false,
        };
        if !is_done {
            return;
        }
        let tell = |class, event| {
            self.events
                .tell(&self.node, self.database, class, event, &self.key);
        };
        match self.what {
            EventKind::New => return tell(Events::NEW, "new"),
            EventKind::Missed => tell(Events::MISSED, "keymiss"),
            EventKind::Generic(event) => tell(Events::GENERIC, event),
            EventKind::String(event) => tell(Events::STRING, event),
            EventKind::Elements(data_type, event) => tell(data_type.event_class, event),
            EventKind::SetWithEnd => {
                tell(Events::STRING, "set");
                tell(Events::GENERIC, "expire");
            }
            EventKind::SetTooLate => tell(Events::GENERIC, "del"),
            EventKind::Fields {
                has_values,
                of_time,
            } => {
                let has =
                    |fate| matches!(reply, Reply::Fields(result) if result.fates.contains(&fate));
                let (is_written, is_deleted) = (has(FieldFate::Written), has(FieldFate::Deleted));
                let events = [
                    (has_values && (is_written || is_deleted)).then_some("hset"),
                    of_time.filter(|_| is_written),
                    is_deleted.then_some("hdel"),
                ];
                for event in events.into_iter().flatten() {
                    tell(Events::HASH, event);
                }
            }
        }
        if matches!(reply, Reply::Altered(altered) if altered.is_emptied)
            || matches!(reply, Reply::Fields(result) if result.is_emptied)
        {
            tell(Events::GENERIC, "del");
        }
    }
}

/// Publishes the events of one connection in the order of its commands, even if some wait.
#[derive(Debug, Default)]
pub struct OrderedEvents {
    /// Closed when the last waiting event has been published.
    last: Mutex<Option<oneshot::Receiver<()>>>,
}

fn is_pending(told: &mut oneshot::Receiver<()>) -> bool {
    told.try_recv() == Err(oneshot::error::TryRecvError::Empty)
}

impl OrderedEvents {
    /// Whether an event waits for the reply to its request.
    pub(crate) fn is_waiting(&self) -> bool {
        self.last.lock().as_mut().is_some_and(is_pending)
    }

    /// Returns the same reply, delayed until the event, if there is one, has been published. If the
    /// reply is pending, that costs one more task.
    #[inline]
    pub(crate) fn tell(
        &self,
        batch: &mut RequestBatch<'_>,
        submitted: Submitted,
        event: Option<KeyspaceEvent>,
    ) -> Submitted {
        let Some(mut event) = event else {
            return submitted;
        };
        batch.release();
        let mut last = self.last.lock();
        let before = last.take_if(is_pending);
        if let (Submitted::Ready(reply), None, None) = (&submitted, &before, &event.probe) {
            event.tell(reply);
            return submitted;
        }
        let is_deferred = matches!(submitted, Submitted::Deferred(_));
        let (told, next) = oneshot::channel();
        *last = Some(next);
        let waiting = reply_of(async move {
            let reply = submitted.wait().await;
            if let Some(before) = before {
                // Only the closing of the channel matters: nothing is ever sent on it.
                let _ = before.await;
            }
            let is_due = match event.probe.take() {
                Some(probe) => probe.wait().await == ABSENT,
                None => true,
            };
            if is_due {
                event.tell(&reply);
            }
            drop(told);
            reply
        });
        if is_deferred {
            Submitted::Deferred(waiting)
        } else {
            Submitted::Waiting(waiting)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_read_and_shown_as_redis_does() {
        let events = Events::default();
        for (letters, shown) in [
            ("", ""),
            ("KEA", "AKE"),
            ("Kg$", "g$K"),
            ("gK", "gK"),
            ("E", "E"),
            ("g$lshzxetdKE", "AKE"),
            ("Ex", "xE"),
            ("mEnK$", "$nKEm"),
        ] {
            events.set(Events::parse(letters.as_bytes()).unwrap());
            assert_eq!(events.letters(), shown, "{letters}");
        }
        assert_eq!(Events::parse(b"KQ"), None);
    }

    #[test]
    fn nothing_is_told_without_a_form_or_a_class() {
        let events = Events::default();
        for (letters, is_told) in [("", false), ("A", false), ("KE", false), ("K$", true)] {
            events.set(Events::parse(letters.as_bytes()).unwrap());
            assert_eq!(
                events.telling(Events::STRING).is_some(),
                is_told,
                "{letters}"
            );
        }
    }
}
