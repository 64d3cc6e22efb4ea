//! The seeds of a node: their addresses, and why the node has not joined them.
//!
//! A name may not resolve yet, or resolve to other addresses later, so names are resolved again and
//! again. That is a task of its own because a lookup can take seconds.
//!
//! A node that has seeds and joined none of them serves alone. That is right for the first node and
//! a mistake otherwise, so the node logs it, with the reason as far as it can be known. The reason also
//! says whether the node may decide alone ([`MissingSeeds`]).

use std::io::ErrorKind::{HostUnreachable, NetworkDown, NetworkUnreachable, TimedOut};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{debug, warn};
use netdb_config::{Config, HostPort};
use netdb_gossip::membership::{Input, SeedState};
use netdb_gossip::wire::{Handshake, PEERS};
use netdb_node::{MissingSeeds, Node};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::members::Members;
use crate::system::limiter::{Limiter, log_limited};
use crate::transport::introduction::entropy;
use crate::transport::ports;

/// How often names are resolved while every one has an address.
const REFRESH: Duration = Duration::from_secs(30);

/// How often names are resolved while some name has no address, or a new node is alone.
const RETRY: Duration = Duration::from_secs(1);

/// How long one lookup may take.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Most addresses taken from one name. A name for a whole cluster may have as many addresses as the
/// cluster has members; a few of them are enough.
const ADDRESSES_PER_NAME_MAX: usize = 16;

/// How long seeds may stay silent before a node is ready alone.
pub(crate) const SILENT_SEEDS_WAIT: Duration = Duration::from_secs(2);

/// How long a node without seeds waits for the addresses that it guesses on its own machine.
const GUESSED_SEEDS_WAIT: Duration = Duration::from_millis(600);

/// How long joining may take once a node has answered. A node that restarts at once may have to
/// wait until its previous start has been declared failed.
pub(crate) const JOIN_WAIT: Duration = Duration::from_secs(10);

/// A seed as it was configured, with its addresses or the reason why it has none.
type NamedSeed = (HostPort, Result<Vec<SocketAddr>, String>);

/// The seeds of this node.
pub(crate) struct Seeds {
    members: Arc<Members>,
    node: Arc<Node>,
    named: Mutex<Vec<NamedSeed>>,
    /// Addresses on its own machine that a node without seeds tries.
    guessed: Vec<SocketAddr>,
    ready_wait: Duration,
}

impl Seeds {
    pub(crate) fn new(config: &Config, members: Arc<Members>, node: Arc<Node>) -> Self {
        let unknown = || Err("its address is being looked up".to_owned());
        let named = config.seeds.iter().map(|seed| (seed.clone(), unknown()));
        let guessed = ports::automatic_seeds(config, members.profile().cluster_addr);
        let ready_wait = if !config.seeds.is_empty() || !members.contacts().is_empty() {
            SILENT_SEEDS_WAIT
        } else if guessed.is_empty() {
            Duration::ZERO
        } else {
            GUESSED_SEEDS_WAIT
        };
        Self {
            members,
            node,
            named: Mutex::new(named.collect()),
            guessed,
            ready_wait,
        }
    }

    /// How long the seeds may stay silent before the node is ready alone.
    pub(crate) fn ready_wait(&self) -> Duration {
        self.ready_wait
    }

    /// Keeps membership's list of seed addresses up to date: those of the configured seeds, the guessed
    /// ones, and the last known addresses of other members.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut told = Vec::new();
        let (mut named, limiter) = (self.named.lock().clone(), Limiter::default());
        loop {
            for (seed, found) in &mut named {
                *found = resolve(seed, self.members.profile().cluster_addr).await;
                if let Err(reason) = found {
                    log_limited!(limiter, "seed" => warn, %seed, reason,
                        "a seed has no address yet; trying again"
                    );
                }
            }
            self.named.lock().clone_from(&named);
            let found = named.iter().flat_map(|(_, found)| found).flatten();
            let mut addrs: Vec<SocketAddr> = found.chain(&self.guessed).copied().collect();
            addrs.extend(self.members.contacts());
            addrs.sort_unstable();
            addrs.dedup();
            if addrs != told {
                debug!(?addrs, "seeds");
                told.clone_from(&addrs);
                if self
                    .members
                    .commands()
                    .send(Input::Seeds(addrs))
                    .await
                    .is_err()
                {
                    return;
                }
            }
            if named.is_empty() && self.members.opening().identity.is_none() {
                return;
            }
            let is_complete = named.iter().all(|(_, found)| found.is_ok());
            // A name for the whole cluster may have had only the address of this node.
            let is_alone = self.members.snapshot().is_alone()
                && self
                    .node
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

    /// Warns while this node is alone although it has seeds, and tells its data what is known of them.
    /// Ends when it has joined.
    pub(crate) async fn report(self: Arc<Self>, stopping: CancellationToken) {
        let (mut pause, mut warning_due) = (WARN_PAUSE.0, Instant::now());
        if !self.missing().is_empty() {
            self.node.cluster().note_seeds(MissingSeeds::Silent);
        }
        sleep(LOOK_WAIT).await;
        while !stopping.is_cancelled() && self.members.snapshot().is_alone() {
            let (mut worst, warns) = (MissingSeeds::None, warning_due <= Instant::now());
            for (seed, addrs, mut reason) in self.missing() {
                let mut missing = MissingSeeds::Absent;
                let is_unexplained = reason == NO_ANSWER;
                for addr in addrs.into_iter().filter(|_| is_unexplained) {
                    let (why, there) = self.look(addr).await;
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
            self.node.cluster().note_seeds(worst);
            if warns {
                (warning_due, pause) = (Instant::now() + pause, (pause * 2).min(WARN_PAUSE.1));
            }
            // Decisions may wait for what the seeds show, so they are looked at more often than logged.
            if self.node.view().is_provisional {
                sleep(WARN_PAUSE.0).await;
            } else {
                sleep_until(warning_due).await;
            }
        }
    }

    /// Finds out from the TCP port of a seed why it does not answer datagrams, and whether a node of this
    /// cluster may run there.
    async fn look(&self, addr: SocketAddr) -> (&'static str, MissingSeeds) {
        use MissingSeeds::{Absent, Silent};
        let unreachable = [HostUnreachable, NetworkDown, NetworkUnreachable, TimedOut];
        let stream = match timeout(LOOK_WAIT, TcpStream::connect(addr)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) if !unreachable.contains(&error.kind()) => {
                return ("nothing listens there", Absent);
            }
            _ => return ("it cannot be reached", Silent),
        };
        let Ok((_, greeting)) =
            Handshake::initiator(&self.members.profile().keys, PEERS, entropy())
        else {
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

    /// Whether every seed of this node is a member of its cluster.
    pub(crate) fn are_found(&self) -> bool {
        let (named, roster) = (self.named.lock(), self.members.snapshot());
        let state = |addr: &SocketAddr| roster.seeds.get(addr).cloned().unwrap_or_default();
        if named.is_empty() {
            let mut guessed = self.guessed.iter();
            return guessed.any(|addr| state(addr) == SeedState::Member);
        }
        let mut found = 0;
        for (seed, addrs) in named.iter() {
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
    pub(crate) fn are_awaited(&self) -> bool {
        let named = self.named.lock().len();
        self.node
            .cluster()
            .founding()
            .0
            .is_some_and(|one| one.is_provisional())
            && !self.lonely_words().is_empty()
            && self.missing().len() == named
    }

    /// The seeds that are not members, each with its addresses and the reason.
    fn missing(&self) -> Vec<(String, Vec<SocketAddr>, String)> {
        let (named, roster) = (self.named.lock(), self.members.snapshot());
        let missing = named.iter().filter_map(|(seed, addrs)| {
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
        let is_alone = self.members.snapshot().is_alone();
        let missing = self.missing().into_iter().filter(|_| is_alone);
        let words = missing.map(|(seed, _, reason)| format!("{seed}: {reason}"));
        words.collect::<Vec<_>>().join("; ")
    }

    /// The addresses of the configured seeds, as far as they are known.
    pub(crate) fn named_addrs(&self) -> Vec<SocketAddr> {
        self.named
            .lock()
            .iter()
            .flat_map(|(_, found)| found)
            .flatten()
            .copied()
            .collect()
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
