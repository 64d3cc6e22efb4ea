//! How a cluster begins, and how two clusters merge.
//!
//! Clusters that began separately may meet. The copies of the older one are complete. Members of
//! the younger one compare theirs with them before they serve them again. Only a provisional
//! cluster merges by accident: membership keeps established ones apart.

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::{
    ClusterId, CopyRule, FORMER_IDS_MAX, Founding, Phase, Record, RegionRule, Roster, RosterError,
    SYSTEM, SplitRule,
};
use netdb_replication::{Call, ConsistencyLevel, Effect, Note};

use super::local_member::{Intent, LocalMember};
use crate::data::Data;
use crate::primary::seeds::MissingSeeds;

/// With fewer replicas each side of a split decides, so a node without its seeds does too.
const MAJORITY_FROM: u8 = 3;

/// The effect of a peer's roster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Learned {
    /// Whether it contained anything new.
    pub(super) is_news: bool,
    /// Whether the peer's cluster is the older one: then the copies here are incomplete.
    pub(super) is_older: bool,
}

impl LocalMember {
    /// Adds what a peer knows to the roster.
    pub(super) fn learn(
        &mut self,
        founding: Option<Founding>,
        records: &[(NodeId, Record)],
    ) -> Result<Learned, RosterError> {
        let mut learned = Learned::default();
        let mut refused = None;
        // The rules of the older cluster hold. Otherwise a node that has not found its seeds yet
        // would have all data of a sharded cluster copied to each of its members.
        let both = self.memory.founding.zip(founding);
        let other = both.filter(|(ours, theirs)| ours.id() != theirs.id());
        if other.is_some_and(|(ours, theirs)| theirs < ours) {
            self.memory.roster.forget_rules();
        }
        let is_younger = other.is_some_and(|(ours, theirs)| theirs > ours);
        for (id, record) in records {
            if is_younger && Roster::RULES.contains(id) {
                continue;
            }
            match self.memory.roster.learn(*id, record) {
                Ok(is_news) => learned.is_news |= is_news,
                Err(error) => refused = refused.or(Some(error)),
            }
        }
        if let Some(theirs) = founding {
            self.meet(theirs, &mut learned);
        }
        if learned.is_news {
            self.changed();
        }
        refused.map_or(Ok(learned), Err)
    }

    /// The rules that are not told to peers. While this cluster is provisional a peer may be of an
    /// older one, and must be able to tell that the rules are not its own. The peer cannot tell that
    /// if the message does not name the founding.
    pub(super) fn withheld_rules(&self, names_founding: bool) -> &'static [NodeId] {
        if self.memory.founding.is_some_and(Founding::is_provisional) && !names_founding {
            &Roster::RULES
        } else {
            &[]
        }
    }

    /// Merges this node's cluster with the one of `theirs`. Both then have the older one's id.
    /// Members that were away meanwhile may still know the other id.
    fn meet(&mut self, theirs: Founding, learned: &mut Learned) {
        let ours = self.memory.founding;
        let is_other = ours.is_some_and(|ours| ours.id() != theirs.id());
        if ours.is_none_or(|ours| theirs < ours) {
            learned.is_older = is_other;
            learned.is_news = true;
            self.memory.founding = Some(theirs);
        }
        if is_other {
            let younger = ours.map(|ours| ours.max(theirs).id());
            self.former.extend(younger);
            let id = self.memory.founding.map(Founding::id);
            self.former.retain(|former| Some(*former) != id);
            while self.former.len() > FORMER_IDS_MAX {
                self.former.pop_first();
            }
        }
    }

    /// From now on, the cluster merges only on purpose. Returns whether that is news.
    pub(super) fn establish(&mut self) -> bool {
        let Some(founding) = self.memory.founding.filter(|f| f.is_provisional()) else {
            return false;
        };
        self.memory.founding = Some(founding.established());
        true
    }

    /// Founds a cluster, if this node knows of no member.
    pub(super) fn found(&mut self, founding: Founding) -> Result<bool, RosterError> {
        if !self.memory.roster.is_empty() || self.intent != Intent::Stay {
            return Ok(false);
        }
        // A cluster whose members have all removed each other begins again with the rules it had.
        let roster = &mut self.memory.roster;
        if roster.nodes().next().is_none() {
            if self.params.founds_full_copies {
                roster.set_copy_rule(CopyRule::FullByDefault)?;
            }
            roster.set_split_rule(SplitRule::Majority)?;
            let region = self.params.profile.region();
            if !region.is_empty() {
                roster.set_region_rule(RegionRule::new(region, true))?;
            }
        }
        self.memory.founding = Some(founding);
        self.state_join(self.me)?;
        self.memory.roster.advance(self.me, Phase::Active)?;
        self.changed();
        Ok(true)
    }
}

impl Data {
    /// Founds a cluster, because there is none that this node could join. Does nothing if it knows
    /// of a cluster. Returns whether it founded one.
    pub fn found(&self, now: Now, effects: &mut Vec<Effect>) -> bool {
        let (at_ms, by) = (now.wall_ms, self.me);
        self.found_as(&mut Call::new(now, effects), Founding { at_ms, by })
    }

    /// The same for a node that still looks for others: its cluster merges with theirs when they
    /// meet.
    pub fn found_provisionally(&self, now: Now, effects: &mut Vec<Effect>) -> bool {
        let founding = Founding::provisional(now.wall_ms, self.me);
        self.found_as(&mut Call::new(now, effects), founding)
    }

    fn found_as(&self, call: &mut Call<'_>, founding: Founding) -> bool {
        if !self.local_member.lock().roster().is_empty() {
            return false;
        }
        // Do this before the node becomes an owner: after a crash in between it is still no member.
        self.mark_all(call, false);
        let founded = self.local_member.lock().found(founding);
        let founded = self.stated(call, founded);
        if founded {
            self.place_changed(call, &[self.me]);
            call.note(Note::Phase(Phase::Active));
        }
        founded
    }

    /// Notes what is known of the seeds now. That says whether a lone node may decide.
    pub fn note_seeds(&self, missing: MissingSeeds) {
        self.seeds
            .note(match self.replicas().count >= MAJORITY_FROM {
                true => missing,
                false => MissingSeeds::None,
            });
    }

    /// Lets this process decide alone although it has joined none of its seeds. Returns whether any
    /// decision would have waited for them.
    pub fn go_on_without_seeds(&self) -> bool {
        let is_held = (self.seeds).holds_back(&self.view(), ConsistencyLevel::StrictQuorum);
        if is_held {
            self.seeds.end();
        }
        is_held
    }

    /// The cluster has found the nodes that it was told of, or has looked for them long enough.
    /// From now on it merges only on purpose.
    pub fn establish(&self, now: Now, effects: &mut Vec<Effect>) {
        if self.local_member.lock().establish() {
            self.place_changed(&mut Call::new(now, effects), &[self.me]);
        }
    }

    /// Allows this node's cluster to merge with `other`. Their members accept each other from now
    /// on, and the clusters merge when they meet.
    pub fn merge_with(&self, other: ClusterId) {
        self.local_member.lock().former.insert(other);
    }

    /// Whether this node is in no established cluster, and has never held a client's key.
    pub fn is_blank(&self) -> bool {
        self.founding().0.is_none_or(Founding::is_provisional)
            && !self
                .shards
                .any(|partition| partition.id() != SYSTEM && !partition.clock().is_empty())
    }

    /// When this node's cluster began, and the other ids by which its members may know it.
    pub fn founding(&self) -> (Option<Founding>, Vec<ClusterId>) {
        let local_member = self.local_member.lock();
        (
            local_member.memory.founding,
            local_member.former.iter().copied().collect(),
        )
    }
}
