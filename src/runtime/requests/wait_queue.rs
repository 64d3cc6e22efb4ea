//! A client that waits in the wait queues of some keys.
//!
//! Many clients of one node that wait for the same empty key share one place in its wait queue.
//!
//! The shared place lies before those of all its clients. When the primary calls it, they take
//! their own places, and only then is it given up. So they are served in the order of their arrival,
//! and until something arrives they cost no messages.

use std::collections::BTreeMap;
use std::collections::hash_map::{Entry, HashMap};
use std::future::poll_fn;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_node::request::{QueuePlace, QueueStep, Reply, Request, RequestError, StreamWait};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Submitted;
use crate::handle::Handle;

/// A client's place in the wait queues of some keys. It is given up on drop.
pub struct InQueue {
    node: Handle,
    place: QueuePlace,
    seats: Vec<QueueSeat>,
}

/// How the client waits for one key.
struct QueueSeat {
    key: AwaitedKey,
    is_crowded: bool,
    /// Set while it shares the place of a crowd.
    summons: Option<Summons>,
    own: Option<HeldPlace>,
}

impl Handle {
    /// A place, as of now, in the wait queues of these keys of a database. A key of a stream comes
    /// with what the client waits for in it.
    pub fn enqueue(
        &self,
        (client, database): (u64, u8),
        keys: impl IntoIterator<Item = (Bytes, Option<StreamWait>)>,
        kind: CollectionKind,
    ) -> InQueue {
        let place = QueuePlace {
            since_us: self.wall_us(),
            node: self.core().profile.id,
            client,
        };
        let seat = |(key, wait)| {
            let key = AwaitedKey {
                database,
                key,
                kind,
                wait,
            };
            QueueSeat {
                is_crowded: self.core().crowds.enter(&key),
                key,
                summons: None,
                own: None,
            }
        };
        InQueue {
            node: self.clone(),
            place,
            seats: keys.into_iter().map(seat).collect(),
        }
    }
}

impl InQueue {
    /// The number of the first key that has an element for the client now.
    ///
    /// # Errors
    /// A key before it holds another type.
    pub async fn look(&mut self) -> Result<Option<usize>, RequestError> {
        let (node, place) = (&self.node, self.place);
        let mut asked = Vec::new();
        for (at, seat) in self.seats.iter_mut().enumerate() {
            // What is on its way to this copy is for the clients that came before.
            let is_empty = || {
                (node.core().data)
                    .copies()
                    .lacks_key(&seat.key.stored(node), node.wall_ms())
            };
            if seat.is_crowded && is_empty() {
                seat.summons = Some(node.share_place(&seat.key, place));
            } else {
                asked.push((at, seat.own(node, place).look()));
            }
        }
        for (at, asked) in asked {
            match asked.wait().await {
                Reply::Exists(true) => return Ok(Some(at)),
                Reply::Failed(error) if !error.is_passing() => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Waits until a key has an element for the client, whoever its primary is by then. Returns the
    /// number of the key.
    pub async fn called(&mut self) -> usize {
        let (node, place) = (&self.node, self.place);
        let mut calls: Vec<_> = (self.seats.iter_mut())
            .map(|seat| Box::pin(seat.called(node, place)))
            .collect();
        poll_fn(|task| {
            let mut calls = calls.iter_mut().map(Pin::as_mut);
            let first = calls.position(|call| call.poll(task).is_ready());
            first.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl QueueSeat {
    fn own(&mut self, node: &Handle, place: QueuePlace) -> &HeldPlace {
        (self.own).get_or_insert_with(|| HeldPlace::new(node, &self.key, place))
    }

    async fn called(&mut self, node: &Handle, place: QueuePlace) {
        let mut shared = match &mut self.summons {
            Some(summons) => summons.await.ok(),
            None => None,
        };
        self.summons = None;
        loop {
            let call = self.own(node, place).wait();
            drop(shared.take());
            if call.await {
                return;
            }
        }
    }
}

impl Drop for InQueue {
    fn drop(&mut self) {
        for seat in &self.seats {
            self.node.core().crowds.leave(&seat.key, self.place);
        }
    }
}

/// The pause before a wait queue is asked again that has no primary just now.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// A key as clients name it, and what they wait for.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct AwaitedKey {
    pub(super) database: u8,
    pub(super) key: Bytes,
    pub(super) kind: CollectionKind,
    /// Only in a stream.
    pub(super) wait: Option<StreamWait>,
}

impl AwaitedKey {
    /// After a swap of databases, clients wait for the other data.
    pub(super) fn stored(&self, node: &Handle) -> Bytes {
        let namespace = node.database_order().namespace(self.database);
        namespace.stored_key(self.key.clone())
    }
}

/// A place, which the first question takes. It is given up on drop.
pub(super) struct HeldPlace {
    node: Handle,
    key: AwaitedKey,
    place: QueuePlace,
}

impl HeldPlace {
    pub(super) fn new(node: &Handle, key: &AwaitedKey, place: QueuePlace) -> Self {
        let (node, key) = (node.clone(), key.clone());
        Self { node, key, place }
    }

    pub(super) fn place(&self) -> QueuePlace {
        self.place
    }

    /// Asks whether an element is there for this place now.
    pub(super) fn look(&self) -> Submitted {
        self.ask(QueueStep::Look)
    }

    /// Asks at once to be called. The future says whether it was; if not, ask again.
    pub(super) fn wait(&self) -> impl Future<Output = bool> + use<> {
        let asked = self.ask(QueueStep::Wait);
        async move {
            if let Reply::Exists(is_called) = asked.wait().await {
                return is_called;
            }
            tokio::time::sleep(ASK_AGAIN).await;
            false
        }
    }

    fn ask(&self, step: QueueStep) -> Submitted {
        let Self { node, key, place } = self;
        let request = Request::WaitQueue {
            key: key.stored(node),
            kind: key.kind,
            place: *place,
            step,
            wait: key.wait.clone().map(Box::new),
        };
        node.submit_step(None, node.consistency(), request)
    }
}

impl Drop for HeldPlace {
    fn drop(&mut self) {
        // If this is lost, the place lapses by itself.
        drop(self.ask(QueueStep::Leave));
    }
}

/// So many clients of a key have places of their own, and are called without a further round trip.
const OWN_PLACES_MAX: usize = 8;

/// Tells a client to take its own place. It holds the shared one until it has done so.
pub(super) type Summons = oneshot::Receiver<Arc<HeldPlace>>;

/// The clients of this node that wait, by key.
#[derive(Default)]
pub(crate) struct Crowds(Mutex<HashMap<AwaitedKey, Crowd>>);

#[derive(Default)]
struct Crowd {
    /// With or without a place of their own.
    clients: usize,
    sharing: BTreeMap<QueuePlace, oneshot::Sender<Arc<HeldPlace>>>,
    /// Whether a task holds the shared place.
    has_keeper: bool,
}

impl Crowds {
    /// Counts a client. Returns whether there are so many that it should share a place.
    pub(super) fn enter(&self, key: &AwaitedKey) -> bool {
        let mut crowds = self.0.lock();
        let crowd = crowds.entry(key.clone()).or_default();
        crowd.clients += 1;
        crowd.clients > OWN_PLACES_MAX
    }

    /// Forgets a client that has [entered](Self::enter).
    pub(super) fn leave(&self, key: &AwaitedKey, place: QueuePlace) {
        self.change(key, |crowd| {
            crowd.clients -= 1;
            crowd.sharing.remove(&place);
        });
    }

    fn change<T>(&self, key: &AwaitedKey, change: impl FnOnce(&mut Crowd) -> T) -> Option<T> {
        let mut crowds = self.0.lock();
        let Entry::Occupied(mut crowd) = crowds.entry(key.clone()) else {
            return None;
        };
        let result = change(crowd.get_mut());
        if crowd.get().clients == 0 && !crowd.get().has_keeper {
            crowd.remove();
        }
        Some(result)
    }
}

impl Handle {
    /// Lets a client that has [entered](Crowds::enter) share the place of its crowd.
    pub(super) fn share_place(&self, key: &AwaitedKey, place: QueuePlace) -> Summons {
        let (core, (summon, summons)) = (self.core(), oneshot::channel());
        let had_keeper = core.crowds.change(key, |crowd| {
            crowd.sharing.insert(place, summon);
            mem::replace(&mut crowd.has_keeper, true)
        });
        if had_keeper == Some(false) {
            core.spawn(core.until_stopped(keep_place(self.clone(), key.clone())));
        }
        summons
    }
}

/// Holds a place before the first client that shares it, as long as there is one.
async fn keep_place(node: Handle, key: AwaitedKey) {
    let crowds = &node.core().crowds;
    let first = |crowd: &mut Crowd| {
        crowd.has_keeper = !crowd.sharing.is_empty();
        crowd.sharing.keys().next().map(|first| QueuePlace {
            since_us: first.since_us.saturating_sub(1),
            ..*first
        })
    };
    let mut held: Option<HeldPlace> = None;
    while let Some(place) = crowds.change(&key, first).flatten() {
        let (same, former) = match held.take() {
            Some(held) if held.place() == place => (Some(held), None),
            former => (None, former),
        };
        let shared = same.unwrap_or_else(|| HeldPlace::new(&node, &key, place));
        // The former place goes only now, or clients of other nodes could pass in between.
        let call = shared.wait();
        drop(former);
        if !call.await {
            held = Some(shared);
            continue;
        }
        let sharing = crowds.change(&key, |crowd| {
            crowd.has_keeper = false;
            mem::take(&mut crowd.sharing)
        });
        let shared = Arc::new(shared);
        for summon in sharing.into_iter().flat_map(BTreeMap::into_values) {
            // A client that has gone needs no place.
            let _ = summon.send(Arc::clone(&shared));
        }
        return;
    }
}
