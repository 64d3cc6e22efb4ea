//! Replies through changing nodes, and the announcements that excuse them.

use crate::checker::History;
use crate::checker::linear::{Call, Outcome};
use crate::checker::pool::Command::{
    self, Add, Del, Expire, Get, GetBoth, Incr, IsMember, Remove, Set, SetBoth, Ttl,
};
use crate::checker::pool::{PoolKey, judge};
use crate::checker::weather::Trouble::{self, Cut, Isolated, Killed, Moving, Paused, Stopped};
use crate::checker::weather::{Spell, Weather};

/// Commands with their replies. An empty reply stands for an unknown outcome.
type Round<'a> = &'a [(Command, &'a [i64])];

/// Round `n` is at `10 + n` seconds. Its first command goes to node `n`, and its second to the next.
fn key(rounds: &[Round<'_>]) -> PoolKey {
    let round = |(at, round): (usize, &Round<'_>)| {
        let start_us = (10 + at as u64) * 1_000_000;
        let call = |(node, (command, answer)): (usize, &(Command, &[i64]))| Call {
            operation: (node, *command),
            start_us,
            outcome: match answer.to_vec() {
                answer if answer.is_empty() => Outcome::Unknown,
                answer => Outcome::Answered {
                    answer,
                    end_us: start_us + 1_000,
                },
            },
        };
        (at..).zip(*round).map(call).collect()
    };
    PoolKey {
        name: "k".to_owned(),
        rounds: rounds.iter().enumerate().map(round).collect(),
    }
}

/// Five nodes, and troubles with their times in milliseconds.
fn weather(replicas: usize, spells: &[(Trouble, u64, u64)]) -> Weather {
    let spell = |&(trouble, from_ms, until_ms): &(Trouble, u64, u64)| Spell {
        trouble,
        from_us: from_ms * 1_000,
        until_us: until_ms * 1_000,
    };
    Weather {
        nodes: 5,
        replicas,
        spells: spells.iter().map(spell).collect(),
    }
}

fn passes_in(weather: &Weather, rounds: &[Round<'_>]) -> bool {
    judge(&[key(rounds)], weather).wrong.is_empty()
}

fn passes(rounds: &[Round<'_>]) -> bool {
    passes_in(&weather(5, &[]), rounds)
}

const SET: Round<'_> = &[(Set(10), &[0])];
const STALE: [Round<'_>; 2] = [SET, &[(Get, &[0])]];
const BOTH_DELETE: [Round<'_>; 2] = [SET, &[(Del, &[1]), (Del, &[1])]];

#[test]
fn each_reply_must_be_that_of_redis() {
    let story: [(Command, &[i64]); 17] = [
        (Expire, &[0]),
        (Ttl, &[-2]),
        (SetBoth(10), &[0]),
        (Expire, &[1]),
        (Incr, &[11]),
        (Ttl, &[1]),
        (GetBoth, &[11, 10]),
        (Set(20), &[0]),
        (Ttl, &[-1]),
        (Get, &[20]),
        (Del, &[1]),
        (Del, &[0]),
        (Add, &[1]),
        (Add, &[0]),
        (Remove, &[1]),
        (Remove, &[0]),
        (IsMember, &[0]),
    ];
    assert!(passes(&Vec::from_iter(story.chunks(1))));
    for at in 0..story.len() {
        let (mut story, wrong) = (story, [story[at].1[0] ^ 1]);
        story[at].1 = &wrong;
        assert!(!passes(&Vec::from_iter(story.chunks(1))), "{at}");
    }
}

#[test]
fn two_commands_end_as_one_of_their_orders() {
    assert!(passes(&[SET, &[(Del, &[0]), (Del, &[1])]]) && !passes(&BOTH_DELETE));
    assert!(!passes(&[&[(Add, &[1]), (Add, &[1])]]));
    let after = |round, value| passes(&[SET, round, &[(Get, &[value])]]);
    let (counted, expired): (Round<'_>, Round<'_>) =
        (&[(Del, &[1]), (Incr, &[1])], &[(Del, &[1]), (Expire, &[1])]);
    assert!(after(counted, 1) && !after(counted, 0) && !after(counted, 11));
    assert!(after(expired, 0) && !after(expired, 10));
    let beside = |found| passes(&[&[(SetBoth(10), &[0]), (GetBoth, found)]]);
    assert!(beside(&[0, 0]) && beside(&[10, 10]) && !beside(&[10, 0]));
}

#[test]
fn only_a_node_that_has_announced_its_isolation_is_excused() {
    let is_excused = |replicas, spells| passes_in(&weather(replicas, spells), &STALE);
    assert!(!is_excused(
        5,
        &[(Cut(0, 1), 0, 20_000), (Killed(2), 0, 20_000)]
    ));
    assert!(is_excused(5, &[(Isolated(0), 9_000, 10_500)]));
    assert!(is_excused(5, &[(Isolated(1), 10_900, 12_000)]));
    assert!(!is_excused(
        5,
        &[(Isolated(1), 9_000, 10_900), (Isolated(1), 12_000, 13_000)]
    ));
    let other = (Isolated(4), 0, 20_000);
    assert!(!passes_in(&weather(5, &[other]), &STALE));
    assert!(passes_in(&weather(3, &[other]), &STALE));
    assert!(passes_in(
        &weather(5, &[other, (Moving(1), 0, 20_000)]),
        &STALE
    ));
}

#[test]
fn a_later_isolation_excuses_no_earlier_reply() {
    let weather = weather(5, &[(Isolated(2), 11_900, 13_000)]);
    let verdict = judge(&[key(&[STALE[0], STALE[1], SET, SET])], &weather);
    assert_eq!(
        (verdict.checked, verdict.excused, verdict.wrong.len()),
        (2, 2, 1)
    );
}

#[test]
fn a_failover_excuses_only_the_conflict() {
    let (now, earlier) = (
        weather(5, &[(Killed(4), 0, 10_000)]),
        weather(5, &[(Killed(4), 0, 8_000)]),
    );
    assert!(passes_in(&now, &BOTH_DELETE) && !passes_in(&earlier, &BOTH_DELETE));
    assert!(!passes_in(&now, &[SET, &[(Expire, &[0]), (Set(20), &[0])]]));
    assert!(!passes_in(
        &now,
        &[SET, &[(Get, &[10]), (Del, &[1])], &[(Get, &[10])]]
    ));
}

#[test]
fn a_command_beside_an_unknown_one_sees_it_or_not() {
    let finds = |value| passes(&[SET, &[(Set(20), &[]), (Get, &[value])]]);
    assert!(finds(10) && finds(20) && !finds(0));
}

/// Whether node 0 may be isolated from 20 s until then.
fn has_cause(replicas: usize, until_ms: u64, faults: &[(Trouble, u64, u64)]) -> bool {
    let spells = [faults, &[(Isolated(0), 20_000, until_ms)]].concat();
    weather(replicas, &spells).false_isolations().is_empty()
}

#[test]
fn a_node_that_reaches_a_majority_must_not_announce_an_isolation() {
    let with = |replicas, troubles: &[Trouble]| {
        let faults = troubles.iter().map(|trouble| (*trouble, 18_000, 21_000));
        has_cause(replicas, 21_000, &Vec::from_iter(faults))
    };
    assert!(with(5, &[Cut(0, 1), Cut(2, 0), Paused(3)]));
    assert!(!with(5, &[]) && !with(5, &[Paused(0)]));
    assert!(!with(5, &[Cut(0, 1), Cut(1, 0), Killed(2), Cut(3, 4)]));
    assert!(with(3, &[Killed(1), Killed(2)]) && !with(3, &[Killed(1)]));
}

#[test]
fn an_isolation_must_not_begin_too_early_or_too_late_or_go_on() {
    let cut = |from_ms, until_ms| [1, 2, 3].map(|peer| (Cut(0, peer), from_ms, until_ms));
    assert!(has_cause(5, 21_000, &cut(15_000, 17_000)));
    assert!(!has_cause(5, 21_000, &cut(19_500, 21_000)));
    assert!(has_cause(
        5,
        21_000,
        &[1, 2, 3].map(|peer| (Stopped(peer), 19_500, 21_000))
    ));
    assert!(!has_cause(5, 21_000, &cut(10_000, 15_000)));
    let slept = [&cut(10_000, 15_000)[..], &[(Paused(0), 14_000, 19_000)]].concat();
    assert!(has_cause(5, 21_000, &slept));
    assert!(has_cause(5, 30_000, &cut(18_000, 21_000)));
    assert!(!has_cause(5, 33_000, &cut(18_000, 21_000)));
}

#[test]
fn keys_and_weather_are_kept_with_the_history() {
    let history = History {
        pool: vec![key(&BOTH_DELETE)],
        weather: weather(3, &[(Cut(0, 1), 1, 2), (Trouble::Stall, 3, 4)]),
        ..History::default()
    };
    let mut lines = Vec::new();
    history.write(&mut lines).unwrap();
    assert_eq!(History::read(&lines[..]), Ok(history));
}
