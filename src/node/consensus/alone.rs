//! The group of one: a node without other members.
//!
//! Its requests take the same way to the primary as those of any group, and wait in the same queue.
//! But its only voter is a majority, so a decision is committed as soon as it is made. The writes
//! therefore go straight to the copies, as the node's own, and the log stays empty and in memory.
//! A request that no turn is in the way of does not even come here: it runs under the shard lock.
//!
//! No other node ever hears of this group. It ends when a second member appears, and so it cannot
//! displace the group of a cluster that this node finds later.

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_replication::{Call, Effect, GroupId, Reply, RequestError};
use netdb_store::exchange::Push;
use netdb_store::{Authorship, Partition};

use super::groups::Groups;
use super::inbox::Wish;
use super::lead::Case;
use super::scene::Scene;
use super::scope::GroupScope;
use super::state::{Consensus, GroupSeat};
use crate::collections::read::fingerprint;
use crate::data::Data;
use crate::primary::draft::{ATTEMPTS_MAX, Draft};

impl Data {
    /// Decides a request without a step, if this node is a group of one. Otherwise returns it.
    pub(crate) fn propose_alone(&self, call: &mut Call<'_>, wish: Wish) -> Option<Wish> {
        let groups = (!self.inbox.has_group()).then(|| self.consensus.lock());
        let is_alone = |groups: &Groups| groups.whole.is_alone() && !groups.presence.is_closed;
        let Some(mut groups) = groups.filter(|groups| is_alone(groups)) else {
            return Some(wish);
        };
        groups.with(self, call, GroupScope::Whole, |group, scene| {
            group.asks.add(scene, wish);
            group.ask(scene);
            group.decide_alone(scene);
            // Only steps try a parked request again.
            scene.is_stirred |= group
                .seat
                .iter()
                .flat_map(|seat| &seat.lead)
                .any(|lead| !lead.parked.is_empty());
        });
        None
    }
}

impl Consensus {
    /// Whether this node is a group of one.
    pub(super) fn is_alone(&self) -> bool {
        self.seat.as_ref().is_some_and(|seat| seat.is_alone)
    }

    /// This node's seat in a group that others may know of.
    pub(super) fn shared_seat(&self) -> Option<&GroupSeat> {
        self.seat.as_ref().filter(|seat| !seat.is_alone)
    }

    /// Becomes a group of one, and its primary.
    pub(super) fn found_alone(&mut self, scene: &mut Scene<'_>) {
        let mut raft = Raft::founding(scene.me(), 0, false);
        raft.campaign();
        let opening = raft.mark_written();
        raft.mark_stored(opening);
        while raft.next_to_apply().is_some() {
            raft.mark_applied();
        }
        let id = GroupId {
            epoch: 0,
            name: NodeId::default(),
        };
        let seat = self.seat.insert(GroupSeat::new(id, scene.scope, raft));
        (seat.is_alone, scene.is_alone, scene.is_stirred) = (true, true, true);
        seat.follow_raft(scene);
    }

    /// Runs the requests that are next, and answers them.
    pub(super) fn decide_alone(&mut self, scene: &mut Scene<'_>) {
        let Some(seat) = &mut self.seat else { return };
        seat.decide(scene);
        if let Some(lead) = &mut seat.lead {
            lead.releases.send(scene, seat.id);
        }
        self.hear_itself(scene);
    }

    /// Commits a turn to the copies, and answers it. Returns false if the turn must run again.
    pub(super) fn commit_alone(
        &mut self,
        scene: &mut Scene<'_>,
        case: &Case,
        draft: &mut Draft,
        answer: bytes::Bytes,
    ) -> Result<bool, RequestError> {
        let authorship = Authorship::of(self.asks.author(case.ticket.number));
        let Some(pushes) = adopt(scene, draft)? else {
            return Ok(false);
        };
        drop(authorship);
        let last = pushes.iter().map(|push| (push.partition, push.dot));
        let dots = Vec::from_iter(std::collections::BTreeMap::<PartitionId, _>::from_iter(
            last,
        ));
        for (id, _) in &dots {
            scene
                .data
                .shards
                .of(*id)
                .lock()
                .call_waiting(&mut scene.call, *id);
        }
        if !draft.messages.is_empty() {
            scene
                .call
                .push(Effect::Publish(std::mem::take(&mut draft.messages)));
        }
        let reply = Reply::Ran { answer, dots };
        match self.asks.withdraw(case.ticket.number) {
            Some(wish) if pushes.is_empty() => {
                scene.call.extend(wish.client.map(|to| to.reply(reply)))
            }
            Some(wish) => scene
                .data
                .reply_alone(&mut scene.call, wish, draft.bytes, reply),
            None => {}
        }
        Ok(true)
    }
}

/// Commits the writes of a turn; none if the program must run again.
fn adopt(scene: &Scene<'_>, draft: &mut Draft) -> Result<Option<Vec<Push>>, RequestError> {
    let (view, now) = (&scene.view, scene.call.now());
    if draft.is_repeated || !draft.missed.is_empty() || !view.is_alone() {
        return Ok(None);
    }
    let drafts = &mut draft.shard.partitions;
    scene
        .data
        .shards
        .with_partitions(&drafts.keys().copied().collect(), |copies| {
            for copy in copies.iter() {
                let is_valid = |own: &Partition| {
                    copy.backs(own)
                        && (draft.attempts >= ATTEMPTS_MAX || !Draft::is_late(copy, own, now))
                };
                let has_changed =
                    |(key, before): &(_, Reply)| fingerprint(copy, now, key).as_ref() != Ok(before);
                let mut watched = draft.watched.get(&copy.id()).into_iter().flatten();
                if !drafts.get(&copy.id()).is_some_and(|own| is_valid(own))
                    || draft.bytes > 0 && watched.any(has_changed)
                {
                    return Ok(None);
                }
            }
            let drafted = copies.iter_mut().filter_map(|copy| {
                copy.meet(&view.group(copy.id()).replicas, view.is_single());
                copy.allow_later_formats(true);
                let own = drafts.remove(&copy.id())?;
                Some((&mut **copy, own))
            });
            Ok(Some(Partition::adopt(drafted.collect(), now.wall_ms)?))
        })
}
