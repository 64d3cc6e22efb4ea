//! Sets and hashes on whole nodes: on one node, and on two nodes with concurrent writes.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::object::{CollectionKind, Decimal, ROW_NAME_BYTES_MAX};
use netdb_core::placement::PartitionId;
use netdb_store::engine::{Engine, Memory};
use netdb_store::{Options, verify};
use proptest::collection::vec;
use proptest::prelude::*;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{ALONE, START_MS, TestCluster, at, meet, params, remembering};
use crate::change::{Change, Changed, ExpiryCondition, OnlyIf, SetExpiry};
use crate::request::{Consistency, Reply, Request, RequestError};
use crate::{Effect, Node, NodeParams, Waiter};
use netdb_replication::{
    CLEARED_MAX, CollectionRead, CollectionResult, CollectionWrite, ConsistencyLevel, ELEMENTS_MAX,
    KEYS_BYTES_MAX, KeySummary, NAMED_MAX, PeerMessage, PutMode,
};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

/// Two replicas of one partition. Messages between them wait until they are delivered.
type Pair = TestCluster<Engines>;

struct Engines([std::sync::Arc<dyn Engine>; 2]);

impl Pair {
    fn new() -> Self {
        Self::with(Options::default())
    }

    fn with(options: Options) -> Self {
        let engines = [(); 2].map(|()| remembering(Memory::new(), &[ONE, TWO]));
        let open = |me: NodeId, engine, peer: NodeId| {
            let rng = SmallRng::seed_from_u64(me.0);
            let params = NodeParams {
                options,
                ..params(me)
            };
            let node = Node::open(&params, engine, rng, at(0)).unwrap();
            meet(&node, peer);
            node
        };
        let nodes = [open(ONE, &engines[0], TWO), open(TWO, &engines[1], ONE)];
        let mut pair = Self::of(nodes, Engines(engines));
        pair.elapsed = Duration::from_secs(1);
        pair
    }

    /// The reply of node `n`. Its messages to the other node are not delivered yet, unless the request
    /// waits for them. The first decision lets the nodes form a group.
    fn ask(&mut self, n: usize, request: Request) -> Reply {
        self.decides |= request.needs_primary();
        let reply = self.submit(n, request, ALONE);
        reply.unwrap_or_else(|| {
            self.deliver();
            while self.replies.is_empty() && self.decides {
                self.wait(100);
            }
            self.replies.pop().expect("an answer").1
        })
    }

    /// The reply of node `n` after some time, in which all messages are delivered.
    fn wait_for(&mut self, n: usize, request: Request) -> Reply {
        let reply = self.submit(n, request, Consistency::default());
        for _ in 0..1_000 {
            if let Some(reply) = reply.clone() {
                return reply;
            }
            if let Some((_, reply)) = self.replies.pop() {
                return reply;
            }
            self.deliver();
            self.wait(10);
        }
        panic!("no answer");
    }

    /// Time passes for both nodes, and they do the work that is due.
    fn wait(&mut self, ms: u64) {
        self.tick(ms);
        self.deliver();
    }

    fn alter(
        &mut self,
        n: usize,
        kind: CollectionKind,
        alter: CollectionWrite,
    ) -> CollectionResult {
        let key = Bytes::from_static(b"key");
        match self.ask(n, Request::Alter { key, kind, alter }) {
            Reply::Altered(altered) => altered,
            other => panic!("{other:?}"),
        }
    }

    fn put(&mut self, n: usize, elements: &[(&str, &str)]) -> u64 {
        let kind = if elements.iter().all(|(_, value)| value.is_empty()) {
            CollectionKind::Set
        } else {
            CollectionKind::Hash
        };
        let elements = elements.iter().map(|(e, v)| (bytes(e), bytes(v)));
        let alter = CollectionWrite::Put {
            elements: elements.collect(),
            only: PutMode::All,
        };
        self.alter(n, kind, alter).count
    }

    fn sadd(&mut self, n: usize, members: &[&str]) -> u64 {
        let members: Vec<_> = members.iter().map(|member| (*member, "")).collect();
        self.put(n, &members)
    }

    fn remove(&mut self, n: usize, kind: CollectionKind, elements: &[&str]) -> CollectionResult {
        let elements = elements.iter().map(|element| bytes(element)).collect();
        self.alter(n, kind, CollectionWrite::Remove { elements })
    }

    fn add(&mut self, n: usize, field: &str, amount: i64) -> String {
        let alter = CollectionWrite::Add {
            element: bytes(field),
            amount: Decimal::from(amount),
            whole: true,
        };
        self.alter(n, CollectionKind::Hash, alter)
            .sum
            .unwrap()
            .to_string()
    }

    fn change(&mut self, n: usize, change: Change) -> Reply {
        let key = Bytes::from_static(b"key");
        self.ask(n, Request::Update { key, change })
    }

    fn ends(&mut self, n: usize, at_ms: u64) -> bool {
        let only_if = ExpiryCondition::Any;
        match self.change(n, Change::End { at_ms, only_if }) {
            Reply::Changed(changed) => changed.done,
            other => panic!("{other:?}"),
        }
    }

    fn delete(&mut self, n: usize) -> Reply {
        let key = Bytes::from_static(b"key");
        self.ask(n, Request::Delete { key, context: None })
    }

    /// Whether there was anything to delete.
    fn deletes(&mut self, n: usize) -> bool {
        match self.delete(n) {
            Reply::Deleted(dot) => dot.is_some(),
            other => panic!("{other:?}"),
        }
    }

    fn question(&mut self, n: usize, kind: CollectionKind, ask: CollectionRead) -> Reply {
        let key = Bytes::from_static(b"key");
        self.ask(n, Request::Ask { key, kind, ask })
    }

    /// All elements on node `n`. Checks that it counts as many.
    fn all(&mut self, n: usize, kind: CollectionKind) -> BTreeMap<String, String> {
        let page = CollectionRead::Page {
            from: 0,
            count: 1_000,
        };
        let Reply::Elements { elements, next } = self.question(n, kind, page) else {
            panic!("no elements");
        };
        assert_eq!(next, None);
        let count = elements.len() as u64;
        assert_eq!(
            self.question(n, kind, CollectionRead::Count),
            Reply::Number(count)
        );
        let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
        elements
            .into_iter()
            .map(|(e, v)| (text(e), text(v)))
            .collect()
    }

    /// All members; both nodes must have the same.
    fn members(&mut self) -> String {
        self.deliver();
        let all = self.all(0, CollectionKind::Set);
        assert_eq!(all, self.all(1, CollectionKind::Set));
        self.verify();
        all.into_keys().collect::<Vec<_>>().join(" ")
    }

    /// All fields; both nodes must have the same.
    fn fields(&mut self) -> String {
        self.deliver();
        let all = self.all(0, CollectionKind::Hash);
        assert_eq!(all, self.all(1, CollectionKind::Hash));
        self.verify();
        let fields = all.iter().map(|(field, value)| format!("{field}={value}"));
        fields.collect::<Vec<_>>().join(" ")
    }

    /// Checks that derived data agrees with the rows.
    fn verify(&self) {
        let keyspace = params(ONE).keyspace;
        for engine in &self.extra.0 {
            verify(engine.reader(), PartitionId(0), keyspace).unwrap();
        }
    }

    fn held(&mut self, n: usize) -> Option<KeySummary> {
        let key = Bytes::from_static(b"key");
        match self.ask(n, Request::Describe { key }) {
            Reply::Held(held) => held,
            other => panic!("{other:?}"),
        }
    }

    fn key_count(&mut self, n: usize) -> Reply {
        let partition = PartitionId(0);
        self.ask(n, Request::Count { partition })
    }

    fn stored_rows(&self) -> [usize; 2] {
        [0, 1].map(|n| {
            let mut rows = 0;
            self.node(n)
                .inspect(|partition| rows += partition.stats().rows);
            rows
        })
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

#[test]
fn a_set_has_what_was_added_and_not_removed() {
    let mut pair = Pair::new();
    assert_eq!(pair.sadd(0, &["a", "b", "a", "c"]), 3);
    assert_eq!(pair.sadd(0, &["b", "d"]), 1);
    assert_eq!(pair.members(), "a b c d");
    let removed = pair.remove(1, CollectionKind::Set, &["a", "b", "x", "a"]);
    assert_eq!((removed.count, removed.is_emptied), (2, false));
    assert_eq!(pair.members(), "c d");
    let count = pair
        .held(1)
        .map(|held| (held.kind, held.size, held.ends_at_ms));
    assert_eq!(count, Some((Some(CollectionKind::Set), 2, None)));
    let removed = pair.remove(0, CollectionKind::Set, &["c", "d"]);
    assert!(removed.is_emptied);
    assert_eq!(pair.members(), "");
    assert_eq!((pair.held(0), pair.stored_rows()), (None, [0, 0]));
    assert_eq!(pair.key_count(1), Reply::Count(0));
}

#[test]
fn of_a_set_concurrent_adds_count_and_removals_take_what_they_saw() {
    let mut pair = Pair::new();
    pair.sadd(0, &["a"]);
    pair.sadd(1, &["b"]);
    assert_eq!(pair.members(), "a b");
    // One node removes an element while the other adds it again.
    pair.remove(0, CollectionKind::Set, &["a"]);
    pair.sadd(1, &["a"]);
    assert_eq!(pair.members(), "a b");
    // One node deletes the key while the other adds an element.
    assert!(pair.deletes(0));
    pair.sadd(1, &["c"]);
    assert_eq!(pair.members(), "c");
    // Both nodes remove the same element.
    assert_eq!(pair.remove(0, CollectionKind::Set, &["c"]).count, 1);
    assert_eq!(pair.remove(1, CollectionKind::Set, &["c"]).count, 1);
    assert_eq!(pair.members(), "");
}

#[test]
fn of_a_hash_fields_are_apart_and_the_last_write_of_one_wins() {
    let mut pair = Pair::new();
    pair.put(0, &[("a", "1"), ("b", "2")]);
    pair.deliver();
    pair.put(0, &[("a", "one"), ("c", "3")]);
    pair.wait(1);
    pair.put(0, &[("b", "first")]);
    pair.elapsed = Duration::from_millis(1_500);
    pair.put(1, &[("b", "last"), ("d", "4")]);
    assert_eq!(pair.fields(), "a=one b=last c=3 d=4");
    pair.remove(0, CollectionKind::Hash, &["b", "d"]);
    pair.put(1, &[("b", "kept")]);
    assert_eq!(pair.fields(), "a=one b=kept c=3");
}

#[test]
fn a_field_counts_what_all_add() {
    let mut pair = Pair::new();
    assert_eq!(pair.add(0, "n", 5), "5");
    assert_eq!(pair.add(1, "n", 7), "7");
    assert_eq!(pair.fields(), "n=12");
    assert_eq!(pair.add(0, "n", -2), "10");
    assert_eq!(pair.add(1, "n", 1), "13");
    pair.put(0, &[("m", "x")]);
    assert_eq!(pair.fields(), "m=x n=11");
    let alter = CollectionWrite::Add {
        element: bytes("m"),
        amount: Decimal::from(1),
        whole: true,
    };
    let key = Bytes::from_static(b"key");
    let kind = CollectionKind::Hash;
    let refused = pair.ask(0, Request::Alter { key, kind, alter });
    assert_eq!(refused, Reply::Failed(RequestError::FieldNotAnInteger));
}

#[test]
fn elements_end_together_and_what_comes_after_does_not() {
    let mut pair = Pair::new();
    let end_ms = pair.now().wall_ms + 1_000;
    assert!(!pair.ends(0, end_ms), "there is nothing to end");
    pair.sadd(0, &["a", "b"]);
    assert!(pair.ends(0, end_ms));
    // Added on a node that does not know the expiry yet.
    pair.sadd(1, &["c"]);
    assert_eq!(pair.members(), "a b c");
    let held = pair.held(1).unwrap();
    assert_eq!((held.size, held.ends_at_ms), (3, Some(end_ms)));
    pair.elapsed = Duration::from_millis(end_ms - START_MS);
    assert_eq!(pair.members(), "");
    assert_eq!((pair.held(0), pair.held(1)), (None, None));
    assert_eq!(pair.key_count(0), Reply::Count(0));
    assert_eq!(pair.sadd(0, &["b"]), 1);
    assert_eq!(pair.members(), "b");
    assert_eq!(pair.held(1).unwrap().ends_at_ms, None);
    for _ in 0..10 {
        pair.wait(1_000);
    }
    assert_eq!(pair.members(), "b");
    assert_eq!(pair.stored_rows(), [2, 2], "the member, and what is gone");
    pair.remove(1, CollectionKind::Set, &["b"]);
    pair.deliver();
    assert_eq!(pair.stored_rows(), [0, 0]);
}

#[test]
fn what_has_ended_is_removed_with_its_end() {
    let mut pair = Pair::new();
    pair.put(0, &[("a", "1"), ("b", "2")]);
    pair.add(0, "n", 1);
    pair.ends(0, pair.now().wall_ms + 10);
    for _ in 0..10 {
        pair.wait(1_000);
    }
    assert_eq!((pair.fields(), pair.stored_rows()), (String::new(), [0, 0]));
}

#[test]
fn of_two_ends_the_later_holds_and_none_is_the_latest() {
    let mut pair = Pair::new();
    pair.sadd(0, &["a"]);
    pair.deliver();
    let now_ms = pair.now().wall_ms;
    pair.ends(0, now_ms + 90_000);
    pair.ends(1, now_ms + 60_000);
    pair.deliver();
    for n in 0..2 {
        assert_eq!(pair.held(n).unwrap().ends_at_ms, Some(now_ms + 90_000));
    }
    pair.ends(0, now_ms + 99_000);
    let Reply::Changed(changed) = pair.change(1, Change::Persist) else {
        panic!("no change");
    };
    assert!(changed.done);
    pair.deliver();
    assert_eq!(pair.held(0).unwrap().ends_at_ms, None);
    // One condition after another.
    let end = |only_if| Change::End {
        at_ms: now_ms + 50_000,
        only_if,
    };
    for (only_if, done) in [
        (ExpiryCondition::Ending, false),
        (ExpiryCondition::Endless, true),
        (ExpiryCondition::Later, false),
        (ExpiryCondition::Endless, false),
    ] {
        let Reply::Changed(changed) = pair.change(0, end(only_if)) else {
            panic!("no change");
        };
        assert_eq!(changed.done, done, "{only_if:?}");
    }
    // An expiry in the past deletes the key.
    assert!(pair.ends(0, now_ms));
    assert_eq!(
        (pair.members(), pair.stored_rows()),
        (String::new(), [0, 0])
    );
}

#[test]
fn a_number_in_a_hash_that_has_ended_begins_at_nothing() {
    let mut pair = Pair::new();
    pair.add(0, "n", 5);
    pair.add(1, "n", 6);
    pair.deliver();
    pair.ends(0, pair.now().wall_ms + 10);
    pair.elapsed = Duration::from_millis(2_000);
    assert_eq!(pair.add(0, "n", 1), "1");
    assert_eq!(pair.fields(), "n=1");
    assert_eq!(pair.add(1, "n", 2), "3");
    assert_eq!(pair.fields(), "n=3");
}

#[test]
fn a_key_is_of_one_type() {
    let mut pair = Pair::new();
    pair.sadd(0, &["a", "b"]);
    pair.deliver();
    let wrong = Reply::Failed(RequestError::WrongType);
    let key = || Bytes::from_static(b"key");
    let absent = Change::Set {
        value: bytes("v"),
        ends: SetExpiry::Never,
        only_if: OnlyIf::Absent,
        is_swap: false,
    };
    assert_eq!(
        pair.question(0, CollectionKind::Hash, CollectionRead::Count),
        wrong
    );
    assert_eq!(pair.ask(0, Request::Get { key: key() }), wrong);
    assert_eq!(pair.ask(0, Request::Lookup { key: key() }), wrong);
    assert_eq!(
        pair.ask(0, Request::Exists { key: key() }),
        Reply::Exists(true)
    );
    assert_eq!(pair.change(0, Change::Take), wrong);
    let tail = bytes("x");
    assert_eq!(pair.change(0, Change::Append { tail }), wrong);
    let nothing = Reply::Changed(Changed::default());
    assert_eq!(pair.change(1, absent), nothing);
    // A value replaces all elements.
    let put = Request::Put {
        key: key(),
        value: bytes("v"),
        context: None,
    };
    assert_matches!(pair.ask(1, put), Reply::Stored(_));
    pair.deliver();
    assert_eq!(pair.stored_rows(), [1, 1]);
    assert_eq!(
        pair.question(0, CollectionKind::Set, CollectionRead::Count),
        wrong
    );
    assert!(pair.deletes(0));
    assert_eq!(pair.members(), "");
}

#[test]
fn of_types_that_come_together_one_shows_and_the_next_write_takes_the_other() {
    let mut pair = Pair::new();
    pair.sadd(0, &["a"]);
    pair.put(1, &[("f", "1")]);
    pair.deliver();
    for n in 0..2 {
        assert_eq!(pair.held(n).unwrap().kind, Some(CollectionKind::Hash));
    }
    assert_eq!(pair.fields(), "f=1");
    pair.put(0, &[("g", "2")]);
    assert_eq!(pair.fields(), "f=1 g=2");
    assert_eq!(pair.stored_rows(), [2, 2]);
    // A value, written concurrently with elements.
    let change = Change::Set {
        value: bytes("v"),
        ends: SetExpiry::Never,
        only_if: OnlyIf::Always,
        is_swap: false,
    };
    pair.change(0, change);
    pair.put(1, &[("h", "3")]);
    pair.deliver();
    for n in 0..2 {
        assert_eq!(pair.held(n).unwrap().kind, None);
    }
    assert!(pair.deletes(1));
    pair.deliver();
    assert_eq!(pair.stored_rows(), [0, 0]);
}

#[test]
fn what_is_too_much_for_one_step_is_cleared_first() {
    // As while a member joins, no range is deleted as one write.
    let mut pair = Pair::with(Options {
        range_rows_min: u64::MAX,
        ..Options::default()
    });
    let names: Vec<String> = (0..2 * ELEMENTS_MAX + 10).map(|n| n.to_string()).collect();
    for names in names.chunks(ELEMENTS_MAX) {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        assert_eq!(pair.sadd(0, &names), names.len() as u64);
    }
    let too_much = Reply::Failed(RequestError::InSteps(ELEMENTS_MAX));
    assert_eq!(pair.delete(0), too_much);
    let clear = || Request::Clear {
        key: Bytes::from_static(b"key"),
    };
    for _ in 0..9 {
        assert_eq!(pair.ask(0, clear()), Reply::Cleared(true));
    }
    // The last elements are left for the request that deletes the key and reports that it existed.
    assert_eq!(pair.ask(0, clear()), Reply::Cleared(false));
    let rest = pair.all(0, CollectionKind::Set).len();
    assert_eq!(rest, 458);
    assert!(pair.deletes(0));
    assert_eq!(pair.members(), "");
    assert_eq!(pair.stored_rows(), [0, 0]);
}

/// `DEL` once answered 0, because the steps before it had left only expired members.
#[test]
fn the_steps_of_a_deletion_leave_a_member_that_has_not_expired() {
    for range_rows_min in [Options::default().range_rows_min, u64::MAX] {
        for member in ["a", "b", "c"] {
            let mut pair = Pair::with(Options {
                range_rows_min,
                ..Options::default()
            });
            let names = Vec::from_iter((0..4 * ELEMENTS_MAX).map(|n| n.to_string()));
            for names in names.chunks(ELEMENTS_MAX) {
                pair.sadd(0, &Vec::from_iter(names.iter().map(String::as_str)));
            }
            let end_ms = pair.now().wall_ms + 10;
            assert!(pair.ends(0, end_ms));
            pair.wait(20);
            pair.sadd(0, &[member]);
            let clear = || Request::Clear { key: bytes("key") };
            let is_cleared =
                (0..names.len()).any(|_| pair.wait_for(0, clear()) == Reply::Cleared(false));
            assert!(is_cleared);
            assert_eq!(pair.members(), member, "ranges from {range_rows_min} rows");
            assert!(pair.deletes(0));
            pair.deliver();
            assert_eq!(pair.stored_rows(), [0, 0]);
        }
    }
}

#[test]
fn a_partition_is_emptied_in_steps_and_nothing_that_has_ended_shows_meanwhile() {
    let mut pair = Pair::new();
    let keys = ["", "\0", "\0\u{1}", "\0\u{2}x", "a", "z"];
    let value = |key: &str| Request::Put {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: bytes("v"),
        context: None,
    };
    for key in keys {
        assert_matches!(pair.ask(0, value(key)), Reply::Stored(_));
    }
    let names: Vec<String> = (0..300).map(|n| n.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    pair.sadd(0, &names);
    let end_ms = pair.now().wall_ms + 1_000;
    assert!(pair.ends(0, end_ms));
    pair.deliver();
    pair.elapsed = Duration::from_millis(end_ms - START_MS);
    assert_eq!(pair.key_count(0), Reply::Count(keys.len() as u64));
    let (mut after, mut steps) = (None, 0);
    loop {
        let partition = PartitionId(0);
        let Reply::Emptied { next, dot } = pair.ask(0, Request::Empty { partition, after }) else {
            panic!("not emptied");
        };
        assert!(steps > 1 || dot.is_some());
        assert_eq!((pair.held(0), pair.held(1)), (None, None));
        if steps == 1 {
            // Written behind the position that the deletion has reached.
            pair.ask(0, value("\0\u{2}x"));
        }
        steps += 1;
        let Some(next) = next else { break };
        after = Some(next);
    }
    assert!(steps > 4, "{steps}");
    pair.deliver();
    assert_eq!(pair.stored_rows(), [0, 0]);
}

#[test]
fn a_large_set_is_deleted_by_few_writes_and_what_was_not_seen_stays() {
    let mut pair = Pair::new();
    let names: Vec<String> = (0..3_000).map(|n| n.to_string()).collect();
    for names in names.chunks(ELEMENTS_MAX) {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        pair.sadd(0, &names);
    }
    pair.deliver();
    let key = || Bytes::from_static(b"key");
    let logged = |pair: &Pair| pair.node(0).stats().log_rows;
    let before = logged(&pair);
    pair.sadd(1, &["unseen"]);
    let cleared = pair.wait_for(0, Request::Clear { key: key() });
    assert_eq!(cleared, Reply::Cleared(true));
    assert!(logged(&pair) <= before + 1, "no write for each member");
    for n in 0..2 {
        let left = pair.all(n, CollectionKind::Set);
        assert!(left.contains_key("unseen"));
        assert_eq!(left.len(), CLEARED_MAX + 1, "for who deletes the key");
    }
    assert!(pair.deletes(1));
    pair.deliver();
    assert_eq!(pair.members(), "");
    assert_eq!(pair.stored_rows(), [0, 0]);
    pair.verify();
}

/// Readers once saw the last 64 members, and a second step deleted what other clients had added meanwhile.
#[test]
fn one_request_deletes_a_large_set() {
    let mut pair = Pair::new();
    let names = Vec::from_iter((0..3_000).map(|n| n.to_string()));
    pair.sadd(0, &Vec::from_iter(names.iter().map(String::as_str)));
    pair.deliver();
    pair.sadd(1, &["unseen"]);
    let (key, context) = (bytes("key"), None);
    assert_eq!(
        pair.submit(0, Request::Delete { key, context }, ALONE),
        None
    );
    pair.deliver();
    for n in 0..2 {
        assert_eq!(pair.held(n).unwrap().size, 1);
    }
    (0..20).for_each(|_| pair.wait(10));
    assert_matches!(pair.replies[..], [(0, Reply::Deleted(Some(_)))]);
    assert_eq!(pair.members(), "unseen");
    assert_eq!(pair.stored_rows(), [1, 1]);
    pair.verify();
}

/// The deletion once waited for the next comparison of the copies, and its client got `TIMEOUT`.
#[test]
fn a_replica_fetches_the_write_that_a_range_waits_for() {
    let mut pair = Pair::new();
    let names = Vec::from_iter((0..600).map(|n| n.to_string()));
    pair.sadd(0, &Vec::from_iter(names.iter().map(String::as_str)));
    (0..20).for_each(|_| pair.wait(10));
    pair.sadd(0, &["lost"]);
    pair.queue.clear();
    let (key, context) = (bytes("key"), None);
    pair.submit(0, Request::Delete { key, context }, ALONE);
    for expected in [Some(600), None] {
        for _ in 0..25 {
            pair.tick(10);
            pair.deliver_if(|message| {
                !matches!(message, PeerMessage::Root(_) | PeerMessage::Hashes { .. })
            });
        }
        assert_eq!(pair.held(1).map(|held| held.size), expected);
    }
}

/// `FLUSHALL` once answered when the replicas were done, and its own node still showed the keys.
#[test]
fn a_flush_waits_for_the_removal_on_its_own_node() {
    let mut pair = Pair::new();
    let names = Vec::from_iter((0..600).map(|n| n.to_string()));
    pair.sadd(0, &Vec::from_iter(names.iter().map(String::as_str)));
    let (partition, after) = (PartitionId(0), None);
    assert_eq!(
        pair.submit(0, Request::Empty { partition, after }, ALONE),
        None
    );
    for (n, replies) in [(1, 0), (0, 1)] {
        pair.deliver();
        pair.call(n, |node, now, effects| node.handle_timeout(now, effects));
        pair.deliver();
        assert_eq!((pair.held(n), pair.replies.len()), (None, replies));
    }
}

/// Some dozen clients that filled one key once got `BUSY`, and had written a part of their members.
#[test]
fn writes_wait_while_many_rows_are_unconfirmed() {
    const REQUESTS: usize = 140;
    let mut pair = Pair::new();
    pair.wait_for(0, Request::Exists { key: bytes("key") });
    for request in 0..REQUESTS {
        let member = |at| (format!("{request}:{at}").into(), Bytes::new());
        let (elements, only) = ((0..ELEMENTS_MAX).map(member).collect(), PutMode::All);
        let (key, kind) = (bytes("key"), CollectionKind::Set);
        let alter = CollectionWrite::Put { elements, only };
        assert_eq!(
            pair.submit(
                0,
                Request::Alter { key, kind, alter },
                Consistency::default()
            ),
            None
        );
    }
    assert!((1..REQUESTS * ELEMENTS_MAX / 2).contains(&pair.stored_rows()[0]));
    pair.deliver();
    let done = pair
        .replies
        .iter()
        .filter(|(_, reply)| matches!(reply, Reply::Altered(_)));
    assert_eq!(done.count(), REQUESTS);
}

/// One write deletes only some rows of the old type. It once deleted their expiry too, and the rest returned.
#[test]
fn a_large_key_that_has_expired_stays_gone_when_it_gets_another_type() {
    let mut pair = Pair::new();
    let names = Vec::from_iter((0..2_000).map(|n| n.to_string()));
    pair.sadd(0, &Vec::from_iter(names.iter().map(String::as_str)));
    let end_ms = pair.now().wall_ms + 1_000;
    assert!(pair.ends(0, end_ms));
    pair.elapsed = Duration::from_millis(end_ms - START_MS);
    assert_eq!(pair.put(0, &[("field", "value")]), 1);
    assert_eq!(pair.key_count(0), Reply::Count(1));
    assert_eq!(pair.remove(0, CollectionKind::Hash, &["field"]).count, 1);
    assert_eq!(pair.held(0), None);
}

/// A `FLUSHALL` soon after the `DEL` of a large key once left all other keys of that partition.
#[test]
fn a_partition_is_emptied_although_an_earlier_range_is_being_removed() {
    let mut pair = Pair::new();
    let names = Vec::from_iter((0..3_000).map(|n| n.to_string()));
    for names in names.chunks(ELEMENTS_MAX) {
        pair.sadd(0, &Vec::from_iter(names.iter().map(String::as_str)));
    }
    pair.deliver();
    let (clear, partition) = (Request::Clear { key: bytes("key") }, PartitionId(0));
    assert_eq!(pair.submit(0, clear, ALONE), None);
    assert_eq!(
        pair.submit(
            0,
            Request::Empty {
                partition,
                after: None
            },
            ALONE
        ),
        None
    );
    (0..100).for_each(|_| pair.wait(10));
    let mut reply = std::mem::take(&mut pair.replies)
        .pop()
        .expect("an answer")
        .1;
    while let Reply::Emptied {
        next: after @ Some(_),
        ..
    } = reply
    {
        reply = pair.wait_for(0, Request::Empty { partition, after });
    }
    pair.deliver();
    assert_eq!(pair.stored_rows(), [0, 0]);
}

#[test]
fn elements_are_found_by_chance_and_page_by_page() {
    let mut pair = Pair::new();
    let names: Vec<String> = (0..300).map(|n| format!("member {n}")).collect();
    let members: Vec<&str> = names.iter().map(String::as_str).collect();
    pair.sadd(0, &members);
    let (mut from, mut seen) = (0, BTreeSet::new());
    loop {
        let ask = CollectionRead::Page { from, count: 7 };
        let Reply::Elements { elements, next } = pair.question(0, CollectionKind::Set, ask) else {
            panic!("no page");
        };
        assert!(elements.len() >= 7 || next.is_none());
        for (element, _) in elements {
            assert!(seen.insert(element), "each once");
        }
        match next {
            Some(next) => from = next,
            None => break,
        }
    }
    assert_eq!(seen.len(), 300);
    let sample = CollectionRead::Sample { seed: 5, count: 50 };
    let Reply::Elements { elements, .. } = pair.question(0, CollectionKind::Set, sample) else {
        panic!("no sample");
    };
    let sampled: BTreeSet<_> = elements.into_iter().map(|(e, _)| e).collect();
    assert!(sampled.len() == 50 && sampled.is_subset(&seen));
    let popped = pair.alter(
        0,
        CollectionKind::Set,
        CollectionWrite::Pop {
            seed: 1,
            count: 299,
        },
    );
    assert_eq!(
        (popped.count, popped.taken.len(), popped.is_emptied),
        (299, 299, false)
    );
    let popped = pair.alter(
        0,
        CollectionKind::Set,
        CollectionWrite::Pop { seed: 1, count: 5 },
    );
    assert_eq!((popped.count, popped.is_emptied), (1, true));
    assert_eq!(pair.members(), "");
}

#[test]
fn a_field_that_is_set_loses_what_it_has_not_seen_added() {
    let mut pair = Pair::new();
    pair.put(0, &[("n", "5")]);
    pair.deliver();
    pair.add(0, "n", 1);
    pair.wait(1);
    pair.add(0, "n", 1);
    pair.put(1, &[("n", "0")]);
    assert_eq!(pair.fields(), "n=0");
    assert_eq!(pair.add(0, "n", 2), "2");
}

#[test]
fn a_member_is_taken_once_while_nodes_see_each_other() {
    let mut pair = Pair::new();
    pair.sadd(0, &["a"]);
    pair.deliver();
    let mut taken = Vec::new();
    for n in 0..2 {
        taken.extend(
            pair.alter(
                n,
                CollectionKind::Set,
                CollectionWrite::Pop { seed: 1, count: 1 },
            )
            .taken,
        );
    }
    assert_eq!(taken, [bytes("a")]);
    assert_eq!(pair.members(), "");
}

#[test]
fn a_member_may_be_taken_twice_where_nodes_do_not_see_each_other() {
    let mut pair = Pair::new().deciding();
    pair.sadd(0, &["a"]);
    pair.deliver();
    (0..2).for_each(|n| pair.reach(n, &[]));
    for n in 0..2 {
        let taken = pair.alter(
            n,
            CollectionKind::Set,
            CollectionWrite::Pop { seed: 1, count: 1 },
        );
        assert_eq!((taken.taken, taken.is_emptied), (vec![bytes("a")], true));
    }
}

/// A hash with `count` fields, named by numbers, and values of `value_bytes` bytes.
fn hash_of(count: usize, value_bytes: usize) -> Pair {
    let mut pair = Pair::new();
    let value = Bytes::from(vec![b'x'; value_bytes]);
    let fields = (0..count).map(|n| (bytes(&n.to_string()), value.clone()));
    let elements = fields.collect();
    let only = PutMode::All;
    pair.alter(
        0,
        CollectionKind::Hash,
        CollectionWrite::Put { elements, only },
    );
    pair
}

#[test]
fn answers_are_bounded_in_bytes() {
    // Pages: two of these fields do not fit in one reply, so each comes alone.
    let mut pair = hash_of(4, KEYS_BYTES_MAX * 3 / 5);
    let (mut from, mut sizes) = (Some(0), Vec::new());
    while let Some(at) = from {
        let ask = CollectionRead::Page { from: at, count: 9 };
        let Reply::Elements { elements, next } = pair.question(0, CollectionKind::Hash, ask) else {
            panic!("no page");
        };
        sizes.push(elements.len());
        from = next;
    }
    assert_eq!(sizes, [1; 4]);
    // Samples: fewer than requested, but at least one.
    for (count, found) in [(1, 1), (3, 1)] {
        let ask = CollectionRead::Sample { seed: 1, count };
        let Reply::Elements { elements, .. } = pair.question(0, CollectionKind::Hash, ask) else {
            panic!("no sample");
        };
        assert_eq!(elements.len(), found);
    }
    // Values of named fields.
    let named = |count: usize| CollectionRead::Values {
        elements: (0..count).map(|n| bytes(&n.to_string())).collect(),
    };
    let few = pair.question(0, CollectionKind::Hash, named(4));
    assert_matches!(few, Reply::Values(values) if values.len() == 4);
    let mut pair = hash_of(108, KEYS_BYTES_MAX * 3 / 5);
    let many = pair.question(0, CollectionKind::Hash, named(108));
    assert_matches!(many, Reply::Failed(RequestError::Refused(_)));
}

#[test]
fn every_element_may_be_chosen_however_long_others_are() {
    let mut pair = hash_of(100, KEYS_BYTES_MAX / 50);
    let mut chosen = BTreeSet::new();
    for seed in 0..2_000 {
        let ask = CollectionRead::Sample { seed, count: 1 };
        let Reply::Elements { elements, .. } = pair.question(0, CollectionKind::Hash, ask) else {
            panic!("no sample");
        };
        chosen.extend(elements.into_iter().map(|(field, _)| field));
    }
    assert_eq!(chosen.len(), 100);
}

/// In a collection that is too large to be read as a whole, each element is about equally likely to
/// be chosen, the first and the last ones too.
#[test]
fn elements_of_many_are_about_equally_likely() {
    const EACH: usize = 100;
    for (fields, count) in [(300, 1), (1_000, 100)] {
        let mut pair = hash_of(fields, 1);
        let mut chosen: BTreeMap<Bytes, usize> = BTreeMap::new();
        for seed in 0..(fields * EACH / count) as u64 {
            let ask = CollectionRead::Sample { seed, count };
            let Reply::Elements { elements, .. } = pair.question(0, CollectionKind::Hash, ask)
            else {
                panic!("no sample");
            };
            let sample = BTreeSet::from_iter(elements.into_iter().map(|(field, _)| field));
            assert_eq!(sample.len(), count);
            for field in sample {
                *chosen.entry(field).or_default() += 1;
            }
        }
        let (least, most) = (chosen.values().min(), chosen.values().max());
        assert_eq!(chosen.len(), fields);
        assert!(
            least >= Some(&(EACH / 3)) && most <= Some(&(EACH * 2)),
            "{count} of {fields}: {least:?} to {most:?}"
        );
    }
}

#[test]
fn what_is_too_long_or_too_many_is_refused() {
    let mut pair = Pair::new();
    let kind = CollectionKind::Set;
    let put = |elements| CollectionWrite::Put {
        elements,
        only: PutMode::All,
    };
    let key = Bytes::from_static(b"key");
    let long = Bytes::from(vec![b'x'; ROW_NAME_BYTES_MAX]);
    let alter = put(vec![(long, Bytes::new())]);
    let key_too = key.clone();
    let refused = pair.ask(
        0,
        Request::Alter {
            key: key_too,
            kind,
            alter,
        },
    );
    assert_matches!(refused, Reply::Failed(RequestError::ElementTooLong { .. }));
    let many = (0..=NAMED_MAX).map(|n| (bytes(&n.to_string()), Bytes::new()));
    let alter = put(many.collect());
    let refused = pair.ask(0, Request::Alter { key, kind, alter });
    let (count, limit) = (NAMED_MAX + 1, NAMED_MAX);
    let too_many = RequestError::TooManyElements { count, limit };
    assert_eq!(refused, Reply::Failed(too_many));
    assert_eq!(pair.members(), "");
}

#[test]
fn a_change_of_elements_waits_for_replicas_of_all_of_them() {
    let pair = Pair::new();
    let mut effects = Vec::new();
    let elements = ["a", "b", "c"].map(|member| (bytes(member), Bytes::new()));
    let request = Request::Alter {
        key: Bytes::from_static(b"key"),
        kind: CollectionKind::Set,
        alter: CollectionWrite::Put {
            elements: elements.to_vec(),
            only: PutMode::All,
        },
    };
    let all = Consistency {
        write: ConsistencyLevel::All,
        ..Consistency::default()
    };
    let reply = pair
        .node(0)
        .submit(pair.now(), request, all, || 7, &mut effects);
    assert_eq!(reply, None);
    let mut answers = Vec::new();
    for effect in effects {
        if let Effect::Send { message, .. } = effect {
            pair.node(1).receive(pair.now(), ONE, message, &mut answers);
        }
    }
    assert_eq!(answers.len(), 3, "one for each element");
    let mut last: Vec<Effect> = Vec::new();
    for (n, answer) in answers.into_iter().enumerate() {
        let Effect::Send { message, .. } = answer else {
            panic!("no answer");
        };
        assert_eq!(last, [], "after {n}");
        pair.node(0).receive(pair.now(), TWO, message, &mut last);
    }
    let [Effect::Reply { waiter, reply }] = &last[..] else {
        panic!("{last:?}");
    };
    let Reply::Altered(altered) = reply else {
        panic!("{reply:?}");
    };
    assert_eq!(*waiter, Waiter::new(7));
    assert_eq!((altered.count, altered.done), (3, true));
    assert_eq!(altered.dot.map(|dot| dot.n), Some(3), "the last of them");
}

/// A write on one of two nodes, or the delivery of all messages.
#[derive(Clone, Debug)]
enum Step {
    Put(usize, u8),
    Remove(usize, u8),
    Add(usize, u8, i64),
    Delete(usize),
    Hear,
}

fn step() -> impl Strategy<Value = Step> {
    let node = || 0..2_usize;
    let field = || 0..4_u8;
    prop_oneof![
        3 => (node(), field()).prop_map(|(n, f)| Step::Put(n, f)),
        2 => (node(), field()).prop_map(|(n, f)| Step::Remove(n, f)),
        3 => (node(), field(), 1..9_i64).prop_map(|(n, f, by)| Step::Add(n, f, by)),
        1 => node().prop_map(Step::Delete),
        2 => Just(Step::Hear),
    ]
}

proptest! {
    /// A member exists if no removal has seen one of its adds. Numbers in a hash that is never
    /// deleted are the sum of all additions.
    #[test]
    fn sets_are_observed_remove(steps in vec(step(), 0..40)) {
        let mut pair = Pair::new();
        let mut time = 1_000;
        // By member: the adds that each node knows, and those that any node has removed.
        let mut known = [BTreeSet::new(), BTreeSet::new()];
        let mut removed = BTreeSet::new();
        for (n, step) in steps.into_iter().enumerate() {
            time += 1;
            pair.elapsed = Duration::from_millis(time);
            let name = |field: u8| field.to_string();
            match step {
                Step::Put(node, field) | Step::Add(node, field, _) => {
                    pair.sadd(node, &[&name(field)]);
                    let before = known[node].iter().filter(|(of, _)| *of == field);
                    removed.extend(before.copied().collect::<Vec<_>>());
                    known[node].insert((field, n));
                }
                Step::Remove(node, field) => {
                    pair.remove(node, CollectionKind::Set, &[&name(field)]);
                    let seen = known[node].iter().filter(|(of, _)| *of == field);
                    removed.extend(seen.copied().collect::<Vec<_>>());
                }
                Step::Delete(node) => {
                    pair.delete(node);
                    removed.extend(known[node].iter().copied());
                }
                Step::Hear => {
                    pair.deliver();
                    let all: BTreeSet<_> = known[0].union(&known[1]).copied().collect();
                    known = [all.clone(), all];
                }
            }
        }
        let all = known[0].union(&known[1]).filter(|add| !removed.contains(*add));
        let expected: BTreeSet<String> = all.map(|(field, _)| field.to_string()).collect();
        let expected = expected.into_iter().collect::<Vec<_>>().join(" ");
        prop_assert_eq!(pair.members(), expected);
    }

    #[test]
    fn fields_are_the_sums_of_what_was_added(steps in vec(step(), 0..40)) {
        let mut pair = Pair::new();
        let mut sums = BTreeMap::<u8, i64>::new();
        for step in steps {
            match step {
                Step::Add(node, field, by) => {
                    pair.add(node, &field.to_string(), by);
                    *sums.entry(field).or_default() += by;
                }
                Step::Hear => pair.deliver(),
                Step::Put(..) | Step::Remove(..) | Step::Delete(..) => {}
            }
        }
        let expected = sums.iter().map(|(field, sum)| format!("{field}={sum}"));
        let expected = expected.collect::<Vec<_>>().join(" ");
        prop_assert_eq!(pair.fields(), expected);
    }
}

#[test]
fn one_node_tells_that_a_key_has_ended() {
    let mut pair = Pair::new();
    pair.sadd(0, &["a"]);
    let end_ms = pair.now().wall_ms + 10;
    pair.ends(0, end_ms);
    let change = Change::Set {
        value: bytes("v"),
        ends: SetExpiry::At(end_ms),
        only_if: OnlyIf::Always,
        is_swap: false,
    };
    let key = bytes("value");
    pair.ask(1, Request::Update { key, change });
    pair.deliver();
    for _ in 0..10 {
        pair.wait(1_000);
    }
    pair.expired.sort();
    assert_eq!(pair.expired, [bytes("key"), bytes("value")]);
}

#[test]
fn an_owner_leaves_an_expired_set_to_the_first_owner_whose_deletion_is_late() {
    let mut pair = Pair::new();
    pair.sadd(0, &["a"]);
    pair.ends(0, pair.now().wall_ms + 10);
    pair.deliver();
    (0..5).for_each(|_| pair.tick(1_000));
    assert_eq!(pair.expired, [bytes("key")]);
    (0..10).for_each(|_| pair.tick(1_000));
    assert_eq!(pair.expired.len(), 2, "the other owner has stood in");
}

/// If a quorum read finds that a copy is behind, it fetches the rest at once; otherwise nothing.
#[test]
fn what_a_copy_lacks_is_fetched_from_the_owner_that_has_it() {
    let mut pair = Pair::new();
    pair.sadd(0, &["a"]);
    let partition = PartitionId(0);
    let progress = Request::Progress {
        partition,
        on_disk: false,
    };
    let Reply::Progress(seen) = pair.ask(0, progress) else {
        panic!("no clock");
    };
    // The push is lost.
    pair.queue.clear();
    assert_eq!(
        pair.question(1, CollectionKind::Set, CollectionRead::Count),
        Reply::Number(0)
    );
    let fetch = |pair: &mut Pair, n: usize, owner: NodeId| {
        pair.call(n, |node, now, effects| {
            node.anti_entropy()
                .fetch_if_behind(now, owner, partition, &seen, effects);
        });
    };
    fetch(&mut pair, 0, TWO);
    assert_eq!(pair.queue, []);
    fetch(&mut pair, 1, ONE);
    pair.deliver();
    pair.give_up_pushes();
    assert_eq!(pair.members(), "a");
    fetch(&mut pair, 1, ONE);
    assert_eq!(pair.queue, []);
}

#[test]
fn a_long_list_is_deleted_as_a_range() {
    let mut pair = Pair::new();
    let (key, kind) = (|| bytes("key"), CollectionKind::List);
    let append = || CollectionWrite::Put {
        elements: vec![(Bytes::new(), bytes("item")); ELEMENTS_MAX],
        only: PutMode::All,
    };
    for _ in 0..6 {
        assert!(pair.alter(0, kind, append()).dot.is_some());
    }
    pair.deliver();
    assert_eq!(
        pair.wait_for(0, Request::Clear { key: key() }),
        Reply::Cleared(true)
    );
    assert_eq!(pair.held(1).unwrap().size, CLEARED_MAX as u64);
    pair.verify();
    assert!(pair.deletes(1));
    pair.deliver();
    assert_eq!(pair.stored_rows(), [0, 0]);
    pair.verify();
}

/// The replica is still removing the first range when the others come. It once kept only the last of them.
#[test]
fn a_slow_replica_confirms_every_range() {
    let mut pair = Pair::new();
    let (keys, kind) = (["a", "b", "c"].map(bytes), CollectionKind::List);
    for key in keys.iter().cycle().take(3 * keys.len()).cloned() {
        let (elements, only) = (
            vec![(Bytes::new(), bytes("item")); ELEMENTS_MAX],
            PutMode::All,
        );
        let alter = CollectionWrite::Put { elements, only };
        pair.ask(0, Request::Alter { key, kind, alter });
    }
    pair.deliver();
    for key in keys {
        assert_eq!(
            pair.submit(0, Request::Clear { key }, Consistency::default()),
            None
        );
        (0..20).for_each(|_| pair.tick(1));
    }
    (0..50).for_each(|_| pair.wait(10));
    assert_eq!(pair.replies, vec![(0, Reply::Cleared(true)); 3]);
    pair.verify();
}

#[test]
fn a_field_keeps_its_place() {
    let mut pair = Pair::new();
    let (key, kind) = (Bytes::from_static(b"key"), CollectionKind::Hash);
    for names in [&["z", "y", "x"][..], &["z"]] {
        let field = |name: &&'static str| (Bytes::from(*name), Bytes::new());
        let (elements, only) = (names.iter().map(field).collect(), PutMode::All);
        let (key, alter) = (key.clone(), CollectionWrite::Put { elements, only });
        pair.ask(0, Request::Alter { key, kind, alter });
    }
    let ask = CollectionRead::Page { from: 0, count: 9 };
    let elements = ["z", "y", "x"]
        .map(|name| (name.into(), Bytes::new()))
        .to_vec();
    let page = Reply::Elements {
        elements,
        next: None,
    };
    assert_eq!(pair.ask(0, Request::Ask { key, kind, ask }), page);
}
