//! Faults of one node at a time, through which the other nodes must serve every command.

use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_node::replication::Reply;
use rand::RngExt;

use crate::clients::pool::Command;
use crate::plan::{Disk, Draw, FORMED, Fault};
use crate::world::faults::LEAVE_WAIT;
use crate::world::net::LINK_DEADLINE;
use crate::world::node::Host;
use crate::world::{Event, World};

/// A node has its links and its leases again so long after a strike.
const RECOVERY: Duration = Duration::from_secs(4);

/// The longest strike, after which the others have declared the node failed.
const LENGTH_MAX: Duration = Duration::from_secs(7);

/// How many clients begin around the start of a strike, in its course, and around its end.
const CLIENTS: usize = 6;

/// How long the fault of another node may delay a plain command, and a decision.
const PLAIN_WAIT_MAX: Duration = Duration::from_secs(1);
const DECISION_WAIT_MAX: Duration = Duration::from_millis(2_500);

/// The name of the invariant.
pub const SERVED: &str = "commands_are_served_through_a_strike";

/// What happens to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strike {
    Pause,
    Kill,
    /// The node stops in order.
    Stop,
    CutOff,
    /// Only the link to this node is cut.
    CutFrom(usize),
    /// All links are cut but the one to this node.
    CutOffExcept(usize),
    /// The node's streams are replaced at once, as after a reset by a firewall.
    Reset,
    /// All links are cut, or the one to this node, but so briefly that the streams go on and lose nothing.
    Stall(Option<usize>),
}

impl Draw<'_> {
    /// Draws strikes that do not overlap, and the clients that meet them.
    pub fn strikes(&mut self) {
        use Strike::{CutFrom, CutOff, CutOffExcept, Kill, Pause, Reset, Stall, Stop};
        let (moment, mut at) = (Duration::from_millis(30), FORMED);
        while at + LENGTH_MAX + RECOVERY < self.profile.weather {
            let (node, count) = (self.node(), self.profile.nodes);
            let peer = (node + self.rng.random_range(1..count)) % count;
            let kinds = [
                Pause,
                Pause,
                Kill,
                Stop,
                CutOff,
                CutFrom(peer),
                CutOffExcept(peer),
                Reset,
                Stall(None),
                Stall(Some(peer)),
            ];
            let strike = kinds[self.rng.random_range(0..kinds.len())];
            let length = match strike {
                Reset => Duration::ZERO,
                Stop => self.between(LEAVE_WAIT + moment, LENGTH_MAX),
                Stall(_) => self.between(moment, LINK_DEADLINE),
                _ => self.between(moment, LENGTH_MAX),
            };
            let (end, fault) = (
                at + length,
                Fault::Strike {
                    node,
                    strike,
                    length,
                },
            );
            self.step(at, fault);
            // New streams are often replaced once more, while the node is still catching up.
            let (again, length) = (self.between(end, end + RECOVERY / 4), Duration::ZERO);
            self.step(
                again,
                Fault::Strike {
                    node,
                    strike: Reset,
                    length,
                },
            );
            let spans = [
                (at - moment, at),
                (at, end),
                (end, again),
                (again - moment, again),
            ];
            for (from, until) in spans.into_iter().cycle().take(spans.len() * CLIENTS) {
                let (at, node, has_set) = (
                    self.between(from, until),
                    self.node(),
                    self.rng.random_bool(0.5),
                );
                self.step(at, Fault::Pool { node, has_set });
            }
            at = again + RECOVERY;
        }
    }
}

impl World {
    /// Checks the reply to a command that has `began` then. No command fails on a node that reaches a
    /// majority. A node that has a fault may be slow, and the ends of a cut link may wait for a handover.
    pub fn check_service(&mut self, node: usize, command: Command, began: Duration, reply: &Reply) {
        use Strike::{CutFrom, CutOff, CutOffExcept, Stop};
        let (host, took) = (&self.nodes[node], self.now - began);
        let strike = host
            .struck
            .filter(|(_, until)| began <= *until)
            .map(|of| of.0);
        let wait_max = match strike {
            None if !command.is_decision() && command != Command::Expire => PLAIN_WAIT_MAX,
            None | Some(CutFrom(_)) => DECISION_WAIT_MAX,
            Some(_) => Duration::MAX,
        };
        let has_failed = matches!(reply, Reply::Failed(_))
            && !matches!(strike, Some(CutOff | CutOffExcept(_) | Stop));
        if has_failed || took > wait_max {
            let what = format!("{command:?} on {} took {took:?}: {reply:?}", host.id);
            self.fail(SERVED, what);
        }
    }

    /// The primary of a key, if strikes have spared it lately, and all nodes that they have spared agree on it.
    /// There is no failover then, so the fault of another node excuses no wrong order.
    pub fn unharmed_primary(&self, key: &[u8]) -> Option<NodeId> {
        let is_spared = |host: &Host| host.struck.is_none_or(|(_, until)| until < self.now);
        let spared =
            (self.running()).filter(|(node, _)| self.plan.profile.has_strikes && is_spared(node));
        let id = self.plan.profile.keyspace().partition_of(key);
        let mut known = spared.map(|(_, process)| process.data.decisions().inbox().primary_of(id));
        let first = known.next()??;
        (is_spared(&self.nodes[self.index_of(first)]) && known.all(|other| other == Some(first)))
            .then_some(first)
    }

    pub fn strike(&mut self, node: usize, strike: Strike, length: Duration) {
        match strike {
            Strike::Pause => self.step(Fault::Pause { node, length }),
            Strike::Kill => self.crash(node, Disk::Kept),
            Strike::Stop => self.step(Fault::Leave { node }),
            Strike::CutOff => self.cut_off(node),
            Strike::CutFrom(peer) => self.step(Fault::Cut(Some((node, peer)))),
            Strike::CutOffExcept(peer) => {
                self.cut_off(node);
                self.net.bridge = Some(peer);
            }
            Strike::Reset => {}
            Strike::Stall(peer) => {
                self.net.stalled = Some(Vec::new());
                return self.strike(node, peer.map_or(Strike::CutOff, Strike::CutFrom), length);
            }
        }
        self.net.struck_at = self.now;
        self.schedule(LINK_DEADLINE, Event::LinkDeadline);
        let struck = Some((strike, self.now + length + RECOVERY));
        if let Strike::CutFrom(peer) = strike {
            self.nodes[peer].struck = struck;
        }
        if let Strike::CutOffExcept(peer) = strike {
            for other in (0..self.nodes.len()).filter(|other| *other != peer) {
                self.nodes[other].struck = struck.map(|(_, until)| (Strike::CutFrom(node), until));
            }
        }
        // The reset after a strike prolongs that strike.
        match &mut self.nodes[node].struck {
            Some((_, until)) if strike == Strike::Reset && *until > self.now => {
                *until = self.now + RECOVERY
            }
            earlier => *earlier = struck,
        }
        self.schedule(length, Event::Recover { node, strike });
    }

    /// Whether the rate limit delays the fetches of another node than `node`.
    pub fn is_other_catching_up(&self, node: usize) -> bool {
        (self.running()).any(|(other, process)| {
            other.id != self.nodes[node].id && process.data.anti_entropy().is_paced()
        })
    }

    /// Ends a strike. A stream that has lost messages does not go on, so new streams replace it.
    pub fn recover(&mut self, node: usize, strike: Strike) {
        self.tell(|world| format!("{} recovers from {strike:?}", world.nodes[node].id));
        let peers = match strike {
            Strike::Pause => 0..0,
            Strike::CutFrom(peer) => peer..peer + 1,
            _ => 0..self.nodes.len(),
        };
        (self.net.cut, self.net.side) = Default::default();
        if self.net.stalled.is_some() {
            return self.resume_streams();
        }
        let bridge = self.net.bridge.take();
        self.replace_streams(
            node,
            peers.filter(|peer| *peer != node && Some(*peer) != bridge),
        );
        self.step(Fault::Start { node });
    }

    /// Drops the messages between a node and these peers. All their links go down, and those that both
    /// ends had kept come up again.
    fn replace_streams(&mut self, node: usize, peers: impl Iterator<Item = usize>) {
        let ends = |peer: usize| [(node, self.nodes[peer].id), (peer, self.nodes[node].id)];
        let streams = Vec::from_iter(peers.map(ends));
        let is_linked = |(node, peer): &(usize, _)| {
            (self.nodes[*node].process.as_ref()).is_some_and(|of| of.linked.contains(peer))
        };
        let kept = Vec::from_iter(streams.iter().filter(|ends| ends.iter().all(is_linked)));
        self.events.retain(|_, event| {
            !matches!(event, Event::Message { to, from, .. }
                if streams.as_flattened().contains(&(*to, *from)))
        });
        for &(node, peer) in streams.as_flattened() {
            self.act(node, |process, now| process.link(now, peer, false));
        }
        self.see_failover();
        for &(node, peer) in kept.into_iter().flatten() {
            self.act(node, |process, now| process.link(now, peer, true));
        }
    }
}
