//! Which version of the protocol each member understands.

use std::collections::BTreeMap;

use netdb_core::clock::NodeId;
use netdb_core::placement::Roster;
use netdb_core::protocol::PeerProtocol;

/// The newest protocol that each other member is known to understand.
#[derive(Clone, Debug, Default)]
pub(crate) struct Protocols {
    known: BTreeMap<NodeId, PeerProtocol>,
    /// Whether the cluster is known to have no member that is too old, also among unmet ones.
    is_vouched_for: bool,
}

impl Protocols {
    pub(super) fn new(known: BTreeMap<NodeId, PeerProtocol>) -> Self {
        Self {
            known,
            is_vouched_for: false,
        }
    }

    /// No member is too old: a peer says so, or they place keys by slots. Returns whether that is
    /// news.
    pub(crate) fn vouch(&mut self) -> bool {
        !std::mem::replace(&mut self.is_vouched_for, true)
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

    /// The newest protocol that all members of the roster understand, stopped ones included.
    pub(super) fn common(&self, roster: &Roster, me: NodeId) -> PeerProtocol {
        let unmet = match self.is_vouched_for {
            true => PeerProtocol::OLDEST,
            false => PeerProtocol::UNKNOWN,
        };
        let others = roster.members().map(|(id, _)| id).filter(|id| *id != me);
        others
            .map(|id| self.reported(id).unwrap_or(unmet))
            .min()
            .unwrap_or(PeerProtocol::NEWEST)
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::placement::Profile;

    use super::*;

    #[test]
    fn one_member_that_is_stopped_and_old_keeps_all_at_what_it_understands() {
        let (me, new, old) = (NodeId(1), NodeId(2), NodeId(3));
        let later = PeerProtocol(PeerProtocol::OLDEST.0 + 1);
        let mut roster = Roster::default();
        let mut protocols = Protocols::default();
        assert_eq!(protocols.common(&roster, me), PeerProtocol::NEWEST, "alone");
        for id in [me, new, old] {
            roster.join(id, 1, Profile::new(id, "node")).unwrap();
        }
        protocols.note(&BTreeMap::from([(new, later)]));
        assert_eq!(protocols.common(&roster, me), PeerProtocol::UNKNOWN);
        assert!(protocols.vouch() && !protocols.vouch());
        assert_eq!(protocols.common(&roster, me), PeerProtocol::OLDEST);
        protocols.note(&BTreeMap::from([(old, later)]));
        assert_eq!(protocols.common(&roster, me), later);
        protocols.note(&BTreeMap::from([(new, PeerProtocol::OLDEST)]));
        assert_eq!(
            protocols.common(&roster, me),
            PeerProtocol::OLDEST,
            "went back"
        );
        roster.depart(new).unwrap();
        assert_eq!(protocols.common(&roster, me), later);
    }
}
