//! The introduction: how the two ends of a stream identify each other.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::protocol::{PeerProtocol, ReleaseTooOld};
use netdb_gossip::membership::Identity;
use netdb_gossip::wire::{Established, Handshake, KeyRing, PEERS};
use rand::Rng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::time::timeout;

use super::long_frames::LongFrames;
use super::stream::{Frame, FrameReader, FrameWriter, Hello, StreamError, halves};
use crate::core::{Core, NodeProfile};
use crate::counters::Counters;
use crate::operator::replica_count::fingerprint;

/// The id with which a node asks another without joining it.
pub(crate) const NOBODY: NodeId = NodeId(0);

/// How long membership may take to know the process at the other end of a stream.
const KNOWN_WAIT: Duration = Duration::from_secs(5);

/// Both directions of a stream after its introduction, and the peer's identity.
pub(crate) struct Introduced {
    pub(crate) reader: FrameReader,
    pub(crate) writer: FrameWriter,
    pub(crate) peer: Hello,
}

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

/// Opens a stream to the node at `to`, whatever its identity, and runs handshake and introduction.
/// This side is a running node, or one that only asks.
pub(crate) async fn speak(
    keys: &KeyRing,
    hello: Hello,
    shared: (&Arc<Counters>, &LongFrames),
    to: SocketAddr,
) -> Result<Introduced, StreamError> {
    let stream = TcpStream::connect(to).await?;
    stream.set_nodelay(true)?;
    let (mut read, mut write) = stream.into_split();
    let (handshake, message) = Handshake::initiator(keys, PEERS, entropy())?;
    write.write_all(&message).await?;
    let established = shake(handshake, &mut read).await?;
    let (mut reader, mut writer) = halves(shared, established, (read, write));
    writer.sink.peer = Some(to);
    writer.send(&Frame::Hello(hello)).await?;
    let peer = match reader.next().await? {
        Frame::Hello(peer) => peer,
        Frame::Refused(reason) => return Err(StreamError::Refused(reason)),
        _ => return Err(StreamError::OutOfOrder),
    };
    Ok(Introduced {
        reader,
        writer,
        peer,
    })
}

/// Lets a peer introduce itself on a stream that it opened to this node.
pub(super) async fn receive(core: &Core, stream: TcpStream) -> Result<Introduced, StreamError> {
    let shared = (&core.counters, &core.long_frames);
    respond(&core.profile.keys, own_hello(core), shared, stream).await
}

/// Runs handshake and introduction on a stream that a peer has opened, and replies with `own`.
pub(crate) async fn respond(
    keys: &KeyRing,
    own: Hello,
    shared: (&Arc<Counters>, &LongFrames),
    stream: TcpStream,
) -> Result<Introduced, StreamError> {
    stream.set_nodelay(true)?;
    let (mut read, mut write) = stream.into_split();
    let handshake = Handshake::responder(keys.clone(), PEERS, entropy());
    let established = shake(handshake, &mut read).await?;
    write.write_all(&established.reply).await?;
    let (mut reader, mut writer) = halves(shared, established, (read, write));
    let Frame::Hello(peer) = reader.next().await? else {
        return Err(StreamError::OutOfOrder);
    };
    writer.sink.peer = Some(peer.identity.addr);
    if let Err(error) = check(&own, &peer) {
        writer.send(&Frame::Refused(error.to_string())).await?;
        return Err(error);
    }
    writer.send(&Frame::Hello(own)).await?;
    Ok(Introduced {
        reader,
        writer,
        peer,
    })
}

async fn shake(
    mut handshake: Handshake,
    read: &mut OwnedReadHalf,
) -> Result<Established, StreamError> {
    // The handshake keeps any bytes that follow it, so a read may have any size.
    let mut buffer = [0; 512];
    loop {
        let length = read.read(&mut buffer).await?;
        if length == 0 {
            return Err(StreamError::Closed);
        }
        if let Some(established) = handshake.push(buffer.get(..length).unwrap_or_default())? {
            return Ok(established);
        }
    }
}

fn own_hello(core: &Core) -> Hello {
    Hello {
        protocol: PeerProtocol::NEWEST.0,
        fingerprint: fingerprint(core),
        identity: core.roster().me,
        name: core.profile.name.clone(),
    }
}

/// The introduction of a node that takes no part in membership yet.
pub(crate) fn hello_before_start(profile: &NodeProfile) -> Hello {
    Hello {
        protocol: PeerProtocol::NEWEST.0,
        fingerprint: profile.fingerprint.clone(),
        identity: Identity {
            id: profile.id,
            generation: 0,
            bump: 0,
            addr: profile.cluster_addr,
        },
        name: profile.name.clone(),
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

/// Checks whether the node `own` may exchange data with that peer.
fn check(own: &Hello, peer: &Hello) -> Result<(), StreamError> {
    if PeerProtocol(peer.protocol) < PeerProtocol::NEWEST {
        return Err(ReleaseTooOld.into());
    }
    let mut ours = own.fingerprint.clone();
    // The numbers of replicas may differ for a moment after a change. Membership has checked more
    // than these numbers.
    ours.replicas = peer.fingerprint.replicas;
    // A new node learns the key placement from this node's reply, and exchanges no data.
    if peer.identity.id == NOBODY {
        ours.place_by(peer.fingerprint.key_placement());
    }
    if let Some(mismatch) = ours.mismatch(&peer.fingerprint) {
        return Err(mismatch.into());
    }
    if peer.identity.id == own.identity.id {
        return Err(StreamError::Myself);
    }
    Ok(())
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

/// Random bytes for a handshake.
pub(crate) fn entropy() -> [u8; 32] {
    let mut bytes = [0; 32];
    rand::rng().fill_bytes(&mut bytes);
    bytes
}
