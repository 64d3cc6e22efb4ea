//! How the roster changes when a member becomes active, which seat it may take, and who may go.

use std::collections::BTreeSet;

use netdb_core::clock::NodeId;
use netdb_core::placement::{Phase, Roster, RosterError};

use super::params::{NameError, Removal, RemoveError};

/// The roster after `me` has become active and the members whose seat it has taken have departed.
pub(crate) fn word(roster: &Roster, me: NodeId) -> Result<Roster, RosterError> {
    let mut after = roster.clone();
    after.advance(me, Phase::Active)?;
    for id in replaced(roster, me) {
        after.depart(id)?;
    }
    Ok(after)
}

/// The members whose seat `me` has taken.
pub(crate) fn replaced(roster: &Roster, me: NodeId) -> Vec<NodeId> {
    let Some(seat) = roster.member(me).map(|claim| claim.profile.seat) else {
        return Vec::new();
    };
    let others = roster.members().filter(|(id, _)| *id != me);
    others
        .filter(|(_, claim)| claim.profile.seat == seat)
        .map(|(id, _)| id)
        .collect()
}

/// A free seat: the one of `me`, unless another member has taken it.
pub(crate) fn free_seat(roster: &Roster, me: NodeId) -> NodeId {
    let seats = roster.members().map(|(_, claim)| claim.profile.seat);
    let taken: BTreeSet<NodeId> = seats.collect();
    let mut seat = me;
    while taken.contains(&seat) || seat.0 == 0 {
        seat = NodeId(seat.0.wrapping_add(1));
    }
    seat
}

/// The member with that id or, if there is none, with that name.
///
/// # Errors
/// No member has that name, or several have it.
pub fn member_named(roster: &Roster, name: &str) -> Result<NodeId, NameError> {
    let by_id = roster.members().find(|(id, _)| id.to_string() == name);
    if let Some((id, _)) = by_id {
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

/// Whether all members are leaving and `id` is the one that must stay.
pub(crate) fn is_last(roster: &Roster, id: NodeId) -> bool {
    let mut members = roster.members();
    members.all(|(other, claim)| claim.phase == Phase::Leaving && other <= id)
}

/// Whether there is an owner other than `id` that stays.
pub(crate) fn has_successors(roster: &Roster, id: NodeId) -> bool {
    let mut members = roster.members();
    members.any(|(other, claim)| other != id && claim.phase == Phase::Active)
}

/// Whether `me` may declare that `id` is gone for good. It is enough if a leaving member is left:
/// it keeps its data until handoff, and stays if there is no other owner.
pub(crate) fn may_remove(
    roster: &Roster,
    me: NodeId,
    id: NodeId,
    removal: Removal,
) -> Result<(), RemoveError> {
    if id == me {
        return Err(RemoveError::Myself);
    }
    let phase = roster.member(id).ok_or(RemoveError::NotMember)?.phase;
    if removal.is_alive {
        return Err(RemoveError::Alive);
    }
    let mut members = roster.members();
    let is_owned = members.any(|(other, claim)| other != id && claim.phase.is_current());
    if phase.is_current() && !is_owned && !removal.accepts_loss {
        Err(RemoveError::LastMember)
    } else {
        Ok(())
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
