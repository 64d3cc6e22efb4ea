//! The figures of "Size of the cluster" in docs/reference/benchmarks.md.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use netdb_core::machine::{Instant, Machine, Now};
use netdb_gossip::membership::{self, Fingerprint, Identity, Membership, Packet, Params, Sender};
use netdb_gossip::timekeeping::{self, Timekeeper};
use netdb_gossip::wire::Datagram;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::network::{FactsNetwork, SEAL_BYTES, index_of, peer};

/// A multiple of the longest period: among 1,000, each member is asked for its clock every 50 s.
const IDLE: Duration = Duration::from_secs(100);

fn at(mono: Instant) -> Now {
    let wall_ms = 1_800_000_000_000 + mono.elapsed().as_millis() as u64;
    Now { mono, wall_ms }
}

/// Bytes per second that the timers of one node cause, with the answers of the others. All nodes
/// are alike, so each sends this much. `carry` turns an output of a node into a datagram, and into
/// the input of its receiver.
fn caused<M: Machine>(
    start: impl Fn(Identity) -> M,
    carry: impl Fn(Identity, M::Output) -> Option<(SocketAddr, Datagram<Packet>, M::Input)>,
) -> usize {
    let mut nodes = BTreeMap::from([(0, start(peer(0).identity))]);
    let (warm, mut bytes) = (Duration::from_secs(10), 0);
    while let Some(due) = nodes[&0]
        .poll_timeout()
        .filter(|due| due.elapsed() < warm + IDLE)
    {
        let mut steps = VecDeque::from([(0, None)]);
        while let Some((n, input)) = steps.pop_front() {
            let me = peer(n).identity;
            let node = nodes.entry(n).or_insert_with(|| start(me));
            match input {
                Some(input) => node.handle(at(due), input),
                None => node.handle_timeout(at(due)),
            }
            let outputs = std::iter::from_fn(|| node.poll_output());
            for (to, datagram, input) in outputs.filter_map(|output| carry(me, output)) {
                if due.elapsed() >= warm {
                    bytes += datagram.encode().unwrap().len() + SEAL_BYTES;
                }
                steps.push_back((index_of(to), Some(input)));
            }
        }
    }
    bytes / IDLE.as_secs() as usize
}

fn swim_rate(all: &[Identity]) -> usize {
    let start = |me: Identity| {
        let fingerprint = Fingerprint {
            cluster: "test".into(),
            partitions: 64,
            replicas: 3,
            hash_seed: 7,
            protocol: 1,
        };
        let (rng, now) = (SmallRng::seed_from_u64(me.id.0), at(Instant::ZERO));
        let mut node = Membership::new(me, fingerprint, Params::lan(), rng, now);
        node.handle(now, membership::Input::Heard(all.to_vec()));
        assert_eq!(node.members().count(), all.len());
        node
    };
    caused(start, |me, output| {
        let membership::Output::Send { to, packet } = output else {
            return None;
        };
        let (from, id, session) = (me.addr, me.id, me.generation);
        let (sender, datagram) = (Sender { id, session }, Datagram::Control(packet.clone()));
        Some((
            to,
            datagram,
            membership::Input::Packet {
                from,
                sender,
                packet,
            },
        ))
    })
}

fn clock_rate(all: &[Identity]) -> usize {
    let start = |me: Identity| {
        let mut node = Timekeeper::new(me.id, me.generation, at(Instant::ZERO));
        if me == all[0] {
            let members = all.iter().map(|one| (one.id, Some(one.addr))).collect();
            node.handle(at(Instant::ZERO), timekeeping::Input::Members(members));
        }
        node
    };
    caused(start, |me, output| {
        let timekeeping::Output::Send { to, mut message } = output else {
            return None;
        };
        // In a cluster that has agreed on a time, answers have it.
        if let timekeeping::TimeMessage::Answer {
            clock_ms, time_ms, ..
        } = &mut message
        {
            *time_ms = Some(*clock_ms);
        }
        let (from, sender) = (me.addr, me.id);
        Some((
            to,
            Datagram::Time(message),
            timekeeping::Input::Message {
                from,
                sender,
                message,
            },
        ))
    })
}

/// Prints one row of the table.
async fn measure(count: usize) {
    let all: Vec<Identity> = (0..count).map(|n| peer(n).identity).collect();
    let (swim, clocks) = (swim_rate(&all), clock_rate(&all));
    let mut net = FactsNetwork::formed(count).await;
    let mut longest = [Duration::ZERO; 2];
    for (loss, longest) in [0.0, 0.1].into_iter().zip(&mut longest) {
        net.loss = loss;
        for n in 0..3 {
            *longest = net.spread(n).await.max(*longest);
            net.run(Duration::from_secs(1)).await;
        }
    }
    (net.loss, net.bytes) = (0.0, 0);
    net.run(Duration::from_secs(2)).await;
    let facts = net.bytes / 2 / count;
    let (sum, [clean, lossy]) = (swim + clocks + facts, longest);
    println!("| {count} | {swim} | {clocks} | {facts} | {sum} | {clean:?} | {lossy:?} |");
    assert!(facts < 1_000 && sum < 10_000);
}

#[tokio::test]
async fn ten_members_are_quiet_and_quick() {
    measure(10).await;
}

/// Twenty questions and answers a second, though the interval is no whole number of rounds.
#[test]
fn many_members_are_asked_for_their_clocks_once_in_an_interval() {
    let all: Vec<Identity> = (0..150).map(|n| peer(n).identity).collect();
    assert!((3_000..4_000).contains(&clock_rate(&all)));
}

#[tokio::test]
#[ignore = "takes a minute and 2 GB of memory"]
async fn a_thousand_members_are_quiet_and_quick() {
    for count in [10, 60, 1_000] {
        measure(count).await;
    }
}
