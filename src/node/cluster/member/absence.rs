//! Which member has been away for so long that it is removed.

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::Phase;

use super::LocalMember;

impl LocalMember {
    /// A member that has been unreachable for too long, as far as this process has seen, if this
    /// node is to remove it: that is the first active member that can be reached, if a majority of
    /// the members can be.
    pub(crate) fn overdue(&mut self, now: Instant, spares_regions: bool) -> Option<NodeId> {
        let roster = &self.roster;
        let is_there = |id: NodeId| id == self.me || self.reachable.contains(&id);
        let ids = roster.members().map(|(id, _)| id);
        let (there, mut away): (Vec<_>, Vec<_>) = ids.partition(|id| is_there(*id));
        // Without a majority this node may be the one that is away. If that time counted, it would
        // remove healthy members while its links come back one by one.
        if away.len() * 2 >= roster.len() {
            self.away_since.clear();
            return None;
        }
        // A region that is absent as a whole is cut off, and serves its own clients (R50).
        let has_neighbour = |id| {
            there
                .iter()
                .any(|other| !self.placement.are_apart(id, *other))
        };
        away.retain(|id| has_neighbour(*id) || !spares_regions);
        let since = |id| (id, *self.away_since.get(&id).unwrap_or(&now));
        self.away_since = away.into_iter().map(since).collect();
        let (remover, _) = roster
            .members()
            .find(|(id, claim)| claim.phase == Phase::Active && is_there(*id))?;
        let (overdue, _) = self
            .away_since
            .iter()
            .find(|(_, since)| now.since(**since) >= self.params.evict_after)?;
        (remover == self.me).then_some(*overdue)
    }
}
