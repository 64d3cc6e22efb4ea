//! Pushes that have reached the referee before a write that their writer had seen (PROTOCOL R70).
//!
//! The referee counts each write by the state that the writes before it have left. A write that arrived
//! after the write that replaces it would have no place in that order. The missing write is as a rule
//! on its way over another link, so the later push waits for it.

use std::time::Duration;

use netdb_core::clock::{ActorId, Clock};
use netdb_core::machine::Instant;
use netdb_core::object::Name;
use netdb_core::placement::PartitionId;
use netdb_replication::{Review, View};

use super::push_batch::{PushBatch, ReceivedPush};

/// After this time the missing write counts as lost. That is long enough for a busy machine, and the
/// push is still confirmed before its writer takes the referee for late.
const WAIT_MAX: Duration = Duration::from_millis(130);

/// Most batches that wait in one shard; further ones are applied at once. Each arrival looks at all of
/// them, and a writer sends one batch for each burst.
const WAITING_MAX: usize = 256;

/// Longer values never wait, because the memory that was granted to their frame ends with the frame.
const VALUE_BYTES_MAX: usize = 64 * 1024;

/// The waiting batches of one shard, each with the time of its arrival, the oldest first.
#[derive(Default)]
pub(crate) struct CausalBuffer(Vec<(Instant, PushBatch)>);

impl CausalBuffer {
    /// Takes the pushes out of a batch that must wait.
    pub(crate) fn hold_early(
        &mut self,
        now: Instant,
        view: &View,
        clock: &Clock,
        batch: &mut PushBatch,
    ) {
        // Pushes that are sent again may come behind newer ones, or in one batch with their first copy. The
        // referee would count both copies.
        batch.pushes.sort_by_key(|one| one.push.dot);
        batch.pushes.dedup_by_key(|one| (one.push.dot, one.id));
        let ready = count_ready(view, clock, &batch.pushes);
        // The other parts of a bundle are being applied now, and a reader must see all parts or none.
        let cannot_wait = |one: &ReceivedPush| {
            let versions = &one.push.versions;
            versions.value_bytes() > VALUE_BYTES_MAX
                || versions.iter().any(|(_, of)| of.hlc.is_of_bundle())
        };
        if ready < batch.pushes.len()
            && self.0.len() < WAITING_MAX
            && !batch.pushes.iter().any(cannot_wait)
        {
            let pushes = batch.pushes.split_off(ready);
            self.0.push((now, PushBatch { pushes, ..*batch }));
        }
    }

    /// Takes waiting pushes whose predecessors are in the clock of their copy now.
    pub(crate) fn take_ready(
        &mut self,
        view: &View,
        id: PartitionId,
        clock: &Clock,
    ) -> Option<PushBatch> {
        let mut of_copy = (self.0.iter().enumerate()).filter(|(_, of)| of.1.partition == id);
        let (at, ready) = of_copy.find_map(|(at, (_, batch))| {
            let ready = count_ready(view, clock, &batch.pushes);
            (ready > 0).then_some((at, ready))
        })?;
        Some(self.take(at, ready))
    }

    /// If a batch has waited for too long, takes the earliest waiting pushes of its writer. Those may have
    /// arrived after that batch.
    pub(crate) fn take_late(&mut self, now: Instant) -> Option<PushBatch> {
        let (_, late) = self.0.first().filter(|_| self.deadline() <= Some(now))?;
        let (at, earliest) = (self.0.iter().map(|(_, batch)| batch).enumerate())
            .filter(|(_, of)| (of.from, of.partition) == (late.from, late.partition))
            .min_by_key(|(_, of)| of.pushes.first().map(|one| one.push.dot))?;
        Some(self.take(at, first_in_a_row(&earliest.pushes).len()))
    }

    /// Takes the first `count` pushes of the batch at an index.
    fn take(&mut self, at: usize, count: usize) -> PushBatch {
        let (_, batch) = &mut self.0[at];
        if count == batch.pushes.len() {
            return self.0.remove(at).1;
        }
        let pushes = batch.pushes.drain(..count).collect();
        PushBatch { pushes, ..*batch }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        Some(self.0.first()?.0 + WAIT_MAX)
    }
}

/// How many of a peer's pushes, from the first one on, follow only writes that the copy has.
fn count_ready(view: &View, clock: &Clock, pushes: &[ReceivedPush]) -> usize {
    let lacks = |actor: ActorId, n| clock.base(actor) < n && view.gets_pushes_of(actor.node);
    let has_others =
        |one: &ReceivedPush| one.has_predecessors_in(clock, |node| view.gets_pushes_of(node));
    match first_in_a_row(pushes) {
        run @ [first, ..] if !lacks(first.push.dot.actor, first.push.dot.n.saturating_sub(1)) => {
            let requests = run.chunk_by(are_of_one_deletion);
            let ready = requests.take_while(|own| own.iter().all(has_others));
            ready.map(<[_]>::len).sum()
        }
        _ => 0,
    }
}

/// The pushes before the first gap between their dots.
fn first_in_a_row(pushes: &[ReceivedPush]) -> &[ReceivedPush] {
    let mut runs = pushes.chunk_by(|one, next| next.push.dot.n.wrapping_sub(one.push.dot.n) <= 1);
    runs.next().unwrap_or_default()
}

/// Whether two neighbouring pushes delete one collection. The pushes of other requests all have the same
/// predecessors, but a deletion may take an element that its writer has got ahead of earlier writes.
fn are_of_one_deletion(one: &ReceivedPush, next: &ReceivedPush) -> bool {
    one.review == Review::Deletion
        && Name::collection_of(&one.push.key).is_some_and(|of| next.push.key.starts_with(of))
}
