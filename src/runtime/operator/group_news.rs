//! Notes of the groups of partitions, gathered so that equal ones share a line of the log.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_core::placement::PartitionId;
use netdb_node::GroupNote;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A note, and the partitions of which it was made.
type SharedNote = (GroupNote, BTreeSet<PartitionId>);

/// The notes of partitions' groups that are not logged yet, and when the first one came.
#[derive(Default)]
pub(crate) struct GroupNews(Mutex<Option<(Instant, Vec<SharedNote>)>>);

impl GroupNews {
    /// The notes of each partition keep their order, so the last line about it is true.
    pub(super) fn add(&self, partition: PartitionId, note: GroupNote) {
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
    pub(super) fn take(&self, age: Duration) -> Vec<SharedNote> {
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
