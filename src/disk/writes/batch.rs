//! A [`Batch`] as records of the database.

use std::collections::BTreeSet;

use fjall::{Keyspace, SeqNo, Slice};
use netdb_core::clock::PackedEntries;
use netdb_store::engine::{Batch, EngineError, Index};
use serde::Serialize;

use super::changes::DiskRecord;
use crate::places::{
    Mark, all_after, clock_place, first_after, index_place, long_name, mark_place, partition_place,
    row_place,
};
use crate::records::{seal_record, seal_sums};
use crate::view::{DatabaseView, Keyspaces};

/// Bytes of a record in a write buffer, besides its place and content.
const BUFFERED_PER_RECORD: usize = 128;

/// A batch in the form in which the journal gets it.
pub(super) struct Numbered {
    pub(super) number: u64,
    /// Its place among all changes of the database, which numbers those of its tables too.
    pub(super) seqno: SeqNo,
    pub(super) records: Vec<DiskRecord>,
    /// A range in which this batch leaves no rows: its first place, and the first place after it.
    emptied: Option<(Vec<u8>, Vec<u8>)>,
    /// About how many bytes it takes in the write buffers.
    pub(super) bytes: u64,
}

impl Numbered {
    /// Lets reads see the batch. Call this before its writer continues.
    pub(super) fn show(&self, view: &DatabaseView) {
        view.changes.add(self.seqno, &self.records);
        view.gaps.follow(&self.records);
        if let Some((from, to)) = &self.emptied {
            let rows = view.keyspaces.rows.id();
            view.gaps.emptied(rows, from.clone(), to.clone());
        }
    }
}

/// A batch that is being built.
pub(crate) struct BatchBuilder<'a> {
    keyspaces: &'a Keyspaces,
    of: &'a Batch,
    records: Vec<DiskRecord>,
}

impl<'a> BatchBuilder<'a> {
    /// Converts all of `batch` except its number.
    pub(crate) fn of(view: &'a DatabaseView, batch: &'a Batch) -> Result<Self, EngineError> {
        let mut write = Self {
            keyspaces: &view.keyspaces,
            of: batch,
            records: Vec::new(),
        };
        write.put_rows()?;
        write.put_clock()?;
        if batch.pack {
            write.pack_clock(view)?;
        }
        if batch.clear || batch.clear_clock {
            write.clear(view)?;
        }
        Ok(write)
    }

    /// Completes the batch with its number.
    pub(super) fn numbered(mut self, number: u64, seqno: SeqNo) -> Result<Numbered, EngineError> {
        let place = partition_place(self.of.partition);
        let record = seal_sums(&place, (number, &self.of.summary), self.of.unfinished)?;
        self.put(&self.keyspaces.sums, place, Some(record));
        let emptied = self.of.emptied.as_ref().and_then(|(after, last)| {
            // The twins of both ends are left out: some of them may be outside of the range.
            let to = first_after(partition_place(self.of.partition), last);
            Some((all_after(self.of.partition, after)?, to))
        });
        let bytes = self.records.iter().map(|DiskRecord { place, record, .. }| {
            place.len() + record.as_ref().map_or(0, |record| record.len()) + BUFFERED_PER_RECORD
        });
        Ok(Numbered {
            emptied,
            number,
            seqno,
            bytes: bytes.sum::<usize>() as u64,
            records: self.records,
        })
    }

    /// Removes the old records of the partition, except those that this batch writes: one write may
    /// have each place only once. A partition has one commit at a time, so no other records exist.
    /// The sums stay, because every batch replaces them.
    fn clear(&mut self, view: &DatabaseView) -> Result<(), EngineError> {
        let place = |record: &DiskRecord| (record.keyspace, record.place.clone());
        let written: BTreeSet<(u64, Slice)> = self.records.iter().map(place).collect();
        let Keyspaces {
            rows,
            indexes,
            clock,
            marks,
            sums: _,
        } = self.keyspaces;
        let of_rows = [rows, indexes].into_iter().filter(|_| self.of.clear);
        for keyspace in [clock, marks].into_iter().chain(of_rows) {
            for item in view.of(keyspace, self.of.partition) {
                let (place, _) = item?;
                if !written.contains(&(keyspace.id(), place.clone())) {
                    self.put(keyspace, place, None);
                }
            }
        }
        Ok(())
    }

    fn put_rows(&mut self) -> Result<(), EngineError> {
        let batch = self.of;
        for (key, row) in &batch.rows {
            let place = row_place(batch.partition, key);
            let record = row.as_ref().map(|row| (long_name(key), row));
            self.seal(&self.keyspaces.rows, place, record)?;
        }
        for change in &batch.indexes {
            let place = index_place(batch.partition, change.index, &change.key);
            let record = change.is_set.then(|| long_name(&change.key));
            if change.index == Index::Order {
                let record = record.map(|name| (name, &change.value));
                self.seal(&self.keyspaces.indexes, place, record)?;
            } else {
                self.seal(&self.keyspaces.indexes, place, record)?;
            }
        }
        Ok(())
    }

    fn put_clock(&mut self) -> Result<(), EngineError> {
        let batch = self.of;
        for (actor, entry) in &batch.entries {
            let place = clock_place(batch.partition, *actor);
            self.seal(&self.keyspaces.clock, place, Some(entry))?;
        }
        let frozen = batch.frozen.iter().map(|&(a, set)| (Mark::Frozen(a), set));
        let peers = batch.peers.iter().map(|&peer| (Mark::Peer(peer), true));
        let rebuilding = batch.rebuilding.map(|set| (Mark::Rebuilding, set));
        for (mark, is_set) in frozen.chain(peers).chain(rebuilding) {
            let place = mark_place(batch.partition, mark);
            self.seal(&self.keyspaces.marks, place, is_set.then_some(()))?;
        }
        Ok(())
    }

    /// Replaces the separate records of clock entries by one record, if it can hold them.
    fn pack_clock(&mut self, view: &DatabaseView) -> Result<(), EngineError> {
        let partition = self.of.partition;
        let stored = view.read_clock(partition)?;
        let place = partition_place(partition);
        self.seal(&self.keyspaces.clock, place, Some(stored.clock.pack()))?;
        for (actor, entry) in &stored.apart {
            if entry.is_empty() || PackedEntries::takes(entry) {
                self.put(&self.keyspaces.clock, clock_place(partition, *actor), None);
            }
        }
        Ok(())
    }

    /// Writes a record with `value`. `None` removes the record.
    fn seal(
        &mut self,
        keyspace: &Keyspace,
        place: Vec<u8>,
        value: Option<impl Serialize>,
    ) -> Result<(), EngineError> {
        let record = value.map(|value| seal_record(&place, &value)).transpose()?;
        self.put(keyspace, place, record);
        Ok(())
    }

    fn put(&mut self, keyspace: &Keyspace, place: impl Into<Slice>, record: Option<Vec<u8>>) {
        self.records.push(DiskRecord {
            keyspace: keyspace.id(),
            place: place.into(),
            record: record.map(Slice::from),
        });
    }
}
