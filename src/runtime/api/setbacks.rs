//! Partitions that have lost data which clients had read: no reachable owner has it any more. Each
//! client that has read from such a partition gets one error, and then reads what the owners have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use netdb_core::placement::PartitionId;
use parking_lot::Mutex;

/// The number of the last loss in each partition. All losses are counted together.
#[derive(Debug, Default)]
pub(super) struct Setbacks {
    count: AtomicU64,
    last: Mutex<BTreeMap<PartitionId, u64>>,
}

/// The losses that one client knows of: the number of the last one, and partitions still to report.
#[derive(Debug, Default)]
pub(super) struct KnownLosses(Mutex<(u64, BTreeSet<PartitionId>)>);

impl Setbacks {
    /// Notes a loss. `caller` is the client that hears of it with this reply.
    pub(super) fn note(&self, partition: PartitionId, caller: Option<&KnownLosses>) {
        let mut last = self.last.lock();
        let count = self.count.fetch_add(1, Ordering::Release).wrapping_add(1);
        last.insert(partition, count);
        drop(last);
        if let Some(KnownLosses(heard)) = caller {
            let (known, _) = &mut *heard.lock();
            if known.wrapping_add(1) == count {
                *known = count;
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    /// Whether a request for a partition must get the error instead of an answer. `has_touched`
    /// says which partitions the client has used before.
    pub(super) fn concern(
        &self,
        KnownLosses(heard): &KnownLosses,
        partition: PartitionId,
        has_touched: impl Fn(PartitionId) -> bool,
    ) -> bool {
        let count = self.count.load(Ordering::Acquire);
        let (known, untold) = &mut *heard.lock();
        if *known != count {
            let last = self.last.lock();
            let new = last.iter().filter(|(_, at)| **at > *known);
            untold.extend(new.map(|(id, _)| *id).filter(|id| has_touched(*id)));
            *known = count;
        }
        untold.remove(&partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_read_there_is_told_once() {
        let setbacks = Setbacks::default();
        let (one, two, new) = (
            KnownLosses::default(),
            KnownLosses::default(),
            KnownLosses::default(),
        );
        let [here, there] = [PartitionId(1), PartitionId(2)];
        assert!(!setbacks.concern(&one, here, |_| true));
        // The first client hears of the loss by the reply that it waits for.
        setbacks.note(here, Some(&one));
        assert!(!setbacks.concern(&one, here, |_| true));
        assert!(!setbacks.concern(&two, there, |_| true));
        assert!(setbacks.concern(&two, here, |_| true));
        assert!(!setbacks.concern(&two, here, |_| true));
        assert!(!setbacks.concern(&new, here, |_| false));
        setbacks.note(here, None);
        for caller in [&one, &two, &new] {
            assert!(setbacks.concern(caller, here, |id| id == here));
        }
    }
}
