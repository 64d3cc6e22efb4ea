//! The sections about the server, its memory, its data and its cluster.

use netdb_server::monitoring::process;

use super::report::{InfoSources, Text, human, percent};

pub(super) fn server(facts: &InfoSources<'_>, text: &mut Text) {
    let status = &facts.status;
    text.line("redis_version", netdb_resp::REDIS_VERSION);
    text.line("netdb_version", status.version);
    text.line("redis_mode", facts.shared.settings.mode());
    text.line("os", std::env::consts::OS);
    text.line("arch_bits", usize::BITS);
    text.line("process_id", std::process::id());
    text.line("run_id", status.id);
    text.line("tcp_port", status.plain_port());
    text.line("server_time_usec", facts.now_us);
    text.line("uptime_in_seconds", status.uptime_ms / 1_000);
    text.line("uptime_in_days", status.uptime_ms / 86_400_000);
}

pub(super) fn clients(facts: &InfoSources<'_>, text: &mut Text) {
    let clients = facts.shared.clients.all();
    let tracking = clients.iter().filter(|c| c.profile().is_tracking);
    text.line("connected_clients", clients.len());
    text.line("cluster_connections", 0);
    text.line("maxclients", facts.shared.settings.clients_max());
    text.line("blocked_clients", facts.shared.monitor.blocked());
    text.line("tracking_clients", tracking.count());
}

/// The allocator does not tell how much of its memory is in use, so all memory of the process
/// counts as used.
pub(super) fn memory(facts: &InfoSources<'_>, text: &mut Text) {
    if let Some(memory) = facts.memory {
        text.bytes("used_memory", memory.resident);
        text.bytes("used_memory_rss", memory.resident);
        text.bytes("used_memory_peak", memory.peak);
        let part = percent(memory.resident, memory.peak);
        text.line("used_memory_peak_perc", format_args!("{part:.2}%"));
        let data = facts.status.data_memory;
        text.line("used_memory_dataset", data);
        let part = percent(data, memory.resident);
        text.line("used_memory_dataset_perc", format_args!("{part:.2}%"));
        text.line("mem_fragmentation_ratio", "1.00");
        text.line("mem_fragmentation_bytes", 0);
    }
    if let Some(bytes) = process::machine_memory() {
        text.bytes("total_system_memory", bytes);
    }
    let limits = facts.shared.data_limits.value();
    let (own, policy) = limits.of(facts.database);
    if let Some((all, each)) = &facts.limited_bytes {
        text.line(
            "maxmemory_used",
            if own.is_some() {
                each[usize::from(facts.database)]
            } else {
                *all
            },
        );
    }
    let budget = own
        .or(limits.of_all())
        .unwrap_or(facts.status.memory_budget());
    text.line("maxmemory", budget);
    text.line("maxmemory_human", human(budget));
    text.line("maxmemory_policy", policy.word());
    text.line("mem_clients_normal", facts.shared.client_memory.bytes());
    text.line("mem_clients_slaves", 0);
}

/// Data is written to a journal at once, and an fsync follows. There are no snapshots: what Redis
/// says of them is said of the fsync. Clients wait for `loading:0` before they send anything.
pub(super) fn persistence(facts: &InfoSources<'_>, text: &mut Text) {
    let disk = &facts.status.disk;
    let state = match disk.state {
        "healthy" | "none" => "ok",
        _ => "err",
    };
    text.line("loading", u8::from(!facts.has_joined));
    text.line("async_loading", 0);
    text.line("rdb_changes_since_last_save", disk.unsaved);
    text.line("rdb_bgsave_in_progress", 0);
    text.line("rdb_last_save_time", disk.saved_ms / 1_000);
    text.line("rdb_last_bgsave_status", state);
    text.line("rdb_last_bgsave_time_sec", -1);
    text.line("rdb_current_bgsave_time_sec", -1);
    text.line("aof_enabled", u8::from(disk.state != "none"));
    text.line("aof_rewrite_in_progress", 0);
    text.line("aof_rewrite_scheduled", 0);
    text.line("aof_last_rewrite_time_sec", -1);
    text.line("aof_current_rewrite_time_sec", -1);
    text.line("aof_last_bgrewrite_status", "ok");
    text.line("aof_last_write_status", state);
    text.line("data", &facts.status.data);
}

/// There are no replicas in Redis's sense: every node takes writes, and no stream of commands has
/// an offset.
pub(super) fn replication(_: &InfoSources<'_>, text: &mut Text) {
    text.line("role", "master");
    text.line("connected_slaves", 0);
    text.line("master_failover_state", "no-failover");
    text.line("master_repl_offset", 0);
    text.line("repl_backlog_active", 0);
    text.line("repl_backlog_size", 0);
}

/// `cluster_enabled` means that `CLUSTER` answers.
pub(super) fn cluster(facts: &InfoSources<'_>, text: &mut Text) {
    text.line(
        "cluster_enabled",
        u8::from(facts.shared.settings.is_cluster_enabled()),
    );
    text.line("cluster_name", &facts.status.cluster);
    text.line("cluster_id", &facts.status.cluster_id);
    text.line("cluster_state", facts.status.cluster_state);
    text.line("members_alive", facts.status.members_alive);
    text.line("members_total", facts.status.members_total);
    text.line("partitions", facts.status.partitions);
}

pub(super) fn keyspace(facts: &InfoSources<'_>, text: &mut Text) {
    for (database, (keys, expires)) in &facts.databases {
        text.line(
            &format!("db{database}"),
            format_args!("keys={keys},expires={expires},avg_ttl=0"),
        );
    }
}

pub(super) fn netdb(facts: &InfoSources<'_>, text: &mut Text) {
    text.line("name", &facts.status.name);
    text.line("cluster_addr", facts.status.cluster_addr);
    let clock = &facts.status.clock;
    text.line("clock_agreement", clock.agreement);
    text.line("clock_agreement_age_ms", clock.agreement_age_ms);
    text.line("clock_ahead_ms", clock.ahead_ms);
    for (name, value) in &facts.status.counters {
        text.line(name, value);
    }
}
