//! Logs the notes of the data plane and of the Raft groups.
//!
//! When a member of a sharded cluster fails or stops, the groups of all its partitions change at
//! once. Their notes are gathered for a moment, and equal notes share one line.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_config::log::{debug, info, warn};
use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_node::{FoundingReason, GroupNote, LossReason, Note};
use netdb_store::NoRoom;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::DataPlane;
use crate::system::limiter::log_limited;

/// How long notes are gathered. The elections after a member was killed end within this time.
pub(super) const GATHERED_FOR: Duration = Duration::from_millis(500);

/// Most partitions that one line names. At the level `debug`, each partition gets a line.
const NAMED_MAX: usize = 8;

/// The partitions as text, such as `51 partitions (3, 7, …)`.
fn counted(partitions: &BTreeSet<PartitionId>) -> String {
    let named = partitions.iter().take(NAMED_MAX);
    let named = Vec::from_iter(named.map(PartitionId::to_string)).join(", ");
    match partitions.len() {
        1 => format!("partition {named}"),
        count if count <= NAMED_MAX => format!("{count} partitions ({named})"),
        count => format!("{count} partitions ({named}, …)"),
    }
}

/// The log line for a note. `these` names its partitions.
fn line(note: GroupNote, these: &str, name: impl Fn(NodeId) -> String) -> String {
    match note {
        GroupNote::Founded { reason, .. } => format!("created a Raft group for {these}: {reason}"),
        GroupNote::Joined { .. } => format!("joined the Raft group of {these}"),
        GroupNote::Left { .. } => format!(
            "left the Raft group of {these}: a newer group replaces it, or this node is no longer \
             an owner"
        ),
        GroupNote::Divided => format!("a separate Raft group now makes the decisions for {these}"),
        GroupNote::Primary { node, .. } => format!("{} is the primary of {these}", name(node)),
        GroupNote::PrimaryLost { node, reason } => {
            format!(
                "{} is no longer the primary of {these}: {reason}",
                name(node)
            )
        }
        GroupNote::NoMajority => format!(
            "no primary of {these}, so decisions there are refused; plain reads and writes work. \
             Start or reconnect a majority of the voters, or if they are gone for good: netdb \
             decisions --recover"
        ),
        GroupNote::HandsOver { to, reason } => {
            format!("handing over {these} to {}: {reason}", name(to))
        }
        GroupNote::Voter { node, change } => format!("voter {} of {these} {change}", name(node)),
        GroupNote::Forgot => format!(
            "this node may have lost Raft log entries of {these}; it votes again after it has \
             caught up"
        ),
        GroupNote::CatchesUp => format!(
            "this node is too far behind the Raft log of {these}; fetching the changed data \
             instead"
        ),
    }
}

/// Whether a note tells of a fault, and not of a planned change.
fn is_fault(note: GroupNote) -> bool {
    match note {
        GroupNote::Founded { reason, .. } => matches!(
            reason,
            FoundingReason::Side | FoundingReason::Forgotten | FoundingReason::Operator
        ),
        GroupNote::PrimaryLost { reason, .. } => reason != LossReason::SteppedDown,
        GroupNote::NoMajority | GroupNote::Forgot => true,
        _ => false,
    }
}

/// A sync that fetched this many keys is always logged.
const SYNC_WORTH_TELLING: u64 = 1_000;

impl DataPlane {
    /// Logs a change of the Raft group that decides for all partitions. Only notes that repeat
    /// without any change are rate-limited, so the last line about the primary or a voter is always
    /// true.
    fn tell_of_group(&self, note: GroupNote) {
        let name = |id| self.members.sources().name(id);
        match note {
            GroupNote::Founded {
                epoch,
                reason: reason @ FoundingReason::First,
            } => {
                info!(
                    epoch,
                    "created the Raft group that elects the primary: {reason}"
                );
            }
            GroupNote::Founded { epoch, reason } => {
                warn!(
                    epoch,
                    "created a new Raft group to elect a primary: {reason}"
                );
            }
            GroupNote::Joined { epoch } => {
                info!(epoch, "joined the Raft group that elects the primary");
            }
            GroupNote::Left { epoch } => info!(
                epoch,
                "left the Raft group: it was replaced, or is no longer needed"
            ),
            GroupNote::Divided => {
                info!("the cluster is sharded: each partition now elects its own primary");
            }
            GroupNote::Primary { node, term } => {
                info!(primary = %name(node), term, "primary elected");
            }
            // Every planned handover begins with this note, so it is no warning.
            GroupNote::PrimaryLost {
                node,
                reason: reason @ LossReason::SteppedDown,
            } => {
                info!(primary = %name(node), "primary lost: {reason}");
            }
            GroupNote::PrimaryLost { node, reason } => {
                warn!(primary = %name(node), "primary lost: {reason}");
            }
            GroupNote::NoMajority => log_limited!(self.limiter, "no majority" => warn,
                "no primary, so decisions are refused; plain reads and writes work. Start or \
                 reconnect a majority of the voters, or if they are gone for good: netdb decisions \
                 --recover"
            ),
            GroupNote::HandsOver { to, reason } => log_limited!(self.limiter, "hands over" => info,
                to = %name(to), "handing over the primary role: {reason}"
            ),
            GroupNote::Voter { node, change } => info!(member = %name(node), "voter {change}"),
            GroupNote::Forgot => warn!(
                "this node may have lost Raft log entries; it votes again after it has caught up"
            ),
            GroupNote::CatchesUp => log_limited!(self.limiter, "catches up" => info,
                "this node is too far behind the Raft log; fetching the changed data instead"
            ),
        }
    }

    /// Logs the gathered notes of the partitions' groups, once the oldest note has this `age`.
    pub(super) fn sum_up_groups(&self, age: Duration) {
        for (note, partitions) in self.group_news.take(age) {
            let seen = self.members.sources();
            let line = line(note, &counted(&partitions), |id| seen.name(id));
            match note {
                GroupNote::NoMajority => {
                    log_limited!(self.limiter, "no majority" => warn, "{line}")
                }
                GroupNote::CatchesUp => log_limited!(self.limiter, "catches up" => info, "{line}"),
                _ if is_fault(note) => warn!("{line}"),
                _ => info!("{line}"),
            }
        }
    }

    /// Under load, each round of sync fetches a few writes whose pushes are on their way anyway.
    /// Such small syncs are logged at a bounded rate.
    fn tell_of_sync(&self, peer: NodeId, keys: u64, partitions: u64) {
        if keys >= SYNC_WORTH_TELLING || keys > 0 && self.limiter.admit("synced").is_some() {
            info!(%peer, keys, partitions, "synced");
        } else {
            debug!(%peer, keys, partitions, "synced");
        }
    }

    fn tell_of_storage(&self, partition: PartitionId, error: &str) {
        self.counters.storage_errors.one();
        // `DiskHealth` has logged the failure, once and with the path.
        if !self.store.health().has_failed() {
            log_limited!(self.limiter, "storage" => error, %partition, error, "the storage engine failed");
        }
    }

    /// Counts and logs what an operator may want to know.
    pub(super) fn note(&self, note: Note) {
        let counters = &self.counters;
        match note {
            Note::Synced { peer, tally } => {
                counters.syncs_finished.one();
                counters.sync_keys_fetched.add(tally.keys as usize);
                self.tell_of_sync(peer, tally.keys, tally.partitions);
            }
            Note::FullSynced { peer, partition } => {
                counters.full_syncs.one();
                debug!(%peer, %partition, "finished a full sync of a partition");
            }
            Note::FullSyncDeferred { peer, partition } => {
                counters.full_syncs_deferred.one();
                debug!(%peer, %partition, "a peer's full sync waits until other full syncs have finished");
            }
            Note::Refused {
                peer,
                partition,
                refusal,
            } => {
                counters.data_refused.one();
                log_limited!(self.limiter, "data refused" => warn, %peer, %partition, reason = %refusal,
                    "dropped data from a peer"
                );
            }
            Note::Diverged { peer, partition } => {
                counters.data_diverged.one();
                log_limited!(self.limiter, "diverged" => error, %peer, %partition,
                    "replicas with the same writes hold different data: a bug or corruption"
                );
            }
            Note::Rebuilt { peer, partition } => {
                log_limited!(self.limiter, "rebuilt" => info, %peer, %partition, "finished fetching a partition");
            }
            Note::OwnWritesLost {
                peer,
                partitions,
                writes,
            } => warn!(
                %peer, partitions, writes,
                "this node's disk has lost writes that this node had accepted; fetching them again"
            ),
            Note::AboveLimit { room, evicts } => tell_above_limit(room, evicts),
            Note::Storage { partition, error } => self.tell_of_storage(partition, &error),
            Note::Dropped { partition } => {
                counters.copies_dropped.one();
                log_limited!(self.limiter, "dropped" => info, %partition, "deleted the copy of a partition that has moved to other members");
            }
            Note::LeftOver { partition } => {
                log_limited!(self.limiter, "left over" => warn, %partition,
                    "no member has a complete copy of a partition; continuing with what is left"
                )
            }
            Note::Isolated(is_isolated) => tell_of_isolation(is_isolated),
            Note::Group(note) => self.tell_of_group(note),
            Note::GroupOf(partition, note) => {
                debug!(%partition, ?note, "the Raft group of a partition has changed");
                self.group_news.add(partition, note);
            }
            Note::Phase(phase) => info!(%phase, "membership phase changed"),
            Note::Evicted { member } => {
                warn!(%member, "removed a member for good: it was unreachable for longer than --evict-after");
            }
            Note::Merged => info!("joined an older cluster; local data is synchronised first"),
            Note::RosterUnkept { error } => {
                counters.storage_errors.one();
                log_limited!(self.limiter, "roster" => error, error, "cannot write the list of members to disk");
            }
            Note::RosterRefused { peer, reason } => {
                counters.data_refused.one();
                log_limited!(self.limiter, "roster refused" => warn, %peer, %reason,
                    "dropped an invalid update to the list of members"
                );
            }
        }
    }

    pub(super) fn tell_of_gap(&self, peer: NodeId) {
        log_limited!(self.limiter, "messages missed" => warn, %peer,
            "a peer could not keep its published messages until its link was back; disconnecting the subscribers that may have missed some"
        );
    }
}

/// A note, and the partitions whose groups have reported it.
type SharedNote = (GroupNote, BTreeSet<PartitionId>);

/// The notes of partitions' groups that are not logged yet, and when the first one came.
#[derive(Default)]
pub(super) struct GroupNews(Mutex<Option<(Instant, Vec<SharedNote>)>>);

impl GroupNews {
    /// Adds a note. The notes of one partition keep their order, so the last line about that
    /// partition is true.
    fn add(&self, partition: PartitionId, note: GroupNote) {
        let note = without_numbers(note);
        let mut news = self.0.lock();
        let (_, lines) = news.get_or_insert_with(|| (Instant::now(), Vec::new()));
        let last = lines.iter().rposition(|(_, of)| of.contains(&partition));
        let mut later = lines.iter_mut().skip(last.unwrap_or(0));
        match later.find(|(other, _)| *other == note) {
            Some((_, partitions)) => {
                partitions.insert(partition);
            }
            None => lines.push((note, BTreeSet::from([partition]))),
        }
    }

    /// Removes and returns all notes, once the oldest has this `age`.
    fn take(&self, age: Duration) -> Vec<SharedNote> {
        let due = self.0.lock().take_if(|(since, _)| since.elapsed() >= age);
        due.map(|(_, lines)| lines).unwrap_or_default()
    }
}

/// The note without its term or epoch. Each group counts its own, so equal events would otherwise
/// not share a line.
fn without_numbers(mut note: GroupNote) -> GroupNote {
    if let GroupNote::Founded { epoch: number, .. }
    | GroupNote::Joined { epoch: number }
    | GroupNote::Left { epoch: number }
    | GroupNote::Primary { term: number, .. } = &mut note
    {
        *number = 0;
    }
    note
}

fn tell_of_isolation(is_isolated: bool) {
    if is_isolated {
        warn!(
            "this node cannot reach a majority of the replicas: its reads may miss acknowledged \
             writes, and its writes are merged when it reconnects"
        );
    } else {
        info!("this node reaches a majority of the replicas again");
    }
}

fn tell_above_limit(NoRoom { bytes, bytes_max }: NoRoom, evicts: bool) {
    let consequence = if evicts {
        "keys are going to be evicted"
    } else {
        "commands that add data get OOM"
    };
    warn!(
        bytes,
        limit = bytes_max,
        "the data is above its limit, so {consequence}; maxmemory, database-limits and, without a \
         disk, --memory-budget set the limits"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_notes_share_a_line_and_those_of_one_partition_keep_their_order() {
        let news = GroupNews::default();
        let (node, reason) = (NodeId(1), LossReason::Unreachable);
        let lost = GroupNote::PrimaryLost { node, reason };
        let elected = |node, term| GroupNote::Primary { node, term };
        for partition in 0..20_u16 {
            let note = elected(NodeId(2 + u64::from(partition / 18)), partition.into());
            news.add(PartitionId(partition), lost);
            news.add(PartitionId(partition), note);
        }
        news.add(PartitionId(19), elected(NodeId(2), 30));
        assert!(news.take(Duration::MAX).is_empty(), "too early");
        let name = |id: NodeId| format!("n{}", id.0);
        let lines = news.take(Duration::ZERO).into_iter();
        assert_eq!(
            Vec::from_iter(lines.map(|(note, of)| line(note, &counted(&of), name))),
            [
                "n1 is no longer the primary of 20 partitions (0, 1, 2, 3, 4, 5, 6, 7, …): the link \
                 to it is down",
                "n2 is the primary of 18 partitions (0, 1, 2, 3, 4, 5, 6, 7, …)",
                "n3 is the primary of 2 partitions (18, 19)",
                "n2 is the primary of partition 19",
            ]
        );
        assert!(news.take(Duration::ZERO).is_empty());
    }
}
