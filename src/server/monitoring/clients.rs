//! What the server counts of all its clients together.

use netdb_runtime::Counter;

/// Counters since the server started.
#[derive(Debug, Default)]
pub struct ClientStats {
    pub connections: Counter,
    pub rejected: Counter,
    pub commands: Counter,
    pub input_bytes: Counter,
    pub output_bytes: Counter,
    pub protocol_errors: Counter,
    pub http_dropped: Counter,
    pub stalled_dropped: Counter,
    pub idle_dropped: Counter,
    /// Subscribers that did not read their messages fast enough.
    pub subscribers_dropped: Counter,
    /// Keys whose expiry this node has reported.
    pub expired: Counter,
    /// Keys that this node has evicted.
    pub evicted: Counter,
}

impl ClientStats {
    /// Begins to count from zero.
    pub fn reset(&self) {
        let Self {
            connections,
            rejected,
            commands,
            input_bytes,
            output_bytes,
            protocol_errors,
            http_dropped,
            stalled_dropped,
            idle_dropped,
            subscribers_dropped,
            expired,
            evicted,
        } = self;
        for counter in [
            connections,
            rejected,
            commands,
            input_bytes,
            output_bytes,
            protocol_errors,
            http_dropped,
            stalled_dropped,
            idle_dropped,
            subscribers_dropped,
            expired,
            evicted,
        ] {
            counter.reset();
        }
    }
}
