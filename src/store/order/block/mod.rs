//! A block of a tree, and its stored form.
//!
//! ```text
//! block  = level u8 | slot+
//! slot   = length | key | written u48                                 at level 0
//!        | length | key | child u48 | count u48 | oldest u48 | newest u48   count 0: not kept
//! length = u16 below FFFF, or FFFF | u32
//! ```

mod packed;
mod patch;

use std::ops::Range;

use bytes::{Buf, BufMut};

/// A block with more bytes is split. Every step copies the leaves that it changes, so blocks
/// are small: about 35 items, or 28 children.
const BLOCK_BYTES_MAX: usize = 1024;

/// A block with fewer slots is not split, however long its keys are: each half must branch.
const SPLIT_SLOTS_MIN: usize = 4;

/// A leaf with more bytes has a long key, and is split even if it has only two slots. Otherwise each
/// change of a neighbour would write that key again.
const LONG_LEAF_BYTES: usize = 64 * 1024;

/// In the two-byte length field, says that the real length follows in four bytes.
const LONG_LENGTH: u16 = u16::MAX;

/// The initial capacity for the slots of a decoded block; few blocks have more.
const USUAL_SLOTS_MAX: usize = 40;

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
#[derive(Clone, Copy, Debug)]
pub(super) struct BlockSlot<'a> {
    /// The sort key, or a lower bound of the child's keys. The bound of a first child is ignored.
    pub(super) key: &'a [u8],
    /// The number of the child; 0 in a leaf.
    pub(super) child: u64,
    /// None on the paths to the first and to the last leaf, so that a push or a pop rewrites one
    /// block, however high the tree is.
    pub(super) weight: Option<Weight>,
}

/// A block. A stored one is never empty. Its slots stay encoded: a change touches only one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrderBlock {
    level: u8,
    encoded: Vec<u8>,
    /// Where each slot begins.
    starts: Vec<usize>,
}

impl OrderBlock {
    pub(super) fn at_level(level: u8) -> Self {
        Self {
            level,
            ..Self::default()
        }
    }

    /// An empty block with capacity for the slots of `self` and for the keys in `new`.
    pub(super) fn successor<'a>(&self, new: impl Iterator<Item = &'a [u8]>) -> Self {
        let add =
            |(slots, bytes), key: &[u8]| (slots + 1, bytes + slot_bytes(self.level, key.len()));
        let (slots, bytes) = new.fold((self.len(), self.encoded.len()), add);
        Self {
            level: self.level,
            encoded: Vec::with_capacity(bytes),
            starts: Vec::with_capacity(slots),
        }
    }

    /// Appends slots of another block.
    pub(super) fn extend_from(&mut self, other: &Self, slots: Range<usize>) {
        let (from, to) = (other.start(slots.start), self.encoded.len());
        (self.encoded).extend_from_slice(&other.encoded[from..other.start(slots.end)]);
        (self.starts).extend(other.starts[slots].iter().map(|start| start - from + to));
    }

    /// About how many bytes of memory the block takes.
    pub fn bytes(&self) -> usize {
        self.encoded.len() + self.len() * size_of::<usize>()
    }

    pub(super) fn len(&self) -> usize {
        self.starts.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    /// The key of the slot that begins at `start`, and all bytes after it.
    fn key_from(&self, start: usize) -> (&[u8], &[u8]) {
        let mut rest = &self.encoded[start..];
        let length = take_length(&mut rest).unwrap_or_default();
        rest.split_at(length)
    }

    pub(super) fn key(&self, at: usize) -> Option<&[u8]> {
        Some(self.key_from(*self.starts.get(at)?).0)
    }

    pub(super) fn slot(&self, at: usize) -> BlockSlot<'_> {
        let (key, rest) = self.key_from(self.starts[at]);
        let number = |nth: usize| {
            let [a, b, c, d, e, f] = rest.as_chunks::<NUMBER_BYTES>().0[nth];
            u64::from_be_bytes([0, 0, a, b, c, d, e, f])
        };
        let (child, weight) = match self.level {
            0 => (0, Weight::one(number(0))),
            _ => (
                number(0),
                Weight {
                    count: number(1),
                    oldest_ms: number(2),
                    newest_ms: number(3),
                },
            ),
        };
        BlockSlot {
            key,
            child,
            weight: (weight.count > 0).then_some(weight),
        }
    }

    pub(super) fn slots(&self) -> impl DoubleEndedIterator<Item = BlockSlot<'_>> {
        (0..self.len()).map(|at| self.slot(at))
    }

    /// The slot of the child that covers `key`; in a leaf, the number of smaller keys.
    pub(super) fn slot_for(&self, key: &[u8]) -> usize {
        match self.starts.split_first() {
            Some((_, rest)) if self.level > 0 => {
                rest.partition_point(|start| self.key_from(*start).0 <= key)
            }
            _ => self
                .starts
                .partition_point(|start| self.key_from(*start).0 < key),
        }
    }

    /// The weight of all slots, if all of them keep theirs.
    pub(super) fn weight(&self) -> Option<Weight> {
        self.slots()
            .try_fold(Weight::NOTHING, |sum, slot| Some(sum.with(slot.weight?)))
    }

    /// Where a slot begins, or would begin after the last one.
    fn start(&self, at: usize) -> usize {
        self.starts.get(at).copied().unwrap_or(self.encoded.len())
    }

    fn slot_as_stored(&self, at: usize) -> &[u8] {
        &self.encoded[self.start(at)..self.start(at + 1)]
    }

    pub(super) fn insert(&mut self, at: usize, slot: BlockSlot<'_>) {
        let (start, length) = (self.start(at), slot_bytes(self.level, slot.key.len()));
        let end = self.encoded.len();
        self.encoded.resize(end + length, 0);
        self.encoded.copy_within(start..end, start + length);
        self.starts[at..]
            .iter_mut()
            .for_each(|later| *later += length);
        self.starts.insert(at, start);
        let mut out = &mut self.encoded[start..];
        match short_length(slot.key.len()) {
            Some(length) => out.put_u16(length),
            None => {
                out.put_u16(LONG_LENGTH);
                // A sort key is shorter than the name of its row.
                out.put_u32(slot.key.len() as u32);
            }
        }
        out.put_slice(slot.key);
        if self.level > 0 {
            out.put_uint(slot.child, NUMBER_BYTES);
        }
        self.set_weight(at, slot.weight);
    }

    pub(super) fn set_weight(&mut self, at: usize, weight: Option<Weight>) {
        let Weight {
            count,
            oldest_ms,
            newest_ms,
        } = weight.unwrap_or(Weight::NOTHING);
        let numbers: &[u64] = if self.level == 0 {
            &[newest_ms]
        } else {
            &[count, oldest_ms, newest_ms]
        };
        let start = self.start(at + 1) - numbers.len() * NUMBER_BYTES;
        let mut out = &mut self.encoded[start..];
        numbers
            .iter()
            .for_each(|number| out.put_uint(*number, NUMBER_BYTES));
    }

    pub(super) fn remove(&mut self, at: usize) {
        let length = self.encoded.drain(self.start(at)..self.start(at + 1)).len();
        self.starts.remove(at);
        self.starts[at..]
            .iter_mut()
            .for_each(|later| *later -= length);
    }

    pub(super) fn is_oversized(&self) -> bool {
        let is_long_leaf = self.level == 0 && self.encoded.len() > LONG_LEAF_BYTES;
        let slots_min = if is_long_leaf { 2 } else { SPLIT_SLOTS_MIN };
        self.len() >= slots_min && self.encoded.len() >= BLOCK_BYTES_MAX
    }

    /// Takes blocks out of this one until none is too large, and adds them to `uppers` in their order,
    /// each with a lower bound of its keys.
    pub(super) fn split(&mut self, uppers: &mut Vec<(Vec<u8>, Self)>) {
        if self.is_oversized()
            && let Some((bound, mut upper)) = self.take_upper_half()
        {
            self.split(uppers);
            self.encoded.shrink_to_fit();
            self.starts.shrink_to_fit();
            let at = uppers.len();
            upper.split(uppers);
            uppers.insert(at, (bound, upper));
        }
    }

    fn take_upper_half(&mut self) -> Option<(Vec<u8>, Self)> {
        let half = self.len() / 2;
        let mut bound = self.key(half)?;
        if self.level == 0 {
            let pairs = self.key(half - 1)?.iter().zip(bound);
            let common = pairs.take_while(|(left, right)| left == right).count();
            bound = bound.get(..=common).unwrap_or(bound);
        }
        let bound = bound.to_vec();
        let cut = self.start(half);
        let upper = Self {
            level: self.level,
            encoded: self.encoded.split_off(cut),
            starts: self.starts.drain(half..).map(|start| start - cut).collect(),
        };
        Some((bound, upper))
    }

    /// The stored form.
    pub fn encode(&self) -> Vec<u8> {
        [&[self.level], &self.encoded[..]].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (&level, encoded) = bytes.split_first()?;
        let (mut starts, mut start) = (Vec::with_capacity(USUAL_SLOTS_MAX), 0);
        while start != encoded.len() {
            starts.push(start);
            let mut rest = encoded.get(start..)?;
            let length = take_length(&mut rest)?;
            start = (encoded.len() - rest.len() + numbers_bytes(level)).checked_add(length)?;
        }
        (!starts.is_empty()).then(|| Self {
            level,
            encoded: encoded.to_vec(),
            starts,
        })
    }

    /// 0 for a leaf, otherwise one more than that of its children.
    pub(super) fn level(&self) -> u8 {
        self.level
    }
}

/// The length of a key, if it fits two bytes.
fn short_length(length: usize) -> Option<u16> {
    u16::try_from(length)
        .ok()
        .filter(|length| *length != LONG_LENGTH)
}

/// Takes the length of a key from the start of its slot.
fn take_length(slot: &mut &[u8]) -> Option<usize> {
    match slot.try_get_u16().ok()? {
        LONG_LENGTH => usize::try_from(slot.try_get_u32().ok()?).ok(),
        length => Some(length.into()),
    }
}

/// Bytes of a slot whose key has this length.
fn slot_bytes(level: u8, length: usize) -> usize {
    let long = short_length(length).map_or(size_of::<u32>(), |_| 0);
    size_of::<u16>() + long + length + numbers_bytes(level)
}

/// Bytes of a slot after its key.
fn numbers_bytes(level: u8) -> usize {
    NUMBER_BYTES * if level == 0 { 1 } else { 4 }
}
