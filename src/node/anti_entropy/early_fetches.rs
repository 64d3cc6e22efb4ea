//! Deltas and full syncs that have overtaken the pushes of their writes (PROTOCOL R74).
//!
//! Under load, most differences between two copies are writes on their way. A fetch brings those without
//! their order, which the referee needs, and without the other parts of their bundles. So the fetched rows
//! wait for the pushes, and then change nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{EarlyRows, Lacks, WriteWait};

use crate::shard::sync::Brought;

/// After this time the pushes count as lost. That is before their writer takes this node for late.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// After a wait in vain, no fetch waits for so long. A node that catches up thus waits for at most a tenth
/// of the time.
const PAUSE: Duration = Duration::from_secs(1);

/// Longer deltas never wait, because the memory that was granted to their frame ends with the frame.
const BYTES_MAX: u64 = 256 * 1024;

/// The waiting rows with their senders: at most one for each running pull.
#[derive(Default)]
pub(crate) struct EarlyFetches {
    waiting: BTreeMap<PartitionId, (NodeId, EarlyRows, WriteWait)>,
    paused_until: Instant,
}

impl EarlyFetches {
    /// Keeps fetched rows until the `pushes` have come. Returns the rows if they cannot wait.
    pub(crate) fn hold(
        &mut self,
        from: NodeId,
        rows: EarlyRows,
        pushes: WriteWait,
    ) -> Option<EarlyRows> {
        if pushes.since() < self.paused_until
            || self.waiting.contains_key(&rows.partition())
            || matches!(&rows, EarlyRows::Delta(of) if Brought::of(&of.rows).message_bytes > BYTES_MAX)
        {
            return Some(rows);
        }
        self.waiting.insert(rows.partition(), (from, rows, pushes));
        None
    }

    /// Takes the rows whose pushes have come, or all rows if some pushes count as lost.
    pub(crate) fn take_due(&mut self, now: Instant, lacks: Lacks<'_>) -> Vec<(NodeId, EarlyRows)> {
        let ready = (self.waiting).extract_if(.., |_, (_, _, pushes)| pushes.is_over(lacks));
        let mut due = Vec::from_iter(ready);
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            self.paused_until = now + PAUSE;
            due.extend(std::mem::take(&mut self.waiting));
        }
        Vec::from_iter(due.into_iter().map(|(_, (from, rows, _))| (from, rows)))
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let began = self.waiting.values().map(|(_, _, pushes)| pushes.since());
        Some(began.min()? + WAIT_MAX)
    }
}
