//! Streams with two primaries, whose writes arrive late and in any order.

use netdb_core::object::CollectionKind::Stream;
use netdb_core::object::{StreamFields, StreamId};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::collections::streams::callable;
use netdb_replication::{
    ClaimTerms, ConsumerWrite, GroupStart, GroupWrite, NewStreamId, StreamRead, StreamResult,
    StreamSpan, StreamStep, StreamTrim, StreamWait, StreamWrite, TrimGoal,
};

fn id(ms: u64) -> StreamId {
    StreamId { ms, number: 0 }
}

pub(super) fn keeping(length: u64) -> StreamWrite {
    StreamWrite::Trim(StreamTrim {
        goal: TrimGoal::Length(length),
        is_rough: false,
        limit: u64::MAX,
    })
}

/// The numbers that the entries hold, sorted.
fn numbers(result: StreamResult) -> Vec<u64> {
    let number = |fields: StreamFields| u64::from_be_bytes(fields.0[..].try_into().unwrap());
    let mut all: Vec<_> = result
        .entries
        .into_iter()
        .filter_map(|one| one.fields)
        .map(number)
        .collect();
    all.sort_unstable();
    all
}

impl Holder {
    pub(super) fn step(&mut self, step: StreamStep) -> StreamResult {
        let reply = match step {
            StreamStep::Read(read) => self.ask(CollectionRead::Stream(read.into())),
            StreamStep::Write(write) => self.alter(CollectionWrite::Stream(write.into())).unwrap(),
        };
        let Reply::Stream(result) = reply else {
            panic!("{reply:?}")
        };
        *result
    }

    pub(super) fn steps(&mut self, write: StreamWrite) -> StreamResult {
        let mut result = self.step(StreamStep::Write(write));
        while let Some(rest) = result.rest.take() {
            result.extend(self.step(rest));
        }
        result
    }

    pub(super) fn enter(&mut self, ms: u64, number: u64) -> StreamId {
        let fields = StreamFields(number.to_be_bytes().to_vec().into());
        self.steps(StreamWrite::Add {
            id: NewStreamId::At(ms),
            fields,
            if_exists: false,
            trim: None,
        })
        .id
        .unwrap()
    }

    pub(super) fn in_group(&mut self, write: GroupWrite) -> StreamResult {
        self.steps(StreamWrite::Group("g".into(), write))
    }

    pub(super) fn create_group(&mut self) {
        let start = GroupStart {
            after: None,
            read: None,
        };
        self.in_group(GroupWrite::Create {
            start,
            makes_stream: true,
        });
    }

    fn consume(&mut self, write: ConsumerWrite) -> Vec<u64> {
        let name = self.partition.keys().writer_id().to_string();
        numbers(self.in_group(GroupWrite::Consumer(name.into(), write)))
    }

    pub(super) fn deliver(&mut self, count: u64) -> Vec<u64> {
        self.consume(ConsumerWrite::Deliver {
            count,
            needs_ack: true,
        })
    }

    fn first_entries(&mut self, count: u64) -> Vec<u64> {
        numbers(
            self.step(StreamStep::Read(StreamRead::Entries(StreamSpan::since(
                id(0),
                count,
            )))),
        )
    }

    fn calls_a_consumer(&self) -> bool {
        callable(
            self.partition.keys(),
            &KEY,
            &StreamWait::Group("g".into()),
            self.wall_ms,
        )
        .unwrap()
            > 0
    }
}

/// Two replicas that have an empty stream with a group.
fn sides() -> [Holder; 2] {
    let [mut a, mut b] = [1, 2].map(|node| Holder::new(Stream, node));
    a.create_group();
    b.receive(a.sent.clone());
    [a, b]
}

#[test]
fn twins_come_together_and_are_pending_until_both_are_acknowledged() {
    let [mut a, mut b] = sides();
    for (side, number) in [(&mut a, 1), (&mut b, 2)] {
        assert_eq!(side.enter(7, number), id(7));
        assert_eq!(side.deliver(1), [number]);
    }
    a.receive(b.sent);
    assert_eq!(a.first_entries(1), [1, 2]);
    assert!(!a.calls_a_consumer());
    let claim = || ConsumerWrite::Claim(vec![id(7)], ClaimTerms::default());
    a.in_group(GroupWrite::Acknowledge(vec![id(7)]));
    assert_eq!(a.consume(claim()), [1, 2]);
    assert_eq!(a.in_group(GroupWrite::Acknowledge(vec![id(7); 3])).count, 2);
    assert!(a.consume(claim()).is_empty());
}

#[test]
fn a_late_entry_is_found_behind_more_entries_than_one_search_reads() {
    let [mut a, mut b] = sides();
    b.enter(1, 1);
    b.enter(3, 2);
    for _ in 0..1_200 {
        a.enter(2, 0);
    }
    a.enter(4, 0);
    a.deliver(u64::MAX);
    a.receive(b.sent);
    for late in [1, 2] {
        assert!(a.calls_a_consumer());
        assert_eq!(a.deliver(1), [late]);
    }
    assert!(!a.calls_a_consumer());
}

#[test]
fn a_trim_that_is_too_long_for_one_step_keeps_what_is_added_between_its_steps() {
    let [mut stream, _] = sides();
    for _ in 0..5_000 {
        stream.enter(1, 0);
    }
    let StreamResult {
        count, mut rest, ..
    } = stream.step(StreamStep::Write(keeping(0)));
    assert!(count < ELEMENTS_MAX as u64, "{count}");
    stream.enter(5, 3);
    stream.steps(keeping(9));
    while let Some(step) = rest {
        rest = stream.step(step).rest;
    }
    assert_eq!(stream.first_entries(9), [3]);
}

#[test]
fn one_step_hands_out_a_bounded_batch_and_a_smaller_one_to_a_long_name() {
    let [mut stream, _] = sides();
    for _ in 0..3_000 {
        stream.enter(1, 0);
    }
    for (name_bytes, batch) in [(16 * 1024, 128), (1, 2_500)] {
        let deliver = ConsumerWrite::Deliver {
            count: u64::MAX,
            needs_ack: true,
        };
        let write = GroupWrite::Consumer("c".repeat(name_bytes).into(), deliver);
        let result = stream.step(StreamStep::Write(StreamWrite::Group("g".into(), write)));
        assert_eq!((result.entries.len(), result.rest.is_some()), (batch, true));
    }
}

#[test]
fn entries_of_forgotten_writers_are_not_delivered_again() {
    let [mut primary, mut behind] = sides();
    behind.enter(1, 0);
    primary.receive(behind.sent.clone());
    assert_eq!(primary.deliver(9), [0]);
    for node in 3..40 {
        primary = Holder::on(primary.engine.clone(), Stream, node);
        primary.enter(node, node);
        assert_eq!(primary.deliver(9), [node]);
    }
    behind.enter(30, 1);
    primary.receive(behind.sent);
    assert_eq!(primary.deliver(9), [1]);
}

#[test]
fn each_entry_is_delivered_once_in_whatever_order_the_writes_arrive() {
    for seed in 0..40 {
        let (mut rng, mut sides) = (SmallRng::seed_from_u64(seed), sides());
        let (mut kept, mut delivered) = (Vec::new(), Vec::new());
        for number in 0..60 {
            let side = &mut sides[rng.random_range(0..2)];
            let id = side.enter(1 + number / 4, number);
            kept.push(number);
            match rng.random_range(0..8) {
                0 => drop((kept.pop(), side.steps(StreamWrite::Delete(vec![id])))),
                1 => delivered.extend(side.deliver(3)),
                _ => {}
            }
        }
        let [mut a, mut b] = sides;
        // Until the other side's group has arrived, its deliveries would be repeated.
        b.sent.shuffle(&mut rng);
        b.sent.sort_by_key(|push| !push.key.ends_with(b"\x01\x01g"));
        for push in b.sent {
            a.receive(vec![push]);
            delivered.extend(a.deliver(rng.random_range(1..4)));
        }
        delivered.extend(a.deliver(u64::MAX));
        delivered.retain(|number| kept.contains(number));
        delivered.sort_unstable();
        assert_eq!(
            (&delivered, &a.first_entries(99)),
            (&kept, &kept),
            "seed {seed}"
        );
        a.verified();
    }
}

/// `MAXLEN ~ 20` once left more than a hundred entries, however long they were.
#[test]
fn a_rough_trim_leaves_less_than_a_batch_too_many() {
    for (kept, bytes, longest) in [(20, 8, 39), (120, 8, 219), (20, 1_000, 23), (2, 5_000, 2)] {
        let mut holder = Holder::new(Stream, 1);
        let add = StreamWrite::Add {
            id: NewStreamId::At(1),
            fields: StreamFields(vec![0; bytes].into()),
            if_exists: false,
            trim: Some(StreamTrim {
                goal: TrimGoal::Length(kept),
                is_rough: true,
                limit: u64::MAX,
            }),
        };
        let mut length = 0;
        for added in 1..=2 * longest {
            length += 1;
            length -= holder.steps(add.clone()).count;
            assert!(
                (kept.min(added)..=longest).contains(&length),
                "{length} of {kept}"
            );
        }
    }
}

#[test]
fn a_group_needs_a_late_entry_until_it_is_acknowledged() {
    let [mut a, mut b] = sides();
    b.enter(1, 1);
    a.enter(2, 2);
    a.enter(3, 3);
    a.enter(4, 4);
    assert_eq!(a.deliver(2), [2, 3]);
    a.in_group(GroupWrite::Acknowledge(vec![id(2)]));
    a.receive(b.sent);
    let needed = |holder: &mut Holder| -> Vec<u64> {
        let read = StreamRead::Needed {
            group: "g".into(),
            ids: (1..=4).map(id).collect(),
        };
        let entries = holder.step(StreamStep::Read(read)).entries;
        entries.iter().map(|entry| entry.id.ms).collect()
    };
    assert_eq!(needed(&mut a), [1, 3, 4]);
    assert_eq!(a.deliver(1), [1]);
    a.in_group(GroupWrite::Acknowledge(vec![id(1)]));
    assert_eq!(needed(&mut a), [3, 4]);
}
