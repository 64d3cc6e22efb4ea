//! A node that founded a cluster at once, and is then called by the cluster whose member it was.
//!
//! A node without seeds cannot know that it has lost a disk. The other members can tell it: they keep
//! calling its address, and their roster has its name. From then on the node decides nothing.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use netdb_config::log::{error, info};

use super::Operator;
use crate::directory;
use crate::upgrade::inquiry::answers;

/// What an operator can do for a node that the member at `caller` has called.
pub(super) fn remedy(caller: SocketAddr) -> String {
    format!(
        "an operator, and decides nothing: it has founded a cluster of its own, but the cluster at \
         {caller} has a member of its name. To drop the data here, start it with an empty directory \
         and --seed {caller}; to keep that data: netdb merge {caller}; to go on alone: netdb \
         decisions --recover"
    )
}

impl Operator {
    /// Asks the other clusters that call this node whether they have a member of its name. Ends when
    /// this node has had another member.
    pub(crate) async fn heed_callers(self: Arc<Self>) {
        let (profile, mut changes) = (self.members.profile(), self.members.changes());
        let is_solitary = || (self.node.cluster().roster().nodes()).all(|id| id == profile.id);
        while changes.changed().await.is_ok() && is_solitary() {
            for (addr, answer) in answers(profile, self.members.callers()).await {
                let summoner = *self.summoner.borrow();
                if !answer.has_namesake {
                    self.members.forget_caller(addr);
                    if summoner == Some(addr) {
                        info!(%addr, "that cluster no longer has a member of this node's name");
                        self.summon(None);
                    }
                } else if summoner.is_none() && is_solitary() {
                    self.summon(Some(addr));
                    if !self.is_unwritten() {
                        error!("this node waits for {}", remedy(addr));
                    }
                }
            }
        }
    }

    fn summon(&self, by: Option<SocketAddr>) {
        let seeds = self.node.decisions().inbox().seeds();
        seeds.note_summons(by.is_some());
        self.summoner.send_replace(by);
    }

    /// Returns when an established cluster has called this node as its member, with the caller's address.
    pub async fn summoned(&self) -> SocketAddr {
        let mut changes = self.summoner.subscribe();
        loop {
            if let Some(addr) = *changes.borrow_and_update() {
                return addr;
            }
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }

    /// Whether this node has never held a client's key, in damaged files neither.
    pub fn is_unwritten(&self) -> bool {
        self.members.opening().quarantine.is_none()
            && !self.plane.near_disk(|| self.node.cluster().has_held_keys())
    }

    /// Makes the directory of a node that has stopped that of a new node. Blocks.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn discard_directory(&self) -> std::io::Result<()> {
        let identity = self.members.opening().identity.as_ref();
        let place: Option<&Path> = identity.map(|file| file.directory());
        place.map_or(Ok(()), directory::discard)
    }
}
