//! What the server measures of its clients' commands, for `INFO`, `SLOWLOG` and `LATENCY`.
//!
//! Each connection has a [`Meter`], which reads the clock once after each command, and once more
//! when a reply had to be waited for. It adds to counters that all connections share: one command
//! takes no lock and no memory. Only a slow command takes a lock, to be listed.

mod arguments;
mod clients;
mod commands;
mod errors;
mod happenings;
mod history;
mod hot_keys;
mod latency;
mod meter;
pub mod process;
mod rates;
mod slow_log;

use std::sync::atomic::AtomicUsize;

use parking_lot::Mutex;

use super::spec::CommandTable;
pub(super) use arguments::beginnings;
pub(super) use clients::ClientStats;
pub use commands::{CommandStats, CommandTimes};
pub(super) use errors::ErrorStats;
pub use happenings::Happening;
pub(super) use history::keep_history;
pub use history::{LoadSample, MemberLoad};
pub(super) use hot_keys::HotKeys;
pub use hot_keys::{HOT_KEYS_MAX, HotKey};
pub use latency::{LatencyEvents, SAMPLES_MAX};
pub(super) use meter::RunningExec;
pub use meter::{BlockedClient, Called, Meter, RunningCall};
pub(super) use rates::{Rates, TrafficTotals};
pub use slow_log::SlowLog;

/// Everything that is measured, shared by all connections.
#[derive(Debug)]
pub struct Measurements {
    /// Calls and times of each command.
    pub commands: CommandStats,
    /// Error replies by their codes.
    pub errors: ErrorStats,
    /// The commands that took long.
    pub slow_log: SlowLog,
    /// The times at which something took long.
    pub latency: LatencyEvents,
    /// Commands and bytes per second.
    pub rates: Rates,
    /// Clients that wait in a blocking command, such as `WAIT`.
    pub blocked: AtomicUsize,
    pub(crate) hot_keys: HotKeys,
    history: Mutex<history::NodeHistory>,
}

impl Measurements {
    pub(super) fn new(table: &CommandTable) -> Self {
        Self {
            commands: CommandStats::new(table),
            errors: ErrorStats::default(),
            slow_log: SlowLog::default(),
            latency: LatencyEvents::default(),
            rates: Rates::default(),
            blocked: AtomicUsize::new(0),
            hot_keys: HotKeys::default(),
            history: Mutex::default(),
        }
    }
}
