//! Imports append-only files: they are played into a scratch node, whose keys are then copied.
//!
//! So a `FLUSHALL` in them hits nothing else, and an import can be repeated. No key may expire meanwhile,
//! because a later command may prolong it: in the scratch node all expiry times are centuries later.

use std::path::{Path, PathBuf};

use netdb_config::{Config, Endpoint};
use netdb_repl::{counted, wall_ms};
use netdb_resp::rdb::{CommandWords, RdbRecord, RdbValue};

use super::changes::number_at;
use super::copy::KeyCopy;
use super::destination::ImportDestination;
use super::link::DataLink;
use super::pass::FilePass;
use crate::cli::failure::{ExitContext, ExitError, Result};
use crate::cli::remote::say;
use crate::cli::scratch::with_scratch_node;

/// What an error leaves behind before the first write to the cluster.
pub const UNWRITTEN: &str = "nothing was imported";

/// About 317 years.
const SHIFT_MS: u64 = 10_000_000_000_000;

fn postponed(at_ms: u64) -> u64 {
    at_ms.saturating_add(SHIFT_MS).min(i64::MAX.unsigned_abs())
}

/// A Redis logs a renamed command under its new name: `aliases` has each with its usual name.
pub async fn replay(
    paths: &[PathBuf],
    node: &Endpoint,
    room: &Path,
    aliases: &[(String, String)],
) -> Result {
    with_scratch_node(Config::local(), room, async |scratch| {
        play(paths, scratch, aliases).await.after(UNWRITTEN)?;
        copy(scratch, node).await
    })
    .await
}

async fn play(paths: &[PathBuf], scratch: &Endpoint, aliases: &[(String, String)]) -> Result {
    let (mut destination, mut count) = (ImportDestination::connect(scratch, false).await?, 0);
    for path in paths {
        let mut pass = FilePass::open(path, "playing")?;
        while let Some(mut record) = pass.next()? {
            match &mut record {
                RdbRecord::Key(_, Some(end)) => *end = postponed(*end),
                RdbRecord::Parts(parts) => parts.iter_mut().for_each(|part| part.retime(postponed)),
                _ => {}
            }
            destination.load(record).await?;
        }
        destination.select(0).await?;
        // A transaction counts from its `EXEC` on. It was in the memory of its Redis as a whole.
        let (mut held, mut is_open) = (Vec::new(), false);
        while let Some(mut command) = pass.command()? {
            command[0] = command[0].to_ascii_lowercase().into();
            if let Some((_, usual)) = aliases.iter().find(|(alias, _)| command[0] == *alias) {
                command[0] = usual.clone().into();
            }
            match &command[0][..] {
                b"multi" => is_open = true,
                b"exec" => is_open = false,
                _ => held.push(postpone(command)),
            }
            for command in held.drain(..if is_open { 0 } else { held.len() }) {
                count += 1;
                if command[0] == "select"
                    && let Some(database) = number_at(&command, 1)
                {
                    destination.select(database).await?;
                } else {
                    destination.write([command]).await?;
                }
            }
        }
        if paths.last() != Some(path) {
            pass.check_end()?;
        } else if pass.is_cut() || is_open {
            say("The last command or transaction is incomplete, and is left out, as Redis does.")?;
        }
        destination.flushed().await?;
        if let Some(refusal) = destination.refusal() {
            return Err(ExitError::broken(refusal)
                .of(&path.to_string_lossy())
                .after("let Redis SAVE, and import its dump.rdb"));
        }
    }
    say!("Played {}.", counted(count, "command"))
}

/// Redis logs every expiry as a time of day.
fn postpone(mut command: CommandWords) -> CommandWords {
    let behind = |first: usize, word: &str| {
        (first + 1..=command.len()).find(|at| command[at - 1].eq_ignore_ascii_case(word.as_bytes()))
    };
    let at = match &command[0][..] {
        b"pexpireat" | b"hpexpireat" => Some(2),
        b"set" => behind(3, "pxat"),
        b"msetex" => {
            let pairs = number_at(&command, 1).unwrap_or(0) as usize;
            behind(pairs.min(command.len()) * 2 + 2, "pxat")
        }
        b"hsetex" => behind(2, "pxat").filter(|at| Some(*at) < behind(2, "fields")),
        b"restore" => behind(4, "absttl").filter(|_| command[2] != "0").map(|_| 2),
        _ => None,
    };
    if let Some(at) = at
        && let Some(at_ms) = number_at(&command, at)
    {
        command[at] = postponed(at_ms).to_string().into();
    }
    command
}

async fn copy(scratch: &Endpoint, node: &Endpoint) -> Result {
    let (mut destination, mut living) = (ImportDestination::connect(node, true).await?, 0);
    for source in DataLink::connect(scratch).await?.libraries().await? {
        destination.load(RdbRecord::Library(source)).await?;
    }
    let mut keys = KeyCopy::of(scratch, "copying", None, None).await?;
    while let Some((database, mut values)) = keys.next().await? {
        values.retain_mut(|(_, value)| {
            value.retime(|at_ms| at_ms.checked_sub(SHIFT_MS).unwrap_or(at_ms));
            !value.is_like(&RdbValue::default(), wall_ms())
        });
        living += values.len() as u64;
        destination.mend(database, values).await?;
    }
    // Each key was written once.
    destination.conclude(living, 0).await
}
