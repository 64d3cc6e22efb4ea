//! The process as the system sees it, under the names that all Prometheus clients use.

use std::time::{SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use super::metric::{MetricSources, Sample, one};
use crate::runtime;

/// Processor time that the process has used.
pub fn cpu_seconds(_: &MetricSources) -> Vec<Sample> {
    let used = clock_gettime(ClockId::ProcessCPUTime);
    one(Some(used.tv_sec as f64 + used.tv_nsec as f64 / 1e9))
}

pub fn resident_bytes(_: &MetricSources) -> Vec<Sample> {
    one(runtime::resident_bytes().map(|bytes| bytes as f64))
}

pub fn open_fds(_: &MetricSources) -> Vec<Sample> {
    one(runtime::open_files().0.map(|open| open as f64))
}

pub fn max_fds(_: &MetricSources) -> Vec<Sample> {
    one(Some(runtime::open_files().1 as f64))
}

/// By the clock of the system, as for other processes.
pub fn start_time_seconds(facts: &MetricSources) -> Vec<Sample> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let uptime_s = facts.status.uptime_ms / 1_000;
    one(now
        .ok()
        .map(|now| now.as_secs().saturating_sub(uptime_s) as f64))
}
