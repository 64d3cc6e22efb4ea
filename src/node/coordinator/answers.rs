//! What becomes of a forwarded request when its owner answers, or when it could not be sent.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Effect, Input, Note, PeerMessage, Reply, RequestError, SeenWrites};

use super::barrier::{Barrier, MissingWrites};
use super::dispatch::replied;
use super::forward::WAITING_MAX;
use super::route::{Answer, needs_seen, reads_key};
use super::submit::Task;
use super::wait::{Lack, Wanted};
use crate::data::Data;
use crate::shards::Shards;

/// How long replies wait. A fetch takes less, unless much is missing or the network is cut.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// After this time a push is taken for lost, and its write is fetched.
const FETCH_AFTER: Duration = Duration::from_millis(10);

/// Most sets of writes that are waited for. Each reply adds one per partition at most.
const AWAITED_MAX: usize = 16_384;

impl Data {
    /// The owner `from` has answered a forwarded request, or did not run it. Without `from`, the
    /// owners lacked writes that clients have seen, and are to be asked again. If none of them runs
    /// the request, this node does.
    pub(crate) fn owner_answered(
        &self,
        call: &mut Call<'_>,
        from: Option<NodeId>,
        (partition, id): (PartitionId, u64),
        answer: Answer,
    ) {
        let view = self.view();
        let Some(shard) = self.shards.known(partition) else {
            return;
        };
        let group = view.group(partition);
        // The next owner matters only if this one did not run the request.
        let is_done = matches!(&answer, Ok(reply) if !matches!(reply, Reply::Failed(_)));
        let is_behind = !is_done && self.is_behind(call.now(), group);
        let lacking = self.note_own_writes(call, from, partition, &answer);
        let mut shard = shard.lock();
        let Some(asked) = shard.forwards.asked(id) else {
            return;
        };
        let is_behind = is_behind || self.is_stale(group, &asked.request);
        let reads = !is_done && needs_seen(&asked.request, group);
        let key = asked.request.key().filter(|_| reads).cloned();
        let may_be_torn = reads && reads_key(&asked.request);
        let mut route = shard.route(call.now(), &view, partition, is_behind, (reads, None));
        if may_be_torn && route.serves {
            route.untorn = self.untorn_owner(group, partition);
        }
        if route.lack == Lack::Something || route.untorn.is_some() {
            shard.remember_read(partition, key.as_ref());
        }
        let before = call.effects().len();
        let mine = shard.forwards.answered(call, route, (from, id), answer);
        if let Some(waiting) = mine {
            let mut client = Some(waiting.client);
            let task = &mut Task {
                call: call.again(),
                partition,
                consistency: waiting.consistency,
                view: &view,
                client: &mut || client.take(),
            };
            let reply = replied(self.run(&mut shard, task, waiting.request));
            if let Some((reply, client)) = reply.zip(client) {
                call.push(client.reply(reply));
            }
        }
        drop(shard);
        if route.serves && is_done {
            self.barrier.hold(call.effects(), before);
        }
        if let Some(from) = from.filter(|_| route.serves && !lacking.is_empty()) {
            self.differ(call, from, lacking, false);
        }
    }

    /// A client must find the writes that `from` has made for it. Returns the partitions in which
    /// this node lacks them.
    pub(super) fn note_own_writes(
        &self,
        call: &Call<'_>,
        from: Option<NodeId>,
        partition: PartitionId,
        answer: &Answer,
    ) -> Vec<PartitionId> {
        let (Some(from), Ok(reply)) = (from, answer) else {
            return Vec::new();
        };
        let single = reply.dot().map(|dot| (partition, dot));
        let dots = match reply {
            Reply::Ran { dots, .. } => dots.as_slice(),
            _ => single.as_slice(),
        };
        let mut lacking = Vec::new();
        for &(id, dot) in dots {
            let is_lacking = self.shards.copy_is(id, |here| !here.clock().contains(dot));
            if !matches!(reply, Reply::Failed(_)) {
                self.barrier
                    .announce_write(&self.shards, id, dot, !is_lacking);
                if dot.actor.node == from
                    && self.view.load().has_regions()
                    && let Some(shard) = self.shards.known(id)
                {
                    shard.lock().made_elsewhere.entry(id).or_default().add(dot);
                }
            }
            if is_lacking {
                lacking.push(id);
                if !matches!(reply, Reply::Failed(_)) {
                    self.depend_on(call.now().mono, from, id, DotSet::from_iter([dot]));
                }
            }
        }
        lacking
    }

    /// The next reply of `at` depends on these writes. Clients must find them afterwards.
    pub(crate) fn depend_on(&self, now: Instant, at: NodeId, partition: PartitionId, dots: DotSet) {
        let (view, has_missed) = (self.view(), self.gate.has_missed());
        let Some(shard) = self.shards.known(partition) else {
            return;
        };
        let mut awaited = self.barrier.awaited.lock();
        let shard = &mut *shard.lock();
        let Some(clock) = shard.partitions.get(&partition).map(|copy| copy.clock()) else {
            return;
        };
        let serves = shard.serves(&view, partition);
        let seen = &mut shard.forwards.seen;
        if !serves || has_missed || seen.is_ahead_of(partition, clock) {
            seen.require(partition, &dots, at);
        } else if !clock.covers(&dots) {
            awaited.push_back(MissingWrites {
                partition,
                wanted: Wanted {
                    dots,
                    deadline: Some(now + WAIT_MAX),
                },
                at,
                due: now + FETCH_AFTER + view.round_trip(at),
                replies: Vec::new(),
            });
            self.barrier.is_closed.store(true, Ordering::SeqCst);
        }
    }

    /// Fetches the awaited writes whose pushes are late.
    pub(super) fn fetch_awaited(&self, call: &mut Call<'_>) {
        self.barrier.release_replies(&self.shards, call);
        let (mut awaited, mut late) = (self.barrier.awaited.lock(), BTreeSet::new());
        for one in awaited
            .iter_mut()
            .take_while(|one| one.due <= call.now().mono)
        {
            one.due = call.now().mono + FETCH_AFTER;
            late.insert(one.partition);
        }
        drop(awaited);
        let view = self.view();
        for partition in late {
            self.fetch_seen(call, &view, partition);
        }
    }

    /// A message to `peer` was not sent: its queue was full or its link is down.
    pub fn dropped(
        &self,
        now: Now,
        peer: NodeId,
        message: &PeerMessage,
        effects: &mut Vec<Effect>,
    ) {
        let call = &mut Call::new(now, effects);
        if let Some(request) = message.forwards() {
            let busy = RequestError::Busy { limit: WAITING_MAX };
            return self.owner_answered(call, Some(peer), request, Err(Some(busy)));
        }
        if !matches!(
            message,
            PeerMessage::Published { .. } | PeerMessage::Group(_)
        ) {
            self.barrier.announce_all_writes();
        }
        match message {
            PeerMessage::Primary(_)
            | PeerMessage::Push { .. }
            | PeerMessage::RangeDelete { .. } => {
                self.tell_anti_entropy(call, Input::PushDropped(peer));
            }
            PeerMessage::Seen(SeenWrites { partition, .. }) => {
                if let Some(shard) = self.shards.known(*partition) {
                    shard.lock().forwards.seen.distrust(|id| id != peer);
                }
            }
            _ => {}
        }
    }
}

impl Barrier {
    /// Gives the replies whose writes have arrived, or that have waited for too long.
    pub(super) fn release_replies(&self, shards: &Shards, call: &mut Call<'_>) {
        if !self.is_closed() {
            return;
        }
        let mut awaited = self.awaited.lock();
        while let Some(first) = awaited.front() {
            let partition = first.partition;
            let mut shard = shards.of(partition).lock();
            let clock = shard.partition(partition).map(|copy| copy.clock());
            match first.wanted.lack(call.now().mono, clock) {
                Lack::Nothing => {}
                Lack::Something if awaited.len() <= AWAITED_MAX => return,
                _ => {
                    let seen = &mut shard.forwards.seen;
                    seen.require(partition, &first.wanted.dots, first.at);
                    call.note(Note::ReadsElsewhere { partition });
                }
            }
            self.passed.fetch_add(1, Ordering::SeqCst);
            call.extend(
                awaited
                    .pop_front()
                    .into_iter()
                    .flat_map(|first| first.replies),
            );
        }
        self.is_closed.store(false, Ordering::SeqCst);
    }
}
