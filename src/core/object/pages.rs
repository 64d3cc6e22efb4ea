//! Long strings in pages, so that a change costs what it changes (PROTOCOL 8.3).
//!
//! The row of such a string has only its *head*: the length and the expiry time. The bytes are in rows
//! of their own, the pages. A page that is missing or short stands for zeros.
//!
//! The write that divides a string into pages leaves the *first* head, and names a new *generation*
//! of pages. Each later change keeps the first head beside its own, which counts only while the first
//! head is there. So a `DEL` or a `SET` wins over the changes that it has not seen. Otherwise such a
//! change would bring the string back without the pages that were deleted.
//!
//! If a deletion leaves pages for later steps, it writes a [tombstone](super::tombstone_row) for them. That
//! is a head without a first one, so the removal of expired keys finds it.

use std::ops::Range;

use bytes::Bytes;

use super::counter::Amendment;
use super::versions::{PagedHead, Version, VersionKind, Versions};

/// A change divides a string that is longer than this. Up to here, writing the whole string costs
/// little more than writing a head and a page.
pub const UNPAGED_BYTES_MAX: usize = 16 * 1024;

/// The string of a longer key is never divided, because the name of each page repeats the key.
pub const PAGED_KEY_BYTES_MAX: usize = 1024;

/// The longest string with pages, as in Redis: 2³² bits, and a bit field that begins at the last one.
pub const PAGED_BYTES_MAX: usize = 512 * 1024 * 1024 + 8;

/// The size of a page.
const PAGE_BYTES: usize = 4 * 1024;

/// Where [pages grow](PagedHead::has_growing_pages), each doubling of a string beyond 4 MiB adds so many.
const PAGES_PER_DOUBLING: usize = 512;

/// Most pages of one string that a step deletes. They hold the shard for some tens of milliseconds.
pub const DELETED_PAGES_MAX: usize = 4_096;

impl PagedHead {
    /// The bytes of the string that share a page with the byte at `offset`.
    pub fn page_around(self, offset: usize) -> Range<usize> {
        let size = if self.has_growing_pages {
            PAGE_BYTES.max((1 << offset.max(1).ilog2()) / PAGES_PER_DOUBLING)
        } else {
            PAGE_BYTES
        };
        let start = offset - offset % size;
        start..start.saturating_add(size)
    }

    /// The pages that have some of these bytes.
    pub fn pages_of(self, bytes: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        let first = (!bytes.is_empty()).then(|| self.page_around(bytes.start));
        std::iter::successors(first, move |page| {
            (page.end < bytes.end).then(|| self.page_around(page.end))
        })
    }
}

/// The positions from `start` to `end`, both included, among `length` of them. Negative positions count
/// from the end. As in Redis, a position before the first one means the first one, even for the end.
pub fn positions(length: usize, start: i64, end: i64) -> Range<usize> {
    let place = |at: i64| {
        let distance = usize::try_from(at.unsigned_abs()).map_or(length, |far| far.min(length));
        if at < 0 { length - distance } else { distance }
    };
    let behind = length.min(place(end) + 1);
    place(start).min(behind)..behind
}

impl Version {
    /// The head, if this version is that of a string with pages.
    pub fn head(&self) -> Option<PagedHead> {
        match self.part.as_deref()? {
            VersionKind::Paged(head) => Some(*head),
            _ => None,
        }
    }

    /// The length of the value, with or without pages.
    pub fn length(&self) -> usize {
        self.head()
            .map_or(self.value.len(), |head| head.length as usize)
    }

    /// This version of a string with pages, as a plain one with the string's bytes.
    #[must_use]
    pub fn with_value(&self, value: Bytes) -> Self {
        Self {
            expire_at_ms: self.ends_at_ms(),
            value,
            part: None,
            ..*self
        }
    }
}

impl Versions {
    /// The heads of strings with pages, whether they count or not.
    pub fn heads(&self) -> impl Iterator<Item = PagedHead> {
        self.iter().filter_map(|(_, version)| version.head())
    }

    /// Whether a version may be shown. Only a head may not: a first one that a later one follows, or a
    /// later one without its first.
    pub fn counts(&self, version: &Version) -> bool {
        version.head().is_none_or(|head| {
            let is_counterpart =
                |of: PagedHead| of.generation == head.generation && of.is_first != head.is_first;
            self.heads().any(is_counterpart) != head.is_first
        })
    }

    /// The times at which the versions expire. Heads that are all that is left of a deleted string have
    /// expired when they were written, so that the removal of expired keys finds them.
    pub fn ends_ms(&self) -> impl Iterator<Item = u64> {
        self.iter().filter_map(|(_, version)| {
            if self.counts(version) {
                return version.ends_at_ms();
            }
            let is_left_over = self.iter().all(|(_, other)| !self.counts(other));
            is_left_over.then(|| version.hlc.wall_ms())
        })
    }

    /// The write of a head, which keeps only the first head of its generation.
    pub fn with_head(&self, head: PagedHead) -> Amendment {
        let is_kept = |of: PagedHead| of.is_first && of.generation == head.generation;
        let mut kept = self.clone();
        kept.retain(|_, version| !head.is_first && version.head().is_some_and(is_kept));
        Amendment::of(kept, VersionKind::Paged(head))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn head(has_growing_pages: bool) -> PagedHead {
        PagedHead {
            has_growing_pages,
            ..(0, 0, 0, None).into()
        }
    }

    /// Stored pages are found by these bounds.
    #[test]
    fn the_bounds_of_pages_stay() {
        let (growing, equal) = (head(true), head(false));
        assert_eq!(growing.page_around(4_095), 0..4_096);
        assert_eq!(growing.page_around(4 << 20), 4 << 20..(4 << 20) + 8_192);
        assert_eq!(growing.page_around(100 << 20).len(), 131_072);
        assert_eq!(equal.page_around(100 << 20), 100 << 20..(100 << 20) + 4_096);
        assert_eq!(equal.pages_of(5..5).count(), 0);
    }

    proptest! {
        #[test]
        fn pages_cover_their_bytes_once(grows: bool, start in 0..PAGED_BYTES_MAX, length in 1..1_usize << 22) {
            let pages = Vec::from_iter(head(grows).pages_of(start..start + length));
            prop_assert!(pages[0].contains(&start));
            prop_assert!(pages[pages.len() - 1].contains(&(start + length - 1)));
            prop_assert!(pages.windows(2).all(|pair| pair[0].end == pair[1].start));
        }
    }
}
