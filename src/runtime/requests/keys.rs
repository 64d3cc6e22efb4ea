//! The numbered databases, and requests over all keys of one: each partition is asked, here or on an
//! owner, and the answers are merged. All members share the order of the databases.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Buf, Bytes};
use netdb_core::object::{DatabaseOrder, Namespace, user_key};
use netdb_core::placement::PartitionId;
use netdb_node::database_order_key;
use netdb_node::request::{
    Consistency, ConsistencyLevel, Durability, NamespaceRequest, Reply, Request, RequestError,
};

use super::system::SystemData;
use super::{Requests, Submitted, failure};
use crate::system::pace::Pace;
use crate::views::ScanPage;

/// Fewest names per request to a partition. Fewer would cost more round trips than they save.
const NAMES_MIN: usize = 16;

/// Most partitions that a scan asks at once, where many have few keys.
const ASKED_AT_ONCE: usize = 64;

/// Some keys of a partition, and the hash at which the next keys begin.
type Found = (Vec<Bytes>, Option<u64>);

impl Requests<'_> {
    /// The first request to [empty](Request::Empty) each partition, or one namespace in it.
    pub fn emptying(self, namespace: Option<Namespace>) -> Vec<Request> {
        let begin = |partition| match namespace {
            Some(namespace) => NamespaceRequest::Empty { after: None }.at(partition, namespace),
            None => Request::Empty {
                partition,
                after: None,
            },
        };
        self.keyspace().all().map(begin).collect()
    }

    /// Fails if some partition has too few reachable owners for a read at this level.
    pub fn check_all_readable(self, level: ConsistencyLevel) -> Result<(), RequestError> {
        if level != ConsistencyLevel::StrictQuorum {
            return Ok(());
        }
        let view = self.path.node.view();
        let refusal = self
            .keyspace()
            .all()
            .find_map(|id| view.group(id).refused(level));
        refusal.map_or(Ok(()), Err)
    }

    /// About `count` keys of a namespace from `cursor` on.
    pub async fn scan(
        self,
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

    /// The next `count` keys of a namespace after `after` that begin with `prefix`, in order.
    pub async fn list(
        self,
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
        let asked = Vec::from_iter(keyspace.all().map(|id| (id, names(id, after.clone()))));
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

    /// Number of keys of a namespace that have a value.
    pub async fn key_count(self, namespace: Namespace) -> Result<u64, RequestError> {
        // A count takes milliseconds in a partition with many expired keys.
        let (mut asked, mut pace) = (Vec::new(), Pace::begin());
        for partition in self.keyspace().all() {
            pace.step().await;
            asked.push(self.ask(NamespaceRequest::Count.at(partition, namespace)));
        }
        let mut keys = 0_u64;
        for asked in asked {
            keys = match asked.wait().await {
                Reply::Count(count) => keys.saturating_add(count),
                other => return Err(failure(other)),
            };
        }
        Ok(keys)
    }

    fn ask(self, request: Request) -> Submitted {
        let one = Consistency {
            read: ConsistencyLevel::One,
            ..self.path.settings.consistency()
        };
        self.submit_at(one, request)
    }

    /// Which namespace each database has.
    pub fn database_order(self) -> DatabaseOrder {
        self.database_order_in_batch(|| ())
    }

    /// The order of databases, for a caller that holds a request batch. In rare cases this calls
    /// `release`, which must release the batch.
    pub fn database_order_in_batch(self, release: impl FnOnce()) -> DatabaseOrder {
        self.path.node.copies().database_order(release)
    }

    /// The namespace of the Rust API: that of database 0.
    pub fn first_namespace(self) -> Namespace {
        self.database_order().namespace(0)
    }

    /// Runs a request of the Rust API.
    pub fn submit_to_first(self, consistency: Consistency, mut request: Request) -> Submitted {
        request.enter(self.first_namespace());
        self.submit_at(consistency, request)
    }

    /// For each database with keys on this node: how many, and how many expiry times.
    pub fn database_sizes(self) -> BTreeMap<u8, (u64, u64)> {
        let order = self.database_order();
        let sizes = self.path.node.copies().namespace_sizes().into_iter();
        sizes
            .map(|(namespace, size)| (order.database(namespace), (size.keys, size.ending)))
            .collect()
    }

    /// Asks another member for the order of databases, if this node has no copy of the system
    /// partition.
    pub async fn learn_database_order(self) -> Result<(), RequestError> {
        if self.system_data() == SystemData::Elsewhere {
            let heard = self.stored_database_order(ConsistencyLevel::One).await?;
            self.path.node.copies().read_database_order(heard);
        }
        Ok(())
    }

    /// The stored order of databases, read at the level `read`; none if there has been no swap.
    pub async fn stored_database_order(
        self,
        read: ConsistencyLevel,
    ) -> Result<Option<DatabaseOrder>, RequestError> {
        let level = Consistency {
            read,
            ..self.path.settings.consistency()
        };
        let key = database_order_key();
        match self.submit_at(level, Request::Get { key }).wait().await {
            Reply::Value(text) => Ok(text.and_then(|text| DatabaseOrder::parse(&text))),
            other => Err(failure(other)),
        }
    }

    /// Reads the order of databases from a majority, changes it, and stores it on
    /// disk. Of concurrent changes, the last one wins.
    pub async fn reorder_databases(
        self,
        change: impl FnOnce(DatabaseOrder) -> DatabaseOrder,
    ) -> Result<(), RequestError> {
        let level = Consistency {
            read: ConsistencyLevel::Quorum,
            ..Consistency::default()
        };
        let key = database_order_key();
        let inspect = Request::Inspect { key: key.clone() };
        let read = match self.submit_at(level, inspect).wait().await {
            Reply::Object(object) => object,
            other => return Err(failure(other)),
        };
        let before = read
            .versions
            .value_at(self.wall_ms())
            .and_then(|version| DatabaseOrder::parse(&version.value));
        let put = Request::Put {
            key,
            value: change(before.unwrap_or_default()).to_string().into(),
            context: Some(read.context.into()),
        };
        self.write_system(Durability::Always, put).await?;
        self.learn_database_order().await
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
