//! The sections about the server, its memory, its data and its cluster.

use netdb_runtime::Report;
use netdb_server::monitoring::process;
use netdb_server::sentinel::followed_master;
use netdb_server::spec::Context;

use super::lines::{bytes, line, lines, percent};

pub(super) fn server(context: &Context<'_>, report: &Report) -> String {
    let status = report.status();
    lines(&[
        ("redis_version", &netdb_resp::REDIS_VERSION),
        ("netdb_version", &status.version),
        ("redis_mode", &context.shared.settings.mode()),
        ("os", &std::env::consts::OS),
        ("arch_bits", &usize::BITS),
        ("process_id", &std::process::id()),
        ("run_id", &status.id),
        ("tcp_port", &status.plain_port()),
        ("server_time_usec", &context.node.wall_us()),
        ("uptime_in_seconds", &(status.uptime_ms / 1_000)),
        ("uptime_in_days", &(status.uptime_ms / 86_400_000)),
    ])
}

/// An embedded node may have several servers, and each tells of its own clients.
pub(super) fn clients(context: &Context<'_>, _: &Report) -> String {
    let clients = context.shared.clients.all();
    let tracking = clients.iter().filter(|c| c.profile().is_tracking);
    lines(&[
        ("connected_clients", &clients.len()),
        ("cluster_connections", &0),
        ("maxclients", &context.shared.settings.clients_max()),
        ("blocked_clients", &context.shared.monitor.blocked()),
        ("tracking_clients", &tracking.count()),
    ])
}

/// The section `Memory`. The allocator does not tell how much of its memory is in use, so
/// `used_memory` is the resident memory of the process. But alerts for Redis divide `used_memory`
/// by `maxmemory`, so on a node that runs as `redis-server` with that limit, `used_memory` is the
/// figure that the limit bounds.
pub(super) fn memory(context: &Context<'_>, report: &Report) -> String {
    let status = report.status();
    let (limits, database) = (context.shared.data_limits.value(), context.session.database);
    let (own, policy) = limits.of(database);
    let limited = report.limited_bytes();
    let limited = limited.map(|(all, each)| own.map_or(all, |_| each[usize::from(database)]));
    let is_bounded = limits.of_all().is_some() && context.node.settings().saver().is_some();
    let mut text = String::new();
    if let Some(memory) = process::memory() {
        let share = |part, whole| format!("{:.2}%", percent(part, whole));
        let used = limited.filter(|_| is_bounded).unwrap_or(memory.resident);
        text += &bytes("used_memory", used);
        text += &bytes("used_memory_rss", memory.resident);
        text += &bytes("used_memory_peak", memory.peak);
        text += &lines(&[
            ("used_memory_peak_perc", &share(used, memory.peak)),
            ("used_memory_dataset", &status.data_memory),
            (
                "used_memory_dataset_perc",
                &share(status.data_memory, memory.resident),
            ),
            ("mem_fragmentation_ratio", &"1.00"),
            ("mem_fragmentation_bytes", &0),
        ]);
    }
    if let Some(machine) = process::machine_memory() {
        text += &bytes("total_system_memory", machine);
    }
    if let Some(limited) = limited {
        text += &line("maxmemory_used", limited);
    }
    let budget = own.or(limits.of_all()).unwrap_or(status.memory_budget());
    text += &bytes("maxmemory", budget);
    text + &lines(&[
        ("maxmemory_policy", &policy.word()),
        ("mem_clients_normal", &context.shared.client_memory.bytes()),
        ("mem_clients_slaves", &0),
    ])
}

/// There are no replicas in Redis's sense: every node takes writes, and no stream of commands has
/// an offset. Only a client that has asked a Sentinel for a replica is told that it has found one.
pub(super) fn replication(context: &Context<'_>, _: &Report) -> String {
    let client = &context.session.record;
    let role = match followed_master(context.node, &context.shared.sentinel, client) {
        None => lines(&[("role", &"master")]),
        Some((host, port)) => lines(&[
            ("role", &"slave"),
            ("master_host", &host),
            ("master_port", &port),
            ("master_link_status", &"up"),
        ]),
    };
    role + &lines(&[
        ("connected_slaves", &0),
        ("master_failover_state", &"no-failover"),
        ("master_repl_offset", &0),
        ("repl_backlog_active", &0),
        ("repl_backlog_size", &0),
    ])
}

/// `cluster_enabled` means that `CLUSTER` answers.
pub(super) fn cluster(context: &Context<'_>, report: &Report) -> String {
    let status = report.status();
    lines(&[
        (
            "cluster_enabled",
            &u8::from(context.shared.settings.is_cluster_enabled()),
        ),
        ("cluster_name", &status.cluster),
        ("cluster_id", &status.cluster_id),
        ("cluster_state", &status.cluster_state),
        ("members_alive", &status.members_alive),
        ("members_total", &status.members_total),
        ("partitions", &status.partitions),
    ])
}

pub(super) fn keyspace(context: &Context<'_>, _: &Report) -> String {
    let sizes = context.node.requests().database_sizes().into_iter();
    sizes
        .map(|(database, (keys, expires))| {
            format!("db{database}:keys={keys},expires={expires},avg_ttl=0\r\n")
        })
        .collect()
}

pub(super) fn netdb(_: &Context<'_>, report: &Report) -> String {
    let status = report.status();
    let mut text = lines(&[
        ("name", &status.name),
        ("cluster_addr", &status.cluster_addr),
        ("clock_agreement", &status.clock.agreement),
        ("clock_agreement_age_ms", &status.clock.agreement_age_ms),
        ("clock_ahead_ms", &status.clock.ahead_ms),
    ]);
    text.extend(
        status
            .counters
            .iter()
            .map(|(name, count)| line(name, count)),
    );
    text
}
