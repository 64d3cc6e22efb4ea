//! The node in a Rust program: [`start`], and what programs do with keys.
//!
//! This module owns every documented type, and converts to and from the inner crates ([`convert`]).
//! So an inner type can change without breaking a program.
//!
//! Invariants: no type here gains or loses a variant or a field, and none that has been released
//! becomes `#[non_exhaustive]`; either would break exhaustive matches and full literals. New types
//! are `#[non_exhaustive]` from the start. `tests/api.rs` checks the API against a listing.

pub mod client;
mod collections;
pub mod config;
mod consistency;
mod convert;
pub mod first_release;
mod former_deref;
mod handle;
pub mod http;
mod key;
mod many;
mod request_error;
pub mod resp;
mod start_error;
mod subscription;
mod views;

use std::sync::Arc;

use bytes::Bytes;
use netdb_node::request::{Reply, Request};

pub use collections::{Hash, Set};
use config::Config;
pub use consistency::{Consistency, ConsistencyLevel, Durability};
use convert::Convert;
pub use handle::Handle;
pub use key::{Key, Siblings};
pub use request_error::RequestError;
pub use start_error::{StartError, StartWithError};
pub use subscription::{Message, Subscription};
pub use views::{ClockView, DiskView, MemberView, ScanPage, Status};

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
    Handle::start(config.convert()).await
}

/// As [`start`], with further settings by name. This is the way to settings for which [`Config`]
/// has no field.
///
/// The names are the keys of the configuration file, as [`config::KNOBS`] lists them, and values
/// are written as for a flag. A switch takes `true` or `false`, and a list is separated by commas.
/// Each value replaces what `config` or an earlier pair has for that setting.
///
/// # Errors
/// [`StartWithError::Setting`] for an unknown name, for a value that is not valid, and for a setting
/// that only the `netdb` program has, such as `log` or `password_file`. Otherwise as [`start`].
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let settings = [("name", "cache-1"), ("maxmemory", "100MB")];
/// let node = netdb::start_with(netdb::Config::local(), settings).await?;
/// assert_eq!(node.status().name, "cache-1");
/// # node.shutdown().await;
/// # Ok(())
/// # }
/// ```
pub async fn start_with(
    config: Config,
    settings: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
) -> Result<Handle, StartWithError> {
    let mut config = config.convert();
    for (name, value) in settings {
        let name = name.as_ref().to_owned();
        let set = netdb_config::Settings::change(&mut config, &name, value.as_ref());
        set.map_err(|problem| StartWithError::Setting { name, problem })?;
    }
    Handle::start(config).await.map_err(StartWithError::Start)
}

impl Handle {
    async fn start(config: netdb_config::Config) -> Result<Self, StartError> {
        let node = netdb_commands::start(config.clone()).await;
        Ok(Self(
            node.map_err(Convert::convert)?,
            Arc::new(config.convert()),
        ))
    }

    /// Runs a request and waits for its reply; a failure becomes an error.
    async fn reply_to(
        &self,
        consistency: Consistency,
        request: Request,
    ) -> Result<Reply, RequestError> {
        let (requests, level) = (self.0.requests(), consistency.convert());
        requests.await_current_system(None, level).await;
        match requests.submit_to_first(level, request).wait().await {
            Reply::Failed(error) => Err(error.convert()),
            reply => Ok(reply),
        }
    }
}

/// The error of a reply that does not fit its request.
fn failure(reply: Reply) -> RequestError {
    netdb_runtime::failure(reply).convert()
}

fn copied(borrowed: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(borrowed.as_ref())
}
