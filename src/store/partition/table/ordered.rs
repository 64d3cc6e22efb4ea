//! The statistics of collections, and the way to the order of lists and sorted sets.

use netdb_core::object::CollectionKind;

use super::RowTable;
use crate::StoreError;
use crate::elements::CollectionStats;
use crate::order::{OrderIndex, OrderTally};

impl RowTable {
    pub(crate) fn order(&self) -> OrderIndex<'_> {
        OrderIndex::new(self.engine.reader(), self.id, &self.order)
    }

    /// Sums over all lists and sorted sets.
    pub(crate) fn tally(&self) -> Result<OrderTally, StoreError> {
        match self.totals.collections {
            0 => Ok(OrderTally::default()),
            _ => self.told(self.order().tally()),
        }
    }

    /// Whether any key may have elements of this kind. Kinds that are not in use cost no lookups.
    pub(crate) fn may_have(&self, kind: CollectionKind) -> Result<bool, StoreError> {
        let tally = self.tally()?;
        Ok(match kind {
            CollectionKind::List => tally.lists > 0,
            CollectionKind::SortedSet | CollectionKind::Stream => tally.sorted > 0,
            CollectionKind::Hash | CollectionKind::Set => {
                self.totals.collections > tally.lists + tally.sorted
            }
        })
    }

    /// Count and fingerprint of the elements of a list or a sorted set.
    pub(super) fn ordered_elements(
        &self,
        collection: &[u8],
    ) -> Result<CollectionStats, StoreError> {
        let head = self.told(self.order().head(collection))?;
        Ok(CollectionStats {
            rows: head.rows,
            fingerprint: head.fingerprint,
        })
    }
}
