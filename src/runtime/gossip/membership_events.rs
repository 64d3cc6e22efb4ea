//! Logs membership events with their fields.

use std::sync::{Arc, Weak};
use std::time::Duration;

use netdb_config::log::{debug, error, info, warn};
use netdb_gossip::membership::{Event, Member};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::core::{Core, FactsTable};

/// Some rounds of gossip.
const NAME_WAIT: Duration = Duration::from_secs(3);

/// Logs one event of membership.
pub(super) fn log(event: &Event, core: &Arc<Core>) {
    match event {
        Event::Joined(member) => drop(tokio::spawn(note_joined(
            Arc::downgrade(core),
            core.facts.subscribe(),
            *member,
        ))),
        Event::Recovered(member) => note_member(core, member, "member recovered"),
        Event::Left(member) if core.data.cluster().is_member(member.identity.id) => {
            note_member(core, member, "member stopped");
        }
        Event::Left(member) => note_member(core, member, "member left"),
        Event::Suspected(member) => warn_member(core, member, "member suspected"),
        Event::Failed(member) => warn_member(core, member, "member failed"),
        Event::Restarted { old, new } => info!(
            member = %name_of(core, new),
            addr = %new.identity.addr,
            generation = new.identity.generation,
            old_generation = old.generation,
            "member restarted"
        ),
        Event::Renewed(identity) => warn!(
            generation = identity.generation,
            bump = identity.bump,
            "this node was declared failed by mistake and took a new name"
        ),
        Event::Conflict { holder } => error!(
            name = core.profile.name,
            holder = %holder.addr,
            "another live node has this node's name; not joining while that lasts"
        ),
        Event::Refused { from, reason, .. } => {
            warn!(%from, %reason, "refused by or refusing a node");
        }
    }
}

/// The name of a member comes by gossip, a moment after the member.
async fn note_joined(
    core: Weak<Core>,
    mut facts: watch::Receiver<Arc<FactsTable>>,
    member: Member,
) {
    let _ = timeout(
        NAME_WAIT,
        facts.wait_for(|all| all.contains_key(&member.identity.id)),
    )
    .await;
    if let Some(core) = core.upgrade() {
        note_member(&core, &member, "member joined");
    }
}

fn note_member(core: &Core, member: &Member, what: &'static str) {
    let (identity, incarnation) = (&member.identity, member.incarnation);
    let (addr, generation) = (identity.addr, identity.generation);
    if identity.id == core.profile.id {
        debug!(%addr, "this node: {what}");
        return;
    }
    info!(member = %name_of(core, member), %addr, generation, incarnation, "{what}");
}

fn warn_member(core: &Core, member: &Member, what: &'static str) {
    let (identity, incarnation) = (&member.identity, member.incarnation);
    let (addr, generation) = (identity.addr, identity.generation);
    warn!(member = %name_of(core, member), %addr, generation, incarnation, "{what}");
}

/// The member's name if its node facts have arrived, otherwise its id.
fn name_of(core: &Core, member: &Member) -> String {
    let (id, facts) = (member.identity.id, core.facts.borrow());
    let facts = facts.get(&id);
    facts.map_or_else(|| id.to_string(), |facts| facts.name.clone())
}
