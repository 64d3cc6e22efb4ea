//! `netdb export`: writes a cluster's keys and functions to a file that Redis loads.

use std::collections::HashSet;
use std::time::Instant;

use netdb_config::Endpoint;
use netdb_repl::counted;
use netdb_resp::rdb::{RdbPart, RdbWriter};
use xxhash_rust::xxh3::xxh3_128;

use super::copy::KeyCopy;
use super::link::{DataLink, keys_since, shown};
use crate::cli::args::ExportArgs;
use crate::cli::failure::Result;
use crate::cli::transfer::target::Target;

/// Lengths of words in a stream that releases of Redis store differently, and cannot read from each
/// other. There is no encoding that all of them load.
const DISPUTED_LENGTHS: [usize; 2] = [16_378, 2_097_146];

/// Exports the cluster of `node`.
///
/// # Errors
/// On an error, the file is unchanged.
pub fn export(node: &Endpoint, args: &ExportArgs) -> Result<u8> {
    Target::fill(&args.file, args.force, |target| write(node, target, args))
}

async fn write(node: &Endpoint, mut target: Target, args: &ExportArgs) -> Result {
    let begun = Instant::now();
    let mut writer = RdbWriter::new(args.field_expiry);
    for source in DataLink::connect(node).await?.libraries().await? {
        writer.library(&source);
    }
    let mut disputed = None;
    let mut keys = KeyCopy::of(node, "exporting", None, None).await?;
    let (mut current, mut seen, mut written, mut left_out) = (None, HashSet::new(), 0, 0);
    while let Some((database, values)) = keys.next().await? {
        if current.replace(database) != Some(database) {
            writer.database(database);
            seen.clear();
        }
        for (key, value) in values {
            // A scan may repeat a key, and Redis refuses a file that does.
            if !seen.insert(xxh3_128(&key)) {
                continue;
            }
            written += 1;
            left_out += writer.key(&key, &value) as u64;
            if value.parts().iter().any(is_disputed) {
                disputed = Some(key);
            }
        }
        target.write(&writer.take())?;
    }
    target.write(&writer.finish())?;
    target.keep()?;

    say!(
        "Exported to {}: {}.",
        args.file.display(),
        keys_since(written, begun)
    )?;
    if let Some(key) = disputed {
        say!(
            "The stream {} has a value of a length that newer releases of Redis and Valkey store \
             differently: they may refuse the file, which Redis 7.0 loads.",
            shown(&key)
        )?;
    }
    if left_out > 0 {
        say!(
            "The expiry of {} is left out; --field-expiry keeps it, for Redis 7.4 and later.",
            counted(left_out, "hash field")
        )?;
    }
    Ok(())
}

fn is_disputed(part: &RdbPart) -> bool {
    matches!(part, RdbPart::Entry(_, words)
        if words.iter().any(|word| DISPUTED_LENGTHS.contains(&word.len())))
}
