//! Single schedules, and numbers that no node would send.

use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::history::Item;
use super::world::{A, B, C, D, HEAVY, Letter, Loss, Pace, Step, World, id};
use crate::{Append, AppendResult, Appended, Content, LogBase, LogEntry, LogPosition, RaftMessage};

fn three() -> World {
    World::settled(3, 3, None)
}

fn deliver(world: &mut World, letters: &[Arc<Letter>]) {
    for letter in letters {
        world.step(letter.to, Step::Receive(letter.clone()));
    }
}

/// `A` sees the link to `node` close and open.
fn reconnect(world: &mut World, node: usize) {
    world.step(A, Step::Reach(node, false));
    world.step(A, Step::Reach(node, true));
}

#[test]
fn a_node_that_was_cut_off_raises_no_term() {
    let mut world = three();
    world.step(A, Step::Propose(0));
    world.settle(|letter| letter.is_within(&[A, B]));
    world.lose(|_| true);
    assert!(!world.elect(&[C, A, B]));
    assert!(world.leads(A));
    assert_eq!(world.raft(C).hard().term, 1);
}

#[test]
fn a_leader_in_doubt_has_no_majority_until_one_answers() {
    let mut world = three();
    world.step(A, Step::Propose(0));
    let earlier = world.settle(|_| true);
    world.step(A, Step::Doubt);
    deliver(&mut world, &earlier);
    assert!(!world.raft(A).has_majority());
    world.settle(|letter| letter.is_within(&[A, C]));
    assert!(world.raft(A).has_majority());
}

#[test]
fn a_follower_that_stores_nothing_gets_one_window() {
    let mut world = three();
    world.node_mut(C).pace = Pace::SlowDisk;
    let before = world.raft(C).log().last().index;
    (0..10).for_each(|_| world.step(A, Step::Propose(HEAVY)));
    world.settle(|_| true);
    assert_eq!(world.raft(C).log().last().index, before + 4);
    world.node_mut(C).pace = Pace::Quick;
    world.step(C, Step::Write);
    world.settle(|_| true);
    assert_eq!(world.raft(C).applied(), before + 10);
}

#[test]
fn a_snapshot_that_takes_long_is_repeated_only_with_a_heartbeat() {
    let mut world = three();
    world.step(C, Step::Crash(Loss::RaftLog));
    for _ in 0..2 {
        world.step(A, Step::Beat(Some(C)));
        world.step(A, Step::Propose(0));
        world.settle(|letter| !letter.is_snapshot());
    }
    assert_eq!(world.letters().len(), 2);
    world.take_letter(1);
    world.settle(|_| true);
    assert_eq!(world.raft(C).applied(), world.raft(A).applied());
}

#[test]
fn a_node_that_returns_is_asked_until_it_answers() {
    let mut world = three();
    world.step(C, Step::Crash(Loss::RaftLog));
    reconnect(&mut world, C);
    world.lose(|_| true);
    world.step(A, Step::Beat(None));
    world.settle(|_| true);
    assert_eq!(world.raft(C).applied(), world.raft(A).applied());
}

#[test]
fn a_late_answer_brings_no_incarnation_back() {
    let mut world = three();
    world.step(A, Step::Propose(0));
    let earlier = world.settle(|_| true);
    world.step(C, Step::Crash(Loss::Entries(0)));
    world.step(A, Step::Beat(Some(C)));
    world.settle(|_| true);
    deliver(&mut world, &earlier);
    let followers = world.raft(A).followers().unwrap();
    assert_eq!(followers[&id(C)].incarnation(), Some(1));
    assert!(!world.node_mut(A).raft.hand_over(id(C)), "it has no vote");
}

#[test]
fn entries_that_were_stored_before_their_term_bring_it_back() {
    let mut world = three();
    assert!(world.elect(&[B, A]));
    world.node_mut(C).pace = Pace::Idle;
    world.settle(|letter| letter.to == C);
    for step in [Step::Write, Step::Store, Step::Crash(Loss::Nothing)] {
        world.step(C, step);
    }
    assert_eq!(world.raft(C).hard().term, 2);
}

#[test]
fn one_that_is_elected_during_its_removal_leads_without_a_vote() {
    let mut world = World::settled(4, 4, None);
    world.step(A, Step::Toggle(D));
    world.settle(|letter| letter.to == D);
    world.lose(|_| true);
    assert!(world.elect(&[D, B, C]));
    world.settle(|_| true);
    assert!(world.raft(D).is_established() && !world.raft(D).is_voter());
    world.step(D, Step::Toggle(A));
    world.settle(|_| true);
    assert_eq!(world.raft(B).log().voters().nodes.len(), 2);
}

/// `D` wins term 2 and loses its disk. `A` has heard of neither, admits it anew and hands over. The
/// votes for the earlier incarnation must not make a second leader of that term.
#[test]
fn a_node_that_has_lost_its_disk_does_not_win_a_term_twice() {
    let mut world = World::settled(4, 4, None);
    world.step(A, Step::Toggle(D));
    world.settle(|letter| letter.to == D);
    world.settle(|letter| letter.is_within(&[A, B, C]));
    world.lose(|_| true);
    world.step(D, Step::Campaign);
    let mut votes = world.settle(|letter| letter.is_of_election() && letter.is_within(&[B, C, D]));
    votes.retain(|letter| letter.to == D);
    assert!(world.leads(D));
    world.lose(|_| true);
    world.step(D, Step::Crash(Loss::Disk));
    for step in [Step::Beat(Some(D)), Step::Toggle(D), Step::HandOver(D)] {
        world.step(A, step);
        world.settle(|letter| letter.is_within(&[A, D]));
    }
    assert_eq!(world.raft(D).hard().term, 2);
    world.settle(Letter::is_of_election);
    deliver(&mut world, &votes);
    assert_eq!(world.broken, None);
}

fn number(rng: &mut SmallRng) -> u64 {
    match rng.random_range(0..8) {
        0 => u64::MAX - rng.random_range(0..3),
        1 => 1 << 62,
        _ => rng.random_range(0..7),
    }
}

fn hostile(rng: &mut SmallRng, term: u64, mut base: LogBase) -> RaftMessage<Item> {
    let [one, other, beat, index] = [(); 4].map(|()| number(rng));
    let incarnation = rng.random_range(0..2);
    let last = LogPosition {
        term: number(rng).min(term),
        index,
    };
    base.position = last;
    base.voters.nodes.retain(|_, _| rng.random_bool(0.6));
    let answer = |result| {
        RaftMessage::Appended(Appended {
            term,
            incarnation,
            beat,
            result,
        })
    };
    match rng.random_range(0..9) {
        0 => RaftMessage::PreVoted { term, incarnation },
        1 => RaftMessage::Vote { term, last },
        2 => RaftMessage::PreVote { term, last },
        3 => RaftMessage::TakeOver { term },
        4 => RaftMessage::Install { term, base },
        5 => answer(AppendResult::Lacks { after: one }),
        6 => answer(AppendResult::Has {
            stored: one,
            applied: other,
        }),
        _ => {
            let contents = [Content::Opening, Content::Voters(base.voters)];
            RaftMessage::Append(Append {
                term,
                previous: last,
                entries: contents.map(|content| LogEntry { term, content }).into(),
                commit: one,
                with_you: Some((incarnation, other)),
                trim: other,
                beat,
            })
        }
    }
}

#[test]
fn no_message_makes_a_node_panic() {
    let world = three();
    let base = world.raft(A).log().base_at(world.raft(A).commit()).unwrap();
    let rng = &mut SmallRng::seed_from_u64(0);
    for round in 0..3000 {
        let mut raft = world.raft(round % 2).clone();
        for _ in 0..12 {
            let is_present = rng.random_bool(0.9);
            let term = if is_present {
                raft.hard().term
            } else {
                number(rng)
            };
            raft.receive(id(rng.random_range(0..4)), hostile(rng, term, base.clone()));
            match rng.random_range(0..6) {
                0 => raft.campaign(),
                1 => raft.compact(number(rng)),
                2 => raft.doubt(),
                _ => {
                    _ = raft.propose(Item {
                        number: 0,
                        bytes: 0,
                    })
                }
            }
            let last = raft.mark_written();
            raft.mark_stored(last);
            while raft.next_to_apply().is_some() {
                raft.mark_applied();
            }
            raft.acknowledge(u64::MAX);
            raft.take_messages();
            assert!(raft.applied() == raft.commit() && raft.commit() <= last.index);
            assert!(last.term <= raft.hard().term);
        }
    }
}
