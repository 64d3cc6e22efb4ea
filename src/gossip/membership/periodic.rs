//! Actions without an input: sending HELLOs, notifying suspects, comparing lists, forgetting
//! members that failed or left, giving up the name, leaving.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use foca::Timer;
use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::Membership;
use super::engine::{LeaveState, Lifecycle};
use super::event::Event;
use super::join_retry::Why;
use super::member::{Identity, State};
use super::packet::{Hello, Packet};
use super::roster::Puller;
use super::swim::Swim;
use super::swim::buddy::Buddies;
use super::view::MemberTable;

/// Number of remembered members to which an inactive node sends HELLO.
const LOST_RETRY_FANOUT: usize = 3;

impl Membership {
    /// Sends a HELLO with a new nonce.
    pub(super) fn hello(&mut self, now: Now, to: SocketAddr, why: Why) {
        let nonce = self.rng.random();
        self.questions.ask(now.mono, why, nonce);
        self.stats.knocks += 1;
        let hello = Hello {
            nonce,
            identity: *self.me(),
            fingerprint: self.fingerprint.clone(),
            active: self.is_active(),
        };
        self.send(to, Packet::Hello(Box::new(hello), self.card.clone()));
    }

    /// Another process has this node's name and keeps it.
    pub(super) fn conflict(&mut self, now: Now, holder: Identity) {
        if self.reported.is_due(now.mono, holder.addr) {
            self.tell(Event::Conflict { holder });
        }
        if matches!(self.phase, Lifecycle::Conflicted) {
            return;
        }
        let me = *self.me();
        let known = self.active_addrs();
        self.join_retry
            .stand_back(now.mono, known.values().copied());
        for to in known.into_values() {
            self.send(to, Packet::Left(me));
        }
        self.phase = Lifecycle::Conflicted;
        self.swim = Swim::new(me, &self.params, SmallRng::seed_from_u64(self.rng.random()));
        self.view = MemberTable::new(me, self.params.remove_down_after, now);
        self.timers.clear();
        self.buddies = Buddies::default();
        self.puller = Puller::default();
        self.met.clear();
    }

    pub(super) fn leave(&mut self, now: Now) {
        if matches!(self.phase, Lifecycle::Running | Lifecycle::Conflicted) {
            self.phase = Lifecycle::Leaving(LeaveState {
                unconfirmed: self.active_addrs(),
                due: now.mono,
                sent: 0,
            });
            self.timers.clear();
            self.announce_leave(now);
        }
    }

    pub(super) fn announce_leave(&mut self, now: Now) {
        let Lifecycle::Leaving(leave) = &mut self.phase else {
            return;
        };
        let is_due = leave.due <= now.mono;
        let is_last = leave.sent >= self.params.leave_attempts_max;
        if leave.unconfirmed.is_empty() || is_last && is_due {
            self.phase = Lifecycle::Gone;
            if let Some(me) = self.view.depart(now) {
                self.tell(Event::Left(me));
            }
        } else if is_due {
            leave.sent += 1;
            leave.due = now.mono + self.params.leave_period;
            let members: Vec<SocketAddr> = leave.unconfirmed.values().copied().collect();
            let me = *self.me();
            for to in members {
                self.send(to, Packet::Left(me));
            }
        }
    }

    fn active_addrs(&self) -> BTreeMap<NodeId, SocketAddr> {
        let active = self.view.active_others().map(|member| member.identity);
        active.map(|member| (member.id, member.addr)).collect()
    }

    pub(super) fn join_request(&mut self, now: Now) {
        let active = self.is_active();
        let view = &self.view;
        let is_in = |addr, member| view.has_seed(addr, member);
        let seeds = (self.join_retry).due_seeds(now.mono, active, &mut self.rng, is_in);
        for addr in seeds {
            self.hello(now, addr, Why::Seed(addr));
        }
        if self.join_retry.members_due(now.mono, active, &mut self.rng) {
            let fanout = if active {
                self.params.failed_retry_fanout
            } else {
                LOST_RETRY_FANOUT
            };
            let contacts = self.view.others().filter(|member| match member.state {
                State::Failed => true,
                State::Left => false,
                State::Alive | State::Suspect => !active,
            });
            let contacts = contacts.map(|member| member.identity.addr);
            for addr in contacts.sample(&mut self.rng, fanout) {
                self.hello(now, addr, Why::Member);
            }
        }
    }

    pub(super) fn notify_suspects(&mut self, now: Now) {
        let swim = &self.swim;
        let due = self
            .buddies
            .due(now.mono, &self.params, |id, n| swim.is_suspect(id, n));
        for notice in due {
            self.stats.notices += 1;
            let packet = Packet::Suspect(notice.target, notice.incarnation);
            self.send(notice.target.addr, packet);
        }
    }

    pub(super) fn compare_rosters(&mut self, now: Now) {
        if self.puller.next().is_none_or(|at| at > now.mono) {
            return;
        }
        let nonce = self.rng.random();
        let digest = self.view.digest();
        let ask = self
            .puller
            .ask(now.mono, nonce, digest, &self.params, &mut self.rng);
        let active = self.view.active_others().map(|member| member.identity.addr);
        let peer = active.choose(&mut self.rng);
        if let (Some(ask), Some(peer)) = (ask, peer) {
            self.stats.roster_asks += 1;
            self.send(peer, Packet::RosterAsk(ask));
        }
        self.adopt_orphans(now);
    }

    /// A suspicion would last for ever if the member that raised it died and the suspect, still
    /// alive, never heard of it. So other members notify the suspect.
    fn adopt_orphans(&mut self, now: Now) {
        let tellers = u32::try_from(self.view.active_others().count())
            .unwrap_or(u32::MAX)
            .max(3);
        let old = self.params.suspect_to_failed * 2;
        for member in self.view.others() {
            let is_orphan =
                member.state == State::Suspect && now.mono.since(member.since.mono) > old;
            if is_orphan && self.rng.random_ratio(3, tellers) {
                self.buddies
                    .start(now.mono, member.identity, member.incarnation);
            }
        }
    }

    pub(super) fn forget_gone(&mut self, now: Now) {
        while let Some((at, identity)) = self.view.next_forgotten() {
            if at > now.mono {
                return;
            }
            self.forget(now, identity);
        }
    }

    /// Forgets a member that failed or left.
    pub(super) fn forget(&mut self, now: Now, identity: Identity) {
        self.swim.timer(Timer::RemoveDown(identity));
        self.settle(now);
    }
}
