//! Cuts: many rows of a stream are hidden by one write, and deleted later.
//!
//! The row of a key's expiry hides all elements that were written before a time. Entries are written in
//! the order of their ids, so that row can also delete or trim a stream. It then has a *mark*: an expiry
//! time that has passed before it was set. The sweep finds the key by it, deletes the hidden rows some
//! thousands at a time, and in the end the mark.
//!
//! A cut also hides concurrent writes that the cutting node has not seen. So only a node that is in
//! step with all members cuts, or deletes a mark (R42).

use bytes::Bytes;
use netdb_core::clock::MAX_DRIFT_MS;
use netdb_core::object::CollectionKind::Stream;
use netdb_core::object::{Expiry, VersionKind};
use netdb_store::{Keys, StoreError, Write};

use netdb_replication::ELEMENTS_MAX;

/// The least number of rows that is worth a cut. Fewer are deleted directly, within some tens of
/// milliseconds.
pub(super) const CUT_ROWS_MIN: u64 = 4 * ELEMENTS_MAX as u64;

/// A stream with more hidden rows is not cut: clients that add faster than the sweep deletes must not
/// fill the disk. The sweep needs about ten minutes for them.
const HIDDEN_MAX: u64 = 2_000_000;

/// A time before which the rows of a stream are hidden.
#[derive(Clone, Copy)]
pub(crate) struct StreamCut {
    pub(super) before_ms: u64,
}

impl StreamCut {
    /// The cut that hides rows of `key` now, if any.
    pub(crate) fn of(keys: Keys<'_>, key: &[u8]) -> Result<Option<Self>, StoreError> {
        let before_ms = keys.expiry(key, 0)?.gone_before_ms;
        let cut = Self { before_ms };
        Ok((before_ms > 0 && cut.hidden(keys, key)? > 0).then_some(cut))
    }

    /// The cut that hides all rows but those of the present millisecond, if that is worth it.
    pub(super) fn of_all(
        keys: Keys<'_>,
        key: &[u8],
        now_ms: u64,
    ) -> Result<Option<Self>, StoreError> {
        if keys.elements(Stream, key)?.rows < CUT_ROWS_MIN {
            return Ok(None);
        }
        let newest_ms = keys.ordered(Stream, key, &Expiry::default())?.newest_ms()?;
        Self::new(keys, key, now_ms.min(newest_ms + 1))
    }

    /// A cut at this time, if it hides many more rows than are hidden now.
    pub(super) fn new(
        keys: Keys<'_>,
        key: &[u8],
        before_ms: u64,
    ) -> Result<Option<Self>, StoreError> {
        let hidden = Self::of(keys, key)?.map_or(Ok(0), |cut| cut.hidden(keys, key))?;
        let cut = Self { before_ms };
        let is_worth = hidden <= HIDDEN_MAX
            && !keys.rows().is_arriving()
            && cut.hidden(keys, key)? >= hidden + CUT_ROWS_MIN;
        Ok(is_worth.then_some(cut))
    }

    pub(super) fn expiry(self) -> Expiry {
        Expiry {
            gone_before_ms: self.before_ms,
            ..Expiry::default()
        }
    }

    fn hidden(self, keys: Keys<'_>, key: &[u8]) -> Result<u64, StoreError> {
        let shown = keys.count_elements(Stream, key, &self.expiry())?;
        Ok(keys.elements(Stream, key)?.rows.saturating_sub(shown))
    }

    /// At most `count` of the rows that the cut leaves visible, and whether there are more.
    pub(crate) fn left(
        self,
        keys: Keys<'_>,
        key: &[u8],
        count: usize,
    ) -> Result<(Vec<Bytes>, bool), StoreError> {
        let view = keys.ordered(Stream, key, &self.expiry())?;
        let rows = view.rows_written_in(self.before_ms..u64::MAX, count)?;
        let has_more = (rows.len() as u64) < view.count()?;
        Ok((rows, has_more))
    }

    /// The write that stores the cut in the key's expiry row. Its expiry time has passed by the
    /// clock of every member.
    pub(super) fn mark(self) -> Write {
        Write::Expiry(VersionKind::End {
            gone_before_ms: self.before_ms,
            ends_at_ms: Some(self.before_ms.saturating_sub(MAX_DRIFT_MS)),
        })
    }
}

/// Whether the row of a key's expiry is a mark.
pub(super) fn is_marked(keys: Keys<'_>, key: &[u8]) -> Result<bool, StoreError> {
    let stored = keys.expiry(key, 0)?;
    Ok(stored
        .ends_at_ms
        .is_some_and(|at_ms| at_ms < stored.gone_before_ms))
}

/// The write that takes the expiry from a key: the `usual` one, unless rows must stay hidden.
pub(super) fn endless(keys: Keys<'_>, key: &[u8], usual: Write) -> Result<Write, StoreError> {
    Ok(StreamCut::of(keys, key)?.map_or(usual, StreamCut::mark))
}
