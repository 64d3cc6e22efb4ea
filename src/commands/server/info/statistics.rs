//! The sections with counters: what clients did, how long it took, and what went wrong.

use netdb_server::monitoring::process;
use netdb_server::pubsub::subscribers::SubscriptionKind::{Channel, Pattern, Shard};

use super::report::{InfoSources, Text};

/// Redis's default percentiles, as it writes them, and as parts of all calls.
const PERCENTILES: [(&str, f64); 3] = [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)];

/// No data is ever evicted, and the process never forks.
pub(super) fn stats(facts: &InfoSources<'_>, text: &mut Text) {
    let stats = &facts.shared.stats;
    let rates = facts.shared.monitor.rates().per_second();
    let kilobytes = |bytes: u64| format!("{:.2}", bytes as f64 / 1_024.0);
    text.line("total_connections_received", stats.connections.value());
    text.line("total_commands_processed", stats.commands.value());
    text.line("instantaneous_ops_per_sec", rates.commands);
    text.line("total_net_input_bytes", stats.input_bytes.value());
    text.line("total_net_output_bytes", stats.output_bytes.value());
    let between = [
        ("total_net_repl_input_bytes", "peer_bytes_received"),
        ("total_net_repl_output_bytes", "peer_bytes_sent"),
    ];
    for (name, counter) in between {
        text.line(name, facts.counter(counter));
    }
    text.line("instantaneous_input_kbps", kilobytes(rates.input_bytes));
    text.line("instantaneous_output_kbps", kilobytes(rates.output_bytes));
    text.line("rejected_connections", stats.rejected.value());
    text.line("expired_keys", stats.expired.value());
    text.line("evicted_keys", facts.shared.stats.evicted.value());
    text.line("evicted_clients", 0);
    text.line("keyspace_hits", facts.counter("lookups_found"));
    text.line("keyspace_misses", facts.counter("lookups_missed"));
    let subscribers = &facts.shared.subscribers;
    text.line("pubsub_channels", subscribers.name_count(Channel));
    text.line("pubsub_patterns", subscribers.name_count(Pattern));
    text.line("pubsubshard_channels", subscribers.name_count(Shard));
    let denied = facts.shared.access.denied();
    text.line("acl_access_denied_auth", denied.logins.value());
    text.line("acl_access_denied_cmd", denied.commands.value());
    text.line("acl_access_denied_key", denied.keys.value());
    text.line("acl_access_denied_channel", denied.channels.value());
    text.line("latest_fork_usec", 0);
    text.line("total_forks", 0);
    text.line("total_error_replies", facts.shared.monitor.errors().sum());
    text.line("protocol_errors", stats.protocol_errors.value());
    text.line("http_requests_dropped", stats.http_dropped.value());
    text.line("stalled_clients_dropped", stats.stalled_dropped.value());
    text.line("idle_clients_dropped", stats.idle_dropped.value());
    text.line(
        "slow_subscribers_dropped",
        stats.subscribers_dropped.value(),
    );
}

/// The process has no children.
pub(super) fn cpu(_: &InfoSources<'_>, text: &mut Text) {
    if let Some(time) = process::cpu_time() {
        let seconds = |time: std::time::Duration| format!("{:.6}", time.as_secs_f64());
        text.line("used_cpu_sys", seconds(time.system));
        text.line("used_cpu_user", seconds(time.user));
        text.line("used_cpu_sys_children", "0.000000");
        text.line("used_cpu_user_children", "0.000000");
    }
}

pub(super) fn commands(facts: &InfoSources<'_>, text: &mut Text) {
    for command in facts.shared.monitor.commands().called() {
        let (calls, usec) = (command.calls, command.microseconds);
        let per_call = match calls {
            0 => 0.0,
            calls => usec as f64 / calls as f64,
        };
        let (rejected, failed) = (command.rejected, command.failed);
        text.line(
            &format!("cmdstat_{}", command.name),
            format_args!(
                "calls={calls},usec={usec},usec_per_call={per_call:.2},rejected_calls={rejected},\
                 failed_calls={failed}"
            ),
        );
    }
}

pub(super) fn errors(facts: &InfoSources<'_>, text: &mut Text) {
    for (code, count) in facts.shared.monitor.errors().by_code() {
        text.line(&format!("errorstat_{code}"), format_args!("count={count}"));
    }
}

pub(super) fn latencies(facts: &InfoSources<'_>, text: &mut Text) {
    for command in facts.shared.monitor.commands().called() {
        let times = PERCENTILES.iter().filter_map(|(name, part)| {
            let microseconds = command.quantile(*part)?;
            Some(format!("{name}={microseconds:.3}"))
        });
        let times: Vec<String> = times.collect();
        if !times.is_empty() {
            let name = format!("latency_percentiles_usec_{}", command.name);
            text.line(&name, times.join(","));
        }
    }
}
