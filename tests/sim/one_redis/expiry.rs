//! Stories of collections that are written just when they expire.

use bytes::Bytes;
use netdb_node::replication::ConsistencyLevel::{One, Quorum};
use netdb_node::replication::{Change, ExpiryCondition, Reply, Request};
use netdb_store::InjectedFault;

use crate::canaries::{FAILOVER_MS, Played, notices, quiet, with};
use crate::clients::pool::Command::{self, Add, Expire};
use crate::plan::Fault;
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
