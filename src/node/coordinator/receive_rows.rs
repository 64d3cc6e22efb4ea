//! Takes the rows that peers send: at once, or [after the log](super::early).

use std::sync::atomic::Ordering;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_store::exchange::Push;

use super::early::EarlyRows;
use crate::Data;
use crate::consensus::inbox::GroupInput;
use crate::effect::Call;
use crate::replication::Durability;

impl Data {
    /// Takes pushes of one partition. Nearly none has a version of another writer. One with a version
    /// of a decision that the log has not brought waits for it, and the others pass it.
    pub(crate) fn receive_pushes(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        (partition, durability): (PartitionId, Durability),
        mut pushes: Vec<(u64, Push)>,
    ) {
        if self.awaits.load(Ordering::Relaxed) {
            self.heard(call, from);
        }
        let has_others = |push: &Push| push.versions.dots().any(|of| of.actor != push.dot.actor);
        if pushes.iter().any(|(_, push)| has_others(push)) {
            for (id, push) in std::mem::take(&mut pushes) {
                let rows = EarlyRows::Push(id, push, durability);
                if let Some(EarlyRows::Push(id, push, _)) = self.unless_early(call, from, rows) {
                    pushes.push((id, push));
                }
            }
        }
        if !pushes.is_empty() {
            self.take_pushes(call, from, (partition, durability), pushes);
        }
    }

    pub(crate) fn receive_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        if let Some(rows) = self.unless_early(call, from, rows) {
            self.take_rows(call, from, rows);
        }
    }

    /// Returns the rows, or leaves them to the group if they are ahead of its log.
    fn unless_early(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        rows: EarlyRows,
    ) -> Option<EarlyRows> {
        if !self.is_ahead_of_log(&rows) {
            return Some(rows);
        }
        let input = GroupInput::Early(from, Box::new(rows));
        self.inbox.post(call, input);
        None
    }

    /// Merges rows into their copy. The write gate may have closed while they waited.
    pub(crate) fn take_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        match rows {
            EarlyRows::Push(id, push, durability) => {
                self.take_pushes(call, from, (push.partition, durability), vec![(id, push)]);
            }
            _ if self.gate.is_closed() => {}
            EarlyRows::Delta(delta) => self.take_delta(call, from, delta),
            EarlyRows::FullEnd(end) => self.take_full_end(call, from, end),
        }
    }
}
