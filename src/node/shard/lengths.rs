//! The referee's count of a list, for the reply to a push (PROTOCOL 3.14).

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Dot};
use netdb_core::object::{CollectionKind, Expiry, Name, shared_key_of};
use netdb_replication::{Review, View};
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, Partition};

/// Counts lists in a copy that has just applied some pushes of one writer. The pushes are visited from
/// the last to the first, and the lengths are counted back.
pub(crate) struct ListLengths<'a> {
    copy: &'a Partition,
    view: &'a View,
    wall_ms: u64,
    /// Whether the copy has the writer's writes without a gap, and none after the last of the pushes.
    is_in_order: bool,
    /// Whether the copy has all acknowledged writes, so that any write that it lacks may count as a later one.
    is_current: bool,
    /// For each list, the generation of the last visited push and its length before the visited pushes. The
    /// length is none if one of those pushes is no new item.
    lengths: BTreeMap<&'a [u8], (Range<u64>, Option<u64>)>,
}

impl<'a> ListLengths<'a> {
    pub(crate) fn after(
        last: &Push,
        copy: &'a Partition,
        view: &'a View,
        wall_ms: u64,
        is_current: bool,
    ) -> Self {
        let (clock, Dot { actor, n }) = (copy.clock(), last.dot);
        Self {
            copy,
            view,
            wall_ms,
            is_in_order: clock.base(actor) == n && clock.top(actor) == n,
            is_current,
            lengths: BTreeMap::new(),
        }
    }

    /// The generation of an item that was written at `written_ms`, and the number of its items (R91).
    fn count(&self, row: &Bytes, written_ms: u64) -> Option<(Range<u64>, u64)> {
        let (copy, key) = (self.copy, shared_key_of(row));
        // Redis would refuse a push after a `SET`, so the push counts as the earlier write.
        if copy.keys().value_of(&key, self.wall_ms).ok()?.is_some() {
            return None;
        }
        let generation = copy.keys().generation(&key, written_ms).ok()?;
        let since = |ms| {
            copy.keys()
                .count_elements(CollectionKind::List, &key, &Expiry::before(ms))
                .ok()
        };
        let has_ended = generation.end <= copy.judged_at(self.wall_ms);
        let later = if has_ended { since(generation.end)? } else { 0 };
        let length = since(generation.start)?.saturating_sub(later);
        Some((generation, length))
    }

    /// The length after a push, if its writer has asked for one, and the copy has all earlier writes.
    pub(crate) fn visit(&mut self, push: &'a Push, review: Review, is_new: bool) -> Option<u64> {
        let list = Name::collection_of(&push.key).filter(|of| CollectionKind::List.is_of(of))?;
        let copy = self.copy;
        let own = push
            .versions
            .get(push.dot)
            .filter(|_| !copy.breaks(InjectedFault::CountAcrossExpiry));
        let written_ms = own.map_or(self.wall_ms, |own| own.hlc.wall_ms());
        let is_stale = |(generation, length): &(Range<u64>, Option<u64>)| {
            length.is_some() && !generation.contains(&written_ms)
        };
        if self.lengths.get(list).is_none_or(is_stale) {
            let (generation, length) = self.count(&push.key, written_ms).unzip();
            self.lengths
                .insert(list, (generation.unwrap_or_default(), length));
        }
        let (_, length) = self.lengths.get_mut(list)?;
        let here = length.filter(|length| is_new && !push.versions.is_empty() && *length > 0);
        *length = here.map(|length| length - 1);
        // The primary applies each decision before its reply, and the writes of other regions only merge.
        let may_lack = |node| {
            if self.view.may_be_group(node) {
                self.view.decides_nearby(copy.id())
            } else {
                self.view.is_far(node)
            }
        };
        let knows =
            |(actor, n): (ActorId, _)| copy.clock().base(actor) >= n || may_lack(actor.node);
        let has_all = self.is_in_order && (self.is_current || push.context.iter().all(knows));
        here.filter(|_| review == Review::Length && has_all)
    }
}
