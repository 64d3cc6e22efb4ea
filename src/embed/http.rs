//! The HTTP port of a node: `/metrics`, `/healthz`, `/readyz` and the web UI.

use super::config::Config;
use super::convert::Convert;
use super::{Handle, StartError};

/// The HTTP port of a node. Dropping it closes the port.
#[derive(Debug)]
pub struct Monitor(netdb_http::Monitor);

impl Monitor {
    /// Opens the port of [`Config::http`], unless it is off, and answers there. Call it before the
    /// node starts, then [`watch`](Self::watch) and [`ready`](Self::ready).
    ///
    /// # Errors
    /// The configured address is taken or cannot be used.
    pub async fn start(config: &Config) -> Result<Self, StartError> {
        let started = netdb_http::Monitor::start(&config.clone().convert()).await;
        started.map(Self).map_err(Convert::convert)
    }

    /// Reports about this node from now on.
    pub fn watch(&self, node: &Handle) {
        self.0.watch(&node.0);
    }

    /// Lets `/readyz` succeed from now on, while the node's present state allows it.
    pub fn ready(&self) {
        self.0.ready();
    }
}
