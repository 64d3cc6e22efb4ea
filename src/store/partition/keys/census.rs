//! What a partition weighs, and samples of its keys.
//!
//! Earlier releases stored no weights. Their rows are weighed once, when a memory limit first needs
//! the weights. The count reads a snapshot, without the partition's lock.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::ActorId;
use netdb_core::object::{Name, Namespace};
use netdb_core::placement::PartitionId;

use crate::engine::{Piece, Reader};
use crate::error::StoreError;
use crate::maps::RowSample;
use crate::partition::Partition;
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
}

impl Partition {
    /// What each namespace of the partition counts towards `maxmemory`.
    pub fn weights(&self) -> &Weights {
        &self.table.totals().weights
    }

    /// About how many bytes the partition's rows would take in memory.
    pub fn footprint(&self) -> u64 {
        let totals = self.table.totals();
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
        let is_dense = self.share(namespace).keys >= self.table.totals().rows / 4;
        if let Some((mut names, next)) = is_dense.then(|| self.table.sample(from, count)).flatten()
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
            of: (self.id, self.actor),
            snapshot: self.table.told(self.engine.snapshot(self.id))?,
            then: self.weights().clone(),
            counted: Weights::default(),
            after: None,
            collection: Default::default(),
        })
    }

    /// Takes the result of a finished census of this opening. The next commit stores it.
    pub fn adopt_census(&mut self, census: &WeightCensus) {
        if census.of == (self.id, self.actor) {
            (self.table.weights_mut()).complete(&census.then, &census.counted);
        }
    }
}
