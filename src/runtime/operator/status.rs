//! A node's report about itself.

use std::net::SocketAddr;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_gossip::membership::{Member, State};
use netdb_store::engine::Engine;

use super::Operator;
use crate::gossip::members::NOWHERE;
use crate::system::clock::whole_ms;
use crate::views::{ClockView, DiskView, MemberView, Status};

impl Operator {
    /// The node's report about itself.
    pub fn status(&self) -> Status {
        let roster = self.members.snapshot();
        let data = self.plane.near_disk(|| self.node.stats());
        let (profile, engine) = (self.members.profile(), self.store.engine());
        let opening = self.members.opening();
        let data_memory = engine.room().map_or(data.cached_bytes, |room| room.bytes());
        let alive = |member: &&Member| member.state == State::Alive;
        let mut counters = vec![
            ("links_up", self.links.count() as u64),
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
            ("opening_ms", opening.took_ms),
            ("memory_budget", opening.memory_budget),
            ("rows_cached_bytes", data.cached_bytes),
            ("storage_reads_failed", data.unread),
            ("partitions_owned", data.owned),
            ("quarantined_partitions", data.rebuilding),
            ("partitions_unserved", data.unserved),
            ("isolated", self.is_isolated().into()),
            ("partitions_degraded", data.degraded),
            ("own_writes_lost", data.own_writes_lost),
            ("writes_waiting", data.waiting),
            ("sync_backlog", data.sync_backlog),
            ("sync_bytes_fetched", data.fetched_bytes),
        ];
        counters.extend(self.counters.iter());
        counters.extend(roster.counters.iter().copied());
        let founding = self.node.cluster().founding().0;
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
            seeds_missing: self.seeds.lonely_words(),
            version: env!("CARGO_PKG_VERSION"),
            cluster_addr: profile.cluster_addr,
            client_addr: profile.client_addr.unwrap_or(NOWHERE),
            tls_addr: profile.tls_addr,
            http_addr: self.http_addr.get().copied(),
            uptime_ms: self.plane.clock().uptime_ms(),
            members_alive: roster.members.values().filter(alive).count(),
            members_total: self.members.sources().members().len(),
            partitions: profile.fingerprint.partitions,
            keys: data.keys,
            ending: data.ending,
            data_memory,
            data: profile.data.clone(),
            disk: DiskView {
                unsaved: engine.unsynced(),
                ..self.store.health().view()
            },
            clock: self.clock_view(),
            quarantine: (opening.quarantine.as_ref())
                .map_or_else(String::new, |path| path.display().to_string()),
            counters,
        }
    }

    fn clock_view(&self) -> ClockView {
        let clocks = self.members.clocks();
        let age = self
            .plane
            .clock()
            .system()
            .mono
            .since(clocks.agreement_since);
        ClockView {
            agreement: clocks.agreement.word(),
            agreement_age_ms: whole_ms(age),
            ahead_ms: clocks.ahead_ms,
        }
    }

    /// The member that clients should use: the primary if this node reaches it.
    pub fn best_member(&self) -> NodeId {
        self.node.coordinator().best_member()
    }

    /// Whether a member is this node, or a reachable member of this node's region.
    pub fn is_near(&self, id: NodeId) -> bool {
        let view = self.node.view();
        id == view.me || view.reachable.contains(&id) && !view.is_far(id)
    }

    /// Asks the [best member](Self::best_member) to hand over the primary role. Returns false if
    /// that member is not the primary, or no other node could take over.
    pub fn fail_over(&self) -> bool {
        let primary = self.node.decisions().inbox().primary_of(PartitionId(0));
        primary == Some(self.best_member())
            && self
                .plane
                .act(|now, effects| self.node.fail_over(now, effects))
    }

    /// Whether this node hears no majority of the owners of some of its keys.
    pub fn is_isolated(&self) -> bool {
        self.node.coordinator().is_isolated()
    }

    /// Whether decisions about most keys of this node need a majority that the node does not reach.
    pub fn lacks_majority(&self) -> bool {
        self.node.coordinator().lacks_majority()
    }

    /// Whether a field of a hash on this node has an expiry time.
    pub fn has_expiring_fields(&self) -> bool {
        self.plane
            .near_disk(|| self.node.copies().has_expiring_fields())
    }

    /// Notes the address at which this node is monitored over HTTP, for [`status`](Self::status).
    /// Later calls are ignored.
    pub fn monitored_at(&self, addr: SocketAddr) {
        let _ = self.http_addr.set(addr);
    }

    /// Every member, ordered by name.
    pub fn members(&self) -> Vec<MemberView> {
        self.members.sources().members()
    }

    /// Resets the counters of keyspace hits and misses.
    pub fn reset_lookups(&self) {
        self.counters.lookups_found.reset();
        self.counters.lookups_missed.reset();
    }

    /// Whether this node founded the cluster that it is in.
    pub fn is_founder(&self) -> bool {
        let (founding, _) = self.node.cluster().founding();
        founding.is_some_and(|founding| founding.by == self.members.profile().id)
    }
}
