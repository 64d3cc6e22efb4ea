//! Calls the data plane and carries out its effects: messages, replies, notes. They run in their
//! order, after the data plane's locks are released.

pub(crate) mod commits;
pub(crate) mod fsync;
pub(crate) mod notes;
pub(crate) mod turn;

use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{debug, info, warn};
use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_node::long_traffic::LongTraffic;
use netdb_node::replication::{PeerMessage, Reply};
use netdb_node::{Effect, Note};
use tokio::time::{Instant, timeout_at};

use crate::core::Core;
use crate::session::ReplyWaiter;
use crate::system::background::aside;
use crate::system::limiter::log_limited;
use crate::transport::queue::room_after;

/// A sync that fetched this many keys is always logged.
const SYNC_WORTH_TELLING: u64 = 1_000;

impl Core {
    /// Passes a peer's `messages` about data to the data plane, and leaves the list empty.
    /// `effects` is a buffer for what follows from them, empty before and after.
    pub(crate) fn receive(
        &self,
        from: NodeId,
        messages: &mut Vec<PeerMessage>,
        effects: &mut Vec<Effect>,
    ) {
        self.counters.peer_messages_received.add(messages.len());
        let kept = room_after(messages.len());
        effects.reserve(messages.len());
        if self.reads_slowly() {
            self.read_ahead(&self.data.copies().missing_for_all(messages));
        }
        let now = self.clock.now();
        self.near_disk(|| {
            self.data
                .receive_all(now, from, messages.drain(..), effects)
        });
        self.execute(effects.drain(..));
        self.deliver_held();
        messages.shrink_to(kept);
        effects.shrink_to(kept);
    }

    /// Calls the data plane through `call` at the present time, and carries out the effects.
    pub(crate) fn act<T>(&self, call: impl FnOnce(Now, &mut Vec<Effect>) -> T) -> T {
        let mut effects = Vec::new();
        let done = call(self.clock.now(), &mut effects);
        self.execute(effects);
        done
    }

    /// Carries out effects of the data plane.
    pub(crate) fn execute(&self, effects: impl IntoIterator<Item = Effect>) {
        let mut is_flushed = false;
        for effect in effects {
            // Links flush before they write.
            let stays_here = matches!(
                effect,
                Effect::Send { .. } | Effect::Queued | Effect::Decide | Effect::FsyncNow
            );
            if !stays_here && !std::mem::replace(&mut is_flushed, true) {
                self.data.copies().flush();
            }
            match effect {
                Effect::Send { to, message } => self.send(to, message),
                Effect::Reply { waiter, reply } => {
                    let Some(waiter) = waiter.into_client::<ReplyWaiter>() else {
                        continue;
                    };
                    let reply = match reply {
                        Reply::Failed(error) if self.data.cluster().has_met_nobody() => {
                            Reply::Failed(error.while_joining())
                        }
                        reply => reply,
                    };
                    self.counters.looked_up(waiter.is_lookup, &reply);
                    if !waiter.send(reply) {
                        self.counters.replies_unclaimed.one();
                    }
                }
                // The timer comes soon enough for what only waits.
                Effect::Queued => {}
                Effect::Decide => self.decide.notify_one(),
                Effect::Publish(messages) => self.publish_of_turn(&messages),
                Effect::FsyncNow => self.fsync_now.notify_one(),
                Effect::Run { turn, program } => self.begin_turn(turn, program),
                Effect::TakeIn => self.take_in.notify_one(),
                Effect::Published { channel, payload } => self.deliver(channel, payload),
                Effect::Expired { key, lapse } => {
                    let order = self.data.copies().database_order(|| ());
                    for (channel, payload) in self.listeners.messages_of_expired(order, &key, lapse)
                    {
                        self.publish(&channel, &payload);
                    }
                }
                Effect::Survey { from, message } => self.receive_survey(from, message),
                Effect::Note(note) => self.note(note),
            }
        }
    }

    /// Queues a message on the peer's link. The data plane is told of a dropped message, since the
    /// peer then lacks a write or a client its answer. This recursion ends: the data plane sends no
    /// push in response, and sends a request to each owner only once.
    fn send(&self, to: NodeId, message: PeerMessage) {
        if let Err(message) = self.links.send(to, message) {
            self.counters.dropped(&message);
            self.act(|now, effects| self.data.coordinator().dropped(now, to, &message, effects));
        }
    }

    /// Under load, each round of sync fetches a few writes whose pushes are on their way anyway.
    /// Such small syncs are logged at a bounded rate.
    fn tell_of_sync(&self, peer: NodeId, keys: u64, partitions: u64) {
        match keys >= SYNC_WORTH_TELLING || keys > 0 && self.limiter.admit("synced").is_some() {
            true => info!(%peer, keys, partitions, "synced"),
            false => debug!(%peer, keys, partitions, "synced"),
        }
    }

    fn tell_of_storage(&self, partition: PartitionId, error: &str) {
        self.counters.storage_errors.one();
        // `DiskHealth` has logged the failure, once and with the path.
        if !self.store.disk.has_failed() {
            log_limited!(self, "storage" => error, %partition, error, "the storage engine failed");
        }
    }

    /// Counts and logs what an operator may want to know.
    fn note(&self, note: Note) {
        let counters = &self.counters;
        match note {
            Note::Synced { peer, tally } => {
                counters.syncs_finished.one();
                counters.sync_keys_fetched.add(tally.keys as usize);
                self.tell_of_sync(peer, tally.keys, tally.partitions);
            }
            Note::FullSynced { peer, partition } => {
                counters.full_syncs.one();
                debug!(%peer, %partition, "fetched a partition as a whole");
            }
            Note::FullSyncDeferred { peer, partition } => {
                counters.full_syncs_deferred.one();
                debug!(%peer, %partition, "a peer's full sync waits for others");
            }
            Note::Refused {
                peer,
                partition,
                refusal,
            } => {
                counters.data_refused.one();
                log_limited!(self, "data refused" => warn, %peer, %partition, reason = %refusal,
                    "dropped data from a peer"
                );
            }
            Note::Diverged { peer, partition } => {
                counters.data_diverged.one();
                log_limited!(self, "diverged" => error, %peer, %partition,
                    "equal clocks, different data: a bug or corruption"
                );
            }
            Note::Rebuilt { peer, partition } => {
                log_limited!(self, "rebuilt" => info, %peer, %partition, "a partition is whole here");
            }
            Note::OwnWritesLost {
                peer,
                partitions,
                writes,
            } => warn!(
                %peer, partitions, writes,
                "this node's disk has lost writes that it had made; fetching them again"
            ),
            Note::Storage { partition, error } => self.tell_of_storage(partition, &error),
            Note::Dropped { partition } => {
                counters.copies_dropped.one();
                log_limited!(self, "dropped" => info, %partition, "gave up a copy that its owners have");
            }
            Note::LeftOver { partition } => log_limited!(self, "left over" => warn, %partition,
                "no member has a whole copy of a partition: going on with what is left"
            ),
            Note::ReadsElsewhere { partition } => log_limited!(self, "behind" => info, %partition,
                "other owners answer reads until this node has caught up"
            ),
            Note::Group(note) => self.tell_of_group(note),
            Note::GroupOf(partition, note) => self.tell_of_partition(partition, note),
            Note::Phase(phase) => info!(%phase, "place in the cluster"),
            Note::Evicted { member } => {
                warn!(%member, "was away for too long: removed from the cluster for good");
            }
            Note::Merged => info!("joined an older cluster; local data is synchronised first"),
            Note::RosterUnkept { error } => {
                counters.storage_errors.one();
                log_limited!(self, "roster" => error, error, "the roster could not be kept on the disk");
            }
            Note::RosterRefused { peer, reason } => {
                counters.data_refused.one();
                log_limited!(self, "roster refused" => warn, %peer, %reason,
                    "dropped a fact about the cluster's members"
                );
            }
        }
    }
}

/// The timer checks at least this often, because a new deadline does not wake it. So a write may
/// time out this much too late.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// The shortest pause between two rounds, even if work is due.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// The timer of the data plane: does the work that is due, again and again.
pub(crate) async fn run_timer(core: Arc<Core>) {
    let mut traffic = LongTraffic::default();
    loop {
        let now = Instant::now();
        let due = core
            .near_disk(|| core.data.poll_timeout())
            .map_or(now + LOOK_AGAIN, |at| core.clock.when(at));
        let wake = due.clamp(now + PAUSE_MIN, now + LOOK_AGAIN);
        // Either way something may be due.
        let _ = timeout_at(wake, core.take_in.notified()).await;
        core.act(|now, effects| {
            let commit = core.whole_commits.long.time_max();
            if let Some(extra) = traffic.add(now.mono, core.links.take_bulky_bytes(), commit) {
                core.near_disk(|| core.data.copies().allow_extra_time(extra));
            }
            let work = || core.near_disk(|| core.data.handle_timeout(now, effects));
            aside(core.data.is_taking_in(), work);
        });
        core.deliver_held();
        core.sum_up_groups();
        core.follow_regions();
    }
}
