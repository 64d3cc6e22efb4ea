//! Fields that expire, on a clock that the test moves.

use std::collections::BTreeMap;

use netdb_core::object::{Decimal, Lapse, Namespace, end_row};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::collections::sweep::{SweepDuties, Swept};
use netdb_replication::{ExpiryCondition, FieldWrite, OnlyIf, SetExpiry};

impl Holder {
    fn set_field(&mut self, name: &Bytes, at_ms: Option<u64>) {
        let fields = vec![(
            name.clone(),
            "7".into(),
            at_ms.map_or(SetExpiry::Never, SetExpiry::At),
        )];
        let only_if = OnlyIf::Always;
        self.alter(CollectionWrite::Fields(FieldWrite::Set { fields, only_if }))
            .unwrap();
    }

    fn end_field(&mut self, name: &Bytes, at_ms: Option<u64>) {
        let end = FieldWrite::End {
            fields: vec![name.clone()],
            at_ms,
            only_if: ExpiryCondition::Any,
            reads: false,
        };
        self.alter(CollectionWrite::Fields(end)).unwrap();
    }

    fn count_up(&mut self, name: &Bytes) {
        self.alter(CollectionWrite::Add {
            element: name.clone(),
            amount: Decimal::from(1),
            whole: true,
        })
        .unwrap();
    }

    fn end_hash(&mut self, at_ms: Option<u64>) {
        let expiry = self.partition.keys().expiry(&KEY, self.wall_ms).unwrap();
        self.commit([(end_row(&KEY), Write::Expiry(expiry.ending(at_ms)))].into());
    }

    fn lapses(&mut self) -> Vec<Lapse> {
        let mut swept = Swept::default();
        let duties = SweepDuties {
            is_in_step: true,
            deletes: Some(self.wall_ms.into()),
            is_first: true,
        };
        swept
            .sweep(&mut self.partition, &self.wall_ms.into(), duties)
            .unwrap();
        swept
            .into_parts()
            .1
            .into_iter()
            .map(|(_, lapse)| lapse)
            .collect()
    }

    fn stored_rows(&self) -> u64 {
        verify(self.engine.reader(), PARTITION, options().keyspace)
            .unwrap()
            .rows
    }

    /// The fields at `wall_ms`, on which all reads agree.
    fn fields_at(&self, wall_ms: u64) -> Pairs {
        let mono = Instant::from_elapsed(Duration::ZERO);
        let read =
            |ask| answer(&self.partition, Now { mono, wall_ms }, &KEY, self.kind, ask).unwrap();
        let sorted = |ask| match read(ask) {
            Reply::Elements { elements, .. } => Pairs::from_iter(BTreeMap::from_iter(elements)),
            other => panic!("{other:?}"),
        };
        let all = sorted(CollectionRead::Page { from: 0, count: 99 });
        assert_eq!(
            sorted(CollectionRead::Sample {
                seed: wall_ms,
                count: all.len()
            }),
            all
        );
        assert_eq!(read(CollectionRead::Count), Reply::Number(all.len() as u64));
        assert_eq!(
            self.partition.keys().has_key(&KEY, wall_ms).unwrap()
                && self.partition.keys().has_collections(),
            !all.is_empty()
        );
        assert_eq!(
            self.partition
                .keys()
                .key_count(Namespace::PLAIN, wall_ms)
                .unwrap(),
            u64::from(!all.is_empty())
        );
        all
    }
}

#[test]
fn a_hash_shows_what_a_map_with_times_does() {
    for seed in 0..20 {
        let (mut rng, mut hash) = (
            SmallRng::seed_from_u64(seed),
            Holder::new(CollectionKind::Hash, 1),
        );
        let (mut model, mut key_end) = (BTreeMap::<Bytes, (u64, Option<u64>)>::new(), None);
        for _ in 0..300 {
            let name = Bytes::from(rng.random_range(0..=seed / 2).to_string());
            let at_ms = rng
                .random_bool(0.8)
                .then(|| hash.wall_ms + 100 * rng.random_range(0..20));
            match rng.random_range(0..11) {
                0 | 1 => {
                    hash.set_field(&name, at_ms);
                    model.insert(name, (7, at_ms));
                }
                2 | 3 => {
                    hash.end_field(&name, at_ms);
                    model.entry(name).and_modify(|field| field.1 = at_ms);
                }
                4 | 5 => {
                    hash.count_up(&name);
                    model.entry(name).or_default().0 += 1;
                }
                6 if !model.is_empty() => {
                    key_end = at_ms.map(|at_ms| at_ms + 100);
                    hash.end_hash(key_end);
                }
                7 => drop(hash.lapses()),
                // Afterwards the kept count has to go back in time.
                8 => drop(hash.fields_at(hash.wall_ms + 700)),
                _ => hash.wall_ms += 100 * rng.random_range(1..6),
            }
            model.retain(|_, (_, own)| {
                own.iter()
                    .chain(&key_end)
                    .all(|at_ms| *at_ms > hash.wall_ms)
            });
            key_end = key_end.filter(|_| !model.is_empty());
            let expected = model
                .iter()
                .map(|(name, (n, _))| (name.clone(), n.to_string().into()));
            assert_eq!(
                hash.fields_at(hash.wall_ms),
                Pairs::from_iter(expected),
                "seed {seed}"
            );
        }
        assert!(hash.stored_rows() >= model.len() as u64);
    }
}

#[test]
fn nothing_stays_of_a_hash_whose_fields_have_expired() {
    for key_end in [None, Some(NOON_MS + 5_000)] {
        let mut hash = Holder::new(CollectionKind::Hash, 1);
        for n in 0..1_100 {
            // These counters remember a time that no longer holds.
            let name = n.to_string().into();
            hash.set_field(&name, Some(NOON_MS + 1));
            hash.count_up(&name);
            hash.end_field(&name, Some(NOON_MS + 3_000));
        }
        hash.set_field(&"first".into(), Some(NOON_MS + 1_000));
        hash.end_hash(key_end);
        for lapses in [
            &[Lapse::Fields][..],
            &[Lapse::Fields, Lapse::LastFields],
            &[],
        ] {
            hash.wall_ms += 2_000;
            // So many fields take two steps.
            assert_eq!([hash.lapses(), hash.lapses()].concat(), lapses);
        }
        assert_eq!(hash.stored_rows(), 0);
    }
}
