//! Decides which members this node links to, and tells the data plane which can be reached.
//!
//! One task does both, so that the data plane sees all changes in one order. It is not the
//! membership task, because telling the data plane takes locks that storage may hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::dial;
use crate::clock::NodeId;
use crate::membership::Identity;
use crate::runtime::core::Core;
use crate::runtime::gossip::members::note_parted;

/// With up to this many peers, every change of a link is followed at once.
const FOLLOWED_AT_ONCE_MAX: usize = 16;

/// The pause after a change, for each further peer.
const PAUSE_PER_PEER: Duration = Duration::from_millis(10);

/// The longest pause: a small part of the time in which a failure is detected.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// A member with a link that is up or being opened.
struct Dialled {
    /// The process that membership reported, or the one that answered last. After a restart, the
    /// new process may answer before membership reports it, and its link then stays.
    met: Arc<Mutex<Identity>>,
    cancel: CancellationToken,
}

/// Follows membership and the links.
pub(crate) async fn run(core: Arc<Core>) {
    let mut roster = core.roster.subscribe();
    let mut dialled = BTreeMap::new();
    let mut told = Told::default();
    loop {
        redial(&core, &mut dialled);
        note_parted(&core);
        core.near_disk(|| tell(&core, &mut told));
        let pause = pause_among(dialled.len());
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        tokio::select! {
            // The sender lives as long as `core`.
            _ = roster.changed() => {}
            () = core.links.changed.notified() => {}
        }
    }
}

/// How long changes are gathered after one was followed. Each makes a new view, which takes longer
/// the more members there are, and in a large cluster that starts, links come up by the dozen.
fn pause_among(peers: usize) -> Duration {
    let further = u32::try_from(peers.saturating_sub(FOLLOWED_AT_ONCE_MAX)).unwrap_or(u32::MAX);
    PAUSE_PER_PEER.saturating_mul(further).min(PAUSE_MAX)
}

/// Opens links to active members that have none, at their newest addresses, and ends the links to
/// all others. A member that has restarted gets a new link, since the old one is dead.
fn redial(core: &Arc<Core>, dialled: &mut BTreeMap<NodeId, Dialled>) {
    let roster = core.roster();
    let wanted: BTreeMap<NodeId, Identity> = roster
        .active_others()
        .map(|member| (member.identity.id, member.identity))
        .collect();
    dialled.retain(|id, link| {
        let wanted = wanted.get(id);
        let keep = wanted.is_some_and(|identity| is_met(identity, &link.met.lock()));
        if !keep {
            link.cancel.cancel();
        }
        keep
    });
    for (id, identity) in wanted {
        dialled.entry(id).or_insert_with(|| {
            let cancel = core.stopped.child_token();
            let met = Arc::new(Mutex::new(identity));
            let keep = dial::keep(core.clone(), identity, met.clone(), cancel.clone());
            core.spawn(keep);
            Dialled { met, cancel }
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

/// Tells the data plane which members can be reached and which have failed or stopped, if that has
/// changed.
///
/// A suspect whose link is up counts as reachable: the link's heartbeat is better evidence than a
/// lost datagram.
fn tell(core: &Core, told: &mut Told) {
    let protocols = core.links.protocols();
    let roster = core.roster();
    let gone = roster.members.values().filter(|m| !m.state.is_active());
    let gone: BTreeSet<NodeId> = gone.map(|member| member.identity.id).collect();
    let active = roster.active_others().map(|member| member.identity.id);
    let reachable: BTreeSet<NodeId> = active.filter(|id| protocols.contains_key(id)).collect();
    core.act(|now, effects| {
        core.data.note_protocols(now, &protocols, effects);
        if gone != told.gone {
            told.gone.clone_from(&gone);
            core.data.gone(now, gone, effects);
        }
        if reachable != told.reachable {
            debug!(reachable = reachable.len(), "other nodes can be reached");
            told.reachable.clone_from(&reachable);
            core.data.reach(now, reachable, effects);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_clusters_gather_changes_and_none_for_long() {
        assert_eq!(pause_among(FOLLOWED_AT_ONCE_MAX), Duration::ZERO);
        assert_eq!(pause_among(FOLLOWED_AT_ONCE_MAX + 1), PAUSE_PER_PEER);
        assert_eq!(pause_among(usize::MAX), PAUSE_MAX);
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
