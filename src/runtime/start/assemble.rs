//! Puts the parts of a node together and starts their tasks. Only this file sees all of them.

use std::io;
use std::net::UdpSocket;
use std::sync::Arc;

use netdb_config::log::{info, warn};
use netdb_config::{Config, Network};
use netdb_core::clock::NodeId;
use netdb_core::machine::Machine;
use netdb_gossip::membership::{Identity, Input, Membership, Params};
use netdb_gossip::wire::DatagramSealer;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::open::Opened;
use crate::base::BaseParts;
use crate::disk::prefetch::PrefetchPool;
use crate::gossip::lease_datagrams::LeaseDatagrams;
use crate::gossip::members::Members;
use crate::gossip::membership::{self, COMMANDS_MAX, MembershipTask};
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
use crate::transport::ports::ClientPorts;
use crate::upgrade::lookout::Lookout;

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
    let counters = Arc::default();
    let sealer = DatagramSealer::new(&profile.keys, me.id, me.generation);
    let outbox = Arc::new(Outbox::new(udp, sealer, Arc::clone(&counters)));
    let (lease_datagrams, leases) = LeaseDatagrams::new(members.clone(), outbox.clone());
    let base = BaseParts {
        settings: Arc::new(LiveSettings::of(config)),
        seeds: Arc::new(Seeds::new(config, members.clone(), node.clone())),
        store: Arc::new(store),
        links: Arc::default(),
        counters,
        lease_datagrams,
        tasks: Tasks::new(),
        profile,
        node,
        members,
    };
    let parts = parts(&base, ports);
    announce(&base.profile, &parts.plane, strays);
    // Without seeds there is no other node to wait for.
    if base.seeds.ready_wait().is_zero() {
        parts.operator.found(false);
    }
    start_gossip(&base, swim, commands, outbox)?;
    (base.tasks).spawn_until_stopped(parts.plane.clone().receive_leases(leases));
    start_data(&base, &parts)?;
    start_cluster(&base, &parts, peers);
    Ok(Handle::new(parts))
}

fn parts(base: &BaseParts, ports: ClientPorts) -> Parts {
    let BaseParts {
        profile,
        settings,
        node,
        store,
        links,
        tasks,
        ..
    } = base.clone();
    let messages = Arc::new(Messages::new(node.clone()));
    let surveys = Arc::new(Surveys::new(base));
    let plane = Arc::new(DataPlane::new(base, messages.clone(), surveys.clone()));
    Parts {
        prefetch: Arc::new(PrefetchPool::new(node, store.clone(), tasks.clone())),
        requests: Arc::new(RequestPath::new(base, plane.clone(), surveys.clone())),
        operator: Arc::new(Operator::new(base, plane.clone())),
        lifecycle: Arc::new(Lifecycle::new(base, plane.clone())),
        hooks: ServerHooks::default(),
        profile,
        settings,
        tasks,
        store,
        links,
        messages,
        surveys,
        plane,
        ports,
    }
}

/// Starts the tasks that share the UDP socket.
fn start_gossip(
    base: &BaseParts,
    mut swim: Membership,
    commands: mpsc::Receiver<Input>,
    outbox: Arc<Outbox>,
) -> io::Result<()> {
    // Datagrams have been waiting since the socket was bound. A node that does not know its cluster
    // would admit the members of any other.
    let members = &base.members;
    swim.handle(members.clock().now(), Input::Cluster(members.card()));
    let (inbox, arrivals) = mpsc::channel(INBOX_MAX);
    let task = MembershipTask::new(base, outbox.clone(), swim, commands, inbox);
    base.tasks.supervise("membership", membership::spawn(task)?);
    base.tasks
        .spawn_vital("node facts", FactsTask::new(base, outbox).run(arrivals));
    Ok(())
}

/// Starts the tasks that work on the data and its disk.
fn start_data(base: &BaseParts, parts: &Parts) -> io::Result<()> {
    let BaseParts {
        node,
        store,
        links,
        tasks,
        ..
    } = base.clone();
    let (plane, requests) = (&parts.plane, parts.requests.clone());
    tasks.supervise("fsync", plane.spawn_fsync(&tasks)?);
    tasks.spawn_vital("timer", plane.clone().run_timer());
    tasks.spawn_vital("decisions", requests.clone().run_decisions());
    let surveys = parts.surveys.clone();
    let waiting = move || requests.waiting() + surveys.waiting();
    tasks.spawn_vital("flusher", links.run_flusher(node.clone(), waiting));
    tasks.spawn_vital("disk", store.clone().watch(node.clone()));
    tasks.spawn_vital("room", store.give_back(node));
    Ok(())
}

/// Starts the tasks that find the cluster and link to its members.
fn start_cluster(base: &BaseParts, parts: &Parts, listener: TcpListener) {
    let BaseParts {
        node,
        members,
        seeds,
        tasks,
        ..
    } = base.clone();
    let stopping = || tasks.stopping().clone();
    let lookout = Arc::new(Lookout::new(base));
    let peers = Arc::new(Peers::new(
        base,
        parts.plane.clone(),
        parts.surveys.clone(),
        lookout.clone(),
    ));
    tasks.spawn_vital("peers", peers.clone().follow());
    tasks.spawn_vital("acceptor", peers.accept(listener));
    if let Some(certificates) = parts.ports.certificates().cloned() {
        tasks.spawn_until_stopped(certificates.watch());
    }
    tasks.spawn(parts.operator.clone().run_founding(stopping()));
    tasks.spawn(contacts::keep(
        members.clone(),
        node,
        tasks.stopped().clone(),
    ));
    tasks.spawn_until_stopped(lookout.run());
    tasks.spawn_until_stopped(parts.operator.clone().heed_callers());
    tasks.spawn_until_stopped(parts.lifecycle.clone().await_decisions());
    for lookup in seeds.lookups() {
        tasks.spawn_until_stopped(lookup);
    }
    tasks.spawn_until_stopped(seeds.clone().run());
    tasks.spawn_until_stopped(seeds.report(stopping()));
    tasks.spawn_until_stopped(name_conflicts::run(members));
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
            "this node ran as another member before; removing that member"
        );
        plane.act(|now, effects| plane.node().cluster().disown(now, strays, effects));
    }
}
