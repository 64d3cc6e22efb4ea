//! The section about the disk and about RDB files.

use netdb_resp::rdb::RdbDialect;
use netdb_runtime::Report;
use netdb_runtime::saving::SaveStatus;
use netdb_server::spec::Context;

use super::lines::lines;
use crate::generic::dialect_for_expiries;

/// The section `Persistence`. On a node that runs as `redis-server`, the fields describe its RDB
/// and AOF files; on any other node, the fields for snapshots describe fsyncs. Clients wait for
/// `loading:0` before they send anything.
pub(super) fn persistence(context: &Context<'_>, report: &Report) -> String {
    let status = report.status();
    let (node, disk) = (context.node, &status.disk);
    let (saver, is_disk_bad) = (node.settings().saver(), disk.stopped_ms.is_some());
    let (saves, changes, has_logs) = match saver {
        Some(saver) => (
            saver.status(),
            saver.unsaved_changes(node),
            saver.policy().is_append_only,
        ),
        None => (
            SaveStatus {
                saved_ms: disk.saved_ms,
                ..SaveStatus::default()
            },
            disk.unsaved,
            disk.state != "none",
        ),
    };
    let word = |has_failed| if has_failed { "err" } else { "ok" };
    let running = saves
        .running
        .map(|(targets, _)| targets)
        .unwrap_or_default();
    let [current, last] = [saves.running.map(|(_, since)| since.elapsed()), saves.took]
        .map(|time| time.map_or(-1, |time| time.as_secs() as i64));
    let time_if = |applies, seconds| if applies { seconds } else { -1 };
    let dialect = if node.operator().has_expiring_fields() {
        dialect_for_expiries(node)
    } else {
        RdbDialect::Redis7
    };
    let error = saves
        .error
        .map(|error| error.to_string().replace(char::is_control, "?"));
    // A node that has joined also answers `LOADING` until it knows the cluster's users.
    let is_loading = node.requests().is_loading() || context.shared.access.awaits_users(node);
    lines(&[
        ("loading", &u8::from(is_loading)),
        ("async_loading", &0),
        ("rdb_changes_since_last_save", &changes),
        (
            "rdb_bgsave_in_progress",
            &u8::from(running.rdb || saves.scheduled.rdb),
        ),
        ("rdb_last_save_time", &(saves.saved_ms / 1_000)),
        (
            "rdb_last_bgsave_status",
            &word(saves.failed.rdb || is_disk_bad),
        ),
        ("rdb_last_bgsave_time_sec", &last),
        (
            "rdb_current_bgsave_time_sec",
            &time_if(running.rdb, current),
        ),
        ("rdb_saves", &saves.saves),
        ("rdb_last_error", &error.as_deref().unwrap_or("none")),
        (
            "rdb_automatic_saves",
            &saver.map_or("off", |saver| saver.automatic_saves(node)),
        ),
        (
            "rdb_of_one_moment",
            &u8::from(node.operator().holds_all_keys()),
        ),
        ("rdb_loads_in", &dialect.readers()),
        ("aof_enabled", &u8::from(has_logs)),
        ("aof_rewrite_in_progress", &u8::from(running.aof)),
        ("aof_rewrite_scheduled", &u8::from(saves.scheduled.aof)),
        ("aof_last_rewrite_time_sec", &time_if(has_logs, last)),
        (
            "aof_current_rewrite_time_sec",
            &time_if(running.aof, current),
        ),
        ("aof_last_bgrewrite_status", &word(saves.failed.aof)),
        ("aof_last_write_status", &word(is_disk_bad)),
        ("data", &status.data),
    ])
}
