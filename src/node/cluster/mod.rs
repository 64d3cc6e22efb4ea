//! This node as a member: what it owns, takes over and hands off, and what it tells others of that.

mod bootstrap;
mod first_contact;
mod handoff;
pub(crate) mod member;
pub(crate) mod progress;
pub(crate) mod regions;
mod replica_count;
mod roster_changes;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_decisions::Inbox;
use netdb_replication::{Call, Effect, Ordered, Rank};

use self::first_contact::FirstContact;
use self::handoff::HandoffQueries;
use self::member::LocalMember;
use self::progress::Tracker;
use crate::anti_entropy::AntiEntropy;
use crate::copies::Copies;

/// How often this node checks its place in the cluster while nothing happens.
const PLACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// This node's membership. It computes the view, and passes each new view to the copies and to
/// anti-entropy.
pub struct Cluster {
    copies: Arc<Copies>,
    anti_entropy: Arc<AntiEntropy>,
    /// Says who the primaries are, and where this node votes.
    inbox: Arc<Inbox>,
    local_member: Ordered<LocalMember>,
    first_contact: Ordered<FirstContact>,
    /// Whether any member has not been met. If all have, messages do not lock `first_contact`.
    has_unmet: AtomicBool,
    handoff_queries: Ordered<HandoffQueries>,
    progress: Ordered<Tracker>,
    /// When to check this node's place in the cluster again.
    place_due: Ordered<Instant>,
    /// Held from computing a view until it is in effect, or an older one could replace a newer one.
    refreshing: Ordered<()>,
}

impl Cluster {
    /// `first_query` is random, so that late answers to an earlier process match nothing.
    pub(crate) fn new(
        local_member: LocalMember,
        copies: Arc<Copies>,
        anti_entropy: Arc<AntiEntropy>,
        inbox: Arc<Inbox>,
        first_query: u64,
        now: Now,
    ) -> Self {
        Self {
            copies,
            anti_entropy,
            inbox,
            local_member: Ordered::new(Rank::Node, local_member),
            first_contact: Ordered::new(Rank::Node, FirstContact::default()),
            has_unmet: AtomicBool::new(false),
            handoff_queries: Ordered::new(Rank::Detail, HandoffQueries::new(first_query)),
            progress: Ordered::new(Rank::Node, Tracker::default()),
            place_due: Ordered::new(Rank::Detail, now.mono),
            refreshing: Ordered::new(Rank::View, ()),
        }
    }

    pub(crate) fn set_evict_after(&self, evict_after: Duration) {
        self.local_member.lock().set_evict_after(evict_after);
    }

    /// Computes the view again and acts on it.
    pub(crate) fn refresh(&self, call: &mut Call<'_>) {
        let _one_at_a_time = self.refreshing.lock();
        if let Some(view) = self.copies.follow(call, self.compute_view()) {
            if view.wants_group() {
                self.inbox.seeds().end();
            }
            call.push(Effect::Decide);
            self.anti_entropy.follow(call, &view);
        }
        self.check_place_by(call.now().mono);
    }

    /// Lets this node check its place in the cluster at this time, or earlier.
    pub(crate) fn check_place_by(&self, at: Instant) {
        let mut due = self.place_due.lock();
        *due = at.min(*due);
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        *self.place_due.lock()
    }

    pub(crate) fn handle_timeout(&self, call: &mut Call<'_>) {
        let now = call.now().mono;
        if self.poll_timeout() <= now {
            *self.place_due.lock() = now + PLACE_CHECK_INTERVAL;
            self.tend_place(call);
        }
    }

    /// Notes that a peer knows the roster with this fingerprint. Returns whether this node knows the same one.
    pub(crate) fn note_roster_of(&self, peer: NodeId, fingerprint: u64) -> bool {
        self.local_member.lock().told(peer, fingerprint)
    }

    /// Called when a sync with a peer has finished. A joining node that now holds its share becomes
    /// active at once, because the other owners serve without it until then.
    pub(crate) fn note_synced(&self, now: Now) {
        let is_to_own = self.local_member.lock().is_to_own();
        if is_to_own && self.holds_its_share() {
            self.check_place_by(now.mono);
        }
    }

    /// Whether any member has left the cluster, or was removed from it.
    pub(crate) fn has_former_members(&self) -> bool {
        let member = self.local_member.lock();
        member
            .roster()
            .nodes()
            .any(|id| member.roster().member(id).is_none())
    }

    /// Whether the roster has ever named this node. The name of a group is in no roster.
    pub(crate) fn has_record_of(&self, id: NodeId) -> bool {
        self.local_member.lock().roster().record(id).is_some()
    }
}
