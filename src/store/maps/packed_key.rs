//! A key in 24 bytes.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

/// What is left of 24 bytes beside the variant and the length.
const INLINE_BYTES_MAX: usize = 22;

/// A key that needs no allocation if it is short. Clones of a long one share their bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PackedKey {
    /// The length, and the bytes followed by zeros.
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Shared(Arc<[u8]>),
}

impl PackedKey {
    pub(crate) fn new(key: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES_MAX];
        let Some(used) = bytes.get_mut(..key.len()) else {
            return Self::Shared(key.into());
        };
        used.copy_from_slice(key);
        Self::Inline(key.len() as u8, bytes)
    }
}

impl Deref for PackedKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for PackedKey {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Ord for PackedKey {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(other)
    }
}

impl PartialOrd for PackedKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_compare_like_their_bytes_on_both_sides_of_the_limit() {
        assert_eq!(size_of::<PackedKey>(), 24);
        let keys: Vec<_> = (0..30)
            .flat_map(|length| [vec![0; length], vec![1; length]])
            .collect();
        for one in &keys {
            for other in &keys {
                let (left, right) = (PackedKey::new(one), PackedKey::new(other));
                assert_eq!(*left, **one);
                assert_eq!(
                    (left.cmp(&right), left == right),
                    (one.cmp(other), one == other)
                );
            }
        }
    }
}
