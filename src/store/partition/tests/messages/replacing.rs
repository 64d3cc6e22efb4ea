//! A push that replaces a row is applied without a merge, with the same result as a merge. Several
//! writes in one step have the same result as one after the other.

use netdb_core::object::Decimal;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::InjectedFault;
use crate::budget::RowBudget;

const KEYS: [&str; 3] = ["k0", "k1", "k2"];

#[derive(Clone, Copy, Debug)]
enum Event {
    Write(usize),
    Delete,
    Add,
    /// A write with the context that another replica has for the key.
    WriteKnowing(usize),
    /// An earlier push arrives; its context claims this many more writes of a replica's actor.
    Push(usize, usize, u64),
    /// Syncs from another replica.
    Pull(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        3 => (0..3usize).prop_map(Event::Write),
        1 => Just(Event::Delete),
        1 => Just(Event::Add),
        1 => (0..3usize).prop_map(Event::WriteKnowing),
        8 => (any::<usize>(), 0..3usize).prop_map(|(push, of)| Event::Push(push, of, 0)),
        1 => (any::<usize>(), 0..3usize, 1..3u64).prop_map(|(push, of, n)| Event::Push(push, of, n)),
        1 => (0..3usize).prop_map(Event::Pull),
    ]
}

/// All state that a step changes.
fn whole(replica: &Replica) -> impl PartialEq + std::fmt::Debug + use<> {
    let partition = &replica.partition;
    let entries = partition.clock().entries();
    let logged = entries.flat_map(|(actor, _)| {
        let rows = partition.log.range(actor, 1, u64::MAX);
        rows.map(|(dot, key)| (dot, key.map(<[u8]>::to_vec)))
            .collect::<Vec<_>>()
    });
    let dots = KEYS.map(|key| {
        let key = Bytes::from_static(key.as_bytes());
        let mut frontier: Vec<Dot> = partition.log.frontier(&key).collect();
        frontier.sort_unstable();
        (partition.log.dots_of(&key).collect::<Vec<_>>(), frontier)
    });
    (
        replica.state(),
        logged.collect::<Vec<_>>(),
        dots,
        partition.rows.table().totals().clone(),
        (partition.log.len(), partition.log.bytes()),
        (partition.hlc.clone(), partition.dot_conflicts),
    )
}

/// Applies a push by a merge with the row, even if it could replace the row.
fn join(replica: &mut Replica, push: Push) -> Applied {
    // With any rule broken no push replaces a row, and this rule is about other steps.
    let partition = &mut replica.partition;
    partition.rows.options_mut().mutation = Some(InjectedFault::NeverRemind);
    let applied = partition.apply_push(push, NOON_MS).unwrap();
    partition.rows.options_mut().mutation = None;
    applied
}

fn write(replica: &mut Replica, at: usize, event: Event, token: &VersionVector) -> Option<Push> {
    let key = KEYS[at];
    match event {
        Event::Write(value) => Some(replica.put(key, KEYS[value])),
        Event::Delete => replica.delete(key),
        Event::Add => {
            let amount = Decimal::of_units(1);
            let gone_before_ms = 0;
            let add = Write::Add {
                amount,
                gone_before_ms,
            };
            let key = Bytes::from_static(key.as_bytes());
            replica
                .partition
                .writer()
                .write(key, add, None, NOON_MS)
                .ok()?
        }
        Event::WriteKnowing(_) => {
            let key = Bytes::from_static(key.as_bytes());
            let context = Some(token);
            let written = replica
                .partition
                .writer()
                .write(key, put("known"), context, NOON_MS);
            written.unwrap_or_default()
        }
        _ => None,
    }
}

/// The delta may be refused, because the invented claims of pushes have spread.
fn pull(world: &mut [Replica; 3], at: usize, from: usize) -> Option<Applied> {
    let [asker, source] = world.get_disjoint_mut([at, from]).unwrap();
    match source.partition.history().delta(&asker.partition.digest()) {
        DeltaAnswer::Delta(delta) => Some(asker.apply(delta)),
        _ => None,
    }
}

proptest! {
    #[test]
    fn a_push_that_replaces_a_row_leaves_what_its_join_would(
        events in vec((0..3usize, 0..3usize, event()), 1..120),
    ) {
        // One set of replicas keeps no rows in memory, the other does.
        let bare = |node| replica_on(node, options(), Simulated::with_row_budget(RowBudget::none()));
        let mut one = [bare(1), bare(2), bare(3)];
        let mut other = [replica(1), replica(2), replica(3)];
        let (mut pushes, mut replaced) = (Vec::<Push>::new(), 0);
        for (at, key, event) in events {
            match event {
                Event::Push(_, _, _) if pushes.is_empty() => {}
                Event::Push(push, of, n) => {
                    let mut push = pushes[push % pushes.len()].clone();
                    let actor = one[of].partition.actor();
                    if n > 0 {
                        push.context.raise(actor, push.context.get(actor) + n);
                    }
                    let local = one[at].partition.rows().row(&push.key).unwrap();
                    replaced += u64::from(push_step::replaces(one[at].partition.rows(), &push, &local.versions, &local.residual));
                    prop_assert_eq!(join(&mut other[at], push.clone()), one[at].push(&push));
                }
                Event::Pull(from) if from == at => {}
                Event::Pull(from) => {
                    let pulled = [&mut one, &mut other].map(|world| pull(world, at, from));
                    prop_assert_eq!(pulled[0], pulled[1]);
                }
                _ => {
                    let token = match event {
                        Event::WriteKnowing(of) => one[of].token(KEYS[key]),
                        _ => VersionVector::new(),
                    };
                    let push = write(&mut one[at], key, event, &token);
                    prop_assert_eq!(&push, &write(&mut other[at], key, event, &token));
                    pushes.extend(push);
                }
            }
            prop_assert_eq!(whole(&one[at]), whole(&other[at]));
        }
        prop_assert!(pushes.len() < 60 || replaced > 0, "it is what is common");
    }
}

/// An event at one of two replicas, and at its copy.
#[derive(Clone, Debug)]
enum Several {
    /// The replica writes these values, or deletes, by key.
    Write(Vec<(usize, Option<usize>)>),
    /// Pushes of the other replica arrive in one frame, in any order and perhaps repeated.
    Frame(Vec<usize>),
}

fn several() -> impl Strategy<Value = Several> {
    let value = prop::option::weighted(0.7, 0..3usize);
    prop_oneof![
        vec((0..3usize, value), 1..4).prop_map(Several::Write),
        vec(0..9usize, 1..9).prop_map(Several::Frame),
    ]
}

proptest! {
    #[test]
    fn several_writes_in_one_step_leave_what_they_do_one_by_one(
        events in vec((0..2usize, several()), 1..40),
    ) {
        let mut one = [replica(1), replica(2)];
        let mut other = [replica(1), replica(2)];
        let mut pushes = [Vec::<Push>::new(), Vec::new()];
        for (at, event) in events {
            let (together, apart) = (&mut one[at].partition, &mut other[at].partition);
            match event {
                Several::Write(writes) => {
                    let written: std::collections::BTreeMap<_, _> = writes.into_iter().collect();
                    let writes = written.into_iter().map(|(key, value)| {
                        let write = value.map_or(Write::Delete, |value| put(KEYS[value]));
                        (Bytes::from_static(KEYS[key].as_bytes()), write)
                    });
                    let writes: Vec<_> = writes.collect();
                    let mut news = together.writer().write_all(writes.clone().into_iter(), NOON_MS).unwrap();
                    let each = writes.into_iter();
                    let each = each.filter_map(|(key, op)| apart.writer().write(key, op, None, NOON_MS).unwrap());
                    prop_assert_eq!(&news, &each.collect::<Vec<_>>());
                    pushes[at].append(&mut news);
                }
                Several::Frame(of) => {
                    let sent = &pushes[1 - at];
                    let recent = of.iter().filter_map(|n| sent.iter().rev().nth(*n)).rev();
                    let frame: Vec<Push> = recent.cloned().collect();
                    let each = frame.iter().map(|push| apart.apply_push(push.clone(), NOON_MS).unwrap());
                    let each: Vec<Applied> = each.collect();
                    let all = together.apply_pushes(frame, NOON_MS).into_iter();
                    prop_assert_eq!(all.map(Result::unwrap).collect::<Vec<_>>(), each);
                }
            }
            prop_assert_eq!(whole(&one[at]), whole(&other[at]));
            prop_assert!(one[at].disk.unsynced() <= other[at].disk.unsynced(), "in fewer steps");
        }
    }
}

proptest! {
    /// With sums, siblings and contexts of three writers, and several pushes of each key in a frame.
    #[test]
    fn a_frame_leaves_what_its_pushes_do_one_by_one(
        events in vec((0..3usize, 0..3usize, event()), 1..80),
        frames in vec(vec(any::<usize>(), 1..30), 1..6),
    ) {
        let (mut writers, mut pushes) = ([replica(1), replica(2), replica(3)], Vec::<Push>::new());
        for (at, key, event) in events {
            let token = match event {
                Event::Push(push, ..) if !pushes.is_empty() => {
                    let _ = writers[at].push(&pushes[push % pushes.len()]);
                    continue;
                }
                Event::WriteKnowing(of) => writers[of].token(KEYS[key]),
                _ => VersionVector::new(),
            };
            pushes.extend(write(&mut writers[at], key, event, &token));
        }
        let (mut together, mut apart) = (replica(4), replica(4));
        for frame in frames.into_iter().filter(|_| !pushes.is_empty()) {
            let frame = Vec::from_iter(frame.iter().map(|n| pushes[n % pushes.len()].clone()));
            let each = Vec::from_iter(frame.iter().map(|push| apart.push(push)));
            let commits = together.disk.unsynced();
            let all = together.partition.apply_pushes(frame, NOON_MS).into_iter();
            prop_assert_eq!(Vec::from_iter(all.map(Result::unwrap)), each);
            prop_assert_eq!(whole(&together), whole(&apart));
            prop_assert!(together.disk.unsynced() <= commits + 1, "in one step");
        }
    }
}
