//! A client that waits in the wait queues of some keys.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_node::request::{QueuePlace, QueueStep, Reply, Request, RequestError, StreamWait};

use crate::{Handle, Submitted};

/// The pause before a wait queue is asked again that has no primary just now.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// A key, and if it is a stream, what the client waits for in it.
type AwaitedKey = (Bytes, Option<StreamWait>);

/// A client's place in the wait queues of some keys. It is given up on drop.
pub struct InQueue {
    node: Handle,
    database: u8,
    keys: Vec<AwaitedKey>,
    kind: CollectionKind,
    place: QueuePlace,
}

impl Handle {
    /// A place, as of now, in the wait queues of these keys of a database.
    pub fn enqueue(
        &self,
        (client, database): (u64, u8),
        keys: impl IntoIterator<Item = AwaitedKey>,
        kind: CollectionKind,
    ) -> InQueue {
        let place = QueuePlace {
            since_us: self.wall_us(),
            node: self.core().profile.id,
            client,
        };
        InQueue {
            node: self.clone(),
            database,
            keys: keys.into_iter().collect(),
            kind,
            place,
        }
    }
}

impl InQueue {
    /// The number of the first key that has an element for the client now.
    ///
    /// # Errors
    /// A key before it holds another type.
    pub async fn look(&self) -> Result<Option<usize>, RequestError> {
        let asked: Vec<_> = self
            .keys
            .iter()
            .map(|key| self.ask(key, QueueStep::Look))
            .collect();
        for (at, asked) in asked.into_iter().enumerate() {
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
    pub async fn called(&self) -> usize {
        let mut calls: Vec<_> = self
            .keys
            .iter()
            .map(|key| Box::pin(self.called_for(key)))
            .collect();
        poll_fn(|task| {
            let mut calls = calls.iter_mut().map(Pin::as_mut);
            let first = calls.position(|call| call.poll(task).is_ready());
            first.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    async fn called_for(&self, key: &AwaitedKey) {
        loop {
            match self.ask(key, QueueStep::Wait).wait().await {
                Reply::Exists(true) => return,
                Reply::Exists(false) => {}
                _ => tokio::time::sleep(ASK_AGAIN).await,
            }
        }
    }

    fn ask(&self, (key, wait): &AwaitedKey, step: QueueStep) -> Submitted {
        let Self { kind, place, .. } = *self;
        // After a swap of databases the client waits for the other data.
        let namespace = self.node.database_order().namespace(self.database);
        let request = Request::WaitQueue {
            key: namespace.stored_key(key.clone()),
            kind,
            place,
            step,
            wait: wait.clone().map(Box::new),
        };
        self.node
            .submit_step(None, self.node.consistency(), request)
    }
}

impl Drop for InQueue {
    fn drop(&mut self) {
        for key in &self.keys {
            // If this is lost, the place lapses by itself.
            drop(self.ask(key, QueueStep::Leave));
        }
    }
}
