//! The sums with which requests and replies estimate their sizes.

use bytes::Bytes;

/// The bytes of all these strings, or of the one that an option has.
pub(crate) fn total_len<'a>(strings: impl IntoIterator<Item = &'a Bytes>) -> usize {
    strings.into_iter().map(Bytes::len).sum()
}

/// The bytes of these elements with their values.
pub(crate) fn elements_len(elements: &[(Bytes, Bytes)]) -> usize {
    elements
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum()
}
