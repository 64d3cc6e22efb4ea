//! Session tokens: a client takes one from one node and waits for it on another.
//!
//! For each partition whose keys the client has read or written, a token has the clock of the copy
//! that served the client, and its own writes. That clock covers all that the client has read. A
//! node has reached a token when its serving copies have all of that. A client that has waited for
//! a token has seen its content, so its own next tokens include it.
//!
//! Deliberately absent: state in the cluster. Only clients hold tokens.
//!
//! # Causal contexts
//!
//! A context is what a replica knew of one key. A client sends it back with a write, on any node,
//! to replace exactly the values that it has read. The context must be complete and belong to that
//! key ([`Partition::write`](netdb_store::Partition::write)), so it travels as a token that is
//! sealed with the cluster key.

use netdb_core::clock::{Clock, Dot, DotSet, VersionVector};
use netdb_core::codec::{decode, encode};
use netdb_core::placement::PartitionId;
use netdb_gossip::wire::{TokenSubject, open_token, seal_token};
use netdb_node::Holder;
use netdb_node::request::{Consistency, ConsistencyLevel, Reply, Request, RequestError};
use thiserror::Error;
use tokio::time::Instant;

use super::replicas::ProgressError;
use super::{Requests, Submitted, failure};
use crate::session::CausalSession;

/// Most bytes of a token before it is written as text: enough for a client that has used some
/// thousand partitions with a dozen writers each.
pub const SESSION_BYTES_MAX: usize = 1024 * 1024;

/// What a client has seen of one partition: the copy's clock, and the client's own writes.
type Seen = (PartitionId, Clock, VersionVector);

/// Why a node cannot make a token.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TokenError {
    /// The node does not know what the client has seen.
    #[error("{0}")]
    Progress(#[from] ProgressError),
    /// The token would be too long.
    #[error(
        "a token of all that this connection has seen would have {length} bytes, more than \
         {SESSION_BYTES_MAX}: use a new connection"
    )]
    TooLong {
        /// The token's length in bytes.
        length: usize,
    },
}

/// Why a node has not reached a token.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AfterError {
    /// No member of this cluster made the token.
    #[error("not a token of this cluster: pass the token that NETDB.TOKEN returned, unchanged")]
    NoToken,
    /// Some partitions still lack data.
    #[error(
        "{behind} of the token's {partitions} partitions lack writes on this node, partition \
         {first} among them{}; the writes are being fetched: try again, wait longer, or use the \
         node that gave the token",
        why(.said)
    )]
    Behind {
        /// Number of partitions that lack data.
        behind: usize,
        /// Number of partitions in the token.
        partitions: usize,
        /// One of the partitions that lack data.
        first: u16,
        /// The error that a partition returned instead of its clock, if any.
        said: Option<RequestError>,
    },
}

fn why(said: &Option<RequestError>) -> String {
    said.as_ref()
        .map_or_else(String::new, |error| format!(" ({error})"))
}

impl Requests<'_> {
    /// A token of what a client has written and read.
    ///
    /// # Errors
    /// [`TokenError`]: there is no token.
    pub async fn token(self, session: &CausalSession) -> Result<String, TokenError> {
        let noted = session.noted();
        if noted.is_cut {
            return Err(ProgressError::Cut.into());
        }
        let asked = Vec::from_iter(noted.touched.iter().map(|id| (*id, self.ask_served(*id))));
        let mut all = Vec::<Seen>::new();
        for (id, asked) in asked {
            let clock = match asked.wait().await {
                Reply::Progress(clock) => clock,
                other => {
                    return Err(ProgressError::Node(failure(other)).into());
                }
            };
            let written = noted.written.get(&id).cloned().unwrap_or_default();
            all.push((id, clock, written));
        }
        // Content that is too large to be encoded makes a token that is too long.
        let content = encode(&all).unwrap_or_default();
        let length = content.len();
        if length > SESSION_BYTES_MAX || content.is_empty() {
            return Err(TokenError::TooLong { length });
        }
        let keys = &self.path.profile.keys;
        Ok(to_hex(&seal_token(keys, TokenSubject::Session, &content)))
    }

    /// Waits until the copies that serve this node's clients have what a token covers, or until the
    /// deadline, if there is one. The token's partitions then belong to the client's session.
    ///
    /// # Errors
    /// [`AfterError`]: the copies do not have it.
    pub async fn after(
        self,
        session: &CausalSession,
        text: &[u8],
        deadline: Option<Instant>,
    ) -> Result<(), AfterError> {
        let token = from_hex(text).ok_or(AfterError::NoToken)?;
        let keys = &self.path.profile.keys;
        let content = open_token(keys, TokenSubject::Session, &token).ok_or(AfterError::NoToken)?;
        let all = decode::<Vec<Seen>, SESSION_DECODED_MAX>(content).or(Err(AfterError::NoToken))?;
        session.touch(all.iter().map(|(id, ..)| *id), &self.keyspace());
        let may_wait = deadline.is_none_or(|deadline| deadline > Instant::now());
        let begin = |seen: &Seen| {
            may_wait.then(|| self.wait_for_writes(Holder::Serving, seen.0, dots_of(seen), deadline))
        };
        let waits: Vec<_> = all.iter().map(begin).collect();
        let (mut behind, mut said) = (Vec::new(), None);
        for (seen, wait) in all.iter().zip(waits) {
            if let Some(wait) = wait
                && let Some(Reply::Exists(true)) = self.in_time(deadline, wait.wait()).await
            {
                continue;
            }
            // The time is over: only what this node can tell at once still counts.
            match self.ask_served(seen.0) {
                Submitted::Ready(Reply::Progress(clock)) if clock.covers(&dots_of(seen)) => {
                    continue;
                }
                Submitted::Ready(Reply::Failed(error)) => said = said.or(Some(error)),
                _ => {}
            }
            behind.push(seen.0);
        }
        behind.first().map_or(Ok(()), |first| {
            Err(AfterError::Behind {
                behind: behind.len(),
                partitions: all.len(),
                first: first.0,
                said,
            })
        })
    }

    /// Asks for the clock of the copy that serves this node's clients.
    fn ask_served(self, partition: PartitionId) -> Submitted {
        let on_disk = false;
        // Level `One`, because this asks for the copy's present clock and must not wait for a
        // lease.
        let consistency = Consistency {
            write: ConsistencyLevel::One,
            ..Consistency::default()
        };
        self.submit_at(consistency, Request::Progress { partition, on_disk })
    }

    /// Encodes a context of `key` as text.
    pub fn seal_context(self, key: &[u8], context: &VersionVector) -> String {
        // Encoding a context does not fail. An empty context would replace nothing.
        let content = encode(context).unwrap_or_default();
        let token = seal_token(&self.path.profile.keys, TokenSubject::Key(key), &content);
        to_hex(&token)
    }

    /// Decodes the context of `key` from text.
    ///
    /// # Errors
    /// [`NoContext`], also if the context belongs to another key or cluster.
    pub fn open_context(self, key: &[u8], text: &[u8]) -> Result<VersionVector, NoContext> {
        let token = from_hex(text).ok_or(NoContext)?;
        let content =
            open_token(&self.path.profile.keys, TokenSubject::Key(key), &token).ok_or(NoContext)?;
        decode::<VersionVector, CONTEXT_BYTES_MAX>(content).map_err(|_| NoContext)
    }
}

/// Most bytes of a decoded token, in which integers have their full width and maps are in memory.
const SESSION_DECODED_MAX: usize = 16 * SESSION_BYTES_MAX;

/// All writes that a client has seen of a partition.
fn dots_of((_, clock, written): &Seen) -> DotSet {
    let mut dots = clock.dots();
    for (actor, n) in written.iter() {
        dots.join(&DotSet::up_to(Dot { actor, n }));
    }
    dots
}

/// Most bytes of a decoded context. It has one entry per actor of the partition, and a clock bounds
/// how many actors there are.
const CONTEXT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The text is no context of this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not a context of this key: pass the context that NETDB.GET returned, unchanged")]
pub struct NoContext;

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(text: &[u8]) -> Option<Vec<u8>> {
    let (pairs, rest) = text.as_chunks();
    if text.len() > CONTEXT_BYTES_MAX || !rest.is_empty() {
        return None;
    }
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |[high, low]: &[u8; 2]| u8::try_from(digit(*high)? * 16 + digit(*low)?).ok();
    pairs.iter().map(byte).collect()
}
