//! A leaf as the engine in memory keeps it: each slot as its difference from the slot before it.

use super::{BLOCK_BYTES_MAX, OrderBlock, USUAL_SLOTS_MAX};
use crate::maps::{DELTA_NAME_BYTES_MAX, DeltaName, put_delta};

impl OrderBlock {
    /// The packed form of a leaf with short keys. Other blocks are few, and most descents read them,
    /// so they stay as they are.
    pub(crate) fn packed(&self) -> Option<Vec<u8>> {
        let mut out = (self.level == 0).then(|| Vec::with_capacity(self.encoded.len()))?;
        let mut before = &[][..];
        for slot in (0..self.len()).map(|at| self.slot_as_stored(at)) {
            if slot.len() > DELTA_NAME_BYTES_MAX {
                return None;
            }
            put_delta(&mut out, before, slot);
            before = slot;
        }
        Some(out)
    }

    pub(crate) fn unpacked(mut packed: &[u8]) -> Self {
        let mut leaf = Self {
            level: 0,
            encoded: Vec::with_capacity(BLOCK_BYTES_MAX),
            starts: Vec::with_capacity(USUAL_SLOTS_MAX),
        };
        let mut slot = DeltaName::new(&[]);
        while !packed.is_empty() {
            slot.advance(&mut packed);
            leaf.starts.push(leaf.encoded.len());
            leaf.encoded.extend_from_slice(slot.as_ref());
        }
        leaf
    }
}
