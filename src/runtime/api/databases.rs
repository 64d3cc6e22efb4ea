//! The numbered databases: their order, which all members share, and their sizes.

use std::collections::BTreeMap;

use netdb_core::object::{DatabaseOrder, Namespace};
use netdb_node::database_order_key;
use netdb_node::request::{
    Consistency, ConsistencyLevel, Durability, Reply, Request, RequestError,
};

use super::system::SystemData;
use super::views::Submitted;
use crate::handle::{Handle, failure};

impl Handle {
    /// Which namespace each database has.
    pub fn database_order(&self) -> DatabaseOrder {
        self.database_order_in_batch(|| ())
    }

    /// The same for a caller with a request batch, which is seldom asked to `release` it.
    pub fn database_order_in_batch(&self, release: impl FnOnce()) -> DatabaseOrder {
        self.core().data.copies().database_order(release)
    }

    /// The namespace of the Rust API: that of database 0.
    pub(super) fn first_namespace(&self) -> Namespace {
        self.database_order().namespace(0)
    }

    /// Runs a request of the Rust API.
    pub fn submit_to_first(&self, consistency: Consistency, mut request: Request) -> Submitted {
        request.enter(self.first_namespace());
        self.submit_at(consistency, request)
    }

    /// For each database with keys on this node: how many, and how many expiry times.
    pub fn database_sizes(&self) -> BTreeMap<u8, (u64, u64)> {
        let order = self.database_order();
        let sizes = self.core().data.copies().namespace_sizes().into_iter();
        sizes
            .map(|(namespace, size)| (order.database(namespace), (size.keys, size.ending)))
            .collect()
    }

    /// Asks another member for the order, if this node lacks the cluster's own data.
    pub async fn learn_database_order(&self) -> Result<(), RequestError> {
        if self.system_data() == SystemData::Elsewhere {
            let heard = self.stored_database_order(ConsistencyLevel::One).await?;
            self.core().data.copies().read_database_order(heard);
        }
        Ok(())
    }

    /// The order as `read` many members know it; none if there has been no swap.
    pub async fn stored_database_order(
        &self,
        read: ConsistencyLevel,
    ) -> Result<Option<DatabaseOrder>, RequestError> {
        let level = Consistency {
            read,
            ..self.consistency()
        };
        let key = database_order_key();
        match self.submit_at(level, Request::Get { key }).wait().await {
            Reply::Value(text) => Ok(text.and_then(|text| DatabaseOrder::parse(&text))),
            other => Err(failure(other)),
        }
    }

    /// Changes the order that a majority knows. All members that can be reached have the new one
    /// on their disks then. Of changes at the same time, the last one holds.
    pub async fn reorder_databases(
        &self,
        change: impl FnOnce(DatabaseOrder) -> DatabaseOrder,
    ) -> Result<(), RequestError> {
        let level = Consistency {
            read: ConsistencyLevel::Quorum,
            write: ConsistencyLevel::All,
            durability: Durability::Always,
        };
        let key = database_order_key();
        let inspect = Request::Inspect { key: key.clone() };
        let read = match self.submit_at(level, inspect).wait().await {
            Reply::Object(object) => object,
            other => return Err(failure(other)),
        };
        let before = read.versions.value_at(self.wall_ms());
        let before = before.and_then(|version| DatabaseOrder::parse(&version.value));
        let put = Request::Put {
            key,
            value: change(before.unwrap_or_default()).to_string().into(),
            context: Some(read.context.into()),
        };
        match self.submit_at(level, put).wait().await {
            Reply::Stored(_) => self.learn_database_order().await,
            other => Err(failure(other)),
        }
    }
}
