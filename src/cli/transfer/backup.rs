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
use super::{listed, origin, reason_to_wait};
use crate::cli::args::BackupArgs;
use crate::cli::failure::{ExitError, Result};
use crate::cli::progress::ProgressBar;
use crate::cli::remote::remark;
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
    let (mut writer, unheard, is_one_moment) =
        write_partitions(&mut nodes, &header, &mut target, &mut progress).await?;
    progress.clear();
    target.write(&writer.libraries(&libraries).map_err(unusable)?)?;
    target.write(&writer.users(&users).map_err(unusable)?)?;

    target.write_over_start(&writer.preamble())?;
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
    remark(if is_one_moment {
        "It is a point-in-time snapshot: no script, transaction or move is in it only in part."
    } else if nodes.is_sharded(header.partitions) {
        "It is not a point-in-time snapshot, because the cluster is sharded: each partition is \
         read at a different time, so data that moved between partitions meanwhile may be missing \
         or duplicated."
    } else {
        "It is not a point-in-time snapshot, because the node had not caught up with a primary, or \
         was fetching or removing data: it may have only part of a script, transaction or move."
    });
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

/// Writes the header and all partitions. Also returns the members that could not be reached, and
/// whether the partitions form a point-in-time snapshot.
async fn write_partitions(
    nodes: &mut Nodes,
    header: &Header,
    target: &mut Target,
    progress: &mut ProgressBar,
) -> Result<(BackupWriter, BTreeSet<String>, bool)> {
    let (count, mut furthest) = (header.partitions, 0);
    nodes.cover(0..count, progress).await?;
    'file: loop {
        let is_one_moment = nodes.keep_one_moment();
        let (mut writer, first) = BackupWriter::begin(header).map_err(unusable)?;
        target.cut(0)?;
        target.write(&first)?;
        let (mut unheard, mut partition) = (BTreeSet::new(), 0);
        while partition < count {
            match piece(nodes, partition, &mut writer, progress).await {
                Ok(None) => tokio::time::sleep(ASK_AGAIN).await,
                Ok(Some((frame, end))) => {
                    target.write(&frame)?;
                    partition += u16::from(end.is_some());
                    unheard.extend(end.unwrap_or_default());
                }
                // Another node would give a snapshot of another moment, so the whole file starts
                // over.
                Err(failure) if is_one_moment => {
                    nodes.go_on(failure, 0..count, progress).await?;
                    continue 'file;
                }
                Err(failure) => {
                    // The incomplete partition begins anew.
                    target.cut(writer.restart())?;
                    nodes.go_on(failure, partition..count, progress).await?;
                }
            }
            // Only a partition that was never completed before resets the time limit for failures.
            // Otherwise a partition that always fails would be retried for ever.
            if partition > furthest {
                furthest = partition;
                nodes.done();
            }
            progress.tell(
                "backing up",
                partition.into(),
                count.into(),
                &bytes(writer.length()),
            );
        }
        return Ok((writer, unheard, is_one_moment));
    }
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
        progress.wait(&reason_to_wait(&members));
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
        // Earlier releases, which are backed up before an upgrade, send no settings.
        settings: named.text("settings").unwrap_or_default(),
    })
}

fn unusable(damage: Damage) -> ExitError {
    broken!("the node sent an invalid backup: {damage}")
}
