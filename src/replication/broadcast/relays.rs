//! The bursts of other nodes that this node may have to pass on (lazy reliable broadcast, PROTOCOL R111).
//!
//! A publisher that fails cannot repeat its bursts for a member that lacks them. So each receiver keeps a burst until
//! its publisher reports that all members have it, and relays the kept bursts if it loses the publisher.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;

use super::{Burst, KEPT_BYTES_MAX, KEPT_FOR, Publisher};

/// The bursts of other nodes that some member may lack. They take as much memory and time as those of an outbox.
#[derive(Debug, Default)]
pub(super) struct Relays {
    publishers: BTreeMap<Publisher, UnstableBursts>,
    bytes: usize,
}

/// Consecutive bursts of one publisher, each with the time of its arrival.
#[derive(Debug, Default)]
struct UnstableBursts {
    bursts: VecDeque<(Arc<Burst>, Instant)>,
    bytes: usize,
}

impl UnstableBursts {
    /// Drops the oldest bursts while `is_needless` holds for them. Returns their bytes.
    fn drop_while(&mut self, is_needless: impl Fn(&Burst, Instant) -> bool) -> usize {
        let before = self.bytes;
        while let Some((burst, _)) =
            (self.bursts).pop_front_if(|(burst, at)| is_needless(burst, *at))
        {
            self.bytes -= burst.bytes();
        }
        before - self.bytes
    }

    /// A relay travels in an empty burst. Relays of empty bursts alone could therefore go on for ever.
    fn has_messages(&self) -> bool {
        (self.bursts.iter()).any(|(burst, _)| !burst.messages.is_empty())
    }
}

impl Relays {
    /// Keeps the next burst of a publisher. If memory is short, the publisher with the most loses its oldest.
    pub(super) fn keep(&mut self, now: Instant, burst: &Arc<Burst>) {
        let (of, bytes) = (
            self.publishers.entry(burst.publisher).or_default(),
            burst.bytes(),
        );
        of.bursts.push_back((Arc::clone(burst), now));
        of.bytes += bytes;
        self.bytes += bytes;
        self.bytes -= of.drop_while(|kept, _| kept.number < burst.stable);
        while self.bytes > KEPT_BYTES_MAX
            && let Some(most) = self.publishers.values_mut().max_by_key(|of| of.bytes)
            && let Some(oldest) = most.bursts.front().map(|(burst, _)| burst.number)
        {
            self.bytes -= most.drop_while(|kept, _| kept.number == oldest);
        }
    }

    /// Drops the bursts that their publishers have dropped by now. Returns whether [relays are due](Self::take_due).
    pub(super) fn handle_timeout(
        &mut self,
        now: Instant,
        is_reachable: impl Fn(&NodeId) -> bool,
    ) -> bool {
        self.publishers.retain(|_, of| {
            self.bytes -= of.drop_while(|_, arrived| now.since(arrived) > KEPT_FOR);
            of.bursts.shrink_to(4 * of.bursts.len());
            !of.bursts.is_empty()
        });
        (self.publishers.iter())
            .any(|(publisher, of)| !is_reachable(&publisher.node) && of.has_messages())
    }

    /// Takes the bursts of the publishers that cannot be reached.
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        is_reachable: impl Fn(&NodeId) -> bool,
    ) -> Vec<Arc<Burst>> {
        let lost = (self.publishers).extract_if(.., |publisher, of| {
            !is_reachable(&publisher.node) && of.has_messages()
        });
        let bursts = lost.flat_map(|(_, of)| {
            self.bytes -= of.bytes;
            of.bursts
        });
        Vec::from_iter(bursts.map(|(burst, arrived)| burst.older_by(now.since(arrived))))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;

    use super::super::{NewBurst, Outbox};
    use super::*;

    const NOW: Instant = Instant::ZERO;

    /// An outbox that keeps its bursts for a member that is away.
    fn outbox(node: u64) -> Outbox {
        let mut outbox = Outbox::new(NodeId(node), 1);
        outbox.set_members(&[NodeId(9)].into());
        outbox
    }

    fn add(outbox: &mut Outbox, bytes: usize) -> Arc<Burst> {
        let messages = [(Bytes::new(), vec![0; bytes].into())].into();
        outbox.add(
            NOW,
            NewBurst {
                messages,
                ..NewBurst::default()
            },
        )
    }

    /// The node and the number of each burst that is relayed when all publishers are lost.
    fn relayed(relays: &mut Relays) -> Vec<(u64, u64)> {
        let due = relays.take_due(NOW, |_| false);
        Vec::from_iter(
            due.iter()
                .map(|burst| (burst.publisher.node.0, burst.number)),
        )
    }

    #[test]
    fn only_the_unstable_bursts_of_a_lost_publisher_are_relayed_and_only_once() {
        let (mut relays, mut outbox) = (Relays::default(), outbox(1));
        relays.keep(NOW, &add(&mut outbox, 1));
        outbox.set_members(&[].into());
        outbox.handle_timeout(NOW + Duration::from_secs(1), |_| true);
        (0..2).for_each(|_| relays.keep(NOW, &add(&mut outbox, 1)));
        assert!(!relays.handle_timeout(NOW, |_| true) && relays.handle_timeout(NOW, |_| false));
        assert_eq!(relayed(&mut relays), [(1, 1), (1, 2)]);
        relays.keep(NOW, &outbox.add(NOW, NewBurst::default()));
        assert_eq!(relayed(&mut relays), []);
        relays.handle_timeout(NOW + 2 * KEPT_FOR, |_| true);
        assert_eq!((relays.bytes, relays.publishers.len()), (0, 0));
    }

    #[test]
    fn large_publishers_leave_room_for_a_small_one() {
        let (mut relays, mut outboxes) = (Relays::default(), [1, 2, 3].map(outbox));
        relays.keep(NOW, &add(&mut outboxes[0], 1));
        for at in [1, 1, 2, 2] {
            relays.keep(NOW, &add(&mut outboxes[at], KEPT_BYTES_MAX * 2 / 5));
        }
        assert_eq!(relayed(&mut relays), [(1, 0), (2, 1), (3, 1)]);
    }
}
