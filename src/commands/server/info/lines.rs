//! The lines of `INFO`.

use std::fmt::Display;

/// The line `name:value`.
pub(super) fn line(name: &str, value: impl Display) -> String {
    format!("{name}:{value}\r\n")
}

pub(super) fn lines(fields: &[(&str, &dyn Display)]) -> String {
    fields
        .iter()
        .map(|(name, value)| line(name, value))
        .collect()
}

/// A number of bytes, and the same for people: `1536` and `1.50K`.
pub(super) fn bytes(name: &str, bytes: u64) -> String {
    line(name, bytes) + &line(&format!("{name}_human"), human(bytes))
}

/// Bytes as Redis shows them to people.
fn human(bytes: u64) -> String {
    let mut amount = bytes as f64;
    for unit in ["B", "K", "M", "G", "T"] {
        if amount < 1_024.0 {
            return match unit {
                "B" => format!("{bytes}B"),
                _ => format!("{amount:.2}{unit}"),
            };
        }
        amount /= 1_024.0;
    }
    format!("{amount:.2}P")
}

/// `part` of `whole` in percent; 0 if `whole` is 0.
pub(crate) fn percent(part: u64, whole: u64) -> f64 {
    match whole {
        0 => 0.0,
        whole => 100.0 * part as f64 / whole as f64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_shown_as_in_redis() {
        let shown = [0, 1_023, 1_536, 990_560, 25_276_174_336].map(human);
        assert_eq!(shown, ["0B", "1023B", "1.50K", "967.34K", "23.54G"]);
        assert!((percent(1, 4) - 25.0).abs() < 1e-9);
        assert!(percent(1, 0).abs() < 1e-9);
    }
}
