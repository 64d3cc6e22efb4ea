//! Replies of another owner that wait until this node's own copy has the writes before them.
//!
//! A client that has got a job reads its hash and deletes it, both on its own node. So that node must
//! have the hash first: a delete removes only what is there. Such writes are almost always on their
//! way. If they stay away, the reply is given all the same, and reads go to other owners (`seen`).

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::clock::{DotSet, NodeId};
use crate::machine::Instant;
use crate::node::Data;
use crate::node::effect::{Call, Effect, Note};
use crate::node::lock_order::{Ordered, Rank};
use crate::placement::PartitionId;

/// How long replies wait. A fetch takes less, unless much is missing or the network is cut.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// After this time a push is taken for lost, and its write is fetched.
const FETCH_AFTER: Duration = Duration::from_millis(10);

/// Most sets of writes that are waited for. Each reply adds one per partition at most.
const AWAITED_MAX: usize = 16_384;

/// How long after a pop the primaries of a sharded cluster answer this node's reads. Several rounds
/// of sync have brought its own copies up to date by then.
const READ_AT_PRIMARIES_FOR: Duration = Duration::from_secs(10);

/// The writes that replies wait for, oldest first. Later writes do not delay an earlier reply.
pub(crate) struct Barrier<W> {
    awaited: Ordered<VecDeque<MissingWrites<W>>>,
    /// Whether there are any, so that most messages take no lock here.
    is_closed: AtomicBool,
    /// Until when reads go to the primaries, in milliseconds of the monotonic clock.
    at_primaries_until_ms: AtomicU64,
}

struct MissingWrites<W> {
    partition: PartitionId,
    dots: DotSet,
    /// The owner that has them.
    at: NodeId,
    since: Instant,
    /// When they are to be fetched next.
    due: Instant,
    /// The replies that came next.
    replies: Vec<Effect<W>>,
}

impl<W> Barrier<W> {
    pub(crate) fn new() -> Self {
        Self {
            awaited: Ordered::new(Rank::Node, VecDeque::new()),
            is_closed: AtomicBool::new(false),
            at_primaries_until_ms: AtomicU64::new(0),
        }
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Takes the replies out of `effects[from..]`, if writes are awaited.
    pub(super) fn hold(&self, effects: &mut Vec<Effect<W>>, from: usize) {
        if self.is_closed()
            && let Some(last) = self.awaited.lock().back_mut()
        {
            last.replies.extend(
                effects.extract_if(from.., |effect| matches!(effect, Effect::Reply { .. })),
            );
        }
    }

    /// A client may get an item in a sharded cluster. The queue's primary does not know what the
    /// producer wrote to other partitions; but each acknowledged write is on its own key's primary.
    pub(super) fn read_at_primaries(&self, now: Instant) {
        self.at_primaries_until_ms
            .fetch_max(millis(now + READ_AT_PRIMARIES_FOR), Ordering::Relaxed);
    }

    pub(super) fn reads_at_primaries(&self, now: Instant) -> bool {
        millis(now) < self.at_primaries_until_ms.load(Ordering::Relaxed)
    }

    /// When missing writes are to be fetched.
    pub(crate) fn due(&self) -> Option<Instant> {
        Some(self.awaited.lock().front()?.due)
    }
}

fn millis(at: Instant) -> u64 {
    at.since(Instant::default()).as_millis() as u64
}

impl<W> Data<W> {
    /// The next reply of `at` depends on these writes. Clients must find them afterwards.
    pub(crate) fn depend_on(&self, now: Instant, at: NodeId, partition: PartitionId, dots: DotSet) {
        let (view, has_missed) = (self.view(), self.gate.has_missed());
        let Some(shard) = self.known_shard(partition) else {
            return;
        };
        let mut awaited = self.barrier.awaited.lock();
        let shard = &mut *shard.lock();
        let Some(clock) = shard.partitions.get(&partition).map(|copy| copy.clock()) else {
            return;
        };
        let serves = shard.serves(&view, partition);
        let seen = &mut shard.forwards.seen;
        if !serves || has_missed || !view.has_terms() || seen.is_ahead_of(partition, clock) {
            seen.require(partition, &dots, at);
        } else if !clock.covers(&dots) {
            awaited.push_back(MissingWrites {
                partition,
                dots,
                at,
                since: now,
                due: now + FETCH_AFTER,
                replies: Vec::new(),
            });
            self.barrier.is_closed.store(true, Ordering::SeqCst);
        }
    }

    /// Gives the replies whose writes have arrived, or that have waited for too long.
    pub(crate) fn release_replies(&self, call: &mut Call<'_, W>) {
        if !self.barrier.is_closed() {
            return;
        }
        let mut awaited = self.barrier.awaited.lock();
        while let Some(first) = awaited.front() {
            let partition = first.partition;
            let mut shard = self.shard(partition).lock();
            if shard
                .partition(partition)
                .is_some_and(|copy| !copy.clock().covers(&first.dots))
            {
                if call.now.mono.since(first.since) < WAIT_MAX && awaited.len() <= AWAITED_MAX {
                    return;
                }
                shard
                    .forwards
                    .seen
                    .require(partition, &first.dots, first.at);
                call.push(Effect::Note(Note::ReadsElsewhere { partition }));
            }
            call.extend(
                awaited
                    .pop_front()
                    .into_iter()
                    .flat_map(|first| first.replies),
            );
        }
        self.barrier.is_closed.store(false, Ordering::SeqCst);
    }

    /// Fetches the awaited writes whose pushes are late.
    pub(crate) fn fetch_awaited(&self, call: &mut Call<'_, W>) {
        self.release_replies(call);
        let (mut awaited, mut late) = (self.barrier.awaited.lock(), BTreeSet::new());
        for one in awaited
            .iter_mut()
            .take_while(|one| one.due <= call.now.mono)
        {
            one.due = call.now.mono + FETCH_AFTER;
            late.insert(one.partition);
        }
        drop(awaited);
        let view = self.view();
        for partition in late {
            self.fetch_seen(call, &view, partition);
        }
    }
}
