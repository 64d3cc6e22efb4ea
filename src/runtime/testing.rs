//! For tests of the runtime and the server.

use bytes::Bytes;
use netdb_node::request::{Reply, Request, RequestError};

use crate::handle::Handle;
use crate::requests::failure;

/// One key, read and written without a client.
impl Handle {
    /// Number of keys of database 0.
    pub async fn key_count(&self) -> Result<u64, RequestError> {
        self.requests()
            .key_count(self.requests().first_namespace())
            .await
    }

    /// The value of a key.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>, RequestError> {
        match self.by_hand(Request::Get { key: key.into() }).await {
            Reply::Value(value) => Ok(value),
            other => Err(failure(other)),
        }
    }

    /// Sets a key.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), RequestError> {
        let (key, value, context) = (key.into(), value.into(), None);
        match self
            .by_hand(Request::Put {
                key,
                value,
                context,
            })
            .await
        {
            Reply::Failed(error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<bool, RequestError> {
        let (key, context) = (key.into(), None);
        match self.by_hand(Request::Delete { key, context }).await {
            Reply::Deleted(dot) => Ok(dot.is_some()),
            other => Err(failure(other)),
        }
    }

    async fn by_hand(&self, request: Request) -> Reply {
        self.requests()
            .submit_to_first(self.settings().consistency(), request)
            .wait()
            .await
    }
}
