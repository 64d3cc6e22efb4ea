//! The referee's count of a list, for the reply to a push (PROTOCOL 3.14).

use std::collections::BTreeMap;

use netdb_core::clock::{ActorId, Dot};
use netdb_core::object::{CollectionKind, Name, shared_key_of};
use netdb_replication::{Review, View};
use netdb_store::Partition;
use netdb_store::exchange::Push;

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
    /// The length of each list before the visited pushes; none if one of those is no new item.
    lengths: BTreeMap<&'a [u8], Option<u64>>,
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

    /// The length after a push, if its writer has asked for one, and the copy has all earlier writes.
    pub(crate) fn visit(&mut self, push: &'a Push, review: Review, is_new: bool) -> Option<u64> {
        let list = Name::collection_of(&push.key).filter(|of| CollectionKind::List.is_of(of))?;
        let (copy, wall_ms) = (self.copy, self.wall_ms);
        let length = self.lengths.entry(list).or_insert_with(|| {
            // Redis would refuse a push after a `SET`, so the push counts as the earlier write.
            let key = shared_key_of(&push.key);
            let has_value = copy.value_of(&key, wall_ms).ok()?.is_some();
            copy.list_length(&key, wall_ms).ok().filter(|_| !has_value)
        });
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
