//! How far this node is behind other regions, in time.
//!
//! Each second this node asks every far member for a *watermark*: the writes that the member has
//! made. The lag is the time until this node has all of them, so it needs no other node's clock.
//! Writes that do not come are fetched, which lets far peers compare their copies seldom.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, PeerMessage, View, WatermarkMessage, WriteWait};
use netdb_store::Partition;

use super::AntiEntropy;

/// After this time the pushes of a watermark are taken for lost. TCP has sent them again by then.
const FETCH_AFTER: Duration = Duration::from_millis(1_500);

/// An unanswered question is repeated after `ANSWER_WAIT`. A watermark is replaced after
/// `WRITES_WAIT`, because its writes may have been lost with their node.
const ANSWER_WAIT: Duration = Duration::from_secs(3);
const WRITES_WAIT: Duration = Duration::from_secs(30);

/// How far this node is behind a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegionLag {
    /// How long the region's writes take to reach this node.
    pub time: Duration,
    /// False until this process has caught up once. Until then the real lag may exceed `time`.
    pub is_known: bool,
}

struct AwaitedWatermark {
    id: u64,
    /// When the member got the question.
    taken: Instant,
    /// The writes of the watermark that this node lacks; `None` until the member has answered.
    lacking: Option<WriteWait>,
}

/// What this node knows of one far member, and has told it.
#[derive(Default)]
pub(super) struct FarMember {
    awaited: Option<AwaitedWatermark>,
    /// The last watermark that this node has reached, and how long that took.
    reached: Option<(u64, Duration)>,
    /// When the oldest watermark that this node has not reached was taken, or would have been.
    behind_since: Option<Instant>,
    /// The id of the member's last question that this node has answered. `told` has the writes that
    /// the answers have named.
    answered: Option<u64>,
    told: BTreeMap<PartitionId, DotSet>,
}

impl FarMember {
    fn lag(&self, now: Instant) -> Duration {
        let waited = self.behind_since.map(|since| now.since(since));
        waited
            .max(self.reached.map(|(_, took)| took))
            .unwrap_or_default()
    }
}

impl AntiEntropy {
    /// The lag behind each region, by its number: the longest of its members that can be reached, or
    /// the shortest if none can.
    pub fn region_lags(&self, now: Now, view: &View) -> Vec<RegionLag> {
        let Some(regions) = view.placement.regions() else {
            return Vec::new();
        };
        let marks = self.far_members.lock();
        let of_region = |region| {
            let all = regions
                .members(region)
                .filter_map(|id| Some((id, marks.get(&id)?)));
            let lag = |(_, member): (_, &FarMember)| member.lag(now.mono);
            let reachable = all.clone().filter(|(id, _)| view.reachable.contains(id));
            let longest = reachable.map(lag).max();
            RegionLag {
                time: longest
                    .or_else(|| all.clone().map(lag).min())
                    .unwrap_or_default(),
                is_known: regions.of(view.me) == Some(region)
                    || all.clone().any(|(_, member)| member.reached.is_some()),
            }
        };
        (0..regions.names().len()).map(of_region).collect()
    }

    /// Asks the far members whose last watermark this node has reached, under new ids. Returns the partitions
    /// whose writes are late.
    pub(super) fn ask_for_watermarks(
        &self,
        call: &mut Call<'_>,
        view: &View,
    ) -> Vec<(NodeId, Vec<PartitionId>)> {
        let (now, mut late) = (call.now().mono, Vec::new());
        let mut marks = self.far_members.lock();
        marks.retain(|id, _| view.is_far(*id));
        for peer in view.far_members() {
            let member = marks.entry(peer).or_default();
            let taken = now + view.round_trip(peer) / 2;
            member.behind_since.get_or_insert(taken);
            if !view.reachable.contains(&peer) {
                (member.awaited, member.answered) = (None, None);
                // The member is down while its region is reachable. It then writes nothing, so its
                // absence does not count as lag.
                if view
                    .reachable
                    .iter()
                    .any(|id| !view.placement.are_apart(*id, peer))
                {
                    member.behind_since = Some(taken);
                }
                continue;
            }
            match &mut member.awaited {
                Some(AwaitedWatermark {
                    taken,
                    lacking: None,
                    ..
                }) if now.since(*taken) < ANSWER_WAIT => {}
                Some(AwaitedWatermark {
                    taken,
                    lacking: Some(wait),
                    ..
                }) if now.since(*taken) < WRITES_WAIT => {
                    let lacks = &|id, dots: &_| self.lacks_writes(view, id, dots);
                    let ids = wait.take_late(now, FETCH_AFTER, Duration::ZERO, lacks);
                    if !ids.is_empty() {
                        late.push((peer, ids));
                    }
                }
                _ => {
                    let (id, after) = (self.new_id(), member.reached.map(|(id, _)| id));
                    member.awaited = Some(AwaitedWatermark {
                        id,
                        taken,
                        lacking: None,
                    });
                    call.send(
                        peer,
                        PeerMessage::Watermark(WatermarkMessage::Question { id, after }),
                    );
                }
            }
        }
        late
    }

    pub(crate) fn receive_watermark(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        message: WatermarkMessage,
    ) {
        let view = &self.copies.view();
        let mut marks = self.far_members.lock();
        let member = marks.entry(from).or_default();
        match message {
            WatermarkMessage::Question { id, after } => {
                let follows = member.answered.replace(id) == after && after.is_some();
                let mut writes = Vec::new();
                for shard in self.copies.each_shard() {
                    // A former owner may still have writes that the present ones lack.
                    let is_for_peer =
                        |copy: &&Partition| view.group(copy.id()).replicas.contains(&from);
                    for copy in shard.partitions().filter(is_for_peer) {
                        let own = made_here(view, copy);
                        let is_news =
                            member.told.insert(copy.id(), own.clone()).as_ref() != Some(&own);
                        if follows {
                            writes.extend(is_news.then_some((copy.id(), own)))
                        } else {
                            writes.push((copy.id(), copy.clock().dots()))
                        }
                    }
                }
                writes.retain(|(_, dots)| !dots.is_empty());
                call.send(
                    from,
                    PeerMessage::Watermark(WatermarkMessage::Answer(id, writes)),
                );
            }
            WatermarkMessage::Answer(id, writes) => {
                if let Some(mark) = member.awaited.as_mut().filter(|mark| mark.id == id) {
                    mark.lacking = Some(WriteWait::new(mark.taken, writes));
                }
            }
        }
    }

    fn lacks_writes(&self, view: &View, id: PartitionId, dots: &DotSet) -> bool {
        view.group(id).should_hold && self.copies.lacks(id, dots)
    }

    /// Notes the watermarks that this node has reached. A watermark that is not reached costs a
    /// look at only one partition.
    pub(crate) fn check_watermarks(&self, now: Instant) {
        let view = &self.copies.current_view();
        if !view.has_regions() {
            return;
        }
        for member in self.far_members.lock().values_mut() {
            let Some(AwaitedWatermark {
                id,
                taken,
                lacking: Some(lacking),
            }) = &mut member.awaited
            else {
                continue;
            };
            if lacking.is_over(&|id, dots| self.lacks_writes(view, id, dots)) {
                member.reached = Some((*id, now.since(*taken)));
                (member.awaited, member.behind_since) = (None, None);
            }
        }
    }
}

/// The recent writes of this node in a copy, and if it is the primary, those of the decisions.
fn made_here(view: &View, copy: &Partition) -> DotSet {
    let is_primary = view.preference(copy.id()).first() == Some(&view.me);
    let recent = copy.history().of_recent_writers();
    recent.of_actors(|actor| actor.node == view.me || is_primary && view.may_be_group(actor.node))
}
