//! Which member has been away for so long that it is removed.

use std::collections::BTreeSet;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::Phase;

use super::LocalMember;

impl LocalMember {
    /// A member that has been unreachable for too long, as far as this process has seen, if this
    /// node is to remove it: that is the first active member that can be reached, if a majority of
    /// the members can be.
    pub(crate) fn overdue(&mut self, now: Instant, spares_regions: bool) -> Option<NodeId> {
        let roster = &self.memory.roster;
        let is_there = |id: NodeId| id == self.me || self.reachable.contains(&id);
        let members = roster.members().map(|(id, _)| id);
        let mut away: BTreeSet<NodeId> = members.filter(|id| !is_there(*id)).collect();
        // Without a majority this node may be the one that is away. If that time counted, it would
        // remove healthy members while its links come back one by one.
        if away.len() * 2 >= roster.len() {
            self.away_since.clear();
            return None;
        }
        // A region that is absent as a whole is cut off, and serves its own clients (R50).
        let has_neighbour = |id: NodeId| {
            roster
                .members()
                .any(|(other, _)| is_there(other) && !self.placement.are_apart(id, other))
        };
        away.retain(|id| has_neighbour(*id) || !spares_regions);
        self.away_since.retain(|id, _| away.contains(id));
        for id in &away {
            self.away_since.entry(*id).or_insert(now);
        }
        let mut active =
            (roster.members()).filter(|(id, claim)| claim.phase == Phase::Active && is_there(*id));
        let is_mine = active.next().is_some_and(|(id, _)| id == self.me);
        if !is_mine {
            return None;
        }
        let is_over = |since: &Instant| now.since(*since) >= self.params.evict_after;
        let mut since = self.away_since.iter();
        since.find(|(_, since)| is_over(since)).map(|(id, _)| *id)
    }
}
