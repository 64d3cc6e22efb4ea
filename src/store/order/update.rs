//! How the order index changes when rows change.
//!
//! A block is split when it is too large and removed when it is empty. Blocks are never merged: a
//! queue empties its blocks anyway, and the height still grows only with the logarithm of the
//! number of inserts.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Name, Row};
use netdb_core::placement::Keyspace;

use super::OrderTree;
use super::block::{BlockSlot, OrderBlock, Weight};
use super::index::{OrderIndex, broken};
use super::records::{Contribution, OrderHead, OrderRecord, TALLY, block_name};
use crate::derived::{Index, IndexChange, Totals};
use crate::engine::EngineError;
use crate::weights::CollectionShape;

/// The most keys that one descent changes. More would make a block very large before it is split.
const KEYS_AT_ONCE: usize = 1024;

/// What the rows of one batch change in the order index, by collection.
#[derive(Debug, Default)]
pub struct OrderUpdate(BTreeMap<Bytes, TreeChange>);

impl OrderUpdate {
    /// Notes that `after` replaces `before`.
    pub fn replace(&mut self, name: &Bytes, before: Option<&Row>, after: Option<&Row>) {
        if CollectionKind::ordered_of(name).is_none() {
            return;
        }
        let [before, after] = [before, after].map(|row| Contribution::of(name, row?));
        if before != after
            && let Some(collection) = Name::collection_of(name)
        {
            let change = match self.0.get_mut(collection) {
                Some(change) => change,
                None => self.0.entry(name.slice_ref(collection)).or_default(),
            };
            change.replace(before.as_ref(), after.as_ref());
        }
    }

    /// Adds the resulting changes to totals and indexes.
    pub fn finish(
        self,
        keyspace: &Keyspace,
        index: &dyn OrderIndex,
        totals: &mut Totals,
        changes: &mut Vec<IndexChange>,
    ) -> Result<(), EngineError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut tally = index.tally()?;
        for (collection, change) in self.0 {
            let mut tree = OrderTree::open(index, collection.clone(), 0)?;
            let (rows_before, had_rows) = (tree.head.rows, tree.head.rows > 0);
            tally.count(&collection, &tree.head, -1);
            tally.claims = tally.claims.saturating_add_signed(change.claims);
            tree.replace(change)?;
            tally.count(&collection, &tree.head, 1);
            let rows_after = tree.head.rows;
            let records = tree.into_changed();
            changes.extend(records.map(|(name, record)| IndexChange::of_order(name, record)));
            let [before, after] = [rows_before, rows_after].map(CollectionShape::ordered);
            totals.count_collection(&collection, before, after);
            if had_rows != (rows_after > 0) {
                let hash = Index::Hash(keyspace.hash_of_row(&collection));
                changes.push(IndexChange::of(hash, collection, !had_rows));
            }
        }
        if tally != index.tally()? {
            changes.push(IndexChange::of_order(
                Bytes::from_static(TALLY),
                tally.record(),
            ));
        }
        Ok(())
    }
}

/// What changed rows do to the tree of one collection. Only sums and sort keys are kept, because one
/// decision may change a million rows.
#[derive(Debug, Default)]
pub(super) struct TreeChange {
    /// The sums over the rows as they were, and as they will be.
    removed: OrderHead,
    added: OrderHead,
    claims: i64,
    /// The removed and added sort keys, one after the other.
    key_bytes: Vec<u8>,
    /// The length of each of those keys, and the time of its write if the key is added.
    keys: Vec<(usize, Option<u64>)>,
}

impl TreeChange {
    /// Notes a row as it was and as it will be.
    pub(super) fn replace(&mut self, before: Option<&Contribution>, after: Option<&Contribution>) {
        let claims = |row: Option<&Contribution>| row.map_or(0, |row| row.claims.cast_signed());
        self.claims += claims(after) - claims(before);
        before.inspect(|row| self.removed.add(row));
        after.inspect(|row| self.added.add(row));
        let [before, after] = [before, after].map(|row| row?.shown.as_ref());
        if before != after {
            let before = before.map(|(key, _)| (key, None));
            let after = after.map(|(key, written_ms)| (key, Some(*written_ms)));
            for (key, written_ms) in before.into_iter().chain(after) {
                self.key_bytes.extend_from_slice(key);
                self.keys.push((key.len(), written_ms));
            }
        }
    }
}

/// A sort key that is removed, or added with the time of its write.
type KeyChange<'a> = (&'a [u8], Option<u64>);

/// Whether a block is the first one of its level, and whether it is the last one.
type Edges = (bool, bool);

impl OrderTree<'_> {
    /// Changes the head and the blocks.
    pub(super) fn replace(&mut self, change: TreeChange) -> Result<(), EngineError> {
        self.head.replace(&change.removed, &change.added);
        let mut rest = &change.key_bytes[..];
        let mut keys = Vec::from_iter(change.keys.into_iter().map(|(length, written_ms)| {
            (rest.split_off(..length).unwrap_or_default(), written_ms)
        }));
        keys.sort_unstable();
        (keys.chunks(KEYS_AT_ONCE)).try_for_each(|keys| self.change(keys))
    }

    /// The records to store or to remove, by their names.
    pub(super) fn into_changed(self) -> impl Iterator<Item = (Bytes, Option<OrderRecord>)> + use<> {
        let collection = self.collection.clone();
        let blocks = self.changed.into_iter().map(move |(number, block)| {
            let name = Bytes::copy_from_slice(&block_name(&collection, number));
            (
                name,
                (!block.is_empty()).then_some(OrderRecord::Block(block)),
            )
        });
        blocks.chain([(self.collection, self.head.record())])
    }

    /// Makes sorted changes in one descent, which visits each block once.
    fn change(&mut self, keys: &[KeyChange<'_>]) -> Result<(), EngineError> {
        let Some(mut top) = self.with_changes(&*self.root()?, keys, (true, true))? else {
            return Ok(());
        };
        if self.head.root == 0 {
            self.head.root = self.next_number();
        }
        while top.is_oversized() {
            let mut parent = OrderBlock::at_level(top.level().checked_add(1).ok_or_else(broken)?);
            parent.insert(
                0,
                BlockSlot {
                    key: &[],
                    child: self.head.root,
                    weight: None,
                },
            );
            let mut parent = Cow::Owned(parent);
            self.replace_child(&mut parent, 0, top, (true, true));
            (self.head.root, top) = (self.next_number(), parent.into_owned());
        }
        let mut root = Arc::new(top);
        self.changed.insert(self.head.root, root.clone());
        while root.level() > 0 && root.len() == 1 {
            let only = root.slot(0);
            self.changed.insert(self.head.root, Arc::default());
            (self.head.root, root) = (only.child, self.child(&root, only)?);
        }
        if root.is_empty() {
            // No block is left. A queue that is mostly empty uses one name again and again.
            (self.head.root, self.head.last_block) = (0, 0);
        }
        Ok(())
    }

    /// Applies `keys` under `block`. Returns the changed block, which may be empty or too large;
    /// none if only its descendants change.
    fn with_changes(
        &mut self,
        block: &OrderBlock,
        mut keys: &[KeyChange<'_>],
        (is_first, is_last): Edges,
    ) -> Result<Option<OrderBlock>, EngineError> {
        if block.level() == 0 {
            return leaf_with(block, keys).map(Some);
        }
        let mut parent = Cow::Borrowed(block);
        // Children are changed from the last to the first, so that splits and removals do not shift
        // the slots that are still to be changed.
        while let Some(((last, _), lower)) = keys.split_last() {
            let at = block.slot_for(last);
            let slot = block.slot(at);
            let own;
            (keys, own) =
                keys.split_at(lower.partition_point(|(key, _)| at > 0 && *key < slot.key));
            let edges = (is_first && at == 0, is_last && at + 1 == block.len());
            if let Some(child) = self.with_changes(&*self.child(block, slot)?, own, edges)? {
                self.replace_child(&mut parent, at, child, edges);
            }
        }
        Ok(match parent {
            Cow::Owned(parent) => Some(parent),
            Cow::Borrowed(_) => None,
        })
    }

    /// Keeps a changed child, split if need be, and brings its parent up to date.
    fn replace_child(
        &mut self,
        parent: &mut Cow<'_, OrderBlock>,
        at: usize,
        mut child: OrderBlock,
        (is_first, is_last): Edges,
    ) {
        let (number, mut uppers) = (parent.slot(at).child, Vec::new());
        child.split(&mut uppers);
        let last = at + uppers.len();
        let weight = |block: &OrderBlock, of: usize| {
            if is_first && of == at || is_last && of == last {
                None
            } else {
                block.weight()
            }
        };
        match weight(&child, at) {
            _ if child.is_empty() => parent.to_mut().remove(at),
            same if same == parent.slot(at).weight => {}
            other => parent.to_mut().set_weight(at, other),
        }
        self.changed.insert(number, Arc::new(child));
        for (at, (key, upper)) in (at + 1..).zip(uppers) {
            let (child, weight) = (self.next_number(), weight(&upper, at));
            parent.to_mut().insert(
                at,
                BlockSlot {
                    key: &key,
                    child,
                    weight,
                },
            );
            self.changed.insert(child, Arc::new(upper));
        }
    }

    fn next_number(&mut self) -> u64 {
        self.head.last_block += 1;
        self.head.last_block
    }
}

/// A leaf after sorted changes.
fn leaf_with(leaf: &OrderBlock, keys: &[KeyChange<'_>]) -> Result<OrderBlock, EngineError> {
    let mut new = leaf.successor(keys.iter().filter_map(|(key, ms)| ms.map(|_| *key)));
    let mut copied = 0;
    for &(key, written_ms) in keys {
        let at = match leaf.key(copied) {
            Some(next) if next < key => leaf.slot_for(key).max(copied),
            _ => copied,
        };
        new.extend_from(leaf, copied..at);
        copied = at;
        match (leaf.key(at) == Some(key), written_ms.map(Weight::one)) {
            (true, None) => copied += 1,
            (false, weight @ Some(_)) => new.insert(
                new.len(),
                BlockSlot {
                    key,
                    child: 0,
                    weight,
                },
            ),
            _ => return Err(broken()),
        }
    }
    new.extend_from(leaf, copied..leaf.len());
    Ok(new)
}
