//! What memory says of collections is true, for a partition and for its draft.

use netdb_core::object::CollectionKind::{Hash, SortedSet};
use netdb_core::object::{Score, element_row};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::RowBudget;

/// More than are loaded at once.
const KEYS: u8 = 200;

/// The rows that exist.
#[derive(Clone, Default)]
struct Model(BTreeSet<Bytes>);

/// Half of all choices are among a few keys, whose names so outgrow what memory keeps.
fn some_key(rng: &mut SmallRng) -> u8 {
    let keys = [4, KEYS][rng.random_range(0..2)];
    rng.random_range(0..keys)
}

impl Model {
    fn follow(&mut self, writes: &[(Bytes, Write)]) {
        for (row, write) in writes {
            match write {
                Write::Delete => self.0.remove(row),
                _ => self.0.insert(row.clone()),
            };
        }
    }

    fn rows_of(&self, collection: &Bytes) -> Vec<Bytes> {
        let rows = self.0.range(collection.clone()..);
        rows.take_while(|row| row.starts_with(collection))
            .cloned()
            .collect()
    }

    /// Adds an element to some key, or removes some or all of its elements.
    fn change(&mut self, rng: &mut SmallRng) -> Vec<(Bytes, Write)> {
        let key = some_key(rng);
        let collection = [Hash, SortedSet][usize::from(key % 2)].collection(&[key]);
        let writes = if rng.random_ratio(1, 6) {
            let rows = self
                .rows_of(&collection)
                .into_iter()
                .step_by(rng.random_range(1..4));
            rows.map(|row| (row, Write::Delete)).collect()
        } else {
            let name = vec![rng.random_range(0..3); rng.random_range(0..10) * 29];
            let value = Score::new(rng.random()).unwrap().to_value();
            vec![(
                element_row(&collection, &name),
                Write::Put {
                    value,
                    expire_at_ms: None,
                },
            )]
        };
        self.follow(&writes);
        writes
    }

    fn check(&self, partition: &Partition, key: u8) {
        for kind in [Hash, SortedSet] {
            let collection = kind.collection(&[key]);
            let rows = self.rows_of(&collection);
            assert_eq!(
                partition.keys().elements(kind, &[key]).unwrap().rows,
                rows.len() as u64
            );
            assert_eq!(
                partition
                    .rows()
                    .row_names(&collection, Some(&collection), 100)
                    .unwrap(),
                rows
            );
        }
    }
}

#[test]
fn collections_stay_true_through_drafts_evictions_and_restarts() {
    for cache_bytes in [0, 4_000, 50_000, 10_000_000] {
        let rng = &mut SmallRng::seed_from_u64(cache_bytes as u64);
        let mut a = replica_on(
            1,
            options(),
            Simulated::with_row_budget(RowBudget::new(cache_bytes)),
        );
        let mut model = Model::default();
        for round in 0..300 {
            if round % 60 == 0 {
                a.reopen();
            }
            let (mut draft, mut drafted) = (
                PartitionDraft::of(&mut a.partition, round).unwrap(),
                model.clone(),
            );
            let mut all = Vec::new();
            for _ in 0..6 {
                let writes = drafted.change(rng);
                all.extend(writes.clone());
                draft.write(writes, NOON_MS).unwrap();
                // This uses a dot that the draft has used too.
                if rng.random_ratio(1, 6) {
                    a.partition
                        .writer()
                        .write_all(model.change(rng).into_iter(), NOON_MS)
                        .unwrap();
                }
                for key in [0, 1, some_key(rng)] {
                    drafted.check(draft.copy(), key);
                    model.check(&a.partition, key);
                }
            }
            if rng.random_ratio(3, 4) {
                PartitionDraft::adopt(vec![(&mut a.partition, draft)], NOON_MS).unwrap();
                model.follow(&all);
            }
        }
        (0..KEYS).for_each(|key| model.check(&a.partition, key));
        verify(a.disk.reader(), PartitionId(0), a.options.keyspace).unwrap();
    }
}
