//! Voters that lose their power while another voter is away (R64).

use netdb_node::replication::WithinGroup;
use netdb_raft::{Content, RaftMessage};
use netdb_store::InjectedFault;

use crate::canaries::{FAILOVER_MS, GIVEN_UP_MS, Played, notices, play, quiet, with};
use crate::clients::ledger::LedgerUse::Count;
use crate::plan::{Disk, Fault};
use crate::world::World;
use crate::world::group::within_group;
use crate::world::net::Leak;

/// Kills a voter. Returns the primary, the other voter that runs, and the killed one.
fn leave_two(world: &mut World) -> [usize; 3] {
    let (cast, disk) = (world.cast(), Disk::Kept);
    world.step(Fault::Crash {
        node: cast[2],
        disk,
    });
    cast
}

#[test]
fn two_of_three_decide_whichever_of_them_reboots() {
    let held = play("reboots", quiet(), |world| {
        let [one, other, _] = leave_two(world);
        world.pass(FAILOVER_MS)?;
        for rebooted in [&[other][..], &[one], &[one, other]] {
            world.call(one, Count, 300)?;
            for &node in rebooted {
                let disk = Disk::LostTail;
                world.step(Fault::Crash { node, disk });
            }
            world.pass(FAILOVER_MS)?;
            for &node in rebooted {
                world.step(Fault::Start { node });
            }
            world.pass(FAILOVER_MS)?;
            world.call(other, Count, FAILOVER_MS)?;
        }
        assert_eq!(world.ledger.acknowledged(), 6);
        Ok(())
    });
    assert!(held.is_ok(), "{held:?}");
}

/// Two count. Then the second meets the third, without the primary, and with this disk.
fn count_without_the_primary(world: &mut World, disk: Disk) -> Played {
    let [primary, second, third] = leave_two(world);
    world.pass(FAILOVER_MS)?;
    world.step(Fault::Backup { node: second });
    world.call(primary, Count, 300)?;
    for (node, disk) in [(primary, Disk::Kept), (second, disk)] {
        world.step(Fault::Crash { node, disk });
    }
    world.pass(200)?;
    for node in [second, third] {
        world.step(Fault::Start { node });
    }
    world.pass(GIVEN_UP_MS)?;
    world.call(third, Count, FAILOVER_MS)
}

#[test]
fn a_voter_of_a_bare_majority_must_force_its_log_before_it_confirms() {
    let profiles = with(InjectedFault::ConfirmUnforced, quiet());
    notices("numbers_are_unique_and_in_order", profiles, |world| {
        count_without_the_primary(world, Disk::LostTail)
    });
}

#[test]
fn a_copy_of_a_forced_log_must_not_vote() {
    let profiles = with(InjectedFault::TrustCopiedLog, quiet());
    notices("numbers_are_unique_and_in_order", profiles, |world| {
        count_without_the_primary(world, Disk::Restored)
    });
}

/// By the primary's log the other two are a majority, and by their own logs they are not. Each side once
/// waited for the other for ever.
#[test]
fn a_group_goes_on_if_its_primary_loses_its_vote_while_it_admits_a_voter() {
    let held = play("lost-admission", quiet(), |world| {
        let [primary, second, third] = world.cast();
        world.call(third, Count, 300)?;
        world.net.leak = Some(Leak(None, |message| {
            let Some(WithinGroup::Raft {
                message: RaftMessage::Append(append),
                ..
            }) = within_group(message)
            else {
                return false;
            };
            let mut contents = append.entries.iter().map(|entry| &entry.content);
            contents.any(
                |content| matches!(content, Content::Voters(voters) if voters.nodes.len() == 3),
            )
        }));
        for node in [second, primary] {
            let disk = Disk::Restored;
            world.step(Fault::Backup { node });
            world.step(Fault::Crash { node, disk });
            world.step(Fault::Start { node });
            world.pass(FAILOVER_MS)?;
        }
        world.net.leak = None;
        world.pass(FAILOVER_MS)?;
        world.call(third, Count, FAILOVER_MS)?;
        assert_eq!(world.ledger.acknowledged(), 2);
        Ok(())
    });
    assert!(held.is_ok(), "{held:?}");
}
