//! Decides which members this node links to, and tells the data plane which can be reached.
//!
//! One task does both, so that the data plane sees all changes in one order. It is not the
//! membership task, because telling the data plane takes locks that storage may hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netdb_config::log::debug;
use netdb_core::clock::NodeId;
use netdb_gossip::membership::Identity;
use parking_lot::Mutex;
use tokio_util::sync::DropGuard;

use super::dial;
use crate::core::Core;
use crate::gossip::members::note_parted;

/// A member with a link that is up or being opened.
struct Dialled {
    /// The process that membership reported, or the one that answered last. After a restart, the
    /// new process may answer before membership reports it, and its link then stays.
    met: Arc<Mutex<Identity>>,
    /// Ends the link when it is dropped.
    _cancel: DropGuard,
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
        tokio::select! {
            // The sender lives as long as `core`.
            _ = roster.changed() => {}
            () = core.links.changed.notified() => {}
        }
    }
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
        wanted.is_some_and(|identity| is_met(identity, &link.met.lock()))
    });
    for (id, identity) in wanted {
        dialled.entry(id).or_insert_with(|| {
            let cancel = core.stopped.child_token();
            let met = Arc::new(Mutex::new(identity));
            let keep = dial::keep(core.clone(), identity, met.clone(), cancel.clone());
            core.spawn(keep);
            let _cancel = cancel.drop_guard();
            Dialled { met, _cancel }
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
