//! Whether clients should use this node now, for load balancers and orchestrators.

use std::net::SocketAddr;

use netdb_core::clock::NodeId;
use netdb_core::placement::Phase;
use thiserror::Error;

use crate::Handle;

/// Why clients should use another node for now. The texts have no names and no addresses: anyone may
/// read them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NotReady {
    /// The node stops.
    #[error("this node is stopping")]
    Stopping,
    /// Members refuse the node.
    #[error("the cluster refuses this node; its log says why")]
    Refused,
    /// The node hands off its data and leaves for good.
    #[error("this node is leaving the cluster")]
    Leaving,
    /// The node does not own its partitions yet.
    #[error("this node is joining the cluster")]
    Joining,
    /// The node is new, and has not met its cluster.
    #[error("no seed of this new node has answered yet")]
    Alone,
    /// The node's disk has failed.
    #[error("the disk of this node has failed; netdb status says what to do")]
    DiskFailed,
    /// The node is too far behind the region that decides.
    #[error("this node is further behind the region that decides than --max-lag allows")]
    Lagging,
}

#[doc(hidden)]
impl Handle {
    /// The member that clients should use: the primary if this node reaches it.
    pub fn best_member(&self) -> NodeId {
        self.core().data.coordinator().best_member()
    }

    /// Whether a field of a hash on this node has an expiry time.
    pub fn has_expiring_fields(&self) -> bool {
        self.core()
            .near_disk(|| self.core().data.copies().has_expiring_fields())
    }

    /// Whether clients should use this node now. [`ready`](Self::ready) waits for more: that a node
    /// that has just started has caught up.
    ///
    /// # Errors
    /// The reason why they should not.
    pub fn readiness(&self) -> Result<(), NotReady> {
        let core = self.core();
        let members = core.roster();
        let is_in_place = core.data.cluster().is_in_place();
        // One seed may have refused a node that joined by another.
        let has_failed_to_join =
            || members.refused.is_some() || core.data.cluster().join_error().is_some();
        let reason = match core.data.cluster().phase() {
            _ if core.stopping.is_cancelled() => NotReady::Stopping,
            Some(Phase::Leaving) => NotReady::Leaving,
            _ if members.name_conflict.is_some() => NotReady::Refused,
            _ if !is_in_place && has_failed_to_join() => NotReady::Refused,
            _ if !is_in_place || self.settings().is_importing() => NotReady::Joining,
            _ if core.awaits_seeds() => NotReady::Alone,
            _ if core.store.disk.has_failed() => NotReady::DiskFailed,
            _ if core.is_lagging() => NotReady::Lagging,
            _ => return Ok(()),
        };
        Err(reason)
    }

    /// Notes the address at which this node is monitored over HTTP, for [`status`](Self::status).
    /// The first one counts.
    pub fn monitored_at(&self, addr: SocketAddr) {
        let _ = self.core().http_addr.set(addr);
    }
}
