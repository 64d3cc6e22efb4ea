//! The part of a running node: it answers inquiries, and looks for older members until its cluster
//! has formed.

use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{error, info};
use netdb_core::clock::NodeId;
use netdb_core::placement::Roster;
use netdb_core::protocol::ReleaseTooOld;
use netdb_gossip::membership::ClusterCard;
use netdb_gossip::wire::NodeAnswer;
use tokio::time::sleep;

use super::inquiry::{InquiryReply, inquire};
use crate::core::Core;
use crate::directory::names;
use crate::transport::introduction::Introduced;
use crate::transport::stream::{Frame, StreamError};

/// Pause between two inquiries. An older member that starts decides nothing for longer than this,
/// because it first waits for the members that it remembers.
const INQUIRY_PAUSE: Duration = Duration::from_secs(1);

/// Answers the inquiry of a node. Returns why the stream ends.
pub(crate) async fn answer(core: &Core, mut asker: Introduced) -> StreamError {
    let (roster, card) = (core.data.cluster().roster(), card(core));
    let is_established = card.founding.is_some_and(|one| !one.is_provisional());
    let answer = NodeAnswer {
        first_id: (!roster.is_empty()).then(|| first_id(core, &roster, &asker.peer.name)),
        formed: (is_established && has_formed(core)).then_some(card),
        awaited: Vec::new(),
    };
    let sent = asker.writer.send(&Frame::Answer(Box::new(answer))).await;
    sent.err().unwrap_or(StreamError::Closed)
}

/// The id for a new node of that name, according to a roster of its cluster.
pub(crate) fn first_id(core: &Core, roster: &Roster, name: &str) -> NodeId {
    let (members, cluster) = (core.roster(), &core.profile.fingerprint.cluster);
    names::first_id(cluster, name, roster, |id| members.is_active(id))
}

/// Ends when the cluster has formed, or stops the node when an older member answers before that.
pub(crate) async fn run(core: Arc<Core>) {
    while !has_formed(&core) {
        sleep(INQUIRY_PAUSE).await;
        let older = find_older(&core).await;
        if let Some(InquiryReply { addr, peer, .. }) = older.filter(|_| !has_formed(&core)) {
            error!(
                member = peer.name, %addr, reason = %ReleaseTooOld,
                "a member runs an older release; stopping, and keeping the data"
            );
            remember(&core, peer.identity.id, addr).await;
            core.formation.interrupt();
            return core.stopping.cancel();
        }
    }
}

/// Asks the seeds and members once. Guessed seeds are left out: a stranger on the same machine must
/// not stop a running node.
async fn find_older(core: &Core) -> Option<InquiryReply> {
    let named = core.seeds.lock().named.clone();
    let mut addrs = core.formation.take_callers();
    addrs.extend(named.into_iter().flat_map(|(_, found)| found).flatten());
    addrs.extend(core.contacts());
    let (own, mut older) = (card(core), None);
    inquire(&core.profile, &[], addrs, |reply| match &reply.answer {
        None => {
            older = Some(reply);
            ControlFlow::Continue(())
        }
        Some(answer)
            if answer
                .formed
                .as_ref()
                .is_some_and(|card| card.is_same(&own)) =>
        {
            form(core);
            ControlFlow::Break(())
        }
        Some(_) => ControlFlow::Continue(()),
    })
    .await;
    older
}

/// Whether the cluster has formed. It forms once this node has links to a majority of its owners. A
/// provisional cluster does not, because the cluster of its seeds may be an older one.
fn has_formed(core: &Core) -> bool {
    if !core.formation.is_formed() {
        let (founding, roster) = (
            core.data.cluster().founding().0,
            core.data.cluster().roster(),
        );
        let owners = || (roster.members()).filter(|(_, claim)| claim.phase.is_current());
        let here = owners().filter(|(id, _)| *id == core.profile.id || core.links.is_up(*id));
        if founding.is_some_and(|one| !one.is_provisional()) && 2 * here.count() > owners().count()
        {
            form(core);
        }
    }
    core.formation.is_formed()
}

fn form(core: &Core) {
    if core.formation.form() {
        info!("the cluster has formed: members of releases before 0.3 are refused");
    }
}

fn card(core: &Core) -> ClusterCard {
    let (founding, former) = core.data.cluster().founding();
    ClusterCard {
        founding,
        former,
        ..ClusterCard::default()
    }
}

/// Stores the address of an older member, so that the next start asks there. If that fails, the next
/// start meets the member as this one did.
async fn remember(core: &Core, id: NodeId, addr: SocketAddr) {
    if let Some(file) = core.store.identity.clone() {
        let _ = tokio::task::spawn_blocking(move || file.note_address(id, addr)).await;
    }
}
