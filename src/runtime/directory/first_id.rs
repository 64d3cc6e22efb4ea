//! The id of a node that starts for the first time.
//!
//! A member keeps its id when it is renamed. So only a node that knows the members can say which id
//! belongs to a name and which ids are free: see [`first_id`]. A node without an id opens a stream
//! to each of its seeds and introduces itself with the id zero, which no node has. A member answers
//! with [`Frame::FirstId`]. Its introduction also tells how its cluster places keys.
//!
//! Nodes that start together ask each other before any of them can answer. So a node that asks
//! closes the streams that others open to it meanwhile, and they need not wait for it.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::Config;
use netdb_config::log::debug;
use netdb_core::clock::NodeId;
use netdb_core::placement::{KeyPlacement, Roster};
use netdb_core::protocol::PeerProtocol;
use netdb_gossip::membership::{Identity, SEEDS_MAX};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::names::first_id;
use crate::core::{Core, NodeProfile};
use crate::gossip::seeds;
use crate::lifecycle::SILENT_SEEDS_WAIT;
use crate::net::introduction::{Introduced, NOBODY, speak};
use crate::net::long_frames::LongFrames;
use crate::net::stream::{Frame, Hello, StreamError};
use crate::net::{link_faults, ports};

/// Pause after the listener failed, so that a lasting error does not keep a processor busy.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// What seeds have told a new node.
#[derive(Clone, Copy, Default)]
pub(crate) struct SeedAnswer {
    /// The node's id; none if no seed knows the members.
    pub(crate) id: Option<NodeId>,
    /// How keys are placed; none if no seed knows it.
    pub(crate) key_placement: Option<KeyPlacement>,
}

/// Asks the seeds for the id of a new node, and for the key placement. Waits for silent
/// seeds as long as a node waits before it is ready alone. `listener` is the one for peers.
pub(crate) async fn ask(
    newcomer: &NodeProfile,
    config: &Config,
    listener: &TcpListener,
) -> SeedAnswer {
    let mut told = SeedAnswer::default();
    let asking = timeout(SILENT_SEEDS_WAIT, gather(newcomer, config, &mut told));
    tokio::select! {
        _ = asking => told,
        never = turn_away(listener) => match never {},
    }
}

/// Notes the answers in `told`, until a seed returns an id.
async fn gather(newcomer: &NodeProfile, config: &Config, told: &mut SeedAnswer) {
    let own = newcomer.cluster_addr;
    let newcomer = Arc::new(newcomer.clone());
    let (mut lookups, mut answers) = (JoinSet::new(), JoinSet::new());
    let mut asked = 0;
    let mut ask = |answers: &mut JoinSet<_>, addrs: Vec<SocketAddr>| {
        for addr in addrs.into_iter().filter(|addr| *addr != own) {
            if asked < SEEDS_MAX {
                asked += 1;
                let newcomer = newcomer.clone();
                answers.spawn(async move { (addr, ask_one(&newcomer, addr).await) });
            }
        }
    };
    ask(&mut answers, ports::automatic_seeds(config, own));
    for seed in config.seeds.iter().take(SEEDS_MAX) {
        let seed = seed.clone();
        lookups.spawn(async move { seeds::resolve(&seed, own).await });
    }
    loop {
        tokio::select! {
            Some(found) = lookups.join_next() => {
                ask(&mut answers, found.ok().and_then(Result::ok).unwrap_or_default());
            }
            Some(answer) = answers.join_next() => match answer {
                Ok((_, Ok(answer))) if answer.id.is_some() => return *told = answer,
                // A seed without members may only have guessed slots. Nobody guesses the other.
                Ok((_, Ok(answer))) if answer.key_placement == Some(KeyPlacement::Hash) => {
                    *told = answer;
                }
                Ok((seed, Err(error))) => {
                    debug!(%seed, %error, "a seed did not say which id this node is to have");
                }
                _ => {}
            },
            else => return,
        }
    }
}

async fn ask_one(newcomer: &NodeProfile, seed: SocketAddr) -> Result<SeedAnswer, StreamError> {
    if link_faults::is_cut(seed) {
        return Ok(SeedAnswer::default());
    }
    // A seed of any release answers this placement, and tells its own.
    let mut fingerprint = newcomer.fingerprint.clone();
    fingerprint.place_by(KeyPlacement::Hash);
    let hello = Hello {
        protocol: PeerProtocol::NEWEST.0,
        fingerprint,
        identity: Identity {
            id: NOBODY,
            generation: 0,
            bump: 0,
            addr: newcomer.cluster_addr,
        },
        name: newcomer.name.clone(),
    };
    let shared = (&Arc::default(), &LongFrames::default());
    let mut introduced = speak(&newcomer.keys, hello, shared, seed).await?;
    let key_placement = Some(introduced.peer.fingerprint.key_placement());
    let mut id = None;
    if let Ok(Frame::FirstId(first)) = introduced.reader.next().await {
        id = Some(NodeId(first)).filter(|id| *id != NOBODY);
    }
    Ok(SeedAnswer { id, key_placement })
}

impl Core {
    /// The id for a new node of that name, according to a roster of its cluster.
    pub(crate) fn first_id(&self, roster: &Roster, name: &str) -> NodeId {
        let members = self.roster();
        let cluster = &self.profile.fingerprint.cluster;
        first_id(cluster, name, roster, |id| members.is_active(id))
    }
}

/// Closes all incoming streams, until the caller drops this future.
async fn turn_away(listener: &TcpListener) -> Infallible {
    loop {
        if listener.accept().await.is_err() {
            sleep(ERROR_PAUSE).await;
        }
    }
}

/// Whether `peer` has no id yet and asks for one.
pub(crate) fn is_wanted(peer: &Hello) -> bool {
    peer.identity.id == NOBODY
}

/// Tells a new node its id. If this node knows no members, it closes the stream instead. Returns
/// why the stream ends.
pub(crate) async fn answer(core: &Core, mut asker: Introduced) -> StreamError {
    let roster = core.data.roster();
    if roster.is_empty() {
        return StreamError::Closed;
    }
    let id = core.first_id(&roster, &asker.peer.name);
    let sent = asker.writer.send(&Frame::FirstId(id.0)).await;
    sent.err().unwrap_or(StreamError::Closed)
}
