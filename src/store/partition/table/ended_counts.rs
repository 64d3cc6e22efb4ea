//! The counts of expired fields that a table keeps in memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::object::Name;

use crate::derived::{IndexChange, Totals};

/// What is known about the index of fields that expire without reading it.
pub(super) struct FieldEnds {
    /// Whether any field may expire; none until that was looked up.
    pub(super) is_used: Cell<Option<bool>>,
    pub(super) counted: RefCell<BTreeMap<Bytes, EndedFields>>,
}

/// The entries of one hash up to a time.
#[derive(Clone, Copy, Default)]
pub(super) struct EndedFields {
    pub(super) until_ms: u64,
    pub(super) count: u64,
    /// None of the other entries is before this time.
    pub(super) next_ms: u64,
}

impl FieldEnds {
    pub(super) fn of(totals: &Totals) -> Self {
        Self {
            is_used: Cell::new((totals.collections == 0).then_some(false)),
            counted: RefCell::default(),
        }
    }

    /// Notes that nothing will expire.
    pub(super) fn note_none(&self) {
        self.is_used.set(Some(false));
    }

    /// Follows a committed change of an entry with this time.
    pub(super) fn follow(&mut self, change: &IndexChange, at_ms: u64) {
        if change.is_set {
            self.is_used.set(Some(true));
        }
        let collection = Name::collection_of(&change.key).unwrap_or_default();
        let Some(ended) = self.counted.get_mut().get_mut(collection) else {
            return;
        };
        match (at_ms <= ended.until_ms, change.is_set) {
            (true, true) => ended.count += 1,
            (true, false) => ended.count = ended.count.saturating_sub(1),
            (false, true) => ended.next_ms = ended.next_ms.min(at_ms),
            (false, false) => {}
        }
    }
}
