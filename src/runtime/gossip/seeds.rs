//! Resolves the names of the seeds, repeatedly.
//!
//! A name may not resolve yet, or resolve to other addresses later, so this never ends. It is a
//! task of its own because a lookup can take seconds.
//!
//! Reports to the user which seeds a node has not joined, and why.
//!
//! A node that has seeds and joined none of them serves alone. That is right for the first node and
//! a mistake otherwise, so the node logs it, with the reason as far as it can be known. The reason also
//! says whether the node may decide alone ([`MissingSeeds`]).

use std::io::ErrorKind::{HostUnreachable, NetworkDown, NetworkUnreachable, TimedOut};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use netdb_config::HostPort;
use netdb_config::log::{debug, warn};
use netdb_gossip::membership::{Input, SeedState};
use netdb_gossip::wire::{Handshake, PEERS};
use netdb_node::MissingSeeds;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::core::Core;
use crate::system::limiter::log_limited;
use crate::transport::introduction::entropy;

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

/// How long a seed may take to answer before its TCP port is examined.
const LOOK_WAIT: Duration = Duration::from_secs(1);

/// First and longest pause between two warnings; the pause doubles in between. Mistakes happen at
/// the start, but the log may be read an hour later.
const WARN_PAUSE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(1_800));

/// The reason for a seed that does not answer datagrams, unless its TCP port says more.
const NO_ANSWER: &str = "no answer";

impl Core {
    /// Whether every seed of this node is a member of its cluster.
    pub(crate) fn found_seeds(&self) -> bool {
        let (seeds, roster) = (self.seeds.lock(), self.roster());
        let state = |addr: &SocketAddr| roster.seeds.get(addr).cloned().unwrap_or_default();
        if seeds.named.is_empty() {
            let mut guessed = seeds.guessed.iter();
            return guessed.any(|addr| state(addr) == SeedState::Member);
        }
        let mut found = 0;
        for (seed, addrs) in &seeds.named {
            let states: Vec<SeedState> = addrs.iter().flatten().map(state).collect();
            let is_self = states.contains(&SeedState::Myself);
            // A host name may stand for the whole cluster, and soon resolve to other members too.
            let is_address = seed.host.parse::<IpAddr>().is_ok();
            if states.contains(&SeedState::Member) || is_self && is_address {
                found += 1;
            } else if !is_self {
                return false;
            }
        }
        found > 0
    }

    /// Whether this node is new and alone, and is none of its seeds: its clients would miss the cluster's data.
    pub(crate) fn awaits_seeds(&self) -> bool {
        let named = self.seeds.lock().named.len();
        self.data
            .cluster()
            .founding()
            .0
            .is_some_and(|one| one.is_provisional())
            && !self.lonely_words().is_empty()
            && self.missing_seeds().len() == named
    }

    /// The seeds that are not members, each with its addresses and the reason.
    fn missing_seeds(&self) -> Vec<(String, Vec<SocketAddr>, String)> {
        let (seeds, roster) = (self.seeds.lock(), self.roster());
        let missing = seeds.named.iter().filter_map(|(seed, addrs)| {
            let mut why = match addrs {
                Ok(_) => NO_ANSWER.to_owned(),
                Err(reason) => reason.clone(),
            };
            for addr in addrs.iter().flatten() {
                match roster.seeds.get(addr) {
                    Some(SeedState::Member | SeedState::Myself) => return None,
                    Some(SeedState::Refused(reason)) => why = reason.to_string(),
                    Some(SeedState::Silent) | None => {}
                }
            }
            Some((seed.to_string(), addrs.clone().unwrap_or_default(), why))
        });
        missing.collect()
    }

    /// The seeds that have not been joined, as text, if this node is alone; otherwise empty.
    pub(crate) fn lonely_words(&self) -> String {
        let is_alone = self.roster().active_others().next().is_none();
        let missing = self.missing_seeds().into_iter().filter(|_| is_alone);
        let words = missing.map(|(seed, _, reason)| format!("{seed}: {reason}"));
        words.collect::<Vec<_>>().join("; ")
    }
}

/// Warns while this node is alone although it has seeds, and tells its data what is known of them.
/// Ends when it has joined.
pub(crate) async fn report(core: Arc<Core>) {
    let (mut pause, mut warning_due) = (WARN_PAUSE.0, Instant::now());
    if !core.missing_seeds().is_empty() {
        core.data.cluster().note_seeds(MissingSeeds::Silent);
    }
    sleep(LOOK_WAIT).await;
    while !core.stopping.is_cancelled() && core.roster().active_others().next().is_none() {
        let (mut worst, warns) = (MissingSeeds::None, warning_due <= Instant::now());
        for (seed, addrs, mut reason) in core.missing_seeds() {
            let mut missing = MissingSeeds::Absent;
            let is_unexplained = reason == NO_ANSWER;
            for addr in addrs.into_iter().filter(|_| is_unexplained) {
                let (why, there) = look(&core, addr).await;
                why.clone_into(&mut reason);
                missing = there;
                if missing == MissingSeeds::Silent {
                    break;
                }
            }
            worst = worst.max(missing);
            if warns {
                warn!(seed, reason, "joined nobody: this node serves alone");
            }
        }
        core.data.cluster().note_seeds(worst);
        if warns {
            (warning_due, pause) = (Instant::now() + pause, (pause * 2).min(WARN_PAUSE.1));
        }
        // Decisions may wait for what the seeds show, so they are looked at more often than logged.
        match core.data.view().is_provisional {
            true => sleep(WARN_PAUSE.0).await,
            false => sleep_until(warning_due).await,
        }
    }
}

/// Finds out from the TCP port of a seed why it does not answer datagrams, and whether a node of this
/// cluster may run there.
async fn look(core: &Core, addr: SocketAddr) -> (&'static str, MissingSeeds) {
    use MissingSeeds::{Absent, Silent};
    let unreachable = [HostUnreachable, NetworkDown, NetworkUnreachable, TimedOut];
    let stream = match timeout(LOOK_WAIT, TcpStream::connect(addr)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) if !unreachable.contains(&error.kind()) => {
            return ("nothing listens there", Absent);
        }
        _ => return ("it cannot be reached", Silent),
    };
    let Ok((_, greeting)) = Handshake::initiator(&core.profile.keys, PEERS, entropy()) else {
        return (NO_ANSWER, Silent);
    };
    match answer(stream, &greeting).await {
        Some(0) => (
            "it does not open what this node says: another cluster name or key",
            Absent,
        ),
        Some(_) => (
            "it answers by TCP and not by UDP: does a firewall drop datagrams?",
            Silent,
        ),
        None if pings(addr).await => (
            "that is a client port; give the node's cluster port",
            Absent,
        ),
        None => (NO_ANSWER, Silent),
    }
}

/// Whether the address answers like a client port.
async fn pings(addr: SocketAddr) -> bool {
    let Ok(stream) = TcpStream::connect(addr).await else {
        return false;
    };
    let read = answer(stream, b"PING\r\n").await;
    read.is_some_and(|read| read > 0)
}

/// How many bytes come back in response to `question`; none if nothing arrives in time.
async fn answer(mut stream: TcpStream, question: &[u8]) -> Option<usize> {
    stream.write_all(question).await.ok()?;
    let mut buffer = [0; 64];
    let read = timeout(LOOK_WAIT, stream.read(&mut buffer)).await.ok()?;
    Some(read.unwrap_or(0))
}
