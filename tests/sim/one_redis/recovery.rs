//! Stories of nodes that recover from a fault, or go round one, while every command must be served.

use std::num::NonZeroU64;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, NodeId, VersionVector};
use netdb_core::placement::{PartitionId, SYSTEM_KEY};
use netdb_node::Tuning;
use netdb_node::replication::{
    Consistency, ConsistencyLevel, GroupMessage, PeerMessage, Reply, Request,
};
use netdb_store::InjectedFault;

use super::forwarding::writes_stay_on;
use super::{PROMPT, rows_are_lost, with_strikes};
use crate::canaries::{Played, notices, play, quiet, sharded, with};
use crate::clients::pool::Command::{self, Add, Del, Expire, Get, Incr, Length, Push, Set};
use crate::clients::pool::IGNORED;
use crate::plan::{Disk, Fault, Profile};
use crate::world::World;
use crate::world::group::within_group;
use crate::world::net::{LINK_DEADLINE, Leak};
use crate::world::strikes::{SERVED, Strike};

impl World {
    /// A command must get a reply that is no error, within so many milliseconds.
    fn expect_service(&mut self, node: usize, command: Command, ms: u128) -> Played {
        let succeeded = self.pool.succeeded;
        let took = self.command(node, command)?;
        self.demand(
            PROMPT,
            self.pool.succeeded > succeeded && took.as_millis() < ms,
        )
    }

    /// Two nodes see the link between them close.
    pub(super) fn close_link(&mut self, one: usize, other: usize) {
        for (node, peer) in [(one, self.nodes[other].id), (other, self.nodes[one].id)] {
            self.act(node, |process, now| process.link(now, peer, false));
        }
    }
}

/// Such a write once got `TIMEOUT`, as on a primary that had woken from a pause.
#[test]
fn a_write_that_an_owner_passes_on_must_outlast_a_reset_of_its_streams() {
    for (command, read) in [(Set(2), Get), (Add, Del), (Push, Length), (Expire, Get)] {
        let profiles = with(InjectedFault::ForwardWritesOfOwners, quiet());
        let story = |world: &mut World| {
            let [writer, _, node] = world.warm_up()?;
            world.net.leak = rows_are_lost(node);
            world.command(writer, if read == Get { Set(3) } else { Del })?;
            world.pass(1_000)?;
            world.net.leak = writes_stay_on(node);
            let checked = world.pool.checked;
            world.send_to_pool(0, &[(node, command)]);
            world.pass(150)?;
            world.recover(node, Strike::Reset);
            world.net.leak = None;
            world.pass(3_000)?;
            world.command(writer, read)?;
            world.demand(PROMPT, world.pool.checked == checked + 2)
        };
        if command == Push {
            notices(PROMPT, profiles, story);
        } else {
            // Other writes are sent again if they cannot be decisions.
            for profile in profiles {
                play("passed-on", profile, story).expect("it holds");
            }
        }
    }
}

/// As in a rolling restart that does not wait. No decision can be made until the node has caught up.
#[test]
fn an_owner_that_is_behind_serves_writes_while_another_is_down() {
    let story = |world: &mut World| {
        let [primary, other, node] = world.warm_up()?;
        world.net.leak = Some(Leak(Some(node), |message| {
            matches!(message, PeerMessage::Digest { .. })
        }));
        world.net.late_pushes_to = Some((node, Duration::from_secs(20)));
        world.command(primary, Set(2))?;
        world.net.late_pushes_to = None;
        world.crash(other, Disk::Kept);
        world.pass(3_000)?;
        world.expect_service(node, Set(3), 1_000)?;
        world.net.leak = None;
        Ok(())
    };
    play("behind-and-down", quiet(), story).expect("it holds");
}

/// Such an owner gets each report twice, as the asker and as an owner. It once used only the first.
#[test]
fn an_owner_that_has_forwarded_a_write_uses_its_own_copy_of_the_report() {
    const RUNS_ONCE: &str = "a_reported_write_runs_once";
    let profiles = with(InjectedFault::ReportOnlyToAsker, quiet());
    notices(RUNS_ONCE, profiles, |world| {
        let [primary, other, node] = world.warm_up()?;
        world.net.leak = writes_stay_on(node);
        world.command(primary, Set(2))?;
        world.crash(other, Disk::Kept);
        world.pass(3_000)?;
        let write = Set(3).request(world.neighbour_key());
        let id = world.send_request(node, write, ConsistencyLevel::Quorum);
        world.pass(150)?;
        let mut first_actors = Vec::new();
        (world.data(primary)).inspect(|copy| first_actors.push(copy.actor()));
        world.crash(primary, Disk::Kept);
        world.step(Fault::Start { node: primary });
        world.pass(1_500)?;
        world.net.leak = None;
        let dot = world.await_reply(id)?.dot().expect("the write has run");
        world.demand(RUNS_ONCE, first_actors.contains(&dot.actor))
    });
}

#[test]
fn a_node_without_a_copy_must_wait_for_its_links() {
    let restart: fn(&mut World, usize) = |world, node| {
        world.crash(node, Disk::Kept);
        world.step(Fault::Start { node });
    };
    let reset: fn(&mut World, usize) = |world, node| {
        let peers = (0..world.nodes.len()).filter(|peer| *peer != node);
        peers.for_each(|peer| world.close_link(node, peer));
    };
    for fault in [restart, reset] {
        let profiles = with(InjectedFault::RefuseWithoutLinks, sharded());
        notices(PROMPT, profiles, |world| {
            let [.., outsider] = world.warm_up_sharded()?;
            for command in [Get, Set(2), Incr, Del, Push] {
                fault(world, outsider);
                world.expect_service(outsider, command, 2_000)?;
                world.pass(3_000)?;
            }
            Ok(())
        });
    }
}

#[test]
fn a_voter_that_has_stalled_must_take_over_from_a_primary_with_a_cut_link() {
    let profiles = with(InjectedFault::ShunStallingVoters, with_strikes());
    notices(SERVED, profiles, |world| {
        cut_link_beside_stalling_voter(world, false)
    });
}

/// The voter once gave the role back, and got it again, ten times a second.
#[test]
fn a_voter_that_has_stalled_keeps_the_role_although_the_report_of_a_cut_link_was_lost() {
    let story = |world: &mut World| cut_link_beside_stalling_voter(world, true);
    play("lost-report", with_strikes(), story).expect("it holds");
}

/// A node counts as stalling for some seconds after its last stall. Meanwhile it is the only node that
/// reaches both ends of a cut link.
fn cut_link_beside_stalling_voter(world: &mut World, loses_report: bool) -> Played {
    let [primary, middle, node] = world.warm_up()?;
    for value in 0..6 {
        world.command(middle, Get)?;
        world.strike(middle, Strike::Pause, Duration::from_millis(400));
        world.command(node, Set(value))?;
        world.pass(1_200)?;
    }
    world.expect_primary(primary)?;
    world.strike(node, Strike::CutFrom(primary), Duration::from_secs(8));
    let closed_at = world.now + LINK_DEADLINE;
    world.net.leak = loses_report.then_some(Leak(Some(primary), |message| {
        matches!(message, PeerMessage::Group(of)
            if matches!(**of, GroupMessage::Standing(of) if of.reach == 1))
    }));
    world.send_to_pool(0, &[(node, Incr)]);
    // The middle node hears the busy primary, and so votes for no other.
    let mut primaries = Vec::new();
    for _ in 0..30 {
        world.ask_primary(primary, IGNORED, Incr.request("other".into()));
        for _ in 0..200 {
            world.pass(1)?;
            world.net.leak.take_if(|_| world.now > closed_at);
            let inbox = world.data(middle).decisions().inbox();
            primaries.extend(inbox.primary_of(PartitionId(0)));
        }
    }
    // The middle node once gave the role back, because it had not heard of the cut link.
    primaries.dedup();
    assert!(primaries.len() <= 2, "{primaries:?}");
    Ok(())
}

/// The owner once waited 500 ms for the log, so a plain write that needed the decision took over a second.
#[test]
fn an_owner_fetches_a_decision_as_soon_as_the_primary_has_failed() {
    let story = |world: &mut World| {
        let ([primary, other, node], key) = (world.warm_up()?, &world.neighbour_key());
        world.command(node, Get)?;
        world.net.leak = Some(Leak(Some(node), |message| within_group(message).is_some()));
        world.ask_primary(primary, IGNORED, Incr.request(key.clone()));
        world.pass(20)?;
        world.strike(primary, Strike::Pause, Duration::from_secs(3));
        world.net.leak = None;
        world.fetch(node, other);
        world.pass(400)?;
        assert_eq!(
            world.read_on(node, Get, key),
            world.read_on(other, Get, key)
        );
        assert_ne!(
            world.read_on(other, Get, key),
            world.read_on(other, Get, &"none".into())
        );
        Ok(())
    };
    play("failed-primary", with_strikes(), story).expect("it holds");
}

/// The primary once decided nothing for a second, although the link to its successor had closed.
#[test]
fn a_handover_ends_with_the_link_to_the_successor() {
    let story = |world: &mut World| {
        let [primary, one, other] = world.warm_up()?;
        let (successor, node) = (one.min(other), one.max(other));
        world.cut_off(successor);
        world.with_data(primary, |data, now, effects| {
            assert!(data.fail_over(now, effects));
        });
        world.pass(50)?;
        world.close_link(primary, successor);
        world.expect_service(node, Incr, 800)
    };
    play("cut-successor", quiet(), story).expect("it holds");
}

/// The read was once given to the frozen primary again and again, until the link closed.
#[test]
fn a_torn_copy_asks_a_failed_primary_only_once() {
    let story = |world: &mut World| {
        let [primary, node, _] = world.warm_up()?;
        world.strike(primary, Strike::Pause, Duration::from_secs(4));
        let (data, key) = (world.data(node), world.pool_key(0));
        let id = data.keyspace().partition_of(&key);
        data.decisions().inbox().tears_of(id).tear(None);
        world.command(node, Get).map(drop)
    };
    play("torn-read", with_strikes(), story).expect("it holds");
}

/// A node lacks a write whose writer is silent towards it, and asks that writer first.
#[test]
fn a_silent_peer_must_not_keep_a_partition_from_being_fetched() {
    let profiles = with(InjectedFault::PullFromLatePeers, with_strikes());
    notices(PROMPT, profiles, |world| {
        let [_, writer, node] = world.warm_up()?;
        world.strike(node, Strike::CutFrom(writer), Duration::from_secs(4));
        world.send_to_pool(0, &[(writer, Set(2))]);
        world.pass(5)?;
        world.fetch(node, writer);
        world.pass(700)?;
        world.command(node, Get)?;
        world.pass(300)?;
        let [written, fetched] = [writer, node].map(|of| {
            let mut clocks = Vec::new();
            world
                .data(of)
                .inspect(|copy| clocks.push(copy.clock().clone()));
            clocks
        });
        world.demand(PROMPT, written == fetched)
    });
}

/// All writes of a group's actor were lost with one disk, and only a context still names that actor. Such a
/// context once stayed for good.
#[test]
fn the_context_of_a_lost_group_is_removed() {
    let story = |world: &mut World| {
        let [_, node, _] = world.warm_up()?;
        let lost = ActorId {
            node: NodeId(99),
            incarnation: 1,
        };
        let context = Some(VersionVector::from_iter([(lost, 2)]).into());
        let (key, value) = ("key".into(), "value".into());
        world.request(
            node,
            Request::Put {
                key,
                value,
                context,
            },
            ConsistencyLevel::Quorum,
        )?;
        assert_eq!(world.data(node).stats().rows_residual, 1);
        Ok(())
    };
    play("lost-group", quiet(), story).expect("it holds");
}

/// A node misses a write, and cannot fetch it. Returns the primary, another node, and that node.
fn fall_behind(world: &mut World) -> Result<[usize; 3], crate::Failure> {
    let [primary, other, node] = world.warm_up()?;
    world.net.leak = rows_are_lost(node);
    world.command(primary, Set(2))?;
    world.pass(1_000)?;
    Ok([primary, other, node])
}

#[test]
fn a_node_that_is_catching_up_must_not_wait_for_replies_in_its_own_log() {
    notices(
        PROMPT,
        with(InjectedFault::AwaitOwnCopy, quiet()),
        |world| {
            let [.., node] = fall_behind(world)?;
            world.expect_service(node, Set(3), 1_000)?;
            for command in [Incr, Get, Del, Get, Set(4)] {
                world.expect_service(node, command, 100)?;
            }
            world.net.leak = None;
            Ok(())
        },
    );
}

/// The write becomes a decision just as the primary freezes, and the node then catches up.
#[test]
fn the_write_of_an_owner_must_not_wait_until_the_link_of_a_frozen_primary_closes() {
    notices(
        PROMPT,
        with(InjectedFault::AwaitClosedLink, quiet()),
        |world| {
            let [primary, _, node] = fall_behind(world)?;
            world.command(node, Get)?;
            world.nodes[primary].paused_until = world.now + Duration::from_secs(4);
            let succeeded = world.pool.succeeded;
            world.send_to_pool(0, &[(node, Set(3))]);
            world.pass(5)?;
            world.net.leak = None;
            world.pass(995)?;
            world.demand(PROMPT, world.pool.succeeded > succeeded)
        },
    );
}

/// Such a read once waited 10 ms for a push that could not come.
#[test]
fn a_node_fetches_the_writes_from_behind_a_cut_link_at_once() {
    let story = |world: &mut World| {
        let [_, writer, reader] = world.warm_up()?;
        world.strike(reader, Strike::CutFrom(writer), Duration::from_secs(8));
        world.command(writer, Set(2))?;
        world.pass(3_000)?;
        let mut times = Vec::new();
        for value in 3..24 {
            world.command(writer, Set(value))?;
            times.push(world.command(reader, Get)?);
            world.pass(130)?;
        }
        // The network delays a few messages for much longer.
        times.sort();
        assert!(
            times[times.len() / 2] < Duration::from_millis(5),
            "{times:?}"
        );
        Ok(())
    };
    play("behind-a-cut", with_strikes(), story).expect("it holds");
}

impl World {
    /// The first node is cut off, and each of the nodes takes 100 writes meanwhile. The first node returns a
    /// second after the last write.
    fn write_in_isolation(&mut self, nodes: &[usize], key: &Bytes) -> Played {
        self.strike(nodes[0], Strike::CutOff, Duration::from_secs(6));
        for _ in 0..100 {
            nodes
                .iter()
                .for_each(|node| self.push_unawaited(*node, key));
            self.pass(50)?;
        }
        Ok(())
    }

    /// A node misses 100 pushes of a writer, and is excused.
    fn miss_pushes(&mut self, node: usize, writer: usize) -> Played {
        let key = self.neighbour_key();
        self.net.leak = rows_are_lost(node);
        (0..100).for_each(|_| self.push_unawaited(writer, &key));
        self.pass(700)?;
        self.net.leak = None;
        Ok(())
    }

    /// Pushes an item on the copy of a node, at `write=one`.
    fn push_alone(&mut self, node: usize, key: &Bytes) {
        let alone = Consistency {
            write: ConsistencyLevel::One,
            ..Consistency::default()
        };
        self.with_data(node, |data, now, effects| {
            data.submit(now, Push.request(key.clone()), alone, || IGNORED, effects);
        });
    }

    /// Pushes an item through a node, and ignores the reply.
    fn push_unawaited(&mut self, node: usize, key: &Bytes) {
        let request = Push.request(key.clone());
        self.with_data(node, |data, now, effects| {
            data.submit(now, request, Consistency::default(), || IGNORED, effects);
        });
    }
}

/// The nodes need about ten seconds to fetch 100 writes.
fn with_slow_fetches(mut profile: Profile) -> Profile {
    (profile.sync_rate, profile.options.delta_bytes) = (Profile::strikes().sync_rate, 1_024);
    profile
}

/// The entries of a primary name its plain writes, and a voter stores an entry only when it has those writes.
#[test]
fn a_returning_owner_becomes_the_primary_only_when_another_voter_has_its_writes() {
    let story = |world: &mut World| {
        let [node, second, ..] = world.warm_up_sharded()?;
        let key = world.neighbour_key();
        world.write_in_isolation(&[node], &key)?;
        for _ in 0..400 {
            world.expect_service(second, Incr, 1_000)?;
            world.pass(50)?;
        }
        let id = world.data(second).keyspace().partition_of(&key);
        let primary = world.data(second).decisions().inbox().primary_of(id);
        assert_eq!(primary, Some(world.nodes[node].id));
        Ok(())
    };
    play("returning-owner", with_slow_fetches(sharded()), story).expect("it holds");
}

/// The primary could fetch the writes of a returning node five times as fast as the third voter. The returning
/// node stores no entry either, because it lacks the writes of the others.
#[test]
fn a_primary_must_not_fetch_a_backlog_faster_than_its_followers() {
    let profiles = with(InjectedFault::OutrunFollowers, with_slow_fetches(quiet()));
    notices(PROMPT, profiles, |world| {
        let [primary, second, node] = world.warm_up()?;
        for (node, rate) in [(primary, 10_000), (node, 500)] {
            let tuning = Tuning {
                consistency: Consistency::default(),
                timeout: Duration::from_secs(2),
                sync_interval: Duration::from_secs(1),
                sync_rate: NonZeroU64::new(rate).expect("above zero"),
                evict_after: Duration::MAX,
            };
            world.data(node).tune(world.now_at(node), &tuning);
        }
        world.write_in_isolation(&[node, second], &world.neighbour_key())?;
        for _ in 0..8 {
            world.pass(2_000)?;
            world.expect_service(second, Incr, 2_500)?;
        }
        Ok(())
    });
}

/// The returning node is the preferred one of the two other voters.
#[test]
fn a_primary_must_not_hand_over_to_a_node_with_a_backlog() {
    let profiles = with(InjectedFault::HandOverToBacklog, with_slow_fetches(quiet()));
    notices(PROMPT, profiles, |world| {
        let [primary, one, other] = world.warm_up()?;
        let (node, second) = (one.min(other), one.max(other));
        world.write_in_isolation(&[node], &world.neighbour_key())?;
        world.pass(2_500)?;
        world.with_data(primary, |data, now, effects| {
            assert!(data.fail_over(now, effects));
        });
        for _ in 0..10 {
            world.pass(300)?;
            world.expect_service(second, Incr, 2_500)?;
        }
        Ok(())
    });
}

/// The primary misses 100 pushes, and needs about ten seconds to fetch them.
#[test]
fn a_primary_that_is_far_behind_must_hand_over() {
    for profile in [quiet(), sharded()] {
        let profiles = with(InjectedFault::LeadFromBehind, with_slow_fetches(profile));
        notices(PROMPT, profiles, |world| {
            let [primary, second] = if world.plan.profile.may_be_sharded {
                world
                    .warm_up_sharded()
                    .map(|[first, second, ..]| [first, second])?
            } else {
                world.warm_up().map(|[first, second, _]| [first, second])?
            };
            world.miss_pushes(primary, second)?;
            for _ in 0..100 {
                world.expect_service(second, Incr, 1_000)?;
                world.pass(200)?;
            }
            Ok(())
        });
    }
}

/// The merge takes twice as long as a command usually waits. Such commands once got `BUSY` and `NOTREADY`.
#[test]
fn the_commands_of_a_returning_node_must_wait_for_the_merge() {
    for command in [Get, Set(2), Incr] {
        let mut profile = with_slow_fetches(quiet());
        profile.sync_rate = NonZeroU64::new(profile.sync_rate.get() / 3).expect("above zero");
        let profiles = with(InjectedFault::RefuseBesideBacklog, profile);
        notices(PROMPT, profiles, |world| {
            let [_, second, node] = world.warm_up()?;
            world.write_in_isolation(&[node, second], &world.neighbour_key())?;
            world.pass(3_000)?;
            let succeeded = world.pool.succeeded;
            world.send_to_pool(0, &[(node, command)]);
            world.pass(55_000)?;
            world.demand(PROMPT, world.pool.succeeded > succeeded)
        });
    }
}

/// Only the primary reaches both other voters, so neither can take over. The decision once got `BUSY`.
#[test]
fn a_decision_must_wait_for_a_primary_that_is_far_behind_and_stays() {
    let profiles = with(
        InjectedFault::RefuseBesideBacklog,
        with_slow_fetches(quiet()),
    );
    notices(PROMPT, profiles, |world| {
        let [primary, second, third] = world.warm_up()?;
        world.miss_pushes(primary, second)?;
        world.strike(second, Strike::CutFrom(third), Duration::from_secs(40));
        world.pass(2_000)?;
        let succeeded = world.pool.succeeded;
        world.send_to_pool(0, &[(third, Incr)]);
        world.pass(30_000)?;
        world.demand(PROMPT, world.pool.succeeded > succeeded)
    });
}

/// Another node keeps writing faster than the node fetches. No read of the system partition can leave its node,
/// just as no decision can leave a primary whose followers are behind too.
#[test]
fn a_copy_that_never_catches_up_must_still_become_current() {
    let profiles = with(
        InjectedFault::AwaitLatestSnapshot,
        with_slow_fetches(quiet()),
    );
    notices(PROMPT, profiles, |world| {
        let [writer, _, node] = world.warm_up()?;
        let key = |number: u32| Bytes::from([SYSTEM_KEY, number.to_string().as_bytes()].concat());
        let write = |world: &mut World, number| {
            world.send_request(writer, Set(2).request(key(number)), ConsistencyLevel::One);
        };
        world.net.leak = rows_are_lost(node);
        world.push_unawaited(writer, &world.neighbour_key());
        (0..10).for_each(|number| write(world, number));
        world.pass(700)?;
        world.net.leak = Some(Leak(Some(node), |message| {
            matches!(message.parts(), [PeerMessage::Push { .. }, ..])
        }));
        let read = world.send_request(node, Request::Get { key: key(0) }, ConsistencyLevel::Quorum);
        for number in 100..210 {
            write(world, number);
            world.pass(100)?;
        }
        world.net.leak = None;
        world.demand(
            PROMPT,
            matches!(world.replies[read], Some(Reply::Value(Some(_)))),
        )
    });
}

/// No copy has both the backlog of the returning node and the writes of the majority, so a read that had to
/// find both once got an error.
#[test]
fn a_message_of_a_returning_node_delays_no_read_on_the_others() {
    let story = |world: &mut World| {
        let [_, second, node] = world.warm_up()?;
        let key = world.neighbour_key();
        world.write_in_isolation(&[node, second], &key)?;
        for _ in 0..20 {
            world.pass(200)?;
            world.push_alone(node, &key);
            world.publish(node, &key);
            world.expect_service(second, Get, 500)?;
        }
        Ok(())
    };
    play("returning-publisher", with_slow_fetches(quiet()), story).expect("it holds");
}
