//! A pop from the first of several keys that has an element, as one decision.
//!
//! Between two decisions, an element may come to a key that was found empty. The pop would then take from a
//! later key, or answer null. The primary therefore tries all keys in one turn. Unlike a pop in a script, this
//! one only claims its elements.

use bytes::Bytes;
use netdb_core::codec;
use netdb_core::object::CollectionKind;
use netdb_node::request::{CollectionWrite, Reply, Request, RequestError};
use netdb_runtime::{Handle, Pace};
use serde::{Deserialize, Serialize};

use super::program::{TurnWork, answer_in, may_work_in_steps, unreadable};
use crate::failure::Failure;
use crate::outcome::succeeded;
use crate::spec::Worker;

/// The most bytes of elements that the turn takes, because its answer is logged whole on every voter.
const SHORT_ANSWER_BYTES: usize = 64 * 1024;

/// The keys of a pop, and what it takes from the first that has elements.
#[derive(Debug, Serialize, Deserialize)]
pub struct FirstTake {
    /// The keys in the order in which they are tried: those of the client, and on the primary the stored ones.
    pub keys: Vec<Bytes>,
    /// The type that the keys must have.
    pub kind: CollectionKind,
    /// A [`CollectionWrite::Take`].
    pub take: CollectionWrite,
}

/// The index of the first key that is not empty, or else of the last key. The reply of that key is left out,
/// and nothing is taken, if its elements are [long](SHORT_ANSWER_BYTES). An ordinary pop leaves such
/// elements out of the log.
type Found = (usize, Option<Reply>);

impl FirstTake {
    /// Returns the first key that is not empty, or else the last key, and the reply for it.
    pub async fn run(self, worker: &Worker) -> Result<(Bytes, Reply), Failure> {
        let (at, reply) = self.find(worker).await?;
        Ok((self.key(at), succeeded(reply)?))
    }

    async fn find(&self, worker: &Worker) -> Result<(usize, Reply), RequestError> {
        let pop = |request| worker.begin_part(request).wait();
        // Each further round means that another client has taken the long elements.
        while let Some((at, reply)) = self.ask_primary(worker).await? {
            if let Some(reply) = reply {
                return Ok((at, reply));
            }
            let reply = pop(self.request(at)).await;
            if !is_empty(&reply) {
                return Ok((at, reply));
            }
        }
        Ok(self.try_each(pop).await)
    }

    /// None if the keys are to be tried one by one: a script is atomic already, and keys with different primaries
    /// share no decision.
    async fn ask_primary(&self, worker: &Worker) -> Result<Option<Found>, RequestError> {
        let stored = |key: &Bytes| worker.namespace().stored_key(key.clone());
        let keys = Vec::from_iter(self.keys.iter().map(stored));
        if worker.node().is_in_turn() || worker.node().requests().lie_apart(&keys) {
            return Ok(None);
        }
        let (kind, take) = (self.kind, self.take.clone());
        let work: TurnWork = TurnWork::Take(Self { keys, kind, take });
        let turn = worker.begin_part(work.request(self.keys.clone())?);
        match answer_in(turn.wait().await) {
            Err(error) if may_work_in_steps(&error) => Ok(None),
            found => found.map(Some),
        }
    }

    /// The answer of the turn in which the primary tries the keys.
    pub(super) async fn answer(&self, node: &Handle) -> Result<Bytes, RequestError> {
        let turn = node.turn().ok_or(RequestError::Interrupted)?;
        // Pops make room, so a full node takes them.
        turn.with_draft(|draft| draft.allow_overfill(true));
        let (at, reply) = self
            .try_each(|request| node.requests().submit(request).wait())
            .await;
        let found: Found = (
            at,
            Some(reply).filter(|reply| reply.bytes() <= SHORT_ANSWER_BYTES),
        );
        if found.1.is_none() {
            turn.discard();
        }
        Ok(codec::encode(&found).map_err(unreadable)?.into())
    }

    async fn try_each<F: Future<Output = Reply>>(
        &self,
        pop: impl Fn(Request) -> F,
    ) -> (usize, Reply) {
        let (mut at, mut pace) = (0, Pace::begin());
        loop {
            let reply = pop(self.request(at)).await;
            if !is_empty(&reply) || at + 1 >= self.keys.len() {
                return (at, reply);
            }
            at += 1;
            pace.step_of(at).await;
        }
    }

    fn key(&self, at: usize) -> Bytes {
        self.keys.get(at).cloned().unwrap_or_default()
    }

    fn request(&self, at: usize) -> Request {
        Request::Alter {
            key: self.key(at),
            kind: self.kind,
            alter: self.take.clone(),
        }
    }
}

fn is_empty(reply: &Reply) -> bool {
    matches!(reply, Reply::Taken { elements, .. } if elements.is_empty())
}
