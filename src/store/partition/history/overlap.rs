//! Detects writes that are concurrent with other writes of their row or key.

use std::borrow::Cow;
use std::collections::BTreeMap;

use netdb_core::object::key_of;

use super::History;
use crate::exchange::Push;

/// The most concurrent writes whose keys are collected. That takes some tens of microseconds, about as long
/// as it takes to examine the keys of a batch of pushes instead.
const UNSEEN_MAX: usize = 1_024;

impl<'a> History<'a> {
    /// Whether a row has a version that is concurrent with another version, or with a recent deletion.
    pub fn has_contested_version(&self, row: &[u8]) -> bool {
        match self.rows.versions(row).map_or(0, |versions| versions.len()) {
            0 => false,
            1 => self.log.frontier(row).count() > 1,
            _ => true,
        }
    }

    /// For each key, the number of writes that the writer of `push` has not seen. None if any key may have
    /// such writes.
    pub fn keys_unseen_by(&self, push: &Push) -> Option<BTreeMap<Cow<'a, [u8]>, usize>> {
        if self.log.has_dropped_unseen_by(push) {
            return None;
        }
        let unseen = |actor| self.log.range(actor, push.context.get(actor) + 1, u64::MAX);
        let mut writes = self.log.actors().flat_map(unseen);
        let rows = writes.by_ref().take(UNSEEN_MAX).filter_map(|(_, row)| row);
        let mut keys = BTreeMap::new();
        rows.for_each(|row| *keys.entry(key_of(row)).or_default() += 1);
        writes.next().is_none().then_some(keys)
    }
}
