//! Decisions without a node: no pushes, no anti-entropy and no membership help the log here.

mod network;
mod replica;

use std::assert_matches;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::placement::{PartitionId, SplitRule};
use netdb_replication::{ConsistencyLevel, Reply, RequestError};

use self::network::{Network, append, program};
use crate::context::DECISION_WAIT;

/// The place of an append among all, counted from 1.
fn place(reply: &Reply) -> usize {
    match reply {
        Reply::Changed(changed) => changed.length,
        other => panic!("not appended: {other:?}"),
    }
}

fn await_value_everywhere(network: &mut Network, value: &[u8]) {
    let has_value = |network: &Network| network.ids().iter().all(|id| network.value(*id) == value);
    network.run_until("equal copies", has_value);
}

/// Three members, their primary, and one of the other two.
fn group_of_three() -> (Network, NodeId, NodeId) {
    let mut network = Network::new(3, SplitRule::Majority);
    let primary = network.await_primary();
    let other = network.ids().into_iter().find(|id| *id != primary);
    (network, primary, other.unwrap())
}

#[test]
fn a_group_of_one_answers_at_once() {
    let mut network = Network::new(1, SplitRule::Majority);
    network.tick();
    let asked = network.ask(NodeId(1), append(b"a"));
    assert_eq!(network.reply(asked).map(place), Some(1));
    assert_eq!(network.value(NodeId(1)), "a");
}

#[test]
fn in_a_group_of_one_a_request_waits_for_the_turn_before_it() {
    let mut network = Network::new(1, SplitRule::Majority);
    network.ask(NodeId(1), program(b"ab"));
    let later = network.ask(NodeId(1), append(b"c"));
    assert!(network.run_turn(|network| assert_eq!(network.value(NodeId(1)), "")));
    assert_eq!(place(&network.await_reply(later)), 3);
    assert_eq!(network.value(NodeId(1)), "abc");
}

/// A node that has served alone gets rows of a cluster before it has joined that cluster.
#[test]
fn a_group_of_one_does_not_mend_torn_copies() {
    let mut network = Network::new(1, SplitRule::Majority);
    network.tick();
    let inbox = network.decisions(NodeId(1)).inbox();
    inbox.tears_of(PartitionId(0)).tear(Some(NodeId(2)));
    network.run_for(2 * DECISION_WAIT);
    let inbox = network.decisions(NodeId(1)).inbox();
    assert!(inbox.tears_of(PartitionId(0)).last().is_some());
}

#[test]
fn a_request_waits_for_the_first_group() {
    let mut network = Network::new(3, SplitRule::Majority);
    network.cut_off(&network.ids());
    let asked = network.ask(NodeId(2), append(b"a"));
    network.run_for(DECISION_WAIT - Duration::from_millis(100));
    assert_eq!(network.reply(asked), None);
    assert_eq!(network.value(NodeId(2)), "");
    network.cut_off(&[]);
    assert_eq!(place(&network.await_reply(asked)), 1);
    await_value_everywhere(&mut network, b"a");
}

#[test]
fn under_each_side_the_members_that_meet_form_a_group() {
    let mut network = Network::new(3, SplitRule::EachSide);
    network.cut_off(&[NodeId(1)]);
    network.await_primary();
    let asked = network.ask(NodeId(2), append(b"a"));
    assert_eq!(place(&network.await_reply(asked)), 1);
    network.run_until("a second copy", |network| network.value(NodeId(3)) == "a");
}

/// Of two voters, the one that founds a group keeps the end of its log, committed or not.
#[test]
fn a_founder_acknowledges_no_strict_quorum_by_itself() {
    let mut network = Network::new(2, SplitRule::EachSide);
    let primary = network.await_primary();
    network.run_for(Duration::from_secs(1));
    network.mute();
    let asked = network.ask_at(primary, append(b"a"), ConsistencyLevel::StrictQuorum);
    network.run_for(Duration::from_millis(100));
    network.cut_off(&[primary]);
    network.run_until("a kept entry", |network| network.value(primary) == "a");
    assert_matches!(network.await_reply(asked), Reply::Failed(_));
}

#[test]
fn requests_through_all_members_get_one_order() {
    let (mut network, ..) = group_of_three();
    let through = (b'a'..=b'z').zip(network.ids().into_iter().cycle());
    let asked = Vec::from_iter(through.map(|(byte, id)| (byte, network.ask(id, append(&[byte])))));
    let mut value = vec![0; asked.len()];
    for (byte, number) in asked {
        value[place(&network.await_reply(number)) - 1] = byte;
    }
    await_value_everywhere(&mut network, &value);
}

/// The primary is lost after each number of steps: before it has the request, between its entry and
/// the commit, and after the reply.
#[test]
fn a_request_takes_effect_once_whenever_the_primary_is_lost() {
    for steps in 0..8 {
        let (mut network, primary, other) = group_of_three();
        let asked = network.ask(other, append(b"a"));
        network.run_for(Duration::from_millis(10 * steps));
        network.cut_off(&[primary]);
        assert_eq!(place(&network.await_reply(asked)), 1, "{steps} steps");
        let next = network.ask(other, append(b"b"));
        assert_eq!(place(&network.await_reply(next)), 2, "{steps} steps");
        network.cut_off(&[]);
        await_value_everywhere(&mut network, b"ab");
    }
}

#[test]
fn a_request_outlasts_a_disk_that_lags_or_takes_no_writes() {
    let (mut network, primary, other) = group_of_three();
    network.gate(primary).pause("slow");
    let asked = network.ask(other, append(b"a"));
    network.run_for(Duration::from_secs(2));
    assert_eq!(network.reply(asked), None);
    network.gate(primary).open();
    assert_eq!(place(&network.await_reply(asked)), 1);
    network.gate(primary).close("full");
    let asked = network.ask(other, append(b"b"));
    assert_eq!(place(&network.await_reply(asked)), 2);
    for id in network.ids() {
        network.gate(id).close("full");
    }
    let asked = network.ask(other, append(b"c"));
    let refused = RequestError::WritesStopped("full".into());
    assert_eq!(network.await_reply(asked), Reply::Failed(refused));
}

#[test]
fn a_primary_without_a_majority_decides_nothing() {
    let (mut network, primary, other) = group_of_three();
    network.cut_off(&[primary]);
    let lost = network.ask(primary, append(b"x"));
    let asked = network.ask(other, append(b"a"));
    assert_eq!(place(&network.await_reply(asked)), 1);
    assert_matches!(network.await_reply(lost), Reply::Failed(_));
    assert_eq!(network.value(primary), "");
    network.cut_off(&[]);
    await_value_everywhere(&mut network, b"a");
}

#[test]
fn no_copy_shows_a_turn_before_its_end() {
    let (mut network, _, other) = group_of_three();
    let asked = network.ask(other, program(b"abc"));
    assert!(network.run_turn(|network| {
        network.run_for(Duration::from_millis(200));
        assert!(network.ids().iter().all(|id| network.value(*id).is_empty()));
    }));
    assert_matches!(network.await_reply(asked), Reply::Ran { .. });
    await_value_everywhere(&mut network, b"abc");
}

#[test]
fn a_short_request_passes_the_long_ones_of_other_connections() {
    const LONG: usize = 2_000;
    let (mut network, _, other) = group_of_three();
    for lane in 1..=3 {
        network.use_lane(lane);
        network.ask(other, program(&[b'a'; LONG]));
    }
    let behind_long = network.ask(other, append(b"b"));
    network.use_lane(4);
    let passing = network.ask(other, append(b"c"));
    for _ in 0..3 {
        assert!(network.run_turn(|_| {}));
    }
    assert_eq!(place(&network.await_reply(passing)), LONG + 1);
    assert_eq!(place(&network.await_reply(behind_long)), 3 * LONG + 2);
}

#[test]
fn the_turn_of_a_lost_primary_runs_again_and_takes_effect_once() {
    let (mut network, primary, other) = group_of_three();
    let asked = network.ask(other, program(b"ab"));
    network.run_turn(|network| network.cut_off(&[primary]));
    assert!(network.run_turn(|_| {}));
    assert_matches!(network.await_reply(asked), Reply::Ran { .. });
    network.cut_off(&[]);
    await_value_everywhere(&mut network, b"ab");
}
