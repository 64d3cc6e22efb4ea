//! The wait until a copy has certain writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netdb_core::clock::{Clock, DotSet};
use netdb_core::placement::PartitionId;
use netdb_store::engine::Memory;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{TestCluster, at, id, params, remembering};
use crate::{Holder, Node, NodeParams, Requester};
use netdb_replication::{Call, PeerMessage, Reply, Request, RequestError};

const ONE: PartitionId = PartitionId(0);
const HAS: Reply = Reply::Exists(true);
const LACKS: Reply = Reply::Exists(false);

/// Three nodes in order of preference, of which the first `replicas` own the only partition. The
/// first has made a write, whose pushes are still in the queue.
fn after_a_write(replicas: u8) -> (TestCluster, DotSet) {
    let ids = [0, 1, 2].map(id);
    let mut opened = ids.map(|me| {
        let params = NodeParams {
            replicas,
            ..params(me)
        };
        let engine = remembering(Memory::new(), &ids);
        Node::open(&params, &engine, SmallRng::seed_from_u64(me.0), at(0)).unwrap()
    });
    let order = opened[0].view().placement.current(ONE).to_vec();
    let rank = |node: &Node| order.iter().position(|id| *id == node.view().me);
    opened.sort_by_key(|node| rank(node).unwrap_or(usize::MAX));
    let ids = opened.iter().map(|node| node.view().me).collect();
    let mut nodes = TestCluster::of(opened, ());
    nodes.ids = ids;
    nodes.connect(&[0, 1, 2]);
    nodes.pass(5);
    nodes.store(0, "key");
    let mut dots = DotSet::new();
    nodes
        .node(0)
        .inspect(|copy| dots = copy.clock().minus(&Clock::new()));
    (nodes, dots)
}

/// The node `at` begins to wait, for at most `ms` milliseconds.
fn wait(nodes: &mut TestCluster, at: usize, holder: Holder, dots: &DotSet, ms: Option<u64>) {
    nodes.call(at, |node, now, effects| {
        let deadline = ms.map(|ms| now.mono + Duration::from_millis(ms));
        let call = &mut Call::new(now, effects);
        (node.coordinator()).wait_for_writes(call, holder, ONE, dots.clone(), deadline, at);
    });
}

fn is_question(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::Forward(forward) if matches!(forward.request, Request::Progress { .. })
    )
}

/// Lets time pass while only questions and their answers arrive. Returns the number of questions.
fn pass_without_sync(nodes: &mut TestCluster, ms: u64) -> usize {
    let mut questions = 0;
    for _ in 0..ms {
        nodes.tick(1);
        nodes.deliver_if(|message| {
            questions += usize::from(is_question(message));
            is_question(message) || matches!(message, PeerMessage::Forwarded(..))
        });
    }
    questions
}

#[test]
fn a_wait_for_the_own_copy_ends_with_the_push_and_sends_nothing() {
    let (mut nodes, dots) = after_a_write(3);
    let pushes = nodes.queue.len();
    wait(&mut nodes, 0, Holder::Serving, &dots, Some(0));
    wait(&mut nodes, 1, Holder::Serving, &dots, None);
    assert_eq!(nodes.replies, [(0, HAS)]);
    assert_eq!(nodes.queue.len(), pushes);
    nodes.deliver();
    assert_eq!(nodes.replies, [(0, HAS), (1, HAS)]);
    assert_eq!(nodes.node(1).coordinator().poll_timeout(), None);
}

#[test]
fn a_wait_ends_at_its_deadline_and_not_before() {
    for (at, owner) in [(1, 1), (0, 1)] {
        let (mut nodes, dots) = after_a_write(3);
        let holder = Holder::Owner(nodes.ids[owner]);
        wait(&mut nodes, at, holder, &dots, Some(200));
        pass_without_sync(&mut nodes, 199);
        assert_eq!(nodes.replies, []);
        let end = nodes.now().mono + Duration::from_millis(1);
        assert!(nodes.node(at).poll_timeout().is_some_and(|due| due <= end));
        pass_without_sync(&mut nodes, 1);
        assert_eq!(nodes.replies, [(at, LACKS)]);
    }
}

#[test]
fn another_copy_is_asked_ever_more_seldom_until_it_has_the_writes() {
    let (mut nodes, dots) = after_a_write(3);
    let pushes = std::mem::take(&mut nodes.queue);
    let holder = Holder::Owner(nodes.ids[1]);
    wait(&mut nodes, 0, holder, &dots, None);
    assert_eq!(pass_without_sync(&mut nodes, 70), 7);
    assert_eq!(pass_without_sync(&mut nodes, 500), 10);
    assert_eq!(nodes.replies, []);
    nodes.queue.extend(pushes);
    nodes.deliver();
    assert_eq!(pass_without_sync(&mut nodes, 500), 1);
    assert_eq!(nodes.replies, [(0, HAS)]);
}

#[test]
fn a_node_without_a_copy_waits_for_the_owner_that_serves_its_clients() {
    let (mut nodes, dots) = after_a_write(2);
    let pushes = std::mem::take(&mut nodes.queue);
    nodes.reach(2, &[1]);
    wait(&mut nodes, 2, Holder::Serving, &dots, None);
    assert!(pass_without_sync(&mut nodes, 100) > 1);
    assert_eq!(nodes.replies, []);
    nodes.queue.extend(pushes);
    nodes.deliver();
    pass_without_sync(&mut nodes, 50);
    assert_eq!(nodes.replies, [(2, HAS)]);
}

#[test]
fn a_wait_outlasts_an_owner_that_is_out_of_reach_and_asks_it_nothing_meanwhile() {
    let (mut nodes, dots) = after_a_write(3);
    nodes.deliver();
    let holder = Holder::Owner(nodes.ids[1]);
    wait(&mut nodes, 0, holder, &dots, None);
    nodes.queue.clear();
    nodes.reach(0, &[2]);
    assert_eq!(pass_without_sync(&mut nodes, 200), 0);
    assert_eq!(nodes.replies, []);
    nodes.reach(0, &[1, 2]);
    pass_without_sync(&mut nodes, 50);
    assert_eq!(nodes.replies, [(0, HAS)]);
}

#[test]
fn an_error_ends_a_wait_only_at_its_deadline_or_if_it_cannot_pass() {
    let (mut nodes, dots) = after_a_write(2);
    let disk = Holder::DiskOf(nodes.ids[0]);
    wait(&mut nodes, 0, disk, &dots, None);
    let in_memory = Reply::Failed(RequestError::InMemory);
    assert_eq!(nodes.replies.pop(), Some((0, in_memory)));
    nodes.reach(2, &[]);
    wait(&mut nodes, 2, Holder::Serving, &dots, Some(20));
    pass_without_sync(&mut nodes, 19);
    assert_eq!(nodes.replies, []);
    pass_without_sync(&mut nodes, 1);
    let no_owner = RequestError::NoOwner {
        partition: 0,
        owners: 2,
    };
    assert_eq!(nodes.replies, [(2, Reply::Failed(no_owner))]);
}

#[test]
fn a_wait_ends_when_its_client_has_gone() {
    #[derive(Debug)]
    struct Leaving(Arc<AtomicBool>);
    impl Requester for Leaving {
        fn has_gone(&self) -> bool {
            self.0.load(Ordering::Relaxed)
        }
    }
    let (mut nodes, dots) = after_a_write(3);
    let (has_gone, copy) = (Arc::<AtomicBool>::default(), Holder::Owner(nodes.ids[1]));
    nodes.call(0, |node, now, effects| {
        let client = Leaving(has_gone.clone());
        node.coordinator().wait_for_writes(
            &mut Call::new(now, effects),
            copy,
            ONE,
            dots,
            None,
            client,
        );
    });
    assert!(pass_without_sync(&mut nodes, 100) > 1);
    has_gone.store(true, Ordering::Relaxed);
    assert_eq!(pass_without_sync(&mut nodes, 100), 0);
    assert_eq!(Arc::strong_count(&has_gone), 1);
}

#[test]
fn of_very_many_waits_the_earlier_ones_end_after_their_pause() {
    let (mut nodes, dots) = after_a_write(3);
    for _ in 0..1_000 {
        wait(&mut nodes, 1, Holder::Serving, &dots, None);
    }
    nodes.deliver();
    assert!((1..1_000).contains(&nodes.replies.len()));
    nodes.tick(1);
    assert_eq!(nodes.replies, vec![(1, HAS); 1_000]);
}
