//! Full syncs between two whole nodes over links that lose messages.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::object::value_row;
use netdb_core::placement::PartitionId;
use netdb_replication::PeerMessage;
use netdb_store::Options;
use netdb_store::engine::{Engine, Memory, Simulated};
use netdb_store::exchange::Delta;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{ALONE, TestCluster, id, params, remembering};
use crate::request::Request;
use crate::shard::sync::Brought;
use crate::{Node, NodeParams, Note, settled};

const ASKER: usize = 0;
const SOURCE: usize = 1;

/// Two nodes with one partition. The source has more writes than its dot log holds.
type Pair = TestCluster<Sent>;

/// What was sent so far.
#[derive(Default)]
struct Sent {
    rows: usize,
    requests: usize,
}

impl Pair {
    fn new(keys: usize) -> Self {
        Self::with_rate(keys, NonZeroU64::MAX)
    }

    fn with_rate(keys: usize, sync_rate: NonZeroU64) -> Self {
        let nodes = [node(ASKER, sync_rate), node(SOURCE, NonZeroU64::MAX)];
        let mut pair = Self::of(nodes, Sent::default());
        pair.write(0..keys);
        pair
    }

    /// Clients write to the source. Nothing is pushed, because it knows no peer yet.
    fn write(&mut self, keys: std::ops::Range<usize>) {
        for at in keys {
            let request = Request::Put {
                key: Bytes::from(format!("key {at}")),
                value: Bytes::from(vec![7; 100]),
                context: None,
            };
            self.submit(SOURCE, request, ALONE);
        }
    }

    fn full_synced(&self) -> usize {
        let notes = self.notes.iter();
        notes
            .filter(|(_, note)| matches!(note, Note::FullSynced { .. }))
            .count()
    }

    /// Whether the asker waits for the rest of a full sync.
    fn is_staging(&self) -> bool {
        let mut any = false;
        self.node(ASKER)
            .inspect(|partition| any |= partition.staged().is_some());
        any
    }

    /// Lets time pass. `arrives` tells of each message whether it is delivered.
    fn run(&mut self, seconds: u64, mut arrives: impl FnMut(&PeerMessage) -> bool) {
        let mut sent = std::mem::take(&mut self.extra);
        self.pass_if(Duration::from_secs(seconds), |message| {
            if let PeerMessage::FullRows(rows) = message {
                sent.rows += rows.rows.len();
            }
            sent.requests += usize::from(matches!(message, PeerMessage::FullRequest(_)));
            arrives(message)
        });
        self.extra = sent;
    }
}

fn node(at: usize, sync_rate: NonZeroU64) -> Node {
    let engine = remembering(Memory::new(), &[id(0), id(1)]);
    node_on(&engine, at, sync_rate, Options::default().stage_memory_max)
}

fn node_on(
    engine: &Arc<dyn Engine>,
    at: usize,
    sync_rate: NonZeroU64,
    stage_memory_max: usize,
) -> Node {
    let params = NodeParams {
        sync_rate,
        options: Options {
            log_rows_max: 8,
            delta_bytes: 2_000,
            stage_memory_max,
            ..Options::default()
        },
        ..params(id(at))
    };
    let rng = SmallRng::seed_from_u64(at as u64);
    Node::open(&params, engine, rng, Now::default()).unwrap()
}

/// Loses the messages of one kind with these numbers, counted from the first of that kind.
fn loses<'a>(
    kind: impl Fn(&PeerMessage) -> bool + 'a,
    numbers: &'a [usize],
) -> impl FnMut(&PeerMessage) -> bool + 'a {
    let mut seen = 0;
    move |message| {
        if !kind(message) {
            return true;
        }
        seen += 1;
        !numbers.contains(&seen)
    }
}

/// Pieces, requests for pieces, the first request and the end: a lost message is requested again,
/// and earlier pieces are not sent twice.
#[test]
fn a_lost_message_of_a_full_sync_costs_one_message() {
    type Kind = fn(&PeerMessage) -> bool;
    let kinds: [(Kind, usize); 4] = [
        (|m| matches!(m, PeerMessage::FullRows(_)), 3),
        (|m| matches!(m, PeerMessage::FullNext(_)), 3),
        (|m| matches!(m, PeerMessage::FullRequest(_)), 1),
        (|m| matches!(m, PeerMessage::FullEnd(_)), 1),
    ];
    for (kind, number) in kinds {
        let mut pair = Pair::new(100);
        pair.connect(&[ASKER, SOURCE]);
        pair.run(10, loses(kind, &[number]));
        assert_eq!(pair.full_synced(), 1);
        assert_eq!(pair.node(ASKER).copies().key_count(), 100);
        assert!(pair.extra.rows < 120, "{} rows for 100", pair.extra.rows);
    }
}

/// The source needs seconds for each piece. The pull is given up again and again, but the full sync
/// goes on.
#[test]
fn a_slow_source_is_waited_for() {
    let mut pair = Pair::new(60);
    pair.connect(&[ASKER, SOURCE]);
    let mut last = 0;
    let mut second = 0;
    let mut begun = None;
    while pair.full_synced() == 0 {
        second += 1;
        assert!(second < 600, "it never ends");
        // One piece every seven seconds. A pull is given up after less time without progress.
        pair.run(1, |message| {
            let is_piece = matches!(message, PeerMessage::FullRows(_) | PeerMessage::FullEnd(_));
            let comes = !is_piece || second >= last + 7;
            if is_piece && comes {
                last = second;
            }
            comes
        });
        if begun.is_none() && pair.is_staging() {
            begun = Some(pair.extra.requests);
        }
    }
    assert_eq!(pair.node(ASKER).copies().key_count(), 60);
    assert_eq!(
        begun,
        Some(pair.extra.requests),
        "it goes on, it does not begin again"
    );
}

/// At this rate, a piece takes longer than a pull may be without progress. Each piece is requested
/// once, and none too early.
#[test]
fn a_full_sync_keeps_to_its_rate() {
    let rate = NonZeroU64::new(300).unwrap();
    let mut pair = Pair::with_rate(60, rate);
    pair.connect(&[ASKER, SOURCE]);
    let mut pieces = 0;
    let mut bytes = 0;
    while pair.full_synced() == 0 {
        assert!(pair.elapsed < Duration::from_secs(600), "it never ends");
        let (mut came, mut more) = (0, 0);
        pair.run(1, |message| {
            if let PeerMessage::FullRows(rows) = message {
                came += 1;
                more += Brought::of(&rows.rows).message_bytes;
            }
            true
        });
        pieces += came;
        bytes += more;
        let paid = rate.get() * (pair.elapsed.as_secs() + 1) + 2_000;
        assert!(bytes <= paid, "{bytes} bytes in {:?}", pair.elapsed);
    }
    assert_eq!(pair.node(ASKER).copies().key_count(), 60);
    assert_eq!((pair.extra.requests, pair.extra.rows), (1, 60));
    assert!(pieces > 4, "{pieces} pieces");
}

/// A stand-in says with every delta that there is more.
#[test]
fn a_short_delta_of_an_incomplete_copy_does_not_make_its_pull_wait_for_the_rate() {
    let mut pair = Pair::with_rate(3, NonZeroU64::MIN);
    pair.connect(&[ASKER, SOURCE]);
    let mut kept = None;
    pair.run(2, |message| match message {
        PeerMessage::Delta(delta) => {
            kept = Some(Delta {
                more: true,
                ..delta.clone()
            });
            false
        }
        _ => true,
    });
    pair.deliver_one((SOURCE, ASKER, PeerMessage::Delta(kept.expect("a delta"))));
    pair.run(1, |_| true);
    assert_eq!(pair.node(ASKER).copies().key_count(), 3);
    assert!(!pair.node(ASKER).anti_entropy().is_paced());
}

/// The source has dropped the sync: the staged data is dropped, and the sync begins again.
#[test]
fn a_silent_source_is_given_up() {
    let mut pair = Pair::new(100);
    pair.connect(&[ASKER, SOURCE]);
    pair.run(
        5,
        loses(
            |m| matches!(m, PeerMessage::FullRows(_)),
            &(3..200).collect::<Vec<_>>(),
        ),
    );
    assert!(pair.is_staging());
    pair.run(60, |m| {
        !matches!(
            m,
            PeerMessage::FullRows(_)
                | PeerMessage::FullRequest(_)
                | PeerMessage::TooFarBehind { .. }
        )
    });
    assert!(!pair.is_staging());
    pair.run(20, |_| true);
    assert_eq!(pair.full_synced(), 1);
}

/// After a restart, the source reports that it knows no such sync.
#[test]
fn a_source_that_forgot_says_so() {
    let mut pair = Pair::new(100);
    pair.connect(&[ASKER, SOURCE]);
    let many: Vec<usize> = (3..200).collect();
    pair.run(2, loses(|m| matches!(m, PeerMessage::FullRows(_)), &many));
    assert!(pair.is_staging());
    let requests = pair.extra.requests;
    pair.nodes[SOURCE] = Some(node(SOURCE, NonZeroU64::MAX));
    pair.write(0..100);
    pair.connect(&[ASKER, SOURCE]);
    pair.run(10, |_| true);
    assert!(pair.extra.requests > requests);
    assert_eq!(pair.node(ASKER).copies().key_count(), 100);
}

/// The nodes cannot reach each other for a minute. Then the sync resumes where it was.
#[test]
fn a_break_in_the_middle_costs_no_row_twice() {
    let mut pair = Pair::new(100);
    pair.connect(&[ASKER, SOURCE]);
    let many: Vec<usize> = (3..200).collect();
    pair.run(2, loses(|m| matches!(m, PeerMessage::FullRows(_)), &many));
    assert!(pair.is_staging());
    let (requests, sent) = (pair.extra.requests, pair.extra.rows);
    for at in [ASKER, SOURCE] {
        pair.reach(at, &[]);
    }
    pair.queue.clear();
    pair.run(60, |_| false);
    pair.connect(&[ASKER, SOURCE]);
    pair.run(10, |_| true);
    assert_eq!((pair.extra.requests, pair.full_synced()), (requests, 1));
    assert!(
        pair.extra.rows - sent <= 100,
        "{sent} before, {} in all",
        pair.extra.rows
    );
    assert_eq!(pair.node(ASKER).copies().key_count(), 100);
}

/// Only rows that the asker lacks are sent.
#[test]
fn a_full_sync_sends_rows_that_differ() {
    let mut pair = Pair::new(100);
    pair.connect(&[ASKER, SOURCE]);
    pair.run(10, |_| true);
    assert_eq!(pair.node(ASKER).copies().key_count(), 100);
    let before = pair.extra.rows;
    // Pushes and deltas are lost until the dot log no longer reaches back far enough.
    for _ in 0..3 {
        pair.write(0..10);
        pair.queue.clear();
    }
    pair.run(10, |_| true);
    assert_eq!(pair.full_synced(), 2);
    assert_eq!(pair.extra.rows - before, 10);
}

/// An attempt right after the failure would fail again.
#[test]
fn a_copy_that_cannot_be_taken_in_waits_for_housekeeping() {
    let disk = Arc::new(Simulated::new());
    disk.put_metadata(&settled(&[id(0), id(1)]).unwrap())
        .unwrap();
    let engine: Arc<dyn Engine> = disk.clone();
    let mut pair = Pair::new(100);
    pair.nodes[ASKER] = Some(node_on(&engine, ASKER, NonZeroU64::MAX, 0));
    let own = Bytes::from("own");
    let put = Request::Put {
        key: own.clone(),
        value: own.clone(),
        context: None,
    };
    pair.submit(ASKER, put, ALONE);
    disk.damage(PartitionId(0), &value_row(own));
    pair.connect(&[ASKER, SOURCE]);
    pair.run(5, |_| true);
    let asker = pair.node(ASKER);
    assert!(asker.copies().any(|copy| copy.rows().is_arriving()));
    assert_eq!(asker.copies().installs().due(), None);
}
