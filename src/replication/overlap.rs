//! Plain writes that overlap with another write of their row (PROTOCOL R57).
//!
//! Every plain write passes the *referee* before its reply, so the order of arrival there can count. The
//! later of two writes counts what the earlier one has left, and replaces what a decision has left in its
//! row. The referee is the primary, or in a region without voters its first owner there.

use std::sync::Arc;

use netdb_core::clock::{NodeId, VersionVector};
use netdb_core::consistency::Durability;
use netdb_core::object::{CollectionKind, Name, Version, VersionKind, Versions};
use netdb_store::exchange::Push;
use serde::{Deserialize, Serialize};

use crate::message::PeerMessage;
use crate::view::View;

/// What the primary does about the writes that overlap with a plain write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Review {
    /// Nothing: they merge.
    None,
    /// It orders the write after them.
    Write,
    /// The same for the removal of an element that the client has named, which takes all its versions.
    Removal,
}

/// A plain write on the primary, until the primary has compared it with its decisions.
#[derive(Debug)]
pub struct Overlap {
    push: Arc<Push>,
    review: Review,
    was_there: Option<bool>,
    losers: VersionVector,
    writer: Option<WaitingWriter>,
}

/// The node that waits for the primary's confirmation of a write. That may be the primary itself.
#[derive(Clone, Copy, Debug)]
pub struct WaitingWriter {
    /// The node.
    pub node: NodeId,
    /// The id under which it waits.
    pub id: u64,
    /// What the primary must do with the write before it confirms.
    pub durability: Durability,
}

impl Overlap {
    /// Whether a push sets or deletes a value, a field or a member. Other writes merge by rules of their
    /// own, or never share a row.
    pub fn may_concern(push: &Push) -> bool {
        let is_plain = |(dot, version): (_, &Version)| dot == push.dot && version.part.is_none();
        let kinds = [
            CollectionKind::Hash,
            CollectionKind::Set,
            CollectionKind::SortedSet,
        ];
        let has_name = match Name::of(&push.key) {
            Name::Value => true,
            Name::End | Name::Collection(_) => false,
            Name::Element { .. } => kinds.iter().any(|kind| kind.is_of(&push.key)),
        };
        has_name && push.versions.iter().all(is_plain)
    }

    /// A write that has met no other yet.
    pub fn new(push: Arc<Push>, review: Review, writer: WaitingWriter) -> Self {
        Self {
            push,
            review,
            was_there: None,
            losers: VersionVector::new(),
            writer: Some(writer),
        }
    }

    /// The write.
    pub fn push(&self) -> &Push {
        &self.push
    }

    /// Whether the row had a value, if the writer could not know that.
    pub fn was_there(&self) -> Option<bool> {
        self.was_there
    }

    /// The versions that a decision must remove before the write is confirmed.
    pub fn losers(&self) -> &VersionVector {
        &self.losers
    }

    /// The removal of the losers, as the request of a client that names the row.
    #[cfg(feature = "testing")]
    pub fn as_request(&self) -> crate::Request {
        crate::Request::Delete {
            key: self.push.key.clone(),
            context: Some(Arc::new(self.losers.clone())),
        }
    }

    /// The message that confirms the write, which its writer has sent under this id.
    pub fn confirmation(&self, id: u64) -> PeerMessage {
        PeerMessage::Pushed {
            partition: self.push.partition,
            id,
            to: self.push.dot.actor,
            was_there: self.was_there,
        }
    }

    /// Takes the writer, who is confirmed once.
    pub fn take_writer(&mut self) -> Option<WaitingWriter> {
        self.writer.take()
    }

    /// Splits the writer off, to be confirmed before the losers are removed.
    pub fn without_losers(&mut self) -> Option<Self> {
        Some(Self {
            was_there: self.was_there,
            ..Self::new(self.push.clone(), self.review, self.writer.take()?)
        })
    }

    /// The row had these versions before the write, and some of its writes overlap with it.
    pub fn meet(&mut self, view: &View, versions: &Versions, wall_ms: u64) {
        let push = &*self.push;
        let own = push.versions.get(push.dot);
        let shown = || versions.unclaimed().filter(|(_, of)| !of.expired(wall_ms));
        self.was_there = match shown().next() {
            None => Some(false),
            Some(_) => shown()
                .any(|(dot, _)| !push.context.contains(dot))
                .then_some(true),
        };
        // A pop that has claimed the row settles it by itself.
        if versions.claims().next().is_some() {
            return;
        }
        // Where decisions are far, the referee itself runs the commands that rewrite a value.
        let may_rewrite =
            |node| view.may_be_group(node) || node == view.me && !view.decides_nearby();
        for (dot, version) in versions
            .iter()
            .filter(|(dot, _)| !push.context.contains(*dot))
        {
            let is_sum = matches!(
                version.part.as_deref(),
                Some(VersionKind::Sum { .. } | VersionKind::Increase { .. })
            );
            if view.is_far(dot.actor.node) && !view.may_be_group(dot.actor.node) {
                // Writes of two regions merge.
            } else if self.review == Review::Removal && own.is_none() {
                self.losers.add(dot);
            } else if may_rewrite(dot.actor.node) {
                // The deletion of a key must not take only some of the fields that a script has set.
                if own.is_some() || is_sum || Name::of(&push.key) == Name::Value {
                    self.losers.add(dot);
                }
            } else if let Some(own) = own.filter(|_| version.part.is_none()) {
                // Of two plain values the later one shows, and its end must not bring the other back.
                let mut both = [(version, dot), (own, push.dot)];
                both.sort_by_key(|(version, dot)| (version.hlc, *dot));
                let [(earlier, loser), (later, _)] = both;
                let end = |version: &Version| version.expire_at_ms.unwrap_or(u64::MAX);
                if end(later) < end(earlier) {
                    self.losers.add(loser);
                }
            }
        }
    }

    /// The same for the write of a decision, if it is of this row and overlaps with this write.
    pub fn meet_decided(&mut self, view: &View, decided: &Push, wall_ms: u64) {
        let push = &self.push;
        if (decided.partition, &decided.key) == (push.partition, &push.key)
            && !push.context.contains(decided.dot)
            && !decided.context.contains(push.dot)
        {
            self.meet(view, &decided.versions, wall_ms);
        }
    }
}
