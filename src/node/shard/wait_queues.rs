//! Clients of all nodes that wait for the elements of a key, first come, first served.
//!
//! The first owner of the key calls a client when the key has more elements than there are clients
//! before it. The client then pops like any other, and leaves the queue. So a client can wait in
//! several queues and take from one, and a lost call loses no element.
//!
//! Clients that have had to wait are called one after the other, or their pops would race. One that
//! finds an element to spare when it comes takes it at once: a backlog is worked off in parallel.
//!
//! A client that is not called asks again with the same place. A new first owner thus gets the same
//! queue, and a client whose node has died drops out.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Instant;
use netdb_core::object::CollectionKind;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, QUEUE_WAIT, QueuePlace, QueueStep, Reply, ReplyTo, RequestError, StreamWait,
};
use netdb_store::Partition;

use crate::collections::streams::callable;

/// How long a place is kept after its client was answered: far longer than the pop or the next
/// question takes. Clients behind one whose node has died wait this long.
const PLACE_KEPT: Duration = Duration::from_millis(500);

/// Most places in the queues of one shard: several for each client that a node admits.
const PLACES_MAX: usize = 65_536;

/// The count of elements if there is something for every client.
const FOR_ALL: u64 = u64::MAX;

/// A stream has a queue for each group, and for each id after which somebody reads.
pub(crate) type QueueKey = (PartitionId, Bytes, CollectionKind, Option<Box<StreamWait>>);

/// The wait queues of one shard.
pub(crate) struct WaitQueues {
    queues: BTreeMap<QueueKey, BTreeMap<QueuePlace, QueueEntry>>,
    places: usize,
    /// Fingerprints of streams that had nothing for a queue, so that writes of other keys cost no search.
    idle: BTreeMap<QueueKey, u64>,
    /// No client is to be answered or dropped before this time.
    due: Option<Instant>,
}

struct QueueEntry {
    /// None once the client was answered.
    client: Option<ReplyTo>,
    until: Instant,
    standing: QueueStanding,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum QueueStanding {
    Waiting,
    /// The client has waited and was called. Those behind it wait until it has left.
    Called,
    /// The client may take an element, and those behind it do not wait for that.
    Passing,
}

impl QueueEntry {
    fn answer(&mut self, call: &mut Call<'_>, is_called: bool) {
        if let Some(client) = self.client.take() {
            self.until = call.now().mono + PLACE_KEPT;
            if is_called {
                self.standing = QueueStanding::Called;
            }
            call.push(client.reply(Reply::Exists(is_called)));
        }
    }
}

impl WaitQueues {
    pub(crate) fn new() -> Self {
        Self {
            queues: BTreeMap::new(),
            places: 0,
            idle: BTreeMap::new(),
            due: None,
        }
    }

    /// Gives a client its place in the queue for a key with `count` elements. Returns the reply at
    /// once if the client is called, or if `client` gives no waiter for a later reply.
    pub(crate) fn join(
        &mut self,
        call: &mut Call<'_>,
        key: QueueKey,
        place: QueuePlace,
        step: QueueStep,
        count: u64,
        client: impl FnOnce() -> Option<ReplyTo>,
    ) -> Result<Option<Reply>, RequestError> {
        let before = self.queues.get(&key).and_then(|queue| queue.get(&place));
        // A client whose attempts keep failing must not hold up the others.
        let has_tried = before.is_some_and(|entry| entry.standing != QueueStanding::Waiting);
        self.leave(call, &key, place);
        if self.places >= PLACES_MAX {
            return Err(RequestError::Busy { limit: PLACES_MAX });
        }
        let queue = self.queues.entry(key).or_default();
        let mut ahead = queue.range(..place).map(|(_, entry)| entry.standing);
        let standing = if (0..count).zip(ahead.clone()).count() as u64 >= count {
            QueueStanding::Waiting
        } else if step == QueueStep::Look || has_tried || count == FOR_ALL {
            QueueStanding::Passing
        } else if ahead.all(|standing| standing == QueueStanding::Passing) {
            QueueStanding::Called
        } else {
            QueueStanding::Waiting
        };
        let is_called = standing != QueueStanding::Waiting;
        let client = (!is_called).then(client).flatten();
        let (reply, kept) = match client {
            Some(_) => (None, QUEUE_WAIT),
            None => (Some(Reply::Exists(is_called)), PLACE_KEPT),
        };
        let until = call.now().mono + kept;
        queue.insert(
            place,
            QueueEntry {
                client,
                until,
                standing,
            },
        );
        self.places += 1;
        self.due = Some(self.due.map_or(until, |due| due.min(until)));
        Ok(reply)
    }

    /// Removes a client from a queue.
    pub(crate) fn leave(&mut self, call: &mut Call<'_>, key: &QueueKey, place: QueuePlace) {
        let Some(queue) = self.queues.get_mut(key) else {
            return;
        };
        if let Some(mut entry) = queue.remove(&place) {
            entry.answer(call, false);
            self.places -= 1;
        }
        if queue.is_empty() {
            self.queues.remove(key);
            self.idle.remove(key);
        }
    }

    /// Calls the clients for whom a partition has elements.
    pub(crate) fn call(&mut self, call: &mut Call<'_>, copy: &Partition) {
        if self.places == 0 {
            return;
        }
        let queues = self
            .queues
            .range_mut((copy.id(), Bytes::new(), CollectionKind::ALL[0], None)..);
        for (name @ (_, key, kind, wait), queue) in
            queues.take_while(|((id, ..), _)| *id == copy.id())
        {
            // A client hears of an error when it asks again.
            let elements = copy.keys().elements(*kind, key).unwrap_or_default();
            let count = match wait {
                None if elements.rows == 0 => 0,
                // Popped elements keep their rows until they are delivered. A client that was
                // called for one of them could take the element of the client before it.
                None => (copy.keys().expiry(key, call.now().wall_ms))
                    .and_then(|expiry| copy.keys().count_elements(*kind, key, &expiry))
                    .unwrap_or(elements.rows),
                Some(_) if self.idle.get(name) == Some(&elements.fingerprint) => 0,
                Some(wait) => {
                    let count = callable(copy.keys(), key, wait, call.now().wall_ms).unwrap_or(0);
                    if count == 0 {
                        self.idle.insert(name.clone(), elements.fingerprint);
                    }
                    count
                }
            };
            for (_, entry) in (0..count).zip(queue.values_mut()) {
                entry.answer(call, true);
                if entry.standing != QueueStanding::Passing && count != FOR_ALL {
                    break;
                }
            }
        }
    }

    /// Answers the clients that have waited long enough, and drops those that have not come back.
    /// Returns whether anything was due.
    pub(crate) fn expire(&mut self, call: &mut Call<'_>) -> bool {
        let now = call.now().mono;
        if self.due.is_none_or(|due| now < due) {
            return false;
        }
        self.queues.retain(|_, queue| {
            queue.retain(|_, entry| {
                if entry.until <= now {
                    entry.answer(call, false);
                }
                now < entry.until
            });
            !queue.is_empty()
        });
        self.idle.retain(|key, _| self.queues.contains_key(key));
        let all = self.queues.values().flat_map(BTreeMap::values);
        self.places = all.clone().count();
        self.due = all.map(|entry| entry.until).min();
        true
    }
}
