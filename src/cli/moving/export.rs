//! `netdb export`: writes a cluster's keys and functions to a file that Redis loads.

use std::collections::HashSet;
use std::time::Instant;

use netdb_config::Endpoint;
use netdb_repl::counted;
use netdb_resp::rdb::{RdbPart, RdbWriter};
use xxhash_rust::xxh3::xxh3_128;

use super::link::{DataLink, KeyTour, keys_since, shown};
use crate::cli::args::ExportArgs;
use crate::cli::failure::ExitError;
use crate::cli::progress::ProgressBar;
use crate::cli::remote::{runtime, say};
use crate::cli::terminal::signals::Signals;
use crate::cli::transfer::target::Target;

/// Lengths of words in a stream that releases of Redis store differently, and cannot read from each
/// other. There is no encoding that all of them load.
const DISPUTED_LENGTHS: [usize; 2] = [16_378, 2_097_146];

/// Exports the cluster of `node`.
///
/// # Errors
/// On an error, the file is unchanged.
pub fn export(node: &Endpoint, args: &ExportArgs) -> Result<u8, ExitError> {
    let target = Target::create(&args.file, args.force)?;
    runtime()?.block_on(async {
        let mut signals = Signals::new().map_err(ExitError::broken)?;
        tokio::select! {
            written = write(node, target, args) => written.map(|()| 0),
            signal = signals.next() => Err(ExitError::broken(format!(
                "ended by {signal}; {} was not written", args.file.display()
            ))),
        }
    })
}

async fn write(node: &Endpoint, mut target: Target, args: &ExportArgs) -> Result<(), ExitError> {
    let (begun, mut progress) = (Instant::now(), ProgressBar::new());
    let mut link = DataLink::connect(node).await?;
    let mut writer = RdbWriter::new(args.field_expiry);
    for source in link.libraries().await? {
        writer.library(&source);
    }
    let mut disputed = None;
    let mut walk = KeyTour::begin(&mut link).await?;
    let (mut current, mut seen, mut written, mut left_out) = (None, HashSet::new(), 0, 0);
    while let Some((database, mut keys)) = walk.next(&mut link).await? {
        if current.replace(database) != Some(database) {
            writer.database(database);
            seen.clear();
        }
        // A scan may repeat a key, and Redis refuses a file that does.
        keys.retain(|key| seen.insert(xxh3_128(key)));
        while let Some(values) = link.take_values(database, &mut keys).await? {
            for (key, value) in values {
                written += u64::from(!value.parts().is_empty());
                if value.parts().iter().any(is_disputed) {
                    disputed = Some(key.clone());
                }
                left_out += writer.key(&key, &value) as u64;
            }
            target.write(&writer.take())?;
        }
        walk.tell(&mut progress, "exporting", written, begun);
    }
    target.write(&writer.finish())?;
    target.keep()?;
    progress.clear();
    say(&format!(
        "Exported to {}: {}.",
        args.file.display(),
        keys_since(written, begun)
    ))?;
    if let Some(key) = disputed {
        say(&format!(
            "The stream {} has a value of a length that newer releases of Redis and Valkey store \
             differently: they may refuse the file, which Redis 7.0 loads.",
            shown(&key)
        ))?;
    }
    if left_out > 0 {
        say(&format!(
            "The expiry of {} is left out; --field-expiry keeps it, for Redis 7.4 and later.",
            counted(left_out, "hash field")
        ))?;
    }
    Ok(())
}

fn is_disputed(part: &RdbPart) -> bool {
    let RdbPart::Entry(_, words) = part else {
        return false;
    };
    words
        .iter()
        .any(|word| DISPUTED_LENGTHS.contains(&word.len()))
}
