//! Several keys at once.

use bytes::Bytes;
use netdb_node::request::{Reply, Request};
use netdb_runtime::UnderWay;

use super::convert::Convert;
use super::{Handle, RequestError, copied, failure};

impl Handle {
    /// Sets many keys, faster than one after the other. Each key is written by itself: after an
    /// error, some of them are written.
    ///
    /// # Errors
    /// See [`RequestError`].
    ///
    /// # Examples
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netdb::start(netdb::Config::local()).await?;
    /// node.put_all([("red", "1"), ("green", "2")]).await?;
    /// let values = node.get_all(["green", "blue"]).await?;
    /// assert_eq!(values, [Some("2".into()), None]);
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn put_all<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), RequestError> {
        let puts = pairs.into_iter().map(|(key, value)| Request::Put {
            key: copied(key),
            value: copied(value),
            context: None,
        });
        let done = |reply| match reply {
            Reply::Failed(error) => Err(error.convert()),
            _ => Ok(()),
        };
        self.ask_all(puts, done).await.map(drop)
    }

    /// The values of many keys, in their order. Each key is read by itself.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn get_all<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>, RequestError> {
        let gets = keys
            .into_iter()
            .map(|key| Request::Get { key: copied(key) });
        let value = |reply| match reply {
            Reply::Value(value) => Ok(value),
            other => Err(failure(other)),
        };
        self.ask_all(gets, value).await
    }

    /// Runs requests without waiting for each reply, as many at a time as one command may.
    async fn ask_all<T>(
        &self,
        requests: impl Iterator<Item = Request>,
        take: impl Fn(Reply) -> Result<T, RequestError>,
    ) -> Result<Vec<T>, RequestError> {
        let (mut under_way, mut taken) = (UnderWay::default(), Vec::new());
        let level = self.0.settings().consistency();
        self.0.requests().await_current_system(None, level).await;
        for request in requests {
            under_way.add(1, self.0.requests().submit_to_first(level, request));
            while under_way.is_full()
                && let Some(reply) = under_way.next().await
            {
                taken.push(take(reply)?);
            }
        }
        while let Some(reply) = under_way.next().await {
            taken.push(take(reply)?);
        }
        Ok(taken)
    }
}
