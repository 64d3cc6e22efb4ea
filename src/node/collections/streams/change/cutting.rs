//! Trims many entries by a [cut](crate::collections::cut).

use netdb_core::object::{CollectionKind, end_row};
use netdb_store::StoreError;

use super::StreamChange;
use crate::collections::clear::{Writes, lasting};
use crate::collections::cut::{CUT_ROWS_MIN, StreamCut};
use crate::collections::streams::names::{self, ENTRIES, GROUPS};
use crate::collections::streams::records::{MALFORMED, StreamHead};
use netdb_replication::{ELEMENTS_MAX, RequestError};

/// Most groups, consumers and pending entries from before a cut: they are written again in its step.
const REWRITTEN_MAX: usize = ELEMENTS_MAX - 2;

impl StreamChange<'_> {
    /// Hides most of the first `count` entries, or none. Returns how many. The caller writes the head.
    pub(super) fn cut_first(
        &mut self,
        head: &mut StreamHead,
        count: u64,
    ) -> Result<u64, RequestError> {
        let view = self.view;
        // The mark of a cut would replace an expiry time.
        if !self.may_cut || count < CUT_ROWS_MIN || view.expiry.ends_at_ms.is_some() {
            return Ok(0);
        }
        let others = view.order.rank(ENTRIES)?;
        let Some(cut) = self.cut_before(others + count)? else {
            return Ok(0);
        };
        let left = view
            .keys
            .ordered(CollectionKind::Stream, self.key, &cut.expiry())?;
        let others_left = left.rank(ENTRIES)?;
        let hidden = view.length()? - (left.count()? - others_left);
        let Some(last) = view
            .order
            .keys(false, (others + hidden).saturating_sub(1), 1)?
            .pop()
        else {
            return Ok(0);
        };
        // A copied stream, or one whose primary had a wrong clock, was written in another order.
        let are_first = left.rank(&names::behind(&last))? == others_left;
        if !are_first || !(1..=count).contains(&hidden) {
            return Ok(0);
        }
        let Some(mut writes) = self.rewritten(cut, (others - others_left) as usize)? else {
            return Ok(0);
        };
        let last = names::id_of_entry(&last).ok_or(MALFORMED)?;
        for writer in head.writers.values_mut().filter(|one| one.first <= last) {
            writer.removed = writer.removed.max(last.min(writer.last));
        }
        self.writes.append(&mut writes);
        self.writes.insert(end_row(self.key), cut.mark());
        self.result.count += hidden;
        Ok(hidden)
    }

    /// The latest cut that leaves the element with this rank.
    fn cut_before(&self, rank: u64) -> Result<Option<StreamCut>, StoreError> {
        let (view, keys) = (self.view, self.view.keys);
        let Some(kept) = view.order.keys(false, rank, 1)?.pop() else {
            return StreamCut::of_all(keys, self.key, view.now_ms);
        };
        let written = keys.rows().versions(&view.order.row(&kept))?.last_hlc();
        let before_ms = written.map_or(0, |hlc| hlc.wall_ms()).min(view.now_ms);
        StreamCut::new(keys, self.key, before_ms)
    }

    /// The writes that keep the `count` elements besides entries which a cut would hide. None if they are
    /// too many, or if concurrent values would have to be joined.
    fn rewritten(&self, cut: StreamCut, count: usize) -> Result<Option<Writes>, RequestError> {
        let (view, keys) = (self.view, self.view.keys);
        let groups = view.names(GROUPS, &[], REWRITTEN_MAX + 1)?;
        if count.max(groups.len()) > REWRITTEN_MAX {
            return Ok(None);
        }
        for group in groups {
            if keys
                .rows()
                .versions(&view.order.row(&names::group(&group)))?
                .len()
                > 1
            {
                return Ok(None);
            }
        }
        let mut writes = Writes::new();
        for row in view
            .order
            .rows_written_in(view.expiry.gone_before_ms..cut.before_ms, count)?
        {
            let versions = keys.rows().versions(&row)?;
            let only = versions.ordered_value().filter(|_| versions.len() == 1);
            writes.extend(only.map(|only| (row, lasting(only.value))));
        }
        Ok(Some(writes).filter(|writes| writes.len() == count))
    }
}
