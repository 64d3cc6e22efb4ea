//! Stories of commands that a node without a copy forwards to an owner which then fails.

use std::time::Duration;

use netdb_core::object::{CollectionKind, Object};
use netdb_node::replication::ConsistencyLevel::{Quorum, StrictQuorum};
use netdb_node::replication::{
    Change, CollectionRead, ExpiryCondition, PeerMessage, Reply, Request, WithinGroup,
};
use netdb_store::InjectedFault;

use super::{FAULTS, Failing, INVARIANT, PROMPT, rows_are_lost};
use crate::canaries::{FAILOVER_MS, Played, notices, play, sharded, with};
use crate::clients::pool::Command::{
    self, Add, Del, Get, GetField, GetSet, Incr, IsMember, Length, Push, PushInScript, Remove, Set,
    SetField,
};
use crate::clients::pool::IGNORED;
use crate::plan::{Disk, Fault, Profile};
use crate::world::World;
use crate::world::group::within_group;
use crate::world::net::{LINK_DEADLINE, Leak};
use crate::world::strikes::Strike;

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
pub(super) fn writes_stay_on(node: usize) -> Option<Leak> {
    Some(Leak(Some(node), |message| {
        message.is_kept() || matches!(message, PeerMessage::Ran(..) | PeerMessage::Forwarded(..))
    }))
}

/// The owner makes a write and fails. A second owner repeats the write, and a client deletes the key.
/// Then the first owner returns. The clock of its machine is ahead by `ms`.
fn delete_a_repeated_write(world: &mut World, fault: Failing, ms: i64) -> Played {
    let [owner, second, third, outsider] = world.warm_up_sharded()?;
    world.step(Fault::Jump { node: owner, ms });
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
        delete_a_repeated_write(world, FAULTS[0], 0)
    });
    for fault in &FAULTS[1..] {
        let story = |world: &mut World| delete_a_repeated_write(world, *fault, 0);
        play("first-run", sharded(), story).expect("it holds");
    }
}

#[test]
fn a_first_run_is_recognised_although_the_clock_of_its_machine_is_ahead() {
    let profile = Profile {
        agreeing: true,
        ..sharded()
    };
    for fault in FAULTS {
        let story = |world: &mut World| delete_a_repeated_write(world, fault, 960_000);
        play("first-run-ahead", profile.clone(), story).expect("it holds");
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

/// All reports of a write are lost, and its owner seems to have failed. A second run once answered 0.
#[test]
fn an_owner_that_seems_to_have_failed_is_asked_for_its_report() {
    use PeerMessage::{Forwarded, Lease, Ran, RanFor};
    let played = play("living-owner", sharded(), |world| {
        let [owner, .., outsider] = world.warm_up_sharded()?;
        world.command(outsider, Del)?;
        world.plan.profile.has_strikes = true;
        world.net.leak = Some(Leak(Some(owner), |message| {
            matches!(message, Ran(..) | RanFor(..) | Forwarded(..))
        }));
        world.send_to_pool(0, &[(outsider, Add)]);
        world.pass(20)?;
        world.net.leak = Some(Leak(Some(owner), |message| matches!(message, Lease(_))));
        world.pass(1_500)?;
        assert!(!world.is_pool_client_waiting(0));
        Ok(())
    });
    played.expect("it holds");
}

/// An owner runs a write, which reaches all but its asker, and dies. Then there is another `leak`.
fn lose_a_report(world: &mut World, leak: Option<Leak>) -> Played {
    let [owner, second, _, outsider] = world.warm_up_sharded()?;
    world.net.leak = Some(Leak(Some(owner), |message| {
        matches!(message, PeerMessage::Ran(..) | PeerMessage::Forwarded(..))
    }));
    world.send_to_pool(0, &[(outsider, Set(2))]);
    world.pass(5)?;
    world.crash(owner, Disk::Kept);
    world.net.leak = leak;
    expect_first_run(world, owner, second)
}

/// The first owner's reports and pushes are lost with its streams, and it dies when another owner has
/// fetched the write.
#[test]
fn an_owner_that_has_fetched_a_write_must_not_run_it_again() {
    use PeerMessage::{Forwarded, Push, Ran, RanFor};
    let profiles = with(InjectedFault::FetchWithoutReports, sharded());
    notices(RUNS_ONCE, profiles, |world| {
        let [owner, second, _, outsider] = world.warm_up_sharded()?;
        world.net.leak = Some(Leak(Some(owner), |message| {
            matches!(message, Push { .. } | Ran(..) | RanFor(..) | Forwarded(..))
        }));
        world.send_to_pool(0, &[(outsider, Set(2))]);
        world.pass(5)?;
        world.net.leak = Some(Leak(Some(owner), |message| {
            matches!(message, Push { .. } | Ran(..) | Forwarded(..))
        }));
        world.fetch(second, owner);
        world.pass(200)?;
        assert!(world.is_pool_client_waiting(0));
        world.crash(owner, Disk::Kept);
        expect_first_run(world, owner, second)
    });
}

/// The asker once preferred the next owner in the list, which ran the write again.
#[test]
fn a_withdrawn_write_goes_to_the_owner_that_has_it() {
    let story = |world: &mut World| {
        let [owner, second, third, outsider] = world.warm_up_sharded()?;
        world.net.cut = Some((owner, second));
        world.send_to_pool(0, &[(outsider, Set(2))]);
        world.pass(5)?;
        world.crash(owner, Disk::Kept);
        expect_first_run(world, owner, third)
    };
    play("holder", sharded(), story).expect("it holds");
}

/// The owner is cut off only from the asker, and its pushes are lost. The next owner once waited for them
/// without fetching them, and then ran the write again.
#[test]
fn an_owner_fetches_a_first_run_that_was_reported() {
    let story = |world: &mut World| {
        let [owner, second, _, outsider] = world.warm_up_sharded()?;
        world.net.leak = Some(Leak(Some(owner), |message| {
            matches!(message, PeerMessage::Push { .. })
        }));
        world.send_to_pool(0, &[(outsider, Set(2))]);
        world.pass(5)?;
        world.step(Fault::Cut(Some((owner, outsider))));
        world.pass(200)?;
        expect_first_run(world, owner, second)
    };
    play("fetched-run", sharded(), story).expect("it holds");
}

/// Cuts the link between the node without a copy and the primary for one write, which goes to the second
/// owner. Returns the owners, and last the node without a copy.
fn turn_from_the_primary(world: &mut World) -> Result<[usize; 4], crate::Failure> {
    let nodes @ [primary, .., outsider] = world.warm_up_sharded()?;
    world.step(Fault::Cut(Some((primary, outsider))));
    world.command(outsider, Set(2))?;
    world.step(Fault::Cut(None));
    Ok(nodes)
}

/// The asker once stayed with the owner that had stood in for the primary. When that owner failed, its
/// report of a `DEL` said 1, although the referee had counted another `DEL` first.
#[test]
fn an_asker_must_return_to_the_primary() {
    let profiles = with(InjectedFault::KeepChosenOwner, sharded());
    notices(RUNS_ONCE, profiles, |world| {
        let [primary, second, _, outsider] = turn_from_the_primary(world)?;
        world.pass(15_000)?;
        assert_eq!(world.pool_owners(0)[0], primary);
        world.command(outsider, Set(3))?;
        expect_first_run(world, primary, second)
    });
}

#[test]
fn an_asker_must_not_avoid_the_primary_after_its_own_absence() {
    let profiles = with(InjectedFault::BlameAfterAbsence, sharded());
    notices(RUNS_ONCE, profiles, |world| {
        let [primary, second, _, outsider] = world.warm_up_sharded()?;
        world.net.leak = Some(Leak(Some(outsider), |_| true));
        world.send_to_pool(0, &[(outsider, Set(2))]);
        world.pass(600)?;
        world.net.leak = None;
        world.strike(outsider, Strike::Reset, Duration::ZERO);
        world.pass(2_000)?;
        world.command(outsider, Set(3))?;
        expect_first_run(world, primary, second)
    });
}

/// The first run loses its report and its pushes, and reaches the next owner on a new stream.
#[test]
fn a_push_that_is_sent_again_brings_its_report() {
    let played = play("report-again", sharded(), |world| {
        let [primary, second, _, outsider] = world.warm_up_sharded()?;
        world.command(outsider, Del)?;
        world.plan.profile.has_strikes = true;
        world.net.leak = Some(Leak(Some(primary), |message| {
            use PeerMessage::{Push, Ran, RanFor};
            matches!(message, Push { .. } | Ran(..) | RanFor(..))
        }));
        world.send_to_pool(0, &[(outsider, SetField(1))]);
        world.pass(20)?;
        world.net.leak = Some(Leak(Some(outsider), |message| {
            matches!(message, PeerMessage::Forwarded(..))
        }));
        world.strike(primary, Strike::Reset, Duration::ZERO);
        world.pass(100)?;
        world.crash(primary, Disk::Kept);
        world.net.leak = None;
        world.pass(1_500)?;
        assert!(!world.is_pool_client_waiting(0));
        world.command(second, GetField).map(drop)
    });
    played.expect("it holds");
}

#[test]
fn an_owner_must_report_a_corrected_reply() {
    let profiles = with(InjectedFault::KeepFirstReport, sharded());
    notices(INVARIANT, profiles, |world| {
        let [primary, second, _, outsider] = turn_from_the_primary(world)?;
        world.pass(5_000)?;
        world.command(outsider, Set(3))?;
        world.net.leak = Some(Leak(Some(second), |message| {
            matches!(message, PeerMessage::Forwarded(..))
        }));
        world.plan.profile.has_strikes = true;
        let checked = world.pool.checked;
        world.send_to_pool(0, &[(outsider, Del), (primary, Del)]);
        world.pass(20)?;
        world.strike(second, Strike::Kill, Duration::from_secs(5));
        world.pass(1_500)?;
        assert_eq!(world.pool.checked, checked + 2, "a command was excused");
        Ok(())
    });
}

/// The client must get its reply, and a `survivor` must have only the write that the `owner` has made.
fn expect_first_run(world: &mut World, owner: usize, survivor: usize) -> Played {
    let first_owner = world.nodes[owner].id;
    world.pass(1_000)?;
    assert!(!world.is_pool_client_waiting(0));
    let (read, data) = (
        Request::Inspect {
            key: world.pool_key(0),
        },
        world.data(survivor),
    );
    let (now, me) = (world.now_at(survivor), data.view().me);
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

/// The idle owners once noticed the failure only when the link closed, and the decision took 2.6 s.
#[test]
fn a_decision_through_a_node_without_a_copy_outruns_the_closing_of_a_link() {
    let story = |world: &mut World| {
        let [primary, .., outsider] = world.warm_up_sharded()?;
        world.plan.profile.has_strikes = true;
        world.strike(primary, Strike::Pause, Duration::from_secs(5));
        let began = world.now;
        world.command(outsider, Incr)?;
        if world.now - began >= LINK_DEADLINE {
            world.fail(PROMPT, format!("INCR took {:?}", world.now - began));
        }
        world.pass(100)
    };
    play("outsider-decision", sharded(), story).expect("it holds");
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

/// The owner is well, and its link is up again before the asker has missed it. The owner confirms the
/// withdrawal, so a write does not wait for the end of its permit.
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
            world.pass(500)?;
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

/// The asker had withdrawn requests from every owner, and once kept asking the dead one.
#[test]
fn the_owner_that_has_failed_last_is_asked_last() {
    let story = |world: &mut World| {
        let [owner, .., outsider] = world.warm_up_sharded()?;
        world.net.leak = Some(Leak(Some(outsider), |_| true));
        world.send_to_pool(0, &[(outsider, Get)]);
        world.pass(1_200)?;
        world.net.leak = None;
        world.pass(1_000)?;
        world.plan.profile.has_strikes = true;
        for node in [owner, world.pool_owners(0)[1], world.pool_owners(0)[2]] {
            world.strike(node, Strike::Pause, Duration::from_millis(1_500));
            world.command(outsider, Get)?;
            world.pass(1_600)?;
        }
        Ok(())
    };
    play("failed-last", sharded(), story).expect("it holds");
}

const STRICT: &str = "a_strict_quorum_needs_a_majority";

/// The asker and one owner are cut off together, so the withdrawn write returns to that owner.
#[test]
fn a_write_that_has_run_before_must_still_have_its_quorum() {
    let profiles = with(InjectedFault::TrustEarlierRun, sharded());
    notices(STRICT, profiles, |world| {
        let [owner, second, third, outsider] = world.warm_up_sharded()?;
        let (side, one_way) = (vec![owner, outsider], false);
        world.step(Fault::Partition { side, one_way });
        let id = world.send_request(outsider, Set(2).request(world.pool_key(0)), StrictQuorum);
        world.pass(20)?;
        let link = |world: &mut World, node, peer: usize, is_up| {
            let id = world.nodes[peer].id;
            world.act(node, |process, now| process.link(now, id, is_up));
        };
        // A new stream makes the asker withdraw the write.
        link(world, outsider, owner, true);
        for node in [owner, outsider] {
            link(world, node, second, false);
            link(world, node, third, false);
            world.pass(400)?;
        }
        let reply = world.await_reply(id)?;
        world.demand(STRICT, matches!(reply, Reply::Failed(_)))
    });
}

/// A client that repeated such a deletion after its timeout once got 0 in place of an error.
#[test]
fn a_deletion_that_only_one_owner_has_is_never_acknowledged_by_a_strict_quorum() {
    let story = |world: &mut World| {
        let [owner, ..] = world.warm_up_sharded()?;
        world.command(owner, Del)?;
        world.command(owner, Add)?;
        world.cut_off(owner);
        for _ in 0..5 {
            let id = world.send_request(owner, Remove.request(world.pool_key(0)), StrictQuorum);
            let reply = world.await_reply(id)?;
            world.demand(STRICT, matches!(reply, Reply::Failed(_)))?;
        }
        world.step(Fault::Heal);
        world.pass(20_000)?;
        world
            .request(owner, Remove.request(world.pool_key(0)), StrictQuorum)
            .map(drop)
    };
    play("repeated-deletion", sharded(), story).expect("it holds");
}

/// The answers to a node without a copy are lost with its streams, after the key was deleted.
#[test]
fn an_expiry_through_a_node_without_a_copy_must_run_once() {
    notices(
        RUNS_ONCE,
        with(InjectedFault::RepeatPushes, sharded()),
        |world| {
            let [.., outsider] = world.warm_up_sharded()?;
            let key = world.pool_key(0);
            let change = Change::End {
                at_ms: 1,
                only_if: ExpiryCondition::Any,
            };
            world.net.leak = Some(Leak(None, |message| {
                matches!(message, PeerMessage::Forwarded(..))
                    || matches!(within_group(message), Some(WithinGroup::Results(_)))
            }));
            let id = world.send_request(outsider, Request::Update { key, change }, Quorum);
            world.pass(150)?;
            world.net.leak = None;
            world.recover(outsider, Strike::Reset);
            let reply = world.await_reply(id)?;
            world.demand(RUNS_ONCE, matches!(reply, Reply::Changed(of) if of.done))
        },
    );
}

/// The primary freezes with a write that no other owner has, just after it has answered a decision. Reads
/// through the asking node once waited for that write, and failed.
#[test]
fn a_reply_makes_no_read_wait_for_a_write_that_only_the_primary_has() {
    let story = |world: &mut World| {
        let [primary, .., outsider] = world.warm_up_sharded()?;
        world.net.leak = rows_are_lost(primary);
        world.send_to_pool(0, &[(outsider, Incr)]);
        while !world.data(primary).has_pending_decision(&world.pool_key(0)) {
            world.run_until(world.now + Duration::from_micros(20))?;
        }
        world.run_until(world.now + Duration::from_micros(100))?;
        world.send_request(primary, Set(1).request(world.neighbour_key()), Quorum);
        world.pass(20)?;
        assert!(!world.is_pool_client_waiting(0));
        world.nodes[primary].paused_until = world.now + Duration::from_secs(4);
        world.net.leak = None;
        let took = world.command(outsider, Get)?;
        world.demand(PROMPT, took < Duration::from_secs(1))
    };
    play("told-writes", sharded(), story).expect("it holds");
}

/// The second owner once began to miss the first one only when the write had waited for it again.
#[test]
fn a_withdrawn_write_does_not_wait_for_its_first_owner_twice() {
    let played = play("withdrawn-once", sharded(), |world| {
        let [owner, .., outsider] = world.warm_up_sharded()?;
        world.strike(
            owner,
            Strike::CutOffExcept(outsider),
            Duration::from_secs(5),
        );
        let waited = world.command(outsider, Set(2))?;
        assert!(waited < Duration::from_millis(500), "{waited:?}");
        Ok(())
    });
    played.expect("it holds");
}

#[test]
fn a_command_must_leave_an_owner_that_has_lost_the_majority() {
    let profiles = with(InjectedFault::AskIsolatedOwners, sharded());
    notices(PROMPT, profiles, |world| {
        let [owner, second, _, outsider] = world.warm_up_sharded()?;
        let checked = world.pool.checked;
        world.strike(
            owner,
            Strike::CutOffExcept(outsider),
            Duration::from_secs(60),
        );
        let waited = world.command(outsider, Set(2))?;
        if waited >= Duration::from_secs(1) {
            world.fail(PROMPT, format!("the write has taken {waited:?}"));
        }
        world.command(second, Get)?;
        assert_eq!(world.pool.checked, checked + 2, "a command was excused");
        Ok(())
    });
}

/// Lets the round trip between all nodes grow beyond the length of a lease, while clients use each node.
fn congest(world: &mut World) -> Played {
    for node in (0..4).cycle().take(12) {
        world.net.backlog += Duration::from_millis(25);
        world.command(node, Get)?;
        world.pass(200)?;
    }
    Ok(())
}

#[test]
fn a_forwarded_write_must_begin_although_the_links_are_congested() {
    let profiles = with(InjectedFault::IgnoreCongestion, sharded());
    notices(PROMPT, profiles, |world| {
        let [_, second, _, outsider] = world.warm_up_sharded()?;
        congest(world)?;
        let checked = world.pool.checked;
        world.command(outsider, Set(2))?;
        world.command(second, Get)?;
        world.demand(PROMPT, world.pool.checked == checked + 2)
    });
}

#[test]
fn a_write_outlasts_an_owner_that_stalls_just_after_a_congestion() {
    for pause_ms in [1_400, 1_700, 2_000, 4_000] {
        let story = |world: &mut World| {
            let [node, other, _, outsider] = world.warm_up_sharded()?;
            congest(world)?;
            world.net.backlog = Duration::ZERO;
            world.pass(700)?;
            let (checked, length) = (world.pool.checked, Duration::from_millis(pause_ms));
            world.step(Fault::Pause { node, length });
            world.command(outsider, Set(2))?;
            world.command(outsider, Set(3))?;
            world.pass(4_000)?;
            world.command(other, Get)?;
            world.demand(PROMPT, world.pool.checked == checked + 3)
        };
        play("long-permit", sharded(), story).expect("it holds");
    }
}

/// A node without a lease gets clocks with each answer. On a congested link, each of those answers once
/// carried all repeated writes.
#[test]
fn an_owner_is_not_told_of_a_repeated_write_again_and_again() {
    let story = |world: &mut World| {
        let [node, second, third, outsider] = world.warm_up_sharded()?;
        let length = Duration::from_millis(1_500);
        world.step(Fault::Pause { node, length });
        world.command(outsider, Set(2))?;
        world.pass(3_000)?;
        world.step(Fault::Cut(Some((second, third))));
        world.command(second, Set(3))?;
        world.net.backlog = Duration::from_millis(150);
        world.pass(2_000)?;
        let answers = world.lease_answers_for(third);
        let snapshots = Vec::from_iter(answers.filter_map(|of| of.grant.as_ref()?.copies.as_ref()));
        assert!(!snapshots.is_empty());
        assert!(
            snapshots
                .into_iter()
                .flatten()
                .all(|copy| copy.repeated.is_empty())
        );
        Ok(())
    };
    play("repeated-once", sharded(), story).expect("it holds");
}

/// The referee has the first run, and once took it for the write of another client.
#[test]
fn a_repeated_write_does_not_lose_its_count_to_its_own_first_run() {
    for (before, repeated) in [(Del, Add), (Add, Remove), (Set(2), Del)] {
        let story = |world: &mut World| {
            let [owner, second, _, outsider] = world.warm_up_sharded()?;
            world.command(second, Del)?;
            world.command(second, before)?;
            world.net.leak = writes_stay_on(owner);
            let id = world.send_request(outsider, repeated.request(world.pool_key(0)), Quorum);
            world.pass(5)?;
            world.step(Fault::Cut(Some((owner, outsider))));
            world.net.leak = Some(Leak(None, |message| {
                matches!(message, PeerMessage::Delta(_))
            }));
            let is_counted = match world.await_reply(id)? {
                Reply::Altered(result) => result.count == 1,
                reply => matches!(reply, Reply::Deleted(Some(_))),
            };
            world.demand(INVARIANT, is_counted)
        };
        play("own-first-run", sharded(), story).expect("it holds");
    }
}

/// An owner makes a deletion and stalls. A second owner repeats the deletion, a client writes the key again,
/// and then the first run reaches the referee: in its old stream, or sent again on a new one.
fn write_after_a_repeated_write(
    world: &mut World,
    [first, deletion, later, read]: [Command; 4],
    is_sent_again: bool,
) -> Played {
    let [owner, second, third, outsider] = world.warm_up_sharded()?;
    world.command(second, Del)?;
    world.command(second, first)?;
    let (checked, length) = (world.pool.checked, Duration::from_secs(5));
    if is_sent_again {
        world.net.leak = writes_stay_on(owner);
    } else {
        world.cut_off(owner);
        (world.net.one_way, world.net.stalled) = (true, Some(Vec::new()));
    }
    world.send_to_pool(0, &[(outsider, deletion)]);
    world.pass(5)?;
    world.step(Fault::Pause {
        node: owner,
        length,
    });
    (world.net.leak, world.net.side) = Default::default();
    while world.is_pool_client_waiting(0) {
        world.pass(1)?;
    }
    world.command(third, later)?;
    world.pass(3_000)?;
    world.resume_streams();
    world.pass(5_000)?;
    world.command(second, read)?;
    assert_eq!(world.pool.checked, checked + 3, "a command was excused");
    Ok(())
}

#[test]
fn the_first_run_of_a_repeated_deletion_must_not_remove_a_later_write() {
    for (commands, is_sent_again) in [
        ([Set(1), Del, Set(2), Get], true),
        ([Set(1), Del, Incr, Get], false),
        ([Add, Remove, Add, IsMember], true),
        ([Add, Del, Add, IsMember], false),
        ([Push, Del, PushInScript, Length], false),
    ] {
        let profiles = with(InjectedFault::ReviewWithdrawnRuns, sharded());
        notices(INVARIANT, profiles, |world| {
            write_after_a_repeated_write(world, commands, is_sent_again)
        });
    }
}

#[test]
fn the_first_run_of_a_repeated_set_must_not_replace_a_later_write() {
    for later in [Incr, GetSet(3), Set(3), Del] {
        for is_sent_again in [true, false] {
            let story = |world: &mut World| {
                write_after_a_repeated_write(world, [Set(1), Set(2), later, Get], is_sent_again)
            };
            play("repeated-set", sharded(), story).expect("it holds");
        }
    }
}

/// The asker withdraws a `SET` that has run, and the withdrawal reaches the primary before the push does. The
/// `SET` once merged with the decision, which had the later timestamp and had not seen the value.
#[test]
fn a_withdrawn_set_is_ordered_after_a_decision_that_has_missed_it() {
    let story = |world: &mut World| {
        let [primary, owner, _, outsider] = world.warm_up_sharded()?;
        // The asker stays with the owner that has stood in for the primary.
        let stall = Strike::Stall(Some(primary));
        world.strike(outsider, stall, Duration::from_millis(700));
        world.command(outsider, Set(1))?;
        world.pass(5_000)?;
        let checked = world.pool.checked;
        world.plan.profile.has_strikes = true;
        world.nodes[primary].skew_ms += 200;
        world.strike(owner, stall, Duration::from_millis(100));
        world.nodes[primary].struck = None;
        world.send_to_pool(0, &[(outsider, Set(2)), (primary, GetSet(3))]);
        world.pass(70)?;
        world.nodes[primary].skew_ms -= 200;
        world.close_link(outsider, owner);
        world.pass(2_000)?;
        world.command(primary, Get)?;
        assert_eq!(world.pool.checked, checked + 3, "a command was excused");
        Ok(())
    };
    play("withdrawn-set", sharded(), story).expect("it holds");
}

/// An owner's streams stall while its own client and an asker write one element. The referee once took the
/// client's write for the first run of the asker's, and let both count the element as new.
#[test]
fn a_write_beside_a_repeated_one_is_counted_by_the_referee() {
    for [own, repeated, read] in [[Add, Add, IsMember], [SetField(1), SetField(2), GetField]] {
        let story = |world: &mut World| {
            let [primary, owner, third, outsider] = world.warm_up_sharded()?;
            // The asker stays with the owner that has stood in for the primary.
            world.strike(
                outsider,
                Strike::Stall(Some(primary)),
                Duration::from_millis(700),
            );
            world.command(outsider, Del)?;
            world.pass(5_000)?;
            let checked = world.pool.checked;
            world.plan.profile.has_strikes = true;
            world.strike(owner, Strike::Stall(None), Duration::from_millis(700));
            world.send_to_pool(0, &[(owner, own), (outsider, repeated)]);
            world.pass(2_000)?;
            world.command(third, read)?;
            assert_eq!(world.pool.checked, checked + 3, "a command was excused");
            Ok(())
        };
        play("beside-repeated", sharded(), story).expect("it holds");
    }
}
