//! Links that a test has cut.
//!
//! Only a build with the feature `testing` can cut links; in any other build [`is_cut`] is a constant
//! and costs nothing. With the feature, the environment variable `NETDB_CHAOS_BLOCKED` names a file
//! with cluster addresses, one per line, and this node sends nothing to them: datagrams are lost,
//! bytes of streams stay in the buffer, and no stream opens. Only the sending side is cut: one
//! node's file cuts a link in one direction, the files of both nodes cut it in both.
//! `scripts/chaos.sh` writes the files.

/// Whether nothing may be sent to `peer`.
#[cfg(not(feature = "testing"))]
pub(crate) const fn is_cut(_peer: std::net::SocketAddr) -> bool {
    false
}

#[cfg(feature = "testing")]
pub(crate) use switch::is_cut;

#[cfg(feature = "testing")]
mod switch {
    use std::collections::BTreeSet;
    use std::net::SocketAddr;
    use std::path::{Path, PathBuf};
    use std::sync::LazyLock;
    use std::time::Duration;

    use netdb_config::log::{info, warn};
    use parking_lot::RwLock;

    /// The environment variable with the path of the file.
    const VARIABLE: &str = "NETDB_CHAOS_BLOCKED";

    /// How often the file is read again.
    const INTERVAL: Duration = Duration::from_millis(50);

    static CUT: LazyLock<&'static RwLock<BTreeSet<SocketAddr>>> = LazyLock::new(watch);

    pub(crate) fn is_cut(peer: SocketAddr) -> bool {
        CUT.read().contains(&peer)
    }

    /// Starts a thread that reads the file again and again, for as long as the process lives.
    fn watch() -> &'static RwLock<BTreeSet<SocketAddr>> {
        let cut: &'static RwLock<_> = Box::leak(Box::default());
        let Some(path) = std::env::var_os(VARIABLE).map(PathBuf::from) else {
            return cut;
        };
        warn!(path = %path.display(), "chaos: links of this node can be cut");
        *cut.write() = addresses(&path);
        std::thread::spawn(move || {
            loop {
                std::thread::sleep(INTERVAL);
                let now = addresses(&path);
                if now != *cut.read() {
                    info!(links = now.len(), "chaos: links cut");
                    *cut.write() = now;
                }
            }
        });
        cut
    }

    /// The addresses in the file; none if there is no file.
    fn addresses(path: &Path) -> BTreeSet<SocketAddr> {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }
}
