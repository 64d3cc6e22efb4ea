//! Removes the rows of a [deleted range](crate::partition::range) step by step, and hides them meanwhile.

use bytes::Bytes;
use netdb_core::object::{Name, Row, behind_elements};

use super::Rows;
use super::advance::Advance;
use super::arrival::TakenIn;
use super::removing::{Deleted, Removing};
use super::survivors::Survivors;
use crate::StoreError;
use crate::engine::Piece;
use crate::exchange::{NameRange, RangeDelete};
use crate::partition::sync::shelf::RANGE;

/// Rows removed per step. Clients and peers wait for one step at most.
const ROWS_MAX: usize = 256;

/// Most rows that are searched for survivors which the log does not name. That holds the partition for
/// some tens of milliseconds.
const SEARCHED_MAX: u64 = 32_768;

/// The most rows of a collection whose removal is hidden from clients. A restart during the removal
/// reads all remaining rows, which takes some seconds at this size.
const HIDDEN_ROWS_MAX: u64 = 8 << 20;

/// Each draft copies the survivors, and a queue needs a draft for nearly every pop. With more survivors
/// than this in an ordered collection, decisions wait for the end of the removal.
const DRAFTED_MAX: u64 = 4_096;

impl Rows {
    /// Whether rows of a deleted range still have to be removed.
    pub fn is_removing(&self) -> bool {
        self.removing.is_some()
    }

    /// The deleted range whose rows still have to be removed.
    pub fn removed_range(&self) -> Option<&NameRange> {
        Some(&self.removing.as_ref()?.deleted().range)
    }

    /// Commits a range delete. Lookups hide the deleted versions at once, and the rows are removed
    /// later. `unseen` names the rows of the writes that the deleter lacked, if they are known (R45).
    pub(crate) fn begin_removing(
        &mut self,
        deletion: &RangeDelete,
        unseen: Option<&[Bytes]>,
    ) -> Result<(), StoreError> {
        let deleted = Deleted {
            range: deletion.range.clone(),
            clock: deletion.clock.clone(),
        };
        let shelf = self.shelves.take();
        shelf.record(RANGE, &deleted)?;
        self.removing = Some(Removing::begin(shelf, deleted));
        if unseen.is_some() || self.table.totals().rows <= SEARCHED_MAX {
            self.find_survivors(unseen);
        }
        self.committer.end_draft();
        self.committer.changes().all();
        let mut advance = Advance::new(&self.clock);
        advance.add(deletion.dot);
        let batch = self.step(Vec::new(), &[], advance)?;
        self.commit(batch)
    }

    /// The part of a row that the current range deletion keeps. A row that it does not touch is
    /// returned as it is.
    pub(super) fn left_of(&self, key: &[u8], row: Row) -> Option<Row> {
        let removing = self.removing.as_ref();
        match removing
            .map(Removing::deleted)
            .filter(|deleted| deleted.has(key, &row))
        {
            Some(deleted) => {
                let context = row.own_context();
                let mut versions = row.versions;
                versions.retain(|dot, _| !deleted.clock.contains(dot));
                self.strip(versions, &context, &Advance::new(&self.clock))
            }
            None => Some(row).filter(|row| !row.is_empty()),
        }
    }

    /// Removes the next rows of the deleted range.
    pub(super) fn remove_some(&mut self) -> Result<TakenIn, StoreError> {
        let Some(removing) = &self.removing else {
            return Ok(TakenIn::Nothing);
        };
        let piece = Piece {
            rows: ROWS_MAX,
            bytes: self.options.delta_bytes,
        };
        let reader = self.engine.reader();
        let found = reader.rows(self.id, Some(removing.after()), piece)?;
        let last = found.last().map(|(key, _)| key.clone());
        let last = last.filter(|last| removing.deleted().range.contains(last));
        let (mut rows, mut before) = (Vec::new(), Vec::new());
        let mut is_empty = true;
        for (key, row) in found {
            if !removing.deleted().has(&key, &row) {
                is_empty &= !removing.deleted().range.contains(&key);
                continue;
            }
            let left = self.left_of(&key, row.clone());
            is_empty &= left.is_none();
            rows.push((key, left));
            before.push(row);
        }
        self.warm(rows.iter().map(|(key, _)| &key[..]));
        let before: Vec<&Row> = before.iter().collect();
        let none = Advance::new(&self.clock);
        let mut batch = self.step_of_stored(rows, &before, none)?;
        let emptied = last.clone().filter(|_| is_empty);
        batch.emptied = emptied.map(|last| (removing.after().clone(), last));
        let ended = self.removing.take_if(|_| last.is_none());
        if let (Some(last), Some(removing)) = (last, &mut self.removing) {
            removing.go_on_after(last);
        }
        self.commit(batch)?;
        if let Some(left) = ended.as_ref().and_then(Removing::survivors) {
            netdb_core::invariant!(
                self.table
                    .elements(left.collection())
                    .ok()
                    .is_none_or(|stored| stored.rows == left.count()),
                "the survivors of a range are all that is left"
            );
        }
        Ok(match self.removing {
            Some(_) => TakenIn::Some,
            None => TakenIn::Removed,
        })
    }

    /// Whether clients notice nothing of the rows that are being removed. False under a memory
    /// limit, because the rows still count towards the limit.
    pub fn hides_removal(&self) -> bool {
        self.survivors().is_some()
            && self.committer.changes().weight().is_none()
            && self.engine.room().is_none()
    }

    /// Whether a [draft](crate::PartitionDraft) would show all that the partition has, and nothing that is deleted.
    pub fn allows_draft(&self) -> bool {
        let are_few = |left: &Survivors| left.order().is_none() || left.count() <= DRAFTED_MAX;
        self.is_whole()
            || self.hides_removal()
                && !self.is_rebuilding()
                && self.survivors().is_some_and(are_few)
    }

    pub(crate) fn survivors(&self) -> Option<&Survivors> {
        self.removing.as_ref()?.survivors()
    }

    pub(crate) fn survivors_of(&self, collection: &[u8]) -> Option<&Survivors> {
        self.survivors()
            .filter(|left| left.collection() == collection)
    }

    /// Whether a range could hide the elements of a collection at once. The index of expiring fields lists
    /// deleted fields until their rows are removed, so a hash with such fields cannot be hidden.
    pub fn can_hide(&self, collection: &[u8]) -> Result<bool, StoreError> {
        Ok(self.table.next_field_end(collection, 0)?.is_none()
            && self.table.elements(collection)?.rows <= HIDDEN_ROWS_MAX)
    }

    /// Finds the elements that survive the range delete. If the `unseen` rows are known, whose
    /// writes the deleter lacked, the other rows of the range are not read.
    pub(super) fn find_survivors(&mut self, unseen: Option<&[Bytes]>) {
        // A read error is ignored, because the removal meets the same row and reports the error.
        let found = read_survivors(self, unseen).unwrap_or_default();
        if let Some(removing) = &mut self.removing {
            removing.set_survivors(found);
        }
    }
}

fn read_survivors(copy: &Rows, unseen: Option<&[Bytes]>) -> Result<Option<Survivors>, StoreError> {
    let Some((range, collection)) = copy
        .removed_range()
        .and_then(|range| Some((range, Name::collection_of(&range.after)?)))
    else {
        return Ok(None);
    };
    if unseen.is_some() && !copy.can_hide(collection)?
        || range.until != Some(behind_elements(collection))
        || copy.table.elements(collection)?.rows > HIDDEN_ROWS_MAX
    {
        return Ok(None);
    }
    let mut after = Bytes::copy_from_slice(collection);
    let mut left = Survivors::none_of(after.clone());
    for name in unseen.into_iter().flatten() {
        left.follow(name, Some(&copy.row(name)?));
    }
    loop {
        let mut rows = copy
            .engine
            .reader()
            .rows(copy.id, Some(&after), Piece::SCAN)?;
        rows.retain(|(name, _)| {
            name.starts_with(collection) && !(unseen.is_some() && range.contains(name))
        });
        if rows.is_empty() {
            return Ok(Some(left));
        }
        for (name, row) in rows {
            let expires = row
                .versions
                .iter()
                .any(|(_, version)| version.ends_at_ms().is_some());
            match copy.left_of(&name, row) {
                None if expires => return Ok(None),
                row => left.follow(&name, row.as_ref()),
            }
            after = name;
        }
    }
}
