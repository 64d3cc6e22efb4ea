//! Plain writes that overlap with another write of their row (PROTOCOL R57).
//!
//! Every plain write passes the *referee* before it is answered, so the order of arrival there can
//! be the order of the writes. The reply to the later of two writes reflects what the earlier write
//! has left, and a plain write replaces what a decision has left in its row. The referee is the
//! primary or, in a region without voters, the first owner in that region.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{Dot, NodeId, VersionVector};
use netdb_core::consistency::Durability;
use netdb_core::object::{
    CollectionKind, Expiry, Name, Version, VersionKind, Versions, key_of, shared_key_of, value_row,
};
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, Partition, StoreError};
use serde::{Deserialize, Serialize};

use crate::elements::ELEMENTS_MAX;
use crate::message::{PeerMessage, QuestionId};
use crate::view::View;

/// What the referee does about the writes that overlap with a plain write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Review {
    /// Nothing: the writes merge.
    None,
    /// The write is ordered after the overlapping writes.
    Write,
    /// The removal of an element that the client has named is ordered last, and removes all
    /// versions of the element.
    Removal,
    /// The deletion of a key is ordered last, and removes all elements of the key.
    Deletion,
    /// The write is ordered before the overlapping writes, because it has only repeated the value
    /// that they replace.
    Rewrite,
    /// A `Write` that a failed owner may have made too, before this time in milliseconds since the Unix
    /// epoch. Every owner remembers it as a [`RepeatedWrite`].
    Repeat(u64),
    /// The last push of a `Deletion`. It also removes the value or the elements that decisions have given the
    /// key meanwhile, because such a decision may depend on what is deleted.
    DeletionEnd,
    /// A `Write` whose value must replace those of overlapping writes, whatever their timestamps: the first
    /// writer has counted the element as new, or the command writes other elements too.
    InOrder,
    /// The last push of a write to a list. The referee tells the length of the list after it, in which
    /// overlapping pushes count by their arrival.
    Length,
}

impl Review {
    /// The review of a push that decisions may have overtaken, whose elements must then stay.
    pub fn when_late(self) -> Self {
        match self {
            Self::DeletionEnd => Self::Deletion,
            other => other,
        }
    }
}

/// The second run of a forwarded write, by which owners recognise the first run (PROTOCOL R61).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RepeatedWrite {
    /// The name of the row.
    pub row: Bytes,
    /// The dot of the second run.
    pub dot: Dot,
    /// The hash of the value that both runs have written.
    pub value_hash: u64,
    /// The first run began before this time, in milliseconds since the Unix epoch.
    pub before_ms: u64,
}

/// A plain write on the primary, until the primary has compared it with its decisions.
#[derive(Debug)]
pub struct Overlap {
    push: Arc<Push>,
    review: Review,
    was_there: Option<bool>,
    /// Whether the end of a deletion removes rows that decisions have added.
    deletes_other_rows: bool,
    length: Option<u64>,
    losers: VersionVector,
    /// The time of the latest version that loses to a deletion, in milliseconds since the Unix epoch.
    latest_ms: u64,
    /// For the deletion of a collection, or a push to a list: the writes that had reached the referee
    /// before it.
    earlier: Option<VersionVector>,
    /// The [generation](Partition::generation) of a written element. Empty if the write came after a write
    /// of a later generation: the element has expired then, and the writer's count stands (R91).
    generation: Range<u64>,
    writer: Option<WaitingWriter>,
}

/// What a write has left in its row.
#[derive(Clone, Copy, Debug)]
pub enum RowState {
    /// No value.
    Empty,
    /// A value of this time, in milliseconds since the Unix epoch.
    WrittenAt(u64),
}

/// The node that waits for the primary's confirmation of a write. That may be the primary itself.
#[derive(Clone, Copy, Debug)]
pub struct WaitingWriter {
    /// The node.
    pub node: NodeId,
    /// The id that the confirmation must echo.
    pub id: u64,
    /// What the primary must do with the write before it confirms.
    pub durability: Durability,
}

impl Overlap {
    /// Whether the write needs a referee: it sets or deletes a value, a field or a member, deletes a
    /// key, gives a counter or a collection a new expiry time, or answers with the length of a list. Other
    /// writes merge by rules of their own, or never share a row.
    pub fn may_concern(&self) -> bool {
        if self.length.is_some() || self.sets_expiry() {
            return true;
        }
        let push = &*self.push;
        let is_plain = |(dot, version): (_, &Version)| dot == push.dot && version.part.is_none();
        let kinds = [
            CollectionKind::Hash,
            CollectionKind::Set,
            CollectionKind::SortedSet,
        ];
        let has_name = match Name::of(&push.key) {
            Name::Value => true,
            Name::End | Name::Page | Name::Collection(_) => false,
            Name::Element { .. } => {
                kinds.iter().any(|kind| kind.is_of(&push.key))
                    || self.deleted_collection().is_some()
            }
        };
        has_name
            && (push.versions.iter().all(is_plain)
                || push.versions.get(push.dot).is_some_and(is_base))
    }

    /// A write that has not been compared with any other write yet.
    pub fn new(push: Arc<Push>, review: Review, writer: WaitingWriter) -> Self {
        Self {
            push,
            review,
            was_there: None,
            deletes_other_rows: false,
            length: None,
            losers: VersionVector::new(),
            latest_ms: 0,
            earlier: None,
            generation: 0..u64::MAX,
            writer: Some(writer),
        }
    }

    /// The write.
    pub fn push(&self) -> &Push {
        &self.push
    }

    /// What the referee has counted: the length of the list after the write, or 1 if the row had a value
    /// before the write and 0 if not. None if the writer's own count stands.
    pub fn count(&self) -> Option<u64> {
        let was_there = self.deletes_other_rows.then_some(true).or(self.was_there);
        self.length.or(was_there.map(u64::from))
    }

    /// Counts the write against what the previous write has left in its row.
    pub fn follow(&mut self, before: RowState) {
        match before {
            _ if self.generation.is_empty() => {}
            RowState::WrittenAt(ms) if ms >= self.generation.end => self.expire(),
            RowState::WrittenAt(ms) => self.was_there = Some(ms >= self.generation.start),
            RowState::Empty => self.was_there = Some(false),
        }
    }

    fn expire(&mut self) {
        (self.generation, self.was_there) = (0..0, None);
    }

    /// Notes between which expiries of its key an element was written. Call this before any comparison.
    pub fn note_generation(&mut self, copy: &Partition) {
        if let Some(own) = self.push.versions.get(self.push.dot)
            && !self.generation.is_empty()
            && Name::collection_of(&self.push.key).is_some()
            && !copy.breaks(InjectedFault::CountAcrossExpiry)
            && let Ok(generation) = copy
                .keys()
                .generation(&key_of(&self.push.key), own.hlc.wall_ms())
        {
            self.generation = generation;
        }
    }

    /// Notes which writes the copy has, because those that come later must outlast a deletion, and
    /// are missing from the length of a list.
    pub fn note_earlier(&mut self, copy: &Partition) {
        let is_needed =
            self.deleted_collection().is_some() || self.ends_deletion() || self.length.is_some();
        self.earlier = is_needed.then(|| copy.clock().base_vector());
        self.note_generation(copy);
    }

    /// Whether the write only repeats what it has found, with a new expiry time.
    pub fn is_rewrite(&self) -> bool {
        self.review == Review::Rewrite
    }

    /// Whether the write gives a collection an expiry time.
    pub fn sets_expiry(&self) -> bool {
        self.is_rewrite() && sets_expiry(&self.push)
    }

    /// Whether the writer waits for the length of a list.
    pub fn has_length(&self) -> bool {
        self.length.is_some()
    }

    /// Adds to the length of the list by how much decisions have grown it, unless they are counted already.
    /// Each growth has the dot and the time of its decision.
    pub fn count_decided(&mut self, growths: impl Iterator<Item = (Dot, u64, i64)>) {
        if let Some((length, counted)) = self.length.as_mut().zip(self.earlier.as_mut()) {
            let mut sum = 0;
            for (dot, at_ms, growth) in growths {
                if !counted.contains(dot) && self.generation.contains(&at_ms) {
                    counted.add(dot);
                    sum += growth;
                }
            }
            // The list has the pushed item, whatever else a plain write has removed beside a pop.
            *length = length.saturating_add_signed(sum).max(1);
        }
    }

    /// The state of the row after the write; none if the write leaves the row as it was. A rewrite does,
    /// unless the referee has found the row empty.
    pub fn leaves(&self) -> Option<RowState> {
        if self.is_rewrite() {
            return (self.was_there == Some(false) && !self.sets_expiry())
                .then_some(RowState::Empty);
        }
        let own = self.push.versions.get(self.push.dot);
        let state = own.map_or(RowState::Empty, |own| {
            RowState::WrittenAt(own.hlc.wall_ms())
        });
        (!self.generation.is_empty()).then_some(state)
    }

    /// Sets the length that the referee's copy of the list had after the write.
    pub fn with_length(self, length: Option<u64>) -> Self {
        Self { length, ..self }
    }

    /// The versions that a decision must remove before the write is confirmed.
    pub fn losers(&self) -> &VersionVector {
        &self.losers
    }

    /// The collection that the write belongs to, if the write is part of the deletion of that key.
    fn deleted_collection(&self) -> Option<&[u8]> {
        let is_deletion = matches!(self.review, Review::Deletion | Review::DeletionEnd);
        Name::collection_of(&self.push.key).filter(|_| is_deletion)
    }

    /// Whether the key has no elements for the writer after this write.
    pub fn ends_deletion(&self) -> bool {
        self.review == Review::DeletionEnd
    }

    /// The rows of a copy that a deletion may have missed: those of its collection, and at its end all
    /// other rows of its key.
    fn deleted_rows(&self, copy: &Partition) -> Result<Vec<Bytes>, StoreError> {
        let (mut rows, key) = (Vec::new(), shared_key_of(&self.push.key));
        if self.ends_deletion() && self.deleted_collection().is_some() {
            rows.push(value_row(key.clone()));
        }
        for kind in CollectionKind::ALL {
            let is_own = self.deleted_collection().is_some() && kind.is_of(&self.push.key);
            if !is_own && !self.ends_deletion() {
                continue;
            }
            // A collection that the writer has not seen must go as a whole, however large it is.
            let all = usize::try_from(copy.keys().elements(kind, &key)?.rows).unwrap_or(usize::MAX);
            if all > 0 {
                let (collection, count) = (
                    kind.collection(&key),
                    if is_own { ELEMENTS_MAX } else { all },
                );
                rows.extend(
                    copy.rows()
                        .row_names(&collection, Some(&collection), count)?,
                );
            }
        }
        Ok(rows)
    }

    fn delete(&mut self, dot: Dot, version: &Version) {
        self.losers.add(dot);
        self.latest_ms = self.latest_ms.max(version.hlc.wall_ms());
    }

    /// A new value may have lost to a version that a decision has replaced since, and also be ordered after
    /// that decision. The new value must then stay, or the row would be left without any.
    fn keep_last_value(&mut self, copy: &Partition) -> Result<(), StoreError> {
        let own = self.push.dot;
        let is_new_value = !self.is_rewrite()
            && (self.push.versions.get(own)).is_some_and(|version| version.part.is_none());
        if is_new_value
            && self.losers.contains(own)
            && !copy.breaks(InjectedFault::RemoveLastValue)
            && copy
                .rows()
                .versions(&self.push.key)?
                .dots()
                .all(|dot| self.losers.contains(dot))
        {
            self.losers = (self.losers.iter())
                .filter(|(actor, _)| *actor != own.actor)
                .collect();
        }
        Ok(())
    }

    /// Removes the losing versions from a copy or draft, and returns the pushes of those removals.
    ///
    /// # Errors
    /// The store has failed. The versions then stay, and merge as they do after a failover.
    pub fn settle(
        &mut self,
        view: &View,
        copy: &mut Partition,
        wall_ms: u64,
    ) -> Result<Vec<Push>, StoreError> {
        self.keep_last_value(copy)?;
        let is_element = self.deleted_collection().is_some();
        let mut rows = Vec::from_iter((!is_element).then(|| self.push.key.clone()));
        // A deletion that is ordered after one element of another command must also remove that
        // command's other elements.
        for row in self.deleted_rows(copy)? {
            let versions = copy.rows().versions(&row)?;
            if versions.claims().next().is_some() {
                continue;
            }
            for (dot, version) in versions.iter() {
                // Later writes may be here already, and must stay: the writer's own, those that
                // came after the deletion, and those acknowledged while this referee stood still.
                let has_followed = !view.may_be_group(dot.actor.node)
                    && (self.earlier.as_ref()).is_some_and(|earlier| !earlier.contains(dot));
                let is_later = dot.actor == self.push.dot.actor
                    || has_followed
                    || version.hlc.wall_ms() > self.latest_ms;
                if !is_later && !is_of_far_member(view, dot) {
                    self.losers.add(dot);
                }
            }
            rows.push(row);
        }
        let mut removals = Vec::new();
        for row in rows {
            removals.append(&mut copy.writer().remove_versions(row, &self.losers, wall_ms)?);
        }
        Ok(removals)
    }

    /// Names the write to its writer, which has sent the write under this id.
    pub fn question(&self, id: u64) -> QuestionId {
        QuestionId {
            partition: self.push.partition,
            id,
            asker: self.push.dot.actor,
        }
    }

    /// The message that confirms the write.
    pub fn confirmation(&self, id: u64) -> PeerMessage {
        PeerMessage::Pushed(self.question(id), self.count())
    }

    /// The writer, until it is confirmed.
    pub fn writer(&self) -> Option<WaitingWriter> {
        self.writer
    }

    /// Takes the waiting writer, so that it is confirmed only once.
    pub fn take_writer(&mut self) -> Option<WaitingWriter> {
        self.writer.take()
    }

    /// The row had these versions when the push came, and some of its writes overlap with the push.
    pub fn meet(&mut self, view: &View, versions: &Versions, wall_ms: u64) {
        let is_later = |(_, of): (_, &Version)| of.hlc.wall_ms() >= self.generation.end;
        if self.generation.is_empty() || versions.iter().any(is_later) {
            return self.expire();
        }
        let unexpired = versions.within(&Expiry::before(self.generation.start));
        self.meet_unexpired(view, &unexpired, wall_ms);
    }

    fn meet_unexpired(&mut self, view: &View, versions: &Versions, wall_ms: u64) {
        let push = Arc::clone(&self.push);
        let own = push.versions.get(push.dot);
        self.was_there = was_there(&push, versions, wall_ms);
        // A row that a pop has claimed is left to the settling of that claim. The rows of a stream
        // depend on each other, so only the end of a deletion removes any.
        let is_in_stream = CollectionKind::Stream.is_of(&push.key) && !self.ends_deletion();
        if versions.claims().next().is_some() || is_in_stream {
            return;
        }
        let (is_rewrite, is_value) = (self.is_rewrite(), Name::of(&push.key) == Name::Value);
        if is_rewrite && self.was_there == Some(false) {
            self.losers.add(push.dot);
        }
        // Where decisions are far, a version that the writer has not seen may be a rewrite.
        let may_be_rewrite = is_value && !view.decides_nearby(push.partition);
        let is_unseen = |dot| !push.context.contains(dot) && !is_of_far_member(view, dot);
        // A decision has seen the plain versions beside its own. A write that is ordered after that
        // decision is therefore ordered after those versions too.
        let follows_decision = !is_rewrite
            && own.is_none_or(|own| own.part.is_none())
            && (versions.dots()).any(|dot| is_unseen(dot) && view.may_be_group(dot.actor.node));
        let takes_all = matches!(self.review, Review::Removal | Review::Deletion)
            || self.ends_deletion()
            || may_be_rewrite;
        for (dot, version) in versions.iter() {
            // A version that the writer has seen does not overlap, and writes of two regions merge.
            if !is_unseen(dot) {
                continue;
            }
            let is_sum = matches!(
                version.part.as_deref(),
                Some(VersionKind::Sum { .. } | VersionKind::Increase { .. })
            );
            // The dot of the write that is ordered first.
            let first = if is_rewrite { push.dot } else { dot };
            match own {
                None if takes_all => self.delete(dot, version),
                None if follows_decision && is_value => self.losers.add(dot),
                // A hidden value stays. If a delta has brought it, its own push would remove this one.
                Some(own) if follows_decision && (version.hlc, dot) > (own.hlc, push.dot) => {
                    self.losers.add(dot)
                }
                Some(_) if is_rewrite && is_sum => {}
                // Of a plain write and a decision, the first one loses. Deleted elements are exempt:
                // a new value of a key must not remove only some of the fields that a script has set.
                _ if view.may_be_group(dot.actor.node) && (own.is_some() || is_sum || is_value) => {
                    self.losers.add(first);
                }
                // A counter's new expiry time loses to a new value, and merges with another expiry
                // time.
                Some(own) if is_base(own) && is_new_value(version, &push.context) => {
                    self.losers.add(push.dot)
                }
                Some(own) if is_base(version) && own.part.is_none() => self.losers.add(dot),
                Some(own) if version.part.is_none() => {
                    let mut both = [(version, dot), (own, push.dot)];
                    both.sort_by_key(|(version, dot)| (version.hlc, *dot));
                    let [(hidden, hidden_dot), (shown, shown_dot)] = both;
                    let end = |version: &Version| version.expire_at_ms.unwrap_or(u64::MAX);
                    // Two referees must not remove one value each, so the hidden value normally
                    // stays. A bundle has no rewrites, and its keys may arrive in different orders.
                    let needs_order = may_be_rewrite
                        || self.review == Review::InOrder && shown.value != hidden.value;
                    if needs_order && shown_dot == first && !shown.hlc.is_of_bundle() {
                        self.losers.add(shown_dot);
                    } else if end(shown) < end(hidden) {
                        // When the shown value expires, the hidden value must not become visible.
                        self.losers.add(hidden_dot);
                    }
                }
                _ => {}
            }
        }
    }

    /// Keeps the writer's count if the element is gone because its key has got a value. Redis would
    /// refuse the write after that, so the write counts as the earlier one.
    pub fn meet_value(&mut self, has_value: impl FnOnce(Bytes) -> bool) {
        let row = &self.push.key;
        if self.was_there == Some(false)
            && Name::collection_of(row).is_some()
            && has_value(shared_key_of(row))
        {
            self.was_there = None;
        }
    }

    /// Compares a write that concerns a whole key with what a copy has of that key after the write.
    pub fn meet_key(&mut self, view: &View, copy: &Partition) -> Result<(), StoreError> {
        if self.ends_deletion() {
            for row in self.deleted_rows(copy)? {
                self.meet_element(view, &copy.rows().versions(&row)?);
            }
        } else if self.sets_expiry()
            && self.was_there.is_none()
            && view.decides_nearby(self.push.partition)
            && !copy.breaks(InjectedFault::MergeExpiries)
        {
            self.meet_expiring_key(view, copy)?;
        }
        Ok(())
    }

    /// A new expiry time replaces the times that decisions have set. If the key is gone, the write has missed
    /// it (R88). If the key has got a value, the write counts as the earlier one.
    fn meet_expiring_key(&mut self, view: &View, copy: &Partition) -> Result<(), StoreError> {
        let push = Arc::clone(&self.push);
        let key = shared_key_of(&push.key);
        let versions = copy.rows().versions(&push.key)?;
        // A write that has replaced this expiry time had seen it, and so is the later one.
        let Some(own) = versions.get(push.dot) else {
            return Ok(());
        };
        if copy.keys().has_rows_of_elements(&key)? {
            // A version that hides more elements must stay, or those elements would return.
            let is_replaced = |(dot, version): &(Dot, &Version)| {
                view.may_be_group(dot.actor.node) && hides_before(version) <= hides_before(own)
            };
            (versions.iter().filter(is_replaced)).for_each(|(dot, _)| self.losers.add(dot));
        } else if copy.rows().versions(&value_row(key))?.is_empty()
            && copy.clock().base_vector().dominates(&push.context)
        {
            self.was_there = Some(false);
            self.losers.add(push.dot);
        }
        Ok(())
    }

    /// An element that gets no push of this deletion has these concurrent versions. A write whose reply may
    /// count deleted elements is ordered before the deletion.
    pub fn meet_concurrent_element(&mut self, view: &View, versions: &Versions) {
        let kinds = [CollectionKind::List, CollectionKind::SortedSet];
        let is_ordered = kinds.iter().any(|kind| kind.is_of(&self.push.key));
        let is_open = self.ends_deletion() && versions.claims().next().is_none();
        for (dot, version) in versions.iter().filter(|_| is_open) {
            if (is_ordered || version.added.is_some())
                && !self.push.context.contains(dot)
                && !is_of_far_member(view, dot)
            {
                self.deletes_other_rows |= is_ordered;
                self.delete(dot, version);
            }
        }
    }

    /// Another row of the deleted key has these versions. Those of plain writes depend on
    /// nothing, so they count as later than the deletion.
    fn meet_element(&mut self, view: &View, versions: &Versions) {
        let is_claimed = versions.claims().next().is_some();
        for (dot, version) in versions.iter().filter(|_| !is_claimed) {
            if view.may_be_group(dot.actor.node) {
                // The writer may have applied the decision that removes this version before the primary has.
                let is_known = self.losers.contains(dot) || self.push.context.contains(dot);
                self.deletes_other_rows |= !is_known;
                self.delete(dot, version);
            }
        }
    }

    /// Compares the write with the writes of decisions that the copy lacked when the write came.
    /// `last_of` finds the last of them in a row, and `all` has at least that one for each row.
    pub fn meet_decided<'a>(
        &mut self,
        view: &View,
        last_of: impl FnOnce(&Bytes) -> Option<&'a Push>,
        all: impl Iterator<Item = &'a Push>,
        wall_ms: u64,
    ) {
        let push = Arc::clone(&self.push);
        if let Some(decided) = last_of(&push.key).filter(|_| !self.sets_expiry())
            && !decided.context.contains(push.dot)
        {
            self.meet(view, &decided.versions, wall_ms);
        }
        if self.ends_deletion() {
            let key = key_of(&push.key);
            let has_content = |row: &[u8]| !matches!(Name::of(row), Name::End | Name::Page);
            let is_other =
                |of: &&Push| of.key != push.key && key_of(&of.key) == key && has_content(&of.key);
            (all.filter(is_other)).for_each(|decided| self.meet_element(view, &decided.versions));
        }
    }
}

/// Whether a push gives a collection an expiry time.
pub fn sets_expiry(push: &Push) -> bool {
    let own = push.versions.get(push.dot);
    matches!(
        own.and_then(|own| own.part.as_deref()),
        Some(VersionKind::End {
            ends_at_ms: Some(_),
            ..
        })
    )
}

/// The time before which a version of an expiry row hides elements, in milliseconds since the Unix epoch.
fn hides_before(version: &Version) -> u64 {
    match version.part.as_deref() {
        Some(VersionKind::End { gone_before_ms, .. }) => *gone_before_ms,
        _ => 0,
    }
}

/// Whether a row with these versions had a value before a push; none if the writer knew that.
fn was_there(push: &Push, versions: &Versions, wall_ms: u64) -> Option<bool> {
    let shown =
        || (versions.unclaimed()).filter(|(dot, of)| *dot != push.dot && !of.expired(wall_ms));
    match shown().next() {
        None => Some(false),
        Some(_) => shown()
            .any(|(dot, _)| !push.context.contains(dot))
            .then_some(true),
    }
}

fn is_of_far_member(view: &View, dot: Dot) -> bool {
    view.is_far(dot.actor.node) && !view.may_be_group(dot.actor.node)
}

/// Whether a concurrent version is a value that was set, or gives such a value an expiry time.
fn is_new_value(version: &Version, seen: &VersionVector) -> bool {
    match version.part.as_deref() {
        Some(VersionKind::Base { epoch, .. }) => epoch.is_some_and(|dot| !seen.contains(dot)),
        part => part.is_none(),
    }
}

/// Whether a version gives a counter a new expiry time.
fn is_base(version: &Version) -> bool {
    matches!(version.part.as_deref(), Some(VersionKind::Base { .. }))
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::{ActorId, Hlc};
    use netdb_core::placement::{Keyspace, PartitionId, Phase, Placement, Profile, Roster};

    use super::*;

    /// `EXPIRE` replaces a number by a base, so the `SET` before it has left no version of its own.
    #[test]
    fn a_base_stands_for_the_value_that_began_its_counter() {
        let actor = ActorId {
            node: NodeId(1),
            incarnation: 0,
        };
        let (epoch, ends_at_ms) = (Some(Dot { actor, n: 2 }), Some(9));
        let base = Version {
            hlc: Hlc::at(1),
            expire_at_ms: None,
            value: "5".into(),
            part: Some(VersionKind::Base { epoch, ends_at_ms }.into()),
            added: None,
        };
        let is_new_after = |n| is_new_value(&base, &VersionVector::from_iter([(actor, n)]));
        assert_eq!([1, 2].map(is_new_after), [true, false]);
    }

    fn view_of_three() -> View {
        let (mut roster, members) = (Roster::default(), [1, 2, 3].map(NodeId));
        for id in members {
            roster.join(id, 1, Profile::new(id, "node")).unwrap();
            roster.advance(id, Phase::Active).unwrap();
        }
        let placement = Placement::of(&roster, Keyspace::by_hash(1, 0), 3);
        View::of(members[0], &roster, placement.into(), None, [].into())
    }

    /// The first write of a node. The dots of a node that is no member are those of decisions.
    fn write(node: u64) -> (Dot, Version) {
        let actor = ActorId {
            node: NodeId(node),
            incarnation: 0,
        };
        let version = Version {
            hlc: Hlc::at(node),
            expire_at_ms: None,
            value: node.to_string().into(),
            part: None,
            added: None,
        };
        (Dot { actor, n: 1 }, version)
    }

    /// The copy of the primary still has an element of a decision, which a pending decision removes.
    #[test]
    fn a_deletion_of_a_missing_key_counts_no_element_that_its_writer_has_seen() {
        let ((dot, _), (decided, element)) = (write(2), write(9));
        let count_after = |seen| {
            let push = Push {
                partition: PartitionId(0),
                dot,
                key: "key".into(),
                versions: Versions::new(),
                context: VersionVector::from_iter([(dot.actor, 1), (decided.actor, seen)]),
            };
            let writer = WaitingWriter {
                node: dot.actor.node,
                id: 1,
                durability: Durability::default(),
            };
            let mut overlap = Overlap::new(push.into(), Review::DeletionEnd, writer);
            let row = Versions::from_iter([(decided, element.clone())]);
            overlap.meet_element(&view_of_three(), &row);
            overlap.count()
        };
        assert_eq!([0, 1].map(count_after), [Some(1), None]);
    }

    /// A delta can bring one of the writes before its push, so each push meets the other's version.
    #[test]
    fn two_writes_beside_a_decision_do_not_remove_each_other() {
        let view = view_of_three();
        let [earlier, later, decided] = [2, 3, 9].map(write);
        let row = Versions::from_iter([earlier.clone(), later.clone(), decided.clone()]);
        let losers_of = |(dot, version): &(Dot, Version)| {
            let push = Push {
                partition: PartitionId(0),
                dot: *dot,
                key: "key".into(),
                versions: Versions::from_iter([(*dot, version.clone())]),
                context: VersionVector::from_iter([(dot.actor, 1)]),
            };
            let writer = WaitingWriter {
                node: dot.actor.node,
                id: 1,
                durability: Durability::default(),
            };
            let mut overlap = Overlap::new(push.into(), Review::Write, writer);
            overlap.meet(&view, &row, 0);
            [earlier.0, later.0, decided.0].map(|dot| overlap.losers().contains(dot))
        };
        assert_eq!(losers_of(&earlier), [false, true, true]);
        assert_eq!(losers_of(&later), [false, false, true]);
    }
}
