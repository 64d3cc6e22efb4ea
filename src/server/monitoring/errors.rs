//! Error replies by their code.

use std::sync::OnceLock;

use netdb_runtime::Counter;

use crate::failure::quoted;

/// Most codes that are told apart. The server has about twenty.
const CODES_MAX: usize = 64;

/// Longest code; the first word of an error without a code is cut.
const CODE_BYTES_MAX: usize = 32;

/// How many error replies were sent, by code. A code takes the first free place when it first
/// appears, so counting needs no lock.
#[derive(Debug)]
pub struct ErrorStats([OnceLock<(String, Counter)>; CODES_MAX]);

impl Default for ErrorStats {
    fn default() -> Self {
        Self([const { OnceLock::new() }; CODES_MAX])
    }
}

impl ErrorStats {
    /// Counts an error reply, given as it is sent: `-CODE text`.
    pub(super) fn count(&self, reply: &[u8]) {
        let text = reply.strip_prefix(b"-").unwrap_or(reply);
        let mut words = text.split(|byte| !byte.is_ascii_alphanumeric() && !b"_-.".contains(byte));
        let code = words.next().unwrap_or_default();
        let code = code.get(..CODE_BYTES_MAX).unwrap_or(code);
        for place in &self.0 {
            let (known, count) =
                place.get_or_init(|| (quoted(code, CODE_BYTES_MAX), Counter::default()));
            if known.as_bytes() == code {
                return count.one();
            }
        }
    }

    /// Every code that was sent, and how often.
    pub fn by_code(&self) -> impl Iterator<Item = (&str, u64)> {
        let known = self.0.iter().filter_map(OnceLock::get);
        let counts = known.map(|(code, count)| (code.as_str(), count.value()));
        counts.filter(|(_, count)| *count > 0)
    }

    /// All error replies together.
    pub fn sum(&self) -> u64 {
        self.by_code().map(|(_, count)| count).sum()
    }

    pub fn reset(&self) {
        let known = self.0.iter().filter_map(OnceLock::get);
        known.for_each(|(_, count)| count.reset());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_counted_by_code_and_codes_are_bounded() {
        let errors = ErrorStats::default();
        errors.count(b"-ERR syntax error\r\n");
        errors.count(b"-WRONGTYPE Operation\r\n");
        errors.count(b"-ERR no\r\n");
        let counts: Vec<_> = errors.by_code().collect();
        assert_eq!(counts, [("ERR", 2), ("WRONGTYPE", 1)]);
        assert_eq!(errors.sum(), 3);
        errors.reset();
        assert_eq!(errors.by_code().count(), 0);
        errors.count(b"-OVER_LIMIT: try later\r\n");
        assert_eq!(Vec::from_iter(errors.by_code()), [("OVER_LIMIT", 1)]);
        for n in 0..1_000 {
            errors.count(format!("-{n}{}\r\n", "x".repeat(1_000)).as_bytes());
        }
        assert!(errors.by_code().count() <= CODES_MAX);
        assert!(
            errors
                .by_code()
                .all(|(code, _)| code.len() <= CODE_BYTES_MAX)
        );
    }
}
