//! A block of a tree, and its stored form.
//!
//! ```text
//! block = level u8 | slot+
//! slot  = length u16 | key | written u48                                 at level 0
//!       | length u16 | key | child u48 | count u48 | oldest u48 | newest u48   count 0: not kept
//! ```

use bytes::{Buf, BufMut, Bytes};

/// A block with more bytes is split. Every change rewrites a leaf, so blocks are small: about 35
/// items, or 28 children.
const BLOCK_BYTES_MAX: usize = 1024;

/// A block with fewer slots is not split, however long its keys are: each half must branch.
const SPLIT_SLOTS_MIN: usize = 4;

const NUMBER_BYTES: usize = 6;

/// How many elements lie under a slot, and when they were written, in milliseconds since the Unix
/// epoch. The times tell whether an expiry has taken all of them or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Weight {
    pub(super) count: u64,
    pub(super) oldest_ms: u64,
    pub(super) newest_ms: u64,
}

impl Weight {
    const NOTHING: Self = Self {
        count: 0,
        oldest_ms: u64::MAX,
        newest_ms: 0,
    };

    pub(super) fn one(written_ms: u64) -> Self {
        Self {
            count: 1,
            oldest_ms: written_ms,
            newest_ms: written_ms,
        }
    }

    fn with(self, more: Self) -> Self {
        Self {
            count: self.count.saturating_add(more.count),
            oldest_ms: self.oldest_ms.min(more.oldest_ms),
            newest_ms: self.newest_ms.max(more.newest_ms),
        }
    }
}

/// An element in a leaf, or a child in any other block.
#[derive(Clone, Debug)]
pub(super) struct BlockSlot {
    /// The sort key, or a lower bound of the child's keys. That of a first child means nothing.
    pub(super) key: Bytes,
    /// The number of the child; 0 in a leaf.
    pub(super) child: u64,
    /// Not kept on the way to the first and to the last leaf. So a push or a pop rewrites one
    /// block, however high the tree is.
    pub(super) weight: Option<Weight>,
}

/// A block. A stored one is never empty.
#[derive(Clone, Debug, Default)]
pub(super) struct OrderBlock {
    /// 0 for a leaf, otherwise one more than that of its children.
    pub(super) level: u8,
    pub(super) slots: Vec<BlockSlot>,
}

impl OrderBlock {
    /// The slot of the child that covers `key`; in a leaf, the number of smaller keys.
    pub(super) fn slot_for(&self, key: &[u8]) -> usize {
        match self.slots.split_first() {
            Some((_, rest)) if self.level > 0 => rest.partition_point(|slot| *slot.key <= *key),
            _ => self.slots.partition_point(|slot| *slot.key < *key),
        }
    }

    /// The weight of all slots, if all of them keep theirs.
    pub(super) fn weight(&self) -> Option<Weight> {
        self.slots
            .iter()
            .try_fold(Weight::NOTHING, |sum, slot| Some(sum.with(slot.weight?)))
    }

    /// Takes the upper half out of a block that is too large. Returns it with a lower bound of its
    /// keys.
    pub(super) fn split(&mut self) -> Option<(Bytes, Self)> {
        if self.slots.len() < SPLIT_SLOTS_MIN || self.bytes() <= BLOCK_BYTES_MAX {
            return None;
        }
        let half = self.slots.len() / 2;
        let mut bound = self.slots[half].key.clone();
        if self.level == 0 {
            let pairs = self.slots[half - 1].key.iter().zip(&bound);
            let common = pairs.take_while(|(left, right)| left == right).count();
            bound.truncate(common + 1);
        }
        Some((
            bound,
            Self {
                level: self.level,
                slots: self.slots.split_off(half),
            },
        ))
    }

    fn bytes(&self) -> usize {
        let keys: usize = self.slots.iter().map(|slot| slot.key.len()).sum();
        1 + keys + self.slots.len() * slot_bytes(self.level)
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.bytes());
        out.put_u8(self.level);
        for slot in &self.slots {
            // A sort key is shorter than the name of its row, which has at most 64 KiB.
            out.put_u16(slot.key.len() as u16);
            out.put_slice(&slot.key);
            let weight = slot.weight.unwrap_or(Weight::NOTHING);
            if self.level > 0 {
                for number in [slot.child, weight.count, weight.oldest_ms] {
                    out.put_uint(number, NUMBER_BYTES);
                }
            }
            out.put_uint(weight.newest_ms, NUMBER_BYTES);
        }
        out.into()
    }

    pub(super) fn decode(bytes: &Bytes) -> Option<Self> {
        let (&level, mut rest) = bytes.split_first()?;
        let mut slots = Vec::new();
        while !rest.is_empty() {
            let length = rest.try_get_u16().ok()?;
            let key;
            (key, rest) = rest.split_at_checked(length.into())?;
            let mut number = || rest.try_get_uint(NUMBER_BYTES).ok();
            let (child, weight) = match level {
                0 => (0, Weight::one(number()?)),
                _ => (
                    number()?,
                    Weight {
                        count: number()?,
                        oldest_ms: number()?,
                        newest_ms: number()?,
                    },
                ),
            };
            slots.push(BlockSlot {
                key: bytes.slice_ref(key),
                child,
                weight: (weight.count > 0).then_some(weight),
            });
        }
        (!slots.is_empty()).then_some(Self { level, slots })
    }
}

/// Bytes of a slot besides its key.
fn slot_bytes(level: u8) -> usize {
    size_of::<u16>() + NUMBER_BYTES * if level == 0 { 1 } else { 4 }
}
