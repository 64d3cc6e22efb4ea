//! How a block differs from its earlier state.
//!
//! ```text
//! patch = level u8 | piece* | hash u32             of the slots that result
//! piece = skipped u16 | kept u16 | added u16 | the added bytes
//! ```

use bytes::{Buf, BufMut};
use xxhash_rust::xxh3::xxh3_64;

use super::OrderBlock;

impl OrderBlock {
    /// The most [bytes](Self::bytes) of a block that is patched. Only long keys make a larger one.
    pub const PATCHED_BYTES_MAX: usize = 8 * 1024;

    /// The patch that turns `old` into this block. Both blocks must be within the
    /// [limit](Self::PATCHED_BYTES_MAX).
    pub fn patch_from(&self, old: &Self) -> Vec<u8> {
        let (mut patch, mut of_old, mut own) = (vec![self.level], 0, 0);
        let is_same = |of_old, own| old.slot_as_stored(of_old) == self.slot_as_stored(own);
        while own < self.len() {
            let skipped = old.start(of_old);
            while of_old < old.len() && old.key(of_old) <= self.key(own) && !is_same(of_old, own) {
                of_old += 1;
            }
            let kept = old.start(of_old);
            while own < self.len() && is_same(of_old, own) {
                (of_old, own) = (of_old + 1, own + 1);
            }
            let added = self.start(own);
            while own < self.len() && (of_old == old.len() || self.key(own) < old.key(of_old)) {
                own += 1;
            }
            let added = &self.encoded[added..self.start(own)];
            for bytes in [kept - skipped, old.start(of_old) - kept, added.len()] {
                patch.put_u16(bytes as u16);
            }
            patch.put_slice(added);
        }
        patch.put_u32(xxh3_64(&self.encoded) as u32);
        patch
    }

    /// The stored form of a block after a patch; none unless the patch was made for `old`.
    pub fn patched(old: &[u8], patch: &[u8]) -> Option<Vec<u8>> {
        let (mut pieces, hash) = patch.split_last_chunk()?;
        let (mut old, mut new) = (old.get(1..)?, Vec::with_capacity(old.len() + patch.len()));
        new.push(*pieces.split_off_first()?);
        while !pieces.is_empty() {
            let [skipped, kept, added] =
                [(); 3].map(|()| pieces.try_get_u16().ok().map(usize::from));
            old.split_off(..skipped?)?;
            new.extend_from_slice(old.split_off(..kept?)?);
            new.extend_from_slice(pieces.split_off(..added?)?);
        }
        (xxh3_64(&new[1..]) as u32 == u32::from_be_bytes(*hash)).then_some(new)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::order::block::{BlockSlot, Weight};

    fn block(level: u8, slots: impl Iterator<Item = (u8, u64)>) -> OrderBlock {
        let mut block = OrderBlock::at_level(level);
        for (key, ms) in slots {
            block.insert(
                block.len(),
                BlockSlot {
                    key: &[key; 20],
                    child: 1,
                    weight: Some(Weight::one(ms)),
                },
            );
        }
        block
    }

    #[test]
    fn a_push_and_a_pop_take_the_bytes_of_one_slot() {
        let [old, new] = [0..30, 1..31].map(|keys| block(0, keys.map(|key| (key, 1))));
        assert_eq!(new.patch_from(&old).len(), 1 + 6 + 28 + 4);
    }

    #[test]
    fn a_patch_gives_its_block_and_a_damaged_one_no_other() {
        let rng = &mut SmallRng::seed_from_u64(1);
        for _ in 0..2_000 {
            let [old, new] = [(); 2].map(|()| {
                let (level, share) = (rng.random_range(0..2), rng.random_range(0.0..1.0));
                let keys = Vec::from_iter((0..30).filter(|_| rng.random_bool(share)));
                block(
                    level,
                    keys.into_iter()
                        .map(|key| (key, rng.random_range(0..9) / 8)),
                )
            });
            let mut patch = new.patch_from(&old);
            assert_eq!(
                OrderBlock::patched(&old.encode(), &patch),
                Some(new.encode())
            );
            let at = rng.random_range(1..patch.len());
            patch[at] = rng.random();
            assert!(OrderBlock::patched(&old.encode(), &patch).is_none_or(|it| it == new.encode()));
        }
    }
}
