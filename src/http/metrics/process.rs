//! The process as the system sees it, under the names that all Prometheus clients use.

use netdb_repl::wall_ms;
use netdb_runtime::Report;
use rustix::time::{ClockId, clock_gettime};

/// Processor time that the process has used.
pub fn cpu_seconds(_: &Report) -> f64 {
    let used = clock_gettime(ClockId::ProcessCPUTime);
    used.tv_sec as f64 + used.tv_nsec as f64 / 1e9
}

/// When the node started, by the system clock as for other processes, not by the time that members
/// agree on.
pub fn start_time_seconds(report: &Report) -> Option<u64> {
    Some((wall_ms() / 1_000).saturating_sub(report.status().uptime_ms / 1_000))
}
