//! The handle that programs hold: the documented methods around the runtime's handle.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use tokio::net::TcpListener;

use super::convert::Convert;
use super::{Config, Consistency, MemberView, RequestError, ScanPage, StartError, Status};

/// A running node. Clones are handles to the same node.
///
/// Dropping handles, even the last one, does not stop the node: its tasks run as long as their
/// tokio runtime does. Call [`shutdown`](Self::shutdown). The data directory is released when the
/// node has shut down *and* the last handle is dropped.
#[derive(Clone)]
pub struct Handle(pub(super) netdb_runtime::Handle, pub(super) Arc<Config>);

impl Handle {
    /// The keys of the Rust API are those of database 0.
    fn namespace(&self) -> netdb_core::object::Namespace {
        self.0.requests().first_namespace()
    }

    /// About `count` keys from `cursor` on. Start with 0 and continue with the page's cursor until
    /// that is 0. A key that exists during the whole scan is returned at least once.
    ///
    /// # Errors
    /// See [`RequestError`]: keys cannot be read, or no owner of a partition can be reached.
    pub async fn scan(&self, cursor: u64, count: usize) -> Result<ScanPage, RequestError> {
        self.0
            .requests()
            .scan(self.namespace(), cursor, count)
            .await
            .convert()
    }

    /// The next `count` keys after `after` that begin with `prefix`, in ascending order; fewer at
    /// the end. The cost depends on the keys with that prefix, not on all keys.
    ///
    /// # Errors
    /// See [`scan`](Self::scan).
    pub async fn list(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, RequestError> {
        self.0
            .requests()
            .list(self.namespace(), prefix, after, count)
            .await
            .convert()
    }

    /// Number of keys that have a value. After many keys have expired at once, some of them may
    /// still be counted.
    ///
    /// # Errors
    /// See [`scan`](Self::scan).
    pub async fn key_count(&self) -> Result<u64, RequestError> {
        self.0
            .requests()
            .key_count(self.namespace())
            .await
            .convert()
    }

    /// Publishes to every subscriber in the cluster. Returns how many subscribers this node has.
    /// Never waits: a member whose link is down or overloaded does not get the message, and nobody
    /// stores it.
    ///
    /// Messages that one caller publishes one after the other arrive in that order.
    pub fn publish(&self, channel: &Bytes, payload: &Bytes) -> usize {
        self.0.publish(channel, payload)
    }

    /// The consistency levels of requests that do not choose their own.
    pub fn consistency(&self) -> Consistency {
        self.0.settings().consistency().convert()
    }

    /// The node's time in milliseconds since the Unix epoch. Members agree on it, and values expire
    /// by it.
    pub fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    /// Every member, ordered by name.
    pub fn members(&self) -> Vec<MemberView> {
        self.0.operator().members().convert()
    }

    /// The node's report about itself.
    pub fn status(&self) -> Status {
        self.0.operator().status().convert()
    }

    /// Waits until the node is useful to clients: it has joined another member, owns its partitions
    /// and has once had everything that some member had; or its seeds stay silent and it is alone.
    /// If it does not catch up within half a minute, it is ready anyway.
    ///
    /// # Errors
    /// [`StartError::NameTaken`] if another live node has this node's name; other errors if the
    /// cluster refuses the node. It does not join then; shut it down.
    pub async fn ready(&self) -> Result<(), StartError> {
        self.0.lifecycle().ready().await.convert()
    }

    /// The listener of the client port, for the server that takes it first. `None` if the port is
    /// off or the listener was taken already.
    ///
    /// [`netdb::start`](crate::start) serves the port already; it stops when this method is called.
    pub fn client_listener(&self) -> Option<TcpListener> {
        self.0.ports().take()
    }

    /// Reads the certificates again, if there are any. They are also read when their files change.
    pub fn reload_certificates(&self) {
        self.0.ports().reload_certificates();
    }

    /// Tells the members that this node stops, and stops it. Returns when that is done. Takes about
    /// a second at most, unless a disk is slow. Further calls wait for the same end.
    pub async fn shutdown(&self) {
        self.0.lifecycle().shutdown().await;
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
