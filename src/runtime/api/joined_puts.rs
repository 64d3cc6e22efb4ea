//! Puts of elements into one collection that follow each other in a batch, as one request.
//!
//! A pipeline that fills a collection would pay for each put with a commit, a step of the clock and
//! new statistics of the collection. Joined, they pay once. Each still gets the reply that it would
//! have had alone, since a request puts its elements in their order.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_core::placement::PartitionId;
use netdb_node::replication::PutMode;
use netdb_node::request::{
    CollectionWrite, Consistency, OrderedWrite, Reply, Request, ScoreCondition,
};
use tokio::sync::oneshot;

use super::causal_session::CausalSession;
use super::recipient::Callers;

/// Most elements of a joined request: one for each bit by which its reply tells that one was added.
/// They keep the shard lock for about a tenth of a millisecond.
const ELEMENTS_MAX: usize = u64::BITS as usize;

/// The callers that get room at once: few pipelines are longer.
const PUTS_USUAL: usize = 16;

/// Most bytes of a put that is joined, with its key. It is then far below every limit of names and
/// values, so it cannot make the others fail. For a longer one the commit is not the main cost.
const PUT_BYTES_MAX: usize = 4 * 1024;

/// Puts that have been taken and have not run yet.
pub(super) struct JoinedPuts {
    pub(super) partition: PartitionId,
    pub(super) session: Arc<CausalSession>,
    pub(super) consistency: Consistency,
    key: Bytes,
    kind: CollectionKind,
    /// None until the first put.
    alter: Option<CollectionWrite>,
    callers: Callers,
}

/// A put that may be joined with others.
pub(super) struct Put<'a> {
    pub(super) key: &'a Bytes,
    kind: CollectionKind,
    alter: &'a mut CollectionWrite,
}

impl<'a> Put<'a> {
    /// The put in a request, if it is one that may be joined.
    pub(super) fn of(request: &'a mut Request) -> Option<Self> {
        let is_short = request.bytes() <= PUT_BYTES_MAX;
        let Request::Alter { key, kind, alter } = request else {
            return None;
        };
        let is_plain = match &*alter {
            CollectionWrite::Put { only, .. } => *only == PutMode::All && !kind.is_ordered(),
            CollectionWrite::Ordered(OrderedWrite::Push { if_exists, .. }) => !if_exists,
            CollectionWrite::Ordered(OrderedWrite::Score { only, .. }) => {
                *only == ScoreCondition::default()
            }
            _ => false,
        };
        let fits = is_short && (1..ELEMENTS_MAX).contains(&alter.rows());
        let kind = *kind;
        (is_plain && fits).then_some(Self { key, kind, alter })
    }
}

/// Moves the elements of a put behind those of an earlier one, if they go to the same place.
fn append(earlier: &mut CollectionWrite, later: &mut CollectionWrite) -> bool {
    use CollectionWrite::{Ordered, Put};
    use OrderedWrite::{Push, Score};
    match (earlier, later) {
        (Put { elements, .. }, Put { elements: more, .. }) => elements.append(more),
        (Ordered(Score { members, .. }), Ordered(Score { members: more, .. })) => {
            members.append(more);
        }
        (
            Ordered(Push { side, items, .. }),
            Ordered(Push {
                side: end,
                items: more,
                ..
            }),
        ) if side == end => {
            items.append(more);
        }
        _ => return false,
    }
    true
}

impl JoinedPuts {
    /// No puts yet, for those like `put`.
    pub(super) fn like(
        put: &Put<'_>,
        partition: PartitionId,
        session: &Arc<CausalSession>,
        consistency: Consistency,
    ) -> Self {
        Self {
            partition,
            session: Arc::clone(session),
            consistency,
            key: put.key.clone(),
            kind: put.kind,
            alter: None,
            callers: Callers::with_capacity(PUTS_USUAL),
        }
    }

    /// Takes the elements of a put, if it is like the others and fits. Returns the way to its reply.
    pub(super) fn add(
        &mut self,
        put: Put<'_>,
        session: &Arc<CausalSession>,
        consistency: Consistency,
    ) -> Option<oneshot::Receiver<Reply>> {
        let is_alike = (put.key, put.kind, consistency) == (&self.key, self.kind, self.consistency)
            && Arc::ptr_eq(session, &self.session);
        let (count, taken) = (
            put.alter.rows(),
            self.alter.as_ref().map_or(0, CollectionWrite::rows),
        );
        if !is_alike || taken + count > ELEMENTS_MAX {
            return None;
        }
        match &mut self.alter {
            Some(earlier) => append(earlier, put.alter).then_some(())?,
            None => self.alter = Some(put.alter.clone()),
        }
        let (sender, receiver) = oneshot::channel();
        self.callers.push((sender, count));
        Some(receiver)
    }

    /// The request for all puts, and who waits for it. Only this node may run it: the reply of
    /// another one does not tell which elements were added.
    pub(super) fn into_request(self) -> Option<(Request, Callers)> {
        let (key, kind, alter) = (self.key, self.kind, self.alter?);
        Some((Request::Alter { key, kind, alter }, self.callers))
    }
}
