//! Requests of several clients that take from one queue or add to one stream, in one step. The key is
//! looked up once, its order changes once, and a stream's head is written once.

use netdb_core::object::{StreamFields, Ticket};
use netdb_replication::{
    CollectionWrite, NewStreamId, Reply, Request, RequestError, Side, StreamWrite,
};

use super::Executor;
use crate::collections::ordered::OrderedChange;
use crate::collections::read::checked;
use crate::collections::state::CollectionState;
use crate::collections::streams;
use crate::collections::write::set_dot;
use crate::shard::task::Task;

/// Most requests in one step. More would save next to nothing.
pub(crate) const JOINED_MAX: usize = 64;

/// The longest stream entry that is joined with others. For a longer one, sharing a step saves
/// little.
const ENTRY_BYTES_MAX: usize = 4 * 1024;

/// What a request does that others can join.
enum Joinable<'a> {
    Pop(Side, Ticket),
    Add(&'a StreamFields),
}

impl<'a> Joinable<'a> {
    fn of(request: &'a Request) -> Option<Self> {
        let Request::Alter { alter, .. } = request else {
            return None;
        };
        match alter {
            CollectionWrite::Take {
                side,
                count: 1,
                ticket,
            } => Some(Self::Pop(*side, (*ticket)?)),
            CollectionWrite::Stream(write) => match &**write {
                StreamWrite::Add {
                    id: NewStreamId::Any,
                    fields,
                    if_exists: false,
                    trim: None,
                } => (fields.0.len() <= ENTRY_BYTES_MAX).then_some(Self::Add(fields)),
                _ => None,
            },
            _ => None,
        }
    }
}

/// Whether `next` can run in one step with `first`.
pub(crate) fn joins(first: &Request, next: &Request) -> bool {
    let is_alike = match (Joinable::of(first), Joinable::of(next)) {
        (Some(Joinable::Pop(side, _)), Some(Joinable::Pop(other, _))) => side == other,
        (Some(Joinable::Add(_)), Some(Joinable::Add(_))) => true,
        _ => false,
    };
    match (first, next) {
        (
            Request::Alter { key, kind, .. },
            Request::Alter {
                key: same,
                kind: alike,
                ..
            },
        ) => is_alike && (key, kind) == (same, alike),
        _ => false,
    }
}

impl Executor<'_> {
    /// Runs the first of some requests that [join](joins) on a draft, as if one after the other.
    /// Returns the replies of those that it has run; after an error, it has run none.
    pub(crate) fn run_joined(
        &mut self,
        task: &mut Task<'_>,
        requests: &[&Request],
    ) -> Result<Vec<Reply>, RequestError> {
        let Some(&&Request::Alter { ref key, kind, .. }) = requests.first() else {
            return Ok(Vec::new());
        };
        let (mut pops, mut entries) = (Vec::new(), Vec::new());
        for one in requests.iter().map_while(|request| Joinable::of(request)) {
            match one {
                Joinable::Pop(side, ticket) => pops.push((side, ticket)),
                Joinable::Add(fields) => entries.push(fields),
            }
        }
        let partition = self.copy();
        let now_ms = partition.judged_at(task.call.now().wall_ms);
        let expiry = checked(partition.keys(), key, kind, now_ms)?;
        let state = CollectionState::of(partition, kind, key, expiry, now_ms)?;
        let (writes, mut replies) = match pops.first() {
            Some((side, _)) => {
                OrderedChange::of(&state)?.claim_each(*side, pops.iter().map(|pop| pop.1))?
            }
            None => streams::add_each(&state, &entries)?,
        };
        self.write_all(task, writes, |last| {
            replies.iter_mut().for_each(|reply| set_dot(reply, last));
            Reply::Exists(true)
        })?;
        Ok(replies)
    }
}
