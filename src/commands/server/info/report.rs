//! The data for the sections of `INFO`, and the text that they write.

use std::collections::BTreeMap;
use std::fmt::Write;

use netdb_runtime::Status;
use netdb_server::monitoring::process::ProcessMemory;
use netdb_server::state::ServerState;

/// The data for the sections.
pub(super) struct InfoSources<'a> {
    pub(super) shared: &'a ServerState,
    pub(super) status: Status,
    /// The keys and the expiry times of each database that has keys.
    pub(super) databases: BTreeMap<u8, (u64, u64)>,
    pub(super) has_joined: bool,
    /// The client's database.
    pub(super) database: u8,
    /// What counts towards the limits, if there are any: in all, and by database.
    pub(super) limited_bytes: Option<(u64, Vec<u64>)>,
    /// None on systems that do not tell.
    pub(super) memory: Option<ProcessMemory>,
    /// Microseconds since the Unix epoch, by the clock that decides about expiry.
    pub(super) now_us: u64,
}

impl InfoSources<'_> {
    /// A counter of the node, by its name in `NETDB STATUS`.
    pub(super) fn counter(&self, name: &str) -> u64 {
        let mut counters = self.status.counters.iter();
        let found = counters.find(|(known, _)| *known == name);
        found.map_or(0, |(_, count)| *count)
    }
}

/// Lines of `name:value` under titles.
#[derive(Default)]
pub(super) struct Text(String);

impl Text {
    pub(super) fn title(&mut self, name: &str) {
        if !self.0.is_empty() {
            self.0.push_str("\r\n");
        }
        let _ = write!(self.0, "# {name}\r\n");
    }

    pub(super) fn line(&mut self, name: &str, value: impl std::fmt::Display) {
        let _ = write!(self.0, "{name}:{value}\r\n");
    }

    /// A number of bytes, and the same for people: `1536` and `1.50K`.
    pub(super) fn bytes(&mut self, name: &str, bytes: u64) {
        self.line(name, bytes);
        self.line(&format!("{name}_human"), human(bytes));
    }

    pub(super) fn into_string(self) -> String {
        self.0
    }
}

/// Bytes as Redis shows them to people.
pub(super) fn human(bytes: u64) -> String {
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

/// `part` of `whole` in percent; 0 of nothing.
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
