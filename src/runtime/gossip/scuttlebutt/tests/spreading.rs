//! Facts arrive: under loss, after restarts, and in the largest cluster.

use std::time::Duration;

use chitchat::Serializable;
use netdb_gossip::membership::MEMBERS_MAX;
use netdb_gossip::wire::FactsMessage;

use super::super::FactsPeer;
use super::super::{PAST_STARTS_MAX, start_of};
use super::network::{FactsNetwork, fact, peer, teach};

#[tokio::test]
async fn nodes_that_start_together_learn_all_names_under_loss() {
    for seed in 0..3 {
        let mut net = FactsNetwork::new((0..20).map(peer).collect(), seed).await;
        net.loss = 0.2;
        net.settle(2).await;
        for n in 0..20 {
            let name = peer(n).identity.addr.to_string();
            assert_eq!(fact(net.node(19 - n), peer(n), "name").await, Some(name));
        }
    }
}

#[tokio::test]
async fn a_change_that_is_no_news_any_more_still_arrives() {
    let mut net = FactsNetwork::formed(5).await;
    net.loss = 1.0;
    net.node(1).say(&[("disk", "full".into())]).await;
    net.run(Duration::from_secs(5)).await;
    net.loss = 0.0;
    net.settle(2).await;
    assert_eq!(fact(net.node(0), peer(1), "disk").await.unwrap(), "full");
}

#[tokio::test]
async fn restarts_leave_nothing_behind() {
    let mut net = FactsNetwork::formed(2).await;
    for _ in 0..1_200 {
        net.restart(1).await;
        net.settle(2).await;
        let starts = net.node(0).states.lock().await.node_states().len();
        assert!(starts <= 3 + PAST_STARTS_MAX);
    }
    net.spread(0).await;
    net.spread(1).await;
}

#[tokio::test]
async fn facts_follow_a_node_that_has_to_raise_its_generation() {
    let mut net = FactsNetwork::formed(3).await;
    net.peers[1].identity.generation += 1;
    net.announce_members().await;
    net.spread(1).await;
    assert!(fact(&net.nodes[&0], net.peers[1], "name").await.is_some());
}

/// The whole digest would take 69 kB, more than chitchat or a message can hold.
#[tokio::test]
async fn a_new_node_learns_the_largest_cluster_from_one_member() {
    let peers = (0..MEMBERS_MAX).map(|n| FactsPeer {
        is_active: n < 2,
        ..peer(n)
    });
    let mut net = FactsNetwork::new(peers.collect(), 1).await;
    teach(net.node(0)).await;
    net.settle(2).await;
    assert!(fact(net.node(1), peer(999), "name").await.is_some());
}

#[tokio::test]
async fn a_node_hears_of_the_active_members_that_it_missed() {
    let mut peers: Vec<FactsPeer> = (0..4).map(peer).collect();
    peers[3].is_active = false;
    let mut net = FactsNetwork::new(peers, 1).await;
    net.node(0).set_members(&[peer(0), peer(1)]).await.unwrap();
    net.run(Duration::from_secs(1)).await;
    let heard: Vec<_> = net.node(0).effects.heard.values().copied().collect();
    assert_eq!(heard, [peer(2).identity]);
    assert_eq!(fact(net.node(0), peer(2), "name").await, None);
}

/// An ACK whose delta has a fact of version 9, and says that the newest version is 5.
fn contradiction() -> Vec<u8> {
    let mut block = vec![0];
    start_of(&peer(2).identity).serialize(&mut block);
    block.extend([0; 16]);
    block.extend(b"\x01\x01\0k\x01\0v\x09\0\0\0\0\0\0\0\0");
    block.extend(b"\x02\x05\0\0\0\0\0\0\0");
    [
        &[0x53, 0xb0, 0, 2, 2, block.len() as u8, 0],
        &block[..],
        &[0],
    ]
    .concat()
}

#[tokio::test]
async fn facts_survive_malformed_messages_and_the_end_of_chitchats_server() {
    let mut net = FactsNetwork::formed(3).await;
    net.spread(0).await;
    let (from, fatal) = (peer(1).identity, contradiction());
    let short = FactsMessage::Summary(vec![1; 63]).encode().unwrap();
    let cut = |length| {
        FactsMessage::Part(0, fatal[..length].to_vec())
            .encode()
            .unwrap()
    };
    for bytes in (0..=fatal.len()).map(cut).chain([short, vec![9, 9]]) {
        assert!(
            net.node(0)
                .receive((from.id, from.addr), &bytes)
                .await
                .is_err()
        );
    }
    assert_eq!(net.node(0).effects.restarts, 1);
    assert!(fact(net.node(0), peer(1), "name").await.is_some());
    net.spread(0).await;
}
