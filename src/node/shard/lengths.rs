//! The referee's count of a list, for the reply to a push (PROTOCOL 3.14).

use std::collections::BTreeMap;

use netdb_core::object::{CollectionKind, Name, key_of};
use netdb_replication::Review;
use netdb_store::Partition;
use netdb_store::exchange::Push;

/// Counts lists in a copy that has just applied some pushes of one writer. The pushes are visited from
/// the last to the first, and the lengths are counted back.
pub(crate) struct ListLengths<'a> {
    copy: &'a Partition,
    wall_ms: u64,
    /// Whether the copy has the writer's writes without a gap, and none after the last of the pushes.
    is_in_order: bool,
    /// Whether the copy has all acknowledged writes.
    is_current: bool,
    /// The length of each list before the visited pushes; none if one of those is no new item.
    lengths: BTreeMap<&'a [u8], Option<u64>>,
}

impl<'a> ListLengths<'a> {
    pub(crate) fn after(last: &Push, copy: &'a Partition, wall_ms: u64, is_current: bool) -> Self {
        let entry = copy.clock().entry(last.dot.actor).unwrap_or_default();
        Self {
            copy,
            wall_ms,
            is_in_order: entry.base() == last.dot.n && entry.top() == last.dot.n,
            is_current,
            lengths: BTreeMap::new(),
        }
    }

    /// The length after a push, if its writer has asked for one and has counted differently.
    pub(crate) fn visit(&mut self, push: &'a Push, review: Review, is_new: bool) -> Option<u64> {
        let list = Name::collection_of(&push.key).filter(|of| CollectionKind::List.is_of(of))?;
        let (copy, wall_ms) = (self.copy, self.wall_ms);
        let length = self.lengths.entry(list).or_insert_with(|| {
            let key = key_of(&push.key);
            let expiry = copy.expiry(&key, wall_ms).ok()?;
            (copy.count_elements(CollectionKind::List, &key, &expiry)).ok()
        });
        let here = length.filter(|length| is_new && !push.versions.is_empty() && *length > 0);
        *length = here.map(|length| length - 1);
        let (Review::Length(of_writer), true) = (review, is_new) else {
            return None;
        };
        let knows = |(actor, n)| copy.clock().base(actor) >= n;
        let has_all = self.is_in_order && (self.is_current || push.context.iter().all(knows));
        // A copy that may lack some of the writer's writes only adds the items that the writer lacked.
        let is_item = |row: &&[u8]| {
            row.starts_with(list) && copy.versions(row).is_ok_and(|of| !of.is_empty())
        };
        let unseen = || copy.rows_unseen_by(push).filter(is_item).count() as u64;
        let length =
            (here.filter(|_| has_all)).unwrap_or_else(|| of_writer.saturating_add(unseen()));
        (length != of_writer).then_some(length)
    }
}
