//! Limits and settings of one partition.

use std::time::Duration;

use netdb_core::clock::RUNS_MAX;
use netdb_core::placement::Keyspace;

use crate::budget::LogBudget;
use crate::injected_fault::InjectedFault;

/// The most keys that one call of [`Expirer::expire`](super::Expirer::expire) touches, so that many expiries at once do
/// not block the partition for long.
pub const EXPIRE_KEYS_MAX: usize = 1024;

/// Limits and settings of one partition.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// How keys map to partitions; the same on all members.
    pub keyspace: Keyspace,
    /// The most rows of the dot log, at most [`RUNS_MAX`]. A peer that lacks more writes gets a
    /// full sync instead of a delta.
    pub log_rows_max: usize,
    /// The most bytes that the dot log may take, keys included: about
    /// [`LOG_ROW_BYTES`](super::LOG_ROW_BYTES) per row and the key. The logs of a node take at most
    /// this times the number of its partitions, and only while a replica is away; when all replicas
    /// are equal the logs are empty.
    pub log_bytes_max: usize,
    /// The limits of the logs of all partitions together.
    pub log_budget: LogBudget,
    /// The maximum age of rows in the dot log. A replica that was away for longer needs a full sync
    /// of the partitions that changed.
    pub log_age_max: Duration,
    /// The most bytes of rows in one delta, in one piece of a full sync, and in one step of merging
    /// a large copy, unless a single row is larger. Small enough that a peer can apply it between
    /// two client requests.
    pub delta_bytes: usize,
    /// The most bytes of rows that a full sync keeps in memory. A larger one is staged on disk and
    /// then merged step by step. A smaller one is merged in one batch, while clients wait.
    pub stage_memory_max: usize,
    /// From how many rows on a range is deleted by a single write. Fewer rows are deleted faster
    /// one by one.
    pub range_rows_min: u64,
    /// The rule that is broken on purpose, to show that a test notices it; none in production.
    #[cfg(any(test, feature = "testing"))]
    pub mutation: Option<InjectedFault>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            keyspace: Keyspace::default(),
            log_rows_max: RUNS_MAX,
            log_bytes_max: 4 * 1024 * 1024,
            log_budget: LogBudget::within(u64::MAX, false),
            log_age_max: Duration::from_secs(24 * 3600),
            delta_bytes: 256 * 1024,
            stage_memory_max: 1024 * 1024,
            range_rows_min: 512,
            #[cfg(any(test, feature = "testing"))]
            mutation: None,
        }
    }
}

impl Options {
    /// Whether the rule of `fault` is broken in this run.
    pub fn breaks(&self, fault: InjectedFault) -> bool {
        self.broken() == Some(fault)
    }

    /// The rule that is broken in this run.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) const fn broken(&self) -> Option<InjectedFault> {
        self.mutation
    }

    /// Outside of tests no rule is broken.
    #[cfg(not(any(test, feature = "testing")))]
    pub(crate) const fn broken(&self) -> Option<InjectedFault> {
        None
    }

    /// Whether deleting this many rows as a range is better than one by one.
    pub fn is_worth_a_range(&self, rows: u64) -> bool {
        rows >= self.range_rows_min
    }
}
