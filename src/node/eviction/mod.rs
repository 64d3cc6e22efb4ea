//! Eviction: keeps a node's data within its limits, by deleting keys or by refusing writes.
//!
//! An eviction is an ordinary delete of all that this node has of a key (R43): it has a dot, it
//! spreads like any write, and a concurrent write survives it. Every owner evicts by what it holds
//! itself, and needs nobody (R44). So it works on each side of a split, and on a node with less
//! memory than the others. But while decisions can be made, a collection, a number or a string
//! with pages is evicted by a decision (`proposals`), so that no concurrent decision leaves a part of it.
//!
//! Clients that write make room themselves, a little before the limit, so they cannot outrun eviction.
//! Other nodes begin only at the limit. Owners tell each other of reads, so any of them can choose keys.

mod hand;
mod proposals;
mod room;
mod usage;
mod victims;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use netdb_core::eviction::{DataLimits, EvictionPolicy};
use netdb_core::object::{DATABASES, Namespace};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_decisions::Inbox;
use netdb_replication::{Call, Ordered, PeerMessage, Rank, Request, RequestError};
use netdb_store::{KeyCounts, NoRoom, WeightCensus};

use self::proposals::{EvictionProposals, EvictionReplies};
use crate::copies::Copies;

/// For each namespace that takes no more data, the limit that it has reached.
type FullNamespaces = [Option<NoRoom>; DATABASES as usize];

/// The limits of a node's data, and what keeps the data within them.
pub struct Eviction {
    copies: Arc<Copies>,
    evictor: Ordered<Evictor>,
    replies: Arc<Ordered<EvictionReplies>>,
    /// The [weight of writes](netdb_store::Changes::weight) at which a limit may be near, and the
    /// limits are checked again.
    look_at: AtomicU64,
    /// The weight of writes at which a limit may be reached. A client then waits for the thread
    /// that evicts.
    wait_at: AtomicU64,
    /// Whether the last check of the limits has left work to do.
    has_work: AtomicBool,
    is_any_full: AtomicBool,
    full: Ordered<FullNamespaces>,
}

/// The state of the one thread that evicts at a time.
struct Evictor {
    limits: DataLimits,
    /// Whether the data has yet to be compared with these limits, for the log.
    are_limits_new: bool,
    hand: EvictionHand,
    proposals: EvictionProposals,
    counting: Option<WeightCensus>,
    /// Evicted keys that may have hidden rows left: one more than the open proposals at most.
    unfinished: Vec<Bytes>,
    /// The namespaces in which a full pass of the hand has found nothing to evict. They are skipped
    /// until the next housekeeping.
    barren: u128,
}

/// Where the search for keys goes on. It goes round all keys, as the hand of a clock.
#[derive(Default)]
struct EvictionHand {
    partition: PartitionId,
    namespace: Namespace,
    cursor: u64,
    /// The number of partitions that the hand has passed since it last found a key to evict.
    fruitless: u32,
}

/// One limit, and how much of it is used.
struct Pressure {
    /// The namespaces that count towards the limit, one bit each.
    namespaces: u128,
    room: NoRoom,
    /// From so many bytes on writes are refused, although keys can still be evicted.
    bytes_ceiling: u64,
    /// Whether the limit is on the memory that rows take here, and not on their weight.
    is_of_memory: bool,
    /// The bytes of an average key.
    key_bytes: u64,
    /// About the bytes that open proposals are going to free.
    leaving: u64,
}

/// What a node holds now.
struct DataUsage {
    pressures: Vec<Pressure>,
    policies: [EvictionPolicy; DATABASES as usize],
    counts: [KeyCounts; DATABASES as usize],
    weights: DataWeights,
}

/// What the data of a node counts towards limits.
struct DataWeights {
    of_each: [u64; DATABASES as usize],
    /// A partition that an earlier release has stored, and that the weights still lack.
    uncounted: Option<PartitionId>,
}

impl Eviction {
    /// Nodes begin at different partitions, so that they seldom evict the same keys.
    pub(crate) fn new(copies: Arc<Copies>, inbox: Arc<Inbox>) -> Self {
        let first = (copies.me().0 % u64::from(copies.keyspace().partitions)) as u16;
        let replies = Arc::<Ordered<EvictionReplies>>::default();
        let evictor = Evictor {
            limits: DataLimits::default(),
            are_limits_new: false,
            hand: EvictionHand {
                partition: PartitionId(first),
                ..EvictionHand::default()
            },
            proposals: EvictionProposals::new(inbox, replies.clone()),
            counting: None,
            unfinished: Vec::new(),
            barren: 0,
        };
        Self {
            copies,
            evictor: Ordered::new(Rank::Node, evictor),
            replies,
            look_at: AtomicU64::new(0),
            wait_at: AtomicU64::new(0),
            has_work: AtomicBool::new(false),
            is_any_full: AtomicBool::new(false),
            full: Ordered::new(Rank::Detail, [None; DATABASES as usize]),
        }
    }

    /// Whether the next timeout should come soon, and may take some milliseconds.
    pub(crate) fn has_work(&self) -> bool {
        self.has_work.load(Ordering::Relaxed)
    }

    /// Tells the other owners which keys were read here. Without `tells_all`, it waits until there
    /// are many to tell.
    pub(crate) fn tell_reads(&self, call: &mut Call<'_>, tells_all: bool) {
        let mut of_peers = BTreeMap::<_, Vec<u64>>::new();
        for (id, hash) in self.copies.changes().history().take_untold(tells_all) {
            for peer in &self.copies.current_view().group(id).reachable_owners {
                of_peers.entry(*peer).or_default().push(hash);
            }
        }
        for (peer, hashes) in of_peers {
            call.send(peer, PeerMessage::Used(hashes));
        }
    }

    /// Fails while the disk is so full that clients may only remove data.
    pub fn check_disk(&self) -> Result<(), RequestError> {
        let gate = self.copies.gate();
        let why = gate.why_refused(false);
        why.filter(|_| gate.why_refused(true).is_none())
            .map_or(Ok(()), |why| Err(RequestError::WritesStopped(why)))
    }

    /// Refuses a write for which the disk or the memory has no room.
    pub(crate) fn admit(&self, request: &Request) -> Result<(), RequestError> {
        if let Some(why) = self.copies.gate().why_refused(!request.adds()) {
            return Err(RequestError::WritesStopped(why));
        }
        if !request.adds() {
            return Ok(());
        }
        match self.check_memory(
            request
                .key()
                .map_or(Namespace::PLAIN, |key| Namespace::of(key)),
        ) {
            // The cluster's own records have their own bounds. A full node still needs them: the
            // script that empties it must be loaded first.
            Err(_) if request.partition(&self.copies.keyspace()) == SYSTEM => Ok(()),
            checked => checked,
        }
    }
}
