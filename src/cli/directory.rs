//! `netdb verify DIR` and `netdb repair DIR`: work on a data directory without a node.

use std::path::{Path, PathBuf};

use netdb_core::placement::{Keyspace, PartitionId};
use netdb_disk::{Examined, Repair, Salvaged, SetAside, examine};
use netdb_repl::{bytes, counted, wall_ms};
use netdb_runtime::{keep_files_private, recorded_placement};
use netdb_store::engine::EngineError;
use rand::Rng;

use super::failure::{ExitError, Result};
use super::progress::ProgressBar;
use super::remote::say;

/// The subdirectory of the storage engine in a node's data directory.
const STORE: &str = "store";

/// Maximum number of partitions that are listed one by one.
const LISTED_MAX: usize = 100;

/// Checks `dir` without changing anything in it, and prints a summary.
///
/// # Errors
/// If `dir` is not a data directory, a node uses it, or it is damaged.
pub fn verify(dir: &Path, partitions: Option<u16>) -> Result<u8> {
    let store = store_of(dir)?;
    let scratch = std::env::temp_dir().join(format!("netdb-verify-{}", std::process::id()));
    let found =
        examine(&store, &scratch, keyspace(dir, partitions), &mut progress()).map_err(failed)?;
    say_found(&found)?;
    if !found.rebuilding.is_empty() {
        let waiting = count(&found.rebuilding);
        say!("{waiting} must still be fetched from other nodes after a repair.")?;
    }
    let dir = dir.display();
    if !found.is_whole() {
        return Err(broken!(
            "{dir} is damaged; netdb repair {dir} keeps what is intact, and the node then fetches \
             the rest from other nodes"
        ));
    }
    say!("{dir} is whole.")?;
    Ok(0)
}

/// Repairs `dir` if it is damaged, and prints what was done.
///
/// # Errors
/// If `dir` is not a data directory, a node uses it, only it has the damaged data and `accept_loss`
/// was not given, or the disk fails. The directory is then unchanged.
pub fn repair(dir: &Path, partitions: Option<u16>, accept_loss: bool) -> Result<u8> {
    let store = store_of(dir)?;
    let how = Repair {
        keyspace: keyspace(dir, partitions),
        accept_loss,
        now_s: wall_ms() / 1_000,
        incarnation: rand::rng().next_u64(),
    };
    keep_files_private();
    let repaired = netdb_disk::repair(&store, &how, &mut progress()).map_err(failed)?;
    say_found(&repaired.examined)?;
    match &repaired.set_aside {
        None => say!("{} is whole; nothing was changed.", dir.display())?,
        Some(aside) => say_done(dir, aside)?,
    }
    Ok(0)
}

/// A callback that shows the progress. Dropping the callback removes the bar.
fn progress() -> impl FnMut(&str, u64, u64) {
    let mut progress = ProgressBar::new();
    move |what, done, all| progress.tell(what, done, all, &format!("{done} of {all} partitions"))
}

fn say_done(dir: &Path, aside: &SetAside) -> Result {
    say!(
        "Repaired {}. The old database is in {}.",
        dir.display(),
        aside.to.display()
    )?;
    if !aside.rebuilding.is_empty() {
        say!(
            "{} will be fetched from other nodes after the start; until then, reads of their \
             keys get the error NOTREADY.",
            count(&aside.rebuilding)
        )?;
    }
    if aside.salvaged.is_empty() {
        return Ok(());
    }
    let sum = |of: fn(&Salvaged) -> u64| aside.salvaged.iter().map(of).sum();
    say!(
        "Of {} that no other node has, {} could be kept; {} could not be read. Restore a backup \
         if there is one: the last write of each key wins.",
        counted(aside.salvaged.len() as u64, "partition"),
        counted(sum(|salvaged| salvaged.keys), "key"),
        counted(sum(|salvaged| salvaged.unreadable), "other piece")
    )
}

/// The storage engine's directory: a subdirectory of `dir`, or `dir` itself.
fn store_of(dir: &Path) -> Result<PathBuf> {
    [dir.join(STORE), dir.to_owned()]
        .into_iter()
        .find(|dir| netdb_disk::is_store(dir))
        .ok_or_else(|| {
            usage!(
                "{} is not a data directory; give the directory that --data of a node names",
                dir.display()
            )
        })
}

/// The keyspace with the number from `--partitions`. All clusters have the same hash seed.
fn keyspace(dir: &Path, partitions: Option<u16>) -> Option<Keyspace> {
    partitions.map(|partitions| Keyspace {
        partitions,
        key_placement: recorded_placement(dir).unwrap_or_default(),
        ..Keyspace::default()
    })
}

fn failed(error: EngineError) -> ExitError {
    match error {
        EngineError::Locked { .. }
        | EngineError::Format { .. }
        | EngineError::Record(_)
        | EngineError::Unknown(_)
        | EngineError::Keyspace { .. }
        | EngineError::UnknownKeyspace(_) => ExitError::usage(error),
        error => ExitError::broken(error),
    }
}

/// Prints the errors, one per line.
fn say_bad(found: &Examined) -> Result {
    if let Some(problem) = &found.problem {
        say!("Damaged: {problem}.")?;
    }
    if found.sums.partitions == 0 && found.problem.is_some() {
        return say("No partition can be read.");
    }
    if let Some(why) = &found.bad_log {
        say!("Log of decisions: {why}.")?;
    }
    for bad in found.bad.iter().take(LISTED_MAX) {
        say!("Partition {}: {}.", bad.partition, bad.why)?;
    }
    let more = found.bad.len().saturating_sub(LISTED_MAX);
    if more > 0 {
        say!("And {} more.", counted(more as u64, "partition"))?;
    }
    Ok(())
}

/// Prints the errors, and a summary of the intact data.
fn say_found(found: &Examined) -> Result {
    say_bad(found)?;
    let sums = &found.sums;
    let synced = match found.synced {
        Some(number) => number.to_string(),
        None => "unknown, because SYNCED cannot be read".to_owned(),
    };
    let torn = if found.is_torn {
        " Its journal ends in the middle, as after a power failure; a start repairs that."
    } else {
        ""
    };
    say!(
        "{} intact: {}, {}, {}. Last batch {}, synced {synced}.{torn}",
        counted(sums.partitions, "partition"),
        counted(sums.keys, "key"),
        counted(sums.versions, "version"),
        bytes(sums.bytes),
        found.batch,
    )
}

fn count(partitions: &[PartitionId]) -> String {
    counted(partitions.len() as u64, "partition")
}
