//! Clusters that meet: through a seed, through a reused address, with nodes of equal ids.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::placement::{Founding, Replicas};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::super::{ClusterCard, Event, Fingerprint, Identity, Input, RefusedReason, State};
use super::network::{Network, addr, fingerprint, identity};

/// Number of random test runs, unless `NETDB_SIM_SEEDS` is set.
const SEEDS: u64 = 40;

fn card(founding: Founding) -> ClusterCard {
    ClusterCard {
        founding: Some(founding),
        ..ClusterCard::default()
    }
}

fn established(n: u64) -> ClusterCard {
    card(Founding {
        at_ms: n,
        by: NodeId(n),
    })
}

/// The node `id` at the address with number `at`.
fn placed(id: u64, generation: u64, at: u64) -> Identity {
    Identity {
        addr: addr(at),
        ..identity(id, generation)
    }
}

/// Starts a node that knows its cluster.
fn start(net: &mut Network, who: Identity, seeds: &[u64], card: &ClusterCard) {
    net.start(who, seeds);
    net.input(who.addr, Input::Cluster(card.clone()));
}

/// The addresses of the members that are active for the node at `at`.
fn alive(net: &Network, at: SocketAddr) -> BTreeSet<SocketAddr> {
    let members = net.nodes[&at].machine.members();
    let alive = members.filter(|member| member.state.is_active());
    alive.map(|member| member.identity.addr).collect()
}

fn addrs(of: impl IntoIterator<Item = u64>) -> BTreeSet<SocketAddr> {
    of.into_iter().map(addr).collect()
}

fn kept_apart(event: &Event) -> bool {
    let Event::Refused { reason, .. } = event else {
        return false;
    };
    matches!(reason, RefusedReason::OtherCluster { .. })
}

#[test]
fn established_clusters_stay_apart_whoever_knocks() {
    let mut net = Network::new(1);
    for n in 1..=3 {
        start(&mut net, identity(n, 1), &[1], &established(1));
    }
    for n in 4..=6 {
        start(&mut net, identity(n, 1), &[4], &established(2));
    }
    net.run(Duration::from_secs(5));
    net.input(addr(2), Input::Seeds(vec![addr(1), addr(5)]));
    net.run(Duration::from_secs(60));
    assert_eq!(alive(&net, addr(2)), addrs(1..=3));
    assert_eq!(alive(&net, addr(5)), addrs(4..=6));
    for at in [2, 5] {
        let told = &net.nodes[&addr(at)].events;
        assert!(told.iter().any(|(_, event)| kept_apart(event)), "{told:?}");
    }
}

#[test]
fn one_provisional_cluster_is_enough_for_two_to_become_one() {
    let provisional = |n| card(Founding::provisional(n, NodeId(n)));
    for (one, other) in [
        (established(1), provisional(2)),
        (provisional(1), provisional(2)),
        (provisional(1), ClusterCard::default()),
    ] {
        let mut net = Network::new(1);
        for n in 1..=2 {
            start(&mut net, identity(n, 1), &[1], &one);
        }
        for n in 3..=4 {
            start(&mut net, identity(n, 1), &[3], &other);
        }
        net.run(Duration::from_secs(5));
        net.input(addr(3), Input::Seeds(vec![addr(1)]));
        net.run_until(30, Network::is_whole);
    }
}

#[test]
fn a_node_with_seeds_in_two_clusters_joins_one_and_bridges_none() {
    for seed in 0..20 {
        let mut net = Network::new(seed);
        for n in 1..=2 {
            start(&mut net, identity(n, 1), &[1], &established(1));
        }
        for n in 3..=4 {
            start(&mut net, identity(n, 1), &[3], &established(2));
        }
        net.run(Duration::from_secs(5));
        net.start(identity(9, 1), &[1, 3]);
        net.run(Duration::from_secs(30));
        let (one, other) = (alive(&net, addr(1)), alive(&net, addr(3)));
        assert!(one.is_disjoint(&other), "{one:?} {other:?}");
        assert_eq!(one.len() + other.len(), 5);
    }
}

/// Two clusters have equal names and nodes with equal ids. A node of one cluster dies, and the node
/// with the same id in the other cluster takes its address.
#[test]
fn an_address_that_a_namesake_of_another_cluster_has_now_leads_nowhere() {
    for seed in 0..20 {
        let mut net = Network::new(seed);
        for n in 1..=3 {
            start(&mut net, identity(n, 1), &[1], &established(1));
            start(&mut net, placed(n, 1, 10 + n), &[11], &established(2));
        }
        net.run(Duration::from_secs(5));
        net.kill(addr(3));
        net.kill(addr(13));
        start(&mut net, placed(3, 2, 3), &[11], &established(2));
        net.run(Duration::from_secs(60));
        assert_eq!(alive(&net, addr(1)), addrs([1, 2]), "seed {seed}");
        assert_eq!(alive(&net, addr(11)), addrs([3, 11, 12]), "seed {seed}");
    }
}

#[test]
fn a_member_with_other_settings_is_refused_and_takes_no_part() {
    let mut net = Network::new(1);
    for n in 1..=3 {
        start(&mut net, identity(n, 1), &[1], &established(1));
    }
    net.run(Duration::from_secs(5));
    net.kill(addr(3));
    let other = Fingerprint {
        replicas: 2,
        ..fingerprint()
    };
    net.start_with(identity(3, 2), &[1], other);
    net.input(addr(3), Input::Cluster(established(1)));
    net.run(Duration::from_secs(30));
    let told = &net.nodes[&addr(3)].events;
    let is_final = |event: &Event| matches!(event, Event::Refused { is_final: true, .. });
    assert!(told.iter().any(|(_, event)| is_final(event)), "{told:?}");
    for at in [1, 2] {
        let seen = net.seen(addr(at), 3).unwrap();
        assert_eq!((seen.state, seen.identity.generation), (State::Failed, 1));
    }
}

/// The cluster had 3 replicas, has 2 now, and the third member was down when that changed.
#[test]
fn a_former_number_of_replicas_is_one_of_this_cluster() {
    let changed = Replicas::fixed(3).towards(2).and_then(Replicas::changed);
    let now = ClusterCard {
        replicas: changed,
        ..established(1)
    };
    let before = ClusterCard {
        replicas: Some(Replicas::fixed(3)),
        ..established(1)
    };
    let mut net = Network::new(1);
    for n in 1..=2 {
        start(&mut net, identity(n, 1), &[1], &now);
    }
    // One node starts with the former count it remembers; another joins through that node.
    start(&mut net, identity(3, 1), &[1], &before);
    start(&mut net, identity(4, 1), &[3], &now);
    for (n, replicas) in [(5, 3), (6, 2), (7, 4)] {
        let told = Fingerprint {
            replicas,
            ..fingerprint()
        };
        net.start_with(identity(n, 1), &[1], told);
    }
    net.run(Duration::from_secs(30));
    assert_eq!(alive(&net, addr(1)), addrs(1..=6), "all but the seventh");
    let told = &net.nodes[&addr(7)].events;
    let is_final = |event: &Event| matches!(event, Event::Refused { is_final: true, .. });
    assert!(told.iter().any(|(_, event)| is_final(event)), "{told:?}");
}

#[test]
fn of_two_copies_of_a_directory_the_one_that_lived_longer_stays() {
    let copy = |last_start| ClusterCard {
        last_start,
        ..established(1)
    };
    for seed in 0..10 {
        let mut net = Network::new(seed);
        for n in 1..=2 {
            start(&mut net, identity(n, 10), &[1], &copy(9));
        }
        // An old copy of the third node's directory comes first, the original later.
        start(&mut net, placed(3, 20, 13), &[1], &copy(5));
        net.run(Duration::from_secs(10));
        assert_eq!(alive(&net, addr(1)), addrs([1, 2, 13]));
        start(&mut net, placed(3, 21, 3), &[1], &copy(9));
        net.run(Duration::from_secs(40));
        let conflicts = |at| {
            let told = net.nodes[&addr(at)].events.iter();
            told.filter(|(_, e)| matches!(e, Event::Conflict { .. }))
                .count()
        };
        assert_eq!((conflicts(3), conflicts(13).min(1)), (0, 1), "seed {seed}");
        assert_eq!(alive(&net, addr(1)), addrs([1, 2, 3]), "seed {seed}");
    }
}

/// Nodes of two clusters die, restart, lose their seeds and take each other's addresses in any
/// order. The clusters never mix, and both are complete in the end.
#[test]
fn neighbours_never_mix_whatever_happens_to_their_addresses() {
    let seeds = std::env::var("NETDB_SIM_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        neighbours(seed);
    }
}

fn neighbours(seed: u64) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut net = Network::new(seed);
    net.loss = [0.0, 0.05, 0.1][seed as usize % 3];
    // The address of each node of each cluster. A free address may be taken by any node.
    let mut homes = [[1, 2, 3], [4, 5, 6]];
    let mut free = vec![7, 8];
    let mut generation = 1;
    let cards = [established(1), established(2)];
    for (cluster, home) in homes.iter().enumerate() {
        for (id, at) in (1..).zip(home) {
            start(&mut net, placed(id, 1, *at), &[home[0]], &cards[cluster]);
        }
    }
    net.run(Duration::from_secs(10));
    for _ in 0..rng.random_range(3..9) {
        let (cluster, index) = (rng.random_range(0..2), rng.random_range(0..3));
        let old = homes[cluster][index];
        net.kill(addr(old));
        net.run(Duration::from_millis(rng.random_range(0..15_000)));
        // The node restarts at its own or another address. One of its seeds may belong to either
        // cluster, and it remembers the addresses of the other members.
        free.push(old);
        let at = *free.choose(&mut rng).unwrap();
        free.retain(|other| *other != at);
        homes[cluster][index] = at;
        generation += 1;
        let mut contacts = homes[cluster].to_vec();
        contacts.push(rng.random_range(1..9));
        let who = placed(index as u64 + 1, generation, at);
        start(&mut net, who, &contacts, &cards[cluster]);
        for (cluster, home) in homes.iter().enumerate() {
            for at in home.iter().filter(|at| net.nodes.contains_key(&addr(**at))) {
                let foreign = addrs(homes[1 - cluster]);
                let mixed: Vec<_> = (net.nodes[&addr(*at)].machine.members())
                    .filter(|member| member.state == State::Alive)
                    .filter(|member| foreign.contains(&member.identity.addr))
                    .filter(|member| {
                        let there = &net.nodes[&member.identity.addr].machine;
                        there.me().generation == member.identity.generation
                    })
                    .collect();
                assert!(mixed.is_empty(), "seed {seed}: {mixed:?}");
            }
        }
    }
    net.loss = 0.0;
    for home in homes {
        net.run_until(90, |net| {
            home.iter().all(|at| alive(net, addr(*at)) == addrs(home))
        });
    }
}
