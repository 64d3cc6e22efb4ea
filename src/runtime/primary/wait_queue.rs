//! A client that waits in the wait queues of some keys.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_node::request::{QueuePlace, Reply, RequestError, StreamWait};

use super::crowds::Summons;
use super::queue_places::{AwaitedKey, HeldPlace};
use crate::Handle;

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
