//! What the log tells of the data, and of the groups that decide.
//!
//! When a member of a sharded cluster goes, the groups of all its partitions change at once. Their
//! notes are gathered for a moment, and those that say the same share a line.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_config::log::{debug, info, warn};
use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_node::{FoundingReason, GroupNote, LossReason, Note};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::DataPlane;
use crate::system::limiter::log_limited;

/// How long notes are gathered. The elections after a kill end within this time.
pub(super) const GATHERED_FOR: Duration = Duration::from_millis(500);

/// Most partitions that a line names. The level `debug` has each of them.
const NAMED_MAX: usize = 8;

/// `51 partitions (3, 7, …)`.
fn counted(partitions: &BTreeSet<PartitionId>) -> String {
    let named = partitions.iter().take(NAMED_MAX);
    let named = Vec::from_iter(named.map(PartitionId::to_string)).join(", ");
    match partitions.len() {
        1 => format!("partition {named}"),
        count if count <= NAMED_MAX => format!("{count} partitions ({named})"),
        count => format!("{count} partitions ({named}, …)"),
    }
}

/// The line for a note of `these` partitions.
fn line(note: GroupNote, these: &str, name: impl Fn(NodeId) -> String) -> String {
    match note {
        GroupNote::Founded { reason, .. } => format!("founded a group for {these}: {reason}"),
        GroupNote::Joined { .. } => format!("joined the group of {these}"),
        GroupNote::Left { .. } => format!(
            "left the group of {these}: a later one replaces it, or this node is no owner any more"
        ),
        GroupNote::Divided => format!("a group of its own decides {these}"),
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
            "this node may have lost entries of the log of {these}; it votes again when it has been \
             admitted"
        ),
        GroupNote::CatchesUp => format!(
            "the primary no longer has the decisions that this node lacks of {these}; fetching \
             their effects"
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
    /// Logs a change of the group of all partitions. Only what repeats without any change is limited,
    /// so the last line about the primary or a voter is always true.
    fn tell_of_group(&self, note: GroupNote) {
        let name = |id| self.members.sources().name(id);
        match note {
            GroupNote::Founded {
                epoch,
                reason: reason @ FoundingReason::First,
            } => {
                info!(epoch, "founded the group that decides: {reason}");
            }
            GroupNote::Founded { epoch, reason } => {
                warn!(epoch, "founded a new group that decides: {reason}");
            }
            GroupNote::Joined { epoch } => info!(epoch, "joined the group that decides"),
            GroupNote::Left { epoch } => info!(
                epoch,
                "left the group that decides: a later one replaces it, or the cluster can have none"
            ),
            GroupNote::Divided => {
                info!("the cluster is sharded: each partition gets a group that decides");
            }
            GroupNote::Primary { node, term } => {
                info!(primary = %name(node), term, "decisions have a primary");
            }
            // That is how every planned handover begins.
            GroupNote::PrimaryLost {
                node,
                reason: reason @ LossReason::SteppedDown,
            } => {
                info!(primary = %name(node), "decisions have lost their primary: {reason}");
            }
            GroupNote::PrimaryLost { node, reason } => {
                warn!(primary = %name(node), "decisions have lost their primary: {reason}");
            }
            GroupNote::NoMajority => log_limited!(self.limiter, "no majority" => warn,
                "no primary, so decisions are refused; plain reads and writes work. Start or \
                 reconnect a majority of the voters, or if they are gone for good: netdb decisions \
                 --recover"
            ),
            GroupNote::HandsOver { to, reason } => log_limited!(self.limiter, "hands over" => info,
                to = %name(to), "handing over the decisions: {reason}"
            ),
            GroupNote::Voter { node, change } => info!(member = %name(node), "voter {change}"),
            GroupNote::Forgot => warn!(
                "this node may have lost entries of the log of decisions; it votes again when it \
                 has been admitted"
            ),
            GroupNote::CatchesUp => log_limited!(self.limiter, "catches up" => info,
                "the primary no longer has the decisions that this node lacks; fetching their effects"
            ),
        }
    }

    /// Logs the changes of partitions' groups, if the first of them has this age.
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
                debug!(%peer, %partition, "fetched a partition as a whole");
            }
            Note::FullSyncDeferred { peer, partition } => {
                counters.full_syncs_deferred.one();
                debug!(%peer, %partition, "a peer's full sync waits for others");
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
                    "equal clocks, different data: a bug or corruption"
                );
            }
            Note::Rebuilt { peer, partition } => {
                log_limited!(self.limiter, "rebuilt" => info, %peer, %partition, "a partition is whole here");
            }
            Note::OwnWritesLost {
                peer,
                partitions,
                writes,
            } => warn!(
                %peer, partitions, writes,
                "this node's disk has lost writes that it had made; fetching them again"
            ),
            Note::Storage { partition, error } => self.tell_of_storage(partition, &error),
            Note::Dropped { partition } => {
                counters.copies_dropped.one();
                log_limited!(self.limiter, "dropped" => info, %partition, "gave up a copy that its owners have");
            }
            Note::LeftOver { partition } => {
                log_limited!(self.limiter, "left over" => warn, %partition,
                    "no member has a whole copy of a partition: going on with what is left"
                )
            }
            Note::Isolated(true) => warn!(
                "this node hears no majority of the owners: it serves from its own copy, which may \
                 lack acknowledged writes, and its writes merge later"
            ),
            Note::Isolated(false) => info!("this node hears a majority of the owners again"),
            Note::Group(note) => self.tell_of_group(note),
            Note::GroupOf(partition, note) => {
                debug!(%partition, ?note, "the group of a partition has changed");
                self.group_news.add(partition, note);
            }
            Note::Phase(phase) => info!(%phase, "place in the cluster"),
            Note::Evicted { member } => {
                warn!(%member, "was away for too long: removed from the cluster for good");
            }
            Note::Merged => info!("joined an older cluster; local data is synchronised first"),
            Note::RosterUnkept { error } => {
                counters.storage_errors.one();
                log_limited!(self.limiter, "roster" => error, error, "the roster could not be kept on the disk");
            }
            Note::RosterRefused { peer, reason } => {
                counters.data_refused.one();
                log_limited!(self.limiter, "roster refused" => warn, %peer, %reason,
                    "dropped a fact about the cluster's members"
                );
            }
        }
    }
}

/// A note, and the partitions of which it was made.
type SharedNote = (GroupNote, BTreeSet<PartitionId>);

/// The notes of partitions' groups that are not logged yet, and when the first one came.
#[derive(Default)]
pub(super) struct GroupNews(Mutex<Option<(Instant, Vec<SharedNote>)>>);

impl GroupNews {
    /// The notes of each partition keep their order, so the last line about it is true.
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

    /// All notes, if the first one has this age.
    fn take(&self, age: Duration) -> Vec<SharedNote> {
        let due = self.0.lock().take_if(|(since, _)| since.elapsed() >= age);
        due.map(|(_, lines)| lines).unwrap_or_default()
    }
}

/// Each group counts its own terms and epochs.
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
