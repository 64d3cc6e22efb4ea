//! The node's wait until a copy has certain writes, for tasks.

use std::future::pending;

use netdb_core::clock::{Dot, DotSet, RunSet};
use netdb_core::placement::PartitionId;
use netdb_node::Holder;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::recipient::Recipient;
use super::views::Submitted;
use crate::Handle;

impl Handle {
    /// Begins [the wait](netdb_node::Data::wait_for_writes). Dropping the result ends it.
    pub(super) fn wait_for_writes(
        &self,
        copy: (Holder, PartitionId),
        dots: DotSet,
        deadline: Option<Instant>,
    ) -> Submitted {
        let (core, (sender, mut receiver)) = (self.core(), oneshot::channel());
        let client = core.waiters.waiter(Recipient::One(sender), None, false);
        let left = deadline.map(|end| end.saturating_duration_since(Instant::now()));
        core.act(|now, effects| {
            let wanted = (dots, left.map(|left| now.mono + left));
            core.near_disk(|| {
                (core.data)
                    .coordinator()
                    .wait_for_writes(now, copy, wanted, client, effects)
            });
        });
        match receiver.try_recv() {
            Ok(reply) => Submitted::Ready(reply),
            Err(_) => Submitted::Waiting(receiver),
        }
    }

    /// The result of `work`, unless the deadline passes or the node stops first. A question to a
    /// silent owner outlasts a short deadline, so clients keep their own.
    pub(super) async fn in_time<T>(
        &self,
        deadline: Option<Instant>,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let over = async {
            match deadline {
                Some(deadline) if deadline <= Instant::now() => {}
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = over => None,
            () = self.core().stopping.cancelled() => None,
        }
    }
}

/// A write and all earlier ones of its actor.
pub(super) fn up_to(last: Dot) -> DotSet {
    let (mut dots, mut runs) = (DotSet::new(), RunSet::new());
    runs.insert_run(1, last.n);
    dots.insert_runs(last.actor, &runs);
    dots
}
