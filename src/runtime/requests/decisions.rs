//! The task that works on the log of decisions. Whatever arrives while it works, or before its thread
//! gets to it, shares one entry.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::placement::PartitionId;

use super::delivery::{REPORTS_WAIT, send_reports};
use crate::core::Core;
use crate::handle::Handle;
use crate::net::flush::write_queued;

/// Takes a step whenever something has come or is due.
pub(crate) async fn run(core: Arc<Core>) {
    let (data, node) = (&core.data, Handle::new(core.clone()));
    loop {
        let due = core.clock.when(core.near_disk(|| data.decisions().due()));
        let reports_due = async {
            core.reports.begun.notified().await;
            tokio::time::sleep(REPORTS_WAIT).await;
        };
        tokio::select! {
            biased;
            () = core.decide.notified() => {}
            () = reports_due => {}
            () = tokio::time::sleep_until(due) => {}
        }
        send_reports(&node);
        let long = &core.whole_commits.long;
        long.during(long.expected(), || step(&core));
        core.deliver_held();
        write_queued(&core);
    }
}

fn step(core: &Core) {
    let data = &core.data;
    let rows = core.act(|now, effects| core.near_disk(|| data.step_decisions(now, effects)));
    // The others work on the entry while this node applies earlier ones.
    write_queued(core);
    core.act(|now, effects| {
        core.between_commands(rows, || {
            core.near_disk(|| data.apply_decisions(now, effects))
        });
    });
}

#[doc(hidden)]
impl Handle {
    /// Whether groups decide. Each keeps the order of the requests that one session submits to it.
    pub fn keeps_order(&self) -> bool {
        #[cfg(feature = "testing")]
        if self.stand_in.as_ref().is_some_and(|of| of.keeps_order()) {
            return true;
        }
        self.core().data.decisions().keeps_order()
    }

    /// Whether the requests that one session submits for these two partitions are decided in their
    /// order.
    pub fn keeps_order_between(&self, one: PartitionId, other: PartitionId) -> bool {
        #[cfg(feature = "testing")]
        if let Some(of) = self.stand_in.as_ref().filter(|of| of.keeps_order()) {
            return one == other || !of.is_sharded();
        }
        self.core().data.decisions().keeps_order_between(one, other)
    }

    /// Whether no primary runs a program with all these stored keys, because the cluster is sharded.
    pub fn lie_apart(&self, keys: &[Bytes]) -> bool {
        let is_sharded = !self.core().data.view().is_unsharded;
        #[cfg(feature = "testing")]
        let is_sharded = is_sharded || self.stand_in.as_ref().is_some_and(|of| of.is_sharded());
        let keyspace = self.keyspace();
        is_sharded && !keys.is_sorted_by(|one, next| keyspace.lie_together(one, next))
    }

    /// Whether a group decides for a partition, and this node knows no primary of it.
    pub fn lacks_primary_of(&self, partition: PartitionId) -> bool {
        self.core()
            .data
            .decisions()
            .inbox()
            .lacks_primary(partition)
    }
}
