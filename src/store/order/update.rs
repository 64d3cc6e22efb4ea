//! How the order index changes when rows change.
//!
//! A block is split when it is too large and removed when it is empty. Blocks are never merged: a
//! queue empties its blocks anyway, and the height still grows only with the logarithm of the
//! number of inserts.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Name, Row};
use netdb_core::placement::Keyspace;

use super::block::{BlockSlot, OrderBlock, Weight};
use super::index::{OrderIndex, broken};
use super::records::{Contribution, block_name};
use super::tree::OrderTree;
use crate::derived::{Index, IndexChange, Totals};
use crate::engine::EngineError;

/// The changed rows of one batch, by collection: each as it was and as it will be.
#[derive(Debug, Default)]
pub struct OrderUpdate(BTreeMap<Bytes, Vec<[Option<Contribution>; 2]>>);

impl OrderUpdate {
    /// Notes that `after` replaces `before`.
    pub fn replace(&mut self, name: &Bytes, before: Option<&Row>, after: Option<&Row>) {
        if CollectionKind::ordered_of(name).is_none() {
            return;
        }
        let both = [before, after].map(|row| Contribution::of(name, row?));
        if both[0] != both[1]
            && let Some(collection) = Name::collection_of(name)
        {
            self.0
                .entry(name.slice_ref(collection))
                .or_default()
                .push(both);
        }
    }

    /// Adds the resulting changes to totals and indexes.
    pub fn finish(
        self,
        keyspace: &Keyspace,
        index: OrderIndex<'_>,
        totals: &mut Totals,
        changes: &mut Vec<IndexChange>,
    ) -> Result<(), EngineError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut tally = index.tally()?;
        for (collection, rows) in self.0 {
            let mut tree = OrderTree::open(index, collection.clone(), 0)?;
            let had_rows = tree.head.rows > 0;
            tally.count(&collection, &tree.head, -1);
            for [before, after] in rows {
                if let Some(row) = before {
                    tally.claims = tally.claims.saturating_sub(row.claims);
                    tree.head.remove(&row);
                    row.shown.map_or(Ok(()), |(key, _)| tree.set(&key, None))?;
                }
                if let Some(row) = after {
                    tally.claims += row.claims;
                    tree.head.add(&row);
                    row.shown
                        .map_or(Ok(()), |(key, ms)| tree.set(&key, Some(Weight::one(ms))))?;
                }
            }
            tally.count(&collection, &tree.head, 1);
            for (number, block) in &tree.changed {
                let value = (!block.is_empty()).then(|| block.encode());
                let name = block_name(&collection, *number);
                changes.push(IndexChange::to(Index::Order, name.into(), value));
            }
            changes.push(tree.head.change(collection.clone()));
            if had_rows != (tree.head.rows > 0) {
                totals.count_collection(&collection, !had_rows);
                let hash = Index::Hash(keyspace.hash_of_row(&collection));
                changes.push(IndexChange::of(hash, collection, !had_rows));
            }
        }
        if tally != index.tally()? {
            changes.push(tally.change());
        }
        Ok(())
    }
}

/// One step from a block down to a child.
#[derive(Clone, Copy)]
struct Descent {
    parent: u64,
    at: usize,
    /// The child's weight in the parent.
    weight: Option<Weight>,
    /// Whether the child is the first block of its level.
    is_first: bool,
    /// Whether it is the last one.
    is_last: bool,
}

impl OrderTree<'_> {
    /// Adds a key with its weight, or removes it.
    fn set(&mut self, key: &[u8], weight: Option<Weight>) -> Result<(), EngineError> {
        if self.head.root == 0 {
            self.head.root = self.add_block(OrderBlock::default());
        }
        let (path, mut number) = self.path_to(key)?;
        let leaf = self.block_mut(number)?;
        let at = leaf.slot_for(key);
        let is_there = leaf.key(at) == Some(key);
        match (is_there, weight) {
            (false, Some(_)) => leaf.insert(
                at,
                BlockSlot {
                    key,
                    child: 0,
                    weight,
                },
            ),
            (true, None) => leaf.remove(at),
            _ => return Err(broken()),
        }
        for descent in path.into_iter().rev() {
            if !self.tell_parent(number, descent)? {
                return Ok(());
            }
            number = descent.parent;
        }
        self.mend_root()
    }

    /// The way to the leaf that covers `key`, and the number of that leaf.
    fn path_to(&self, key: &[u8]) -> Result<(Vec<Descent>, u64), EngineError> {
        let (mut number, mut block) = (self.head.root, self.root()?);
        let mut path = Vec::with_capacity(block.level.into());
        let (mut is_first, mut is_last) = (true, true);
        while block.level > 0 {
            let at = block.slot_for(key);
            let slot = block.slot(at);
            is_first &= at == 0;
            is_last &= at + 1 == block.len();
            path.push(Descent {
                parent: number,
                at,
                weight: slot.weight,
                is_first,
                is_last,
            });
            (number, block) = (slot.child, self.child(&block, slot)?);
        }
        Ok((path, number))
    }

    /// Brings a parent up to date with a changed child. Returns whether the parent has changed.
    fn tell_parent(&mut self, number: u64, descent: Descent) -> Result<bool, EngineError> {
        let Descent { parent, at, .. } = descent;
        if self.block(number)?.is_empty() {
            self.block_mut(parent)?.remove(at);
            return Ok(true);
        }
        let upper = self.block_mut(number)?.split();
        let weight = match descent.is_first || descent.is_last && upper.is_none() {
            true => None,
            false => self.block(number)?.weight(),
        };
        if upper.is_none() && weight == descent.weight {
            return Ok(false);
        }
        self.block_mut(parent)?.set_weight(at, weight);
        if let Some(upper) = upper {
            self.adopt((parent, at + 1), upper, descent.is_last)?;
        }
        Ok(true)
    }

    /// Gives the upper half of a split block a slot in its parent.
    fn adopt(
        &mut self,
        (parent, at): (u64, usize),
        (key, upper): (Vec<u8>, OrderBlock),
        is_last: bool,
    ) -> Result<(), EngineError> {
        let slot = BlockSlot {
            key: &key,
            weight: upper.weight().filter(|_| !is_last),
            child: self.add_block(upper),
        };
        self.block_mut(parent).map(|parent| parent.insert(at, slot))
    }

    /// Makes the tree higher or lower, if its changed root is too large or does not branch.
    fn mend_root(&mut self) -> Result<(), EngineError> {
        if let Some(upper) = self.block_mut(self.head.root)?.split() {
            let mut root =
                OrderBlock::at_level(self.root()?.level.checked_add(1).ok_or_else(broken)?);
            root.insert(
                0,
                BlockSlot {
                    key: &[],
                    child: self.head.root,
                    weight: None,
                },
            );
            self.head.root = self.add_block(root);
            self.adopt((self.head.root, 1), upper, true)?;
        }
        let mut root = self.root()?;
        while root.level > 0 && root.len() == 1 {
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

    fn add_block(&mut self, block: OrderBlock) -> u64 {
        self.head.last_block += 1;
        self.changed.insert(self.head.last_block, Arc::new(block));
        self.head.last_block
    }

    fn block_mut(&mut self, number: u64) -> Result<&mut OrderBlock, EngineError> {
        Ok(Arc::make_mut(match self.changed.entry(number) {
            Entry::Occupied(changed) => changed.into_mut(),
            Entry::Vacant(place) => place.insert(self.index.block(&self.collection, number)?),
        }))
    }
}
