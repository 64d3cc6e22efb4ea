//! Counters of the runtime.

use std::sync::atomic::{AtomicU64, Ordering};

use netdb_core::object::CollectionKind;
use netdb_node::replication::PeerMessage;
use netdb_node::request::{Reply, Request};

use crate::system::striped::Striped;

/// A number that any task may increase. It does not order memory accesses.
#[derive(Debug, Default)]
pub struct Counter(Striped<AtomicU64>);

impl Counter {
    /// Counts `n` more.
    pub fn add(&self, n: usize) {
        self.0.own().fetch_add(n as u64, Ordering::Relaxed);
    }

    /// Counts one more.
    pub fn one(&self) {
        self.add(1);
    }

    /// The count so far.
    pub fn value(&self) -> u64 {
        self.0
            .all()
            .map(|part| part.load(Ordering::Relaxed))
            .fold(0, u64::wrapping_add)
    }

    /// Counts from zero again.
    pub fn reset(&self) {
        self.0
            .all()
            .for_each(|part| part.store(0, Ordering::Relaxed));
    }
}

macro_rules! counters {
    ($($(#[$doc:meta])* $field:ident,)*) => {
        /// Counters since the node started. They only grow.
        #[derive(Debug, Default)]
        pub(super) struct Counters { $($(#[$doc])* pub(super) $field: Counter,)* }

        impl Counters {
            /// Every counter with its name, in the order of the fields.
            pub(super) fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($field), self.$field.value())),*].into_iter()
            }
        }
    };
}

counters! {
    /// Datagrams that the kernel accepted for sending.
    udp_datagrams_sent,
    /// Bytes of sent datagrams, without IP and UDP headers.
    udp_bytes_sent,
    /// Datagrams received.
    udp_datagrams_received,
    /// Bytes of received datagrams.
    udp_bytes_received,
    /// Datagrams that the kernel did not accept: its buffer was full or it had no route.
    udp_send_failed,
    /// Authentic datagrams whose content this version does not understand.
    datagrams_dropped_malformed,
    /// Datagrams about node facts that were dropped because their reader was behind.
    facts_dropped_full,
    /// Messages about node facts that could not be decoded.
    facts_dropped_malformed,
    /// Restarts of the node facts' server after it ended.
    facts_restarts,
    /// Datagrams about node facts from processes that are not admitted as members.
    facts_dropped_stranger,
    /// Rounds of the membership loop that came too late.
    loop_stalls,
    /// Bytes written to peer streams, encryption overhead included.
    peer_bytes_sent,
    /// Bytes read from peer streams, encryption overhead included.
    peer_bytes_received,
    /// Data messages written to peer streams.
    peer_messages_sent,
    /// Data messages read from peer streams.
    peer_messages_received,
    /// Frames written to peer streams; under load many messages share one.
    peer_frames_sent,
    /// Links to peers that came up.
    links_opened,
    /// Links to peers that went down.
    links_closed,
    /// Streams refused or cut because the peer broke a rule.
    streams_refused,
    /// Incoming streams dropped because there were too many.
    streams_over_limit,
    /// Dropped pushes: no link, a full queue, or a broken link. Sync delivers the writes later.
    pushes_dropped,
    /// Other messages to peers that were dropped: no link, a full queue, or a broken link.
    messages_dropped,
    /// Published messages that were dropped on the way to a peer: no link, a full queue, or a
    /// broken link. They are sent again while this node keeps them.
    published_dropped,
    /// Copies of partitions that this node deleted because they moved to other members.
    copies_dropped,
    /// Replies to clients that had gone.
    replies_unclaimed,
    /// Comparisons with a peer after which everything that differed was fetched.
    syncs_finished,
    /// Keys fetched by comparisons with peers.
    sync_keys_fetched,
    /// Partitions fetched by a full sync.
    full_syncs,
    /// Requests for a full sync that had to wait.
    full_syncs_deferred,
    /// Messages about data that were refused as invalid.
    data_refused,
    /// Comparisons that found different data under equal clocks.
    data_diverged,
    /// Failures of the storage engine.
    storage_errors,
    /// Fsyncs that forced new writes to disk.
    disk_syncs,
    /// Reads by this node's clients that found their key.
    lookups_found,
    /// Reads by this node's clients whose key did not exist.
    lookups_missed,
}

/// Whether an empty reply to this read counts as a keyspace miss. A missing field of a hash counts,
/// because caches keep their entries in hashes. A missing member of a set does not.
pub(super) fn is_lookup(request: &Request) -> bool {
    !matches!(
        request,
        Request::Ask {
            kind: CollectionKind::Set,
            ..
        }
    )
}

impl Counters {
    /// Counts a client's read, given [`is_lookup`] of the request. Replies to other requests do not
    /// count.
    pub(super) fn looked_up(&self, is_lookup: bool, reply: &Reply) {
        let is_found = match reply {
            Reply::Value(value) => value.is_some(),
            Reply::Version(version) => version.is_some(),
            Reply::Exists(exists) => *exists,
            Reply::Held(held) => held.is_some(),
            Reply::Values(values) => values.iter().any(Option::is_some),
            Reply::Elements { elements, .. } => !elements.is_empty(),
            Reply::Each(values) => {
                let found = values.iter().flatten().count();
                self.lookups_found.add(found);
                return self.lookups_missed.add(values.len() - found);
            }
            _ => return,
        };
        if is_found {
            self.lookups_found.one();
        } else if is_lookup {
            self.lookups_missed.one();
        }
    }

    /// Counts a message that will not be written.
    pub(super) fn dropped(&self, message: &PeerMessage) {
        match message {
            PeerMessage::Push { .. } => self.pushes_dropped.one(),
            PeerMessage::Broadcast(message) if let Some(burst) = message.published() => {
                self.published_dropped.add(burst.messages().len())
            }
            _ => self.messages_dropped.one(),
        }
    }
}
