//! Handwritten calls with their times: plain writes beside decisions, and locks that expire.

use crate::checker::decisions::Step::{
    self, Acquire, AcquireFor, Delete, Inventory, Read, Release, Set, Swap, Write,
};
use crate::checker::decisions::{Allowances, Excuse, Object, judge};
use crate::checker::linear::{Call, Outcome};

/// By how much clocks differ.
const SKEW_MS: u64 = 10;

/// A step, its answer if it got one, and its start and end in milliseconds.
type Timed = (Step, Option<i64>, u64, u64);

/// Whether the calls pass, if the first has this excuse.
fn passes(object: Object, excuse: Option<Excuse>, calls: &[Timed]) -> bool {
    let call = |&(step, answer, start_ms, end_ms): &Timed| Call {
        operation: (object, step),
        start_us: start_ms * 1_000,
        outcome: answer.map_or(Outcome::Unknown, |answer| Outcome::Answered {
            answer: vec![answer],
            end_us: end_ms * 1_000,
        }),
    };
    let allowances = Allowances {
        clock_skew_us: SKEW_MS * 1_000,
        excuses: Vec::from_iter(excuse.map(|excuse| (0, excuse))),
    };
    judge(object, &Vec::from_iter(calls.iter().map(call)), &allowances).is_ok()
}

/// Whether the calls pass without an excuse for the first, in a failover, and if it may come late.
fn verdicts(object: Object, calls: &[Timed]) -> [bool; 3] {
    [None, Some(Excuse::Failover), Some(Excuse::Late)].map(|excuse| passes(object, excuse, calls))
}

fn finally(value: i64) -> Timed {
    (Inventory, Some(value), 9_000, 9_001)
}

#[test]
fn an_acknowledged_set_is_seen_unless_its_node_was_isolated() {
    let with_read = |found, start_ms| {
        let read = (Read, Some(found), start_ms, 30);
        verdicts(
            Object::MixedRegister,
            &[(Set(1), Some(0), 10, 20), read, finally(1)],
        )
    };
    assert_eq!(with_read(1, 21), [true; 3]);
    assert_eq!(with_read(0, 19), [true; 3]);
    assert_eq!(with_read(0, 21), [false, false, true]);
}

#[test]
fn an_acknowledged_delete_frees_the_lock_unless_its_node_was_isolated() {
    for count in [0, 1] {
        let ends_with = |token| {
            let calls = [
                (Delete, Some(count), 10, 20),
                (Acquire(7), Some(0), 0, 9),
                finally(token),
            ];
            verdicts(Object::MixedLock, &calls)
        };
        assert_eq!(ends_with(0), [true; 3]);
        assert_eq!(ends_with(7), [false, false, true]);
    }
}

#[test]
fn a_set_beside_a_conditional_write_is_lost_only_in_a_failover() {
    let ends_with = |value, swap_start_ms| {
        let swap = (Swap { from: 0, to: 2 }, Some(0), swap_start_ms, 30);
        verdicts(
            Object::MixedRegister,
            &[(Set(1), Some(0), 10, 20), swap, finally(value)],
        )
    };
    assert_eq!(ends_with(1, 15), [true; 3]);
    assert_eq!(ends_with(2, 15), [false, true, true]);
    assert_eq!(ends_with(2, 21), [false, false, true]);
}

#[test]
fn a_set_loses_to_another_only_while_that_is_under_way() {
    let with_rival = |step, end_ms| {
        let (rival, read) = ((step, Some(0), 0, end_ms), (Read, Some(2), 1, 2));
        verdicts(
            Object::MixedRegister,
            &[(Set(1), Some(0), 10, 20), rival, read, finally(2)],
        )
    };
    assert_eq!(with_rival(Set(2), 15), [true; 3]);
    assert_eq!(with_rival(Set(2), 9), [false, false, true]);
    assert_eq!(with_rival(Write(2), 15), [false, true, true]);
}

#[test]
fn a_delete_that_finds_nothing_may_miss_a_lock_that_is_under_way() {
    let with_count = |count| {
        let (acquire, read) = ((Acquire(7), Some(0), 0, 15), (Read, Some(7), 1, 2));
        verdicts(
            Object::MixedLock,
            &[(Delete, Some(count), 10, 20), acquire, read, finally(7)],
        )
    };
    assert_eq!(with_count(0), [true; 3]);
    assert_eq!(with_count(1), [false, true, true]);
}

#[test]
fn no_excuse_covers_a_decision() {
    let calls = [(Write(1), Some(0), 10, 20), finally(0)];
    assert_eq!(verdicts(Object::MixedRegister, &calls), [false; 3]);
}

/// Whether these calls may follow one that takes the lock for 100 ms, between 0 and 20 ms.
fn may_follow(answer: Option<i64>, later: &[Timed]) -> bool {
    let first = (AcquireFor { token: 1, ms: 100 }, answer, 0, 20);
    passes(
        Object::ExpiringLock,
        None,
        &[&[first], later, &[finally(0)]].concat(),
    )
}

fn acquires(found: i64, at_ms: u64) -> Timed {
    (AcquireFor { token: 2, ms: 100 }, Some(found), at_ms, at_ms)
}

#[test]
fn a_lock_has_no_second_holder_within_its_time() {
    assert!(may_follow(Some(0), &[acquires(1, 89)]));
    assert!(!may_follow(Some(0), &[acquires(0, 89)]));
    assert!(may_follow(Some(0), &[acquires(0, 90)]));
    assert!(!may_follow(Some(0), &[acquires(0, 95), acquires(0, 96)]));
    assert!(may_follow(
        Some(0),
        &[(Release(1), Some(1), 30, 31), acquires(0, 32)]
    ));
}

#[test]
fn clients_that_have_waited_together_hold_a_lock_one_after_the_other() {
    let all_end_at = |end_ms| {
        let call = |token| (AcquireFor { token, ms: 100 }, Some(0), 1_000, end_ms);
        may_follow(Some(0), &[2, 3, 4].map(call))
    };
    assert_eq!([1_179, 1_180].map(all_end_at), [false, true]);
}

#[test]
fn a_lock_is_free_after_its_time() {
    assert!(may_follow(Some(0), &[acquires(1, 130)]));
    assert!(!may_follow(Some(0), &[acquires(1, 131)]));
    assert!(may_follow(Some(0), &[acquires(0, 131)]));
}

#[test]
fn a_lock_with_an_unknown_outcome_expires_too() {
    let seen = (Read, Some(1), 500, 500);
    assert!(may_follow(None, &[acquires(0, 50)]));
    assert!(may_follow(None, &[seen, acquires(1, 610)]));
    assert!(!may_follow(None, &[seen, acquires(1, 611)]));
}

#[test]
fn an_expired_lock_shows_again_only_as_far_as_clocks_differ() {
    let gone = (Read, Some(0), 100, 100);
    assert!(may_follow(Some(0), &[gone, acquires(1, 110)]));
    assert!(!may_follow(Some(0), &[gone, acquires(1, 111)]));
}
