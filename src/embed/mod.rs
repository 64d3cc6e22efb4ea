//! The node in a Rust program: [`start`], and what programs do with keys.

mod collections;
mod key;
mod many;
mod subscription;

pub use collections::{Hash, Set};
pub use key::{Key, Siblings};
pub use subscription::{Message, Subscription};

use crate::Config;
use crate::node::request::{Reply, Request, RequestError};
use crate::replication::Consistency;
use crate::runtime::{self, Handle, StartError};
use crate::server::{self, ServerLimits};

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
    let limits = ServerLimits::of(&config);
    let node = runtime::start(config).await?;
    server::serve_own_port(&node, limits);
    match node.ready().await {
        Ok(()) => Ok(node),
        Err(refused) => {
            node.shutdown().await;
            Err(refused)
        }
    }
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
