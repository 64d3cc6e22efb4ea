//! One simulated node: the real membership and data state machines over a simulated disk.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::{Instant, Machine, Now};
use netdb_core::placement::{self, KeyPlacement, Keyspace, PartitionId};
use netdb_gossip::membership::{
    self, ClusterCard, Event, Fingerprint, Identity, Membership, Packet, Params, Sender, State,
};
use netdb_gossip::timekeeping::Timekeeper;
use netdb_node::replication::{Durability, PeerMessage, SyncParams};
use netdb_node::{Effect, MemberParams, Node, NodeParams, settled_in};
use netdb_store::engine::{Engine, Simulated};
use netdb_store::{Partition, verify};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::journal::Files;
use crate::plan::{Disk, Profile};

/// How long a node waits for a cluster to join before it founds one.
const FOUND_AFTER: Duration = Duration::from_secs(2);

/// Partitions of a simulated cluster: few, so that keys share them.
pub const PARTITIONS: u16 = 4;

/// The outputs of a node after one step.
#[derive(Default)]
pub struct Actions {
    pub packets: Vec<(SocketAddr, Packet)>,
    pub effects: Vec<Effect>,
    pub events: Vec<Event>,
}

/// The process of a node.
pub struct Process {
    pub membership: Membership,
    pub data: Node,
    /// Keeps the node's time, if members agree on the time.
    pub time: Option<Timekeeper>,
    /// When it started.
    pub began: Instant,
    /// Peers that this process has a working stream to.
    pub linked: BTreeSet<NodeId>,
    /// The cluster identity that membership was last told.
    card: ClusterCard,
    /// Peers that this process has ever reached.
    pub met: BTreeSet<NodeId>,
    /// Members that had failed or stopped when the data machine was last told.
    gone: BTreeSet<NodeId>,
    /// When each member that had counted as failed last turned out to be alive.
    pub returned: BTreeMap<NodeId, Instant>,
    /// The earliest wake-up already scheduled.
    pub wake: Option<Instant>,
    /// When the next step of decisions is due, and how many in a row have asked for another.
    pub decides: Option<Duration>,
    pub restless: u32,
    /// Whether a step of decisions has yet to apply what is committed.
    pub is_in_step: bool,
    /// When this node has lately handed over the role of primary, of which partition's group, and to whom.
    pub handovers: Vec<(Duration, Option<PartitionId>, NodeId)>,
}

/// A node: its name, its disk, and its process while it runs.
pub struct Host {
    pub id: NodeId,
    pub addr: SocketAddr,
    pub engine: Arc<Simulated>,
    /// In its place, if the profile says so.
    pub files: Option<Files>,
    /// A backup of the disk.
    backup: Option<Simulated>,
    /// Counts the node's starts; also the generation that the process announces.
    pub life: u64,
    /// Counts the crashes that were more than the end of a process.
    boot: u64,
    /// Counts the disks that have replaced the first.
    disk: u64,
    pub process: Option<Process>,
    /// The error of the node's wall clock.
    pub skew_ms: i64,
    /// How fast its monotonic clock runs, in thousandths.
    pub clock_rate: u32,
    pub paused_until: Duration,
    /// The last strike, and by when the node has recovered from it.
    pub struck: Option<(super::strikes::Strike, Duration)>,
    pub slow_until: Duration,
    pub leaving: bool,
    /// The member that the node is to replace.
    pub replace: Option<NodeId>,
    /// Incarnation of the latest membership. `u64::MAX` before the first: no departure ends it.
    pub stay: u64,
    /// Whether this membership has ended for good.
    pub departed: bool,
    /// Whether the node is leaving for good, and if so, whether by force.
    pub departing: Option<bool>,
    /// Whether the node has left, and stops once other members know.
    pub has_left: bool,
    /// Whether a crash interrupted the node's transfer.
    pub interrupted: bool,
    /// Whether the node's disk was ever replaced.
    pub replaced: bool,
    /// Partitions whose copy the node has ever dropped.
    pub dropped: BTreeSet<PartitionId>,
}

pub fn keyspace() -> Keyspace {
    Keyspace::by_hash(PARTITIONS, 0)
}

impl Profile {
    /// Only slots let the keys of a script lie together. No such run has operations, whose partitions
    /// the checks compute.
    pub fn keyspace(&self) -> Keyspace {
        if self.may_be_sharded {
            keyspace().placed_by(KeyPlacement::Slots)
        } else {
            keyspace()
        }
    }
}

impl Host {
    pub fn new(index: usize) -> Self {
        let port = 7_000 + index as u16;
        Self {
            id: NodeId(index as u64 + 1),
            addr: SocketAddr::from(([10, 0, 0, 1], port)),
            engine: Arc::new(Simulated::new()),
            files: None,
            backup: None,
            life: 0,
            boot: 0,
            disk: 0,
            process: None,
            skew_ms: 0,
            clock_rate: 1_000,
            paused_until: Duration::ZERO,
            struck: None,
            slow_until: Duration::ZERO,
            leaving: false,
            replace: None,
            stay: u64::MAX,
            departed: false,
            departing: None,
            has_left: false,
            interrupted: false,
            replaced: false,
            dropped: BTreeSet::new(),
        }
    }

    /// The node's process, as it is named in the seal of a datagram.
    pub fn sender(&self) -> Sender {
        Sender {
            id: self.id,
            session: self.life,
        }
    }

    /// Whether the data on the node's disk can be expected to come back.
    pub fn counts(&self) -> bool {
        self.process.is_some() || !self.departed
    }

    pub fn start(
        &mut self,
        now: Now,
        seeds: Vec<SocketAddr>,
        profile: &Profile,
        rng: &mut SmallRng,
    ) {
        self.life += 1;
        (self.leaving, self.departing, self.has_left) = (false, None, false);
        let identity = Identity {
            id: self.id,
            generation: self.life,
            bump: 0,
            addr: self.addr,
        };
        let params = Params {
            retries_joins: profile.retries_joins,
            ..Params::lan()
        };
        let wait_max = if profile.awaits_members {
            params.detection_time()
        } else {
            Duration::ZERO
        };
        let fingerprint = Fingerprint {
            cluster: "sim".to_owned(),
            partitions: PARTITIONS,
            replicas: profile.replicas,
            hash_seed: 0,
            protocol: 1,
        };
        let membership_rng = SmallRng::seed_from_u64(rng.next_u64());
        let mut membership = Membership::new(identity, fingerprint, params, membership_rng, now);
        membership.handle(now, membership::Input::Seeds(seeds));
        let data = self.open(now, profile, rng);
        // Nothing may expire before a majority is heard: `now` is only the node's own clock.
        let time = Timekeeper::new(self.id, self.life << 32, now);
        let time = profile.agreeing.then_some(time);
        if time.is_some() {
            data.copies().remove_expired_since(u64::MAX);
        }
        data.cluster().await_members(wait_max);
        data.decisions().set_boot(self.boot);
        data.decisions().set_disk(self.disk);
        self.process = Some(Process {
            membership,
            data,
            time,
            began: now.mono,
            linked: BTreeSet::new(),
            card: ClusterCard::default(),
            met: BTreeSet::new(),
            gone: BTreeSet::new(),
            returned: BTreeMap::new(),
            wake: None,
            decides: None,
            restless: 0,
            is_in_step: false,
            handovers: Vec::new(),
        });
    }

    /// Opens the data on the node's disk.
    pub fn open(&self, now: Now, profile: &Profile, rng: &mut SmallRng) -> Node {
        let data_params = NodeParams {
            me: self.id,
            member: MemberParams {
                profile: placement::Profile::new(self.id, &self.id.to_string())
                    .located(&profile.region_label(self.id.0 as usize - 1), ""),
                generation: self.life,
                replace: self.replace.map(|id| id.to_string()),
                evict_after: profile.evict_after,
                former_clusters: Vec::new(),
                founds_full_copies: false,
            },
            keyspace: profile.keyspace(),
            replicas: profile.replicas,
            timeout: Duration::from_secs(2),
            sync: SyncParams::default(),
            durability: Durability::default(),
            sync_rate: profile.sync_rate,
            options: profile.options,
        };
        if !profile.awaits_disks {
            self.engine.hide_queue();
        }
        let engine = self.storage();
        let data_rng = SmallRng::seed_from_u64(rng.next_u64());
        Node::open(&data_params, &engine, data_rng, now).expect("a readable disk")
    }

    /// Ends the process in order.
    pub fn stop(&mut self) {
        if let Some(process) = &self.process {
            process.data.decisions().close_log();
        }
        self.fsync();
        self.process = None;
    }

    /// Kills the process and changes the disk as the crash demands.
    pub fn crash(&mut self, disk: Disk) {
        self.process = None;
        self.paused_until = Duration::ZERO;
        self.replaced |= matches!(disk, Disk::Wiped | Disk::Restored);
        self.disk += u64::from(matches!(disk, Disk::Wiped | Disk::Restored));
        self.boot += u64::from(disk != Disk::Kept);
        self.interrupted &= disk != Disk::Wiped;
        if let Some(files) = &mut self.files {
            files.crash(disk);
            for id in keyspace().all() {
                verify(self.storage().reader(), id, keyspace())
                    .expect("a readable disk, whose clocks and indexes fit its rows");
            }
            return;
        }
        match disk {
            Disk::Kept => self.engine.crash_keeping_tail(),
            Disk::LostSome(batches) => self.engine.crash_losing(batches),
            Disk::LostTail => self.engine.crash_losing_tail(),
            Disk::Wiped => self.engine.wipe(),
            Disk::Restored => {
                if let Some(backup) = &self.backup {
                    self.engine.restore(backup);
                }
            }
        }
    }

    /// Writes to the disk that these nodes have been members from the beginning.
    pub fn remember(&mut self, members: &[NodeId], profile: &Profile) {
        self.stay = 1;
        let note = settled_in(
            members,
            |id| profile.region_label(id.0 as usize - 1),
            profile.region_rule(),
        )
        .expect("distinct members");
        self.storage()
            .put_metadata(&note)
            .expect("a disk that works");
    }

    pub fn back_up(&mut self) {
        self.backup = Some(self.engine.backup());
    }

    /// Makes the committed writes durable.
    pub fn fsync(&mut self) {
        match &mut self.files {
            _ if self.process.is_none() => {}
            Some(files) => files.disk.fsync(),
            None => self.engine.fsync().expect("a disk that works"),
        }
    }

    /// The clock of each partition on the disk, synced or not.
    pub fn clocks_on_disk(&self) -> Vec<Clock> {
        keyspace()
            .all_and_system()
            .map(|id| {
                self.storage()
                    .reader()
                    .load(id)
                    .expect("a readable disk")
                    .clock
            })
            .collect()
    }
}

impl Process {
    pub fn membership(&mut self, now: Now, input: membership::Input) -> Actions {
        self.membership.handle(now, input);
        self.settle(now, Vec::new())
    }

    pub fn messages(&mut self, now: Now, from: NodeId, messages: Vec<PeerMessage>) -> Actions {
        let mut effects = Vec::new();
        self.data.receive_all(now, from, messages, &mut effects);
        self.settle(now, effects)
    }

    pub fn timeout(&mut self, now: Now) -> Actions {
        self.membership.handle_timeout(now);
        let mut effects = Vec::new();
        self.data.handle_timeout(now, &mut effects);
        self.settle(now, effects)
    }

    /// Calls `inspect` with every partition, the system partition too.
    pub fn inspect(&self, mut inspect: impl FnMut(&Partition)) {
        self.data.inspect(&mut inspect);
        self.data.inspect_system(inspect);
    }

    /// The stream to a peer is up or down.
    pub fn link(&mut self, now: Now, peer: NodeId, is_up: bool) -> Actions {
        if is_up {
            self.linked.insert(peer);
        } else {
            self.linked.remove(&peer);
        }
        let (reachable, mut effects) = (self.reachable(), Vec::new());
        if is_up && reachable.contains(&peer) {
            self.data.cluster().reach(now, reachable, &mut effects);
            self.data.relinked(now, peer, &mut effects);
        }
        self.settle(now, effects)
    }

    pub fn dropped(&mut self, now: Now, peer: NodeId, message: &PeerMessage) -> Actions {
        let mut effects = Vec::new();
        self.data
            .coordinator()
            .dropped(now, peer, message, &mut effects);
        self.settle(now, effects)
    }

    /// Collects the outputs of both state machines after an input.
    pub fn settle(&mut self, now: Now, mut effects: Vec<Effect>) -> Actions {
        let mut actions = Actions::default();
        let gone = self.gone();
        if gone != self.gone {
            (self.returned).extend(self.gone.difference(&gone).map(|id| (*id, now.mono)));
            self.gone.clone_from(&gone);
            self.data.cluster().gone(now, gone, &mut effects);
        }
        let reachable = self.reachable();
        self.met.extend(&reachable);
        self.data.cluster().reach(now, reachable, &mut effects);
        if self.should_found(now) {
            self.data.cluster().found_provisionally(now, &mut effects);
        }
        let (founding, former) = self.data.cluster().founding();
        let card = ClusterCard {
            founding,
            former,
            last_start: 0,
            replicas: Some(self.data.cluster().replicas()),
        };
        if card != self.card {
            self.card = card.clone();
            self.membership
                .handle(now, membership::Input::Cluster(card));
        }
        while let Some(output) = self.membership.poll_output() {
            match output {
                membership::Output::Send { to, packet } => actions.packets.push((to, packet)),
                membership::Output::Event(event) => actions.events.push(event),
            }
        }
        actions.effects = effects;
        actions
    }

    /// The active members that this node has a stream to.
    pub fn reachable(&self) -> BTreeSet<NodeId> {
        let me = self.membership.me().id;
        let active = self.membership.members().filter(|m| m.state.is_active());
        let ids = active.map(|member| member.identity.id);
        ids.filter(|id| *id != me && self.linked.contains(id))
            .collect()
    }

    /// Members that have failed or stopped, as far as this node knows.
    pub fn gone(&self) -> BTreeSet<NodeId> {
        let gone = self.membership.members().filter(|m| !m.state.is_active());
        gone.map(|member| member.identity.id).collect()
    }

    /// Whether this node believes that the member is alive.
    pub fn is_active(&self, id: NodeId) -> bool {
        let mut members = self.membership.members();
        members.any(|member| member.identity.id == id && member.state.is_active())
    }

    /// Whether this node should found a cluster: it has waited long enough for one to join, and
    /// every reachable node has a higher id.
    fn should_found(&self, now: Now) -> bool {
        self.data.cluster().phase().is_none()
            && now.mono.since(self.began) >= FOUND_AFTER
            && self
                .reachable()
                .iter()
                .all(|id| *id > self.membership.me().id)
    }

    pub fn next_timeout(&self) -> Option<Instant> {
        let membership = self.membership.poll_timeout();
        let time = self.time.as_ref().and_then(Timekeeper::poll_timeout);
        let timeouts = membership.into_iter().chain(self.data.poll_timeout());
        timeouts.chain(time).min()
    }

    /// The other members, with an address for each that is reachable.
    pub fn members(&self) -> BTreeMap<NodeId, Option<SocketAddr>> {
        let active = self.membership.members().filter(|m| m.state.is_active());
        let active: BTreeMap<_, _> = active.map(|m| (m.identity.id, m.identity.addr)).collect();
        let members = self.data.view();
        let members = members.members.iter();
        members.map(|id| (*id, active.get(id).copied())).collect()
    }

    /// Members that this process believes alive, itself included.
    pub fn alive(&self) -> BTreeSet<NodeId> {
        self.membership
            .members()
            .filter(|member| member.state == State::Alive)
            .map(|member| member.identity.id)
            .collect()
    }
}
