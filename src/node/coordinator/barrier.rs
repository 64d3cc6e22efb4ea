//! Replies of another owner that wait until this node's own copy has the writes before them.
//!
//! A client that has got a job reads its hash and deletes it, both on its own node. So that node must
//! have the hash first: a delete removes only what is there. Such writes are almost always on their
//! way. If they stay away, the reply is given all the same, and reads go to other owners (`seen`).
//!
//! Published messages wait in the same way, for the writes that their sender has announced
//! (`notifications`). The caller of the node holds them, and asks when they may pass.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Effect, Ordered, Rank};

use super::wait::Wanted;

/// How long after a pop the primaries of a sharded cluster answer this node's reads. Several rounds
/// of sync have brought its own copies up to date by then.
const READ_AT_PRIMARIES_FOR: Duration = Duration::from_secs(10);

/// The writes that replies wait for, oldest first. Later writes do not delay an earlier reply.
pub struct Barrier {
    pub(super) awaited: Ordered<VecDeque<MissingWrites>>,
    /// Whether there are any, so that most messages take no lock here.
    pub(super) is_closed: AtomicBool,
    /// How many have left `awaited` since the start.
    pub(super) passed: AtomicU64,
    /// A bit for each shard with writes that this node's next message could overtake.
    unannounced: AtomicU64,
    /// Until when reads go to the primaries, in milliseconds of the monotonic clock.
    at_primaries_until_ms: AtomicU64,
}

pub(super) struct MissingWrites {
    pub(super) partition: PartitionId,
    pub(super) wanted: Wanted,
    /// The owner that has them.
    pub(super) at: NodeId,
    /// When they are to be fetched next.
    pub(super) due: Instant,
    /// The replies that came next.
    pub(super) replies: Vec<Effect>,
}

impl Barrier {
    pub(crate) fn new() -> Self {
        Self {
            awaited: Ordered::new(Rank::Node, VecDeque::new()),
            is_closed: AtomicBool::new(false),
            passed: AtomicU64::new(0),
            unannounced: AtomicU64::new(0),
            at_primaries_until_ms: AtomicU64::new(0),
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Takes the replies out of `effects[from..]`, if writes are awaited.
    pub(super) fn hold(&self, effects: &mut Vec<Effect>, from: usize) {
        if self.is_closed()
            && let Some(last) = self.awaited.lock().back_mut()
        {
            last.replies.extend(
                effects.extract_if(from.., |effect| matches!(effect, Effect::Reply { .. })),
            );
        }
    }

    /// How many will have passed with the last of those that are awaited now, if there are any.
    pub fn end(&self) -> Option<u64> {
        let awaited = self.is_closed().then(|| self.awaited.lock())?;
        Some(self.passed.load(Ordering::SeqCst) + awaited.len() as u64)
    }

    /// Whether the writes up to that end have arrived, or are read from other owners.
    pub fn has_passed(&self, end: u64) -> bool {
        self.passed.load(Ordering::SeqCst) >= end
    }

    /// Marks the shard at this place. While nothing is published, this only reads.
    pub(super) fn mark_unannounced(&self, shard: usize) {
        if self.unannounced.load(Ordering::SeqCst) & bit(shard) == 0 {
            self.unannounced.fetch_or(bit(shard), Ordering::SeqCst);
        }
    }

    /// The next message overtakes no write that this node has, whichever node has made it.
    pub fn announce_all_writes(&self) {
        self.unannounced.store(u64::MAX, Ordering::SeqCst);
    }

    /// Those of all `shards` that were marked since the last call.
    pub(super) fn take_unannounced<'a, S>(&self, shards: &'a [S]) -> impl Iterator<Item = &'a S> {
        let marked = self.unannounced.swap(0, Ordering::SeqCst);
        let all = shards.iter().enumerate();
        all.filter_map(move |(at, shard)| (marked & bit(at) != 0).then_some(shard))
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

fn bit(shard: usize) -> u64 {
    1 << (shard % u64::BITS as usize)
}

fn millis(at: Instant) -> u64 {
    at.since(Instant::default()).as_millis() as u64
}
