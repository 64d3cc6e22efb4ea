//! Hands the values of settings to the parts of the server that use them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use netdb_config::{ServerConfig, Settings};

use crate::state::ServerState;

impl ServerState {
    /// Takes over the settings of the node's start.
    pub(super) fn configure(&self, config: &ServerConfig) {
        self.apply(&Settings {
            slowlog_log_slower_than: Some(config.slowlog_log_slower_than),
            slowlog_max_len: Some(config.slowlog_max_len),
            latency_monitor_threshold: Some(config.latency_monitor_threshold),
            script_timeout_ms: Some(config.script_timeout_ms),
            cluster_enabled: Some(config.cluster_enabled),
            answer_per_node: Some(config.answer_per_node),
            ..Settings::default()
        });
    }

    /// Takes over the settings that have a value.
    pub fn apply(&self, new: &Settings) {
        let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
        if let Some(microseconds) = new.slowlog_log_slower_than {
            self.monitor.slow_log.set_slower_than(microseconds);
        }
        if let Some(length) = new.slowlog_max_len {
            self.monitor.slow_log.set_length_max(length);
        }
        if let Some(ms) = new.latency_monitor_threshold {
            self.monitor.latency.set_threshold(ms);
        }
        if let Some(ms) = new.script_timeout_ms {
            self.scripts.set_time_max(ms);
        }
        if let Some(is_enabled) = new.cluster_enabled {
            self.is_cluster_enabled.store(is_enabled, Ordering::Relaxed);
        }
        if let Some(is_on) = new.answer_per_node {
            self.answer_per_node.store(is_on, Ordering::Relaxed);
        }
        if let Some(is_protected) = new.protected_mode {
            self.access.protect(is_protected);
        }
        if let Some(count) = new.clients_max {
            self.clients_max.store(count, Ordering::Relaxed);
        }
        if let Some(bytes) = new.client_memory {
            self.client_memory.set_bytes_max(size(bytes));
        }
        if let Some(bytes) = new.argument_max {
            self.request_limits.lock().bulk_bytes_max = size(bytes);
        }
        if let Some(ms) = new.client_timeout_ms {
            self.idle.send_replace(Duration::from_millis(ms));
        }
    }
}
