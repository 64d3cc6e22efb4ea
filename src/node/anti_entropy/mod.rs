//! Keeps replicas equal, besides the pushes of writes: digests, deltas, full syncs, and the
//! recovery of data that a disk has lost.

mod compare;
mod dead_actors;
mod early_fetches;
mod install;
mod pull;
mod watermarks;

use std::collections::BTreeMap;
use std::iter;
use std::mem;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::{Instant, Machine, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, Input, Note, Ordered, OrderedGuard, Output, Pacer, Rank, SyncParams,
    Synchronizer, View,
};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use self::dead_actors::tell_closing;
use self::watermarks::FarMember;
use crate::copies::Copies;
use crate::copies::stats::DataStats;
use crate::shard::lost_writes::Losses;
use crate::shard::sync::digest_of;

pub(crate) use early_fetches::EarlyFetches;
pub use watermarks::RegionLag;

/// What anti-entropy has found, for the parts of the node that are built on it.
pub(crate) enum SyncEvent {
    /// A peer knows the roster with this fingerprint.
    KnowsRoster(NodeId, u64),
    /// So many bytes of a partition have come from a peer.
    Fetched { partition: PartitionId, bytes: u64 },
    /// All that differed from some peer has been fetched.
    Finished,
}

/// Compares the copies with those of peers, and fetches what they lack.
pub struct AntiEntropy {
    copies: Arc<Copies>,
    synchronizer: Ordered<Synchronizer>,
    pacer: Ordered<Pacer>,
    /// The members of other regions.
    far_members: Ordered<BTreeMap<NodeId, FarMember>>,
    losses: Ordered<Losses>,
    /// Bytes of keys and values that syncs have fetched since the start.
    fetched_bytes: AtomicU64,
    /// The number of the fsync for which promises about dead actors wait; 0 if none wait.
    promises_await: AtomicU64,
    /// Events for the other parts. The node takes them in the call that has caused them, or in its
    /// next one.
    events: Ordered<Vec<SyncEvent>>,
    /// For the ids of watermarks.
    rng: Ordered<SmallRng>,
}

impl AntiEntropy {
    pub(crate) fn new(
        copies: Arc<Copies>,
        params: SyncParams,
        rate: NonZeroU64,
        mut rng: SmallRng,
        now: Now,
    ) -> Self {
        let synchronizer = Synchronizer::new(params, SmallRng::seed_from_u64(rng.next_u64()), now);
        Self {
            copies,
            synchronizer: Ordered::new(Rank::Node, synchronizer),
            pacer: Ordered::new(Rank::Node, Pacer::new(rate)),
            far_members: Ordered::new(Rank::Node, BTreeMap::new()),
            losses: Ordered::new(Rank::Losses, Losses::default()),
            fetched_bytes: AtomicU64::new(0),
            promises_await: AtomicU64::new(0),
            events: Ordered::new(Rank::Detail, Vec::new()),
            rng: Ordered::new(Rank::Detail, rng),
        }
    }

    pub(crate) fn tune(&self, now: Now, interval: Duration, rate: NonZeroU64) {
        self.synchronizer.lock().set_interval(now, interval);
        self.pacer.lock().set_rate(rate);
    }

    /// Fetches no further pieces of long pulls until this time.
    pub(crate) fn pause(&self, until: Instant) {
        self.pacer.lock().pause(until);
    }

    /// Whether the rate delays a fetch.
    #[cfg(any(test, feature = "testing"))]
    pub fn is_paced(&self) -> bool {
        self.pacer.lock().deadline().is_some()
    }

    /// An id for a question about a peer's writes.
    pub(crate) fn new_id(&self) -> u64 {
        self.rng.lock().next_u64()
    }

    pub(crate) fn take_events(&self) -> Vec<SyncEvent> {
        mem::take(&mut self.events.lock())
    }

    fn report(&self, event: SyncEvent) {
        self.events.lock().push(event);
    }

    /// Acts on a new view.
    pub(crate) fn follow(&self, call: &mut Call<'_>, view: &View) {
        self.pacer
            .lock()
            .retain(|peer| view.reachable.contains(&peer));
        self.synchronizer.lock().set_far(view.far_members());
        self.handle(call, Input::Reachable(view.reachable.clone()));
    }

    /// Goes on with the pulls and comparisons that are due.
    pub(crate) fn handle_timeout(&self, call: &mut Call<'_>) {
        let due = self.pacer.lock().take_due(call.now().mono);
        for (partition, peer) in due {
            self.ask_on(call, peer, partition);
        }
        let mut sync = self.synchronizer.lock();
        sync.handle_timeout(call.now());
        self.drain(call, sync);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let paced = self.pacer.lock().deadline();
        self.synchronizer
            .lock()
            .poll_timeout()
            .into_iter()
            .chain(paced)
            .min()
    }

    /// Reports lost writes, asks far members for watermarks, and looks for copies to install.
    pub(crate) fn keep_house(&self, call: &mut Call<'_>, view: &View) {
        let mut losses = self.losses.lock();
        for mut shard in self.copies.each_shard() {
            losses.join(shard.sync.take_losses());
        }
        call.extend(losses.take_settled().into_iter().map(Effect::Note));
        drop(losses);
        for (peer, late) in self.ask_for_watermarks(call, view) {
            self.differ(call, peer, late, false);
        }
        self.look_for_arrivals(call.now());
    }

    /// Whether this node, since its start, has at some time had everything that some peer had.
    pub fn is_caught_up(&self) -> bool {
        self.synchronizer.lock().is_caught_up()
    }

    /// Whether this node has all but the most recent writes of every member.
    pub(crate) fn is_in_step(&self) -> bool {
        self.synchronizer.lock().is_in_step()
    }

    /// With how many of these peers this node has been in sync since it started or last lost data.
    pub(crate) fn count_even(&self, peers: &[NodeId]) -> usize {
        let sync = self.synchronizer.lock();
        peers
            .iter()
            .filter(|peer| sync.has_been_even_with(**peer))
            .count()
    }

    /// This node may have lost data, so it counts as in sync with nobody.
    pub(crate) fn fall_back(&self) {
        self.synchronizer.lock().fall_back();
    }

    /// Sums over all partitions, with the figures of the syncs.
    pub(crate) fn stats(&self) -> DataStats {
        let sync_backlog = self.synchronizer.lock().backlog() as u64;
        DataStats {
            sync_backlog,
            fetched_bytes: self.fetched_bytes.load(Relaxed),
            ..self.copies.stats()
        }
    }

    /// Fetches from `peer` if this copy lacks anything of `seen`, the clock of the peer's copy.
    pub fn fetch_if_behind(
        &self,
        now: Now,
        peer: NodeId,
        partition: PartitionId,
        seen: &Clock,
        effects: &mut Vec<Effect>,
    ) {
        if self
            .copies
            .copy_is(partition, |copy| !copy.clock().dominates(seen))
        {
            self.differ(&mut Call::new(now, effects), peer, vec![partition], false);
        }
    }

    pub(crate) fn differ(
        &self,
        call: &mut Call<'_>,
        peer: NodeId,
        mut partitions: Vec<PartitionId>,
        mutual: bool,
    ) {
        // A node fetches only partitions that it should hold.
        let view = self.copies.view();
        partitions.retain(|id| view.group(*id).should_hold);
        self.handle(
            call,
            Input::Differ {
                peer,
                partitions,
                mutual,
            },
        );
    }

    pub(crate) fn handle(&self, call: &mut Call<'_>, input: Input) {
        let mut sync = self.synchronizer.lock();
        sync.handle(call.now(), input);
        self.drain(call, sync);
    }

    /// Turns the synchroniser's outputs into messages, after releasing its lock.
    fn drain(&self, call: &mut Call<'_>, mut sync: OrderedGuard<'_, Synchronizer>) {
        let outputs = Vec::from_iter(iter::from_fn(|| sync.poll_output()));
        drop(sync);
        let view = self.copies.view();
        for output in outputs {
            match output {
                Output::Compare(to) => self.compare_with(call, to),
                // The write gate is closed, so the rows could not be stored. The pull times out.
                Output::Pull(_) if self.copies.gate().is_closed() => {}
                // The partition was assigned to other members while its pull waited.
                Output::Pull(pull) if !view.group(pull.partition).should_hold => {
                    let (peer, partition) = (pull.peer, pull.partition);
                    self.handle(call, Input::Done { peer, partition });
                }
                Output::Pull(pull) => {
                    self.on_copy(pull.partition, |_, copy| {
                        if let Some(question) = digest_of(copy, pull.mutual) {
                            call.send(pull.peer, question);
                        }
                        tell_closing(call, pull.peer, copy);
                    });
                }
                Output::Finished(peer, tally) => {
                    call.note(Note::Synced { peer, tally });
                    self.report(SyncEvent::Finished);
                }
            }
        }
    }
}
