//! Random requests, compared with a vector and a map.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range, RangeBounds};

use proptest::prelude::{ProptestConfig, proptest};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::*;

fn side(rng: &mut SmallRng) -> Side {
    *[Side::First, Side::Last].choose(rng).unwrap()
}

fn seen_from<T>(side: Side, mut all: Vec<T>) -> Vec<T> {
    if side == Side::Last {
        all.reverse();
    }
    all
}

/// Two indexes, and the ranks that Redis takes them for.
fn indexes(rng: &mut SmallRng, length: usize) -> (i64, i64, Range<usize>) {
    let length = length as i64;
    let [start, stop] = [(); 2].map(|()| rng.random_range(-length - 2..length + 2));
    let [first, last] = [start, stop].map(|index| if index < 0 { index + length } else { index });
    let (first, last) = (first.max(0), last.min(length - 1));
    (
        start,
        stop,
        if first > last {
            0..0
        } else {
            first as usize..last as usize + 1
        },
    )
}

fn number(rng: &mut SmallRng) -> f64 {
    *[
        f64::NEG_INFINITY,
        -f64::MAX,
        -1e16,
        -0.0,
        0.1,
        0.2,
        1.0,
        1e16,
        f64::MAX,
        f64::INFINITY,
    ]
    .choose(rng)
    .unwrap()
}

/// Long names that differ late make blocks with few slots, and so high trees.
fn member(rng: &mut SmallRng) -> Bytes {
    format!("{:0>300}", rng.random_range(0..120)).into()
}

fn bounds<T>(rng: &mut SmallRng, value: impl Fn(&mut SmallRng) -> T) -> (Bound<T>, Bound<T>) {
    let mut bound = || match rng.random_range(0..5) {
        0 => Bound::Unbounded,
        1 | 2 => Bound::Included(value(rng)),
        _ => Bound::Excluded(value(rng)),
    };
    (bound(), bound())
}

fn values(pairs: Pairs) -> Vec<Bytes> {
    pairs.into_iter().map(|(_, value)| value).collect()
}

fn change_list(rng: &mut SmallRng, list: &mut Holder, mut model: Vec<Bytes>) -> Vec<Bytes> {
    let [item, pivot] = [(); 2].map(|()| Bytes::from(rng.random_range(0..30).to_string()));
    let (side, count) = (side(rng), rng.random_range(0..60));
    let (start, stop, ranks) = indexes(rng, model.len());
    match rng.random_range(0..20) {
        0 => {
            list.write(OrderedWrite::Trim(start, stop));
            model = model[ranks].to_vec();
        }
        1 | 2 => {
            let rank = if start < 0 {
                start + model.len() as i64
            } else {
                start
            };
            let old = model
                .get_mut(rank as usize)
                .map(|old| old.clone_from(&item));
            let result = list.write(OrderedWrite::SetAt { index: start, item });
            assert_eq!(result.changed == 1, old.is_some());
        }
        3..=7 => {
            if let Some(at) = model.iter().position(|one| *one == pivot) {
                model.insert(at + usize::from(side == Side::Last), item.clone());
            }
            let result = list.write(OrderedWrite::Insert {
                pivot: Box::new(pivot),
                side,
                item,
                skip: 0,
            });
            assert_eq!(result.length, model.len() as u64);
        }
        8 | 9 => {
            let mut seen = seen_from(side, model);
            let removed = seen
                .extract_if(.., |one| *one == item)
                .take(count % 4)
                .count();
            let result = list.write(OrderedWrite::RemoveEqual {
                item,
                from: side,
                count: count as u64 % 4,
                skip: 0,
            });
            assert_eq!(result.count, removed as u64);
            model = seen_from(side, seen);
        }
        10..=13 => {
            let mut seen = seen_from(side, model.clone());
            let rest = seen.split_off(count.min(seen.len()));
            let (claim, is_delivered) = (rng.random_bool(0.7).then_some(ticket(1)), rng.random());
            let (taken, rows) = list.take(side, count, claim);
            assert_eq!(values(taken), seen);
            assert_eq!(values(list.range(&Stretch::ALL, side)), rest);
            list.settle(ticket(1), &rows, is_delivered);
            if is_delivered || claim.is_none() {
                model = seen_from(side, rest);
            }
        }
        _ => {
            list.push(side, 0..count);
            let new = (0..count).rev().map(|n| n.to_string().into());
            model = seen_from(side, new.chain(seen_from(side, model)).collect());
        }
    }
    model
}

fn sorted(model: &BTreeMap<Bytes, f64>) -> Pairs {
    let mut all: Vec<_> = model.iter().collect();
    all.sort_by(|left, right| left.1.partial_cmp(right.1).unwrap());
    all.into_iter()
        .map(|(member, number)| (member.clone(), score(*number).to_value()))
        .collect()
}

fn change_sorted_set(rng: &mut SmallRng, set: &mut Holder, model: &mut BTreeMap<Bytes, f64>) {
    let (member, amount) = (member(rng), number(rng));
    let gone = match rng.random_range(0..60) {
        0 => {
            let (start, stop, ranks) = indexes(rng, model.len());
            set.write(OrderedWrite::RemoveIn(Stretch::Ranks(start, stop)));
            sorted(model)[ranks].to_vec()
        }
        1..=4 => {
            let side = side(rng);
            let (taken, _) = set.take(side, 3, None);
            assert_eq!(taken, seen_from(side, sorted(model))[..model.len().min(3)]);
            taken
        }
        5..=20 => {
            set.add(member.clone(), amount);
            model.insert(member, amount);
            return;
        }
        _ => {
            for amount in [amount, number(rng), number(rng)] {
                let sum = model.get(&member).unwrap_or(&0.0) + amount;
                assert_eq!(set.increase(member.clone(), amount).is_err(), sum.is_nan());
                model.extend((!sum.is_nan()).then(|| (member.clone(), sum)));
            }
            return;
        }
    };
    model.retain(|member, _| gone.iter().all(|(name, _)| name != member));
}

/// Replicas that write at once, and get each other's writes late and in any order.
fn concurrently(
    seed: u64,
    kind: CollectionKind,
    mut write: impl FnMut(&mut SmallRng, &mut Holder, u64),
) -> String {
    let rng = &mut SmallRng::seed_from_u64(seed);
    let mut replicas = [1, 2, 3].map(|node| Holder::new(kind, node));
    for step in 0..120 {
        let (at, from) = (rng.random_range(0..3), rng.random_range(0..3));
        let late = replicas[from].sent.sample(rng, 8).cloned().collect();
        replicas[at].receive(late);
        replicas[at].wall_ms = NOON_MS + rng.random_range(0..3) * 1_000;
        write(rng, &mut replicas[at], step);
    }
    let mut all: Vec<_> = replicas.iter().flat_map(|one| one.sent.clone()).collect();
    let [first, others @ ..] = replicas.map(|mut replica| {
        replica.verified();
        all.shuffle(rng);
        replica.receive(all.clone());
        replica.shown()
    });
    assert_eq!(others, [first.as_str(); 2]);
    first
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn a_list_is_a_vector_whatever_the_clock_says(seed: u64) {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let (mut list, mut model) = (Holder::new(List, 1), Vec::new());
        for _ in 0..100 {
            list.wall_ms = NOON_MS + rng.random_range(0..3) * 1_000;
            model = change_list(rng, &mut list, model);
            let ((start, stop, ranks), side) = (indexes(rng, model.len()), side(rng));
            let found = values(list.range(&Stretch::Ranks(start, stop), side));
            assert_eq!(found, seen_from(side, model.clone())[ranks]);
        }
        assert_eq!(list.verified().rows, model.len() as u64);
    }

    #[test]
    fn a_sorted_set_is_a_map_of_doubles(seed: u64) {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let (mut set, mut model) = (Holder::new(SortedSet, 1), BTreeMap::new());
        for step in 0..200 {
            change_sorted_set(rng, &mut set, &mut model);
            let (member, from, within) = (member(rng), side(rng), bounds(rng, number));
            let mut all = seen_from(from, sorted(&model));
            let rank = all.iter().position(|(name, _)| *name == member);
            let ranked = rank.map(|rank| (rank as u64, score(model[&member])));
            assert_eq!(set.ask(CollectionRead::Rank { member, from }), Reply::Ranked(ranked));
            all.retain(|(name, _)| within.contains(&model[name]));
            let stretch = Stretch::Scores(within.0.map(score), within.1.map(score));
            assert_eq!(set.range(&stretch, from), all);
            if step % 20 == 0 {
                set.verified();
            }
        }
        set.write(OrderedWrite::RemoveIn(Stretch::ALL));
        assert_eq!(set.verified(), Totals::default());
    }

    #[test]
    fn members_with_one_score_are_found_by_name(seed: u64) {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let (mut set, mut model) = (Holder::new(SortedSet, 1), BTreeMap::new());
        for _ in 0..80 {
            let (new, within) = (member(rng), bounds(rng, member));
            set.add(new.clone(), 7.0);
            model.insert(new, 7.0);
            let mut all = sorted(&model);
            all.retain(|(name, _)| within.contains(name));
            assert_eq!(set.range(&Stretch::Members(within.0.into(), within.1.into()), Side::First), all);
        }
    }

    #[test]
    fn replicas_keep_exactly_the_items_that_were_not_delivered(seed: u64) {
        let mut left = BTreeSet::new();
        let shown = concurrently(seed, List, |rng, list, step| {
            if rng.random_bool(0.6) {
                left.insert(Bytes::from(step.to_string()));
                return list.push(side(rng), [step]);
            }
            let (taken, rows) = list.take(side(rng), 2, Some(ticket(step)));
            let is_delivered = rng.random();
            list.settle(ticket(step), &rows, is_delivered);
            left.retain(|item| !is_delivered || taken.iter().all(|(_, one)| one != item));
        });
        let mut shown: Vec<_> = shown.split_whitespace().collect();
        shown.sort_unstable();
        assert_eq!(shown, Vec::from_iter(left));
    }

    #[test]
    fn all_concurrent_additions_count(seed: u64) {
        let shown = concurrently(seed, SortedSet, |_, set, step| {
            set.increase("m", step as f64).unwrap();
        });
        assert_eq!(shown, format!("m={}", (0..120).sum::<u64>()));
    }

    #[test]
    fn replicas_of_a_sorted_set_agree(seed: u64) {
        concurrently(seed, SortedSet, |rng, set, step| {
            let member = rng.random_range(0..5).to_string();
            match rng.random_range(0..6) {
                0 => set.add(member, number(rng)),
                1 => drop(set.take(side(rng), 1, rng.random_bool(0.8).then_some(ticket(step)))),
                2 => {
                    for (row, ticket) in set.partition.keys().claims(u64::MAX, 1).unwrap() {
                        assert_eq!(set.settle(ticket, &[row], rng.random()), 1);
                    }
                }
                _ => drop(set.increase(member, number(rng))),
            }
        });
    }
}
