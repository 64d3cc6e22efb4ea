//! Sets and hashes.

use bytes::Bytes;
use netdb_commands::divided_pairs;
use netdb_core::object::{CollectionKind, Decimal};
use netdb_node::request::{
    CollectionRead, CollectionResult, CollectionWrite, PutMode, Reply, Request,
};
use rand::RngExt;

use super::{Consistency, Handle, RequestError, copied, failure};

/// Elements per page when all are read: a node returns them in less than a millisecond.
const PAGE_ELEMENTS: usize = 256;

/// A set of members under one key. See [`Handle::set`].
#[derive(Clone, Debug)]
pub struct Set<'a>(CollectionHandle<'a>);

/// Fields with values under one key. See [`Handle::hash`].
#[derive(Clone, Debug)]
pub struct Hash<'a>(CollectionHandle<'a>);

#[derive(Clone, Debug)]
struct CollectionHandle<'a> {
    node: &'a Handle,
    key: Bytes,
    kind: CollectionKind,
    consistency: Consistency,
}

impl Handle {
    /// The set under a key. Members that several nodes add at the same time all stay.
    ///
    /// # Examples
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netdb::start(netdb::Config::local()).await?;
    /// let online = node.set("online");
    /// online.insert("ada").await?;
    /// online.extend(["bob", "eve"]).await?;
    /// assert!(online.contains("bob").await?);
    /// assert!(online.remove("eve").await?);
    /// assert_eq!(online.len().await?, 2);
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn set(&self, key: impl AsRef<[u8]>) -> Set<'_> {
        Set(CollectionHandle::of(self, key, CollectionKind::Set))
    }

    /// The hash under a key. Nodes can write different fields at the same time.
    ///
    /// # Examples
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netdb::start(netdb::Config::local()).await?;
    /// let user = node.hash("user:7");
    /// user.insert("name", "Ada").await?;
    /// assert_eq!(user.add("logins", 1).await?, 1);
    /// assert_eq!(user.get("name").await?.unwrap(), "Ada");
    /// assert_eq!(user.entries().await?.len(), 2);
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn hash(&self, key: impl AsRef<[u8]>) -> Hash<'_> {
        Hash(CollectionHandle::of(self, key, CollectionKind::Hash))
    }
}

impl Set<'_> {
    /// Adds a member. Returns whether it is new.
    ///
    /// # Errors
    /// See [`RequestError`]; this holds for all methods here.
    pub async fn insert(&self, member: impl AsRef<[u8]>) -> Result<bool, RequestError> {
        Ok(self.extend([member]).await? > 0)
    }

    /// Adds members, and returns how many are new. More than 512 are added in several steps.
    pub async fn extend<M: AsRef<[u8]>>(
        &self,
        members: impl IntoIterator<Item = M>,
    ) -> Result<u64, RequestError> {
        let members = members
            .into_iter()
            .map(|member| (copied(member), Bytes::new()));
        self.0.put(members).await
    }

    /// Removes a member. Returns whether it was there.
    pub async fn remove(&self, member: impl AsRef<[u8]>) -> Result<bool, RequestError> {
        self.0.remove(member).await
    }

    /// Whether the set has the member.
    pub async fn contains(&self, member: impl AsRef<[u8]>) -> Result<bool, RequestError> {
        Ok(self.0.value(member).await?.is_some())
    }

    /// Number of members.
    pub async fn len(&self) -> Result<u64, RequestError> {
        self.0.len().await
    }

    /// Whether the set has no members.
    pub async fn is_empty(&self) -> Result<bool, RequestError> {
        Ok(self.len().await? == 0)
    }

    /// All members, in no order. A large set is read in pages, which is no snapshot.
    pub async fn members(&self) -> Result<Vec<Bytes>, RequestError> {
        let members = self.0.all().await?.into_iter();
        Ok(members.map(|(member, _)| member).collect())
    }

    /// Removes a random member and returns it. Only one of several callers gets it.
    pub async fn pop(&self) -> Result<Option<Bytes>, RequestError> {
        let (seed, count) = (rand::rng().random(), 1);
        Ok(self
            .0
            .write(CollectionWrite::Pop { seed, count })
            .await?
            .taken
            .pop())
    }
}

impl Hash<'_> {
    /// Sets a field. Returns whether it is new.
    ///
    /// # Errors
    /// See [`RequestError`]; this holds for all methods here.
    pub async fn insert(
        &self,
        field: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, RequestError> {
        Ok(self.extend([(field, value)]).await? > 0)
    }

    /// Sets fields, and returns how many are new. More than 512 are set in several steps.
    pub async fn extend<F: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        fields: impl IntoIterator<Item = (F, V)>,
    ) -> Result<u64, RequestError> {
        let fields = fields
            .into_iter()
            .map(|(field, value)| (copied(field), copied(value)));
        self.0.put(fields).await
    }

    /// The value of a field, if the hash has it.
    pub async fn get(&self, field: impl AsRef<[u8]>) -> Result<Option<Bytes>, RequestError> {
        self.0.value(field).await
    }

    /// Removes a field. Returns whether it was there.
    pub async fn remove(&self, field: impl AsRef<[u8]>) -> Result<bool, RequestError> {
        self.0.remove(field).await
    }

    /// Adds to the value of a field, which must be an integer, and returns the sum. Every addition
    /// counts, also those that other nodes make at the same time.
    pub async fn add(&self, field: impl AsRef<[u8]>, amount: i64) -> Result<i64, RequestError> {
        let add = CollectionWrite::Add {
            element: copied(field),
            amount: Decimal::from(amount),
            whole: true,
        };
        let sum = self.0.write(add).await?.sum;
        sum.and_then(Decimal::to_i64).ok_or(RequestError::Overflow)
    }

    /// Number of fields.
    pub async fn len(&self) -> Result<u64, RequestError> {
        self.0.len().await
    }

    /// Whether the hash has no fields.
    pub async fn is_empty(&self) -> Result<bool, RequestError> {
        Ok(self.len().await? == 0)
    }

    /// All fields with their values, in no order. A large hash is read in pages, which is no
    /// snapshot.
    pub async fn entries(&self) -> Result<Vec<(Bytes, Bytes)>, RequestError> {
        self.0.all().await
    }
}

impl<'a> CollectionHandle<'a> {
    fn of(node: &'a Handle, key: impl AsRef<[u8]>, kind: CollectionKind) -> Self {
        let (key, consistency) = (copied(key), node.consistency());
        Self {
            node,
            key,
            kind,
            consistency,
        }
    }

    async fn write(&self, alter: CollectionWrite) -> Result<CollectionResult, RequestError> {
        let (key, kind) = (self.key.clone(), self.kind);
        let request = Request::Alter { key, kind, alter };
        match self.node.reply_to(self.consistency, request).await? {
            Reply::Altered(altered) => Ok(altered),
            other => Err(failure(other)),
        }
    }

    async fn read(&self, ask: CollectionRead) -> Result<Reply, RequestError> {
        let (key, kind) = (self.key.clone(), self.kind);
        self.node
            .reply_to(self.consistency, Request::Ask { key, kind, ask })
            .await
    }

    async fn put(
        &self,
        elements: impl Iterator<Item = (Bytes, Bytes)>,
    ) -> Result<u64, RequestError> {
        let (only, mut new) = (PutMode::All, 0_u64);
        for elements in divided_pairs(elements.collect()) {
            let put = self.write(CollectionWrite::Put { elements, only });
            new = new.saturating_add(put.await?.count);
        }
        Ok(new)
    }

    async fn remove(&self, element: impl AsRef<[u8]>) -> Result<bool, RequestError> {
        let elements = vec![copied(element)];
        Ok(self
            .write(CollectionWrite::Remove { elements })
            .await?
            .count
            > 0)
    }

    async fn value(&self, element: impl AsRef<[u8]>) -> Result<Option<Bytes>, RequestError> {
        let elements = vec![copied(element)];
        match self.read(CollectionRead::Values { elements }).await? {
            Reply::Values(mut values) => Ok(values.pop().flatten()),
            other => Err(failure(other)),
        }
    }

    async fn len(&self) -> Result<u64, RequestError> {
        match self.read(CollectionRead::Count).await? {
            Reply::Number(count) => Ok(count),
            other => Err(failure(other)),
        }
    }

    async fn all(&self) -> Result<Vec<(Bytes, Bytes)>, RequestError> {
        let (mut all, mut from) = (Vec::new(), Some(0));
        while let Some(begin) = from {
            let page = CollectionRead::Page {
                from: begin,
                count: PAGE_ELEMENTS,
            };
            match self.read(page).await? {
                Reply::Elements { elements, next } => {
                    all.extend(elements);
                    from = next;
                }
                other => return Err(failure(other)),
            }
        }
        Ok(all)
    }
}
