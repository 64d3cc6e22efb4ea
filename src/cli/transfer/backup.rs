//! `netdb backup`: writes a cluster's data to a file while the cluster is running.

use std::collections::BTreeSet;
use std::time::Instant;

use netdb_config::Endpoint;
use netdb_node::backup::{BackupWriter, Damage, Header};
use netdb_repl::{bytes, counted};
use netdb_resp::Value;

use super::libraries::libraries_of;
use super::nodes::{ASK_AGAIN, Nodes};
use super::steps::{Named, Steps, awaited, misunderstood, texts};
use super::target::Target;
use super::{listed, origin};
use crate::cli::args::BackupArgs;
use crate::cli::failure::{ExitError, Result};
use crate::cli::progress::ProgressBar;
use crate::cli::users;

/// Backs up the cluster of `node`.
///
/// # Errors
/// On an error, the file is unchanged.
pub fn backup(node: &Endpoint, args: &BackupArgs) -> Result<u8> {
    Target::fill(&args.file, args.force, |target| {
        take(node, target, args.users)
    })
}

/// Writes the backup, and says what it holds.
async fn take(node: &Endpoint, mut target: Target, has_users: bool) -> Result {
    let path = target.path().display().to_string();
    let begun = Instant::now();
    let mut progress = ProgressBar::new();
    let (mut nodes, reply) = Nodes::begin(node, "BACKUP", Vec::new()).await?;
    let header = header(Named::of(&reply)?)?;
    let libraries = libraries_of(node).await?;
    let users = if has_users {
        users::read(Steps::connect(node).await?.client()).await?
    } else {
        Vec::new()
    };
    nodes.cover(0..header.partitions, &mut progress).await?;
    let (mut writer, first) = BackupWriter::begin(&header).map_err(unusable)?;
    target.write(&first)?;
    let mut unheard = BTreeSet::<String>::new();
    let mut partition = 0;
    while partition < header.partitions {
        match piece(&mut nodes, partition, &mut writer, &mut progress).await {
            Ok(None) => tokio::time::sleep(ASK_AGAIN).await,
            Ok(Some((frame, end))) => {
                target.write(&frame)?;
                if let Some(members) = end {
                    unheard.extend(members);
                    nodes.done();
                    partition += 1;
                }
            }
            Err(failure) => {
                // The incomplete partition begins anew.
                target.cut(writer.restart())?;
                let rest = partition..header.partitions;
                nodes.go_on(failure, rest, &mut progress).await?;
            }
        }
        progress.tell(
            "backing up",
            partition.into(),
            header.partitions.into(),
            &bytes(writer.length()),
        );
    }
    progress.clear();
    target.write(&writer.libraries(&libraries).map_err(unusable)?)?;
    target.write(&writer.users(&users).map_err(unusable)?)?;

    let length = writer.length();
    let (last, totals) = writer.finish().map_err(unusable)?;
    target.write(&last)?;
    target.keep()?;
    say!(
        "Backed up {}: {} to {path}, {} in {:.1} s.",
        origin(&header),
        counted(totals.versions, "value"),
        bytes(length + last.len() as u64),
        begun.elapsed().as_secs_f64()
    )?;
    let all = "It holds every write that was acknowledged before it began";
    // The newest writes of members that could not be reached may be missing.
    if unheard.is_empty() {
        return say!("{all}.");
    }
    say!(
        "{all}, except what only {} may have: {} could not be reached.",
        listed(&unheard),
        if unheard.len() == 1 { "it" } else { "they" }
    )
}

/// A frame. The last one of a partition comes with the members that could not be reached.
type Piece = (Vec<u8>, Option<Vec<String>>);

/// Requests the next piece of a partition and encodes it; none if the node has none ready yet.
async fn piece(
    nodes: &mut Nodes,
    partition: u16,
    writer: &mut BackupWriter,
    progress: &mut ProgressBar,
) -> Result<Option<Piece>> {
    let reply = nodes.call(partition, "NEXT", None).await?;
    if let Some(members) = awaited(&reply) {
        progress.wait(&format!("fetching what {} had", listed(&members)));
        return Ok(None);
    }
    let wrong = || misunderstood("a piece of a backup");
    let Value::Array(items) = reply else {
        return Err(wrong());
    };
    let (frame, end) = match &items[..] {
        [_, of, ..] if *of != Value::text(partition) => return Err(wrong()),
        [kind, _, Value::Bulk(payload), unheard @ ..] => match kind.as_bytes() {
            Some(b"rows") => (writer.rows(partition, payload), None),
            Some(b"end") => (writer.end(partition, payload), Some(texts(unheard))),
            _ => return Err(wrong()),
        },
        _ => return Err(wrong()),
    };
    Ok(Some((frame.map_err(unusable)?, end)))
}

fn header(named: Named) -> Result<Header> {
    let partitions = u16::try_from(named.number("partitions")?).unwrap_or_default();
    Ok(Header {
        cluster: named.text("cluster")?,
        node: named.text("node")?,
        program: named.text("version")?,
        partitions,
        hash_seed: named.number("hash_seed")?,
        key_placement: named.key_placement()?,
        taken_ms: named.number("taken_ms")?,
        keys: named.number("keys")?,
        databases: named.databases()?,
    })
}

fn unusable(damage: Damage) -> ExitError {
    broken!("the node sent what cannot be a backup: {damage}")
}
