//! A node's report about itself.

use netdb_gossip::membership::{Member, State};
use netdb_store::engine::Engine;

use crate::api::views::{ClockView, DiskView, Status};
use crate::core::Core;
use crate::gossip::members::{MemberSources, NOWHERE};
use crate::system::clock::whole_ms;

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
