//! What this node has promised to other owners, and whom it has excused.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_replication::{Grant, LeaseRequest, LeaseRequestId, OwnerSets, SnapshotProgress};
use netdb_store::{InjectedFault, Options};

use super::{EPOCH_BITS, LEASE_AS_GIVEN, as_given};

/// An owner that has asked for promises, or that another has suspected.
#[derive(Default)]
struct LeaseHolder {
    last_request: LeaseRequestId,
    /// The roster under which the holder relies on this node, and until when.
    agreement: Option<(u64, Instant)>,
    promised_until: Instant,
    barred_until: Instant,
    /// The last snapshot that the holder was sent.
    snapshot: Option<u64>,
    /// Whether no write can have been acknowledged with an excuse of the holder since that snapshot.
    is_unbroken: bool,
    /// Until when an answer lets the holder begin writes that this node has forwarded.
    permitted_until: Instant,
    /// The epoch of the last withdrawal from the holder, and until when the holder may not know of it. The
    /// time is none once the holder has confirmed the withdrawal.
    withdrawal: (u64, Option<Instant>),
}

/// The giver's side of the leases.
pub(super) struct Promises {
    options: Options,
    holders: BTreeMap<NodeId, LeaseHolder>,
    /// Until this time the node promises nothing and excuses nobody, because the unknown promises
    /// and excuses of an earlier process may still hold.
    silent_until: Instant,
    /// Whether the copies may lack writes that this node has confirmed (PROTOCOL R60).
    is_recovering: bool,
    next_snapshot: u64,
    first_epoch: u64,
    last_epoch: u64,
}

/// The result of a lease request.
pub(super) struct Granted {
    /// The grant, still without its clocks.
    pub(super) grant: Grant,
    /// Whether the snapshot is new, so that the clocks must be added.
    pub(super) needs_clocks: bool,
}

impl Promises {
    /// `first_snapshot` is random, so that no snapshot of an earlier process is taken for one of this.
    pub(super) fn new(options: Options, now: Instant, first_snapshot: u64) -> Self {
        let forgets = options.breaks(InjectedFault::ExcuseAfterStart);
        Self {
            options,
            holders: BTreeMap::new(),
            silent_until: if forgets { now } else { now + LEASE_AS_GIVEN },
            is_recovering: !options.breaks(InjectedFault::TrustCopiesAtStart),
            next_snapshot: first_snapshot,
            first_epoch: first_snapshot << EPOCH_BITS,
            last_epoch: first_snapshot << EPOCH_BITS,
        }
    }

    pub(super) fn is_recovering(&self) -> bool {
        self.is_recovering
    }

    /// Begins or ends a recovery. Each holder then needs new clocks, which have the recovered writes.
    pub(super) fn set_recovering(&mut self, is_recovering: bool) {
        self.is_recovering = is_recovering;
        for holder in self.holders.values_mut() {
            holder.is_unbroken = false;
        }
    }

    /// Whether some node may still serve under another roster, relying on a grant of this node.
    pub(super) fn is_bound_to_other_than(&self, roster: u64, now: Instant) -> bool {
        let mut agreements = self.holders.values().filter_map(|holder| holder.agreement);
        agreements.any(|(of, until)| of != roster && now < until)
    }

    /// Forgets the nodes that are no members any more, unless they may still rely on this node.
    pub(super) fn retain(&mut self, now: Instant, is_member: impl Fn(&NodeId) -> bool) {
        self.holders
            .retain(|id, holder| is_member(id) || now < holder.permitted_until);
    }

    /// Gives a node no promise for the length of a lease. Returns whether its last one has ended too.
    pub(super) fn excuse(&mut self, now: Instant, id: NodeId) -> bool {
        let holder = self.holders.entry(id).or_default();
        holder.barred_until = now + LEASE_AS_GIVEN;
        let is_excused = holder.promised_until.max(self.silent_until) <= now;
        holder.is_unbroken &= !is_excused;
        is_excused
    }

    /// Lets a node begin the forwarded writes that are not withdrawn, for this `length` of time.
    /// Returns their lowest epoch.
    pub(super) fn permit(&mut self, now: Instant, id: NodeId, length: Duration) -> u64 {
        let holder = self.holders.entry(id).or_default();
        holder.permitted_until = holder.permitted_until.max(now + as_given(length));
        holder.withdrawal.0.max(self.first_epoch)
    }

    pub(super) fn first_epoch(&self) -> u64 {
        self.first_epoch
    }

    /// Withdraws all writes that were forwarded to a node. Returns the epoch of later ones.
    pub(super) fn withdraw(&mut self, id: NodeId) -> u64 {
        self.last_epoch += 1;
        let holder = self.holders.entry(id).or_default();
        holder.withdrawal = (self.last_epoch, Some(holder.permitted_until));
        self.last_epoch
    }

    /// A node has confirmed the withdrawal with this epoch.
    pub(super) fn confirm_withdrawal(&mut self, id: NodeId, epoch: u64) {
        if let Some(holder) = self
            .holders
            .get_mut(&id)
            .filter(|of| of.withdrawal.0 == epoch)
        {
            holder.withdrawal.1 = None;
        }
    }

    /// Until when a node may begin a write that was withdrawn; none if the node has confirmed the withdrawal.
    pub(super) fn unconfirmed_until(&self, id: NodeId) -> Option<Instant> {
        self.holders.get(&id)?.withdrawal.1
    }

    /// Answers the request of a member that has the same roster as this node.
    pub(super) fn grant(
        &mut self,
        now: Instant,
        from: NodeId,
        request: &LeaseRequest,
    ) -> Option<Granted> {
        let holder = self.holders.entry(from).or_default();
        let is_same_process = holder.last_request.process == request.id.process;
        // A request that a later one has overtaken names an old snapshot, and would break the lease.
        if is_same_process && request.id.sent_us < holder.last_request.sent_us {
            return None;
        }
        holder.last_request = request.id;
        if is_same_process && request.is_stopping {
            holder.promised_until = now;
        }
        // A node drops its leases when it learns of another roster.
        holder.agreement.take_if(|(of, _)| *of != request.roster);
        if self.is_bound_to_other_than(request.roster, now) {
            return None;
        }
        let suspects = request.suspects.iter().copied();
        let excused = suspects.filter(|id| self.excuse(now, *id)).collect();

        let holder = self.holders.entry(from).or_default();
        holder.agreement = Some((request.roster, now + LEASE_AS_GIVEN));
        let may_promise = holder.barred_until.max(self.silent_until) <= now && !request.is_stopping;
        let skips_clocks = self.options.breaks(InjectedFault::PromiseWithoutClocks);
        let is_renewal = may_promise
            && (holder.is_unbroken || skips_clocks)
            && request.progress != SnapshotProgress::Abandoned
            && request.snapshot.is_some()
            && request.snapshot == holder.snapshot;
        // Under load, a node that got ever newer clocks might never reach any.
        let needs_clocks = !is_renewal && request.progress != SnapshotProgress::Fetching;
        if needs_clocks {
            self.next_snapshot = self.next_snapshot.wrapping_add(1);
            (holder.snapshot, holder.is_unbroken) = (Some(self.next_snapshot), may_promise);
        }
        let is_promise = is_renewal || needs_clocks && may_promise;
        if is_promise {
            holder.promised_until = now + LEASE_AS_GIVEN;
        }
        let grant = Grant {
            snapshot: holder.snapshot,
            copies: None,
            former_owners: OwnerSets::new(),
            is_promise,
            is_recovering: self.is_recovering,
            excused,
        };
        Some(Granted {
            grant,
            needs_clocks,
        })
    }
}
