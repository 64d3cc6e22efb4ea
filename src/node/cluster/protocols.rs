//! Which version of the protocol each member understands.

use std::collections::BTreeMap;

use crate::clock::NodeId;
use crate::placement::Roster;
use crate::protocol::PeerProtocol;

/// The newest protocol that each other member is known to understand. For an unknown member this is
/// the oldest protocol.
#[derive(Clone, Debug, Default)]
pub(crate) struct Protocols {
    known: BTreeMap<NodeId, PeerProtocol>,
    /// What a peer has reported of all members, which then holds for unknown ones too.
    presumed: Option<PeerProtocol>,
}

impl Protocols {
    pub(super) fn new(known: BTreeMap<NodeId, PeerProtocol>) -> Self {
        Self {
            known,
            presumed: None,
        }
    }

    /// All members understand terms: a peer says so, or they place keys by slots. Returns whether
    /// that is news.
    pub(crate) fn presume_terms(&mut self) -> bool {
        self.presumed.replace(PeerProtocol::TERMS).is_none()
    }

    /// Notes the versions that these peers have reported themselves. After a downgrade, a peer
    /// understands less than before.
    pub(super) fn note(&mut self, linked: &BTreeMap<NodeId, PeerProtocol>) {
        self.known.extend(linked);
    }

    /// What a member has reported; none if this node has never met it.
    pub(super) fn reported(&self, id: NodeId) -> Option<PeerProtocol> {
        self.known.get(&id).copied()
    }

    pub(crate) fn of(&self, id: NodeId) -> PeerProtocol {
        self.reported(id)
            .or(self.presumed)
            .unwrap_or(PeerProtocol::OLDEST)
    }

    /// The newest protocol for which no member is known to be too old. A node that joins while a
    /// member is down never hears its version, and needs users and terms anyway.
    pub(super) fn possible(&self, roster: &Roster, me: NodeId) -> PeerProtocol {
        let others = roster.members().map(|(id, _)| id).filter(|id| *id != me);
        let reported = others.filter_map(|id| self.reported(id));
        reported.min().unwrap_or(PeerProtocol::NEWEST)
    }

    /// The newest protocol that all members of the roster understand, stopped ones included.
    pub(super) fn common(&self, roster: &Roster, me: NodeId) -> PeerProtocol {
        let others = roster.members().map(|(id, _)| id).filter(|id| *id != me);
        others
            .map(|id| self.of(id))
            .min()
            .unwrap_or(PeerProtocol::NEWEST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::Profile;

    #[test]
    fn one_member_that_is_stopped_and_old_keeps_all_at_what_it_understands() {
        let (me, new, old) = (NodeId(1), NodeId(2), NodeId(3));
        let mut roster = Roster::default();
        let mut protocols = Protocols::default();
        assert_eq!(protocols.common(&roster, me), PeerProtocol::NEWEST, "alone");
        for id in [me, new, old] {
            roster.join(id, 1, Profile::new(id, "node")).unwrap();
        }
        protocols.note(&BTreeMap::from([(new, PeerProtocol::NEWEST)]));
        assert_eq!(protocols.common(&roster, me), PeerProtocol::OLDEST);
        protocols.note(&BTreeMap::from([(old, PeerProtocol::NEWEST)]));
        assert_eq!(protocols.common(&roster, me), PeerProtocol::NEWEST);
        protocols.note(&BTreeMap::from([(new, PeerProtocol::OLDEST)]));
        assert_eq!(
            protocols.common(&roster, me),
            PeerProtocol::OLDEST,
            "went back"
        );
        roster.depart(new).unwrap();
        assert_eq!(protocols.common(&roster, me), PeerProtocol::NEWEST);
    }
}
