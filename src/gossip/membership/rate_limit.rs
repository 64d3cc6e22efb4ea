//! Limits how often an action is repeated for the same address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use netdb_core::machine::Instant;

/// Maximum number of remembered addresses; above it, new addresses must wait.
const ADDRS_MAX: usize = 64;

/// The time of the last action for each address.
#[derive(Debug)]
pub(crate) struct RateLimit {
    pause: Duration,
    last: BTreeMap<SocketAddr, Instant>,
}

impl RateLimit {
    /// Allows one action per `pause` and address.
    pub(crate) fn every(pause: Duration) -> Self {
        Self {
            pause,
            last: BTreeMap::new(),
        }
    }

    /// Whether an action for `addr` is allowed now. If so, records it.
    pub(crate) fn is_due(&mut self, now: Instant, addr: SocketAddr) -> bool {
        let pause = self.pause;
        self.last.retain(|_, at| now.since(*at) < pause);
        if self.last.contains_key(&addr) || self.last.len() >= ADDRS_MAX {
            return false;
        }
        self.last.insert(addr, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_secs(60);

    #[test]
    fn each_address_once_per_pause() {
        let mut seldom = RateLimit::every(PAUSE);
        let addr = "10.0.0.1:1".parse().unwrap();
        assert!(seldom.is_due(Instant::ZERO, addr));
        assert!(!seldom.is_due(Instant::ZERO + PAUSE / 2, addr));
        assert!(seldom.is_due(Instant::ZERO + PAUSE, addr));
        for port in 1..1_000 {
            seldom.is_due(Instant::ZERO + PAUSE, SocketAddr::new(addr.ip(), port));
        }
        assert_eq!(seldom.last.len(), ADDRS_MAX);
    }
}
