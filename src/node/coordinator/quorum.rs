//! Requests that wait for replicas, and their final replies.

use std::sync::Arc;

use netdb_core::machine::Now;
use netdb_core::object::{Object, Version};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    ConsistencyLevel, Durability, Effect, Group, KeySummary, PeerMessage, QuorumGoal, QuorumResult,
    Reply, ReplyTo, RequestError, View,
};
use netdb_store::exchange::{Push, RangeDelete};
use parking_lot::Mutex;

/// A read that asks several replicas (PROTOCOL 3.7). The reply comes from the merge of their rows.
/// The merged row is never pushed: it would carry effects without their dots (N33, N34). Replicas
/// that differ are reconciled by anti-entropy.
pub(crate) struct PendingRead {
    pub(crate) partition: PartitionId,
    pub(crate) level: ConsistencyLevel,
    /// The message, for owners that must be asked again.
    pub(crate) asked: PeerMessage,
    pub(super) client: ReplyTo,
    pub(super) question: ReadQuery,
    pub(super) local: Object,
    pub(super) merged: Object,
}

/// A write that waits for replicas.
pub(crate) struct PendingWrite {
    pub(crate) partition: PartitionId,
    pub(crate) level: ConsistencyLevel,
    pub(super) part_of: Awaited,
    /// `None` if there is nothing to send again.
    pub(crate) kept: Option<KeptWrite>,
}

impl PendingWrite {
    /// The replicas whose confirmations count.
    pub(crate) fn group<'a>(&self, view: &'a View) -> &'a Group {
        view.group(self.partition).at(self.level)
    }
}

/// A write for replicas that are met later, or whose link was reset. It is kept as long as it
/// waits, and shares its value with the partition's row.
#[derive(Clone, Debug)]
pub(crate) enum KeptWrite {
    Push(Arc<Push>, Durability),
    Range(Arc<RangeDelete>, Durability),
}

impl KeptWrite {
    /// The message that asks a replica to apply the write and to confirm `id`.
    pub(crate) fn message(&self, id: u64) -> PeerMessage {
        match self.clone() {
            Self::Push(push, durability) => PeerMessage::Push {
                id,
                push,
                durability,
            },
            Self::Range(deletion, durability) => PeerMessage::RangeDelete {
                id,
                deletion,
                durability,
            },
        }
    }
}

/// The reply to give when enough replicas have the write, or all of several writes.
pub(super) enum Awaited {
    /// The client's one write.
    One(ReplyTo, Reply),

    /// One of several writes. `None` once the client has its reply.
    Several(Arc<Mutex<Option<Several>>>),
}

/// Writes of one client that are answered together.
pub(super) struct Several {
    /// How many still wait.
    pub(super) left: usize,
    pub(super) client: ReplyTo,
    /// The reply when enough replicas have all of them.
    pub(super) done: Reply,
}

impl Awaited {
    /// The client and its reply, if it gets one now.
    fn answer(self, met: bool) -> Option<(ReplyTo, Reply)> {
        let several = match self {
            Self::One(client, done) => return Some((client, done)),
            Self::Several(several) => several,
        };
        let mut several = several.lock();
        if let Some(waiting) = several.as_mut()
            && met
        {
            waiting.left = waiting.left.saturating_sub(1);
            if waiting.left > 0 {
                return None;
            }
        }
        several.take().map(|several| (several.client, several.done))
    }
}

/// The goal of a wait for this node's own disk alone.
pub(super) fn own_disk(bytes: usize) -> QuorumGoal {
    QuorumGoal {
        replicas: 1,
        copies: 1,
        strict: false,
        own: false,
        bytes,
    }
}

/// What a read asks about an object.
#[derive(Clone, Copy)]
pub(super) enum ReadQuery {
    Value,
    Version,
    Existence,
    Object,
    Description,
}

impl ReadQuery {
    /// The reply about the visible version of a value.
    pub(super) fn answer(self, version: Option<Version>) -> Reply {
        match self {
            Self::Value => Reply::Value(version.map(|version| version.value)),
            Self::Version | Self::Object => Reply::Version(version),
            Self::Existence => Reply::Exists(version.is_some()),
            Self::Description => Reply::Held(version.map(|version| KeySummary {
                kind: None,
                size: version.value.len() as u64,
                ends_at_ms: version.expire_at_ms,
            })),
        }
    }
}

/// The reply when the wait of a write ends; none if the client waits for other writes too, or was
/// already told that one failed.
pub(crate) fn write_reply(ended: QuorumResult<PendingWrite>) -> Option<Effect> {
    let met = ended.is_met();
    let (client, done) = ended.payload.part_of.answer(met)?;
    let reply = if met {
        done
    } else {
        Reply::Failed(RequestError::Unconfirmed {
            confirmed: ended.answered,
            needed: ended.needed,
            waited: ended.waited,
            dot: done.dot(),
        })
    };
    Some(client.reply(reply))
}

/// The reply when the wait of a read ends.
pub(crate) fn read_reply(now: Now, ended: QuorumResult<PendingRead>) -> Effect {
    let met = ended.is_met();
    let PendingRead {
        client,
        question,
        merged,
        ..
    } = ended.payload;
    let reply = match question {
        _ if !met => Reply::Failed(RequestError::Unanswered {
            answered: ended.answered,
            needed: ended.needed,
            waited: ended.waited,
        }),
        ReadQuery::Object => Reply::Object(merged),
        question => question.answer(merged.versions.value_at(now.wall_ms)),
    };
    client.reply(reply)
}
