//! Stories of collections that are written just when they expire.

use std::time::Duration;

use bytes::Bytes;
use netdb_core::placement::VoterRegions;
use netdb_node::replication::ConsistencyLevel::{LocalQuorum, One, Quorum};
use netdb_node::replication::{Change, ExpiryCondition, Reply, Request};
use netdb_store::InjectedFault;

use crate::canaries::{FAILOVER_MS, Played, notices, play, quiet, with};
use crate::clients::pool::Command::{self, Add, Del, Expire, Incr, Push};
use crate::plan::Fault;
use crate::regions::regions;
use crate::world::World;

const KEY: Bytes = Bytes::from_static(b"pool:window");

impl World {
    /// Creates the key, lets it expire, and returns so many milliseconds before that moment.
    fn near_expiry(&mut self, node: usize, write: Command, early_ms: u64) -> Played {
        self.request(node, write.request(KEY), Quorum)?;
        let (at_ms, only_if) = (self.now_at(node).wall_ms + 200, ExpiryCondition::Any);
        let change = Change::End { at_ms, only_if };
        self.request(node, Request::Update { key: KEY, change }, Quorum)?;
        self.pass(at_ms - early_ms - self.now_at(node).wall_ms)
    }
}

/// The cut only makes sure that the sweep and the `EXPIRE` are concurrent.
#[test]
fn the_sweep_of_an_expired_key_must_not_undo_its_next_expiry() {
    const KEPT: &str = "an_acknowledged_expiry_stays";
    notices(
        KEPT,
        with(InjectedFault::PersistWhenSwept, quiet()),
        |world| {
            let id = world.plan.profile.keyspace().partition_of(&KEY);
            let nodes = world.warm_up()?;
            let sweeps = |node: &usize| world.data(*node).view().group(id).rank == 0;
            let node = nodes
                .into_iter()
                .find(|node| !sweeps(node))
                .expect("three owners");
            world.near_expiry(node, Add, 0)?;
            world.request(node, Add.request(KEY), Quorum)?;
            world.cut_off(node);
            world.request(node, Expire.request(KEY), One)?;
            world.pass(FAILOVER_MS)?;
            world.step(Fault::Heal);
            world.pass(2 * FAILOVER_MS)?;
            let (held, _) = world.request(node, Request::Describe { key: KEY }, Quorum)?;
            world.demand(
                KEPT,
                matches!(held, Reply::Held(Some(of)) if of.ends_at_ms.is_some()),
            )
        },
    );
}

/// The push of the earlier write reaches the node of the later write after the expiry.
#[test]
fn writes_on_two_sides_of_an_expiry_must_not_count_each_other() {
    const COUNTED: &str = "a_key_is_new_after_its_expiry";
    for (write, right) in [(Add, [0, 1]), (Push, [2, 1])] {
        notices(
            COUNTED,
            with(InjectedFault::CountAcrossExpiry, quiet()),
            |world| {
                let [primary, early, other] = world.warm_up()?;
                let late = if write == Add { other } else { primary };
                world.near_expiry(early, write, 20)?;
                world.net.late_pushes_to = Some((late, Duration::from_millis(80)));
                let first = world.send_request(early, write.request(KEY), Quorum);
                world.pass(40)?;
                let second = world.send_request(late, write.request(KEY), Quorum);
                let counts =
                    [world.await_reply(first)?, world.await_reply(second)?].map(
                        |reply| match reply {
                            Reply::Altered(result) => result.count,
                            Reply::Ordered(result) => result.length,
                            other => panic!("{other:?}"),
                        },
                    );
                world.demand(COUNTED, counts == right)
            },
        );
    }
}

/// The rows of the key are still there, because the sweep comes a second later.
#[test]
fn a_deletion_does_not_count_an_expired_collection() {
    for (write, asked) in [(Add, 0), (Add, 1), (Push, 2)] {
        let played = play("expired", quiet(), |world| {
            let node = world.warm_up()?[asked];
            world.near_expiry(node, write, 0)?;
            let (reply, _) = world.request(node, Del.request(KEY), Quorum)?;
            world.demand("an_expired_key_is_missing", reply == Reply::Deleted(None))
        });
        played.expect("it holds");
    }
}

/// The deletion removes the key's expiry, so the item that it has not seen would stay for ever.
#[test]
fn a_deletion_after_the_expiry_leaves_nothing_of_a_push_before_it() {
    let played = play("expired-beside", quiet(), |world| {
        let [_, early, late] = world.warm_up()?;
        world.near_expiry(early, Push, 20)?;
        world.net.late_pushes_to = Some((late, Duration::from_millis(80)));
        let pushed = world.send_request(early, Push.request(KEY), Quorum);
        world.pass(40)?;
        world.request(late, Del.request(KEY), Quorum)?;
        world.await_reply(pushed)?;
        let (held, _) = world.request(late, Request::Describe { key: KEY }, Quorum)?;
        world.demand("a_deleted_key_is_gone", held == Reply::Held(None))
    });
    played.expect("it holds");
}

const RENEWED: &str = "a_renewed_key_keeps_its_data";

/// The `side` has no client, and only sees the old expiry time pass.
fn renew_without(world: &mut World, side: Vec<usize>) -> Played {
    let keys = [(Add, KEY), (Incr, Bytes::from("pool:number"))];
    let (at_ms, only_if) = (world.now_at(0).wall_ms + 8_000, ExpiryCondition::Any);
    for (write, key) in keys.clone() {
        world.request(0, write.request(key.clone()), LocalQuorum)?;
        let change = Change::End { at_ms, only_if };
        world.request(0, Request::Update { key, change }, LocalQuorum)?;
    }
    world.pass(1_000)?;
    world.step(Fault::Partition {
        side,
        one_way: false,
    });
    world.pass(FAILOVER_MS)?;
    for (_, key) in keys.clone() {
        world.request(0, Expire.request(key), LocalQuorum)?;
    }
    world.pass(20_000)?;
    world.step(Fault::Heal);
    world.pass(20_000)?;
    for (write, key) in keys {
        let is_old = match world.request(0, write.request(key), LocalQuorum)?.0 {
            Reply::Altered(result) => result.count == 0,
            reply => matches!(reply, Reply::Changed(of) if of.sum == Some(2.into())),
        };
        world.demand(RENEWED, is_old)?;
    }
    Ok(())
}

#[test]
fn a_node_that_misses_a_renewal_must_not_delete_the_key() {
    let profiles = with(InjectedFault::SweepStaleCopies, quiet());
    notices(RENEWED, profiles, |world| renew_without(world, vec![2]));
}

#[test]
fn a_region_that_misses_a_renewal_must_not_delete_the_key() {
    let profiles = with(
        InjectedFault::SweepStaleCopies,
        regions(VoterRegions::Home, 40),
    );
    notices(RENEWED, profiles, |world| {
        renew_without(world, world.plan.profile.nodes_in(2))
    });
}

/// The keys get their expiry during the first fault, which must not allow their deletion in the second.
#[test]
fn a_second_cut_must_spare_the_keys_from_the_time_of_the_first() {
    let profiles = with(
        InjectedFault::SweepStaleCopies,
        regions(VoterRegions::Home, 40),
    );
    notices(RENEWED, profiles, |world| {
        for node in world.plan.profile.nodes_in(1) {
            let length = Duration::from_secs(45);
            world.step(Fault::Pause { node, length });
        }
        world.pass(15_000)?;
        renew_without(world, world.plan.profile.nodes_in(2))
    });
}
