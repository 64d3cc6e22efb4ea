//! Requests over all keys of the cluster: each partition is asked, here or on an owner, and the
//! answers are merged.

use std::collections::{BTreeSet, VecDeque};

use bytes::{Buf, Bytes};
use netdb_core::object::{Namespace, user_key};
use netdb_core::placement::PartitionId;
use netdb_node::request::{
    Consistency, ConsistencyLevel, NamespaceRequest, Reply, Request, RequestError,
};

use super::views::{ScanPage, Submitted};
use crate::handle::{Handle, failure};

/// Fewest names per request to a partition. Fewer would cost more round trips than they save.
const NAMES_MIN: usize = 16;

/// Most partitions that a scan asks at once, where many have few keys.
const ASKED_AT_ONCE: usize = 64;

/// Some keys of a partition, and the hash at which the next keys begin.
type Found = (Vec<Bytes>, Option<u64>);

impl Handle {
    /// The first request to [empty](Request::Empty) each partition.
    pub fn emptying(&self) -> Vec<Request> {
        let begin = |partition| Request::Empty {
            partition,
            after: None,
        };
        self.keyspace().all().map(begin).collect()
    }

    /// The same for one namespace.
    pub fn emptying_in(&self, namespace: Namespace) -> Vec<Request> {
        let begin = |partition| NamespaceRequest::Empty { after: None }.at(partition, namespace);
        self.keyspace().all().map(begin).collect()
    }

    /// About `count` keys of database 0 from `cursor` on.
    pub async fn scan(&self, cursor: u64, count: usize) -> Result<ScanPage, RequestError> {
        self.scan_in(self.first_namespace(), cursor, count).await
    }

    /// The same in any namespace.
    pub async fn scan_in(
        &self,
        namespace: Namespace,
        cursor: u64,
        count: usize,
    ) -> Result<ScanPage, RequestError> {
        // The cursor is the hash of the next key. It is never 0 here: a key with a smaller hash or
        // a whole partition came before it.
        let count = count.max(1);
        let keyspace = self.keyspace();
        // The hash at which the scan continues in a partition.
        let begin = |id| keyspace.first_hash(PartitionId(id)).max(cursor);
        let mut asked = VecDeque::new();
        let mut keys = Vec::new();
        let mut at_once = 1;
        for id in keyspace.partition_at(cursor).0..keyspace.partitions {
            if keys.len() >= count {
                let cursor = begin(id);
                return Ok(ScanPage { cursor, keys });
            }
            if asked.is_empty() {
                let count = count - keys.len();
                for id in (id..keyspace.partitions).take(at_once) {
                    let from = begin(id);
                    let scan = NamespaceRequest::Scan { from, count };
                    asked.push_back(self.ask(scan.at(PartitionId(id), namespace)));
                }
                at_once = (at_once * 2).min(ASKED_AT_ONCE);
            }
            if let Some(asked) = asked.pop_front() {
                let (found, next) = found(asked).await?;
                keys.extend(found);
                if let Some(cursor) = next {
                    return Ok(ScanPage { cursor, keys });
                }
            }
        }
        Ok(ScanPage { cursor: 0, keys })
    }

    /// The next `count` keys of database 0 after `after` that begin with `prefix`, in order.
    pub async fn list(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, RequestError> {
        self.list_in(self.first_namespace(), prefix, after, count)
            .await
    }

    /// The same in any namespace.
    pub async fn list_in(
        &self,
        namespace: Namespace,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, RequestError> {
        let keyspace = self.keyspace();
        let even = count / usize::from(keyspace.partitions).max(1);
        let at_once = (even * 2).max(NAMES_MIN);
        let prefix = namespace.stored_key(Bytes::copy_from_slice(prefix));
        let names = |partition, after: Option<Bytes>| {
            self.ask(Request::Names {
                partition,
                prefix: prefix.clone(),
                after: after.map(|key| namespace.stored_key(key)),
                count: at_once,
            })
        };
        let after = after.map(Bytes::copy_from_slice);
        let all = keyspace.all();
        let asked: Vec<_> = all.map(|id| (id, names(id, after.clone()))).collect();
        let (mut sources, mut heads) = (Vec::new(), BTreeSet::new());
        for (id, asked) in asked {
            let (found, next) = found(asked).await?;
            let mut ahead = VecDeque::from(found);
            heads.extend(ahead.pop_front().map(|key| (key, sources.len())));
            sources.push((id, ahead, next.is_some()));
        }
        let mut keys = Vec::new();
        while keys.len() < count
            && let Some((key, at)) = heads.pop_first()
        {
            if let Some((id, ahead, has_more)) = sources.get_mut(at) {
                if ahead.is_empty() && *has_more {
                    let (found, next) = found(names(*id, Some(key.clone()))).await?;
                    *ahead = VecDeque::from(found);
                    *has_more = next.is_some();
                }
                heads.extend(ahead.pop_front().map(|key| (key, at)));
            }
            keys.push(key);
        }
        Ok(keys)
    }

    /// Number of keys of database 0 that have a value.
    pub async fn key_count(&self) -> Result<u64, RequestError> {
        self.key_count_in(self.first_namespace()).await
    }

    /// The same in any namespace.
    pub async fn key_count_in(&self, namespace: Namespace) -> Result<u64, RequestError> {
        let all = self.keyspace().all();
        let asked: Vec<Submitted> = all
            .map(|partition| self.ask(NamespaceRequest::Count.at(partition, namespace)))
            .collect();
        let mut keys = 0_u64;
        for asked in asked {
            keys = match asked.wait().await {
                Reply::Count(count) => keys.saturating_add(count),
                other => return Err(failure(other)),
            };
        }
        Ok(keys)
    }

    fn ask(&self, request: Request) -> Submitted {
        let one = Consistency {
            read: ConsistencyLevel::One,
            ..self.consistency()
        };
        self.submit_at(one, request)
    }
}

/// The keys of a reply, as their clients name them.
async fn found(asked: Submitted) -> Result<Found, RequestError> {
    match asked.wait().await {
        Reply::Keys { keys, next } => {
            let named = |mut key: Bytes| {
                key.advance(key.len() - user_key(&key).len());
                key
            };
            Ok((keys.into_iter().map(named).collect(), next))
        }
        other => Err(failure(other)),
    }
}
