//! HELLO, WELCOME, REFUSED: which nodes are admitted.

use std::net::SocketAddr;

use netdb_core::machine::Now;

use super::MEMBERS_MAX;
use super::Membership;
use super::cluster::{ClusterCard, Fingerprint, Mismatch};
use super::engine::Lifecycle;
use super::event::{Event, RefusedReason, Sender};
use super::join_retry::Why;
use super::member::Identity;
use super::name_conflict::{Claimant, keeps_name};
use super::packet::{Hello, JoinRefusal, Packet, Welcome};

/// Maximum number of remembered processes that were admitted: as many as there may be members, and
/// as many again that are not members yet.
const MET_MAX: usize = 2 * MEMBERS_MAX;

/// A HELLO from another node.
struct JoinRequest<'a> {
    from: SocketAddr,
    hello: &'a Hello,
    card: &'a ClusterCard,
}

impl Membership {
    /// Handles a HELLO: admits or refuses its sender.
    pub(super) fn on_hello(
        &mut self,
        now: Now,
        from: SocketAddr,
        sender: Sender,
        hello: &Hello,
        card: &ClusterCard,
    ) {
        self.stats.hellos_in += 1;
        let is_bounded = hello.fingerprint.is_bounded() && card.is_bounded();
        if !self.is_believable(&hello.identity, is_bounded) {
            return;
        }
        let process = |one: Identity| (one.id, one.generation, one.addr);
        if process(hello.identity) == process(*self.me()) {
            // This node reached itself through a seed.
            if let Some(Why::Seed(addr)) = self.questions.answer(now.mono, hello.nonce) {
                self.join_retry.is_self(now.mono, addr);
            }
            return;
        }
        let join_request = &JoinRequest { from, hello, card };
        if !self.card.may_meet(card) {
            self.keep_apart(now, from, None, card);
            return self.refuse(join_request, None);
        }
        if hello.identity.id == self.me().id {
            return self.on_own_name(now, join_request);
        }
        if matches!(self.phase, Lifecycle::Conflicted) {
            return;
        }
        if let Some(refusal) = self.refusal(now, join_request) {
            return self.refuse(join_request, Some(refusal));
        }
        self.meet(sender);
        let welcome = Welcome {
            nonce: hello.nonce,
            identity: *self.me(),
            fingerprint: self.fingerprint.clone(),
            known: self.view.entry(now, hello.identity.id),
        };
        let packet = Packet::Welcome(Box::new(welcome), self.card.clone());
        self.send(from, packet);
    }

    /// Records that this process was admitted, or has admitted this node.
    pub(super) fn meet(&mut self, sender: Sender) {
        if self.met.len() >= MET_MAX {
            self.met.retain(|id, _| self.view.member(*id).is_some());
        }
        self.met.insert(sender.id, sender.session);
    }

    /// Sends REFUSED; without a `refusal` if the two clusters stay separate.
    fn refuse(&mut self, join_request: &JoinRequest<'_>, refusal: Option<JoinRefusal>) {
        self.stats.refusals_out += 1;
        let packet = Packet::Refused {
            nonce: join_request.hello.nonce,
            refusal,
            card: self.card.clone(),
        };
        self.send(join_request.from, packet);
    }

    pub(super) fn is_believable(&mut self, identity: &Identity, bounded: bool) -> bool {
        let is_identity = identity.check().is_ok();
        self.stats.rejected_identity += u64::from(!is_identity);
        self.stats.rejected_oversize += u64::from(!bounded);
        is_identity && bounded
    }

    /// The first setting in which the other node differs from this node's cluster. `card` is the
    /// other node's cluster card.
    pub(super) fn mismatch(&self, theirs: &Fingerprint, card: &ClusterCard) -> Option<Mismatch> {
        let mut ours = self.fingerprint.clone();
        if self.card.knows_replicas(theirs.replicas) || card.knows_replicas(ours.replicas) {
            ours.replicas = theirs.replicas;
        }
        ours.mismatch(theirs)
    }

    /// Why the sender may not join; `None` if it may.
    fn refusal(&mut self, now: Now, join_request: &JoinRequest<'_>) -> Option<JoinRefusal> {
        let (from, hello) = (join_request.from, join_request.hello);
        if let Some(mismatch) = self.mismatch(&hello.fingerprint, join_request.card) {
            self.report(now, from, mismatch.into(), false);
            return Some(JoinRefusal::Fingerprint(self.fingerprint.clone()));
        }
        if let Some(known) = self.view.member(hello.identity.id) {
            let holder = known.identity;
            let is_elsewhere = holder.addr != hello.identity.addr && known.state.is_active();
            return is_elsewhere.then(|| self.dispute(now, from, holder));
        }
        let is_full = self.view.len() >= MEMBERS_MAX && self.view.next_forgotten().is_none();
        is_full.then(|| {
            let members_max = u32::try_from(MEMBERS_MAX).unwrap_or(u32::MAX);
            self.report(now, from, RefusedReason::Full(members_max), false);
            JoinRefusal::Full { members_max }
        })
    }

    /// A node claims the name of a member that is active at another address.
    fn dispute(&mut self, now: Now, from: SocketAddr, holder: Identity) -> JoinRefusal {
        let claim = self.holders.claim(now.mono, holder);
        if claim.ask {
            self.hello(now, holder.addr, Why::Holder);
        }
        if claim.answering {
            self.report(now, from, RefusedReason::NameTaken(holder), false);
        }
        JoinRefusal::NameTaken {
            holder,
            answering: claim.answering,
        }
    }

    pub(super) fn report(
        &mut self,
        now: Now,
        from: SocketAddr,
        reason: RefusedReason,
        is_final: bool,
    ) {
        if is_final || self.reported.is_due(now.mono, from) {
            self.tell(Event::Refused {
                from,
                reason,
                is_final,
            });
        }
    }

    /// Another process with this node's name asks to join.
    fn on_own_name(&mut self, now: Now, join_request: &JoinRequest<'_>) {
        let (me, hello, card) = (*self.me(), join_request.hello, join_request.card);
        if matches!(self.phase, Lifecycle::Conflicted) {
            // This node gave up the name and does not claim it.
        } else if hello.identity.addr == me.addr {
            // Two processes cannot have one address: this is a late packet of an earlier start of
            // this node, which was its own seed.
            self.own_news(now, &hello.identity, true);
        } else if self.mismatch(&hello.fingerprint, card).is_some() {
            let refusal = JoinRefusal::Fingerprint(self.fingerprint.clone());
            self.refuse(join_request, Some(refusal));
        } else if keeps_name(
            &Claimant {
                identity: me,
                is_active: self.is_active(),
                last_start: self.card.last_start,
            },
            &Claimant {
                identity: hello.identity,
                is_active: hello.active,
                last_start: card.last_start,
            },
        ) {
            self.report(now, join_request.from, RefusedReason::NameTaken(me), false);
            let refusal = JoinRefusal::NameTaken {
                holder: me,
                answering: true,
            };
            self.refuse(join_request, Some(refusal));
        } else {
            self.conflict(now, hello.identity);
        }
    }
}
