//! The task that works on the log of decisions. Whatever arrives while it works, or before its thread
//! gets to it, shares one entry.

use std::sync::Arc;

use tokio::time::timeout_at;

use crate::Handle;
use crate::core::Core;

/// Takes a step whenever something has come or is due.
pub(crate) async fn run(core: Arc<Core>) {
    let data = &core.data;
    loop {
        let due = core.clock.when(core.near_disk(|| data.decisions_due()));
        // Either way there is something to do.
        let _ = timeout_at(due, core.decide.notified()).await;
        let rows = core.act(|now, effects| core.near_disk(|| data.step_decisions(now, effects)));
        core.act(|now, effects| {
            core.between_commands(rows, || {
                core.near_disk(|| data.apply_decisions(now, effects))
            });
        });
        core.deliver_held();
    }
}

#[doc(hidden)]
impl Handle {
    /// Whether the requests for the primary that one session submits are decided in their order.
    pub fn keeps_order(&self) -> bool {
        #[cfg(feature = "testing")]
        if self.stand_in.as_ref().is_some_and(|of| of.keeps_order()) {
            return true;
        }
        self.core().data.keeps_order()
    }

    /// Whether this node is in a group that decides, and knows no primary.
    pub fn lacks_primary(&self) -> bool {
        self.core().data.lacks_primary()
    }
}
