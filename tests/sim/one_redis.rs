//! Through any node the cluster is one Redis: seeds with pools of connections, and a story for each
//! rule of the leases. Each story is played with its rule kept and broken, as in `canaries`.

use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Object};
use netdb_core::placement::Phase;
use netdb_node::replication::{
    Call, CollectionRead, CollectionWrite, Consistency, PeerMessage, PutMode, Reply, Request,
    WithinGroup,
};
use netdb_store::InjectedFault;

use crate::canaries::{FAILOVER_MS, Played, notices, play, quiet, sharded, with};
use crate::clients::ledger::LedgerUse;
use crate::clients::pool::Command::{
    self, Add, Del, Get, GetField, Incr, Length, Push, PushIfExists, Remove, Set, SetField,
};
use crate::clients::pool::IGNORED;
use crate::plan::{Disk, Fault, Profile};
use crate::search::is_seen;
use crate::world::World;
use crate::world::group::within_group;
use crate::world::net::{LINK_RETRY, Leak};
use crate::{hold, hold_and_meet, seeds};

const POOL_SEEDS: u64 = 12;
const REGION_SEEDS: u64 = 4;

const INVARIANT: &str = "replies_are_those_of_one_redis";

const PROMPT: &str = "commands_are_answered_in_time";

/// Longer than any command takes while a majority works.
const COMMAND_MAX: Duration = Duration::from_secs(5);

/// Long enough for a delta to overtake a push, and too short for anybody to be suspected.
const PUSH_DELAY: Duration = Duration::from_millis(120);

/// Makes the first node fail, as the second one sees it.
type Failing = fn(&mut World, usize, usize);

const FAULTS: [Failing; 4] = [
    |world, node, _| world.crash(node, Disk::Kept),
    |world, node, _| world.nodes[node].paused_until = world.now + Duration::from_secs(4),
    |world, node, _| world.cut_off(node),
    |world, node, writer| world.step(Fault::Cut(Some((node, writer)))),
];

#[test]
fn pools_then_calm() {
    let sometimes = [
        "node that was isolated",
        "request that waited for a lease",
        "commands that overlapped",
    ];
    hold_and_meet("pools", &Profile::pools(), POOL_SEEDS, &sometimes);
}

/// It takes a split in the moment after a newcomer has got its data.
#[test]
fn new_owners_must_wait_for_the_earlier_ones() {
    let [_, broken] = with(InjectedFault::ForgetFormerOwners, Profile::pools());
    assert!(is_seen(&broken, 106, INVARIANT));
}

/// Four full copies become three of each key. A decision of the group that had yet to divide was once
/// acknowledged before an owner with a lease had applied it.
#[test]
fn a_decision_is_visible_while_the_cluster_becomes_sharded() {
    hold("pools", &Profile::pools(), [131]);
}

#[test]
fn pools_in_regions_then_calm() {
    let profile = Profile {
        has_shapes: false,
        ..Profile::pools().in_regions()
    };
    hold("pools in regions", &profile, seeds(REGION_SEEDS));
}

/// Only leases bring a node the news of a write, and not the write.
fn rows_are_lost(node: usize) -> Option<Leak> {
    Some(Leak(Some(node), |message| message.is_kept()))
}

impl World {
    /// The first client of the pool sends a command, and waits for its reply. Returns how long that took.
    fn command(&mut self, node: usize, command: Command) -> Result<Duration, crate::Failure> {
        let began = self.now;
        self.send_to_pool(0, &[(node, command)]);
        while self.is_pool_client_waiting(0) {
            if self.now - began >= COMMAND_MAX {
                self.fail(PROMPT, format!("no reply to {command:?}"));
            }
            self.run_until(self.now + Duration::from_micros(200))?;
        }
        Ok(self.now - began)
    }

    /// A client writes its key, and all three nodes have leases. Returns them, the primary first.
    fn warm_up(&mut self) -> Result<[usize; 3], crate::Failure> {
        self.add_pool_client(0, false, 0);
        self.pass(1_000)?;
        self.command(0, Set(1))?;
        (0..3).try_for_each(|node| self.command(node, Get).map(drop))?;
        self.pass(2_000)?;
        Ok(self.cast())
    }

    /// Gives four nodes leases. Returns the owners of the client's key, and last the outsider.
    fn warm_up_sharded(&mut self) -> Result<[usize; 4], crate::Failure> {
        self.add_pool_client(0, false, 0);
        self.pass(2_000)?;
        let nodes: [usize; 4] = self.pool_owners(0).try_into().expect("four nodes");
        self.command(nodes[3], Set(1))?;
        (0..4).try_for_each(|node| self.command(node, Get).map(drop))?;
        self.pass(1_000)?;
        Ok(nodes)
    }

    /// One node acknowledges a write, and another is asked at once.
    fn write_then_read(&mut self, writer: usize, reader: usize) -> Played {
        let checked = self.pool.checked;
        self.command(writer, Set(2))?;
        self.command(reader, Get)?;
        assert_eq!(self.pool.checked, checked + 2, "a command was excused");
        Ok(())
    }

    /// This node must still be the primary, and decide.
    fn expect_primary(&mut self, node: usize) -> Played {
        let status = self.data(node).decisions().group_status();
        if status.and_then(|of| of.primary) != Some(self.nodes[node].id) {
            self.fail(PROMPT, "a healthy primary has handed over".to_owned());
        }
        self.command(node, Incr).map(drop)
    }

    /// A node asks another for the writes that it lacks, as after a comparison of their copies.
    fn fetch(&mut self, node: usize, from: usize) {
        let (peer, mut clocks) = (self.nodes[from].id, Vec::new());
        (self.data(from)).inspect(|copy| clocks.push((copy.id(), copy.clock().clone())));
        self.with_data(node, |data, now, effects| {
            for (id, clock) in &clocks {
                (data.anti_entropy()).fetch_if_behind(now, peer, *id, clock, effects);
            }
        });
    }

    /// Cuts one link, and waits until the first of its nodes has noticed that.
    fn lose_link(&mut self, one: usize, other: usize) -> Played {
        self.step(Fault::Cut(Some((one, other))));
        while self
            .data(one)
            .view()
            .reachable
            .contains(&self.nodes[other].id)
        {
            self.command(other, Get)?;
            self.pass(100)?;
        }
        Ok(())
    }
}

#[test]
fn a_promise_after_an_excuse_must_bring_the_clocks() {
    let profiles = with(InjectedFault::PromiseWithoutClocks, quiet());
    notices(INVARIANT, profiles, |world| {
        let [writer, _, node] = world.warm_up()?;
        world.net.leak = Some(Leak(Some(node), |_| true));
        world.command(writer, Set(2))?;
        // The suspicion ends when the node answers in time again.
        world.net.leak = Some(Leak(Some(node), |message| {
            use netdb_node::replication::LeaseMessage::Request;
            let asks = |of: &_| matches!(of, Request(request) if request.suspects.is_empty());
            message.is_kept() || matches!(message, PeerMessage::Lease(of) if !asks(of))
        }));
        let length = Duration::from_secs(1);
        world.step(Fault::Pause { node, length });
        world.nodes[writer].paused_until = world.now + length;
        world.pass(1_000)?;
        world.net.leak = rows_are_lost(node);
        world.command(node, Get).map(drop)
    });
}

#[test]
fn a_lease_must_count_from_its_request() {
    let profiles = with(InjectedFault::CountFromReceipt, quiet());
    notices(INVARIANT, profiles, |world| {
        let [writer, _, node] = world.warm_up()?;
        // It stands still with an answer on its way.
        while !world.is_lease_answer_on_its_way(node) {
            world.run_until(world.now + Duration::from_micros(50))?;
        }
        let length = Duration::from_secs(3);
        world.step(Fault::Pause { node, length });
        world.net.leak = rows_are_lost(node);
        world.command(writer, Set(2))?;
        world.command(node, Get).map(drop)
    });
}

#[test]
fn one_owner_must_not_excuse_alone() {
    let profiles = with(InjectedFault::ExcuseAlone, quiet());
    notices(INVARIANT, profiles, |world| {
        let [_, writer, reader] = world.warm_up()?;
        world.step(Fault::Cut(Some((writer, reader))));
        world.net.leak = rows_are_lost(reader);
        world.write_then_read(writer, reader)
    });
}

#[test]
fn a_closed_link_must_not_count_as_an_excuse() {
    let profiles = with(InjectedFault::ExcuseUnreachable, quiet());
    notices(INVARIANT, profiles, |world| {
        let [_, writer, reader] = world.warm_up()?;
        world.lose_link(writer, reader)?;
        world.write_then_read(writer, reader)
    });
}

#[test]
fn a_node_must_keep_the_promises_of_its_last_process() {
    let profiles = with(InjectedFault::ExcuseAfterStart, quiet());
    notices(INVARIANT, profiles, |world| {
        let [writer, node, reader] = world.warm_up()?;
        world.lose_link(writer, reader)?;
        world.pass(500)?;
        world.net.leak = rows_are_lost(reader);
        let disk = Disk::Kept;
        world.step(Fault::Crash { node, disk });
        world.step(Fault::Start { node });
        world.pass(20)?;
        let peer = world.nodes[writer].id;
        world.act(node, |process, now| process.link(now, peer, true));
        world.write_then_read(writer, reader)
    });
}

#[test]
fn a_node_that_may_have_lost_writes_must_not_count_itself() {
    let profiles = with(InjectedFault::TrustCopiesAtStart, quiet());
    notices(INVARIANT, profiles, |world| {
        let [writer, node, reader] = world.warm_up()?;
        world.sync(node);
        world.lose_link(writer, reader)?;
        world.net.leak = rows_are_lost(reader);
        world.nodes[reader].paused_until = world.now + Duration::from_secs(1);
        world.command(writer, Set(2))?;
        world.crash(node, Disk::LostTail);
        world.run_until(world.nodes[reader].paused_until)?;
        // The only owner that has the write answers last.
        world.nodes[writer].paused_until = world.now + Duration::from_millis(1_200);
        world.net.leak = None;
        world.step(Fault::Start { node });
        world.command(node, Get).map(drop)
    });
}

/// An owner that was still fetching its copy once confirmed a write and left it out of its promises.
#[test]
fn a_promise_must_bring_the_clocks_of_incomplete_copies() {
    let profiles = with(InjectedFault::HideIncompleteCopies, quiet());
    notices(INVARIANT, profiles, |world| {
        let [writer, node, reader] = world.warm_up()?;
        world.lose_link(writer, reader)?;
        world.net.leak = Some(Leak(Some(node), |message| {
            matches!(
                message,
                PeerMessage::Root(_) | PeerMessage::Digest { .. } | PeerMessage::FullRequest(_)
            )
        }));
        world.data(node).presume_rebuilding();
        world.command(writer, Set(2))?;
        world.send_to_pool(0, &[(reader, Get)]);
        world.pass(300)?;
        world.net.leak = None;
        world.pass(5_000)
    });
}

#[test]
fn a_decision_must_be_visible_before_its_reply() {
    let profiles = with(InjectedFault::AnswerBeforeVisible, quiet());
    notices(INVARIANT, profiles, |world| {
        let [primary, _, reader] = world.warm_up()?;
        world.net.leak = Some(Leak(Some(reader), |message| {
            matches!(within_group(message), Some(WithinGroup::Raft { .. }))
        }));
        world.command(primary, Incr)?;
        world.command(reader, Get).map(drop)
    });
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
fn the_referee_must_know_a_decision_that_was_applied_after_the_write_came() {
    let (calls, lag) = ([(0, Incr), (1, Del)], Duration::from_micros(15));
    notices_in_rounds(InjectedFault::ForgetAppliedDecisions, Set(5), &calls, lag);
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
        let submit = |world: &mut World, node, command: Command| {
            world.with_data(node, |data, now, effects| {
                let (request, level) = (command.request(key.clone()), Consistency::default());
                (data.batch()).submit(now, request, command == Incr, level, || IGNORED, effects);
            })
        };
        for (late, right) in [(Set(7), Some("7".into())), (Del, None)] {
            submit(world, node, Set(1));
            world.pass(300)?;
            world.net.late_pushes_to = Some((primary, PUSH_DELAY));
            submit(world, node, late);
            world.pass(2)?;
            submit(world, primary, Set(3));
            submit(world, primary, Incr);
            world.pass(1_000)?;
            let (data, get) = (world.data(primary), Get.request(key.clone()));
            let (now, me) = (world.now_at(primary), data.view().me);
            let value = (data.coordinator()).ask_owner(now, me, get, || IGNORED, &mut Vec::new());
            world.demand(REPLACED, value == Some(Reply::Value(right)))?;
        }
        Ok(())
    });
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
                    let (me, count) = (data.view().me, Command::IsMember.request(key.clone()));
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

#[test]
fn a_delta_must_wait_for_the_pushes_of_its_writes() {
    let profiles = with(InjectedFault::OvertakePushes, quiet());
    notices(INVARIANT, profiles, |world| {
        let [referee, one, other] = world.warm_up()?;
        world.command(one, Del)?;
        world.net.late_pushes_to = Some((referee, Duration::from_millis(20)));
        for _ in 0..40 {
            world.send_to_pool(0, &[(one, Push), (other, Push)]);
            world.pass(5)?;
            world.fetch(referee, one);
            world.pass(125)?;
            world.command(one, Length)?;
        }
        Ok(())
    });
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
    let profiles = with(InjectedFault::AnswerNeedlessDeletion, quiet());
    notices(INVARIANT, profiles, |world| {
        let [first, second, reader] = world.warm_up()?;
        world.net.leak = rows_are_lost(reader);
        world.delete_beside(0, first);
        world.pass(5)?;
        world.command(second, Del)?;
        world.command(reader, Get).map(drop)
    });
}

#[test]
fn a_stand_in_must_not_count_for_the_absent_owner() {
    let profiles = with(InjectedFault::CountStandIns, sharded());
    notices(INVARIANT, profiles, |world| {
        let [writer, _, reader, _] = world.warm_up_sharded()?;
        world.lose_link(writer, reader)?;
        world.net.leak = rows_are_lost(reader);
        world.write_then_read(writer, reader)
    });
}

#[test]
fn an_owner_that_wakes_must_not_run_a_write_that_another_has_run() {
    let profiles = with(InjectedFault::RunWithdrawnWrites, sharded());
    notices(INVARIANT, profiles, |world| {
        let [node, other, _, outsider] = world.warm_up_sharded()?;
        let length = Duration::from_millis(1_500);
        world.step(Fault::Pause { node, length });
        world.command(outsider, Set(2))?;
        world.command(outsider, Set(3))?;
        world.pass(2_500)?;
        world.command(other, Get).map(drop)
    });
}

/// Nothing of what this node writes leaves it, and it answers no forwarded request.
fn writes_stay_on(node: usize) -> Option<Leak> {
    Some(Leak(Some(node), |message| {
        message.is_kept() || matches!(message, PeerMessage::Ran(..) | PeerMessage::Forwarded(..))
    }))
}

/// The owner makes a write and fails. A second owner repeats the write, and a client deletes the key.
/// Then the first owner returns.
fn delete_a_repeated_write(world: &mut World, fault: Failing) -> Played {
    let [owner, second, third, outsider] = world.warm_up_sharded()?;
    world.net.leak = writes_stay_on(owner);
    world.send_to_pool(0, &[(outsider, Set(2))]);
    world.pass(5)?;
    fault(world, owner, outsider);
    while world.is_pool_client_waiting(0) {
        world.pass(1)?;
    }
    let checked = world.pool.checked;
    world.command(second, Del)?;
    world.pass(2_000)?;
    world.net.leak = None;
    for fault in [Fault::Heal, Fault::Cut(None), Fault::Start { node: owner }] {
        world.step(fault);
    }
    while world.data(owner).coordinator().is_isolated() {
        world.pass(1)?;
    }
    for _ in 0..20 {
        for node in [third, owner, second] {
            world.command(node, Get)?;
            world.pass(100)?;
        }
    }
    assert_eq!(world.pool.checked, checked + 61, "a command was excused");
    Ok(())
}

#[test]
fn the_first_run_of_a_repeated_write_must_not_undo_a_deletion() {
    let profiles = with(InjectedFault::KeepFirstRuns, sharded());
    notices(INVARIANT, profiles, |world| {
        delete_a_repeated_write(world, FAULTS[0])
    });
    for fault in &FAULTS[1..] {
        let story = |world: &mut World| delete_a_repeated_write(world, *fault);
        play("first-run", sharded(), story).expect("it holds");
    }
}

/// A node whose clock was behind once had its write deleted as a first run.
#[test]
fn a_later_write_of_the_same_value_is_no_first_run() {
    let story = |world: &mut World| {
        let [owner, second, node, outsider] = world.warm_up_sharded()?;
        world.crash(owner, Disk::Kept);
        world.command(outsider, Set(2))?;
        world.command(second, Del)?;
        world.step(Fault::Jump { node, ms: -60_000 });
        world.write_then_read(node, second)
    };
    play("same-value", sharded(), story).expect("it holds");
}

/// Such a write once got `TIMEOUT`.
#[test]
fn a_reported_write_that_no_other_owner_has_is_repeated() {
    let story = |world: &mut World| {
        let [owner, second, _, outsider] = world.warm_up_sharded()?;
        let checked = world.pool.checked;
        world.net.leak = rows_are_lost(owner);
        world.send_to_pool(0, &[(outsider, Set(2))]);
        world.pass(5)?;
        world.crash(owner, Disk::Kept);
        world.net.leak = None;
        world.pass(1_000)?;
        world.command(second, Get)?;
        assert_eq!(world.pool.checked, checked + 2, "a command has failed");
        Ok(())
    };
    play("reported-write", sharded(), story).expect("it holds");
}

#[test]
fn a_write_without_a_permit_delays_no_client_of_another_node() {
    let story = |world: &mut World| {
        let [owner, second, third, outsider] = world.warm_up_sharded()?;
        world.net.leak = Some(Leak(Some(outsider), |message| {
            matches!(message, PeerMessage::Lease(_))
        }));
        world.pass(600)?;
        world.delete_beside(0, outsider);
        world.pass(5)?;
        world.crash(outsider, Disk::Kept);
        world.net.leak = None;
        for node in [owner, second, third] {
            for command in [Get, Incr] {
                let took = world.command(node, command)?;
                assert!(took < Duration::from_millis(100), "{took:?}");
            }
        }
        Ok(())
    };
    play("dead-asker", sharded(), story).expect("it holds");
}

const RUNS_ONCE: &str = "a_write_that_an_owner_has_runs_once";

#[test]
fn a_write_that_another_owner_has_must_not_run_again() {
    let profiles = with(InjectedFault::ReportOnlyToAsker, sharded());
    notices(RUNS_ONCE, profiles, |world| lose_a_report(world, None));
}

/// On a starved machine, an `SREM` once ran again and answered 0, because the asker had not got the
/// other owners' copies of the report in time.
#[test]
fn an_owner_uses_its_own_copy_of_a_report() {
    let copies = || Leak(None, |message| matches!(message, PeerMessage::Withdrawn(_)));
    let story = |world: &mut World| lose_a_report(world, Some(copies()));
    play("own-report", sharded(), story).expect("it holds");
}

/// An owner runs a write, which reaches all but its asker, and dies. Then there is another `leak`.
fn lose_a_report(world: &mut World, leak: Option<Leak>) -> Played {
    let [owner, second, _, outsider] = world.warm_up_sharded()?;
    let first_owner = world.nodes[owner].id;
    world.net.leak = Some(Leak(Some(owner), |message| {
        matches!(message, PeerMessage::Ran(..) | PeerMessage::Forwarded(..))
    }));
    world.send_to_pool(0, &[(outsider, Set(2))]);
    world.pass(5)?;
    world.crash(owner, Disk::Kept);
    world.net.leak = leak;
    world.pass(1_000)?;
    assert!(!world.is_pool_client_waiting(0));
    let (read, data) = (
        Request::Inspect {
            key: world.pool_key(0),
        },
        world.data(second),
    );
    let (now, me) = (world.now_at(second), data.view().me);
    let row = (data.coordinator()).ask_owner(now, me, read, || IGNORED, &mut Vec::new());
    let is_first_run = |row: &Object| {
        row.versions
            .dots()
            .map(|dot| dot.actor.node)
            .eq([first_owner])
    };
    if !matches!(&row, Some(Reply::Object(row)) if is_first_run(row)) {
        world.fail(RUNS_ONCE, format!("{row:?}"));
    }
    world.pass(100)
}

#[test]
fn a_push_through_a_node_without_a_copy_must_be_a_decision() {
    const ONCE: &str = "an_item_is_pushed_once";
    let profiles = with(InjectedFault::RepeatPushes, sharded());
    notices(ONCE, profiles, |world| {
        let [owner, second, _, outsider] = world.warm_up_sharded()?;
        world.command(outsider, Del)?;
        let (key, kind) = (world.pool_key(0), CollectionKind::List);
        world.net.leak = Some(Leak(None, |message| {
            matches!(
                message,
                PeerMessage::Ran(..) | PeerMessage::RanFor(..) | PeerMessage::Forwarded(..)
            ) || matches!(within_group(message), Some(WithinGroup::Results(_)))
        }));
        world.ask_primary(outsider, IGNORED, Push.request(key.clone()));
        world.pass(50)?;
        world.crash(owner, Disk::Kept);
        world.net.leak = None;
        world.pass(FAILOVER_MS)?;
        let ask = CollectionRead::Count;
        let (count, data) = (Request::Ask { key, kind, ask }, world.data(second));
        let (now, me) = (world.now_at(second), data.view().me);
        let length = (data.coordinator()).ask_owner(now, me, count, || IGNORED, &mut Vec::new());
        if length != Some(Reply::Number(1)) {
            world.fail(ONCE, format!("{length:?}"));
        }
        world.pass(100)
    });
}

/// The primary of a list fails, after the other owners have had no client for `idle_ms`.
fn push_past_a_failed_primary(world: &mut World, fault: Failing, idle_ms: u64) -> Played {
    let [primary, .., outsider] = world.warm_up_sharded()?;
    world.command(outsider, Del)?;
    world.pass(idle_ms)?;
    let checked = world.pool.checked;
    fault(world, primary, outsider);
    let waited = world.command(outsider, Push)?;
    if waited >= Duration::from_secs(1) {
        world.fail(PROMPT, format!("the push has taken {waited:?}"));
    }
    world.command(outsider, Push)?;
    assert_eq!(world.pool.checked, checked + 2, "a push has failed");
    world.pass(100)
}

#[test]
fn a_push_must_not_wait_until_the_link_of_a_frozen_primary_closes() {
    let profiles = with(InjectedFault::AwaitClosedLink, sharded());
    notices(PROMPT, profiles, |world| {
        push_past_a_failed_primary(world, FAULTS[1], 0)
    });
    for fault in &FAULTS[..3] {
        for idle_ms in [50, 12_000] {
            let story = |world: &mut World| push_past_a_failed_primary(world, *fault, idle_ms);
            play("failed-primary", sharded(), story).expect("it holds");
        }
    }
}

/// A fourth node becomes an owner, and is cut off with one of the others before the rest hears of that.
#[test]
fn a_node_that_restarts_must_still_wait_for_the_earlier_owners() {
    const AWAITED: &str = "earlier_owners_are_awaited";
    let growing = Profile {
        members: 3,
        ..sharded()
    };
    let profiles = with(InjectedFault::StartWithoutFormerOwners, growing);
    notices(AWAITED, profiles, |world| {
        let (node, newcomer) = (0, 3);
        world.step(Fault::Join {
            node: newcomer,
            replace: None,
        });
        while world.data(newcomer).cluster().phase() != Some(Phase::Active) {
            world.run_until(world.now + Duration::from_micros(50))?;
        }
        let (side, one_way) = (vec![node, newcomer], false);
        world.step(Fault::Partition { side, one_way });
        world.pass(3_000)?;
        assert!(world.data(node).awaits_former_owners());
        world.crash(node, Disk::Kept);
        world.step(Fault::Start { node });
        world.pass(5_000)?;
        if !world.data(node).awaits_former_owners() {
            world.fail(AWAITED, format!("by node {node}"));
        }
        world.pass(100)
    });
}

/// The owner that woke once ran the write under a permit of its asker's next process.
#[test]
fn a_restart_permits_no_write_that_was_withdrawn() {
    let story = |world: &mut World| {
        let [owner, other, _, outsider] = world.warm_up_sharded()?;
        world.nodes[owner].paused_until = world.now + Duration::from_secs(4);
        world.command(outsider, Set(2))?;
        world.command(other, Del)?;
        world.crash(outsider, Disk::Kept);
        world.step(Fault::Start { node: outsider });
        world.pass(8_000)?;
        world.command(other, Get).map(drop)
    };
    play("restarted-asker", sharded(), story).expect("it holds");
}

#[test]
fn a_writer_must_name_a_late_owner_to_the_others() {
    let profiles = with(InjectedFault::KeepSuspicion, quiet());
    notices(PROMPT, profiles, |world| {
        let [_, writer, other] = world.warm_up()?;
        world.step(Fault::Cut(Some((writer, other))));
        world.command(writer, Set(2)).map(drop)
    });
}

#[test]
fn a_node_that_keeps_stalling_must_get_no_promise_for_ever_longer() {
    let profiles = with(InjectedFault::ForgiveAtOnce, quiet());
    notices(PROMPT, profiles, |world| {
        let [writer, _, node] = world.warm_up()?;
        let (length, mut stalls) = (Duration::from_millis(400), 0);
        for value in 0..12 {
            world.command(node, Get)?;
            world.step(Fault::Pause { node, length });
            stalls += usize::from(world.command(writer, Set(value))? > length / 2);
            world.pass(1_200)?;
        }
        if stalls > 4 {
            world.fail(PROMPT, format!("{stalls} of 12 writes waited"));
        }
        world.pass(100)
    });
}

/// A node that woke once failed the requests that were under way, before it had read their answers.
#[test]
fn a_stall_must_not_count_towards_the_timeouts_of_requests() {
    let profiles = with(InjectedFault::CountStalledTime, sharded());
    notices(PROMPT, profiles, |world| {
        world.warm_up_sharded()?;
        for (place, command) in [(3, Get), (3, Set(2)), (1, Get), (1, Set(3)), (1, Incr)] {
            // Without requests the leases end, so an owner too has to wait for the others.
            world.pass(12_000)?;
            let (node, succeeded) = (world.pool_owners(0)[place], world.pool.succeeded);
            world.send_to_pool(0, &[(node, command)]);
            world.run_until(world.now + Duration::from_micros(25))?;
            // The whole machine stalls, and the asked node wakes first.
            for (at, of) in world.nodes.iter_mut().enumerate() {
                let length = if at == node { 15_000 } else { 15_150 };
                of.paused_until = world.now + Duration::from_millis(length);
            }
            world.pass(19_000)?;
            if world.pool.succeeded == succeeded {
                world.fail(PROMPT, format!("{command:?} failed on node {node}"));
            }
        }
        world.pass(100)
    });
}

/// A writer that woke once took the other owners for late, and the primary lost its lease and its role.
#[test]
fn a_node_must_not_blame_others_for_its_own_short_stall() {
    let profiles = with(InjectedFault::CountStalledTime, quiet());
    notices(PROMPT, profiles, |world| {
        let [primary, node, _] = world.warm_up()?;
        let length = Duration::from_millis(300);
        for value in 0..8 {
            // A check of the links during the pause might close one.
            let checks = world.now.div_duration_f64(LINK_RETRY).ceil();
            world.run_until(LINK_RETRY.mul_f64(checks + 0.1))?;
            world.send_to_pool(0, &[(node, Set(value))]);
            world.run_until(world.now + Duration::from_micros(25))?;
            world.step(Fault::Pause { node, length });
            world.pass(700)?;
            world.expect_primary(primary)?;
        }
        Ok(())
    });
}

/// A node that returned once had the other owners barred, and for longer after each absence.
#[test]
fn a_node_must_not_blame_others_for_its_own_absence() {
    let profiles = with(InjectedFault::BlameAfterAbsence, quiet());
    notices(PROMPT, profiles, |world| {
        let [primary, node, _] = world.warm_up()?;
        for value in 0..5 {
            world.command(node, Get)?;
            world.cut_off(node);
            world.send_to_pool(0, &[(node, Set(value))]);
            for peer in (0..3).filter(|peer| *peer != node) {
                let id = world.nodes[peer].id;
                world.act(node, |process, now| process.link(now, id, false));
            }
            world.pass(1_000)?;
            world.step(Fault::Heal);
            world.pass(4_000)?;
            world.expect_primary(primary)?;
        }
        Ok(())
    });
}

/// The owner is well, and its link is up again before the asker has missed it.
#[test]
fn a_request_whose_answer_a_stream_has_lost_must_be_sent_again() {
    let profiles = with(InjectedFault::IgnoreNewStreams, sharded());
    notices(PROMPT, profiles, |world| {
        let [owners @ .., outsider] = world.warm_up_sharded()?;
        for command in [Get, Set(2), Del, Get] {
            let checked = world.pool.checked;
            world.net.leak = Some(Leak(Some(outsider), |message| {
                !matches!(message, PeerMessage::Lease(_) | PeerMessage::Forward(_))
            }));
            world.send_to_pool(0, &[(outsider, command)]);
            world.pass(20)?;
            world.net.leak = None;
            for owner in owners {
                let peer = world.nodes[owner].id;
                world.act(outsider, |process, now| process.link(now, peer, true));
            }
            world.pass(1_000)?;
            if world.pool.checked == checked {
                world.fail(PROMPT, format!("no reply to {command:?}"));
            }
        }
        world.pass(100)
    });
}

/// The peers have closed their links, so for a moment the node reaches no owner.
#[test]
fn a_node_without_a_copy_serves_the_commands_that_it_reads_when_it_wakes() {
    let story = |world: &mut World| {
        world.warm_up_sharded()?;
        for command in [Get, Set(2), Incr, Del, Push] {
            let (node, succeeded) = (world.pool_owners(0)[3], world.pool.succeeded);
            let length = Duration::from_secs(5);
            world.step(Fault::Pause { node, length });
            world.pass(4_900)?;
            world.send_to_pool(0, &[(node, command)]);
            world.pass(3_000)?;
            assert_eq!(world.pool.succeeded, succeeded + 1, "{command:?}");
        }
        Ok(())
    };
    play("waking-outsider", sharded(), story).expect("it holds");
}

#[test]
fn a_primary_that_keeps_stalling_hands_over() {
    let story = |world: &mut World| {
        let [node, writer, _] = world.warm_up()?;
        let (length, mut stalls) = (Duration::from_millis(400), 0);
        for value in 0..12 {
            world.step(Fault::Pause { node, length });
            let waited = world.command(writer, Set(value))? + world.command(writer, Incr)?;
            stalls += usize::from(waited > length / 2);
            world.pass(600)?;
        }
        assert!(stalls <= 4, "{stalls} of 12");
        Ok(())
    };
    play("stalling-primary", quiet(), story).expect("it holds");
}

#[test]
fn a_script_must_be_visible_before_its_message() {
    let profiles = with(InjectedFault::PublishBeforeVisible, quiet());
    notices("subscribers_find_the_write", profiles, |world| {
        let [primary, _, reader] = world.warm_up()?;
        world.net.leak = Some(Leak(Some(reader), |message| {
            matches!(within_group(message), Some(WithinGroup::Raft { .. }))
        }));
        world.call(primary, LedgerUse::Transfer, 0)?;
        while world.published.is_empty() {
            world.pass(1)?;
        }
        let key = world.published.remove(0);
        let (get, level) = (Request::Get { key }, Consistency::default());
        // A node without a lease gives no reply at once.
        let mut reply = None;
        world.with_data(reader, |data, now, effects| {
            reply = data.submit(now, get, level, || IGNORED, effects);
        });
        if reply == Some(Reply::Value(None)) {
            world.fail("subscribers_find_the_write", format!("node {reader}"));
        }
        world.pass(100)
    });
}

/// A write that was forwarded to the failed owner once got an error.
#[test]
fn a_failed_owner_stops_forwarded_commands_for_less_than_a_second() {
    for (fault, command) in FAULTS
        .iter()
        .flat_map(|fault| [Get, Set(2), Del].map(|of| (fault, of)))
    {
        let story = |world: &mut World| {
            let [owner, .., outsider] = world.warm_up_sharded()?;
            let checked = world.pool.checked;
            fault(world, owner, outsider);
            let waited = world.command(outsider, command)?;
            assert!(waited < Duration::from_secs(1), "{command:?}: {waited:?}");
            assert_eq!(world.pool.checked, checked + 1, "{command:?} has failed");
            Ok(())
        };
        play("failed-owner", sharded(), story).expect("it holds");
    }
}

/// Whichever node fails, and the primary too, a plain write waits once and for less than a second.
#[test]
fn a_failed_node_stops_plain_writes_for_less_than_a_second() {
    for (fault, failing) in FAULTS.iter().flat_map(|fault| [(fault, 0), (fault, 2)]) {
        let story = |world: &mut World| {
            let cast = world.warm_up()?;
            fault(world, cast[failing], cast[1]);
            let first = world.command(cast[1], Set(2))?;
            assert!(first < Duration::from_secs(1), "{first:?}");
            for value in 3..30 {
                let later = world.command(cast[1], Set(value))?;
                assert!(later < Duration::from_millis(250), "{later:?}");
                world.pass(100)?;
            }
            Ok(())
        };
        play("failed-node", quiet(), story).expect("it holds");
    }
}

#[test]
fn a_node_that_is_cut_off_goes_on_after_two_seconds_and_says_so() {
    let held = play("isolated", quiet(), |world| {
        let [_, _, node] = world.warm_up()?;
        world.cut_off(node);
        for peer in world.data(node).view().members.clone() {
            world.act(node, |process, now| process.link(now, peer, false));
        }
        assert!(world.data(node).coordinator().lacks_majority());
        let waited = world.command(node, Set(2))?;
        assert!((2_000..2_400).contains(&waited.as_millis()), "{waited:?}");
        assert!(world.data(node).coordinator().is_isolated());
        assert!(world.command(node, Get)? < Duration::from_millis(1));
        world.step(Fault::Heal);
        world.pass(20_000)?;
        assert!(!world.data(node).coordinator().lacks_majority());
        Ok(())
    });
    assert!(held.is_ok(), "{held:?}");
}

/// The parts of an `MSET` or `MGET` once waited behind the request of another client, and then ran one by
/// one.
#[test]
fn a_bundle_that_came_during_a_lease_waits_behind_no_later_request() {
    let story = |world: &mut World| {
        let [one, other, node] = world.warm_up()?;
        world.command(node, Get)?;
        let (arrived, key) = (world.now_at(node).mono, world.pool_key(0));
        for peer in [one, other] {
            world.nodes[peer].paused_until = world.now + Duration::from_millis(900);
        }
        world.pass(800)?;
        world.send_to_pool(0, &[(node, Get)]);
        world.pass(10)?;
        assert!(world.is_pool_client_waiting(0), "the lease has not ended");
        let mut reply = None;
        world.with_data(node, |data, now, effects| {
            let (mut batch, get) = (data.batch(), Request::Get { key });
            let call = Call::new(now, effects).of_bundle(Some(Default::default()));
            let (partition, level) = (get.partition(&data.keyspace()), Consistency::default());
            batch.set_arrival(Some(arrived));
            reply = batch.submit_to(call, partition, get, false, level, || IGNORED);
        });
        assert_eq!(reply, Some(Reply::Value(Some("1".into()))));
        world.pass(1_000)
    };
    play("bundle-during-lease", quiet(), story).expect("it holds");
}
