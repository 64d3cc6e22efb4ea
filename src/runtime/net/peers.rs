//! Decides which members this node links to, and tells the data plane which can be reached.
//!
//! One task does both, so that the data plane sees all changes in one order. It is not the
//! membership task, because telling the data plane takes locks that storage may hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::debug;
use netdb_core::clock::NodeId;
use netdb_gossip::membership::{Identity, Member, State};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::DropGuard;

use super::Peers;
use crate::gossip::membership::HEARD_FOR;

/// How long a member that is reported as failed may refute that, while it is heard on its link. As a
/// rule it takes a round trip; this leaves time for gossip to reach it, and for lost datagrams.
const REFUTATION_WAIT: Duration = Duration::from_secs(2);

/// A member with a link that is up or being opened.
struct Dialled {
    /// The process that membership reported, or the one that answered last. After a restart, the
    /// new process may answer before membership reports it, and its link then stays.
    met: Arc<Mutex<Identity>>,
    /// Ends the link when it is dropped.
    _cancel: DropGuard,
}

/// The members that are reported as failed, and until when each may refute that.
///
/// Lost datagrams, or an old report that arrives before a link is up, may mark a healthy member as
/// failed. Closing its link at once would lose messages, and could cost the quorum and the primary.
#[derive(Default)]
struct Verdicts(BTreeMap<NodeId, Instant>);

impl Verdicts {
    /// The members that are reported as failed but keep their link for now, and when to check each
    /// again.
    fn doubted<'a>(
        &mut self,
        now: Instant,
        members: impl Iterator<Item = &'a Member>,
        heard: impl Fn(NodeId) -> Option<Instant>,
    ) -> BTreeMap<NodeId, Instant> {
        let (before, mut doubted) = (std::mem::take(&mut self.0), BTreeMap::new());
        for member in members.filter(|member| member.state == State::Failed) {
            let id = member.identity.id;
            // The wait starts now, not at `member.since`: an old report of a failure arrives with
            // its original time.
            let until = before.get(&id).copied().unwrap_or(now + REFUTATION_WAIT);
            let end = heard(id).map_or(now, |heard| until.min(heard + HEARD_FOR));
            if end > now {
                doubted.insert(id, end);
            }
            self.0.insert(id, if end > now { until } else { now });
        }
        doubted
    }
}

impl Peers {
    /// Follows membership and the links.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut changes = self.members.changes();
        let mut dialled = BTreeMap::new();
        let mut verdicts = Verdicts::default();
        let mut told = Told::default();
        loop {
            let (now, roster) = (Instant::now(), self.members.snapshot());
            let doubted = verdicts.doubted(now, roster.members.values(), |id| self.links.heard(id));
            let (mut live, mut gone) = (BTreeMap::new(), BTreeSet::new());
            for (id, member) in &roster.members {
                if !member.state.is_active() && !doubted.contains_key(id) {
                    gone.insert(*id);
                } else if *id != roster.me.id {
                    live.insert(*id, member.identity);
                }
            }
            self.redial(&live, &mut dialled);
            self.members.note_parted();
            self.plane.near_disk(|| self.tell(&live, gone, &mut told));
            let due = doubted.into_values().min();
            tokio::select! {
                // The sender lives as long as `members`.
                _ = changes.changed() => {}
                () = self.links.changed() => {}
                () = sleep_until(due.unwrap_or(now)), if due.is_some() => {}
            }
        }
    }

    /// Opens links to wanted members that have none, at their newest addresses, and ends the links to
    /// all others. A member that has restarted gets a new link, since the old one is dead.
    fn redial(
        self: &Arc<Self>,
        wanted: &BTreeMap<NodeId, Identity>,
        dialled: &mut BTreeMap<NodeId, Dialled>,
    ) {
        dialled.retain(|id, link| {
            let wanted = wanted.get(id);
            wanted.is_some_and(|identity| is_met(identity, &link.met.lock()))
        });
        for (&id, &identity) in wanted {
            dialled.entry(id).or_insert_with(|| {
                let cancel = self.tasks.stopped().child_token();
                let met = Arc::new(Mutex::new(identity));
                let keep = self
                    .clone()
                    .keep_link(identity, met.clone(), cancel.clone());
                self.tasks.spawn(keep);
                let _cancel = cancel.drop_guard();
                Dialled { met, _cancel }
            });
        }
    }

    /// Tells the data plane which members can be reached and which have failed or stopped, if that has
    /// changed, and which have a new stream.
    ///
    /// A suspect whose link is up counts as reachable: the link's heartbeat is better evidence than a
    /// lost datagram.
    fn tell(&self, live: &BTreeMap<NodeId, Identity>, gone: BTreeSet<NodeId>, told: &mut Told) {
        // Taken first, so that the links of these peers count as up.
        let relinked = self.links.take_relinked();

        let active = live.keys().copied();
        let reachable: BTreeSet<NodeId> = active.filter(|id| self.links.is_up(*id)).collect();
        self.plane.act(|now, effects| {
            if gone != told.gone {
                told.gone.clone_from(&gone);
                self.node.cluster().gone(now, gone, effects);
            }
            if reachable != told.reachable {
                debug!(reachable = reachable.len(), "other nodes can be reached");
                told.reachable.clone_from(&reachable);
                self.node.cluster().reach(now, reachable, effects);
            }
            for peer in relinked.intersection(&told.reachable) {
                self.node.relinked(now, *peer, effects);
                self.surveys.note_relinked(*peer);
            }
        });
    }
}

/// Whether the process that answered is the wanted one, or a later start of it.
fn is_met(wanted: &Identity, met: &Identity) -> bool {
    wanted.addr == met.addr && wanted.generation <= met.generation
}

/// What the data plane was last told.
#[derive(Default)]
struct Told {
    reachable: BTreeSet<NodeId>,
    gone: BTreeSet<NodeId>,
}

#[cfg(test)]
mod tests {
    use netdb_core::machine::{self, Now};

    use super::*;

    /// After a heal, old verdicts once ended the links between the healthy members.
    #[test]
    fn a_verdict_waits_a_moment_only_while_the_member_is_heard() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut verdicts = Verdicts::default();
        let mut doubted_until = |ms, state, heard_ms: Option<u64>| {
            let member = Member {
                identity: Identity {
                    id: NodeId(1),
                    generation: 1,
                    bump: 0,
                    addr: ([127, 0, 0, 1], 1).into(),
                },
                state,
                incarnation: 0,
                since: Now {
                    mono: machine::Instant::ZERO,
                    wall_ms: 0,
                },
            };
            let doubted = verdicts.doubted(at(ms), [member].iter(), |_| heard_ms.map(at));
            doubted.into_values().min()
        };
        let (failed, alive) = (State::Failed, State::Alive);
        assert_eq!(doubted_until(0, failed, Some(0)), Some(at(1_000)));
        assert_eq!(doubted_until(1_500, failed, Some(1_500)), Some(at(2_000)));
        assert_eq!(doubted_until(2_000, failed, Some(2_000)), None, "unrefuted");
        assert_eq!(doubted_until(3_000, alive, Some(3_000)), None);
        assert_eq!(doubted_until(3_000, failed, Some(3_000)), Some(at(4_000)));
        assert_eq!(doubted_until(3_100, failed, None), None, "killed");
        assert_eq!(doubted_until(4_000, alive, Some(4_000)), None);
        assert_eq!(doubted_until(5_500, failed, Some(4_000)), None, "frozen");
        assert_eq!(doubted_until(5_600, failed, Some(5_600)), None, "too late");
        assert_eq!(doubted_until(6_000, State::Left, Some(6_000)), None);
    }

    #[test]
    fn a_link_stays_unless_another_process_is_to_be_met() {
        let met = Identity {
            id: NodeId(1),
            generation: 5,
            bump: 0,
            addr: ([127, 0, 0, 1], 1).into(),
        };
        let with = |generation| Identity { generation, ..met };
        assert!(is_met(&met, &met));
        // Membership is late: the link leads to a process that it does not know yet.
        assert!(is_met(&with(4), &met));
        assert!(!is_met(&with(6), &met));
        let moved = Identity {
            addr: ([127, 0, 0, 1], 2).into(),
            ..met
        };
        assert!(!is_met(&moved, &met));
    }
}
