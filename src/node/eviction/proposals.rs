//! Evictions that this node has asked the primary to decide.
//!
//! A script that has found a hash and then writes one field must not leave that field alone. A plain
//! delete cannot prevent that, nor can the referee, because the two need not share a row. As a decision
//! the eviction comes before the script or after it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Instant;
use netdb_core::object::{Lapse, Namespace};
use netdb_core::placement::PartitionId;
use netdb_decisions::{GroupInput, Inbox, Proposal};
use netdb_replication::{
    Call, Consistency, Effect, Ordered, Reply, ReplyTo, Request, RequestError,
};
use netdb_store::Partition;

use crate::copies::Copies;

/// Most evictions that wait for the primary. The decisions of clients may have to wait behind them, for
/// some milliseconds.
const OPEN_MAX: usize = 1_024;

/// A proposal is forgotten after this time. Its reply or its failure comes within seconds.
const OPEN_TIME_MAX: Duration = Duration::from_secs(60);

/// What the task that works on decisions leaves for the thread that evicts.
#[derive(Default)]
pub(super) struct EvictionReplies {
    replies: Vec<(Bytes, Reply)>,
    /// How many replies are still to come.
    awaited: usize,
}

impl EvictionReplies {
    /// Whether decisions wait to be taken, and no further reply is to come. Failures alone wait for
    /// the housekeeping, so that a primary that refuses is not asked again and again.
    pub(super) fn are_complete(&self) -> bool {
        let is_decided = |(_, reply): &(Bytes, Reply)| !matches!(reply, Reply::Failed(_));
        self.awaited == 0 && self.replies.iter().any(is_decided)
    }
}

/// The proposals whose replies the thread that evicts has not taken yet.
pub(super) struct EvictionProposals {
    inbox: Arc<Inbox>,
    replies: Arc<Ordered<EvictionReplies>>,
    /// When the eviction of each key was proposed.
    open: BTreeMap<Bytes, Instant>,
    /// The partitions for which a proposal has found no majority of the voters, and which have had no
    /// primary since. The owners nearby may all be within reach even so, as in a region that is cut off.
    without_majority: BTreeSet<PartitionId>,
}

impl EvictionProposals {
    pub(super) fn new(inbox: Arc<Inbox>, replies: Arc<Ordered<EvictionReplies>>) -> Self {
        Self {
            inbox,
            replies,
            open: BTreeMap::new(),
            without_majority: BTreeSet::new(),
        }
    }

    /// Whether decisions about the keys of a copy may be under way, and a majority can order an eviction
    /// among them. A node without other members has them under way only while a script uses the copy.
    pub(super) fn may_race(&self, copies: &Copies, copy: &Partition) -> bool {
        let view = copies.current_view();
        let owners = view.group(copy.id()).near();
        let has_majority = owners.within_reach() > owners.size() / 2
            && !copies.leases().is_isolated(Some(copy.id()))
            && !self.without_majority.contains(&copy.id());
        (copy.has_draft() || self.inbox.has_group()) && has_majority
    }

    /// Asks the primary to evict `key`, unless the key is proposed already or too many are.
    pub(super) fn propose(&mut self, call: &mut Call<'_>, key: &Bytes, only_expiring: bool) {
        if self.open.len() >= OPEN_MAX || self.open.contains_key(key) {
            return;
        }
        // A copy, because the key shares its buffer with a whole sample.
        let key = Bytes::copy_from_slice(key);
        self.open.insert(key.clone(), call.now().mono);
        self.replies.lock().awaited += 1;
        let (replies, evicted) = (self.replies.clone(), key.clone());
        let client = ReplyTo::Wait(Box::new(move |reply| {
            let effect = match reply {
                Reply::Deleted(Some(_)) => Effect::Expired {
                    key: evicted.clone(),
                    lapse: Lapse::Evicted,
                },
                _ => Effect::TakeIn,
            };
            let mut replies = replies.lock();
            replies.awaited = replies.awaited.saturating_sub(1);
            replies.replies.push((evicted, reply));
            effect
        }));
        let proposal = Proposal {
            request: Request::Evict { key, only_expiring },
            consistency: Consistency::default(),
            client: Some(client),
            is_optional: false,
        };
        self.inbox.post(call, GroupInput::Request(proposal));
    }

    /// Closes the proposals that have a reply. Returns the keys that were decided.
    pub(super) fn take_replies(&mut self, copies: &Copies, now: Instant) -> Vec<Bytes> {
        let (replies, mut decided) = (std::mem::take(&mut self.replies.lock().replies), Vec::new());
        for (key, reply) in replies {
            self.open.remove(&key);
            match reply {
                Reply::Failed(RequestError::NoMajority { .. } | RequestError::NoSeed { .. }) => {
                    (self.without_majority).insert(copies.keyspace().partition_of(&key));
                }
                // Any other failure leaves the key to a later proposal.
                Reply::Failed(_) => {}
                _ => decided.push(key),
            }
        }
        (self.without_majority).retain(|id| self.inbox.lacks_primary(*id));
        self.open
            .retain(|_, since| now.since(*since) < OPEN_TIME_MAX);
        decided
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// How many keys of these namespaces are about to go.
    pub(super) fn count_in(&self, namespaces: u128) -> u64 {
        let is_meant = |key: &&Bytes| Namespace::of(key).bit() & namespaces != 0;
        self.open.keys().filter(is_meant).count() as u64
    }
}
