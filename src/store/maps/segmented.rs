//! A vector that grows without moving its items.
//!
//! All partitions of a node fill at the same pace. With plain vectors they would all double at once, and
//! leave as much memory unused, and as much again for the allocator to give back.

use std::ops::{Index, IndexMut};

/// The items of a full segment. The list of segments is then small enough for the processor's cache.
const SEGMENT_ITEMS: usize = 256;

#[derive(Clone, Debug, Default)]
pub(super) struct SegmentedVec<T> {
    /// All segments but the last are full.
    segments: Vec<Vec<T>>,
}

impl<T> SegmentedVec<T> {
    pub(super) fn len(&self) -> usize {
        let full = self.segments.len().saturating_sub(1);
        full * SEGMENT_ITEMS + self.segments.last().map_or(0, Vec::len)
    }

    pub(super) fn push(&mut self, item: T) {
        match self.segments.last_mut() {
            Some(last) if last.len() < SEGMENT_ITEMS => last.push(item),
            // The first segment grows like any vector, so that a partition with few rows stays small.
            None => self.segments.push(vec![item]),
            Some(_) => {
                self.segments.push(Vec::with_capacity(SEGMENT_ITEMS));
                self.push(item);
            }
        }
    }

    pub(super) fn into_items(self) -> impl Iterator<Item = T> {
        self.segments.into_iter().flatten()
    }
}

impl<T> Index<usize> for SegmentedVec<T> {
    type Output = T;

    fn index(&self, at: usize) -> &T {
        &self.segments[at / SEGMENT_ITEMS][at % SEGMENT_ITEMS]
    }
}

impl<T> IndexMut<usize> for SegmentedVec<T> {
    fn index_mut(&mut self, at: usize) -> &mut T {
        &mut self.segments[at / SEGMENT_ITEMS][at % SEGMENT_ITEMS]
    }
}
