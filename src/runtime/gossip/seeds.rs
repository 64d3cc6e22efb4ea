//! Resolves the names of the seeds, repeatedly.
//!
//! A name may not resolve yet, or resolve to other addresses later, so this never ends. It is a
//! task of its own because a lookup can take seconds.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::HostPort;
use netdb_config::log::debug;
use netdb_gossip::membership::Input;
use tokio::time::{sleep, timeout};

use crate::core::Core;
use crate::net::limiter::log_limited;

/// How often names are resolved while every one has an address.
const REFRESH: Duration = Duration::from_secs(30);

/// How often names are resolved while some name has no address, or a new node is alone.
const RETRY: Duration = Duration::from_secs(1);

/// How long one lookup may take.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Most addresses taken from one name. A name for a whole cluster may have as many addresses as the
/// cluster has members; a few of them are enough.
const ADDRESSES_PER_NAME_MAX: usize = 16;

/// Keeps membership's list of seed addresses up to date: those of the configured seeds, the guessed
/// ones, and the last known addresses of other members.
pub(crate) async fn run(core: Arc<Core>) {
    let mut told = Vec::new();
    let mut seeds = core.seeds.lock().clone();
    loop {
        for (seed, found) in &mut seeds.named {
            *found = resolve(seed, core.profile.cluster_addr).await;
            if let Err(reason) = found {
                log_limited!(core, "seed" => warn, %seed, reason,
                    "a seed has no address yet; trying again"
                );
            }
        }
        core.seeds.lock().named.clone_from(&seeds.named);
        let found = seeds.named.iter().flat_map(|(_, found)| found).flatten();
        let mut addrs: Vec<SocketAddr> = found.chain(&seeds.guessed).copied().collect();
        addrs.extend(core.contacts());
        addrs.sort_unstable();
        addrs.dedup();
        if addrs != told {
            debug!(?addrs, "seeds");
            told.clone_from(&addrs);
            if core.commands.send(Input::Seeds(addrs)).await.is_err() {
                return;
            }
        }
        if seeds.named.is_empty() && core.store.identity.is_none() {
            return;
        }
        let is_complete = seeds.named.iter().all(|(_, found)| found.is_ok());
        // A name for the whole cluster may have had only the address of this node.
        let is_alone = core.roster().active_others().next().is_none()
            && core
                .data
                .cluster()
                .founding()
                .0
                .is_none_or(|one| one.is_provisional());
        sleep(if is_complete && !is_alone {
            REFRESH
        } else {
            RETRY
        })
        .await;
    }
}

/// The addresses of one seed to which a node at `own` can send.
pub(crate) async fn resolve(seed: &HostPort, own: SocketAddr) -> Result<Vec<SocketAddr>, String> {
    let lookup = tokio::net::lookup_host((seed.host.as_str(), seed.port));
    let found = timeout(LOOKUP_TIMEOUT, lookup)
        .await
        .map_err(|_| format!("the lookup took more than {LOOKUP_TIMEOUT:?}"))?
        .map_err(|error| error.to_string())?;
    let addrs: Vec<SocketAddr> = found
        .filter(|addr| addr.is_ipv4() == own.is_ipv4())
        .take(ADDRESSES_PER_NAME_MAX)
        .collect();
    if addrs.is_empty() {
        let family = if own.is_ipv4() { "IPv4" } else { "IPv6" };
        return Err(format!("it has no {family} address"));
    }
    Ok(addrs)
}
