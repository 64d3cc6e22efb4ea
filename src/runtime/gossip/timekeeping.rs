//! Drives the [`Timekeeper`]: asks members for their clocks, and sets this node's time.
//!
//! It runs on the membership thread, which answers at once: the longer a clock message waits, the
//! less accurate it is.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use netdb_config::log::{info, warn};

use super::udp_sender::Outbox;
use crate::clock::NodeId;
use crate::machine::Machine;
use crate::membership::Membership;
use crate::protocol::PeerProtocol;
use crate::runtime::core::{Clocks, Core};
use crate::timekeeping::{Agreement, Input, Notice, Output, TimeMessage, Timekeeper};
use crate::wire::Datagram;

/// Sends and answers clock messages, and sets the node's time.
pub(crate) struct Timekeeping {
    core: Arc<Core>,
    outbox: Arc<Outbox>,
    keeper: Timekeeper,
    /// The last known protocol of each member. A member with an unknown protocol may take part, and
    /// counts for the majority.
    protocols: BTreeMap<NodeId, PeerProtocol>,
    /// Number of links and of other members when they were last examined.
    seen: (usize, usize),
}

impl Timekeeping {
    /// `session` must differ after each start.
    pub(crate) fn new(core: Arc<Core>, outbox: Arc<Outbox>, session: u64) -> Self {
        let keeper = Timekeeper::new(core.profile.id, session, core.clock.system());
        // Nothing expired is removed until the members' clocks are known.
        core.data.remove_expired_since(u64::MAX);
        Self {
            core,
            outbox,
            keeper,
            protocols: BTreeMap::new(),
            seen: (0, 0),
        }
    }

    /// Handles a clock message from a member.
    pub(super) fn receive(&mut self, sender: NodeId, from: SocketAddr, message: TimeMessage) {
        let input = Input::Message {
            from,
            sender,
            message,
        };
        self.keeper.handle(self.core.clock.system(), input);
        self.execute();
    }

    /// Updates the list of members if links or members have changed, and does what is due.
    pub(super) fn turn(&mut self, membership: &Membership) {
        let now = self.core.clock.system();
        let is_due = self.keeper.poll_timeout().is_some_and(|at| at <= now.mono);
        let view = self.core.data.view();
        let seen = (self.core.links.count(), view.members.len());
        if is_due || seen != self.seen {
            self.seen = seen;
            let linked = self.core.links.protocols();
            self.protocols.retain(|id, _| view.members.contains(id));
            self.protocols.extend(&linked);
            let active = membership.members().filter(|m| m.state.is_active());
            let active = active.map(|m| (m.identity.id, m.identity.addr));
            let reachable = active.filter(|(id, _)| linked.contains_key(id)).collect();
            let members = reachable_owners(&view.members, &self.protocols, &reachable);
            self.keeper.handle(now, Input::Members(members));
            self.keeper.handle_timeout(now);
            self.execute();
        }
    }

    fn execute(&mut self) {
        while let Some(output) = self.keeper.poll_output() {
            match output {
                Output::Send { to, message } => match Datagram::<()>::Time(message).encode() {
                    Ok(payload) => self.outbox.send(to, &payload),
                    Err(_) => self.core.counters.udp_send_failed.one(),
                },
                Output::Notice(notice) => log(notice),
            }
        }
        let now = self.core.clock.system().mono;
        // Before the time changes, so that nothing is removed according to a doubtful time.
        let since_ms = self.keeper.expiries_since_ms(now);
        self.core.data.remove_expired_since(since_ms);
        self.core.clock.set_offset(self.keeper.offset_ms());
        *self.core.clocks.lock() = Clocks {
            agreement: self.keeper.agreement(),
            agreement_since: self.keeper.agreement_since(),
            ahead_ms: self.keeper.clock_ahead_ms(),
            members_ahead_ms: self.keeper.clocks_ahead_ms().collect(),
        };
    }
}

/// The other members that take part in the agreement on time, with the addresses of those that can
/// be asked. Crashed members count for a majority, as elsewhere. Members with an older protocol do
/// not count, and get no messages that they would not understand.
fn reachable_owners(
    members: &BTreeSet<NodeId>,
    protocols: &BTreeMap<NodeId, PeerProtocol>,
    reachable: &BTreeMap<NodeId, SocketAddr>,
) -> BTreeMap<NodeId, Option<SocketAddr>> {
    let takes_part = |id: &&NodeId| {
        let protocol = protocols.get(id);
        protocol.is_none_or(|protocol| *protocol >= PeerProtocol::CLOCKS)
    };
    let owners = members.iter().filter(takes_part);
    owners.map(|id| (*id, reachable.get(id).copied())).collect()
}

/// Whether the node knows the members' time, so that clients can choose expiries by it.
pub(crate) fn knows_time(core: &Core) -> bool {
    let clocks = core.clocks.lock();
    let mut protocols = core.links.protocols().into_values();
    let can_ask = protocols.any(|protocol| protocol >= PeerProtocol::CLOCKS);
    !can_ask || clocks.agreement != Agreement::Unheard && !clocks.members_ahead_ms.is_empty()
}

fn log(notice: Notice) {
    match notice {
        Notice::Moved {
            by_ms,
            agreement: Agreement::Alone,
        } => warn!(
            by_ms,
            "the system clock has jumped and stays where it is; without other members the node \
             follows it, and keeps for a minute what has expired by it"
        ),
        Notice::Moved { by_ms, agreement } => info!(
            by_ms,
            agreement = agreement.word(),
            "this node's time was set to that of the members"
        ),
        Notice::Off {
            by_ms,
            agreement: Agreement::Alone,
        } => warn!(
            clock_ahead_ms = by_ms,
            "the system clock has jumped: the node follows it if it stays there for a minute; \
             check NTP"
        ),
        Notice::Off { by_ms, .. } => warn!(
            clock_ahead_ms = by_ms,
            "this node's system clock is wrong: the members say another time, which is used for \
             expiry and for the stamps of writes; check NTP"
        ),
        Notice::Right => info!("this node's system clock agrees with the time that it uses again"),
        Notice::Split => warn!(
            "the members' system clocks differ, and no majority agrees: time goes on as it was \
             agreed before; check NTP on all of them"
        ),
        Notice::Together => info!("a majority of the members' system clocks agrees again"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_of_an_older_protocol_are_neither_asked_nor_counted() {
        let [new, old, crashed] = [1, 2, 3].map(NodeId);
        let addr = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let members = BTreeSet::from([new, old, crashed]);
        let protocols = BTreeMap::from([(new, PeerProtocol::CLOCKS), (old, PeerProtocol::OLDEST)]);
        let reachable = BTreeMap::from([(new, addr(1)), (old, addr(2))]);
        let reachable_owners = reachable_owners(&members, &protocols, &reachable);
        assert_eq!(
            reachable_owners,
            BTreeMap::from([(new, Some(addr(1))), (crashed, None)])
        );
    }
}
