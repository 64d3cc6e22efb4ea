//! Through any node the cluster is one Redis: seeds with pools of connections, and a story for each
//! rule of the leases. Each story is played with its rule kept and broken, as in `canaries`.

mod expiry;
mod forwarding;
mod overlaps;
mod recovery;

use std::time::Duration;

use bytes::Bytes;
use netdb_core::placement::{Phase, SYSTEM_KEY};
use netdb_node::replication::{
    Call, Consistency, ConsistencyLevel, PeerMessage, Reply, Request, WithinGroup,
};
use netdb_store::InjectedFault;

use crate::canaries::{Played, notices, play, quiet, sharded, with};
use crate::clients::ledger::LedgerUse;
use crate::clients::pool::Command::{self, Get, Incr, Set};
use crate::clients::pool::IGNORED;
use crate::plan::{Disk, Fault, Profile};
use crate::search::is_seen;
use crate::world::World;
use crate::world::group::within_group;
use crate::world::net::{LINK_RETRY, Leak};
use crate::world::strikes::Strike;
use crate::{hold, hold_and_meet, seeds};

const POOL_SEEDS: u64 = 12;
const STRIKE_SEEDS: u64 = 6;
const REGION_SEEDS: u64 = 4;

const INVARIANT: &str = "replies_are_those_of_one_redis";

const PROMPT: &str = "commands_are_answered_in_time";

/// Longer than any command takes while a majority works.
const COMMAND_MAX: Duration = Duration::from_secs(5);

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

#[test]
fn strikes_then_calm() {
    hold("strikes", &Profile::strikes(), seeds(STRIKE_SEEDS));
}

/// The primary reaches only a node without a copy, and answers its reminders. That node's push once waited
/// for the timeout of an election.
#[test]
fn a_push_does_not_wait_for_a_primary_that_reaches_no_other_owner() {
    hold("strikes", &Profile::strikes(), [3_092]);
}

/// The primary hands over and returns while four commands are open. The checker once saw no failover in that.
#[test]
fn a_primary_that_is_back_at_once_has_still_failed_over() {
    hold("strikes", &Profile::strikes(), [1_482]);
}

/// It takes a split in the moment after a newcomer has got its data.
#[test]
fn new_owners_must_wait_for_the_earlier_ones() {
    let [_, broken] = with(InjectedFault::ForgetFormerOwners, Profile::pools());
    assert!(is_seen(&broken, 202, INVARIANT));
}

/// The newcomer has founded a cluster of its own, and meets only one of three members, in a split.
#[test]
fn a_node_from_another_cluster_waits_for_the_earlier_owners() {
    hold("pools", &Profile::pools(), [14_230]);
}

/// Four full copies become three of each key. A decision of the group that had yet to divide was once
/// acknowledged before an owner with a lease had applied it.
#[test]
fn a_decision_is_visible_while_the_cluster_becomes_sharded() {
    hold("pools", &Profile::pools(), [131]);
}

/// Of four owners, three vote. So a primary with one link is isolated, and still commits decisions.
#[test]
fn a_decision_of_an_isolated_primary_is_visible_before_its_reply() {
    hold("pools", &Profile::pools(), [42]);
}

/// The followers leave a group that has ended before its primary does. Their reports and its heartbeats
/// once caused each other without a pause.
#[test]
fn the_primary_of_an_ended_group_floods_nobody() {
    hold("pools", &Profile::pools(), [53]);
}

/// A primary hears a voter that it cannot send to, and once began a handover to it in every step.
#[test]
fn a_primary_hands_over_only_to_a_voter_that_it_reaches() {
    hold("pools", &Profile::pools(), [15]);
}

/// A follower fetches a `DEL`, becomes the primary, and then gets the push of that `DEL`. It once ordered the
/// deletion a second time, and removed a later value.
#[test]
fn a_new_referee_does_not_order_a_write_again() {
    hold("pools", &Profile::pools(), [698]);
}

/// Three nodes whose every reply is checked, and whose links outlast a short pause.
fn with_strikes() -> Profile {
    Profile {
        has_strikes: true,
        ..quiet()
    }
}

fn pools_in_regions() -> Profile {
    Profile {
        has_shapes: false,
        ..Profile::pools().in_regions()
    }
}

#[test]
fn pools_in_regions_then_calm() {
    hold("pools in regions", &pools_in_regions(), seeds(REGION_SEEDS));
}

/// An `EXPIRE` beside a `DEL` keeps the value in its own copy for a moment, where a second `DEL` once
/// counted it again.
#[test]
fn a_value_that_only_an_expiry_has_kept_is_not_deleted_twice() {
    hold("pools in regions", &pools_in_regions(), [203]);
}

/// A node that is behind finds no near owner for a write, and passes the write to another region.
#[test]
fn a_write_that_a_far_owner_has_made_is_visible_where_it_was_asked() {
    hold("pools in regions", &pools_in_regions(), [13_143]);
}

/// The primary's copy is torn, and it passes a read to a far owner that lacks the primary's last decision.
#[test]
fn a_far_owner_that_answers_for_a_torn_copy_has_its_decisions() {
    hold("pools in regions", &pools_in_regions(), [953]);
}

/// Late reports of a voter once made two primaries hand over to each other again and again.
#[test]
fn a_report_of_an_earlier_term_moves_no_primary() {
    hold("pools", &Profile::pools(), [5230]);
    hold("pools in regions", &pools_in_regions(), [5030]);
}

/// Only leases bring a node the news of a write, and not the write.
fn rows_are_lost(node: usize) -> Option<Leak> {
    Some(Leak(Some(node), |message| message.is_kept()))
}

impl World {
    /// The first client of the pool sends a command, and waits for its reply. Returns how long that took.
    pub fn command(&mut self, node: usize, command: Command) -> Result<Duration, crate::Failure> {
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

    /// Another key in the partition of the client's key.
    pub fn neighbour_key(&self) -> Bytes {
        let partition = |key: &Bytes| self.plan.profile.keyspace().partition_of(key);
        let mut keys = (0..10_000).map(|n| Bytes::from(n.to_string()));
        keys.find(|key| partition(key) == partition(&self.pool_key(0)))
            .expect("few partitions")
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

/// A member misses a change of the users, and is asked for them as soon as that change is acknowledged.
#[test]
fn the_system_partition_must_have_leases() {
    for profile in [quiet(), sharded()] {
        let profiles = with(InjectedFault::LeaveSystemUnleased, profile);
        notices(INVARIANT, profiles, |world| {
            let (key, value) = (
                Bytes::from([SYSTEM_KEY, b"users"].concat()),
                Bytes::from("new"),
            );
            let (writer, reader, level) = (0, 1, ConsistencyLevel::Quorum);
            world.pass(2_000)?;
            world.request(reader, Get.request(key.clone()), level)?;
            world.step(Fault::Cut(Some((writer, reader))));
            world.pass(300)?;
            let put = Request::Put {
                key: key.clone(),
                value: value.clone(),
                context: None,
            };
            // Only leases tell the reader of the write.
            world.net.leak = Some(Leak(Some(reader), |message| {
                matches!(message, PeerMessage::Root(_) | PeerMessage::Hashes { .. })
            }));
            world.request(writer, put, ConsistencyLevel::All)?;
            let (reply, _) = world.request(reader, Request::Find { key }, level)?;
            world.demand(INVARIANT, reply == Reply::Value(Some(value)))
        });
    }
}

#[test]
fn of_two_members_that_share_no_keys_the_survivor_does_not_wait() {
    let profile = Profile {
        nodes: 2,
        members: 2,
        replicas: 1,
        ..sharded()
    };
    let story = |world: &mut World| {
        world.pass(3_000)?;
        world.crash(1, Disk::Kept);
        let key = Bytes::from([SYSTEM_KEY, b"users"].concat());
        let (_, ms) = world.request(0, Request::Find { key }, ConsistencyLevel::Quorum)?;
        assert!(ms < 100, "{ms} ms");
        world.step(Fault::Start { node: 1 });
        Ok(())
    };
    play("unshared-pair", profile, story).expect("it holds");
}

/// All nodes publish while one link is cut, and while one node is paused.
#[test]
fn a_message_must_be_sent_until_it_is_confirmed() {
    const DELIVERED: &str = "each_message_arrives_once_and_in_order";
    let profiles = with(InjectedFault::SendMessagesOnce, quiet());
    notices(DELIVERED, profiles, |world| {
        let nodes @ [_, second, third] = world.warm_up()?;
        let (length, mut sent) = (Duration::from_secs(5), Vec::new());
        for round in 0..150 {
            match round {
                10 => world.strike(second, Strike::CutFrom(third), length),
                80 => world.step(Fault::Pause {
                    node: third,
                    length,
                }),
                _ => {}
            }
            let is_running = |node: &usize| *node != third || !(80..=130).contains(&round);
            for node in nodes.into_iter().filter(is_running) {
                let payload = Bytes::from(vec![node as u8, round]);
                world.publish(node, &payload);
                sent.push(payload);
            }
            world.pass(100)?;
        }
        world.pass(3_000)?;
        let is_whole = nodes.into_iter().all(|node| {
            let mut lists = [
                sent.iter().collect(),
                Vec::from_iter(world.delivered_at(node)),
            ];
            (lists.iter_mut()).for_each(|list| list.sort_by_key(|payload| payload[0]));
            lists[0] == lists[1]
        });
        world.demand(DELIVERED, is_whole)
    });
}

/// A client publishes through two nodes in turn, while the third is paused or cut off.
#[test]
fn a_late_message_must_wait_for_its_causes() {
    const ORDERED: &str = "late_messages_keep_their_order";
    for is_paused in [true, false] {
        let profiles = with(InjectedFault::IgnoreCauses, quiet());
        notices(ORDERED, profiles, |world| {
            let [first, second, node] = world.warm_up()?;
            let length = Duration::from_secs(5);
            if is_paused {
                world.step(Fault::Pause { node, length });
            } else {
                world.strike(node, Strike::CutOff, length);
            }
            let sent = Vec::from_iter((0..100).map(|number| Bytes::from(vec![number])));
            for (payload, through) in sent.iter().zip([first, second].into_iter().cycle()) {
                world.publish(through, payload);
                world.pass(100)?;
            }
            world.pass(3_000)?;
            let is_ordered = world.delivered_at(node).eq(&sent);
            world.demand(ORDERED, is_ordered)
        });
    }
}

/// A client publishes through the other nodes, and through the paused node as soon as that wakes.
#[test]
fn the_own_message_of_a_woken_node_must_follow_the_late_ones() {
    const ORDERED: &str = "own_messages_follow_late_ones";
    let profiles = with(InjectedFault::DeliverOwnAtOnce, quiet());
    notices(ORDERED, profiles, |world| {
        let nodes @ [first, second, node] = world.warm_up()?;
        let length = Duration::from_millis(4_999);
        world.step(Fault::Pause { node, length });
        let sent = Vec::from_iter((0..80).map(|number| Bytes::from(vec![number])));
        let paused = [first, second].into_iter().cycle().take(50);
        for (payload, through) in sent
            .iter()
            .zip(paused.chain(nodes.into_iter().rev().cycle()))
        {
            world.publish(through, payload);
            world.pass(100)?;
            // The reply to `PUBLISH` waits for the running members.
            let has_arrived = |world: &World| {
                let steady = [first, second].map(|at| world.delivered_at(at).last());
                steady == [Some(payload); 2]
            };
            for _ in 0..20 {
                world.pass(if has_arrived(world) { 0 } else { 100 })?;
            }
        }
        let is_ordered = world.delivered_at(node).eq(&sent);
        world.demand(ORDERED, is_ordered)
    });
}

/// A client publishes through two nodes in turn, and one of these dies before the third node wakes.
#[test]
fn the_messages_of_a_dead_node_must_be_relayed() {
    const RELAYED: &str = "messages_outlive_their_node";
    notices(
        RELAYED,
        with(InjectedFault::RelayNothing, quiet()),
        |world| {
            let [first, second, node] = world.warm_up()?;
            let length = Duration::from_secs(7);
            world.step(Fault::Pause { node, length });
            let sent = Vec::from_iter((0..50).map(|number| Bytes::from(vec![number])));
            for (payload, through) in sent.iter().zip([first, second].into_iter().cycle()) {
                world.publish(through, payload);
                world.pass(100)?;
            }
            world.crash(first, Disk::Kept);
            world.pass(4_000)?;
            let is_whole = world.delivered_at(node).eq(&sent);
            world.step(Fault::Start { node: first });
            world.demand(RELAYED, is_whole)
        },
    );
}

#[test]
fn a_woken_node_does_not_wait_for_a_member_that_has_died() {
    let story = |world: &mut World| {
        let [_, node, peer] = world.warm_up()?;
        let length = Duration::from_secs(3);
        world.step(Fault::Pause { node, length });
        world.pass(2_000)?;
        world.crash(peer, Disk::Kept);
        world.pass(1_001)?;
        let key = Bytes::from([SYSTEM_KEY, b"users"].concat());
        let (_, ms) = world.request(node, Request::Find { key }, ConsistencyLevel::Quorum)?;
        world.step(Fault::Start { node: peer });
        world.demand(PROMPT, ms < 900)
    };
    play("woken-beside-dead", quiet(), story).expect("it holds");
}

/// Every node reads the cluster's own records once a minute, at `write=one`. That must not make it ask for
/// leases.
#[test]
fn a_read_of_the_system_partition_leaves_a_node_idle() {
    let story = |world: &mut World| {
        let [node, ..] = world.warm_up()?;
        world.pass(15_000)?;
        let key = [SYSTEM_KEY, b"users"].concat().into();
        world.request(node, Request::Find { key }, ConsistencyLevel::One)?;
        world.net.backlog = Duration::from_millis(150);
        world.pass(2_000)?;
        assert_eq!(world.lease_answers_for(node).count(), 0);
        world.request(node, Get.request("k".into()), ConsistencyLevel::Quorum)?;
        world.pass(2_000)?;
        assert_ne!(world.lease_answers_for(node).count(), 0);
        Ok(())
    };
    play("idle", quiet(), story).expect("it holds");
}

#[test]
fn a_lease_must_count_from_its_request() {
    let profiles = with(InjectedFault::CountFromReceipt, quiet());
    notices(INVARIANT, profiles, |world| {
        let [writer, _, node] = world.warm_up()?;
        // It stands still with an answer on its way.
        while world.lease_answers_for(node).next().is_none() {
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
fn a_stand_in_must_not_count_for_the_absent_owner() {
    let profiles = with(InjectedFault::CountStandIns, sharded());
    notices(INVARIANT, profiles, |world| {
        let [writer, _, reader, _] = world.warm_up_sharded()?;
        world.lose_link(writer, reader)?;
        world.net.leak = rows_are_lost(reader);
        world.write_then_read(writer, reader)
    });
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

/// After its second pause, a node once gave its peers only a moment to count the receivers of a message.
#[test]
fn a_node_must_not_take_its_own_stalls_for_those_of_its_peers() {
    const UNBLAMED: &str = "a_steady_peer_is_not_taken_to_stall";
    let profiles = with(InjectedFault::BlameAfterAbsence, quiet());
    notices(UNBLAMED, profiles, |world| {
        let [peer, node, _] = world.warm_up()?;
        let length = Duration::from_secs(3);
        for _ in 0..3 {
            world.step(Fault::Pause { node, length });
            world.pass(2_900)?;
            // The new links need some time.
            world.cut_off(node);
            world.send_to_pool(0, &[(node, Get)]);
            world.pass(600)?;
            world.step(Fault::Heal);
            world.pass(3_000)?;
        }
        let (now, leases) = (world.now_at(node).mono, world.data(node).copies().leases());
        let punctuality = leases.punctuality(now, world.nodes[peer].id);
        world.demand(UNBLAMED, punctuality.between_stalls.is_none())
    });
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

/// The preferred owner of a key dies, and starts again at once.
#[test]
fn a_former_primary_gets_its_partition_back_only_after_a_while() {
    let story = |world: &mut World| {
        let [node, _, _, outsider] = world.warm_up_sharded()?;
        let id = world.data(0).keyspace().partition_of(&world.pool_key(0));
        let primary = |world: &World| world.data(outsider).decisions().inbox().primary_of(id);
        world.crash(node, Disk::Kept);
        world.command(outsider, Incr)?;
        world.step(Fault::Start { node });
        world.pass(1_500)?;
        assert_ne!(primary(world), Some(world.nodes[node].id));
        world.pass(2_000)?;
        assert_eq!(primary(world), Some(world.nodes[node].id));
        Ok(())
    };
    play("hold-down", sharded(), story).expect("it holds");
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

/// The process may end as soon as it says that its leases are returned, and all that it has queued is lost.
#[test]
fn a_node_that_has_returned_its_leases_stops_no_write() {
    let story = |world: &mut World| {
        let [writer, _, node] = world.warm_up()?;
        world.with_data(node, |data, now, effects| {
            data.coordinator().retire(now, effects)
        });
        assert!(!world.data(node).copies().leases().has_retired());
        world.pass(150)?;
        assert!(world.data(node).copies().leases().has_retired());
        world.crash(node, Disk::Kept);
        let took = world.command(writer, Set(2))?;
        assert!(took < Duration::from_millis(300), "{took:?}");
        Ok(())
    };
    play("returned-leases", quiet(), story).expect("it holds");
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

#[test]
fn an_expiry_that_waits_for_the_primary_goes_on_when_its_node_is_isolated() {
    notices(
        PROMPT,
        with(InjectedFault::AwaitPrimaryInIsolation, quiet()),
        |world| {
            let [_, _, node] = world.warm_up()?;
            world.cut_off(node);
            let waited = world.command(node, Command::Expire)?;
            if waited > Duration::from_secs(3) {
                world.fail(PROMPT, format!("EXPIRE took {waited:?}"));
            }
            world.step(Fault::Heal);
            world.pass(20_000)
        },
    );
}

/// A `SET` is a decision, as in a pipeline. It waits in the queue for a write that the primary lacks.
#[test]
fn a_primary_that_wakes_does_not_run_what_an_isolated_node_has_repeated() {
    let profiles = with(InjectedFault::RunAbandonedRequests, quiet());
    notices(INVARIANT, profiles, |world| {
        let ([primary, other, node], key) = (world.warm_up()?, &Bytes::from("session"));
        world.net.leak = rows_are_lost(primary);
        world.begin_as(node, Set(1), key, false);
        world.begin_as(node, Set(2), key, true);
        world.pass(5)?;
        world.net.leak = None;
        for paused in [primary, other] {
            world.strike(paused, Strike::Pause, Duration::from_secs(7));
        }
        world.pass(6_000)?;
        world.begin_as(node, Set(3), key, false);
        let written = world.read_on(node, Get, key);
        world.pass(10_000)?;
        let shown = world.read_on(node, Get, key);
        if shown != written {
            world.fail(INVARIANT, format!("{written:?} has become {shown:?}"));
        }
        Ok(())
    });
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
