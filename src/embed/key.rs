//! One key with a value: text, bytes or a number.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::object::Decimal;
use netdb_node::change::{Change, Changed, Deadline, ExpiryCondition, OnlyIf, SetExpiry};
use netdb_node::request::{Reply, Request};

use super::{Consistency, Handle, RequestError, copied, failure};

/// One key of a node, for everything that a program does with its value. See [`Handle::key`].
#[derive(Clone, Debug)]
pub struct Key<'a> {
    node: &'a Handle,
    key: Bytes,
    consistency: Consistency,
}

/// All concurrent values of a key, and what a write needs to replace exactly them. See
/// [`Key::siblings`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Siblings {
    /// The values: more than one if nodes wrote the key at the same time.
    pub values: Vec<Bytes>,
    context: Arc<VersionVector>,
}

impl Handle {
    /// One key, for everything that a program does with its value.
    ///
    /// # Examples
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netdb::start(netdb::Config::local()).await?;
    /// use std::time::Duration;
    ///
    /// let user = String::from("ada");
    /// let session = node.key(format!("session:{user}"));
    /// session.put_for("token", Duration::from_secs(60)).await?;
    /// assert_eq!(session.get().await?.unwrap(), "token");
    ///
    /// let visits = node.key("visits");
    /// visits.add(2).await?;
    /// assert_eq!(visits.add(1).await?, 3);
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn key(&self, key: impl AsRef<[u8]>) -> Key<'_> {
        self.key_of(copied(key))
    }

    fn key_of(&self, key: Bytes) -> Key<'_> {
        Key {
            node: self,
            key,
            consistency: self.consistency(),
        }
    }

    /// The value of `key`.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>, RequestError> {
        self.key_of(key.into()).get().await
    }

    /// Sets the value of `key`.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), RequestError> {
        self.key_of(key.into()).write(value.into(), None).await
    }

    /// Deletes `key`. Returns whether it existed.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<bool, RequestError> {
        self.key_of(key.into()).delete().await
    }
}

impl Key<'_> {
    /// This key, with other [consistency levels](Consistency) than the node's.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netdb::start(netdb::Config::local()).await?;
    /// use netdb::{Consistency, ConsistencyLevel};
    ///
    /// let every_replica = Consistency { write: ConsistencyLevel::All, ..node.consistency() };
    /// node.key("balance").with(every_replica).put("100").await?;
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// The value, if the key has one.
    ///
    /// # Errors
    /// See [`RequestError`]; this holds for all methods here.
    pub async fn get(&self) -> Result<Option<Bytes>, RequestError> {
        let key = self.key.clone();
        match self.ask(Request::Get { key }).await? {
            Reply::Value(value) => Ok(value),
            other => Err(failure(other)),
        }
    }

    /// Sets the value. It has no expiry.
    pub async fn put(&self, value: impl AsRef<[u8]>) -> Result<(), RequestError> {
        self.write(copied(value), None).await
    }

    /// Sets the value, which expires after `lifetime`.
    pub async fn put_for(
        &self,
        value: impl AsRef<[u8]>,
        lifetime: Duration,
    ) -> Result<(), RequestError> {
        let expiry = self.deadline(lifetime).into();
        self.change(set(value, expiry, OnlyIf::Always, false))
            .await?;
        Ok(())
    }

    /// Sets the value if the key does not exist, and returns whether it was set. While all members
    /// see each other, only one of several callers succeeds, whichever nodes they use. A lock is
    /// such a value, with a lifetime.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netdb::start(netdb::Config::local()).await?;
    /// # use std::time::Duration;
    /// let lock = node.key("lock:report");
    /// assert!(lock.put_if_absent("me", Some(Duration::from_secs(30))).await?);
    /// assert!(!lock.put_if_absent("you", None).await?);
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn put_if_absent(
        &self,
        value: impl AsRef<[u8]>,
        lifetime: Option<Duration>,
    ) -> Result<bool, RequestError> {
        let expiry = lifetime.map_or(SetExpiry::Never, |time| self.deadline(time).into());
        let changed = self.change(set(value, expiry, OnlyIf::Absent, false));
        Ok(changed.await?.done)
    }

    /// Sets the value and returns the one before.
    pub async fn swap(&self, value: impl AsRef<[u8]>) -> Result<Option<Bytes>, RequestError> {
        let changed = self.change(set(value, SetExpiry::Never, OnlyIf::Always, true));
        Ok(changed.await?.before)
    }

    /// Deletes the value and returns it. Only one of several callers gets it.
    pub async fn take(&self) -> Result<Option<Bytes>, RequestError> {
        Ok(self.change(Change::Take).await?.before)
    }

    /// Deletes everything that the key holds. Returns whether it existed.
    pub async fn delete(&self) -> Result<bool, RequestError> {
        let (key, context) = (self.key.clone(), None);
        match self.ask(Request::Delete { key, context }).await? {
            Reply::Deleted(dot) => Ok(dot.is_some()),
            other => Err(failure(other)),
        }
    }

    /// Whether the key exists, whatever it holds.
    pub async fn exists(&self) -> Result<bool, RequestError> {
        let key = self.key.clone();
        match self.ask(Request::Exists { key }).await? {
            Reply::Exists(exists) => Ok(exists),
            other => Err(failure(other)),
        }
    }

    /// Adds to the value, which must be an integer, and returns the sum. A missing key counts as 0.
    /// Every addition counts, also those that other nodes make at the same time.
    pub async fn add(&self, amount: i64) -> Result<i64, RequestError> {
        let amount = Decimal::from(amount);
        let whole = true;
        let changed = self.change(Change::Add { amount, whole }).await?;
        changed
            .sum
            .and_then(Decimal::to_i64)
            .ok_or(RequestError::Overflow)
    }

    /// Lets the key expire after `lifetime`. Returns whether the key exists.
    pub async fn expire(&self, lifetime: Duration) -> Result<bool, RequestError> {
        let change = Change::end(self.deadline(lifetime), ExpiryCondition::Any);
        Ok(self.change(change).await?.done)
    }

    /// Removes the expiry. Returns whether there was one.
    pub async fn persist(&self) -> Result<bool, RequestError> {
        Ok(self.change(Change::Persist).await?.done)
    }

    /// How long the key still exists; none if it has no expiry or does not exist.
    pub async fn lifetime(&self) -> Result<Option<Duration>, RequestError> {
        let key = self.key.clone();
        let Reply::Held(held) = self.ask(Request::Describe { key }).await? else {
            return Ok(None);
        };
        let left = |at_ms: u64| at_ms.saturating_sub(self.node.wall_ms());
        Ok(held
            .and_then(|held| held.ends_at_ms)
            .map(left)
            .map(Duration::from_millis))
    }

    /// All concurrent values of the key. [`replace`](Self::replace) merges them into one.
    pub async fn siblings(&self) -> Result<Siblings, RequestError> {
        let key = self.key.clone();
        let Reply::Object(object) = self.ask(Request::Inspect { key }).await? else {
            return Err(RequestError::WrongType);
        };
        let values = object.versions.values_at(self.node.wall_ms());
        if values.is_empty() {
            // Fails if the key holds a set or a hash, which `replace` would delete unseen.
            self.get().await?;
        }
        Ok(Siblings {
            values: values.into_iter().map(|version| version.value).collect(),
            context: Arc::new(object.context),
        })
    }

    /// Replaces exactly the values in `read`. Values that others have written since stay as
    /// siblings.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netdb::start(netdb::Config::local()).await?;
    /// let cart = node.key("cart");
    /// cart.put("apple").await?;
    /// let mine = cart.siblings().await?;
    /// cart.put("pear").await?;
    /// cart.replace(&mine, "apple and plum").await?;
    /// assert_eq!(cart.siblings().await?.values.len(), 2);
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn replace(
        &self,
        read: &Siblings,
        value: impl AsRef<[u8]>,
    ) -> Result<(), RequestError> {
        let value = copied(value);
        self.write(value, Some(Arc::clone(&read.context))).await
    }

    async fn write(
        &self,
        value: Bytes,
        context: Option<Arc<VersionVector>>,
    ) -> Result<(), RequestError> {
        let key = self.key.clone();
        let put = Request::Put {
            key,
            value,
            context,
        };
        self.ask(put).await.map(|_| ())
    }

    async fn ask(&self, request: Request) -> Result<Reply, RequestError> {
        self.node.reply_to(self.consistency, request).await
    }

    async fn change(&self, change: Change) -> Result<Changed, RequestError> {
        let key = self.key.clone();
        match self.ask(Request::Update { key, change }).await? {
            Reply::Changed(changed) => Ok(changed),
            other => Err(failure(other)),
        }
    }

    fn deadline(&self, lifetime: Duration) -> Deadline {
        let ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
        Deadline::after(ms, self.node.wall_ms())
    }
}

fn set(value: impl AsRef<[u8]>, ends: SetExpiry, only_if: OnlyIf, is_swap: bool) -> Change {
    Change::Set {
        value: copied(value),
        ends,
        only_if,
        is_swap,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    /// Otherwise a program would take the set for a missing value, and delete it with `replace`.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_set_has_no_siblings() {
        let node = crate::start(Config::local()).await.unwrap();
        assert!(node.set("online").insert("ada").await.unwrap());
        let refused = node.key("online").siblings().await;
        assert_eq!(refused, Err(RequestError::WrongType));
        let missing = node.key("missing").siblings().await.unwrap();
        assert!(missing.values.is_empty());
        node.shutdown().await;
    }
}
