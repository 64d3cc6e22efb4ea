//! Limits the rate of warnings, so that strangers cannot fill the log.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The shortest time between two warnings of one kind. Warnings in between are only counted.
const PAUSE: Duration = Duration::from_secs(10);

/// For each kind of warning, when it was logged last and how many were suppressed since. The kinds
/// are few and fixed: they are reasons, never addresses or other data that a stranger chooses.
#[derive(Debug, Default)]
pub struct Limiter {
    kinds: Mutex<BTreeMap<&'static str, (Instant, u64)>>,
}

impl Limiter {
    /// Whether a warning of this kind may be logged now. If so, returns how many of its kind were
    /// suppressed since the last one.
    pub fn admit(&self, kind: &'static str) -> Option<u64> {
        let now = Instant::now();
        let mut kinds = self.kinds.lock();
        match kinds.get_mut(kind) {
            Some((last, suppressed)) if now.duration_since(*last) < PAUSE => {
                *suppressed = suppressed.saturating_add(1);
                None
            }
            known => {
                let suppressed = known.map_or(0, |(_, suppressed)| *suppressed);
                kinds.insert(kind, (now, 0));
                Some(suppressed)
            }
        }
    }
}

/// Logs at a bounded rate: `log_limited!(limiter, "kind" => warn, fields, "message")`. The field `more` says
/// how many messages of the kind were suppressed.
macro_rules! log_limited {
    ($limiter:expr, $kind:expr => $level:ident, $($log:tt)+) => {
        if let Some(more) = $limiter.admit($kind) {
            netdb_config::log::$level!(more, $($log)+);
        }
    };
}
pub(crate) use log_limited;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_logged_once_per_pause() {
        let limiter = Limiter::default();
        assert_eq!(limiter.admit("a"), Some(0));
        assert_eq!(limiter.admit("b"), Some(0));
        assert_eq!((limiter.admit("a"), limiter.admit("a")), (None, None));
        let mut kinds = limiter.kinds.lock();
        let since = Instant::now().checked_sub(PAUSE).unwrap();
        kinds.get_mut("a").unwrap().0 = since;
        drop(kinds);
        assert_eq!(limiter.admit("a"), Some(2));
    }
}
