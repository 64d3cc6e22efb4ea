//! The writes that add and remove entries.

use bytes::Bytes;
use netdb_core::object::{StreamFields, StreamId};

use super::{StreamChange, planned};
use crate::collections::clear::Planned;
use crate::collections::cut::CUT_ROWS_MIN;
use crate::collections::state::CollectionState;
use crate::collections::streams::names::{ENTRIES, EntryName, HEAD, id_of_entry};
use crate::collections::streams::records::{EntryRecord, StreamHead, StreamRecord};
use netdb_replication::{
    ELEMENTS_MAX, KEYS_BYTES_MAX, NewStreamId, Reply, RequestError, Side, StreamRefusal,
    StreamSpan, StreamStep, StreamTrim, StreamWrite, TrimGoal,
};

/// A rough trim removes entries in batches. Those of Redis have at most so many entries and bytes.
const BATCH_ENTRIES_MAX: u64 = 100;
const BATCH_BYTES_MAX: u64 = 4096;

/// No less than Redis needs for an entry besides its fields, so that our batches are not larger.
const ENTRY_OVERHEAD_BYTES: u64 = 16;

/// A batch has no more entries than the stream keeps, or than this number: a short stream stays
/// within twice its length, and a rough trim of a few entries does nothing, as in Redis.
const BATCH_ENTRIES_FEW: u64 = 16;

/// A trim is one step if it deletes at most so many rows. That covers the trims that are too small for a cut,
/// and the entries that a cut leaves because they share a millisecond with the first kept entry.
const WHOLE_TRIM_MAX: u64 = 2 * CUT_ROWS_MIN;

/// Most rows that each step of a longer trim deletes, so that other requests do not wait for long.
const TRIMMED_MAX: u64 = ELEMENTS_MAX as u64 - 1;

fn new_id(wanted: NewStreamId, last: StreamId, now_ms: u64) -> Result<StreamId, StreamRefusal> {
    let next = last.next().ok_or(StreamRefusal::Exhausted)?;
    let first_at = |ms| next.max(StreamId { ms, number: 0 });
    match wanted {
        NewStreamId::Any => Ok(first_at(now_ms)),
        NewStreamId::At(ms) if ms >= next.ms => Ok(first_at(ms)),
        NewStreamId::Exactly(id) if id >= next => Ok(id),
        _ => Err(StreamRefusal::IdTooSmall),
    }
}

/// The writes that add entries under new ids, and the reply for each.
pub(crate) fn add_each(
    state: &CollectionState<'_>,
    entries: &[&StreamFields],
) -> Planned<Vec<Reply>> {
    planned(state, |change| {
        let (mut head, mut replies) = (change.view.head()?, Vec::with_capacity(entries.len()));
        for fields in entries {
            change.append(&mut head, NewStreamId::Any, fields)?;
            replies.push(Reply::Stream(std::mem::take(&mut change.result).into()));
        }
        change.put(HEAD, head.encoded()?).map(|()| replies)
    })
}

impl StreamChange<'_> {
    pub(super) fn add(
        &mut self,
        id: NewStreamId,
        fields: &StreamFields,
        trim: Option<StreamTrim>,
    ) -> Result<(), RequestError> {
        let (length, limit) = (fields.0.len(), StreamFields::BYTES_MAX);
        if length > limit {
            return Err(RequestError::ValueTooLong { length, limit });
        }
        let mut head = self.view.head()?;
        let name = self.append(&mut head, id, fields)?;
        if let Some(trim) = trim {
            self.remove_first(&mut head, trim, Some((name, length)))?;
        }
        self.put(HEAD, head.encoded()?)
    }

    fn append(
        &mut self,
        head: &mut StreamHead,
        id: NewStreamId,
        fields: &StreamFields,
    ) -> Result<EntryName, RequestError> {
        let writer = self.view.keys.writer_id();
        let id = new_id(id, head.last, self.view.now_ms)?;
        let name = EntryName {
            id,
            writer,
            consumer: Bytes::new(),
        };
        let entry = EntryRecord {
            since: head.add(writer, id),
            fields: fields.clone(),
        };
        self.put(&name.entry(), entry.encoded())?;
        self.result.id = Some(id);
        Ok(name)
    }

    pub(super) fn trim(&mut self, trim: StreamTrim) -> Result<(), RequestError> {
        let mut head = self.view.head()?;
        self.remove_first(&mut head, trim, None)?;
        self.note_removals(&head)
    }

    /// Trims the stream. `new` is the entry that this change appends, with the length of its
    /// fields.
    fn remove_first(
        &mut self,
        head: &mut StreamHead,
        trim: StreamTrim,
        new: Option<(EntryName, usize)>,
    ) -> Result<(), RequestError> {
        let (new, new_bytes) = new.unzip();
        let length = self.view.length()? + u64::from(new.is_some());
        let kept = match trim.goal {
            TrimGoal::Length(kept) => kept,
            TrimGoal::Since(id) => {
                self.view.count(ENTRIES, &id.to_bytes())?
                    + u64::from(new.as_ref().is_some_and(|new| new.id >= id))
            }
        };
        let mut count = length.saturating_sub(kept).min(trim.limit);
        if trim.is_rough && (1..length).contains(&count) {
            count -= count % self.batch_entries(length - count, new_bytes.unwrap_or(0))?;
        }
        if count == 0 {
            return Ok(());
        }
        // The limit of a later step is exactly what is left. Only the first one looks for a cut.
        let is_first = trim.is_rough || count < trim.limit;
        let hidden = if is_first {
            self.cut_first(head, count)?
        } else {
            0
        };
        // Each row repeats the name of the key.
        let whole_max = WHOLE_TRIM_MAX.min((KEYS_BYTES_MAX / self.key.len().max(1)) as u64);
        let deleted = match count - hidden {
            left if is_first && left <= whole_max => left,
            left => left.min(TRIMMED_MAX),
        };
        let first = self.view.entries_from(hidden, deleted as usize)?;
        for name in first.iter().chain(&new).take(deleted as usize) {
            self.remove_entry(head, name);
        }
        let done = hidden + deleted;
        if count > done {
            // The rest ends at an id: entries that others add or trim meanwhile do not move it.
            let rank = self.view.order.rank(ENTRIES)? + count - 1;
            let last = self.view.order.keys(false, rank, 1)?.pop();
            let last = last.and_then(|name| id_of_entry(&name));
            let rest = StreamTrim {
                goal: last
                    .unwrap_or(head.last)
                    .next()
                    .map_or(TrimGoal::Length(0), TrimGoal::Since),
                is_rough: false,
                limit: count - done,
            };
            self.result.rest = Some(StreamStep::Write(StreamWrite::Trim(rest)));
        }
        Ok(())
    }

    /// The entries in a batch of a rough trim that leaves `kept`. The first entry and the new one
    /// stand for the sizes of all: reading those between would cost each addition as many rows.
    fn batch_entries(&self, kept: u64, new_bytes: usize) -> Result<u64, RequestError> {
        let mut bytes = new_bytes;
        for name in self.view.within(ENTRIES, StreamSpan::end(Side::First), 1)? {
            let entry = self.view.entry(&name)?;
            bytes = bytes.max(entry.map_or(0, |entry| entry.fields.0.len()));
        }
        let fitting = BATCH_BYTES_MAX / (bytes as u64 + ENTRY_OVERHEAD_BYTES);
        Ok(fitting.clamp(1, kept.clamp(BATCH_ENTRIES_FEW, BATCH_ENTRIES_MAX)))
    }

    pub(super) fn delete(&mut self, ids: Vec<StreamId>) -> Result<(), RequestError> {
        let mut head = self.view.head()?;
        let rest = self.for_ids(ids, |change, id| {
            for name in change.view.twins(ENTRIES, id)? {
                change.remove_entry(&mut head, &name);
                head.deleted = head.deleted.max(id);
            }
            Ok(())
        })?;
        self.result.rest = rest.map(StreamWrite::Delete).map(StreamStep::Write);
        self.note_removals(&head)
    }

    fn remove_entry(&mut self, head: &mut StreamHead, name: &EntryName) {
        self.remove(&name.entry());
        self.result.count += 1;
        if let Some(writer) = head.writers.get_mut(&name.writer) {
            writer.removed = writer.removed.max(name.id);
        }
    }

    fn note_removals(&mut self, head: &StreamHead) -> Result<(), RequestError> {
        match self.result.count {
            0 => Ok(()),
            _ => self.put(HEAD, head.encoded()?),
        }
    }

    pub(super) fn set_id(
        &mut self,
        last: StreamId,
        added: Option<u64>,
        deleted: Option<StreamId>,
    ) -> Result<(), RequestError> {
        self.view.check_exists()?;
        let (mut head, length) = (self.view.head()?, self.view.length()?);
        if last < head.deleted {
            return Err(StreamRefusal::BeforeDeleted.into());
        }
        if Some(last) < self.view.end(ENTRIES, Side::Last)? {
            return Err(StreamRefusal::BeforeEntry.into());
        }
        if added.is_some_and(|added| added < length) {
            return Err(StreamRefusal::TooFewAdded.into());
        }
        if last < head.last {
            // Ids that are given out again are not late: as in Redis, a group that is past them skips them.
            head.forgotten = head.forgotten.max(head.last);
            head.writers.clear();
        }
        head.last = last;
        head.added = added.unwrap_or(head.added);
        head.deleted = deleted.unwrap_or(head.deleted);
        self.put(HEAD, head.encoded()?)
    }
}
