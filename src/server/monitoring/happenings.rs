//! Events for people: the differences between two looks at the cluster.

use std::collections::BTreeMap;

use netdb_core::clock::NodeId;
use netdb_runtime::Handle;
use serde::{Deserialize, Serialize};

/// An event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Happening {
    /// When it was noticed, since the Unix epoch.
    pub at_ms: u64,
    /// Whether something has gone wrong.
    pub is_fault: bool,
    /// One sentence.
    pub text: String,
}

#[derive(Clone, Default)]
struct MemberLook {
    name: String,
    state: &'static str,
    generation: u64,
    bad_disk: String,
}

/// What events are made of.
#[derive(Clone, Default)]
pub(super) struct ClusterLook {
    members: BTreeMap<NodeId, MemberLook>,
    primaries: Vec<String>,
    lacks_primary: bool,
    is_moving: bool,
}

impl ClusterLook {
    pub(super) fn of(node: &Handle) -> Self {
        let seen = node.operator().decisions();
        let primaries = seen.members().into_iter().filter(|one| one.primary_of > 0);
        // A member is called by its id until its name has arrived.
        let members = node
            .operator()
            .members()
            .into_iter()
            .filter(|one| one.name != one.id.to_string() && one.state != "unknown");
        Self {
            members: members
                .map(|one| {
                    (
                        one.id,
                        MemberLook {
                            name: one.name,
                            state: one.state,
                            generation: one.generation,
                            bad_disk: one.bad_disk,
                        },
                    )
                })
                .collect(),
            primaries: primaries.map(|one| seen.name(one.id)).collect(),
            lacks_primary: seen.total(|group| group.primary.is_none().into()) > Some(0),
            is_moving: !node.operator().rebalance().is_settled,
        }
    }

    /// Returns what has happened in between.
    pub(super) fn become_next(&mut self, next: Self, at_ms: u64) -> Vec<Happening> {
        let before = std::mem::replace(self, next);
        let mut told = Vec::new();
        let mut tell = |is_fault, text| {
            told.push(Happening {
                at_ms,
                is_fault,
                text,
            })
        };
        for (id, now) in &self.members {
            let (was, name) = (
                before.members.get(id).cloned().unwrap_or_default(),
                &now.name,
            );
            match (was.state, now.state) {
                ("", "alive") => tell(false, format!("{name} is up.")),
                (_, "alive") if was.generation != now.generation => {
                    tell(false, format!("{name} has restarted."))
                }
                (was, now) if was == now => {}
                (_, "alive") => tell(false, format!("{name} answers again.")),
                (_, "suspect") => tell(true, format!("{name} does not answer.")),
                (_, "left") => tell(false, format!("{name} has left, or was removed.")),
                (_, state) => tell(state == "failed", format!("{name} has {state}.")),
            }
            match now.bad_disk.as_str() {
                same if same == was.bad_disk || now.state != "alive" => {}
                "" => tell(false, format!("The disk of {name} takes writes again.")),
                why => tell(true, format!("The disk of {name} takes no writes: {why}.")),
            }
        }
        match (
            before.lacks_primary,
            self.lacks_primary,
            &self.primaries[..],
        ) {
            (false, true, _) if !before.primaries.is_empty() => tell(
                true,
                "A primary is missing, so decisions wait for an election.".to_owned(),
            ),
            (_, true, _) | (.., []) => {}
            (false, _, same) if same == before.primaries => {}
            (.., [one]) => tell(false, format!("{one} is elected primary.")),
            (.., all) => tell(
                false,
                format!("Every partition has a primary, on {} members.", all.len()),
            ),
        }
        match (before.is_moving, self.is_moving) {
            (false, true) => tell(false, "Partitions begin to move.".to_owned()),
            (true, false) => tell(false, "All partitions are in place.".to_owned()),
            _ => {}
        }
        told
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_told_once() {
        let mut look = ClusterLook::default();
        for (state, generation, primary, expected) in [
            ("alive", 1, Some("a"), "a is up. a is elected primary."),
            (
                "suspect",
                1,
                None,
                "a does not answer. A primary is missing, so decisions wait for an election.",
            ),
            (
                "failed",
                1,
                Some("b"),
                "a has failed. b is elected primary.",
            ),
            ("alive", 2, Some("b"), "a has restarted."),
        ] {
            let member = MemberLook {
                name: "a".to_owned(),
                state,
                generation,
                ..MemberLook::default()
            };
            let next = ClusterLook {
                members: [(NodeId(1), member)].into(),
                primaries: Vec::from_iter(primary.map(str::to_owned)),
                lacks_primary: primary.is_none(),
                is_moving: false,
            };
            let told = look
                .become_next(next.clone(), 0)
                .into_iter()
                .map(|one| one.text);
            assert_eq!(Vec::from_iter(told).join(" "), expected);
            assert_eq!(look.become_next(next, 0), []);
        }
    }
}
