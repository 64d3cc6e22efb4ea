//! A member whose system clock is wrong: no value expires early, no lock is held twice.

use std::time::{Duration, Instant};

use crate::support::client::text;
use crate::support::wrong_clock::WrongClock;
use crate::support::{Cluster, LATER, Node, eventually, same};
use netdb_resp::Value;

const HOUR_MS: i64 = 3_600_000;

/// Three nodes. The clock of the last one is ahead by `ms`.
fn cluster_with(ms: i64) -> (Cluster, WrongClock) {
    let mut cluster = Cluster::new();
    cluster.add();
    cluster.add();
    let mut node = cluster.prepare();
    let clock = WrongClock::of(&mut node, ms);
    node.start_first();
    cluster.nodes.push(node);
    cluster.await_whole();
    (cluster, clock)
}

/// Number of values with an expiry on a node, including expired ones that are not removed yet.
fn expires(node: &Node) -> Result<u64, String> {
    let info = text(&node.try_call(&["INFO", "keyspace"])?);
    let (_, rest) = info.split_once("expires=").unwrap_or(("", "0,"));
    let (count, _) = rest.split_once(',').ok_or(info.clone())?;
    count.parse().map_err(|_| info.clone())
}

#[track_caller]
fn await_log(node: &Node, words: &str) {
    eventually(words, LATER, || {
        if node.log().contains(words) {
            Ok(())
        } else {
            Err("not in the log".to_owned())
        }
    });
}

#[test]
fn a_jump_two_hours_ahead_drops_nothing() {
    let (cluster, clock) = cluster_with(0);
    let [one, _, wrong] = &cluster.nodes[..] else {
        panic!("three nodes");
    };
    let keys: Vec<String> = (0..20).map(|n| format!("session:{n}")).collect();
    for key in &keys {
        assert_eq!(one.call(&["SET", key, key, "EX", "3600"]), Value::ok());
        wrong.await_value(key, Some(key));
    }

    clock.set_ahead(2 * HOUR_MS);
    await_log(wrong, "this node's system clock is wrong");
    // Meanwhile, values that have really expired are removed, and no others.
    assert_eq!(one.call(&["SET", "short", "v", "PX", "100"]), Value::ok());
    eventually("only the short one is removed", LATER, || {
        assert_eq!(wrong.get(&keys[0])?.as_deref(), Some(keys[0].as_str()));
        same(one.get("short")?, None)?;
        same(expires(wrong)?, keys.len() as u64)
    });
    let ahead_ms: i64 = wrong.status().unwrap()["clock_ahead_ms"].parse().unwrap();
    assert!(ahead_ms.abs_diff(2 * HOUR_MS) < 1_000, "{ahead_ms}");
    eventually("others see whose clock is wrong", LATER, || {
        let members = one.members()?;
        let seen = members.iter().find(|member| member["name"] == wrong.name);
        let ahead_ms = seen.and_then(|member| member["clock_ahead_ms"].parse().ok());
        let is_seen = ahead_ms.is_some_and(|ms: i64| ms.abs_diff(2 * HOUR_MS) < 1_000);
        is_seen.then_some(()).ok_or(format!("{seen:?}"))
    });

    clock.set_ahead(0);
    await_log(
        wrong,
        "system clock agrees with the time that it uses again",
    );
    for key in &keys {
        for node in &cluster.nodes {
            assert_eq!(node.get(key), Ok(Some(key.clone())), "{key}");
        }
    }
}

#[test]
fn an_expiry_chosen_on_a_node_two_hours_slow_is_the_same_elsewhere() {
    let (cluster, _clock) = cluster_with(-2 * HOUR_MS);
    let [one, two, slow] = &cluster.nodes[..] else {
        panic!("three nodes");
    };
    one.put("k", "v");
    slow.await_value("k", Some("v"));
    assert_eq!(slow.call(&["EXPIRE", "k", "600"]), Value::Integer(1));
    for node in [one, two, slow] {
        eventually("a lifetime of ten minutes", LATER, || {
            assert_eq!(node.get("k")?.as_deref(), Some("v"));
            match node.try_call(&["TTL", "k"])? {
                Value::Integer(400..=600) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    }
    eventually("members agree on the time", LATER, || {
        same(slow.status()?["clock_agreement"].as_str(), "agreed")
    });
}

/// A lock is free again after its full time, not three seconds earlier, whichever node takes it and
/// whichever waits for it.
#[test]
fn clocks_that_differ_by_three_seconds_let_one_client_hold_a_lock() {
    const HELD: Duration = Duration::from_secs(5);
    let (cluster, _clock) = cluster_with(3_000);
    let (right, ahead) = (&cluster.nodes[0], &cluster.nodes[2]);
    let lock = |node: &Node, key: &str| {
        let taken = node.try_call(&["SET", key, &node.name, "NX", "PX", "5000"])?;
        same(taken, Value::ok())
    };
    // Several locks, since each key has its own primary.
    let locks: Vec<_> = (0..10).map(|n| format!("lock:{n}")).collect();
    let pairs = [(right, ahead), (ahead, right)];
    let pairs = || locks.iter().zip(pairs.into_iter().cycle());
    let mut taken = Vec::new();
    for (key, (holder, _)) in pairs() {
        taken.push(Instant::now());
        lock(holder, key).unwrap();
    }
    for ((key, (_, other)), taken) in pairs().zip(taken) {
        eventually("the lock is free", LATER, || lock(other, key));
        let held = taken.elapsed();
        // Members' clocks may differ by as much as last-write-wins tolerates.
        let early = HELD.saturating_sub(held);
        assert!(early < Duration::from_millis(500), "{key} for {held:?}");
    }
}
