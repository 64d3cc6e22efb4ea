//! A node's report about itself, and whether clients should use the node now.

use std::net::SocketAddr;

use netdb_core::clock::NodeId;
use netdb_core::placement::Phase;
use netdb_gossip::membership::{Member, State};
use netdb_store::engine::Engine;
use thiserror::Error;

use crate::core::Core;
use crate::gossip::members::{MemberSources, NOWHERE};
use crate::handle::Handle;
use crate::system::clock::whole_ms;
use crate::views::{ClockView, DiskView, Status};

pub(crate) fn status(core: &Core) -> Status {
    let roster = core.roster();
    let data = core.near_disk(|| core.data.stats());
    let (profile, engine) = (&core.profile, core.engine());
    let data_memory = engine.room().map_or(data.cached_bytes, |room| room.bytes());
    let alive = |member: &&Member| member.state == State::Alive;
    let mut counters = vec![
        ("links_up", core.links.count() as u64),
        ("dots_live", data.dots_live),
        ("dots_per_1000_keys", data.dots_per_1000_keys()),
        ("clock_holes", data.holes),
        ("clock_entries", data.clock_entries),
        ("clock_entries_settled", data.clock_entries_settled),
        ("actors_frozen", data.frozen),
        ("dot_conflicts", data.dot_conflicts),
        ("rows_residual", data.rows_residual),
        ("log_rows", data.log_rows),
        ("data_bytes", data.bytes),
        ("opening_ms", core.store.opening_ms),
        ("memory_budget", core.store.memory_budget),
        ("rows_cached_bytes", data.cached_bytes),
        ("storage_reads_failed", data.unread),
        ("partitions_owned", data.owned),
        ("quarantined_partitions", data.rebuilding),
        ("partitions_unserved", data.unserved),
        ("partitions_degraded", data.degraded),
        ("own_writes_lost", data.own_writes_lost),
        ("writes_waiting", data.waiting),
        ("sync_backlog", data.sync_backlog),
        ("sync_bytes_fetched", data.fetched_bytes),
    ];
    counters.extend(core.counters.iter());
    counters.extend(roster.counters.iter().copied());
    let founding = core.data.cluster().founding().0;
    Status {
        name: profile.name.clone(),
        id: profile.id,
        cluster: profile.fingerprint.cluster.clone(),
        cluster_id: founding.map_or_else(String::new, |founding| founding.id().to_string()),
        cluster_state: match founding {
            None => "none",
            Some(founding) if founding.is_provisional() => "provisional",
            Some(_) => "established",
        },
        seeds_missing: core.lonely_words(),
        version: env!("CARGO_PKG_VERSION"),
        cluster_addr: profile.cluster_addr,
        client_addr: profile.client_addr.unwrap_or(NOWHERE),
        tls_addr: profile.tls_addr,
        http_addr: core.http_addr.get().copied(),
        uptime_ms: core.clock.uptime_ms(),
        members_alive: roster.members.values().filter(alive).count(),
        members_total: MemberSources::of(core).members().len(),
        partitions: profile.fingerprint.partitions,
        keys: data.keys,
        ending: data.ending,
        data_memory,
        data: profile.data.clone(),
        disk: DiskView {
            unsaved: engine.unsynced(),
            ..core.store.disk.view()
        },
        clock: clock_view(core),
        quarantine: (core.store.quarantine.as_ref())
            .map_or_else(String::new, |path| path.display().to_string()),
        counters,
    }
}

fn clock_view(core: &Core) -> ClockView {
    let clocks = core.clocks.lock();
    let age = core.clock.system().mono.since(clocks.agreement_since);
    ClockView {
        agreement: clocks.agreement.word(),
        agreement_age_ms: whole_ms(age),
        ahead_ms: clocks.ahead_ms,
    }
}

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
