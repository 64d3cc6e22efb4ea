//! Settling entries does not change the meaning of a clock or a vector.

use proptest::prelude::*;

use super::*;
use crate::clock::VersionVector;

/// The clock of `dots` with all possible entries settled, except that of the `living` actor.
fn settled(dots: &[Dot], living: u64) -> Clock {
    let mut clock = clock(dots);
    clock.settle(&[actor(living)]);
    clock
}

fn any_living() -> impl Strategy<Value = u64> {
    0u64..4
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn a_clock_says_the_same(dots in any_dots(), living in any_living(), probe in any_dot()) {
        let (plain, settled) = (clock(&dots), settled(&dots, living));
        prop_assert_eq!(&plain, &settled);
        prop_assert_eq!(plain.hash(), settled.hash());
        prop_assert_eq!(dots_of(&plain), dots_of(&settled));
        prop_assert_eq!(plain.len(), settled.len());
        prop_assert_eq!(settled.entries().len(), settled.entries().count());
        prop_assert_eq!(plain.contains(probe), settled.contains(probe));
        prop_assert_eq!(plain.entry(probe.actor), settled.entry(probe.actor));
        prop_assert_eq!(plain.base(probe.actor), settled.base(probe.actor));
        prop_assert_eq!(plain.top(probe.actor), settled.top(probe.actor));
    }

    #[test]
    fn what_changes_is_taken_back(
        left in any_dots(),
        right in any_dots(),
        living in (any_living(), any_living()),
    ) {
        let (mut one, other) = (settled(&left, living.0), settled(&right, living.1));
        let mut model = model(&left);
        one.join(&other);
        model.extend(&right);
        prop_assert_eq!(dots_of(&one), model.clone());
        for dot in [left.last(), right.first()].into_iter().flatten() {
            let next = Dot { n: dot.n + 1, ..*dot };
            prop_assert_eq!(one.add(next), model.insert(next));
        }
        let expected: Vec<Dot> = model.into_iter().collect();
        prop_assert_eq!(&one, &clock(&expected));
        prop_assert_eq!(one.hash(), clock(&expected).hash());
    }

    #[test]
    fn comparing_goes_by_what_they_say(
        left in any_dots(),
        right in any_dots(),
        living in (any_living(), any_living()),
    ) {
        let (one, other) = (settled(&left, living.0), settled(&right, living.1));
        let (plain, theirs) = (clock(&left), clock(&right));
        prop_assert_eq!(one.minus(&other), plain.minus(&theirs));
        prop_assert_eq!(one.dominates(&other), plain.dominates(&theirs));
        prop_assert_eq!(one == other, plain == theirs);
        let unlike: BTreeSet<ActorId> = one.entries_unlike(&other).map(|(a, _)| a).collect();
        for (actor, entry) in plain.entries() {
            prop_assert!(theirs.entry(actor) == Some(entry) || unlike.contains(&actor));
        }
    }

    #[test]
    fn vectors_of_clocks_are_vectors(
        left in any_dots(),
        right in any_dots(),
        more in any_dots(),
        living in (any_living(), any_living()),
    ) {
        let plain = |clock: &Clock, more: &[Dot]| {
            let bases = clock.entries().map(|(actor, entry)| (actor, entry.base()));
            let more = more.iter().map(|dot| (dot.actor, dot.n));
            bases.chain(more).collect::<VersionVector>()
        };
        let (one, other) = (settled(&left, living.0), settled(&right, living.1));
        let mut vector = one.base_vector();
        more.iter().for_each(|&dot| vector.add(dot));
        let model = plain(&one, &more);
        prop_assert_eq!(&vector, &model);
        prop_assert_eq!(vector.iter().collect::<Vec<_>>(), model.iter().collect::<Vec<_>>());
        prop_assert_eq!(vector.iter().len(), vector.iter().count());
        let (theirs, their_model) = (other.base_vector(), plain(&other, &[]));
        prop_assert_eq!(vector.dominates(&theirs), model.dominates(&their_model));
        prop_assert_eq!(theirs.dominates(&vector), their_model.dominates(&model));
        let beyond: BTreeSet<_> = other.exceeded_by(&vector).collect();
        for (actor, n) in model.iter() {
            prop_assert!(n <= other.base(actor) || beyond.contains(&(actor, n)));
        }
        prop_assert!(beyond.iter().all(|(actor, n)| model.get(*actor) == *n));
        vector.join(&theirs);
        let mut joined = model;
        joined.join(&their_model);
        prop_assert_eq!(&vector, &joined);
    }
}

#[test]
fn the_settled_entries_of_one_are_shared() {
    let dots: Vec<Dot> = (0..3)
        .map(|at| Dot {
            actor: actor(at),
            n: 1,
        })
        .collect();
    let (mut one, mut other) = (settled(&dots, 2), clock(&dots));
    assert_eq!((one.unsettled(), other.unsettled()), (1, 3));
    other.settle(&[actor(2)]);
    other.share(&one);
    one.add(Dot {
        actor: actor(2),
        n: 2,
    });
    assert_eq!(one.entries_unlike(&other).count(), 1);
    one.settle(&[actor(0)]);
    assert_eq!((one.unsettled(), one.len()), (1, 3));
    assert!(one.dominates(&other) && !other.dominates(&one));
}
