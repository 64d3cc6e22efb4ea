//! The injected faults of a group that take more than a condition. See [`InjectedFault`]; the product
//! does not contain this file.

use netdb_replication::{Call, LoggedDecision};
use netdb_store::InjectedFault;
use netdb_store::exchange::Push;

use crate::Data;

impl Data {
    /// N49: merges the writes of a decision as soon as it is made.
    pub(crate) fn merge_too_early(&self, call: &mut Call<'_>, pushes: &[Push]) {
        if self.options.breaks(InjectedFault::ApplyBeforeCommit) {
            let _ = self.merge_decided(call, self.me, pushes.iter());
        }
    }

    /// N50: merges each write in a commit of its own, unless the decision has begun to be applied.
    /// Returns whether this fault is injected.
    pub(crate) fn merges_singly(&self, call: &mut Call<'_>, decisions: &[LoggedDecision]) -> bool {
        let is_injected = self.options.breaks(InjectedFault::ApplyWriteByWrite);
        let is_here = |push: &Push| {
            self.shards
                .copy_is(push.partition, |of| of.clock().contains(push.dot))
        };
        for decision in decisions.iter().filter(|_| is_injected) {
            if !decision.pushes.iter().any(is_here) {
                for push in &decision.pushes {
                    let _ = self.merge_decided(call, self.me, std::iter::once(push));
                }
            }
        }
        is_injected
    }
}
