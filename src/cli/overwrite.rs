//! `netdb restore --overwrite`: gives keys the values that a backup has, as new writes.
//!
//! The backup is merged into a scratch node, and its keys are copied from there as by an import.

use netdb_config::{Config, Endpoint};
use netdb_repl::counted;

use super::args::RestoreArgs;
use super::failure::{ExitError, Result};
use super::moving::{ImportDestination, KeyCopy, shown};
use super::place::{confirmed, unchanged};
use super::remote::runtime;
use super::scratch::with_scratch_node;
use super::terminal::signals::unless_ended;
use super::transfer::{CheckedBackup, origin};

/// So many of the keys that will change are named.
const NAMED_MAX: usize = 5;

/// Shows what would change in the cluster of `node`, asks, and changes it.
pub fn restore(node: &Endpoint, args: &RestoreArgs) -> Result<u8> {
    let mut backup = CheckedBackup::open(args)?;
    let (header, mut config) = (&backup.outline().header, Config::local());
    (config.cluster.partitions, config.cluster.hash_seed) = (header.partitions, header.hash_seed);
    config.key_placement = Some(header.key_placement);
    let runtime = runtime()?;
    let restored = async {
        // A wrong address or password shows before the long part.
        ImportDestination::connect(node, true).await?;
        let work = async |scratch: &Endpoint| overwrite(&mut backup, scratch, node, args).await;
        with_scratch_node(config, &std::env::temp_dir(), work).await
    };
    let status = runtime.block_on(unless_ended(restored, ""));
    // A thread that still waits for an answer must not keep the process running.
    runtime.shutdown_background();
    status
}

async fn overwrite(
    backup: &mut CheckedBackup,
    scratch: &Endpoint,
    node: &Endpoint,
    args: &RestoreArgs,
) -> Result<u8> {
    backup.merge_into(scratch).await?;
    let pattern = args
        .pattern
        .as_ref()
        .map(|pattern| pattern.as_encoded_bytes());
    let mut destination = ImportDestination::connect(node, true).await?;
    let mut keys = KeyCopy::of(scratch, "comparing", args.database, pattern).await?;
    let (mut all, mut differing, mut named) = (0, 0, Vec::new());
    while let Some((database, values)) = keys.next().await? {
        all += values.len() as u64;
        for (key, _) in destination.differing(database, values).await? {
            differing += 1;
            named.extend((named.len() < NAMED_MAX).then(|| shown(&key)));
        }
    }
    let origin = origin(&backup.outline().header);
    let which = if pattern.is_some() || args.database.is_some() {
        "such key"
    } else {
        "key"
    };
    if all == 0 {
        return Err(broken!(
            "the backup of {origin} has no {which} that has not expired"
        ));
    }
    say!(
        "The backup of {origin} has {}; {differing} of them are missing or different here.",
        counted(all, which)
    )?;
    if differing > 0 {
        say!(
            "These get their old values, and lose what was written to them since, such as {}. Other keys stay.",
            named.join(", ")
        )?;
        let ask = || confirmed("Overwrite them?", "overwrite them");
        if !args.yes
            && !tokio::task::spawn_blocking(ask)
                .await
                .map_err(ExitError::broken)??
        {
            return unchanged();
        }
        let mut destination = ImportDestination::connect(node, true).await?;
        let mut keys = KeyCopy::of(scratch, "restoring", args.database, pattern).await?;
        while let Some((database, values)) = keys.next().await? {
            destination.overwrite(database, values).await?;
        }
        destination.check()?;
        say!("Brought back {}.", counted(destination.mended(), "key"))?;
    }
    backup.restore_rest(node, args).await.map(|()| 0)
}
