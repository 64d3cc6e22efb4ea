//! Opens the data of a node.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use netdb_config::Config;
use netdb_config::log::info;
use netdb_core::placement::{Keyspace, Profile as Member};
use netdb_disk::quarantine_of;
use netdb_node::replication::SyncParams;
use netdb_node::{MemberParams, Node, NodeParams};
use netdb_store::Options;
use netdb_store::budget::{DOT_LOGS_BYTES_MAX, LogBudget};
use netdb_store::engine::Engine;

use crate::directory::generation::GenerationFile;
use crate::directory::{Home, engine_directory};
use crate::disk::fail_stop::FailStopEngine;
use crate::disk::health::DiskHealth;
use crate::disk::storage;
use crate::disk::store::{Opening, Store};
use crate::error::StartError;
use crate::profile::NodeProfile;
use crate::settings::value_bytes_within;
use crate::system::background::aside;
use crate::system::boot::{boot_of, disk_of};
use crate::system::clock::{TimeSource, wall_ms, whole_ms};
use crate::system::memory;

/// The data of a node that has no tasks yet.
pub(super) struct Opened {
    pub store: Store,
    pub opening: Opening,
    pub node: Node,
    pub clock: TimeSource,
}

/// Opens the store and its partitions. That takes as long as the disk needs to read the most recent
/// writes. The total amount of data makes no difference.
pub(super) fn open_store(
    config: &Config,
    profile: &NodeProfile,
    home: Home,
) -> Result<Opened, StartError> {
    netdb_node::wait_for_locks_with(|wait| aside(true, wait));
    let (clock, began) = (TimeSource::start(), Instant::now());
    let (directory, is_formed) = (
        home.directory().map(Path::to_owned),
        home.identity().is_formed,
    );
    let budget = config.memory_budget;
    let memory_budget = budget.unwrap_or_else(|| memory::default_budget(directory.is_none()));
    let mut params = data_params(config, profile, memory_budget);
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
    let mut data = Node::open_behind(disk.gate(), &params, &shared, rand::make_rng(), clock.now())
        .map_err(|error| StartError::Storage(error.to_string()))?;
    data.copies()
        .allow_values(value_bytes_within(config.argument_max));
    let stored = directory.as_deref().map(engine_directory);
    if let Some(boot) = stored.as_deref().and_then(boot_of) {
        data.decisions().set_boot(boot);
    }
    if let Some(disk) = stored.as_deref().and_then(disk_of) {
        data.decisions().set_disk(disk);
    }
    let quarantine = stored.as_deref().and_then(quarantine_of);
    if quarantine.is_some() {
        data = data.beside_a_quarantine();
    }
    let took_ms = whole_ms(began.elapsed());
    let keys = data.copies().key_count();
    info!(data = profile.data, keys, took_ms, "data opened");
    let opening = Opening {
        identity,
        generations,
        generation,
        last_start,
        is_formed,
        took_ms,
        memory_budget,
        quarantine,
    };
    Ok(Opened {
        store: Store::new(engine, disk),
        opening,
        node: data,
        clock,
    })
}

fn data_params(config: &Config, profile: &NodeProfile, memory_budget: u64) -> NodeParams {
    let keyspace = Keyspace {
        partitions: config.cluster.partitions,
        hash_seed: config.cluster.hash_seed,
        key_placement: profile.fingerprint.key_placement(),
    };
    let partitions = u64::from(config.cluster.partitions).max(1);
    let dot_log_bytes = match config.dot_log_bytes {
        0 => DOT_LOGS_BYTES_MAX,
        chosen => chosen,
    };
    NodeParams {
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
            log_bytes_max: usize::try_from(dot_log_bytes / partitions).unwrap_or(usize::MAX),
            log_budget: LogBudget::within(memory_budget, config.dot_log_bytes > 0),
            log_age_max: Duration::from_millis(config.dot_log_age_ms),
            ..Options::default()
        },
    }
}
