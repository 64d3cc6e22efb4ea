//! Many clients of one node that wait for the same empty key share one place in its wait queue.
//!
//! The shared place lies before those of all its clients. When the primary calls it, they take
//! their own places, and only then is it given up. So they are served in the order of their arrival,
//! and until something arrives they cost no messages.

use std::collections::BTreeMap;
use std::collections::hash_map::{Entry, HashMap};
use std::mem;
use std::sync::Arc;

use netdb_node::request::QueuePlace;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::queue_places::{AwaitedKey, HeldPlace};
use crate::Handle;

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
