//! Takes the rows that peers send: at once, or [after the log](super::early).

use std::sync::Arc;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Durability, EarlyRows};
use netdb_store::exchange::Push;

use crate::consensus::inbox::GroupInput;
use crate::data::Data;

impl Data {
    /// Takes pushes of one partition. Nearly none has a version of another writer. One with a version
    /// of a decision that the log has not brought waits for it, and the others pass it.
    pub(crate) fn receive_pushes(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        (partition, durability): (PartitionId, Durability),
        pushes: &mut Vec<(u64, Arc<Push>)>,
    ) {
        if self.unmet.any() {
            self.heard(call, from);
        }
        self.relay(call, from, pushes);
        let has_others = |push: &Push| push.versions.dots().any(|of| of.actor != push.dot.actor);
        if pushes.iter().any(|(_, push)| has_others(push)) {
            for (id, push) in std::mem::take(pushes) {
                let rows = EarlyRows::Push(id, Arc::unwrap_or_clone(push), durability);
                if self.is_ahead_of_log(&rows) || self.would_tear(&rows) {
                    self.receive_rows(call, from, rows);
                } else if let EarlyRows::Push(id, push, _) = rows {
                    pushes.push((id, push.into()));
                }
            }
        }
        if !pushes.is_empty() {
            self.take_pushes(call, from, (partition, durability), pushes);
        }
    }

    /// Merges rows, or leaves them to the group if they are ahead of its log.
    pub(crate) fn receive_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        if self.is_ahead_of_log(&rows) {
            (self.inbox).post(call, GroupInput::Early(from, Box::new(rows)));
        } else {
            self.take_rows(call, from, rows);
        }
    }

    /// Merges rows into their copy, which they may tear: before, for the readers, and after, for the
    /// group that looks at the clocks meanwhile.
    pub(crate) fn take_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        let tears = (self.would_tear(&rows)).then(|| self.inbox.tears_of(rows.partition()));
        tears.inspect(|tears| tears.tear(Some(from)));
        self.merge_rows(call, from, rows);
        tears.inspect(|tears| tears.tear(Some(from)));
    }

    /// The same without a tear. The write gate may have closed while they waited.
    pub(crate) fn merge_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        match rows {
            EarlyRows::Push(id, push, durability) => {
                self.take_pushes(
                    call,
                    from,
                    (push.partition, durability),
                    &mut vec![(id, push.into())],
                );
                self.flush_pushes(call);
            }
            _ if self.gate.is_closed() => {}
            EarlyRows::Delta(delta) => self.take_delta(call, from, delta),
            EarlyRows::FullEnd(end) => self.take_full_end(call, from, end),
        }
    }
}
