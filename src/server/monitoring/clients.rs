//! What the server counts of all its clients together.

use crate::runtime::Counter;

/// Counters since the server started.
#[derive(Debug, Default)]
pub(crate) struct ClientStats {
    pub(crate) connections: Counter,
    pub(crate) rejected: Counter,
    pub(crate) commands: Counter,
    pub(crate) input_bytes: Counter,
    pub(crate) output_bytes: Counter,
    pub(crate) protocol_errors: Counter,
    pub(crate) http_dropped: Counter,
    pub(crate) stalled_dropped: Counter,
    pub(crate) idle_dropped: Counter,
    /// Subscribers that did not read their messages fast enough.
    pub(crate) subscribers_dropped: Counter,
    /// Keys whose expiry this node has reported.
    pub(crate) expired: Counter,
}

impl ClientStats {
    /// Begins to count from zero.
    pub(crate) fn reset(&self) {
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
        ] {
            counter.reset();
        }
    }
}
