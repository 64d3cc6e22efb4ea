//! Checks the order index against the rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::object::{Name, Row};
use netdb_core::placement::Keyspace;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::OrderTree;
use super::block::OrderBlock;
use super::index::{OrderIndex, broken};
use super::records::{Contribution, OrderHead, OrderTally, TALLY, block_name};
use crate::derived::{Index, Totals};
use crate::engine::EngineError;
use crate::weights::CollectionShape;

/// What the rows of a partition say about its order index.
#[derive(Default)]
pub struct OrderCheck {
    /// For each collection its head, and a sum over the hashes of its sort keys and their times.
    collections: BTreeMap<Bytes, (OrderHead, u64)>,
    tally: OrderTally,
}

impl OrderCheck {
    pub(crate) fn add(&mut self, name: &Bytes, row: &Row) {
        let Some((row, collection)) = Contribution::of(name, row).zip(Name::collection_of(name))
        else {
            return;
        };
        let (head, sum) = self
            .collections
            .entry(name.slice_ref(collection))
            .or_default();
        head.add(&row);
        self.tally.claims += row.claims;
        if let Some((key, written_ms)) = &row.shown {
            *sum = sum.wrapping_add(xxh3_64_with_seed(key, *written_ms));
        }
    }

    /// Reads all trees. Adds their collections to `totals`, and passes every index entry that they
    /// need to `expect`.
    pub(crate) fn finish(
        mut self,
        keyspace: &Keyspace,
        index: &dyn OrderIndex,
        totals: &mut Totals,
        expect: &mut dyn FnMut(Index, &Bytes),
    ) -> Result<(), EngineError> {
        for (collection, (head, sum)) in self.collections {
            let [before, after] = [0, head.rows].map(CollectionShape::ordered);
            totals.count_collection(&collection, before, after);
            self.tally.count(&collection, &head, 1);
            expect(Index::Hash(keyspace.hash_of_row(&collection)), &collection);
            expect(Index::Order, &collection);
            let tree = OrderTree::open(index, collection, 0)?;
            let counts = |head: OrderHead| (head.rows, head.shown, head.fingerprint);
            let (low, high) = tree.head.ordinals;
            holds(counts(tree.head) == counts(head))?;
            holds(low <= head.ordinals.0 && high >= head.ordinals.1)?;
            let found = match tree.head.root {
                0 => 0,
                root => tree.check(root, &*tree.root()?, &[], None, expect)?,
            };
            holds(found == sum)?;
        }
        if self.tally != OrderTally::default() {
            expect(Index::Order, &Bytes::from_static(TALLY));
        }
        holds(self.tally == index.tally()?)
    }
}

impl OrderTree<'_> {
    /// Checks a block whose keys must lie from `low` to before `high`, and all blocks under it.
    /// Returns the sum over their sort keys.
    fn check(
        &self,
        number: u64,
        block: &OrderBlock,
        low: &[u8],
        high: Option<&[u8]>,
        expect: &mut dyn FnMut(Index, &Bytes),
    ) -> Result<u64, EngineError> {
        holds(number <= self.head.last_block)?;
        expect(
            Index::Order,
            &block_name(&self.collection, number).to_vec().into(),
        );
        let mut sum = 0_u64;
        for (at, slot) in block.slots().enumerate() {
            let from = if at == 0 && block.level() > 0 {
                low
            } else {
                slot.key
            };
            let until = block.key(at + 1).or(high);
            holds(from >= low && until.is_none_or(|until| from < until))?;
            sum = sum.wrapping_add(match slot.weight {
                Some(weight) if block.level() == 0 => xxh3_64_with_seed(from, weight.newest_ms),
                weight => {
                    let child = self.child(block, slot)?;
                    holds(weight.is_none() || weight == child.weight())?;
                    self.check(slot.child, &child, from, until, expect)?
                }
            });
        }
        Ok(sum)
    }
}

fn holds(is_true: bool) -> Result<(), EngineError> {
    is_true.then_some(()).ok_or_else(broken)
}
