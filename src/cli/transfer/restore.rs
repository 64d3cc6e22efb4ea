//! `netdb restore`: merges a backup into an empty or running cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use netdb_config::{Endpoint, KeyPlacement};
use netdb_node::backup::{BackupPart, Header};
use netdb_repl::{bytes, counted};

use super::databases::offer_order;
use super::libraries::load_libraries;
use super::nodes::Nodes;
use super::regrouped::RegroupedBackup;
use super::settings::restore_settings;
use super::source::BackupFile;
use super::steps::{Named, Steps};
use super::verify::{BackupOutline, check};
use super::{listed, origin};
use crate::cli::args::RestoreArgs;
use crate::cli::failure::{ExitContext, Result};
use crate::cli::progress::ProgressBar;
use crate::cli::remote::{runtime, say};
use crate::cli::users;

/// How long to wait until the other replicas have the data. They fetch it even without the wait.
const SPREAD_WAIT: Duration = Duration::from_secs(30);

/// How long to wait until the data is on the nodes' disks.
const DISK_WAIT: Duration = Duration::from_secs(60);

/// Pause between two status requests to the nodes.
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// Merges a backup into the cluster of `node`.
///
/// # Errors
/// Partitions that were merged before the error stay merged. The restore can safely be repeated.
pub fn restore(node: &Endpoint, args: &RestoreArgs) -> Result<u8> {
    let mut backup = CheckedBackup::open(args)?;
    runtime()?.block_on(async {
        let (mut nodes, lines) = backup.merge_into(node).await?;
        lines.iter().try_for_each(|line| say(line))?;
        say(&settle(&mut nodes).await?)?;
        backup.restore_rest(node, args).await
    })?;
    Ok(0)
}

/// A backup that was read to its end, and is whole.
pub struct CheckedBackup {
    source: BackupFile,
    outline: BackupOutline,
}

impl CheckedBackup {
    pub fn open(args: &RestoreArgs) -> Result<Self> {
        let mut source = BackupFile::open(&args.file)?;
        let outline = check(&mut source)?;
        if args.users && outline.users.is_empty() {
            return Err(usage!(
                "the backup has no users; they are in one of netdb backup --users"
            ));
        }
        source.rewind()?;
        Ok(Self { source, outline })
    }

    /// Sends the keys of the backup. Returns the nodes that received them, and the lines that
    /// report the outcome.
    pub async fn merge_into(&mut self, node: &Endpoint) -> Result<(Nodes, Vec<String>)> {
        let (source, header, mut progress) =
            (&mut self.source, &self.outline.header, ProgressBar::new());
        let words = vec![header.partitions.to_string(), header.hash_seed.to_string()];
        let nothing = &left_behind(0, header.partitions);
        // The backup is regrouped before the restore begins, because a node forgets a restore whose
        // client is silent for long.
        let placement = placement_at(node).await.after(nothing)?;
        let mut regrouped = (placement != header.key_placement)
            .then(|| RegroupedBackup::of(source, header, placement, &mut progress))
            .transpose()
            .after(nothing)?;
        let (mut nodes, _) = Nodes::begin(node, "RESTORE", words).await.after(nothing)?;
        nodes
            .cover(0..header.partitions, &mut progress)
            .await
            .after(nothing)?;
        offer_order(node, header.databases).await.after(nothing)?;
        let (mut counts, mut ended, mut done) = (Counts::default(), 0, 0);
        while let Some(part) = match &mut regrouped {
            Some(regrouped) => regrouped.next()?,
            None => source.next()?,
        } {
            // The other parts were read when the file was checked.
            let (BackupPart::Rows { partition, payload } | BackupPart::End { partition, payload }) =
                &part
            else {
                continue;
            };
            let is_end = matches!(part, BackupPart::End { .. });
            let sent = if is_end {
                end(&mut nodes, *partition, payload, &mut counts).await
            } else {
                nodes
                    .call(*partition, "ROWS", Some(payload))
                    .await
                    .map(drop)
            };
            sent.after(&left_behind(ended, header.partitions))?;
            ended += u64::from(is_end);
            done = source.length().min(done + payload.len() as u64);
            progress.tell("restoring", done, source.length(), &bytes(done));
        }
        progress.clear();
        let mut lines = lines(counts, header);
        let (from, to) = (header.key_placement.word(), placement.word());
        lines.extend(
            regrouped
                .map(|_| format!("Its keys were placed by {from}, and are placed by {to} here.")),
        );
        Ok((nodes, lines))
    }

    /// Restores the backup's functions and settings, unless `--match` or `--database` selects keys,
    /// and with `--users` its users.
    pub async fn restore_rest(&self, node: &Endpoint, args: &RestoreArgs) -> Result {
        let late = "all keys are restored";
        if args.pattern.is_none() && args.database.is_none() {
            // The functions come before the settings: a cluster that is at its `maxmemory` refuses
            // to load functions.
            let loaded = load_libraries(node, &self.outline.libraries).await;
            let set = restore_settings(node, &self.outline.header.settings).await;
            loaded.and(set).after(late)?;
        }
        if args.users {
            let mut steps = Steps::connect(node).await?;
            users::give(steps.client(), &self.outline.users, args.keep_passwords)
                .await
                .after(late)?;
        } else if !self.outline.users.is_empty() {
            say!("The backup has users too; --users restores them.")?;
        }
        Ok(())
    }

    pub fn outline(&self) -> &BackupOutline {
        &self.outline
    }
}

async fn placement_at(node: &Endpoint) -> Result<KeyPlacement> {
    Steps::connect(node)
        .await?
        .named(&["STATUS"])
        .await?
        .key_placement()
}

/// What a node reports of the values of a partition.
const OUTCOMES: [&str; 6] = [
    "taken",
    "present",
    "superseded",
    "replaced",
    "renamed",
    "ahead",
];

/// The sums of [`OUTCOMES`] over all partitions.
type Counts = [u64; OUTCOMES.len()];

fn lines(counts: Counts, header: &Header) -> Vec<String> {
    let [taken, present, superseded, replaced, renamed, ahead] = counts;
    let mut lines = vec![format!(
        "Restored a backup of {}: {} taken in, {present} there already, {superseded} deleted or \
         overwritten since.",
        origin(header),
        counted(taken, "value"),
    )];
    for (count, noun, what) in [
        (
            replaced,
            "older value",
            "of the cluster replaced: the backup has newer ones, or knows of their deletion",
        ),
        (
            renamed,
            "value",
            "stored as new writes, because the cluster no longer accepts writes with their ids",
        ),
        (
            ahead,
            "value",
            "with a time ahead of this node's clock: until then, they win over concurrent writes",
        ),
    ] {
        if count > 0 {
            lines.push(format!("{} {what}.", counted(count, noun)));
        }
    }
    if superseded > 0 {
        let what = if taken == 0 {
            "Nothing was brought back"
        } else {
            "Not all was brought back"
        };
        lines.push(format!(
            "{what}: later deletes and writes stay. To undo them, restore with --overwrite."
        ));
    }
    lines
}

/// Sends the end of a partition, and adds its outcomes to `counts`.
async fn end(nodes: &mut Nodes, partition: u16, payload: &[u8], counts: &mut Counts) -> Result {
    let named = Named::of(&nodes.call(partition, "END", Some(payload)).await?)?;
    for (sum, name) in counts.iter_mut().zip(OUTCOMES) {
        *sum = sum.saturating_add(named.number(name)?);
    }
    nodes.done();
    Ok(())
}

/// What remains in the cluster after a failed restore.
fn left_behind(ended: u64, partitions: u16) -> String {
    match ended {
        0 => "nothing was restored".to_owned(),
        _ => format!(
            "{ended} of {partitions} partitions are restored and stay; it is safe to restore again \
             to complete it"
        ),
    }
}

/// Waits until the nodes have the data on their disks and all replicas have it, within the limits.
/// Returns a summary.
async fn settle(nodes: &mut Nodes) -> Result<String> {
    let (begun, mut progress) = (Instant::now(), ProgressBar::new());
    loop {
        let [mut not_on_disk, mut behind, mut away] = [const { BTreeSet::new() }; 3];
        for (name, status) in nodes.call_all(&["RESTORE", "STATUS"]).await? {
            if !status.is("on_disk") {
                not_on_disk.insert(name);
            }
            behind.extend(status.list("behind"));
            away.extend(status.list("away"));
        }
        let waited = begun.elapsed();
        let disk_waits = !not_on_disk.is_empty() && waited < DISK_WAIT;
        let spread_waits = !behind.is_empty() && waited < SPREAD_WAIT;
        if !disk_waits && !spread_waits {
            return Ok(spread(&kept(nodes, &not_on_disk).await?, &behind, &away));
        }
        progress.wait(&if behind.is_empty() {
            "waiting for the disk".to_owned()
        } else {
            format!("waiting for {}", listed(&behind))
        });
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

/// Where the nodes that received the data keep it.
async fn kept(nodes: &mut Nodes, not_on_disk: &BTreeSet<String>) -> Result<String> {
    let mut kept: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (name, status) in nodes.call_all(&["STATUS"]).await? {
        let place = match status.text("data")?.as_str() {
            "memory" => "in the memory",
            _ if not_on_disk.contains(&name) => "not yet on the disk",
            _ => "on the disk",
        };
        kept.entry(place).or_default().push(name);
    }
    let kept = kept
        .iter()
        .map(|(place, names)| format!("{place} of {}", listed(names)));
    Ok(format!("It is {}", listed(&Vec::from_iter(kept))))
}

fn spread(kept: &str, behind: &BTreeSet<String>, away: &BTreeSet<String>) -> String {
    let mut words = if !behind.is_empty() {
        format!(
            "{kept}. In the background it is still going to {}.",
            listed(behind)
        )
    } else if away.is_empty() {
        format!("{kept}, and every replica has it.")
    } else {
        format!("{kept}.")
    };
    if !away.is_empty() {
        words += &format!(
            " Out of reach, and served when that ends: {}.",
            listed(away)
        );
    }
    words
}
