//! The node in a Rust program: [`start`], and what programs do with keys.

mod collections;
mod handle;
mod key;
mod many;
mod subscription;

pub use collections::{Hash, Set};
pub use handle::Handle;
pub use key::{Key, Siblings};
pub use subscription::{Message, Subscription};

use crate::Config;
use crate::node::request::{Reply, Request, RequestError};
use crate::replication::Consistency;
use netdb_runtime::StartError;
use netdb_server::ServerLimits;
use tokio::net::TcpListener;

/// Starts a node in this program, and waits until it is ready: it has joined the cluster of its
/// seeds and has its data, or it is alone. The node serves Redis clients on its client port, unless
/// [`Config::client`] is off.
///
/// Must be called on a multi-threaded tokio runtime. Call [`Handle::shutdown`] before the program
/// ends.
///
/// # Errors
/// [`StartError`]: the configuration is invalid, a port or the data directory is in use, the disk
/// fails, or the cluster refuses the node.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use netdb::Config;
///
/// let node = netdb::start(Config::local()).await?;
/// node.put("greeting", "hello").await?;
/// assert_eq!(node.get("greeting").await?.unwrap(), "hello");
/// node.shutdown().await;
/// # Ok(())
/// # }
/// ```
pub async fn start(config: Config) -> Result<Handle, StartError> {
    netdb_commands::start(config).await.map(Handle)
}

/// Starts a node without a server, and does not wait until it is ready.
///
/// # Errors
/// As [`start`].
pub async fn launch(config: Config) -> Result<Handle, StartError> {
    netdb_runtime::start(config).await.map(Handle)
}

/// Serves Redis clients on `listener` until the node stops.
pub async fn serve(listener: TcpListener, node: Handle, limits: ServerLimits) {
    serve_all(Some(listener), node, limits).await;
}

/// Serves Redis clients on `listener`, if there is one, and on the node's port with TLS.
pub async fn serve_all(listener: Option<TcpListener>, node: Handle, limits: ServerLimits) {
    netdb_commands::serve_all(listener, node.0, limits).await;
}

impl Handle {
    /// Runs a request and waits for its reply; a failure becomes an error.
    async fn reply_to(
        &self,
        consistency: Consistency,
        request: Request,
    ) -> Result<Reply, RequestError> {
        match self.submit_to_first(consistency, request).wait().await {
            Reply::Failed(error) => Err(error),
            reply => Ok(reply),
        }
    }
}
