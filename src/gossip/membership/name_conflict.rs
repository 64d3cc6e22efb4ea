//! Conflicts between two processes with one name.
//!
//! Every node needs its own name: SWIM keeps one entry per name, and two live owners would declare
//! each other failed without end. But a restarted node also looks like a second owner for a while.
//! These are the rules of the member that receives HELLO from a node whose name it knows with
//! another identity:
//!
//! - Same address: the node restarted. It is admitted at once.
//! - The known identity failed or left: the node moved. It is admitted at once.
//! - The known identity is active at another address: the sender is refused, and the known holder
//!   is asked directly whether it is alive ([`Holders`]). If the holder answers, two processes have
//!   the name; the sender is told so and reports a conflict. If not, the sender must wait: it asks
//!   again every second, and is admitted once SWIM has declared the earlier process failed. So a
//!   crashed node that restarts **at a new address** waits for failure detection plus one second, 4
//!   to 6 s with the `lan` preset. A node that left gracefully does not wait.
//!
//! Two processes that join through different seeds at the same moment pass these checks. Each then
//! learns of the other from SWIM and asks it directly; by [`keeps_name`] both agree which one
//! yields.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;

use crate::membership::member::Identity;

/// Maximum number of disputed names at once. More are a flood, and must wait.
const DISPUTES_MAX: usize = 32;

/// Minimum time between two questions to the holder of a disputed name.
const ASK_PERIOD: Duration = Duration::from_millis(500);

/// How long a reply of the holder proves that it is alive.
const ANSWER_HOLDS: Duration = Duration::from_secs(5);

/// A process that has, or claims, the name of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claimant {
    pub(super) identity: Identity,
    /// Whether the process is an active member.
    pub(super) is_active: bool,
    /// The previous start, as recorded in its data directory; zero if there was none.
    pub(super) last_start: u64,
}

/// Whether the process `mine` keeps the name against `other`. Of two copies of one data directory,
/// the copy that was in use longer keeps it: the members know its later writes. Otherwise an active
/// process wins over an inactive one, and then the earlier start wins.
pub(super) fn keeps_name(mine: &Claimant, other: &Claimant) -> bool {
    if mine.last_start != other.last_start {
        mine.last_start > other.last_start
    } else if mine.is_active != other.is_active {
        mine.is_active
    } else {
        other.identity.supersedes(&mine.identity)
    }
}

#[derive(Clone, Copy, Debug)]
struct Dispute {
    holder: Identity,
    asked: Instant,
    answered: Option<Instant>,
}

/// Holders of names that another process claims.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    disputes: BTreeMap<NodeId, Dispute>,
}

/// What is known about the holder when its name is claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NameClaim {
    /// The holder has answered recently.
    pub(super) answering: bool,
    /// The holder should be asked now.
    pub(super) ask: bool,
}

impl Holders {
    /// Records that another process claims the name of `holder`.
    pub(super) fn claim(&mut self, now: Instant, holder: Identity) -> NameClaim {
        self.disputes.retain(|_, d| {
            now.since(d.asked.max(d.answered.unwrap_or(d.asked))) < ANSWER_HOLDS * 2
        });
        let known = self.disputes.get(&holder.id).copied();
        let known = known.filter(|dispute| dispute.holder == holder);
        let answered = known.and_then(|dispute| dispute.answered);
        let answering = answered.is_some_and(|at| now.since(at) < ANSWER_HOLDS);
        let ask = known.is_none_or(|dispute| now.since(dispute.asked) >= ASK_PERIOD)
            && (known.is_some() || self.disputes.len() < DISPUTES_MAX);
        if ask {
            let dispute = Dispute {
                holder,
                asked: now,
                answered,
            };
            self.disputes.insert(holder.id, dispute);
        }
        NameClaim { answering, ask }
    }

    /// Records the reply of a holder that was asked; `by` is the identity that replied.
    pub(super) fn answered(&mut self, now: Instant, by: &Identity) {
        if let Some(dispute) = self.disputes.get_mut(&by.id)
            && dispute.holder.generation == by.generation
            && dispute.holder.addr == by.addr
        {
            dispute.answered = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_elapsed(Duration::from_millis(ms))
    }

    fn identity(id: u64, generation: u64) -> Identity {
        Identity {
            id: NodeId(id),
            generation,
            bump: 0,
            addr: "10.0.0.1:7000".parse().unwrap(),
        }
    }

    #[test]
    fn a_claim_is_held_against_only_by_a_fresh_answer() {
        let (mut holders, holder) = (Holders::default(), identity(1, 1));
        assert_eq!(
            holders.claim(at(0), holder),
            NameClaim {
                answering: false,
                ask: true
            }
        );
        assert_eq!(
            holders.claim(at(100), holder),
            NameClaim {
                answering: false,
                ask: false
            }
        );
        holders.answered(at(150), &identity(1, 2));
        assert_eq!(
            holders.claim(at(600), holder),
            NameClaim {
                answering: false,
                ask: true
            }
        );
        holders.answered(at(700), &holder);
        assert_eq!(
            holders.claim(at(1_200), holder),
            NameClaim {
                answering: true,
                ask: true
            }
        );
        assert_eq!(
            holders.claim(at(6_000), holder),
            NameClaim {
                answering: false,
                ask: true
            }
        );
    }

    #[test]
    fn disputes_are_bounded() {
        let mut holders = Holders::default();
        for id in 1..1_000 {
            holders.claim(at(0), identity(id, 1));
        }
        assert_eq!(holders.disputes.len(), DISPUTES_MAX);
    }

    #[test]
    fn exactly_one_of_two_keeps_the_name() {
        let (a, b) = (identity(1, 1), identity(1, 2));
        let claimant = |identity, is_active, last_start| Claimant {
            identity,
            is_active,
            last_start,
        };
        let lives = [(0, 0), (0, 5), (5, 5), (6, 5)];
        for ((a_last, b_last), actives) in lives
            .into_iter()
            .flat_map(|lives| (0..4).map(move |at| (lives, at)))
        {
            let (one, other) = (
                claimant(a, actives & 1 == 1, a_last),
                claimant(b, actives & 2 == 2, b_last),
            );
            assert_ne!(keeps_name(&one, &other), keeps_name(&other, &one));
        }
        assert!(keeps_name(&claimant(a, true, 0), &claimant(b, true, 0)));
        assert!(keeps_name(&claimant(b, false, 6), &claimant(a, true, 5)));
    }
}
