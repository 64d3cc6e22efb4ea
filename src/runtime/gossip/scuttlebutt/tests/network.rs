//! Nodes that gossip facts on virtual time. The test plays membership.

use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use chitchat::{DeletionStatus, VersionedValue};
use netdb_core::clock::NodeId;
use netdb_gossip::membership::Identity;
use netdb_gossip::wire::{DATAGRAM_BYTES_MAX, Fragmenter, PAYLOAD_BYTES_MAX};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use xxhash_rust::xxh3::xxh3_64;

use super::super::start_of;
use super::super::{FactsPeer, ROUND, Scuttlebutt};

/// What the seal adds to a payload.
pub(super) const SEAL_BYTES: usize = DATAGRAM_BYTES_MAX - PAYLOAD_BYTES_MAX;

/// The step of the virtual time, and how long a message takes.
const STEP: Duration = Duration::from_millis(1);

/// Node `n`, with an address of IPv6, which makes digests longest.
pub(super) fn peer(n: usize) -> FactsPeer {
    let ip = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 1, n as u16);
    FactsPeer {
        identity: Identity {
            id: NodeId(xxh3_64(&(n as u64).to_be_bytes())),
            generation: 1_800_000_000_000,
            bump: 0,
            addr: (ip, 1 + n as u16).into(),
        },
        is_active: true,
    }
}

pub(super) fn index_of(addr: SocketAddr) -> usize {
    usize::from(addr.port()) - 1
}

/// A node that knows `peers`, and only its own name.
pub(super) async fn node(me: FactsPeer, peers: &[FactsPeer], seed: u64) -> Scuttlebutt {
    let rng = SmallRng::seed_from_u64(seed ^ me.identity.id.0);
    let mut node = Scuttlebutt::new(me.identity, "test", rng).await.unwrap();
    node.say(&[("name", me.identity.addr.to_string())]).await;
    node.set_members(peers).await.unwrap();
    node
}

/// Gives `node` the names of all its members, without gossip.
pub(super) async fn teach(node: &mut Scuttlebutt) {
    let mut chitchat = node.states.lock().await;
    for (member, start) in node.members.values().filter(|one| one.0 != node.me) {
        let name = VersionedValue {
            value: member.addr.to_string(),
            version: 1,
            status: DeletionStatus::Set,
        };
        chitchat.reset_node_state_if_update(start, [("name".into(), name)].into_iter(), 1, 0);
    }
    drop(chitchat);
    node.sum_up().await;
}

/// What `node` knows of one fact of `of`.
pub(super) async fn fact(node: &Scuttlebutt, of: FactsPeer, key: &str) -> Option<String> {
    let chitchat = node.states.lock().await;
    let state = chitchat.node_state(&start_of(&of.identity))?;
    state.get(key).map(str::to_owned)
}

pub(super) struct FactsNetwork {
    pub(super) peers: Vec<FactsPeer>,
    pub(super) nodes: BTreeMap<usize, Scuttlebutt>,
    /// The share of messages that are lost. Not of datagrams: chitchat shuffles deltas by a random
    /// source of its own, so their compressed length varies by a few bytes.
    pub(super) loss: f64,
    /// Bytes of all sealed datagrams.
    pub(super) bytes: usize,
    flying: Vec<(Identity, usize, Vec<u8>)>,
    steps: u64,
    rng: SmallRng,
}

impl FactsNetwork {
    pub(super) async fn new(peers: Vec<FactsPeer>, seed: u64) -> Self {
        let mut nodes = BTreeMap::new();
        for (n, peer) in peers.iter().enumerate().filter(|(_, peer)| peer.is_active) {
            nodes.insert(n, node(*peer, &peers, seed).await);
        }
        Self {
            peers,
            nodes,
            loss: 0.0,
            bytes: 0,
            flying: Vec::new(),
            steps: 0,
            rng: SmallRng::seed_from_u64(seed),
        }
    }

    /// `count` idle nodes that know each other's names.
    pub(super) async fn formed(count: usize) -> Self {
        let mut net = Self::new((0..count).map(peer).collect(), 1).await;
        for node in net.nodes.values_mut() {
            teach(node).await;
        }
        net.run(Duration::from_secs(1)).await;
        net
    }

    pub(super) fn node(&mut self, n: usize) -> &mut Scuttlebutt {
        self.nodes.get_mut(&n).unwrap()
    }

    pub(super) async fn announce_members(&mut self) {
        for node in self.nodes.values_mut() {
            node.set_members(&self.peers).await.unwrap();
        }
    }

    pub(super) async fn restart(&mut self, n: usize) {
        self.peers[n].identity.generation += 1;
        *self.node(n) = node(self.peers[n], &self.peers, self.steps).await;
        self.announce_members().await;
    }

    async fn step(&mut self) {
        for (from, to, bytes) in std::mem::take(&mut self.flying) {
            self.node(to)
                .receive((from.id, from.addr), &bytes)
                .await
                .unwrap();
        }
        self.steps += 1;
        let round = ROUND.as_millis() as u64;
        for node in self.nodes.values_mut() {
            if node.me.id.0 % round == self.steps % round {
                node.round();
            }
            for (to, message) in std::mem::take(&mut node.effects.sends) {
                let (to, bytes) = (index_of(to), message.encode().unwrap());
                for payload in Fragmenter::new(0).payloads(&bytes).unwrap() {
                    self.bytes += payload.len() + SEAL_BYTES;
                }
                if !self.rng.random_bool(self.loss) {
                    self.flying.push((node.me, to, bytes));
                }
            }
        }
    }

    pub(super) async fn run(&mut self, span: Duration) {
        for _ in 0..span.as_millis() {
            self.step().await;
        }
    }

    /// Runs until all have the same summary, which must take less than `seconds`.
    pub(super) async fn settle(&mut self, seconds: u64) -> Duration {
        let mut took = Duration::ZERO;
        while self
            .nodes
            .values()
            .any(|node| node.sums != self.nodes[&0].sums)
        {
            self.step().await;
            took += STEP;
            assert!(took.as_secs() < seconds, "not settled after {seconds} s");
        }
        took
    }

    /// Changes a fact of node `n`. Returns the time until all have it, which must be below 2 s.
    pub(super) async fn spread(&mut self, n: usize) -> Duration {
        let value = self.steps.to_string();
        assert!(self.node(n).say(&[("disk", value.clone())]).await);
        let took = self.settle(2).await;
        for node in self.nodes.values() {
            assert_eq!(
                fact(node, self.peers[n], "disk").await.as_ref(),
                Some(&value)
            );
        }
        took
    }
}
