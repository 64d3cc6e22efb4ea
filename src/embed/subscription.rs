//! Messages that are published in the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use netdb_runtime::ListenerId;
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
        let count = Arc::clone(&missed);
        let id = self
            .0
            .messages()
            .listen(Arc::new(move |channel: &Bytes, payload: &Bytes| {
                if !channels.contains(channel) {
                    return 0;
                }
                let (channel, payload) = (channel.clone(), payload.clone());
                if sender.try_send(Message { channel, payload }).is_err() {
                    count.fetch_add(1, Ordering::Relaxed);
                }
                1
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

    /// How many messages were missed because more than 1,024 waited.
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.node.0.messages().unlisten(self.id);
    }
}
