//! What a plain write does to its key when it is ordered after all writes that came before it (R57).
//!
//! A write replaces the versions that its writer had seen. The rules do the same to the versions that the
//! writer had not seen, by naming those as losers.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::clock::{Dot, NodeId, VersionVector};
use netdb_core::object::{
    CollectionKind, Expiry, Name, Object, Version, VersionKind, Versions, end_row, value_row,
};
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, StoreError, VisibleKey};

use super::key_state::KeyState;
use super::overlap::{Losers, Overlap, Verdict};
use crate::elements::ELEMENTS_MAX;
use crate::review::{Correction, Review, sets_expiry};
use crate::view::View;

/// A search for the elements that a deletion has missed ends after so many that its writer has seen. Those
/// belong to a range that the snapshot still has.
const SEEN_ROWS_MAX: usize = ELEMENTS_MAX;

/// Judges the writes of one key, in their order.
pub(super) struct Rules<'a> {
    state: KeyState<'a>,
    view: &'a View,
    /// The last write of each member that has asked for a review.
    reviewed: &'a BTreeMap<NodeId, Dot>,
    wall_ms: u64,
    /// The type of the last write, if the key has no rivals of another type. That saves a search for each
    /// further write of this type.
    only_type: Option<VisibleKey>,
}

impl<'a> Rules<'a> {
    pub(super) fn new(
        state: KeyState<'a>,
        view: &'a View,
        reviewed: &'a BTreeMap<NodeId, Dot>,
        wall_ms: u64,
    ) -> Self {
        Self {
            state,
            view,
            reviewed,
            wall_ms,
            only_type: None,
        }
    }

    fn breaks(&self, fault: InjectedFault) -> bool {
        self.state.base().breaks(fault)
    }

    /// The verdict on the next write.
    pub(super) fn judge(&mut self, overlap: &'a Overlap) -> Result<Verdict, StoreError> {
        let (push, arrival) = (overlap.push(), overlap.arrival());
        // Decisions may have seen a write that a delta has brought earlier, and their writes must stay.
        let is_new = !self.state.base().clock().contains(push.dot);
        self.only_type.take_if(|of| Some(*of) != type_of(push));
        let is_refused = is_new && self.has_other_type(overlap)?;
        let is_contested = arrival.is_row_contested || self.state.is_contested(&push.key);
        let mut verdict = Verdict::default();
        if is_refused {
            verdict.correction = Correction::WrongType;
            if push.versions.contains(push.dot) {
                add_loser(&mut verdict.losers, &push.key, push.dot);
            }
        } else if is_contested && has_row_rules(overlap) {
            verdict = self.judge_row(overlap, is_new)?;
        }
        self.state.add(push, is_contested);
        if is_new && replaces_key(overlap) {
            self.remove_rivals(overlap, &mut verdict)?;
        } else if overlap.review() == Review::Rewrite && sets_expiry(push) {
            self.judge_expiry(overlap, &mut verdict)?;
        } else if overlap.review() == Review::Length && is_new && !is_refused {
            verdict.correction = self.length_after(overlap)?;
        }
        if arrival.may_be_first_run || self.breaks(InjectedFault::LeaveOverlaps) {
            verdict.losers.clear();
        }
        self.state.remove(&verdict.losers);
        Ok(verdict)
    }

    /// The versions of a row that other writers have made before `push`, in the referee's order (R97).
    ///
    /// The write of an isolated node may be later than a push that was held up, so a plain version counts
    /// only if its writer has asked for a review. A row that a pop has claimed is left to the settling of
    /// that claim.
    ///
    /// At the end of a deletion the writer's own earlier versions count too. The writer may have seen them
    /// deleted by a write that has not reached the referee.
    fn rivals(&self, overlap: &Overlap, row: &[u8]) -> Result<Versions, StoreError> {
        let push = overlap.push();
        let Object {
            mut versions,
            context,
        } = self.state.row(row)?;
        let is_exempt = context.contains(push.dot) || versions.claims().next().is_some();
        let is_ordered = |dot: Dot| {
            if self.view.may_be_group(dot.actor.node) {
                return self.view.decides_nearby(push.partition);
            }
            let is_reviewed = |last: &Dot| last.actor == dot.actor && dot.n <= last.n;
            (self.reviewed.get(&dot.actor.node)).is_some_and(is_reviewed)
                && !self.breaks(InjectedFault::KeepCountedItems)
                || self.breaks(InjectedFault::OrderUnreviewedWrites)
        };
        let is_rival = |dot: Dot| {
            dot.actor != push.dot.actor
                || overlap.review() == Review::DeletionEnd && dot.n < push.dot.n
        };
        versions.retain(|dot, _| !is_exempt && is_rival(dot) && is_ordered(dot));
        Ok(versions)
    }

    /// Whether a write adds or removes an element, and its key has got another type meanwhile.
    fn has_other_type(&mut self, overlap: &Overlap) -> Result<bool, StoreError> {
        let (push, review) = (overlap.push(), overlap.review());
        let own = push.versions.get(push.dot);
        let Some(VisibleKey::Elements(kind)) = type_of(push).filter(|_| self.only_type.is_none())
        else {
            return Ok(false);
        };
        // The writer of a repeated write keeps the reply to the first run.
        let may_refuse = (own.is_some() || review == Review::Removal)
            && !matches!(review, Review::Repeat(_))
            && !overlap.arrival().may_be_first_run
            && !self.breaks(InjectedFault::MergeTypes);
        if !may_refuse {
            return Ok(false);
        }
        let now_ms = (self.wall_ms).max(own.map_or(0, |own| own.hlc.wall_ms()));
        let shows_rival = |row: &Bytes, expiry: &Expiry| -> Result<bool, StoreError> {
            let mut unseen = self.rivals(overlap, row)?.within(expiry);
            unseen.retain(|dot, _| !push.context.contains(dot));
            Ok(unseen.value_at(now_ms).is_some())
        };
        if shows_rival(&value_row(self.state.key().clone()), &Expiry::default())? {
            return Ok(true);
        }
        for other in CollectionKind::ALL.into_iter().filter(|of| *of != kind) {
            let mut stored = Vec::new();
            if overlap.arrival().is_key_contested {
                stored = self.state.stored_rows(other, None, ELEMENTS_MAX)?;
            }
            for row in self.state.changed_rows(other).chain(&stored) {
                if shows_rival(row, &self.state.expiry(now_ms)?)? {
                    return Ok(true);
                }
            }
        }
        self.only_type = type_of(push);
        Ok(false)
    }

    /// A deletion or a new value also removes what the key has got in its other rows meanwhile.
    fn remove_rivals(
        &mut self,
        overlap: &Overlap,
        verdict: &mut Verdict,
    ) -> Result<(), StoreError> {
        let (push, key) = (overlap.push(), self.state.key());
        if self.only_type == Some(VisibleKey::Value)
            || push.versions.contains(push.dot) && self.breaks(InjectedFault::HideElements)
        {
            return Ok(());
        }
        // A cut only hides the rows of a stream, which depend on each other.
        let is_cut = self.state.expiry(0)?.gone_before_ms > 0;
        let mut rows = vec![value_row(key.clone())];
        for kind in CollectionKind::ALL {
            if kind != CollectionKind::Stream || !is_cut {
                rows.extend(self.state.changed_rows(kind).cloned());
                self.list_stored_rows(overlap, kind, &mut rows)?;
            }
        }
        for row in &rows {
            let rivals = self.rivals(overlap, row)?;
            if rivals.value_at(self.wall_ms).is_some() {
                verdict.correction = Correction::Count(1);
            }
            (rivals.dots()).for_each(|dot| add_loser(&mut verdict.losers, row, dot));
        }
        // An expiry that hides elements must stay, or those elements would return.
        let end = end_row(key);
        for (dot, version) in self.rivals(overlap, &end)?.iter() {
            if !push.context.contains(dot) && hides_before(version) == 0 {
                add_loser(&mut verdict.losers, &end, dot);
            }
        }
        self.state.delete(&rows);
        self.only_type = type_of(push).filter(|of| *of == VisibleKey::Value);
        Ok(())
    }

    /// Adds the unchanged rows of the snapshot with one kind of elements to `rows`. A collection that the
    /// writer has not seen is listed whole, however large it is.
    fn list_stored_rows(
        &self,
        overlap: &Overlap,
        kind: CollectionKind,
        rows: &mut Vec<Bytes>,
    ) -> Result<(), StoreError> {
        let (mut seen, mut last) = (0, None);
        while overlap.arrival().is_key_contested && seen < SEEN_ROWS_MAX {
            let stored = self.state.stored_rows(kind, last.as_ref(), ELEMENTS_MAX)?;
            let Some(end) = stored.last() else { break };
            last = Some(end.clone());
            for row in stored
                .into_iter()
                .filter(|row| !self.state.has_changes(row))
            {
                let versions = self.state.row(&row)?.versions;
                seen += usize::from(
                    versions
                        .dots()
                        .all(|dot| overlap.push().context.contains(dot)),
                );
                rows.push(row);
            }
        }
        Ok(())
    }

    /// A new expiry time replaces the times that decisions have set. If the key is gone, the write has
    /// missed it (R88). If the key has got a value, the write counts as the earlier one.
    fn judge_expiry(&self, overlap: &Overlap, verdict: &mut Verdict) -> Result<(), StoreError> {
        let push = overlap.push();
        let versions = self.state.row(&push.key)?.versions;
        let is_ordered =
            self.view.decides_nearby(push.partition) && !self.breaks(InjectedFault::MergeExpiries);
        // A write that has replaced this expiry time had seen it, and so is the later one.
        let Some(own) = versions.get(push.dot).filter(|_| is_ordered) else {
            return Ok(());
        };
        if self.state.has_elements()? {
            for (dot, version) in versions.iter() {
                // A version that hides more elements must stay, or those elements would return.
                if self.view.may_be_group(dot.actor.node)
                    && hides_before(version) <= hides_before(own)
                {
                    add_loser(&mut verdict.losers, &push.key, dot);
                }
            }
        } else if !overlap.arrival().lacks_earlier && !self.has_value()? {
            verdict.correction = Correction::Count(0);
            add_loser(&mut verdict.losers, &push.key, push.dot);
        }
        Ok(())
    }

    fn has_value(&self) -> Result<bool, StoreError> {
        let row = self.state.row(&value_row(self.state.key().clone()))?;
        Ok(row.versions.value_at(self.wall_ms).is_some())
    }

    /// The length of a list after the last push of a request.
    fn length_after(&mut self, overlap: &Overlap) -> Result<Correction, StoreError> {
        let (push, rows) = (overlap.push(), self.state.base().rows());
        let is_known = (!rows.is_removing() || rows.hides_removal())
            && !self.breaks(InjectedFault::LeaveOverlaps);
        let Some(own) = push.versions.get(push.dot).filter(|_| is_known) else {
            return Ok(Correction::None);
        };
        let written_ms = if self.breaks(InjectedFault::CountAcrossExpiry) {
            self.wall_ms
        } else {
            own.hlc.wall_ms()
        };
        let arrival = overlap.arrival();
        if !arrival.lacks_earlier {
            return Ok(match self.state.length(written_ms, self.wall_ms)? {
                0 => Correction::None,
                length => Correction::Count(length),
            });
        }
        let unseen = match arrival.unseen_writes {
            Some(in_copy) if !self.breaks(InjectedFault::CountOnlyIfComplete) => {
                in_copy + self.state.count_unseen_items(push)
            }
            _ => 0,
        };
        let Ok(unseen @ 1..) = u32::try_from(unseen) else {
            return Ok(Correction::None);
        };
        let length = self.state.length(written_ms, self.wall_ms)?;
        Ok(Correction::LengthIfExplained { length, unseen })
    }

    /// Compares a write with the other versions of its row.
    fn judge_row(&self, overlap: &Overlap, is_new: bool) -> Result<Verdict, StoreError> {
        let (push, mut verdict) = (overlap.push(), Verdict::default());
        let (row, is_element) = (
            self.state.row(&push.key)?,
            Name::of(&push.key) != Name::Value,
        );
        let generation = match push.versions.get(push.dot) {
            Some(own) if is_element && !self.breaks(InjectedFault::CountAcrossExpiry) => {
                self.state.generation(own.hlc.wall_ms())?
            }
            _ => 0..u64::MAX,
        };
        // The write is over if a later write includes it, or if its key has expired since (R91).
        if is_new && row.context.contains(push.dot)
            || self.state.has_change_after(push)
            || generation.is_empty()
            || (row.versions.iter()).any(|(_, of)| of.hlc.wall_ms() >= generation.end)
        {
            return Ok(verdict);
        }
        let versions = row.versions.within(&Expiry::before(generation.start));
        let was_there = was_there(push, &versions, self.wall_ms);
        // If a value has replaced the element and the write is not refused, the write counts as earlier.
        if let Some(was_there) = was_there
            && (was_there || !is_element || !self.has_value()?)
        {
            verdict.correction = Correction::Count(was_there.into());
        }
        // The rows of a stream depend on each other, so only the end of a deletion removes any.
        let is_in_stream = CollectionKind::Stream.is_of(&push.key)
            && (overlap.review() != Review::DeletionEnd || !is_new);
        if versions.claims().next().is_none() && !is_in_stream {
            let mut losers = losers_in_row(self.view, overlap, &versions);
            if overlap.review() == Review::Rewrite && was_there == Some(false) {
                losers.add(push.dot);
            }
            verdict
                .losers
                .extend((!losers.is_empty()).then(|| (push.key.clone(), losers)));
        }
        Ok(verdict)
    }
}

/// The versions that lose when a write meets these `versions` in its row. The write's own may be among them.
fn losers_in_row(view: &View, overlap: &Overlap, versions: &Versions) -> VersionVector {
    let (push, review) = (overlap.push(), overlap.review());
    let (own, mut losers) = (push.versions.get(push.dot), VersionVector::new());
    let (is_rewrite, is_value) = (
        review == Review::Rewrite,
        Name::of(&push.key) == Name::Value,
    );
    let is_decided = |dot: Dot| view.may_be_group(dot.actor.node);
    // Where decisions are far, a version that the writer has not seen may be a rewrite.
    let may_be_rewrite = is_value && !view.decides_nearby(push.partition);
    // A version that the writer has seen does not overlap, and writes of two regions merge.
    let is_unseen =
        |dot| !push.context.contains(dot) && (is_decided(dot) || !view.is_far(dot.actor.node));
    // A decision has seen the plain versions beside its own. A write that is ordered after that
    // decision is therefore ordered after those versions too.
    let follows_decision = !is_rewrite
        && own.is_none_or(|own| own.part.is_none())
        && (versions.dots()).any(|dot| is_unseen(dot) && is_decided(dot));
    let takes_all = review == Review::Removal || is_deletion(review) || may_be_rewrite;
    for (dot, version) in versions.iter().filter(|(dot, _)| is_unseen(*dot)) {
        let is_sum = matches!(
            version.part.as_deref(),
            Some(VersionKind::Sum { .. } | VersionKind::Increase { .. })
        );
        // The dot of the write that is ordered first.
        let first = if is_rewrite { push.dot } else { dot };
        match own {
            None if takes_all || follows_decision && is_value => losers.add(dot),
            // A hidden value stays. If a delta has brought it, its own push would remove this one.
            Some(own) if follows_decision && (version.hlc, dot) > (own.hlc, push.dot) => {
                losers.add(dot)
            }
            Some(_) if is_rewrite && is_sum => {}
            // Of a plain write and a decision, the first one loses. Deleted elements are exempt:
            // a new value of a key must not remove only some of the fields that a script has set.
            _ if is_decided(dot) && (own.is_some() || is_sum || is_value) => losers.add(first),
            // A counter's new expiry time loses to a new value, and merges with another expiry time.
            Some(own) if is_base(own) && is_new_value(version, &push.context) => {
                losers.add(push.dot)
            }
            Some(own) if is_base(version) && own.part.is_none() => losers.add(dot),
            Some(own) if version.part.is_none() => {
                let mut both = [(version, dot), (own, push.dot)];
                both.sort_by_key(|(version, dot)| (version.hlc, *dot));
                let [(hidden, hidden_dot), (shown, shown_dot)] = both;
                let end = |version: &Version| version.expire_at_ms.unwrap_or(u64::MAX);
                // Two referees must not remove one value each, so the hidden value normally
                // stays. A bundle has no rewrites, and its keys may arrive in different orders.
                let needs_order =
                    may_be_rewrite || review == Review::InOrder && shown.value != hidden.value;
                if needs_order && shown_dot == first && !shown.hlc.is_of_bundle() {
                    losers.add(shown_dot);
                } else if end(shown) < end(hidden) {
                    // When the shown value expires, the hidden value must not become visible.
                    losers.add(hidden_dot);
                }
            }
            _ => {}
        }
    }
    losers
}

fn add_loser(losers: &mut Losers, row: &Bytes, dot: Dot) {
    losers.entry(row.clone()).or_default().add(dot);
}

/// The type of key that has a row like that of `push`; none for an expiry or a page.
fn type_of(push: &Push) -> Option<VisibleKey> {
    let kind = CollectionKind::ALL
        .into_iter()
        .find(|of| of.is_of(&push.key));
    let is_value = || (Name::of(&push.key) == Name::Value).then_some(VisibleKey::Value);
    kind.map(VisibleKey::Elements).or_else(is_value)
}

fn is_deletion(review: Review) -> bool {
    matches!(review, Review::Deletion | Review::DeletionEnd)
}

/// Whether the key has nothing for the writer after this write but the written value, if there is one.
fn replaces_key(overlap: &Overlap) -> bool {
    let (push, review) = (overlap.push(), overlap.review());
    let replaces_value = match push.versions.get(push.dot) {
        Some(own) => own.part.is_none() && review != Review::Rewrite,
        None => review == Review::Deletion,
    };
    review == Review::DeletionEnd || replaces_value && Name::of(&push.key) == Name::Value
}

/// Whether a write sets or deletes a value, a field or a member, deletes any element with its key, or gives
/// a counter a new expiry time. Other writes merge by rules of their own, or never share a row.
fn has_row_rules(overlap: &Overlap) -> bool {
    let push = overlap.push();
    let is_plain = |(dot, version): (_, &Version)| dot == push.dot && version.part.is_none();
    let has_name = match Name::of(&push.key) {
        Name::Value => true,
        Name::End | Name::Page | Name::Collection(_) => false,
        Name::Element { .. } => {
            let is_positional = [CollectionKind::List, CollectionKind::Stream]
                .iter()
                .any(|kind| kind.is_of(&push.key));
            !is_positional || is_deletion(overlap.review())
        }
    };
    has_name
        && (push.versions.iter().all(is_plain) || push.versions.get(push.dot).is_some_and(is_base))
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

/// Whether a concurrent version is a value that was set, or gives such a value an expiry time.
pub(super) fn is_new_value(version: &Version, seen: &VersionVector) -> bool {
    match version.part.as_deref() {
        Some(VersionKind::Base { epoch, .. }) => epoch.is_some_and(|dot| !seen.contains(dot)),
        part => part.is_none(),
    }
}

/// Whether a version gives a counter a new expiry time.
fn is_base(version: &Version) -> bool {
    matches!(version.part.as_deref(), Some(VersionKind::Base { .. }))
}
