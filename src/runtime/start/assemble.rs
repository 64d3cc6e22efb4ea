//! Opens the data of a node and puts the node's parts together.

use std::net::UdpSocket;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use netdb_config::log::info;
use netdb_config::{Config, Network};
use netdb_core::placement::{Keyspace, Profile as Member};
use netdb_disk::quarantine_of;
use netdb_gossip::membership::{Identity, Membership, Params};
use netdb_node::replication::SyncParams;
use netdb_node::{Data, DataParams, MemberParams};
use netdb_store::Options;
use netdb_store::engine::Engine;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell, Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::core::{Core, MemberSnapshot, NodeProfile, Seeds, Store};
use crate::directory::generation::GenerationFile;
use crate::directory::{Home, IdentityFile, engine_directory};
use crate::disk::fail_stop::FailStopEngine;
use crate::disk::health::DiskHealth;
use crate::disk::storage;
use crate::error::StartError;
use crate::gossip::formation::Formation;
use crate::gossip::membership::{COMMANDS_MAX, MembershipTask};
use crate::lifecycle::{GUESSED_SEEDS_WAIT, SILENT_SEEDS_WAIT};
use crate::messages::Listeners;
use crate::plane::fsync::FsyncNow;
use crate::requests::prefetch::PREFETCH_THREADS_MAX;
use crate::session::Waiters;
use crate::settings::{LiveSettings, value_bytes_within};
use crate::system::background::aside;
use crate::system::boot::boot_of;
use crate::system::clock::{TimeSource, wall_ms, whole_ms};
use crate::system::limiter::Limiter;
use crate::system::memory;
use crate::transport::links::Links;
use crate::transport::long_frames::LongFrames;
use crate::transport::ports::{self, ClientPorts};

/// Opens the data and creates the node, without any task. Blocks.
pub(super) fn assemble(
    config: &Config,
    profile: NodeProfile,
    home: Home,
    udp: UdpSocket,
    ports: ClientPorts,
) -> Result<MembershipTask, StartError> {
    netdb_node::wait_for_locks_with(|wait| aside(true, wait));
    let clock = TimeSource::start();
    let network = match config.network {
        Network::Local => Params::local(),
        Network::Lan => Params::lan(),
        Network::Wan => Params::wan(),
    };
    let formation = Formation::new(home.identity.is_formed);
    let (store, data) = open_store(config, &profile, home, &clock)?;
    let me = Identity {
        id: profile.id,
        generation: store.generation,
        bump: 0,
        addr: profile.cluster_addr,
    };
    let data = data.awaiting_members(network.detection_time());
    let fingerprint = profile.fingerprint.clone();
    let membership = Membership::new(me, fingerprint, network, rand::make_rng(), clock.now());
    let unknown = || Err("its address is being looked up".to_owned());
    let named = config.seeds.iter().map(|seed| (seed.clone(), unknown()));
    let seeds = Seeds {
        named: named.collect(),
        guessed: ports::automatic_seeds(config, profile.cluster_addr),
    };
    let (commands, asked) = mpsc::channel(COMMANDS_MAX);
    let core = Core {
        settings: LiveSettings::of(config),
        clock,
        data,
        links: Links::default(),
        long_frames: LongFrames::default(),
        listeners: Listeners::default(),
        message_order: Default::default(),
        runner: Default::default(),
        turn_server: Default::default(),
        whole_commits: Default::default(),
        surveys: Default::default(),
        reports: Default::default(),
        crowds: Default::default(),
        roster: watch::Sender::new(Arc::new(MemberSnapshot::of(&membership))),
        parted: Mutex::default(),
        facts: watch::Sender::default(),
        clocks: Mutex::default(),
        commands,
        inbox: Mutex::default(),
        counters: Arc::default(),
        limiter: Limiter::default(),
        group_news: Default::default(),
        formation,
        fsync_now: FsyncNow::default(),
        prefetch_threads: Arc::new(Semaphore::new(PREFETCH_THREADS_MAX)),
        decide: Notify::new(),
        take_in: Notify::new(),
        waiters: Waiters::default(),
        stopping: CancellationToken::new(),
        is_stopped_by_client: AtomicBool::new(false),
        stopped: CancellationToken::new(),
        tasks: TaskTracker::new(),
        runtime: tokio::runtime::Handle::current(),
        ports,
        http_addr: OnceLock::new(),
        ready_wait: ready_wait(&seeds, store.identity.as_deref()),
        store,
        seeds: Mutex::new(seeds),
        ended: OnceCell::new(),
        profile,
    };
    MembershipTask::new(Arc::new(core), udp, membership, asked)
        .map_err(StartError::system("sharing the UDP socket"))
}

/// How long a node waits for others. Configured seeds and remembered members get more time than
/// addresses that the node only guesses.
fn ready_wait(seeds: &Seeds, identity: Option<&IdentityFile>) -> Duration {
    let remembers = identity.is_some_and(|file| !file.contacts().is_empty());
    match (!seeds.named.is_empty() || remembers, &*seeds.guessed) {
        (true, _) => SILENT_SEEDS_WAIT,
        (false, []) => Duration::ZERO,
        (false, _) => GUESSED_SEEDS_WAIT,
    }
}

/// Opens the store and its partitions. That takes as long as the disk needs to read the most recent
/// writes. The total amount of data makes no difference.
fn open_store(
    config: &Config,
    profile: &NodeProfile,
    home: Home,
    clock: &TimeSource,
) -> Result<(Store, Data), StartError> {
    let began = Instant::now();
    let directory = home.directory.clone();
    let budget = config.memory_budget;
    let memory_budget = budget.unwrap_or_else(|| memory::default_budget(directory.is_none()));
    let mut params = data_params(config, profile);
    let engine = storage::open(directory.as_deref(), memory_budget, params.keyspace)?;
    home.describe(&mut params.member);
    let identity = home.move_in()?.map(Arc::new);
    let generations = GenerationFile::new(directory.as_deref());
    let last_start = generations.last()?;
    let generation = generations.next(wall_ms())?;
    params.member.generation = generation;
    let disk = DiskHealth::new(profile.data.clone(), directory.is_none(), clock.clone());
    let disk = Arc::new(disk);
    let engine = Arc::new(FailStopEngine::new(engine, disk.clone()));
    engine.look();
    let shared: Arc<dyn Engine> = engine.clone();
    let mut data = Data::open_behind(
        disk.gate.clone(),
        &params,
        &shared,
        rand::make_rng(),
        clock.now(),
    )
    .map_err(|error| StartError::Storage(error.to_string()))?;
    data.copies()
        .allow_values(value_bytes_within(config.argument_max));
    let stored = directory.as_deref().map(engine_directory);
    if let Some(boot) = stored.as_deref().and_then(boot_of) {
        data = data.in_boot(boot);
    }
    let quarantine = stored.as_deref().and_then(quarantine_of);
    if quarantine.is_some() {
        data = data.beside_a_quarantine();
    }
    let took_ms = whole_ms(began.elapsed());
    let keys = data.copies().key_count();
    info!(data = profile.data, keys, took_ms, "data opened");
    let store = Store {
        is_in_memory: engine.room().is_some(),
        engine: engine.into(),
        disk,
        identity,
        generations,
        generation,
        last_start,
        opening_ms: took_ms,
        memory_budget,
        quarantine,
    };
    Ok((store, data))
}

fn data_params(config: &Config, profile: &NodeProfile) -> DataParams {
    let keyspace = Keyspace {
        partitions: config.cluster.partitions,
        hash_seed: config.cluster.hash_seed,
        key_placement: profile.fingerprint.key_placement(),
    };
    let partitions = u64::from(config.cluster.partitions).max(1);
    DataParams {
        me: profile.id,
        member: MemberParams {
            profile: Member {
                weight: config.weight,
                ..Member::new(profile.id, &profile.name)
                    .located(&config.server.region.to_ascii_lowercase(), &config.zone)
            },
            // The real generation and the directory's content are added when the store is open.
            generation: 0,
            replace: config.replace.clone(),
            evict_after: Duration::from_millis(config.evict_after_ms),

            former_clusters: Vec::new(),
            founds_full_copies: profile.founds_full_copies,
        },
        keyspace,
        replicas: config.cluster.replicas,
        timeout: Duration::from_millis(config.write_timeout_ms),
        sync: SyncParams {
            interval: Duration::from_millis(config.sync_interval_ms),
            ..SyncParams::default()
        },
        durability: config.durability,
        sync_rate: config.sync_rate,
        options: Options {
            keyspace,
            log_bytes_max: usize::try_from(config.dot_log_bytes / partitions).unwrap_or(usize::MAX),
            log_age_max: Duration::from_millis(config.dot_log_age_ms),
            ..Options::default()
        },
    }
}
