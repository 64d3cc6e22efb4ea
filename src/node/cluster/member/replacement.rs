//! How the roster changes when a member becomes active, which seat it may take, and who may go.

use netdb_core::clock::NodeId;
use netdb_core::placement::{Phase, Roster, RosterError};

use super::LocalMember;
use super::params::{JoinError, NameError, Removal, RemoveError};

impl LocalMember {
    /// The roster after this node has become active and those whose seat it has taken have departed.
    pub(super) fn roster_once_active(&self) -> Result<Roster, RosterError> {
        let mut after = self.roster.clone();
        after.advance(self.me, Phase::Active)?;
        for id in self.replaced() {
            after.depart(id)?;
        }
        Ok(after)
    }

    /// The members whose seat this node has taken.
    pub(crate) fn replaced(&self) -> Vec<NodeId> {
        let seat = self.roster.member(self.me).map(|claim| claim.profile.seat);
        self.roster
            .members()
            .filter(|(id, claim)| *id != self.me && Some(claim.profile.seat) == seat)
            .map(|(id, _)| id)
            .collect()
    }

    /// The seat to join with: that of the dead member which this node is to replace, or else its
    /// own id, unless another member has taken that.
    pub(super) fn seat(&self) -> Result<NodeId, JoinError> {
        let roster = &self.roster;
        let Some(name) = &self.params.replace else {
            let mut seat = self.me;
            while seat.0 == 0
                || roster
                    .members()
                    .any(|(_, claim)| claim.profile.seat == seat)
            {
                seat.0 = seat.0.wrapping_add(1);
            }
            return Ok(seat);
        };
        let replaced = member_named(roster, name).map_err(|error| match error {
            NameError::Nobody => JoinError::NothingToReplace,
            NameError::Several => JoinError::SeveralToReplace,
        })?;
        if self.reachable.contains(&replaced) {
            return Err(JoinError::ReplacedAlive);
        }
        let claim = roster.member(replaced).ok_or(JoinError::NothingToReplace)?;
        Ok(claim.profile.seat)
    }

    /// Declares that another member is gone for good. It is enough if a leaving member is left:
    /// that keeps its data until handoff, and stays if there is no other owner.
    pub(crate) fn remove(&mut self, id: NodeId, removal: Removal) -> Result<(), RemoveError> {
        if id == self.me {
            return Err(RemoveError::Myself);
        }
        let phase = self.roster.member(id).ok_or(RemoveError::NotMember)?.phase;
        if removal.is_alive {
            return Err(RemoveError::Alive);
        }
        let is_owned = self
            .roster
            .members()
            .any(|(other, claim)| other != id && claim.phase.is_current());
        if phase.is_current() && !is_owned && !removal.accepts_loss {
            return Err(RemoveError::LastMember);
        }
        self.roster.depart(id).map_err(|_| RemoveError::NotMember)?;
        self.changed();
        Ok(())
    }
}

/// The member with that id or, if there is none, with that name.
///
/// # Errors
/// No member has that name, or several have it.
pub fn member_named(roster: &Roster, name: &str) -> Result<NodeId, NameError> {
    if let Some((id, _)) = roster.members().find(|(id, _)| id.to_string() == name) {
        return Ok(id);
    }
    let mut named = roster
        .members()
        .filter(|(_, claim)| claim.profile.name == name);
    match (named.next(), named.next()) {
        (None, _) => Err(NameError::Nobody),
        (Some((id, _)), None) => Ok(id),
        (Some(_), Some(_)) => Err(NameError::Several),
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::placement::Profile;

    use super::*;

    #[test]
    fn a_member_is_named_by_its_id_or_by_a_name_of_its_own() {
        let [one, two, three, four] = [1, 2, 3, 4].map(NodeId);
        let mut roster = Roster::default();
        // The name of the third member is the id of the first.
        let names = [(one, "same"), (two, "same"), (three, "0000000000000001")];
        for (id, name) in names.into_iter().chain([(four, "gone")]) {
            roster.join(id, 1, Profile::new(id, name)).unwrap();
        }
        roster.depart(four).unwrap();
        let named = |name: &str| member_named(&roster, name);
        assert_eq!(named("same"), Err(NameError::Several));
        assert_eq!(named(&one.to_string()), Ok(one));
        assert_eq!(named(&two.to_string()), Ok(two));
        assert_eq!(named(&three.to_string()), Ok(three));
        assert_eq!(named("gone"), Err(NameError::Nobody));
        assert_eq!(named(&four.to_string()), Err(NameError::Nobody));
        roster.depart(two).unwrap();
        assert_eq!(member_named(&roster, "same"), Ok(one));
    }
}
