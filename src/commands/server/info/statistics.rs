//! The sections with counters: what clients did, how long it took, and what went wrong.

use netdb_runtime::Report;
use netdb_server::monitoring::{CommandTimes, process};
use netdb_server::pubsub::subscribers::SubscriptionKind::Shard;
use netdb_server::spec::Context;

use super::lines::{line, lines};

/// Redis's default percentiles, as it writes them, and as parts of all calls.
const PERCENTILES: [(&str, f64); 3] = [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)];

/// The fields of the section `Stats`.
const STATS: [&str; 30] = [
    "total_connections_received",
    "total_commands_processed",
    "instantaneous_ops_per_sec",
    "total_net_input_bytes",
    "total_net_output_bytes",
    "total_net_repl_input_bytes",
    "total_net_repl_output_bytes",
    "instantaneous_input_kbps",
    "instantaneous_output_kbps",
    "rejected_connections",
    "expired_keys",
    "evicted_keys",
    "evicted_clients",
    "keyspace_hits",
    "keyspace_misses",
    "pubsub_channels",
    "pubsub_patterns",
    "pubsubshard_channels",
    "acl_access_denied_auth",
    "acl_access_denied_cmd",
    "acl_access_denied_key",
    "acl_access_denied_channel",
    "latest_fork_usec",
    "total_forks",
    "total_error_replies",
    "protocol_errors",
    "http_requests_dropped",
    "stalled_clients_dropped",
    "idle_clients_dropped",
    "slow_subscribers_dropped",
];

/// Most fields are counters that the metrics show too. No client is ever evicted, and the process never forks.
pub(super) fn stats(context: &Context<'_>, report: &Report) -> String {
    let count = |name| report.number(name).to_string();
    let rates = context.shared.monitor.rates().per_second();
    let kilobytes = |bytes: u64| format!("{:.2}", bytes as f64 / 1_024.0);
    let value = |name| match name {
        "instantaneous_ops_per_sec" => rates.commands.to_string(),
        "instantaneous_input_kbps" => kilobytes(rates.input_bytes),
        "instantaneous_output_kbps" => kilobytes(rates.output_bytes),
        "total_net_repl_input_bytes" => count("peer_bytes_received"),
        "total_net_repl_output_bytes" => count("peer_bytes_sent"),
        "keyspace_hits" => count("lookups_found"),
        "keyspace_misses" => count("lookups_missed"),
        "pubsubshard_channels" => context.shared.subscribers.name_count(Shard).to_string(),
        "evicted_clients" | "latest_fork_usec" | "total_forks" => "0".to_owned(),
        _ => count(name),
    };
    STATS.map(|name| line(name, value(name))).concat()
}

/// The section `CPU`. The process has no children, so their times are 0.
pub(super) fn cpu(_: &Context<'_>, _: &Report) -> String {
    let seconds = |time: std::time::Duration| format!("{:.6}", time.as_secs_f64());
    process::cpu_time().map_or_else(String::new, |time| {
        lines(&[
            ("used_cpu_sys", &seconds(time.system)),
            ("used_cpu_user", &seconds(time.user)),
            ("used_cpu_sys_children", &"0.000000"),
            ("used_cpu_user_children", &"0.000000"),
        ])
    })
}

pub(super) fn commands(context: &Context<'_>, _: &Report) -> String {
    let commands = context.shared.monitor.commands().called().map(|command| {
        let CommandTimes {
            name,
            calls,
            microseconds,
            rejected,
            failed,
            ..
        } = command;
        let per_call = match calls {
            0 => 0.0,
            calls => microseconds as f64 / calls as f64,
        };
        format!(
            "cmdstat_{name}:calls={calls},usec={microseconds},usec_per_call={per_call:.2},\
             rejected_calls={rejected},failed_calls={failed}\r\n"
        )
    });
    commands.collect()
}

pub(super) fn errors(context: &Context<'_>, _: &Report) -> String {
    let errors = context.shared.monitor.errors().by_code();
    errors
        .map(|(code, count)| format!("errorstat_{code}:count={count}\r\n"))
        .collect()
}

pub(super) fn latencies(context: &Context<'_>, _: &Report) -> String {
    let mut text = String::new();
    for command in context.shared.monitor.commands().called() {
        let times = PERCENTILES.iter().filter_map(|(name, part)| {
            let microseconds = command.quantile(*part)?;
            Some(format!("{name}={microseconds:.3}"))
        });
        let times: Vec<String> = times.collect();
        if !times.is_empty() {
            let name = format!("latency_percentiles_usec_{}", command.name);
            text += &line(&name, times.join(","));
        }
    }
    text
}
