//! Partition numbers as text: `0-5,7`.

use std::collections::BTreeSet;
use std::fmt;

/// A set of partitions. Formatted as ascending ranges, `0-5,7`; the empty set is the empty string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges(pub BTreeSet<u16>);

impl Ranges {
    /// Parses the output of [`Display`](fmt::Display); `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let mut all = BTreeSet::new();
        for range in text.split(',').filter(|_| !text.is_empty()) {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
            // Each range must begin above the previous one, so that no text is longer than needed.
            if first > last || all.last().is_some_and(|before| *before >= first) {
                return None;
            }
            all.extend(first..=last);
        }
        Some(Self(all))
    }
}

impl FromIterator<u16> for Ranges {
    fn from_iter<I: IntoIterator<Item = u16>>(partitions: I) -> Self {
        Self(partitions.into_iter().collect())
    }
}

impl fmt::Display for Ranges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = Vec::from_iter(&self.0);
        let runs = all
            .chunk_by(|one, next| *next - *one == 1)
            .map(|run| match run {
                [first, .., last] => format!("{first}-{last}"),
                _ => run[0].to_string(),
            });
        f.write_str(&Vec::from_iter(runs).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn what_is_shown_is_read(partitions in prop::collection::btree_set(0u16..40, 0..40)) {
            let ranges = Ranges(partitions);
            prop_assert_eq!(Ranges::parse(&ranges.to_string()), Some(ranges));
        }

        #[test]
        fn anything_is_read_without_harm(text in "[0-9,-]{0,12}") {
            if let Some(ranges) = Ranges::parse(&text) {
                prop_assert_eq!(Ranges::parse(&ranges.to_string()), Some(ranges));
            }
        }
    }

    #[test]
    fn neighbours_are_one_range() {
        let shown = |partitions: &[u16]| partitions.iter().copied().collect::<Ranges>().to_string();
        assert_eq!(shown(&[]), "");
        assert_eq!(shown(&[7, 0, 1, 2, 65_535]), "0-2,7,65535");
        assert_eq!(shown(&[65_534, 65_535]), "65534-65535");
        for wrong in [
            "-", ",", "1,", "2-1", "1,1", "3,1-2", "65536", "a", "1--2", " 1",
        ] {
            assert_eq!(Ranges::parse(wrong), None, "{wrong}");
        }
    }
}
