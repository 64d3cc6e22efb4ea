//! How a cluster begins, and how two clusters merge.
//!
//! Clusters that began separately may meet. The copies of the older one are complete. Members of
//! the younger one compare theirs with them before they serve them again. Only a provisional
//! cluster merges by accident: membership keeps established ones apart.

use netdb_core::clock::NodeId;
use netdb_core::placement::{
    ClusterId, CopyRule, FORMER_IDS_MAX, Founding, Phase, Record, RegionRule, Roster, RosterError,
    SplitRule,
};

use super::{Intent, LocalMember};

/// The effect of a peer's roster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Learned {
    /// Whether it contained anything new.
    pub(crate) is_news: bool,
    /// Whether the peer's cluster is the older one: then the copies here are incomplete.
    pub(crate) is_older: bool,
}

impl LocalMember {
    /// Adds what a peer knows to the roster.
    pub(crate) fn learn(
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
    pub(crate) fn withheld_rules(&self, names_founding: bool) -> &'static [NodeId] {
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
    pub(crate) fn establish(&mut self) -> bool {
        let Some(founding) = self.memory.founding.filter(|f| f.is_provisional()) else {
            return false;
        };
        self.memory.founding = Some(founding.established());
        true
    }

    /// Founds a cluster, if this node knows of no member.
    pub(crate) fn found(&mut self, founding: Founding) -> Result<bool, RosterError> {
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

    /// When the cluster began, and the other ids by which its members may know it.
    pub(crate) fn founding(&self) -> (Option<Founding>, Vec<ClusterId>) {
        (self.memory.founding, self.former.iter().copied().collect())
    }

    pub(crate) fn merge_with(&mut self, other: ClusterId) {
        self.former.insert(other);
    }
}
