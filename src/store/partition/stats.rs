//! Statistics of a partition.

use super::Partition;

/// Statistics of one partition at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionStats {
    /// Keys with at least one version, including expired ones until they are removed.
    pub keys: usize,
    /// Stored rows: keys, and deleted keys whose context the clock does not cover yet.
    pub rows: usize,
    /// Rows with a residual context; zero in a quiet, healthy cluster.
    pub residual_rows: usize,
    /// Rows of the dot log.
    pub log_rows: usize,
    /// About how many bytes the dot log takes.
    pub log_bytes: usize,
    /// The most versions that one key has.
    pub siblings_max: usize,
    /// Live versions.
    pub dots_live: usize,
    /// Live versions with an expiry.
    pub ending: usize,
    /// Actors in the clock: incarnations of this partition, on all nodes, that wrote.
    pub actors: usize,
    /// Actors that issue no more dots, as far as is known, and only cost memory.
    pub settled: usize,
    /// Runs of dots above a hole in the clock.
    pub holes: usize,
    /// Dead actors that are frozen but not closed yet.
    pub frozen: usize,
    /// Dead actors that are closed.
    pub closed: usize,
    /// Bytes of keys and values.
    pub bytes: usize,
    /// Keys whose versions do not fit into one message until they are collapsed.
    pub oversized: usize,
    /// Dots that arrived with two different values. Not zero: a bug or a reused actor.
    pub dot_conflicts: u64,
    /// About how many bytes the rows in memory take.
    pub cached_bytes: usize,
    /// Reads of the engine that failed. Not zero: a damaged disk.
    pub unread: u64,
    /// Whether the copy is incomplete: missing keys may exist on other replicas.
    pub rebuilding: bool,
    /// Writes that this replica had once and later lacked while others had them.
    pub writes_lost: u64,
}

impl Partition {
    /// The partition's statistics. The cost grows with the actors, not with the keys.
    pub fn stats(&self) -> PartitionStats {
        let totals = self.rows.table().totals();
        let shared = totals.siblings.iter().next_back().map(|(count, _)| count);
        let count = |sum: u64| usize::try_from(sum).unwrap_or(usize::MAX);
        PartitionStats {
            keys: count(totals.keys),
            rows: count(totals.rows),
            residual_rows: count(totals.residual_rows),
            log_rows: self.log.len(),
            log_bytes: self.log.bytes(),
            siblings_max: count(shared.unwrap_or(u64::from(totals.keys > 0))),
            dots_live: count(totals.dots_live),
            ending: count(totals.ending),
            actors: self.rows.clock().len(),
            settled: self.rows.clock().len() - self.rows.clock().unsettled(),
            holes: self.rows.clock().runs(),
            frozen: self.closings.frozen().len(),
            closed: self.rows.clock().closed(),
            bytes: count(totals.bytes),
            oversized: count(totals.oversized),
            dot_conflicts: self.dot_conflicts,
            cached_bytes: self.rows.table().cached_bytes(),
            unread: self.rows.table().unread(),
            rebuilding: self.rows.is_rebuilding(),
            writes_lost: self.rows.recovery().writes_lost(),
        }
    }
}
