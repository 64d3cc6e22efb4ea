//! One place in the wait queue of a key, as the node that holds it sees it.

use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_node::request::{QueuePlace, QueueStep, Reply, Request, StreamWait};

use crate::{Handle, Submitted};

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
