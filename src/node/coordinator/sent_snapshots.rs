//! The snapshots of clocks that a lease holder was sent, so that the next one carries only the changes.
//!
//! On a congested link several snapshots are under way, and a request names one that is no longer the
//! last. Whole snapshots in answer to such requests would keep that link congested.

use std::collections::{BTreeMap, VecDeque};

use netdb_core::placement::PartitionId;

/// Most snapshots that are remembered for one holder: the answers to more than ten seconds of requests.
const KEPT_MAX: usize = 128;

/// For each copy in a snapshot, its hash and the revision of its repeated writes.
pub(super) type CopyVersions = BTreeMap<PartitionId, (u64, u64)>;

/// The last snapshot that one holder has named, and all later ones, each with its id.
#[derive(Default)]
pub(super) struct SentSnapshots(VecDeque<(u64, CopyVersions)>);

impl SentSnapshots {
    /// Returns the versions of the snapshot that the holder has `named`, and forgets earlier snapshots.
    pub(super) fn acknowledge(&mut self, named: Option<u64>) -> Option<CopyVersions> {
        let at = self.0.iter().position(|(id, _)| Some(*id) == named)?;
        self.0.drain(..at);
        self.0.front().map(|(_, versions)| versions.clone())
    }

    pub(super) fn add(&mut self, id: u64, versions: CopyVersions) {
        if self.0.len() >= KEPT_MAX {
            self.0.pop_front();
        }
        self.0.push_back((id, versions));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_known_until_the_holder_names_a_later_one() {
        let versions = |id| CopyVersions::from([(PartitionId(0), (id, id))]);
        let mut sent = SentSnapshots::default();
        (0..=KEPT_MAX as u64).for_each(|id| sent.add(id, versions(id)));
        assert_eq!(sent.acknowledge(None), None);
        for (id, is_known) in [(0, false), (1, true), (1, true), (3, true), (2, false)] {
            assert_eq!(
                sent.acknowledge(Some(id)),
                is_known.then(|| versions(id)),
                "{id}"
            );
        }
    }
}
