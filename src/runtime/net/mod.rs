//! Streams between nodes: dialled, accepted, and introduced.

mod accept;
mod dial;
mod peers;

use std::sync::Arc;
use std::time::Duration;

use netdb_core::protocol::PeerProtocol;
use netdb_gossip::membership::Identity;
use netdb_node::Node;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::base::BaseParts;
use crate::counters::Counters;
use crate::gossip::members::Members;
use crate::plane::DataPlane;
use crate::surveys::Surveys;
use crate::system::limiter::Limiter;
use crate::system::tasks::Tasks;
use crate::transport::introduction::{Introduced, check, respond, speak};
use crate::transport::links::Links;
use crate::transport::long_frames::LongFrames;
use crate::transport::stream::{Hello, StreamError};
use crate::upgrade::lookout::Lookout;

/// How long membership may take to know the process at the other end of a stream.
const KNOWN_WAIT: Duration = Duration::from_secs(5);

/// The streams between this node and the other members.
pub(crate) struct Peers {
    members: Arc<Members>,
    plane: Arc<DataPlane>,
    node: Arc<Node>,
    links: Arc<Links>,
    surveys: Arc<Surveys>,
    counters: Arc<Counters>,
    lookout: Arc<Lookout>,
    tasks: Tasks,
    long_frames: LongFrames,
    limiter: Limiter,
}

impl Peers {
    pub(crate) fn new(
        base: &BaseParts,
        plane: Arc<DataPlane>,
        surveys: Arc<Surveys>,
        lookout: Arc<Lookout>,
    ) -> Self {
        let BaseParts {
            node,
            members,
            links,
            counters,
            tasks,
            ..
        } = base.clone();
        Self {
            long_frames: LongFrames::within(members.opening().memory_budget),
            node,
            members,
            plane,
            links,
            surveys,
            counters,
            lookout,
            tasks,
            limiter: Limiter::default(),
        }
    }

    /// Opens a stream to `expected` and introduces this node.
    async fn introduce(&self, expected: &Identity) -> Result<Introduced, StreamError> {
        let (keys, hello) = (&self.members.profile().keys, self.own_hello());
        let (counters, long) = (&self.counters, &self.long_frames);
        let introduced = speak(keys, hello.clone(), counters, long, expected.addr).await?;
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
    async fn greet(&self, stream: TcpStream) -> Result<Introduced, StreamError> {
        let (counters, long) = (&self.counters, &self.long_frames);
        respond(
            &self.members.profile().keys,
            self.own_hello(),
            counters,
            long,
            stream,
        )
        .await
    }

    fn own_hello(&self) -> Hello {
        Hello {
            protocol: PeerProtocol::NEWEST.0,
            fingerprint: self.members.fingerprint(),
            identity: self.members.snapshot().me,
            name: self.members.profile().name.clone(),
        }
    }

    /// Waits until membership knows the process at the other end. That takes a few round trips. It
    /// fails if the process is of another cluster and has taken over an address of this one.
    async fn known(&self, peer: &Identity) -> Result<(), StreamError> {
        let mut roster = self.members.changes();
        let known = roster.wait_for(|roster| {
            let member = roster.members.get(&peer.id);
            member.is_some_and(|member| member.identity.generation == peer.generation)
        });
        match timeout(KNOWN_WAIT, known).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(StreamError::Stranger),
        }
    }

    /// Counts a stream that ended through the fault of the peer rather than the network. If a
    /// warning may be logged now, returns how many warnings of this `kind` were suppressed.
    fn offence(&self, end: &StreamError, kind: &'static str) -> Option<u64> {
        if !end.is_offence() {
            return None;
        }
        self.counters.streams_refused.one();
        match end {
            // This error has a rate limit of its own, so that others cannot hide it: its text names
            // the remedy.
            StreamError::TooOld(_) => self.limiter.admit("release too old"),
            _ => self.limiter.admit(kind),
        }
    }
}
