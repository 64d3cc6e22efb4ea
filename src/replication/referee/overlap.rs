//! A plain write on the referee, and the verdict on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{NodeId, VersionVector};
use netdb_core::consistency::Durability;
use netdb_store::exchange::Push;
use netdb_store::{Partition, StoreError};

use crate::message::QuestionId;
use crate::review::{Correction, Review};

/// The node that waits for the referee's confirmation of a write. That may be the referee itself.
#[derive(Clone, Copy, Debug)]
pub struct WaitingWriter {
    /// The node.
    pub node: NodeId,
    /// What the confirmation must echo.
    pub question: QuestionId,
    /// What the referee must do with the write before it confirms.
    pub durability: Durability,
}

impl WaitingWriter {
    /// The `node` that has sent `push` under this id.
    pub fn of(push: &Push, node: NodeId, id: u64, durability: Durability) -> Self {
        let (partition, asker) = (push.partition, push.dot.actor);
        Self {
            node,
            question: QuestionId {
                partition,
                id,
                asker,
            },
            durability,
        }
    }
}

/// What the referee's copy had when a write came.
#[derive(Clone, Copy, Debug, Default)]
pub struct Arrival {
    /// Whether the copy may have had writes of the key that the writer has not seen.
    pub is_key_contested: bool,
    /// Whether the copy may have had such writes of the written row.
    pub is_row_contested: bool,
    /// Whether the copy lacked writes that come before this one, so that its counts may be wrong.
    pub lacks_earlier: bool,
    /// At most how many writes of the key the copy had that the writer has not seen. None if that is unknown,
    /// or if the writer's own writes have come out of order.
    pub unseen_writes: Option<usize>,
    /// Whether the write may be the first run of a repeated one. A first run is about to be deleted, so no
    /// other version must lose to it.
    pub may_be_first_run: bool,
}

/// The versions that the referee's order leaves no place for, by their rows.
pub(super) type Losers = BTreeMap<Bytes, VersionVector>;

/// The result of a review.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) correction: Correction,
    pub(super) losers: Losers,
}

/// A plain write on the referee, until it is confirmed.
#[derive(Debug)]
pub struct Overlap {
    push: Arc<Push>,
    review: Review,
    writer: WaitingWriter,
    arrival: Arrival,
    verdict: Verdict,
}

impl Overlap {
    /// A write that has no verdict yet.
    pub fn new(push: Arc<Push>, review: Review, writer: WaitingWriter, arrival: Arrival) -> Self {
        Self {
            push,
            review,
            writer,
            arrival,
            verdict: Verdict::default(),
        }
    }

    /// The write.
    pub fn push(&self) -> &Push {
        &self.push
    }

    /// The node that waits for the confirmation.
    pub fn writer(&self) -> WaitingWriter {
        self.writer
    }

    pub(super) fn review(&self) -> Review {
        self.review
    }

    pub(super) fn arrival(&self) -> Arrival {
        self.arrival
    }

    pub(super) fn set_verdict(&mut self, verdict: Verdict) {
        self.verdict = verdict;
    }

    /// What the confirmation tells the writer.
    pub fn correction(&self) -> Correction {
        self.verdict.correction
    }

    /// The versions that must be removed before the write is confirmed, by their rows.
    pub fn losers(&self) -> &BTreeMap<Bytes, VersionVector> {
        &self.verdict.losers
    }

    /// Whether any version must be removed before the write is confirmed.
    pub fn has_losers(&self) -> bool {
        !self.verdict.losers.is_empty()
    }

    /// Removes the losers from a copy or draft, and returns the pushes of those removals.
    ///
    /// # Errors
    /// The store has failed. The versions then stay, and merge as they do after a failover.
    pub fn settle(&self, copy: &mut Partition, wall_ms: u64) -> Result<Vec<Push>, StoreError> {
        let mut removals = Vec::new();
        for (row, losers) in &self.verdict.losers {
            removals.append(
                &mut copy
                    .writer()
                    .remove_versions(row.clone(), losers, wall_ms)?,
            );
        }
        Ok(removals)
    }
}
