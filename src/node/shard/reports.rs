//! The reports by which owners tell askers that a forwarded write has run (PROTOCOL R65).
//!
//! A report may get lost, and the asker then sends the write again, to the same owner or to another.
//! So every owner keeps a copy. Without one the write would run again, after a worker has taken its
//! member or a client has deleted its key.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::{Clock, Dot, DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::object::{Name, shared_key_of};
use netdb_core::placement::PartitionId;
use netdb_replication::{Asker, Call, ForwardId, PeerMessage, Reply, Review, View};
use netdb_store::Partition;

use super::push_batch::PushBatch;
use super::recent::RecentWrites;

/// The longest reply that the owners keep. Replies of plain writes are counts.
const REPORTED_BYTES_MAX: usize = 1_024;

struct KeptReport {
    asker: NodeId,
    forward: ForwardId,
    reply: Box<Reply>,
}

/// One run of a forwarded write.
pub(crate) struct ReportedRun<'a> {
    pub(crate) reply: &'a Reply,
    /// The last write of the run. A reply that was corrected to "nothing deleted" does not name it.
    pub(crate) dot: Option<Dot>,
}

impl<'a> ReportedRun<'a> {
    pub(crate) fn of(reply: &'a Reply) -> Self {
        let dot = reply.dot();
        Self { reply, dot }
    }

    /// Whether a copy has the write, and all earlier writes of its actor. If the copy lacks an earlier write,
    /// that write may be repeated, and the later write must then be repeated after it.
    pub(crate) fn is_in(&self, copy: Option<&Partition>) -> bool {
        (copy.zip(self.dot)).is_some_and(|(copy, dot)| copy.clock().base(dot.actor) >= dot.n)
    }
}

/// The latest reports of each owner, for one shard. The write of a forgotten report runs again.
#[derive(Default)]
pub(crate) struct KeptReports {
    reports: RecentWrites<KeptReport>,
    /// For each asker, the partitions and epochs of the attempts that it has withdrawn.
    withdrawals: RecentWrites<(PartitionId, Option<u64>)>,
}

impl KeptReports {
    /// Tells the asker and the other owners that this node has run a write, if the asker may withdraw it.
    /// A reply that the referee has corrected is reported again (R94).
    pub(crate) fn report(&mut self, call: &mut Call<'_>, view: &View, asker: Asker, reply: &Reply) {
        let Asker { node, forward } = asker;
        if forward.epoch.is_none() {
            return;
        }
        let copy = || Box::new(reply.clone());
        call.send(node, PeerMessage::Ran(forward, copy()));
        if reply.bytes() <= REPORTED_BYTES_MAX {
            for peer in &view.group(forward.partition).near().reachable_owners {
                call.send(*peer, PeerMessage::RanFor(node, forward, copy()));
            }
            self.add(call.now().mono, view.me, node, forward, copy());
        }
    }

    /// This node's latest report of an attempt, for an owner that may have lost it with a stream.
    pub(super) fn again(&self, me: NodeId, asker: Asker) -> Option<PeerMessage> {
        let Asker { node, forward } = asker;
        let mut own = self.reports.of(me)?.iter();
        let last = own.rfind(|one| (one.asker, one.forward) == (node, forward))?;
        Some(PeerMessage::RanFor(node, forward, last.reply.clone()))
    }

    /// Sends a peer the reports of the runs that it is about to fetch from `copy`, because its clock lacks them
    /// (R105). The peer may have missed these reports with their pushes.
    pub(crate) fn pass_on(&self, call: &mut Call<'_>, to: NodeId, clock: &Clock, copy: &Partition) {
        let is_fetched = |dot: Dot| copy.clock().contains(dot) && !clock.contains(dot);
        let mut fetched = BTreeSet::new();
        for one in (self.reports.iter()).filter(|one| one.forward.partition == copy.id()) {
            // A correction follows its report, and may name no write.
            let attempt = (one.asker, one.forward.id, one.forward.epoch);
            fetched.extend(one.reply.dot().is_some_and(is_fetched).then_some(attempt));
            if fetched.contains(&attempt) {
                call.send(
                    to,
                    PeerMessage::RanFor(one.asker, one.forward, one.reply.clone()),
                );
            }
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
        self.reports.add(
            came,
            owner,
            KeptReport {
                asker,
                forward,
                reply,
            },
        );
    }

    /// A run of a write, whichever attempt `forward` names. A write may have run several times: this is the
    /// first run that the `copy` has, or else the first of all.
    pub(crate) fn find(
        &self,
        asker: NodeId,
        forward: ForwardId,
        copy: Option<&Partition>,
    ) -> Option<ReportedRun<'_>> {
        let mut runs = BTreeMap::new();
        for one in self.reports.iter() {
            if (one.asker, one.forward.id) == (asker, forward.id) {
                let mut run = ReportedRun::of(&one.reply);
                let earlier = runs.remove(&one.forward.epoch);
                run.dot = run.dot.or(earlier.and_then(|of: ReportedRun<'_>| of.dot));
                runs.insert(one.forward.epoch, run);
            }
        }
        runs.into_values().min_by_key(|run| !run.is_in(copy))
    }

    /// Whether an owner has run an earlier attempt of a forwarded write.
    pub(super) fn has_earlier_run(&self, asker: Asker) -> bool {
        let Asker { node, forward } = asker;
        self.reports.iter().any(|one| {
            (one.asker, one.forward.id) == (node, forward.id) && one.forward.epoch < forward.epoch
        })
    }

    pub(crate) fn note_withdrawal(&mut self, now: Instant, asker: NodeId, forward: ForwardId) {
        if !self.is_withdrawn(asker, forward) {
            (self.withdrawals).add(now, asker, (forward.partition, forward.epoch));
        }
    }

    fn is_withdrawn(&self, asker: NodeId, forward: ForwardId) -> bool {
        (self.withdrawals.of(asker))
            .is_some_and(|all| all.contains(&(forward.partition, forward.epoch)))
    }

    /// Cancels the reviews of the pushes that withdrawn attempts have made (R86). Another owner may have
    /// answered such a request, so writes that arrived earlier may be later ones. A `SET` keeps its review,
    /// because its second run always writes, and so lets the referee [recognise](super::repeats) the first.
    pub(crate) fn cancel_withdrawn_reviews(&self, batch: &mut PushBatch) {
        let id = batch.partition;
        if !self.withdrawals.iter().any(|(of, _)| *of == id) {
            return;
        }
        let withdrawn = (self.reports.of(batch.from).into_iter().flatten())
            .filter(|one| one.forward.partition == id && self.is_withdrawn(one.asker, one.forward));
        let last_dots = DotSet::from_iter(withdrawn.filter_map(|one| one.reply.dot()));
        // A report names only the last push of its request. The other pushes have the same key.
        let mut key = None;
        for one in batch.pushes.iter_mut().rev() {
            key = Some(shared_key_of(&one.push.key))
                .filter(|own| last_dots.contains(one.push.dot) || key.as_ref() == Some(own));
            let is_set =
                Name::of(&one.push.key) == Name::Value && one.push.versions.contains(one.push.dot);
            if key.is_some() && !is_set {
                one.review = Review::None;
            }
        }
    }

    pub(crate) fn forget_old(&mut self, now: Instant) {
        self.reports.forget_old(now);
        self.withdrawals.forget_old(now);
    }
}
