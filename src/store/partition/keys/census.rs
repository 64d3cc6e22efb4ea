//! What a partition weighs, and samples of its keys.
//!
//! Earlier releases stored no weights. Their rows are weighed once, when a memory limit first needs
//! the weights. The count reads a snapshot, without the partition's lock.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::ActorId;
use netdb_core::object::{Name, Namespace};
use netdb_core::placement::PartitionId;

use super::Keys;
use crate::engine::{Piece, Reader};
use crate::error::StoreError;
use crate::maps::RowSample;
use crate::partition::rows::Rows;
use crate::weights::{CollectionShape, ElementMix, VERSION_FOOTPRINT, Weights};

/// A count of the weights of all rows in a snapshot of a partition.
pub struct WeightCensus {
    of: (PartitionId, ActorId),
    snapshot: Arc<dyn Reader>,
    /// The partition's own sums at the snapshot.
    then: Weights,
    counted: Weights,
    /// The last row that is counted.
    after: Option<Bytes>,
    /// The last collection that was met, and its shape so far.
    collection: (Bytes, CollectionShape),
}

impl WeightCensus {
    /// The partition that is counted.
    pub fn partition(&self) -> PartitionId {
        self.of.0
    }

    /// Counts some more rows. Returns whether all are counted.
    pub fn step(&mut self) -> Result<bool, StoreError> {
        let partition = self.of.0;
        let rows = (self.snapshot).rows(partition, self.after.as_deref(), Piece::SCAN);
        let mut rows = rows.map_err(|source| StoreError::Unreadable { partition, source })?;
        for (name, row) in rows.iter().filter(|(_, row)| !row.versions.is_empty()) {
            self.counted.replace(name, None, Some(row));
            if let Some(collection) = Name::collection_of(name) {
                if self.collection.0 != collection {
                    self.collection = (name.slice_ref(collection), CollectionShape::default());
                }
                let before = self.collection.1;
                self.collection.1 = CollectionShape {
                    rows: before.rows + 1,
                    mix: (before.mix).with(ElementMix::of(name, row), u16::wrapping_add),
                };
                self.counted.resize(collection, before, self.collection.1);
            }
        }
        let is_done = rows.is_empty();
        self.after = rows.pop().map(|(last, _)| last).or(self.after.take());
        Ok(is_done)
    }

    /// The weights of a finished census replace those that the stored sums lack, if the census is of
    /// this opening. The next commit stores them.
    pub(crate) fn apply_to(&self, rows: &mut Rows) {
        if self.of == (rows.id(), rows.actor()) {
            (rows.table_mut().weights_mut()).complete(&self.then, &self.counted);
        }
    }
}

impl Keys<'_> {
    /// What each namespace of the partition counts towards `maxmemory`.
    pub fn weights(&self) -> &Weights {
        &self.rows.table().totals().weights
    }

    /// About how many bytes the partition's rows would take in memory.
    pub fn footprint(&self) -> u64 {
        let totals = self.rows.table().totals();
        totals.bytes + totals.dots_live * VERSION_FOOTPRINT
    }

    /// Samples about `count` keys from the cursor `from` on. Returns a row name or collection name
    /// for each, and the next cursor. Keys may repeat.
    pub fn sample(
        &self,
        namespace: Namespace,
        from: u64,
        count: usize,
    ) -> Result<RowSample, StoreError> {
        // Rows in memory are found several times as quickly as entries of the index.
        let is_dense = self.share(namespace).keys >= self.rows.table().totals().rows / 4;
        if let Some((mut names, next)) = is_dense
            .then(|| self.rows.table().sample(from, count))
            .flatten()
        {
            names.retain(|name| {
                Namespace::of_row(name) == namespace
                    && !matches!(Name::of(name), Name::End | Name::Page)
            });
            return Ok((names, next));
        }
        let (found, next) = self.keys_in(namespace, from, count)?;
        Ok((found.into_iter().map(|(_, name)| name).collect(), next))
    }

    /// Begins to weigh all rows, for a partition whose stored sums lack the weights.
    pub fn census(&self) -> Result<WeightCensus, StoreError> {
        Ok(WeightCensus {
            of: (self.rows.id(), self.rows.actor()),
            snapshot: self
                .rows
                .table()
                .told(self.rows.engine().snapshot(self.rows.id()))?,
            then: self.weights().clone(),
            counted: Weights::default(),
            after: None,
            collection: Default::default(),
        })
    }
}
