//! The weight of each namespace. The sums of a partition have only its changes, so it is counted once
//! after an opening, on a snapshot and without the partition's lock.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::ActorId;
use netdb_core::object::{DATABASES, Name, Namespace};
use netdb_core::placement::PartitionId;

use crate::engine::{Piece, Reader};
use crate::error::StoreError;
use crate::maps::RowSample;
use crate::partition::Partition;
use crate::weights::{VERSION_WEIGHT, row_weight};

/// The count of one opening of a partition.
pub struct NamespaceCensus {
    of: (PartitionId, ActorId),
    /// The weights that are counted, less the growth that the sums had at the snapshot.
    weights: [u64; DATABASES as usize],
    /// The rows that are not counted yet: those after a name.
    rest: Option<(Arc<dyn Reader>, Option<Bytes>)>,
}

impl NamespaceCensus {
    /// Counts some more rows. Returns whether all are counted.
    pub fn step(&mut self) -> Result<bool, StoreError> {
        let (Some((snapshot, after)), partition) = (self.rest.take(), self.of.0) else {
            return Ok(true);
        };
        let rows = snapshot.rows(partition, after.as_deref(), Piece::SCAN);
        let mut rows = rows.map_err(|source| StoreError::Unreadable { partition, source })?;
        for (name, row) in &rows {
            self.add(Namespace::of_row(name), row_weight(name, row));
        }
        self.rest = rows.pop().map(|(last, _)| (snapshot, Some(last)));
        Ok(self.is_done())
    }

    /// Whether all rows are counted.
    pub fn is_done(&self) -> bool {
        self.rest.is_none()
    }

    fn add(&mut self, namespace: Namespace, weight: u64) {
        let sum = &mut self.weights[namespace.index()];
        *sum = sum.wrapping_add(weight);
    }
}

impl Partition {
    /// The bytes that its rows count towards a limit.
    pub fn weight(&self) -> u64 {
        let totals = self.table.totals();
        totals.bytes + totals.dots_live * VERSION_WEIGHT
    }

    /// A row or the collection of each of about `count` keys, and where the lap goes on. Keys may repeat.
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
                    && matches!(Name::of(name), Name::Value | Name::Element { .. })
            });
            return Ok((names, next));
        }
        let (found, next) = self.keys_in(namespace, from, count)?;
        Ok((found.into_iter().map(|(_, name)| name).collect(), next))
    }

    /// Begins to count. With keys in only one namespace, that needs no read.
    pub fn census(&self) -> Result<NamespaceCensus, StoreError> {
        let totals = self.table.totals();
        let mut census = NamespaceCensus {
            of: (self.id, self.actor),
            weights: [0; DATABASES as usize],
            rest: None,
        };
        for (namespace, growth) in totals.growth.iter() {
            census.add(namespace, growth.wrapping_neg());
        }
        match self.shares().find(|(_, share)| share.keys == totals.keys) {
            Some((only, _)) => census.add(only, self.weight()),
            None => census.rest = Some((self.table.told(self.engine.snapshot(self.id))?, None)),
        }
        Ok(census)
    }

    /// The weight of each namespace now; none if the census is of another opening.
    pub fn weights(&self, census: &NamespaceCensus) -> Option<[u64; DATABASES as usize]> {
        let mut weights = (census.of == (self.id, self.actor)).then_some(census.weights)?;
        for (namespace, growth) in self.table.totals().growth.iter() {
            let weight = &mut weights[namespace.index()];
            *weight = weight.wrapping_add(growth);
        }
        // Rows without versions may have been counted for another namespace.
        let mut weights = weights.map(|weight| weight.cast_signed().max(0).cast_unsigned());
        weights[0] = self.weight().saturating_sub(weights[1..].iter().sum());
        Some(weights)
    }
}
