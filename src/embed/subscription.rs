//! Messages that are published in the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use netdb_runtime::{Listener, ListenerId, Subscribed};
use tokio::sync::mpsc;

use super::{Handle, copied};

/// Messages that wait for a program. A program that is further behind misses messages, so that it
/// never delays a publisher.
const MESSAGES_MAX: usize = 1024;

/// A message that was published to a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The channel.
    pub channel: Bytes,
    /// What was published.
    pub payload: Bytes,
}

/// A subscription to channels; dropping it ends it. See [`Handle::subscribe`].
#[derive(Debug)]
pub struct Subscription {
    node: Handle,
    id: ListenerId,
    messages: mpsc::Receiver<Message>,
    missed: Arc<AtomicU64>,
}

/// The node's side of a [`Subscription`].
struct Subscriber {
    channels: BTreeSet<Bytes>,
    since: Subscribed,
    sender: mpsc::Sender<Message>,
    missed: Arc<AtomicU64>,
}

impl Listener for Subscriber {
    fn receivers(&self, channel: &Bytes) -> usize {
        usize::from(self.channels.contains(channel))
    }

    fn deliver(&self, channel: &Bytes, payload: &Bytes, age: Duration) {
        if !self.channels.contains(channel) || !self.since.precedes(age) {
            return;
        }
        let (channel, payload) = (channel.clone(), payload.clone());
        if self.sender.try_send(Message { channel, payload }).is_err() {
            self.missed.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn note_gap(&self, age: Duration) {
        (self.missed).fetch_add(u64::from(self.since.precedes(age)), Ordering::Relaxed);
    }
}

impl Handle {
    /// Subscribes to channels. The subscription gets what is published on any reachable node from
    /// now on, by programs and by Redis clients.
    ///
    /// # Examples
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netdb::start(netdb::Config::local()).await?;
    /// let mut news = node.subscribe(["news"]);
    /// node.publish(&"news".into(), &"it works".into());
    /// assert_eq!(news.next().await.unwrap().payload, "it works");
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn subscribe<C: AsRef<[u8]>>(&self, channels: impl IntoIterator<Item = C>) -> Subscription {
        let channels = BTreeSet::from_iter(channels.into_iter().map(copied));
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        let missed = Arc::new(AtomicU64::new(0));
        let id = self.0.messages().listen(Arc::new(Subscriber {
            channels,
            since: Subscribed::now(),
            sender,
            missed: Arc::clone(&missed),
        }));
        Subscription {
            node: self.clone(),
            id,
            messages,
            missed,
        }
    }
}

impl Subscription {
    /// The next message; none when the node has stopped.
    pub async fn next(&mut self) -> Option<Message> {
        let stopping = self.node.0.lifecycle().stopping();
        tokio::select! {
            biased;
            message = self.messages.recv() => message,
            () = stopping.cancelled() => None,
        }
    }

    /// How many messages were missed because more than 1,024 waited. The messages that another node
    /// could not keep during a long split count as one, whatever their channels were.
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.node.0.messages().unlisten(self.id);
    }
}
