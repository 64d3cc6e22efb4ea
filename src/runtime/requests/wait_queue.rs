//! A client that waits in the wait queues of some keys.
//!
//! Many clients of one node that wait for the same empty key share one place in its wait queue.
//!
//! The shared place is ahead of the places of all its clients. When the primary calls the shared
//! place, the clients take their own places, and only then is the shared place given up. So clients
//! are served in the order of their arrival, and cost no messages while the key is empty.

use std::collections::BTreeMap;
use std::collections::hash_map::{Entry, HashMap};
use std::future::poll_fn;
use std::mem;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_node::request::{QueuePlace, QueueStep, Reply, Request, RequestError, StreamWait};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::{OwnedRequests, Requests, Submitted};

/// A client's place in the wait queues of some keys. It is given up on drop.
pub struct InQueue {
    requests: OwnedRequests,
    place: QueuePlace,
    seats: Vec<QueueSeat>,
}

/// How the client waits for one key.
struct QueueSeat {
    key: AwaitedKey,
    is_crowded: bool,
    /// Set while the client shares a place with other clients of this node.
    summons: Option<Summons>,
    own: Option<HeldPlace>,
}

impl Requests<'_> {
    /// Gives a client a place, as of now, in the wait queues of these keys of a database. The key
    /// of a stream comes with what the client waits for in that stream.
    pub fn enqueue(
        self,
        client: u64,
        database: u8,
        keys: impl IntoIterator<Item = (Bytes, Option<StreamWait>)>,
        kind: CollectionKind,
    ) -> InQueue {
        let place = QueuePlace {
            since_us: self.path.plane.clock().wall_us(),
            node: self.path.profile.id,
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
                is_crowded: self.path.crowds.enter(&key),
                key,
                summons: None,
                own: None,
            }
        };
        InQueue {
            requests: self.detach(),
            place,
            seats: keys.into_iter().map(seat).collect(),
        }
    }

    /// Lets a client that has [entered](Crowds::enter) share one place with the other clients of
    /// this node that wait for the key.
    fn share_place(self, key: &AwaitedKey, place: QueuePlace) -> Summons {
        let (summon, summons) = oneshot::channel();
        let had_keeper = self.path.crowds.change(key, |crowd| {
            crowd.sharing.insert(place, summon);
            mem::replace(&mut crowd.has_keeper, true)
        });
        if had_keeper == Some(false) {
            self.path
                .tasks
                .spawn_until_stopped(keep_place(self.detach(), key.clone()));
        }
        summons
    }
}

impl InQueue {
    /// The index of the first key that has an element for the client now.
    ///
    /// # Errors
    /// An earlier key holds another type; or no key has an element, but a primary has not answered.
    pub async fn look(&mut self) -> Result<Option<usize>, RequestError> {
        let (requests, place) = (self.requests.get(), self.place);
        let (mut asked, now) = (Vec::new(), requests.path.plane.clock().now());
        for (at, seat) in self.seats.iter_mut().enumerate() {
            // If this copy lacks the key, the primary need not be asked: any element on its way
            // here belongs to the clients that came earlier.
            let copies = requests.path.node.copies();
            if seat.is_crowded && copies.lacks_key(&seat.key.stored(requests), now) {
                seat.summons = Some(requests.share_place(&seat.key, place));
            } else {
                asked.push((at, seat.own(requests, place).ask(QueueStep::Look)));
            }
        }
        let mut outcome = Ok(None);
        for (at, asked) in asked {
            match asked.wait().await {
                Reply::Exists(true) => return Ok(Some(at)),
                Reply::Failed(error) if !error.is_passing() => return Err(error),
                Reply::Failed(error) => outcome = Err(error),
                _ => {}
            }
        }
        outcome
    }

    /// Waits until a key has an element for the client, whoever its primary is by then. Returns the
    /// number of the key.
    pub async fn called(&mut self) -> usize {
        let (requests, place) = (self.requests.get(), self.place);
        let mut calls: Vec<_> = (self.seats.iter_mut())
            .map(|seat| Box::pin(seat.called(requests, place)))
            .collect();
        poll_fn(|task| {
            let first = calls
                .iter_mut()
                .position(|call| call.as_mut().poll(task).is_ready());
            first.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl QueueSeat {
    fn own(&mut self, requests: Requests<'_>, place: QueuePlace) -> &HeldPlace {
        (self.own).get_or_insert_with(|| HeldPlace::new(requests, &self.key, place))
    }

    async fn called(&mut self, requests: Requests<'_>, place: QueuePlace) {
        let mut shared = match &mut self.summons {
            Some(summons) => summons.await.ok(),
            None => None,
        };
        self.summons = None;
        loop {
            let call = self.own(requests, place).wait();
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
            self.requests.path.crowds.change(&seat.key, |crowd| {
                crowd.clients -= 1;
                crowd.sharing.remove(&self.place);
            });
        }
    }
}

/// The pause before a wait queue is asked again after a failure, such as a missing primary.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// A key as clients name it, and what they wait for.
#[derive(Clone, PartialEq, Eq, Hash)]
struct AwaitedKey {
    database: u8,
    key: Bytes,
    kind: CollectionKind,
    /// What the clients wait for, if the key is a stream.
    wait: Option<StreamWait>,
}

impl AwaitedKey {
    /// The stored key. It is computed for each request, because after `SWAPDB` clients wait for the
    /// other namespace.
    fn stored(&self, requests: Requests<'_>) -> Bytes {
        let namespace = requests.database_order().namespace(self.database);
        namespace.stored_key(self.key.clone())
    }
}

/// A place in a wait queue. The first request to the primary takes the place, and dropping this
/// gives it up.
struct HeldPlace {
    requests: OwnedRequests,
    key: AwaitedKey,
    place: QueuePlace,
}

impl HeldPlace {
    fn new(requests: Requests<'_>, key: &AwaitedKey, place: QueuePlace) -> Self {
        Self {
            requests: requests.detach(),
            key: key.clone(),
            place,
        }
    }

    /// Asks the primary at once to call this place. The future returns whether it was called; if
    /// not, ask again.
    fn wait(&self) -> impl Future<Output = bool> + use<> {
        let asked = self.ask(QueueStep::Wait);
        async move {
            if let Reply::Exists(is_called) = asked.wait().await {
                return is_called;
            }
            sleep(ASK_AGAIN).await;
            false
        }
    }

    fn ask(&self, step: QueueStep) -> Submitted {
        let (requests, key) = (self.requests.get(), &self.key);
        let request = Request::WaitQueue {
            key: key.stored(requests),
            kind: key.kind,
            place: self.place,
            step,
            wait: key.wait.clone().map(Box::new),
        };
        requests.submit_step(None, requests.path.settings.consistency(), request)
    }
}

impl Drop for HeldPlace {
    fn drop(&mut self) {
        // If this request is lost, the place expires by itself.
        drop(self.ask(QueueStep::Leave));
    }
}

/// This many clients of a key have places of their own, and are called without a further round
/// trip. Further clients share a place.
const OWN_PLACES_MAX: usize = 8;

/// Tells a client to take its own place. The client keeps the shared place until it has done so.
type Summons = oneshot::Receiver<Arc<HeldPlace>>;

/// The clients of this node that wait, by key.
#[derive(Default)]
pub(super) struct Crowds(Mutex<HashMap<AwaitedKey, Crowd>>);

#[derive(Default)]
struct Crowd {
    /// The number of waiting clients, with or without a place of their own.
    clients: usize,
    sharing: BTreeMap<QueuePlace, oneshot::Sender<Arc<HeldPlace>>>,
    /// Whether a task holds the shared place.
    has_keeper: bool,
}

impl Crowds {
    /// Counts a client. Returns whether there are so many that it should share a place.
    fn enter(&self, key: &AwaitedKey) -> bool {
        let mut crowds = self.0.lock();
        let crowd = crowds.entry(key.clone()).or_default();
        crowd.clients += 1;
        crowd.clients > OWN_PLACES_MAX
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

/// Holds the shared place, just ahead of the first client that shares it, for as long as any client
/// does.
async fn keep_place(requests: OwnedRequests, key: AwaitedKey) {
    let crowds = &requests.path.crowds;
    let first = |crowd: &mut Crowd| {
        crowd.has_keeper = !crowd.sharing.is_empty();
        crowd.sharing.keys().next().map(|first| QueuePlace {
            since_us: first.since_us.saturating_sub(1),
            ..*first
        })
    };
    let mut held: Option<HeldPlace> = None;
    while let Some(place) = crowds.change(&key, first).flatten() {
        let former = held.take_if(|held| held.place != place);
        let shared = held
            .take()
            .unwrap_or_else(|| HeldPlace::new(requests.get(), &key, place));
        // Give up the former place only after asking for the new one, or clients of other nodes
        // could get ahead in between.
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
            let _ = summon.send(shared.clone());
        }
        return;
    }
}
