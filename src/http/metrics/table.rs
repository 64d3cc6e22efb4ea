//! The table of all metrics.

use netdb_runtime::{Report, open_files, resident_bytes};

use super::metric::{Metric, MetricType, Read, Sample, labelled, of_member};
use super::{latency, process};
use Read::{
    ByReason, ByRegion, ByShare, Count, Number, OfAllGroups, OfGroup, Ready, Samples, Seconds,
    State, Thousandths,
};

const fn gauge(name: &'static str, read: Read, help: &'static str) -> Metric {
    Metric {
        name,
        kind: MetricType::Gauge,
        help,
        read,
    }
}

const fn counter(name: &'static str, read: Read, help: &'static str) -> Metric {
    Metric {
        kind: MetricType::Counter,
        ..gauge(name, read, help)
    }
}

/// All metrics, in the order of the page. Help is one sentence.
#[rustfmt::skip]
pub(super) const METRICS: &[Metric] = &[
    gauge("netdb_build_info", Samples(|report| vec![labelled(&[("version", report.status().version)], 1)]), "Always 1, with the version of the program."),
    gauge("netdb_node_info", Samples(node), "Always 1, with the names of the node and its cluster."),
    gauge("netdb_ready", Ready, "Whether clients should use this node: 1 or 0, as /readyz says."),
    gauge("netdb_uptime_seconds", Seconds(|report| report.status().uptime_ms as f64 / 1_000.0), "Time since the node started."),
    gauge("netdb_cluster_state", State(|report| report.status().cluster_state, &["established", "provisional", "none"]), "1 for the present state of the cluster, 0 for the others."),

    gauge("netdb_members", Samples(members), "Members of the cluster in each state, as this node sees them."),
    gauge("netdb_member_partitions_to_move", Samples(to_move), "Partitions that each member must still fetch or hand off."),
    gauge("netdb_handoff_waiting_partitions", Samples(waits), "Partitions that this node keeps until the member has confirmed its copy."),
    gauge("netdb_partitions", Count(|report| Some(report.status().partitions.into())), "Partitions of the keyspace."),
    gauge("netdb_partitions_owned", Number("partitions_owned"), "Partitions that this node owns."),
    gauge("netdb_partitions_unserved", Number("partitions_unserved"), "Partitions that no reachable member can serve completely."),
    gauge("netdb_isolated", Number("isolated"), "1 while this node cannot reach a majority of the owners of some keys, and serves them from its own copy."),
    gauge("netdb_partitions_degraded", Number("partitions_degraded"), "Partitions of which not all owners can be reached."),
    gauge("netdb_partitions_incomplete", Number("quarantined_partitions"), "Partitions that this node owns and has not restored or fetched completely yet."),
    gauge("netdb_partitions_to_fetch", Count(|report| Some(report.rebalance().own.to_fetch)), "Partitions that this node must fetch after a change of members."),
    gauge("netdb_partitions_to_hand_off", Count(|report| Some(report.rebalance().own.to_give_up)), "Partitions that this node must hand off after a change of members."),

    gauge("netdb_keys", Count(|report| Some(report.status().keys)), "Keys on this node."),
    gauge("netdb_keys_expiring", Count(|report| Some(report.status().ending)), "Keys on this node that have an expiry."),
    counter("netdb_keys_expired_total", Number("expired_keys"), "Keys that have expired; one owner of each key counts it."),
    counter("netdb_keys_evicted_total", Number("evicted_keys"), "Keys that this node has evicted."),
    counter("netdb_keyspace_hits_total", Number("lookups_found"), "Reads of clients that found their key."),
    counter("netdb_keyspace_misses_total", Number("lookups_missed"), "Reads of clients that found no key."),
    gauge("netdb_data_bytes", Number("data_bytes"), "Size of all keys and values on this node."),
    gauge("netdb_versions", Number("dots_live"), "Versions of values on this node; more than keys after concurrent writes."),
    gauge("netdb_rows_residual", Number("rows_residual"), "Rows that are kept only for their causal context."),

    gauge("netdb_maxmemory_used_bytes", Count(|report| Some(report.limited_bytes()?.0)), "What the data on this node counts towards maxmemory."),
    gauge("netdb_maxmemory_bytes", Number("maxmemory_bytes"), "The limit of all data on a node, by maxmemory; 0 for none."),
    gauge("netdb_maxmemory_evicts", Number("maxmemory_evicts"), "Whether maxmemory-policy evicts keys at that limit: 1 or 0."),
    gauge("netdb_memory_budget_bytes", Number("memory_budget"), "Memory that the data may take, by --memory-budget."),
    gauge("netdb_rows_cached_bytes", Number("rows_cached_bytes"), "Memory that cached rows take."),
    gauge("netdb_disk_state", State(|report| report.status().disk.state, &["healthy", "full", "slow", "failed", "no-descriptors", "none"]), "1 for the present state of the disk, 0 for the others."),
    gauge("netdb_disk_free_bytes", Count(|report| report.status().disk.free_bytes), "Free space on the disk of the data."),
    gauge("netdb_disk_fsync_seconds", Seconds(|report| report.status().disk.fsync_ms as f64 / 1_000.0), "How long an fsync takes: the shorter of the last two."),
    gauge("netdb_disk_stopped_seconds", Seconds(|report| report.status().disk.stopped_ms.unwrap_or_default() as f64 / 1_000.0), "For how long the disk has taken no writes; 0 if it takes them."),
    counter("netdb_disk_syncs_total", Number("disk_syncs"), "Fsyncs of new writes."),
    counter("netdb_storage_errors_total", Number("storage_errors"), "Failures of the storage engine."),
    gauge("netdb_opening_seconds", Thousandths("opening_ms"), "How long opening the data took at the start."),

    gauge("netdb_replica_log_rows", Number("log_rows"), "Writes that some replica may still lack, remembered for it."),
    gauge("netdb_member_lag_writes", Samples(lags), "Writes that each member lacked at the last comparison with it."),
    gauge("netdb_region_lag_seconds", ByRegion(|it| Some(it.lag.as_secs_f64())), "How long the writes of each other region take to be on this node."),
    gauge("netdb_region_round_trip_seconds", ByRegion(|it| Some(it.round_trip?.as_secs_f64())), "The round trip to each other region."),
    gauge("netdb_region_members_reachable", ByRegion(|it| Some(it.reachable as f64)), "Members of each other region that this node reaches."),
    gauge("netdb_writes_waiting", Number("writes_waiting"), "Writes that wait for replicas."),
    gauge("netdb_sync_backlog_partitions", Number("sync_backlog"), "Partitions in which this node lacks writes of others and fetches them."),
    counter("netdb_syncs_total", Number("syncs_finished"), "Comparisons with a replica after which all differences were fetched."),
    counter("netdb_sync_fetched_keys_total", Number("sync_keys_fetched"), "Keys fetched by comparisons."),
    counter("netdb_sync_fetched_bytes_total", Number("sync_bytes_fetched"), "Bytes of keys and values fetched from other members."),
    counter("netdb_full_syncs_total", Number("full_syncs"), "Partitions fetched completely."),
    counter("netdb_pushes_dropped_total", Number("pushes_dropped"), "Writes that were not pushed to a replica at once; comparisons deliver them later."),
    gauge("netdb_own_writes_lost", Number("own_writes_lost"), "Writes that the disk of this node lost and only other replicas still had."),
    gauge("netdb_dot_conflicts", Number("dot_conflicts"), "Writes that came with two different values; anything but 0 is a bug."),
    counter("netdb_data_diverged_total", Number("data_diverged"), "Comparisons that found different data where it had to be equal."),
    counter("netdb_data_refused_total", Number("data_refused"), "Messages about data that were refused as invalid."),

    // No node is in the mode `mixed` any more. Dashboards of 0.2 may still ask for its series.
    gauge("netdb_decisions_mode", State(|report| report.decisions().mode, &["majority", "each-side", "few-voters", "single", "mixed", "forming"]), "1 for the present mode of decisions, 0 for the others."),
    gauge("netdb_decisions_has_primary", Count(has_primary), "Whether this node knows a primary of every partition: 1 or 0."),
    gauge("netdb_decisions_member", Samples(roles), "Always 1, with the role of each member of the group: primary, voter or learner."),
    gauge("netdb_decisions_member_behind_entries", ByShare(|_, member| member.behind), "Committed entries that each member has not applied; of others, only in the groups whose primary this node is."),
    gauge("netdb_decisions_partitions_without_primary", Count(without_primary), "Partitions of a sharded cluster of which this node knows no primary."),
    gauge("netdb_decisions_member_primary_partitions", ByShare(|seen, member| seen.is_divided().then_some(member.primary_of)), "Partitions of a sharded cluster whose primary each member is."),
    gauge("netdb_decisions_voter_partitions", Count(voter_partitions), "Partitions of a sharded cluster in whose groups this node votes."),
    gauge("netdb_decisions_epoch", OfGroup(|group| group.epoch), "Grows with each new consensus group."),
    gauge("netdb_decisions_term", OfGroup(|group| group.term), "The present term of the group."),
    gauge("netdb_decisions_committed_index", OfGroup(|group| group.committed), "The last entry of the log that this node knows to be committed."),
    gauge("netdb_decisions_applied_index", OfGroup(|group| group.applied), "The last entry of the log that this node has applied."),
    gauge("netdb_decisions_log_bytes", OfAllGroups(|group| group.log_bytes), "Size of the logs of decisions on this node."),
    gauge("netdb_decisions_waiting", OfAllGroups(|group| group.waiting as u64), "Requests of the clients of this node that wait for a decision."),
    gauge("netdb_decisions_catching_up", OfAllGroups(|group| group.is_catching_up.into()), "Groups that this node is catching up with; other owners answer its reads."),
    counter("netdb_decisions_primary_changes_total", OfAllGroups(|group| group.primary_changes), "How often this node has learned of a new primary."),

    gauge("netdb_peer_links", Number("links_up"), "Links to other members that are up."),
    counter("netdb_peer_links_opened_total", Number("links_opened"), "Links to other members that came up."),
    counter("netdb_peer_links_closed_total", Number("links_closed"), "Links to other members that went down."),
    counter("netdb_peer_sent_bytes_total", Number("peer_bytes_sent"), "Bytes sent to other members over TCP."),
    counter("netdb_peer_received_bytes_total", Number("peer_bytes_received"), "Bytes received from other members over TCP."),
    counter("netdb_peer_sent_messages_total", Number("peer_messages_sent"), "Messages about data sent to other members."),
    counter("netdb_peer_received_messages_total", Number("peer_messages_received"), "Messages about data received from other members."),
    counter("netdb_udp_sent_bytes_total", Number("udp_bytes_sent"), "Bytes of gossip sent over UDP."),
    counter("netdb_udp_received_bytes_total", Number("udp_bytes_received"), "Bytes of gossip received over UDP."),

    gauge("netdb_clients", Number("connected_clients"), "Connected Redis clients."),
    gauge("netdb_clients_max", Number("maxclients"), "Most Redis clients at once."),
    gauge("netdb_client_memory_bytes", Number("mem_clients_normal"), "Memory that all clients take with requests, answers and subscriptions."),
    gauge("netdb_client_memory_max_bytes", Number("mem_clients_max"), "Most memory that all clients may take, by --client-memory."),
    counter("netdb_commands_total", Number("total_commands_processed"), "Commands of clients."),
    Metric { kind: MetricType::Histogram, ..gauge("netdb_command_duration_seconds", Samples(latency::durations), "How long clients waited, by command.") },
    counter("netdb_command_errors_total", Samples(latency::errors), "Calls that got an error, by command."),
    counter("netdb_error_replies_total", Number("total_error_replies"), "Commands that were answered with an error."),
    counter("netdb_access_denied_total", ByReason(DENIED), "Logins and commands that the rights of users refused, by reason."),
    counter("netdb_client_connections_total", Number("total_connections_received"), "Connections of clients that were accepted."),
    counter("netdb_client_connections_rejected_total", Number("rejected_connections"), "Connections that were refused because there were too many."),
    counter("netdb_client_received_bytes_total", Number("total_net_input_bytes"), "Bytes received from clients."),
    counter("netdb_client_sent_bytes_total", Number("total_net_output_bytes"), "Bytes sent to clients."),
    counter("netdb_client_protocol_errors_total", Number("protocol_errors"), "Clients that broke the protocol."),
    counter("netdb_clients_dropped_total", ByReason(DROPPED), "Clients that were disconnected, by reason."),
    gauge("netdb_pubsub_channels", Number("pubsub_channels"), "Channels with subscribers."),
    gauge("netdb_pubsub_patterns", Number("pubsub_patterns"), "Patterns with subscribers."),

    gauge("netdb_clock_agreement", State(|report| report.status().clock.agreement, &["agreed", "split", "unheard", "alone"]), "1 for how the clocks of the members agree now, 0 for the other possibilities."),
    gauge("netdb_clock_ahead_seconds", Seconds(|report| report.status().clock.ahead_ms as f64 / 1_000.0), "How far the system clock is ahead of the time that the members agree on."),

    counter("process_cpu_seconds_total", Seconds(process::cpu_seconds), "Processor time that the process has used."),
    gauge("process_resident_memory_bytes", Count(|_| resident_bytes()), "Memory of the process."),
    gauge("process_open_fds", Count(|_| Some(open_files().0? as u64)), "Open file descriptors."),
    gauge("process_max_fds", Count(|_| Some(open_files().1 as u64)), "Most file descriptors that the process may open."),
    gauge("process_start_time_seconds", Count(process::start_time_seconds), "When the process started, in seconds since the Unix epoch."),

    counter("netdb_events_total", Samples(events), "The other counters of the node, by their names in netdb status."),
];

/// Why clients are disconnected, each with the name of its number.
const DROPPED: [(&str, &str); 4] = [
    ("stalled", "stalled_clients_dropped"),
    ("idle", "idle_clients_dropped"),
    ("slow_subscriber", "slow_subscribers_dropped"),
    ("http", "http_requests_dropped"),
];

/// What users can be refused, each with the name of its counter.
const DENIED: [(&str, &str); 4] = [
    ("auth", "acl_access_denied_auth"),
    ("command", "acl_access_denied_cmd"),
    ("key", "acl_access_denied_key"),
    ("channel", "acl_access_denied_channel"),
];

/// Numbers that `netdb_events_total` leaves out, because they are no counters.
const NO_EVENTS: &[&str] = &[
    "dots_per_1000_keys",
    "clock_holes",
    "clock_entries",
    "clock_entries_settled",
    "actors_frozen",
];

fn node(report: &Report) -> Vec<Sample> {
    let status = report.status();
    let labels = [
        ("name", status.name.as_str()),
        ("id", &status.id.to_string()),
        ("cluster", &status.cluster),
        ("cluster_id", &status.cluster_id),
    ];
    vec![labelled(&labels, 1)]
}

fn members(report: &Report) -> Vec<Sample> {
    let all = ["alive", "suspect", "failed", "stopped", "left", "unknown"];
    let count = |state: &str| report.members().iter().filter(|m| m.state == state).count();
    all.map(|state| labelled(&[("state", state)], count(state)))
        .into()
}

fn to_move(report: &Report) -> Vec<Sample> {
    report
        .rebalance()
        .members
        .iter()
        .filter_map(|member| Some(of_member(&member.name, member.id, member.progress?.to_move)))
        .collect()
}

fn waits(report: &Report) -> Vec<Sample> {
    report
        .rebalance()
        .waits_for
        .iter()
        .map(|wait| of_member(&wait.name, wait.id, wait.partitions))
        .collect()
}

fn lags(report: &Report) -> Vec<Sample> {
    let (members, lags) = (report.members().iter(), report.lags());
    members
        .filter_map(|member| Some(of_member(&member.name, member.id, *lags.get(&member.id)?)))
        .collect()
}

fn has_primary(report: &Report) -> Option<u64> {
    let vacant = report
        .decisions()
        .total(|group| group.primary.is_none().into())?;
    Some(u64::from(vacant == 0))
}

fn without_primary(report: &Report) -> Option<u64> {
    let seen = report.decisions();
    (seen.is_divided()).then(|| seen.without_primary().count() as u64)
}

fn voter_partitions(report: &Report) -> Option<u64> {
    let seen = report.decisions();
    let me = seen.members().into_iter().find(|it| it.id == seen.me);
    (seen.is_divided()).then(|| me.map_or(0, |me| me.voter_of))
}

fn roles(report: &Report) -> Vec<Sample> {
    let seen = report.decisions();
    let samples = seen.members().into_iter().filter_map(|member| {
        let (name, id) = (seen.name(member.id), member.id.to_string());
        Some(labelled(
            &[
                ("member", &name),
                ("id", &id),
                ("role", seen.role(&member)?),
            ],
            1,
        ))
    });
    samples.collect()
}

fn events(report: &Report) -> Vec<Sample> {
    let has_metric = |name| {
        METRICS.iter().any(|metric| match metric.read {
            Number(known) | Thousandths(known) => known == name,
            ByReason(reasons) => reasons.iter().any(|(_, known)| *known == name),
            _ => false,
        })
    };
    report
        .numbers()
        .iter()
        .filter(|(name, _)| !has_metric(**name) && !NO_EVENTS.contains(name))
        .map(|(name, count)| labelled(&[("event", name)], count))
        .collect()
}
