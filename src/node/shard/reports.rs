//! The reports by which owners tell askers that a forwarded write has run (PROTOCOL R65).
//!
//! A report may get lost, and the asker then sends the write again, to the same owner or to another.
//! So every owner keeps a copy. Without one the write would run again, after a worker has taken its
//! member or a client has deleted its key.

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_replication::{Asker, ForwardId, PeerMessage, Reply};

use super::recent::RecentWrites;
use super::task::Task;

/// The longest reply that the owners keep. Replies of plain writes are counts.
const REPORTED_BYTES_MAX: usize = 1_024;

struct KeptReport {
    asker: NodeId,
    forward: ForwardId,
    reply: Box<Reply>,
}

/// The latest reports of each owner, for one shard. The write of a forgotten report runs again.
#[derive(Default)]
pub(crate) struct KeptReports(RecentWrites<KeptReport>);

impl KeptReports {
    /// Tells the asker and the other owners that this node has run a write, if the asker may withdraw it.
    pub(crate) fn report(&mut self, task: &mut Task<'_>, reply: &Reply) {
        let Some(Asker { node, forward }) = task.asker.filter(|of| of.forward.epoch.is_some())
        else {
            return;
        };
        let copy = || Box::new(reply.clone());
        task.call.send(node, PeerMessage::Ran(forward, copy()));
        if reply.bytes() <= REPORTED_BYTES_MAX {
            for peer in &task.group().near().reachable_owners {
                task.call
                    .send(*peer, PeerMessage::RanFor(node, forward, copy()));
            }
            self.add(task.call.now().mono, task.view.me, node, forward, copy());
        }
    }

    pub(crate) fn add(
        &mut self,
        came: Instant,
        owner: NodeId,
        asker: NodeId,
        forward: ForwardId,
        reply: Box<Reply>,
    ) {
        self.0.add(
            came,
            owner,
            KeptReport {
                asker,
                forward,
                reply,
            },
        );
    }

    /// The reply of a run of a write, whichever attempt `forward` names. A write may have run several
    /// times: this is the first run that `is_here`, or else the first of all.
    pub(crate) fn find(
        &self,
        asker: NodeId,
        forward: ForwardId,
        is_here: impl Fn(&Reply) -> bool,
    ) -> Option<Box<Reply>> {
        let runs = self
            .0
            .iter()
            .filter(|one| (one.asker, one.forward.id) == (asker, forward.id));
        let best = runs.min_by_key(|one| (!is_here(&one.reply), one.forward.epoch))?;
        Some(best.reply.clone())
    }

    /// Whether an owner has run an earlier attempt of a forwarded write.
    pub(super) fn has_earlier_run(&self, asker: Asker) -> bool {
        let Asker { node, forward } = asker;
        self.0.iter().any(|one| {
            (one.asker, one.forward.id) == (node, forward.id) && one.forward.epoch < forward.epoch
        })
    }

    pub(crate) fn forget_old(&mut self, now: Instant) {
        self.0.forget_old(now);
    }
}
