//! Late entries: those that another primary has added, and that arrive behind a group's last id.
//!
//! Each entry stands for the ids since the previous one of its writer. So a group that has delivered
//! all entries of a writer has covered one unbroken range, and nothing is searched. A gap is either
//! a late entry or a removed one. It is closed when all entries of its writer are known to be here.

use netdb_core::object::StreamId;
use netdb_store::InjectedFault;

use super::StreamView;
use super::names::{ENTRIES, EntryName};
use super::records::{GroupRecord, StreamHead, WriterRecord};
use netdb_replication::{ELEMENTS_MAX, RequestError, StreamSpan};

/// Most names that one search reads for each writer. No rows are read for them.
const SEARCHED_MAX: usize = 2 * ELEMENTS_MAX;

/// The result of a search.
#[derive(Default)]
pub(super) struct LateEntries {
    /// In the order of their ids.
    pub(super) found: Vec<EntryName>,
    /// Whether the next search goes on from a later place, even if nothing is delivered.
    pub(super) is_unfinished: bool,
}

impl StreamView<'_> {
    /// Finds the first late entries of each writer, and closes the gaps that have none.
    pub(super) fn late(
        &self,
        head: &StreamHead,
        group: &mut GroupRecord,
    ) -> Result<LateEntries, RequestError> {
        group.forget(head.forgotten);
        let mut late = LateEntries::default();
        let searches = !self.keys.rows().breaks(InjectedFault::SkipLateEntries);
        let Some(first) = group.start.next().filter(|_| searches) else {
            return Ok(late);
        };
        for (&writer, written) in &head.writers {
            let gaps = group.uncovered(
                writer,
                (written.first.max(first), written.last.min(group.last)),
            );
            let is_complete = !gaps.is_empty() && self.has_all_of(writer, written)?;
            let mut left = SEARCHED_MAX;
            for (low, high) in gaps {
                let span = StreamSpan {
                    high,
                    ..StreamSpan::since(low, u64::MAX)
                };
                let before = late.found.len();
                let rest = self.walk(ENTRIES, span, left, |_, twins| {
                    late.found
                        .extend(twins.iter().find(|one| one.writer == writer).cloned());
                    left = left.saturating_sub(twins.len());
                    Ok(true)
                })?;
                let open = late
                    .found
                    .get(before)
                    .map(|one| one.id)
                    .or(rest.map(|rest| rest.low));
                let empty_until = open.map_or(Some(high), |open| open.previous());
                if let Some(end) = empty_until.filter(|end| is_complete && *end >= low) {
                    group.cover(writer, (low, end));
                }
                if rest.is_some() {
                    late.is_unfinished |= is_complete;
                    break;
                }
            }
        }
        late.found.sort_by_key(|one| one.id);
        Ok(late)
    }

    /// Whether an entry with this id, which is not after the group's last, is still to be delivered.
    pub(super) fn is_late(&self, group: &GroupRecord, id: StreamId) -> Result<bool, RequestError> {
        let is_open = |one: &EntryName| !group.uncovered(one.writer, (id, id)).is_empty();
        Ok(id > group.start && self.twins(ENTRIES, id)?.iter().any(is_open))
    }

    /// Whether the last entry of a writer has been here, and no write before it is missing.
    fn has_all_of(&self, writer: u64, written: &WriterRecord) -> Result<bool, RequestError> {
        let has_last = written.removed >= written.last
            || self
                .twins(ENTRIES, written.last)?
                .iter()
                .any(|one| one.writer == writer);
        Ok(has_last && !self.keys.lacks_writes_of(writer))
    }
}
