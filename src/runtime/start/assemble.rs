//! Puts the parts of a node together and starts their tasks. Only this file sees all of them.

use std::io;
use std::net::UdpSocket;
use std::sync::Arc;

use netdb_config::log::{info, warn};
use netdb_config::{Config, Network};
use netdb_core::clock::NodeId;
use netdb_gossip::membership::{Identity, Input, Membership, Params};
use netdb_gossip::wire::DatagramSealer;
use netdb_node::Node;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::open::Opened;
use crate::counters::Counters;
use crate::disk::prefetch::PrefetchPool;
use crate::disk::store::Store;
use crate::gossip::members::Members;
use crate::gossip::membership::{self, COMMANDS_MAX, MembershipChannels, MembershipTask};
use crate::gossip::node_facts::{FactsTask, INBOX_MAX};
use crate::gossip::seeds::Seeds;
use crate::gossip::udp_sender::Outbox;
use crate::gossip::{contacts, name_conflicts};
use crate::handle::{Handle, Parts};
use crate::hooks::ServerHooks;
use crate::lifecycle::Lifecycle;
use crate::messages::Messages;
use crate::net::Peers;
use crate::operator::Operator;
use crate::plane::DataPlane;
use crate::profile::NodeProfile;
use crate::requests::RequestPath;
use crate::settings::LiveSettings;
use crate::surveys::Surveys;
use crate::system::tasks::Tasks;
use crate::transport::links::Links;
use crate::transport::ports::ClientPorts;
use crate::upgrade::lookout::Lookout;

/// The parts from which the others are built.
struct Base {
    profile: Arc<NodeProfile>,
    settings: Arc<LiveSettings>,
    node: Arc<Node>,
    store: Arc<Store>,
    members: Arc<Members>,
    seeds: Arc<Seeds>,
    links: Arc<Links>,
    counters: Arc<Counters>,
    tasks: Tasks,
}

/// Makes a running node of opened data and its sockets. The members `strays` are this node itself.
pub(super) fn assemble(
    config: &Config,
    profile: NodeProfile,
    opened: Opened,
    strays: &[NodeId],
    ports: ClientPorts,
    udp: UdpSocket,
    peers: TcpListener,
) -> io::Result<Handle> {
    let Opened {
        store,
        opening,
        node,
        clock,
    } = opened;
    let network = match config.network {
        Network::Local => Params::local(),
        Network::Lan => Params::lan(),
        Network::Wan => Params::wan(),
    };
    let me = Identity {
        id: profile.id,
        generation: opening.generation,
        bump: 0,
        addr: profile.cluster_addr,
    };
    node.cluster().await_members(network.detection_time());
    let node = Arc::new(node);
    let fingerprint = profile.fingerprint.clone();
    let swim = Membership::new(me, fingerprint, network, rand::make_rng(), clock.now());
    let (profile, (ask, commands)) = (Arc::new(profile), mpsc::channel(COMMANDS_MAX));
    let members = Arc::new(Members::new(
        profile.clone(),
        opening,
        node.clone(),
        clock,
        &swim,
        ask,
    ));
    let base = Base {
        settings: Arc::new(LiveSettings::of(config)),
        seeds: Arc::new(Seeds::new(config, members.clone(), node.clone())),
        store: Arc::new(store),
        links: Arc::default(),
        counters: Arc::default(),
        tasks: Tasks::new(),
        profile,
        node,
        members,
    };
    let parts = base.parts(ports);
    announce(&base.profile, &parts.plane, strays);
    base.start_gossip(swim, commands, udp)?;
    base.start_data(&parts)?;
    base.start_cluster(&parts, peers);
    Ok(Handle::new(parts))
}

impl Base {
    fn parts(&self, ports: ClientPorts) -> Parts {
        let Self {
            profile,
            settings,
            node,
            store,
            members,
            seeds,
            links,
            counters,
            tasks,
        } = self;
        let messages = Arc::new(Messages::new(node.clone()));
        let surveys = Arc::new(Surveys::new(
            node.clone(),
            members.clone(),
            links.clone(),
            settings.clone(),
            counters.clone(),
        ));
        let plane = Arc::new(DataPlane::new(
            node.clone(),
            members.clone(),
            store.clone(),
            links.clone(),
            counters.clone(),
            messages.clone(),
            surveys.clone(),
        ));
        Parts {
            profile: profile.clone(),
            settings: settings.clone(),
            tasks: tasks.clone(),
            store: store.clone(),
            links: links.clone(),
            prefetch: Arc::new(PrefetchPool::new(
                node.clone(),
                store.clone(),
                tasks.clone(),
            )),
            requests: Arc::new(RequestPath::new(
                plane.clone(),
                profile.clone(),
                settings.clone(),
                store.clone(),
                counters.clone(),
                tasks.clone(),
            )),
            operator: Arc::new(Operator::new(
                plane.clone(),
                members.clone(),
                seeds.clone(),
                settings.clone(),
                store.clone(),
                links.clone(),
                counters.clone(),
            )),
            lifecycle: Arc::new(Lifecycle::new(
                plane.clone(),
                members.clone(),
                seeds.clone(),
                settings.clone(),
                store.clone(),
                links.clone(),
                tasks.clone(),
            )),
            hooks: ServerHooks::default(),
            messages,
            surveys,
            plane,
            ports,
        }
    }

    /// Starts the tasks that share the UDP socket.
    fn start_gossip(
        &self,
        swim: Membership,
        commands: mpsc::Receiver<Input>,
        udp: UdpSocket,
    ) -> io::Result<()> {
        let Self {
            profile,
            members,
            tasks,
            ..
        } = self;
        let sealer = DatagramSealer::new(&profile.keys, profile.id, members.opening().generation);
        let outbox = Arc::new(Outbox::new(udp, sealer, self.counters.clone()));
        let (facts, arrivals) = mpsc::channel(INBOX_MAX);
        let channels = MembershipChannels { commands, facts };
        let task = MembershipTask::new(
            members.clone(),
            self.node.clone(),
            self.links.clone(),
            tasks.clone(),
            outbox.clone(),
            swim,
            channels,
        );
        tasks.supervise("membership", membership::spawn(task)?);
        let task = FactsTask::new(members.clone(), self.store.clone(), outbox);
        tasks.spawn_vital("node facts", task.run(arrivals));
        Ok(())
    }

    /// Starts the tasks that work on the data and its disk.
    fn start_data(&self, parts: &Parts) -> io::Result<()> {
        let (tasks, plane, requests) = (&self.tasks, &parts.plane, parts.requests.clone());
        tasks.supervise("fsync", plane.spawn_fsync(tasks)?);
        let timer = plane
            .clone()
            .run_timer(self.settings.clone(), self.members.clone());
        tasks.spawn_vital("timer", timer);
        tasks.spawn_vital("decisions", requests.clone().run_decisions());
        let (links, waiting) = (self.links.clone(), move || requests.waiting());
        tasks.spawn_vital("flusher", links.run_flusher(self.node.clone(), waiting));
        tasks.spawn_vital("disk", self.store.clone().watch(self.node.clone()));
        tasks.spawn_vital("room", self.store.clone().give_back());
        Ok(())
    }

    /// Starts the tasks that find the cluster and link to its members.
    fn start_cluster(&self, parts: &Parts, listener: TcpListener) {
        let Self {
            node,
            members,
            seeds,
            links,
            tasks,
            ..
        } = self;
        let stopping = || tasks.stopping().clone();
        let lookout = Arc::new(Lookout::new(
            members.clone(),
            node.clone(),
            seeds.clone(),
            links.clone(),
            stopping(),
        ));
        let peers = Arc::new(Peers::new(
            members.clone(),
            parts.plane.clone(),
            links.clone(),
            parts.surveys.clone(),
            self.counters.clone(),
            lookout.clone(),
            tasks.clone(),
        ));
        tasks.spawn_vital("peers", peers.clone().follow());
        tasks.spawn_vital("acceptor", peers.accept(listener));
        if let Some(certificates) = parts.ports.certificates().cloned() {
            tasks.spawn_until_stopped(certificates.watch());
        }
        // Without seeds there is no other node to wait for.
        if seeds.ready_wait().is_zero() {
            parts.operator.found(false);
        }
        tasks.spawn(parts.operator.clone().run_founding(stopping()));
        tasks.spawn(contacts::keep(
            members.clone(),
            node.clone(),
            tasks.stopped().clone(),
        ));
        tasks.spawn_until_stopped(lookout.run());
        tasks.spawn_until_stopped(seeds.clone().run());
        tasks.spawn_until_stopped(seeds.clone().report(stopping()));
        tasks.spawn_until_stopped(name_conflicts::run(members.clone()));
    }
}

/// Logs the start, and removes the members `strays`, which are this node itself.
fn announce(profile: &NodeProfile, plane: &DataPlane, strays: &[NodeId]) {
    info!(
        name = profile.name,
        id = %profile.id,
        cluster = profile.fingerprint.cluster,
        addr = %profile.cluster_addr,
        data = profile.data,
        "node started"
    );

    if !strays.is_empty() {
        warn!(
            ?strays,
            "this node has been started as another member before, which is removed"
        );
        plane.act(|now, effects| plane.node().cluster().disown(now, strays, effects));
    }
}
