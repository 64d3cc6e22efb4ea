//! Reads the records of the order index, through a small cache.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::placement::PartitionId;
use xxhash_rust::xxh3::xxh3_64;

use super::block::{OrderBlock, USUAL_SLOTS_MAX};
use super::records::{OrderHead, OrderRecord, OrderTally, TALLY, block_name};
use crate::derived::IndexChange;
use crate::engine::{EngineError, Reader};
use crate::maps::ByHash;

/// The most memory for the decoded records of one partition: the ways to both ends of a few huge
/// queues. When it is used up, all records are forgotten.
const CACHED_BYTES_MAX: usize = 96 * 1024;

/// About how much memory a record takes besides its name and content.
const PER_RECORD: usize = 160;

/// The index contradicts itself or the rows.
pub(super) const fn broken() -> EngineError {
    EngineError::Damaged("an order that is not what the rows say")
}

/// Recently used records of one partition.
#[derive(Debug, Default)]
pub struct OrderCache {
    /// Apart from the others, because requests for all types of keys ask for it.
    tally: Cell<Option<OrderTally>>,
    /// Each record with the memory that it takes.
    records: RefCell<ByHash<Bytes, (OrderRecord, usize)>>,
    bytes: Cell<usize>,
}

impl OrderCache {
    /// Applies a committed change.
    pub(crate) fn follow(&mut self, change: &IndexChange) {
        if change.key == TALLY {
            self.tally.set(None);
        }
        if let Some((_, bytes)) = self
            .records
            .get_mut()
            .remove(xxh3_64(&change.key), &change.key)
        {
            *self.bytes.get_mut() -= bytes;
        }
        self.note(change.key.clone(), change.is_set.then_some(&change.value));
    }

    /// Decodes a record that is not here, and keeps it unless it alone is too long.
    fn note(&self, name: Bytes, value: Option<&Bytes>) -> Option<OrderRecord> {
        let record = OrderRecord::decode(&name, value)?;
        let mut bytes = PER_RECORD + name.len() + value.map_or(0, Bytes::len);
        if let OrderRecord::Block(block) = &record {
            bytes += block.len().max(USUAL_SLOTS_MAX) * size_of::<usize>();
        }
        if bytes > CACHED_BYTES_MAX {
            return Some(record);
        }
        let mut records = self.records.borrow_mut();
        if self.bytes.get() + bytes > CACHED_BYTES_MAX {
            *records = ByHash::default();
            self.bytes.set(0);
        }
        records.put(xxh3_64(&name), &name, |_| {}, || (record.clone(), bytes));
        self.bytes.set(self.bytes.get() + bytes);
        Some(record)
    }
}

/// The order index of one partition.
#[derive(Clone, Copy)]
pub struct OrderIndex<'a> {
    reader: &'a dyn Reader,
    partition: PartitionId,
    cache: &'a OrderCache,
}

impl<'a> OrderIndex<'a> {
    /// The orders of the collections in one partition.
    pub fn new(reader: &'a dyn Reader, partition: PartitionId, cache: &'a OrderCache) -> Self {
        Self {
            reader,
            partition,
            cache,
        }
    }

    pub(crate) fn tally(&self) -> Result<OrderTally, EngineError> {
        if let Some(tally) = self.cache.tally.get() {
            return Ok(tally);
        }
        let tally = match self.record(TALLY)? {
            OrderRecord::Tally(tally) => tally,
            _ => OrderTally::default(),
        };
        self.cache.tally.set(Some(tally));
        Ok(tally)
    }

    pub(crate) fn head(&self, collection: &[u8]) -> Result<OrderHead, EngineError> {
        Ok(match self.record(collection)? {
            OrderRecord::Head(head) => head,
            _ => OrderHead::default(),
        })
    }

    pub(super) fn block(
        &self,
        collection: &[u8],
        number: u64,
    ) -> Result<Arc<OrderBlock>, EngineError> {
        match self.record(&block_name(collection, number))? {
            OrderRecord::Block(block) => Ok(block),
            _ => Err(broken()),
        }
    }

    fn record(&self, name: &[u8]) -> Result<OrderRecord, EngineError> {
        if let Some((_, (record, _))) = self.cache.records.borrow().get(xxh3_64(name), name) {
            return Ok(record.clone());
        }
        let value = self.reader.order_record(self.partition, name)?;
        let record = self
            .cache
            .note(Bytes::copy_from_slice(name), value.as_ref());
        record.ok_or_else(broken)
    }
}
