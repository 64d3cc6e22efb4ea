//! Stories of commands that overlap, which must end as one of their orders.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_core::placement::VoterRegions;
use netdb_node::replication::ConsistencyLevel::{One, Quorum};
use netdb_node::replication::{
    Call, Change, CollectionWrite, Consistency, ExpiryCondition, OnlyIf, PeerMessage, PutMode,
    Reply, Request, SetExpiry, bundled,
};
use netdb_store::InjectedFault;

use super::{INVARIANT, rows_are_lost, with_strikes};
use crate::canaries::{FAILOVER_MS, Played, notices, play, quiet, sharded, with};
use crate::clients::ledger::LedgerUse;
use crate::clients::pool::Command::{
    self, Add, Del, Expire, Get, GetField, GetSet, Incr, IsMember, Length, Push, PushIfExists,
    PushInScript, Remove, Set, SetField,
};
use crate::clients::pool::IGNORED;
use crate::hold;
use crate::plan::{Fault, Profile};
use crate::regions::regions;
use crate::world::World;
use crate::world::net::Leak;
use crate::world::strikes::Strike;

/// Long enough for a delta to overtake a push, and too short for anybody to be suspected.
const PUSH_DELAY: Duration = Duration::from_millis(120);

impl World {
    /// A node asks another for the writes that it lacks, as after a comparison of their copies.
    pub(super) fn fetch(&mut self, node: usize, from: usize) {
        let (peer, mut clocks) = (self.nodes[from].id, Vec::new());
        (self.data(from)).inspect(|copy| clocks.push((copy.id(), copy.clock().clone())));
        self.with_data(node, |data, now, effects| {
            for (id, clock) in &clocks {
                (data.anti_entropy()).fetch_if_behind(now, peer, *id, clock, effects);
            }
        });
    }

    /// Begins a `DEL` of several keys.
    fn delete_together(&mut self, node: usize, keys: [&Bytes; 2]) {
        self.with_data(node, |data, now, effects| {
            let (requests, mut sent) = (keys.map(|key| Del.request(key.clone())), Vec::new());
            let ids = keys.map(|key| data.keyspace().partition_of(key));
            (data.copies()).write_bundle(now.wall_ms, &ids, &requests, |bundle| {
                let (mut batch, level) = (data.batch(), Consistency::default());
                for (id, request) in ids.into_iter().zip(requests.clone()) {
                    let call = Call::new(now, &mut sent).of_bundle(Some(bundle));
                    batch.submit_to(call, id, request, false, level, || IGNORED);
                }
            });
            effects.extend(bundled(sent));
        });
    }

    /// Begins a command whose reply nobody reads.
    fn begin_on(&mut self, node: usize, command: Command, key: &Bytes) {
        self.begin_as(node, command, key, matches!(command, Incr | PushInScript));
    }

    /// Like `begin_on`. With `is_decided`, the primary runs the command even if it is a plain write.
    pub(super) fn begin_as(
        &mut self,
        node: usize,
        command: Command,
        key: &Bytes,
        is_decided: bool,
    ) {
        self.with_data(node, |data, now, effects| {
            let (request, level) = (command.request(key.clone()), Consistency::default());
            (data.batch()).submit(now, request, is_decided, level, || IGNORED, effects);
        });
    }

    /// The reply of a node's own copy to a read.
    pub(super) fn read_on(&self, node: usize, command: Command, key: &Bytes) -> Option<Reply> {
        let (data, now) = (self.data(node), self.now_at(node));
        let (me, read) = (data.view().me, command.request(key.clone()));
        (data.coordinator()).ask_owner(now, me, read, || IGNORED, &mut Vec::new())
    }
}

#[test]
fn a_deletion_must_take_what_a_decision_beside_it_has_left() {
    let profiles = with(InjectedFault::LeaveOverlaps, quiet());
    notices(INVARIANT, profiles, |world| {
        let [primary, node, _] = world.warm_up()?;
        for _ in 0..20 {
            world.command(node, Set(5))?;
            world.send_to_pool(0, &[(primary, Incr), (node, Del)]);
            world.pass(300)?;
            world.command(node, Get)?;
        }
        Ok(())
    });
}

#[test]
fn a_deletion_must_take_the_items_that_a_decision_beside_it_has_added() {
    let profiles = with(InjectedFault::LeaveOverlaps, quiet());
    notices(INVARIANT, profiles, |world| {
        let [primary, node, other] = world.warm_up()?;
        world.command(node, Del)?;
        for beside in [PushIfExists, Del] {
            for second in [primary, other] {
                world.command(node, Push)?;
                world.send_to_pool(0, &[(second, beside), (node, Del)]);
                world.pass(300)?;
                world.command(node, Length)?;
            }
        }
        Ok(())
    });
}

/// With this fault, some round of overlapping commands must fit no order. Each round has the `first`
/// command alone, and then `calls` on the primary (0) and the two other nodes. From round to round, the
/// last call comes later by `lag`.
fn notices_in_rounds(
    fault: InjectedFault,
    first: Command,
    calls: &[(usize, Command)],
    lag: Duration,
) {
    let profile = Profile {
        pool_clients: 1,
        ..quiet()
    };
    notices(INVARIANT, with(fault, profile), |world| {
        let nodes = world.warm_up()?;
        world.command(nodes[0], Del)?;
        let calls = Vec::from_iter(calls.iter().map(|(at, of)| (nodes[*at], *of)));
        let ((last, others), checked) = (calls.split_last().expect("some"), world.pool.checked);
        for round in 0..100 {
            world.command(nodes[0], first)?;
            world.send_to_pool(0, others);
            world.run_until(world.now + lag * round)?;
            world.send_to_pool(0, &[*last]);
            world.pass(110)?;
            world.command(nodes[0], Del)?;
        }
        // The network delays some messages for so long that their rounds are not checked.
        assert!(world.pool.checked - checked >= 70 * (2 + calls.len()));
        Ok(())
    });
}

#[test]
fn the_length_after_a_push_must_count_the_pending_decisions() {
    let lag = Duration::from_micros(20);
    for (node, decision) in [
        (0, PushIfExists),
        (1, PushIfExists),
        (0, PushInScript),
        (1, PushInScript),
    ] {
        notices_in_rounds(
            InjectedFault::CountListInCopy,
            Push,
            &[(2, decision), (node, Push)],
            lag,
        );
    }
}

#[test]
fn a_deletion_must_take_the_item_of_a_push_that_has_counted_the_list() {
    for node in [0, 1] {
        let calls = [(node, Push), (2, Del)];
        notices_in_rounds(
            InjectedFault::KeepCountedItems,
            Push,
            &calls,
            Duration::from_micros(5),
        );
    }
}

#[test]
fn a_push_must_not_count_an_item_that_has_lost_to_a_deletion() {
    let calls = [(0, Push), (1, Del), (2, Push)];
    notices_in_rounds(
        InjectedFault::CountLosers,
        Push,
        &calls,
        Duration::from_micros(5),
    );
}

#[test]
fn only_one_of_two_commands_may_give_a_key_its_type() {
    for calls in [
        [(0, Add), (1, SetField(1))],
        [(0, Incr), (1, Push)],
        [(1, Incr), (0, Add)],
    ] {
        notices_in_rounds(
            InjectedFault::MergeTypes,
            Del,
            &calls,
            Duration::from_micros(15),
        );
    }
}

#[test]
fn a_member_must_not_show_when_the_value_beside_it_has_expired() {
    const REPLACED: &str = "a_value_replaces_all_elements";
    notices(
        REPLACED,
        with(InjectedFault::HideElements, quiet()),
        |world| {
            let [primary, node, _] = world.warm_up()?;
            let key = Bytes::from("pool:covered");
            let change = Change::Set {
                value: "1".into(),
                ends: SetExpiry::At(world.now_at(node).wall_ms + 1_000),
                only_if: OnlyIf::Always,
                is_swap: false,
            };
            world.begin_on(primary, Add, &key);
            world.request(
                node,
                Request::Update {
                    key: key.clone(),
                    change,
                },
                Quorum,
            )?;
            world.pass(2_000)?;
            world.demand(
                REPLACED,
                world.read_on(node, IsMember, &key) == Some(Reply::Number(0)),
            )
        },
    );
}

/// A write at `write=one` asks for no review, like that of an isolated node.
#[test]
fn a_deletion_must_leave_a_write_that_has_not_passed_the_referee() {
    const MERGES: &str = "an_unordered_write_merges";
    notices(
        MERGES,
        with(InjectedFault::OrderUnreviewedWrites, quiet()),
        |world| {
            let [primary, node, _] = world.warm_up()?;
            let key = Bytes::from("pool:list");
            world.request(node, Push.request(key.clone()), Quorum)?;
            world.send_request(primary, Push.request(key.clone()), One);
            world.request(node, Del.request(key.clone()), Quorum)?;
            world.pass(500)?;
            world.demand(
                MERGES,
                world.read_on(node, Length, &key) == Some(Reply::Number(1)),
            )
        },
    );
}

/// The node of the `SREM` finds only one of the two members that the `SADD` writes.
#[test]
fn a_removal_must_take_the_named_members_that_were_just_added() {
    const ALL: &str = "a_removal_takes_all_its_members";
    notices(
        ALL,
        with(InjectedFault::SkipMissingKeys, quiet()),
        |world| {
            let [primary, node, _] = world.warm_up()?;
            let (key, members) = (Bytes::from("pool:set"), ["member", "new"].map(Bytes::from));
            let request = |alter| Request::Alter {
                key: key.clone(),
                kind: CollectionKind::Set,
                alter,
            };
            let (elements, only) = (
                members.clone().map(|of| (of, Bytes::new())).into(),
                PutMode::All,
            );
            world.request(node, Add.request(key.clone()), Quorum)?;
            world.send_request(
                primary,
                request(CollectionWrite::Put { elements, only }),
                Quorum,
            );
            let remove = CollectionWrite::Remove {
                elements: members.into(),
            };
            let (removed, _) = world.request(node, request(remove), Quorum)?;
            let is_empty = world.read_on(node, IsMember, &key) == Some(Reply::Number(0));
            world.demand(
                ALL,
                is_empty && matches!(removed, Reply::Altered(of) if of.count == 2),
            )
        },
    );
}

#[test]
fn only_the_referee_of_a_region_may_rewrite_a_value_with_concurrent_writes() {
    let profile = regions(VoterRegions::Home, 80);
    let profiles = with(InjectedFault::RewriteSiblingsAnywhere, profile.clone());
    notices(INVARIANT, profiles, |world| expire_beside(world, Set(9)));
    play("expiry-of-deleted", profile, |world| {
        expire_beside(world, Del)
    })
    .expect("it holds");
}

/// A write and the referee's `EXPIRE` overlap. The node of the write shows the old value until the referee
/// has removed it, and gets a second `EXPIRE` meanwhile.
fn expire_beside(world: &mut World, write: Command) -> Played {
    let (referee, near) = delay_pushes_to_far_referee(world)?;
    for value in 0..5 {
        world.command(referee, Set(value))?;
        world.command(near[0], Get)?;
        for call in [(near[0], write), (referee, Expire), (near[0], Expire)] {
            world.send_to_pool(0, &[call]);
            world.pass(2)?;
        }
        world.pass(500)?;
        world.command(near[1], Get)?;
    }
    Ok(())
}

/// The second `EXPIRE` has replaced the version of the first one, which loses to the `DEL`.
#[test]
fn two_expiries_in_one_frame_do_not_bring_a_deleted_value_back() {
    let played = play("expiries", regions(VoterRegions::Home, 80), |world| {
        let (referee, near) = delay_pushes_to_far_referee(world)?;
        for value in 0..10 {
            world.command(referee, Set(value))?;
            world.command(near[0], Get)?;
            world.send_to_pool(0, &[(near[0], Expire), (near[0], Expire), (referee, Del)]);
            world.pass(500)?;
            world.command(near[1], Get)?;
        }
        Ok(())
    });
    played.expect("it holds");
}

/// Begins a client in a region without voters. Returns the referee of its key, and the other nodes there.
fn delay_pushes_to_far_referee(world: &mut World) -> Result<(usize, Vec<usize>), crate::Failure> {
    world.add_pool_client(1, false, 0);
    world.pass(2_000)?;
    let mut near = world.plan.profile.nodes_in(1);
    let (data, key) = (world.data(near[0]), world.pool_key(0));
    let referee = data.view().referee(data.keyspace().partition_of(&key));
    let referee = world.index_of(referee.expect("an owner"));
    near.retain(|node| *node != referee);
    world.net.late_pushes_to = Some((referee, Duration::from_millis(8)));
    Ok((referee, near))
}

#[test]
fn the_referee_must_take_a_write_after_those_that_it_replaces() {
    let calls = [(0, Add), (1, Add), (1, Remove), (2, Remove)];
    notices_in_rounds(
        InjectedFault::RefereeByArrival,
        Remove,
        &calls,
        Duration::ZERO,
    );
}

#[test]
fn the_referee_must_take_a_write_after_those_that_its_writer_has_seen_above_a_gap() {
    let profiles = with(InjectedFault::StopAtGaps, quiet());
    notices(INVARIANT, profiles, |world| {
        let ([primary, deleter, adder], key) = (world.warm_up()?, &Bytes::from("jobs"));
        world.begin_on(deleter, Push, key);
        world.pass(50)?;
        world.net.leak = rows_are_lost(adder);
        world.begin_on(deleter, Push, key);
        world.pass(5)?;
        world.net.leak = None;
        world.net.late_pushes_to = Some((primary, Duration::from_millis(50)));
        world.begin_on(deleter, Del, key);
        world.pass(5)?;
        world.net.late_pushes_to = None;
        world.begin_on(adder, Add, key);
        let written = world.read_on(adder, IsMember, key);
        assert_eq!(written, Some(Reply::Number(1)));
        world.pass(2_000)?;
        world.demand(INVARIANT, world.read_on(adder, IsMember, key) == written)
    });
}

#[test]
fn a_write_must_wait_for_the_running_script_that_names_its_key() {
    let (calls, lag) = ([(0, PushInScript), (1, Push)], Duration::from_micros(15));
    notices_in_rounds(InjectedFault::JudgeBesideDecision, Push, &calls, lag);
}

#[test]
fn a_member_whose_removal_is_being_settled_must_count_as_gone() {
    let calls = [(0, Add), (1, Remove), (2, Remove)];
    notices_in_rounds(InjectedFault::CountLosers, Add, &calls, Duration::ZERO);
}

#[test]
fn two_pushes_must_not_answer_with_the_same_length() {
    let profiles = with(InjectedFault::LeaveOverlaps, quiet());
    notices(INVARIANT, profiles, |world| {
        let [primary, node, other] = world.warm_up()?;
        world.command(node, Del)?;
        for second in [primary, other].repeat(3) {
            world.send_to_pool(0, &[(second, Push), (node, Push)]);
            world.pass(300)?;
            world.command(node, Length)?;
        }
        Ok(())
    });
}

/// The pushes wait in vain for the missed write, and the last two of them reach the referee out of order.
#[test]
fn a_referee_that_has_missed_a_write_of_another_key_must_count_a_list() {
    let profiles = with(InjectedFault::CountOnlyIfComplete, quiet());
    notices(INVARIANT, profiles, |world| {
        let [primary, first, second] = world.warm_up()?;
        let (list, other_key) = (world.pool_key(0), world.neighbour_key());
        world.command(first, Del)?;
        world.net.leak = Some(Leak(Some(primary), |message| match message {
            PeerMessage::Push { push, .. } => !CollectionKind::List.is_of(&push.key),
            message => message.is_kept(),
        }));
        world.request(first, Set(1).request(other_key), Quorum)?;
        let ids = [(first, 0), (second, 20), (second, 10)].map(|(node, lag_ms)| {
            world.net.late_pushes_to = Some((primary, Duration::from_millis(lag_ms)));
            world.send_request(node, Push.request(list.clone()), Quorum)
        });
        let mut lengths = Vec::new();
        for id in ids {
            if let Reply::Ordered(result) = world.await_reply(id)? {
                lengths.push(result.length);
            }
        }
        world.net.leak = None;
        world.demand(INVARIANT, lengths == [1, 2, 3])
    });
}

#[test]
fn the_value_of_a_new_field_must_not_be_that_of_the_writer_who_counted_it() {
    let profiles = with(InjectedFault::LeaveOverlaps, quiet());
    notices(INVARIANT, profiles, |world| {
        let [primary, node, other] = world.warm_up()?;
        for (first, second) in [(primary, node), (primary, other), (node, other)].repeat(5) {
            world.command(node, Del)?;
            world.send_to_pool(0, &[(second, SetField(1)), (first, SetField(2))]);
            world.pass(300)?;
            world.command(node, GetField)?;
        }
        Ok(())
    });
}

/// The value of a `SET` once came back when a deletion had taken the sum that an `INCR` had added to it.
#[test]
fn a_write_after_a_decision_must_replace_the_value_that_the_decision_saw() {
    const REPLACED: &str = "a_later_write_replaces_an_earlier_one";
    let profiles = with(InjectedFault::LeaveOverlaps, quiet());
    notices(REPLACED, profiles, |world| {
        let [primary, node, _] = world.warm_up()?;
        let key = Bytes::from("number");
        let submit = |world: &mut World, node, command| world.begin_on(node, command, &key);
        for (late, right) in [(Set(7), Some("7".into())), (Del, None)] {
            submit(world, node, Set(1));
            world.pass(300)?;
            world.net.late_pushes_to = Some((primary, PUSH_DELAY));
            submit(world, node, late);
            world.pass(2)?;
            submit(world, primary, Set(3));
            submit(world, primary, Incr);
            world.pass(1_000)?;
            let value = world.read_on(primary, Get, &key);
            world.demand(REPLACED, value == Some(Reply::Value(right)))?;
        }
        Ok(())
    });
}

/// The late value loses to one that expires earlier. In some round it arrives while the decision that has
/// replaced that value is pending.
#[test]
fn three_writes_at_once_must_leave_a_value() {
    const STAYS: &str = "a_written_key_has_a_value";
    let played = play("three-writes", quiet(), |world| {
        let [primary, node, _] = world.warm_up()?;
        world.net.late_pushes_to = Some((primary, PUSH_DELAY));
        for round in 0..30 {
            let key = Bytes::from(format!("pool:three{round}"));
            world.begin_on(node, Set(1), &key);
            let lag = PUSH_DELAY - Duration::from_millis(2) + Duration::from_micros(200) * round;
            world.run_until(world.now + lag)?;
            let change = Change::Set {
                value: "2".into(),
                ends: SetExpiry::At(4_000_000_000_000),
                only_if: OnlyIf::Always,
                is_swap: false,
            };
            let expiring = Request::Update {
                key: key.clone(),
                change,
            };
            world.send_request(primary, expiring, Quorum);
            world.begin_on(primary, GetSet(3), &key);
            world.pass(300)?;
            world.demand(
                STAYS,
                world.read_on(primary, Get, &key) != Some(Reply::Value(None)),
            )?;
        }
        Ok(())
    });
    played.expect("it holds");
}

/// The primary creates one key and then changes the other. A `DEL` that takes the change is later than
/// the creation too.
#[test]
fn a_deletion_of_several_keys_must_take_one_that_a_decision_has_just_created() {
    const ALL: &str = "a_deletion_takes_all_its_keys";
    for (creation, read) in [(Incr, Get), (PushInScript, Length)] {
        let profiles = with(InjectedFault::SkipMissingKeys, quiet());
        notices(ALL, profiles, |world| {
            let [primary, node, _] = world.warm_up()?;
            let [old, new] = ["old", "pool:new"].map(Bytes::from);
            let state = |world: &World| {
                [(Get, &old), (read, &new)].map(|(read, key)| world.read_on(primary, read, key))
            };
            let nothing = state(world);
            world.begin_on(node, Set(1), &old);
            world.pass(300)?;
            world.net.late_pushes_to = Some((primary, PUSH_DELAY));
            world.delete_together(node, [&old, &new]);
            world.begin_on(primary, creation, &new);
            world.pass(50)?;
            world.begin_on(primary, Incr, &old);
            world.pass(1_000)?;
            let [of_old, of_new] = state(world);
            world.demand(ALL, of_old != nothing[0] || of_new == nothing[1])
        });
    }
}

/// The decision has found no expiry, so it is the earlier write. With a late push it is applied when the
/// push arrives, and otherwise it is still pending.
#[test]
fn the_expiry_of_a_collection_must_follow_the_decision_beside_it() {
    const LAST: &str = "an_expiry_is_ordered_after_a_decision";
    const PLAIN_MS: u64 = 4_000_000_000_000;
    for (decided_ms, left_ms) in [(0, None), (2 * PLAIN_MS, Some(PLAIN_MS))] {
        for delay in [None, Some(PUSH_DELAY)] {
            let profiles = with(InjectedFault::MergeExpiries, quiet());
            notices(LAST, profiles, |world| {
                let [primary, node, _] = world.warm_up()?;
                let key = || Bytes::from("pool:set");
                let expire = |at_ms, only_if| Request::Update {
                    key: key(),
                    change: Change::End { at_ms, only_if },
                };
                world.request(node, Add.request(key()), Quorum)?;
                world.net.late_pushes_to = delay.map(|delay| (primary, delay));
                let decided = expire(decided_ms, ExpiryCondition::Endless);
                let decided = world.send_request(primary, decided, Quorum);
                let (plain, _) =
                    world.request(node, expire(PLAIN_MS, ExpiryCondition::Any), Quorum)?;
                let is_done = |reply| matches!(reply, Reply::Changed(changed) if changed.done);
                let was_first = is_done(world.await_reply(decided)?);
                let ends_at_ms = match world
                    .request(node, Request::Describe { key: key() }, Quorum)?
                    .0
                {
                    Reply::Held(summary) => summary.and_then(|of| of.ends_at_ms),
                    other => panic!("{other:?}"),
                };
                let is_last = is_done(plain) == left_ms.is_some() && ends_at_ms == left_ms;
                world.demand(LAST, !was_first || is_last)
            });
        }
    }
}

#[test]
fn only_one_of_two_clients_removes_the_expiry_of_a_collection() {
    let played = play("persist", quiet(), |world| {
        let [_, one, other] = world.warm_up()?;
        let key = || Bytes::from("pool:set");
        for command in [Add, Expire] {
            world.request(one, command.request(key()), Quorum)?;
        }
        let ids = [one, other].map(|node| {
            let change = Change::Persist;
            world.send_request(node, Request::Update { key: key(), change }, Quorum)
        });
        let mut removals = 0;
        for id in ids {
            removals += u8::from(matches!(world.await_reply(id)?, Reply::Changed(of) if of.done));
        }
        world.demand("an_expiry_is_removed_once", removals == 1)
    });
    assert!(played.is_ok(), "{played:?}");
}

#[test]
fn the_elements_of_one_command_must_reach_each_copy_together() {
    const WHOLE: &str = "no_copy_shows_a_part_of_a_command";
    let profiles = with(InjectedFault::SplitBundles, quiet());
    notices(WHOLE, profiles, |world| {
        let (nodes, key, kind) = (world.warm_up()?, Bytes::from("set"), CollectionKind::Set);
        let elements = Vec::from_iter((0..100).map(|at| (at.to_string().into(), Bytes::new())));
        let alter = CollectionWrite::Put {
            elements,
            only: PutMode::All,
        };
        let add = Request::Alter {
            key: key.clone(),
            kind,
            alter,
        };
        // A bundle is lost as a whole, and a delta then brings all its writes.
        world.net.leak = Some(Leak(
            Some(nodes[2]),
            |message| matches!(message, PeerMessage::Push { push, .. } if push.dot.n % 2 == 0),
        ));
        for request in [add, Del.request(key.clone())] {
            world.with_data(nodes[1], |data, now, effects| {
                data.submit(now, request, Consistency::default(), || IGNORED, effects);
            });
            for _ in 0..1_000 {
                world.run_until(world.now + Duration::from_micros(100))?;
                let is_whole = |node: &usize| {
                    let (data, now) = (world.data(*node), world.now_at(*node));
                    let (me, count) = (data.view().me, IsMember.request(key.clone()));
                    let count =
                        (data.coordinator()).ask_owner(now, me, count, || IGNORED, &mut Vec::new());
                    matches!(count, Some(Reply::Number(0 | 100)))
                };
                world.demand(WHOLE, nodes.iter().all(is_whole))?;
            }
        }
        Ok(())
    });
}

#[test]
fn a_script_runs_once_beside_a_write_of_a_key_that_it_names() {
    let played = play("script-once", quiet(), |world| {
        let [primary, node, _] = world.warm_up()?;
        world.ledger.script_delay = Duration::from_millis(500);
        world.command(node, Del)?;
        world.command(node, Push)?;
        world.send_to_pool(0, &[(primary, PushInScript)]);
        world.pass(10)?;
        world.send_to_pool(0, &[(node, Del)]);
        world.pass(700)?;
        assert!(!world.is_pool_client_waiting(0));
        world.command(node, Length).map(drop)
    });
    played.expect("it holds");
}

/// Plain pushes keep coming while the script runs.
#[test]
fn a_script_that_pushes_to_a_list_without_naming_it_is_counted() {
    let played = play("unnamed-list", quiet(), |world| {
        let [primary, node, _] = world.warm_up()?;
        world.ledger.script_delay = Duration::from_millis(100);
        let (keys, program) = (Vec::new(), Bytes::from("pool:unnamed"));
        let push = Push.request(program.clone());
        let mut ids = vec![world.send_request(primary, Request::Run { keys, program }, Quorum)];
        for _ in 0..50 {
            world.pass(30)?;
            ids.push(world.send_request(node, push.clone(), Quorum));
        }
        let mut lengths = BTreeSet::new();
        for id in ids {
            lengths.extend(Push.read(&world.await_reply(id)?).flatten());
        }
        assert_eq!(lengths, (1..=51).collect());
        Ok(())
    });
    played.expect("it holds");
}

#[test]
fn a_conflict_must_wait_for_a_long_script() {
    let profiles = with(InjectedFault::SettleInSilence, quiet());
    notices(INVARIANT, profiles, |world| {
        let [primary, node, _] = world.warm_up()?;
        world.ledger.script_delay = Duration::from_millis(1_500);
        world.command(node, Set(5))?;
        let checked = world.pool.checked;
        world.net.late_pushes_to = Some((primary, PUSH_DELAY));
        world.send_to_pool(0, &[(primary, Incr), (node, Del)]);
        world.pass(20)?;
        world.net.late_pushes_to = None;
        world.use_ledger(primary, LedgerUse::Transfer);
        while world.is_pool_client_waiting(0) {
            world.pass(1)?;
        }
        world.command(node, Get)?;
        assert_eq!(world.pool.checked, checked + 3, "a command was excused");
        world.pass(2_000)
    });
}

/// One owner confirms pushes, but gets no entry of the log.
#[test]
fn a_writer_must_get_its_count_although_an_owner_lacks_the_settling() {
    let profile = with_strikes();
    let profiles = with(InjectedFault::SettleAfterWriter, profile);
    notices(INVARIANT, profiles, |world| {
        let [primary, node, other] = world.warm_up()?;
        world.command(node, Del)?;
        world.net.leak = Some(Leak(Some(other), |message| {
            matches!(message, PeerMessage::Group(_))
        }));
        world.send_to_pool(0, &[(primary, Command::SetFieldNx(1))]);
        world.run_until(world.now + Duration::from_micros(100))?;
        world.send_to_pool(0, &[(primary, Command::SetField(2))]);
        world.pass(900)?;
        assert!(!world.is_pool_client_waiting(0));
        Ok(())
    });
}

/// One owner gets the pushes of a conflict, but not the entry that removes the loser.
#[test]
fn a_deletion_waits_until_no_owner_shows_the_value_that_lost_to_it() {
    let played = play("settling", with_strikes(), |world| {
        let [primary, node, other] = world.warm_up()?;
        world.command(node, Del)?;
        world.command(node, SetField(1))?;
        world.net.leak = Some(Leak(Some(other), |message| {
            matches!(message, PeerMessage::Group(_))
        }));
        world.send_to_pool(0, &[(primary, SetField(2)), (node, Del)]);
        while world.is_pool_client_waiting(0) {
            world.pass(1)?;
        }
        world.command(other, GetField).map(drop)
    });
    played.expect("it holds");
}

/// The referee fetches the writes of a node while their pushes are on their way.
fn fetch_beside_pushes(world: &mut World) -> Played {
    let [referee, one, other] = world.warm_up()?;
    world.command(one, Del)?;
    world.net.late_pushes_to = Some((referee, Duration::from_millis(20)));
    for _ in 0..40 {
        world.send_to_pool(0, &[(one, Push), (one, Push), (one, Push), (other, Push)]);
        world.pass(5)?;
        world.fetch(referee, one);
        world.pass(125)?;
        world.command(one, Length)?;
    }
    Ok(())
}

#[test]
fn a_delta_must_wait_for_the_pushes_of_its_writes() {
    notices(
        INVARIANT,
        with(InjectedFault::OvertakePushes, quiet()),
        fetch_beside_pushes,
    );
}

#[test]
fn a_full_sync_must_wait_for_the_pushes_of_its_writes() {
    let mut profile = quiet();
    profile.options.log_rows_max = 2;
    notices(
        INVARIANT,
        with(InjectedFault::OvertakePushes, profile),
        |world| {
            fetch_beside_pushes(world)?;
            assert!(world.met.contains("full sync"));
            Ok(())
        },
    );
}

#[test]
fn the_referee_must_compare_a_write_that_a_delta_has_brought_first() {
    let profiles = with(InjectedFault::SkipFetchedWrites, quiet());
    notices(INVARIANT, profiles, |world| {
        let [referee, one, other] = world.warm_up()?;
        for value in 0..40 {
            world.command(one, Set(value))?;
            world.net.late_pushes_to = Some((referee, PUSH_DELAY));
            world.send_to_pool(0, &[(one, Del), (other, Del)]);
            world.pass(5)?;
            world.fetch(referee, one);
            world.pass(125)?;
            world.net.late_pushes_to = None;
            while world.is_pool_client_waiting(0) {
                world.pass(1)?;
            }
        }
        Ok(())
    });
}

#[test]
fn a_deletion_that_finds_nothing_must_wait_for_the_one_before_it() {
    // The set is the last collection of its partition.
    for (write, read) in [(Set(2), Get), (Add, IsMember)] {
        let profiles = with(InjectedFault::AnswerNeedlessDeletion, quiet());
        notices(INVARIANT, profiles, |world| {
            let [first, second, reader] = world.warm_up()?;
            world.command(first, Del)?;
            world.command(first, write)?;
            world.net.leak = rows_are_lost(reader);
            world.delete_beside(0, first);
            world.pass(5)?;
            world.command(second, Del)?;
            world.command(reader, read).map(drop)
        });
    }
}

#[test]
fn a_writer_must_ignore_the_count_of_a_replaced_primary() {
    let profiles = with(InjectedFault::TrustAnyReferee, quiet());
    notices(INVARIANT, profiles, |world| {
        let [primary, node, other] = world.warm_up()?;
        world.command(node, Del)?;
        world.command(node, Push)?;
        world.nodes[primary].paused_until = world.now + Duration::from_millis(FAILOVER_MS);
        world.net.leak = Some(Leak(Some(primary), |message| {
            matches!(message, PeerMessage::Group(_) | PeerMessage::Delta(_))
        }));
        world.command(node, PushIfExists)?;
        while !world
            .data(node)
            .view()
            .reachable
            .contains(&world.nodes[primary].id)
        {
            world.pass(1)?;
        }
        world.net.late_pushes_to = Some((other, PUSH_DELAY));
        world.command(node, Push).map(drop)
    });
}

/// Four full copies become three of each key while the primary runs a script, and holds a push back. The
/// writer once answered without the verdict, because the primary was no owner of the key any more.
#[test]
fn a_writer_waits_for_a_referee_that_has_lost_its_copy() {
    let profile = Profile {
        replicas: 4,
        ..sharded()
    };
    let story = |world: &mut World| {
        world.pass(3_000)?;
        let status = world.data(0).decisions().group_status();
        let primary = status.and_then(|of| of.primary).expect("a primary");
        let (view, keyspace) = (world.data(0).view(), world.plan.profile.keyspace());
        let mut keys = (0..1_000).map(|n| Bytes::from(format!("pool:list{n}")));
        let key = keys.find(|key| view.placement.current(keyspace.partition_of(key))[3] == primary);
        let (key, primary) = (key.expect("few partitions"), world.index_of(primary));
        let node = (primary + 1) % 4;
        world.request(node, Push.request(key.clone()), Quorum)?;
        world.ledger.script_delay = Duration::from_millis(100);
        world.begin_on(primary, PushInScript, &key);
        world.pass(10)?;
        let id = world.send_request(node, Push.request(key), Quorum);
        world.pass(10)?;
        world.step(Fault::Replicas { node, count: 3 });
        assert_eq!(Push.read(&world.await_reply(id)?), Some(Some(3)));
        Ok(())
    };
    play("former-owner", profile, story).expect("it holds");
}

/// A primary that has just been excused needs no lease to end, and the writer once answered in the moment
/// in which it had no stream.
#[test]
fn a_writer_waits_for_its_count_while_a_stream_is_replaced() {
    let story = |world: &mut World| {
        let [primary, node, _] = world.warm_up()?;
        world.net.leak = Some(Leak(Some(primary), |message| {
            matches!(message, PeerMessage::Pushed(..))
        }));
        world.command(node, Set(2))?;
        world.plan.profile.has_strikes = true;
        world.net.late_pushes_to = Some((node, Duration::from_millis(30)));
        world.send_to_pool(0, &[(primary, Del)]);
        world.pass(10)?;
        world.send_to_pool(0, &[(node, Del)]);
        world.pass(50)?;
        world.net.leak = None;
        world.strike(node, Strike::Reset, Duration::ZERO);
        world.pass(900)?;
        assert!(!world.is_pool_client_waiting(0));
        Ok(())
    };
    play("replaced-stream", quiet(), story).expect("it holds");
}

/// The referee's confirmations are lost with a stream, so the writer sends its push again.
#[test]
fn a_push_that_is_sent_again_must_get_its_first_count() {
    let profile = with_strikes();
    for (first, command) in [(Set(2), Del), (Del, Add), (Del, Push)] {
        notices(
            INVARIANT,
            with(InjectedFault::ForgetCounts, profile.clone()),
            |world| {
                let [primary, node, _] = world.warm_up()?;
                world.command(node, first)?;
                world.net.late_pushes_to = Some((node, Duration::from_millis(5)));
                world.net.leak = Some(Leak(Some(node), |message| {
                    matches!(message, PeerMessage::Pushed(..))
                }));
                world.send_to_pool(0, &[(primary, command)]);
                world.send_to_pool(0, &[(node, command)]);
                world.pass(50)?;
                world.net.leak = None;
                world.strike(node, Strike::Reset, Duration::ZERO);
                world.pass(1_000)
            },
        );
    }
}

/// Two pushes and their repetitions reach the referee in one batch.
#[test]
fn a_push_that_comes_twice_in_one_batch_is_counted_once() {
    let profile = Profile {
        duplication: 1.0,
        ..quiet()
    };
    let played = play("twice-in-a-batch", profile, |world| {
        let [primary, node, _] = world.warm_up()?;
        world.nodes[primary].paused_until = world.now + Duration::from_millis(50);
        let push = || Push.request(Bytes::from("pool:list"));
        let requests = [push(), push()].map(|push| world.send_request(node, push, Quorum));
        for (length, request) in (1..).zip(requests) {
            let reply = world.await_reply(request)?;
            assert_matches!(&reply, Reply::Ordered(of) if of.length == length);
        }
        Ok(())
    });
    played.expect("it holds");
}

/// The first pushes of the deletion are lost with their stream.
#[test]
fn a_deletion_that_is_sent_again_takes_the_item_of_a_push_that_has_counted_the_list() {
    let played = play("deletion-again", with_strikes(), |world| {
        let [primary, node, _] = world.warm_up()?;
        world.command(node, Del)?;
        world.command(node, Push)?;
        world.net.leak = rows_are_lost(node);
        world.send_to_pool(0, &[(node, Del), (primary, Push)]);
        world.pass(20)?;
        world.net.leak = None;
        world.strike(node, Strike::Reset, Duration::ZERO);
        world.pass(1_000)?;
        world.command(primary, Length).map(drop)
    });
    played.expect("it holds");
}

/// The deleting node has got an item ahead of an earlier write of the item's writer.
#[test]
fn the_referee_holds_the_pushes_of_a_deletion_together() {
    hold("strikes", &Profile::strikes(), [12_656]);
}

/// A client pipelines a `SET` and a decision, and the push of the `SET` reaches the primary late.
#[test]
fn a_decision_must_not_overtake_the_write_before_it() {
    const IN_ORDER: &str = "a_pipeline_runs_in_its_order";
    notices(
        IN_ORDER,
        with(InjectedFault::DecideWithoutOwnWrites, quiet()),
        |world| {
            let [primary, node, _] = world.warm_up()?;
            world.net.late_pushes_to = Some((primary, PUSH_DELAY));
            for key in ["one", "two", "one"].map(Bytes::from) {
                world.request(node, Del.request(key.clone()), Quorum)?;
                world.send_request(node, Set(5).request(key.clone()), Quorum);
                let (reply, _) = world.request(node, Expire.request(key), Quorum)?;
                world.demand(IN_ORDER, matches!(reply, Reply::Changed(of) if of.done))?;
            }
            Ok(())
        },
    );
}

/// A node dies when its write has reached only the node that pushes next. The referee once gave no count then.
#[test]
fn the_referee_counts_a_push_although_it_lacks_an_unacknowledged_write() {
    let story = |world: &mut World| {
        let [primary, node, dying] = world.warm_up()?;
        world.command(node, Del)?;
        world.net.leak = rows_are_lost(primary);
        world.send_request(dying, Set(1).request(world.neighbour_key()), Quorum);
        world.pass(5)?;
        world.strike(dying, Strike::Kill, Duration::from_secs(2));
        (world.net.leak, world.net.late_pushes_to) = (None, Some((node, PUSH_DELAY)));
        let checked = world.pool.checked;
        world.send_to_pool(0, &[(primary, Push), (node, Push)]);
        world.pass(3_000)?;
        world.demand(INVARIANT, world.pool.checked == checked + 2)
    };
    play("lacking-referee", with_strikes(), story).expect("it holds");
}

#[test]
fn a_deletion_that_finds_nothing_waits_for_no_write_of_another_key() {
    let story = |world: &mut World| {
        let [node, ..] = world.warm_up()?;
        world.command(node, Del)?;
        world.net.leak = rows_are_lost(node);
        world.send_request(node, Add.request(world.neighbour_key()), Quorum);
        world.command(node, Remove)?;
        world.net.leak = None;
        Ok(())
    };
    play("needless-deletion", quiet(), story).expect("it holds");
}
