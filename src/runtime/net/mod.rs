//! Streams between nodes: dialled, accepted, and introduced.

pub(crate) mod accept;
mod dial;
pub(crate) mod flush;
pub(crate) mod peers;

use std::time::Duration;

use netdb_core::protocol::PeerProtocol;
use netdb_gossip::membership::Identity;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::core::Core;
use crate::operator::replica_count::fingerprint;
use crate::transport::introduction::{Introduced, check, respond, speak};
use crate::transport::stream::{Hello, StreamError};

/// How long membership may take to know the process at the other end of a stream.
const KNOWN_WAIT: Duration = Duration::from_secs(5);

/// Opens a stream to `expected` and introduces this node.
pub(super) async fn introduce(core: &Core, expected: &Identity) -> Result<Introduced, StreamError> {
    let (keys, hello) = (&core.profile.keys, own_hello(core));
    let shared = (&core.counters, &core.long_frames);
    let introduced = speak(keys, hello.clone(), shared, expected.addr).await?;
    let peer = &introduced.peer;
    check(&hello, peer)?;
    if peer.identity.id != expected.id {
        return Err(StreamError::OtherNode {
            expected: expected.id,
            found: peer.identity.id,
        });
    }
    Ok(introduced)
}

/// Lets a peer introduce itself on a stream that it opened to this node.
pub(super) async fn receive(core: &Core, stream: TcpStream) -> Result<Introduced, StreamError> {
    let shared = (&core.counters, &core.long_frames);
    respond(&core.profile.keys, own_hello(core), shared, stream).await
}

fn own_hello(core: &Core) -> Hello {
    Hello {
        protocol: PeerProtocol::NEWEST.0,
        fingerprint: fingerprint(core),
        identity: core.roster().me,
        name: core.profile.name.clone(),
    }
}

/// Waits until membership knows the process at the other end. That takes a few round trips. It
/// fails if the process is of another cluster and has taken over an address of this one.
pub(super) async fn known(core: &Core, peer: &Identity) -> Result<(), StreamError> {
    let mut roster = core.roster.subscribe();
    let known = roster.wait_for(|roster| {
        let member = roster.members.get(&peer.id);
        member.is_some_and(|member| member.identity.generation == peer.generation)
    });
    match timeout(KNOWN_WAIT, known).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(StreamError::Stranger),
    }
}

/// Counts the end of a stream for which the peer, rather than the network, is to blame. If it may be
/// logged as a warning now, returns how many of its `kind` were not.
pub(super) fn offence(core: &Core, end: &StreamError, kind: &'static str) -> Option<u64> {
    if !end.is_offence() {
        return None;
    }
    core.counters.streams_refused.one();
    match end {
        // Other offences must not hide this one, which names its remedy.
        StreamError::TooOld(_) => core.limiter.admit("release too old"),
        _ => core.limiter.admit(kind),
    }
}
