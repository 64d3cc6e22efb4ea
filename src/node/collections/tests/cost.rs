//! What requests cost in large collections, counted at the engine.

use std::ops::{Bound, RangeInclusive};

use netdb_core::object::Row;
use netdb_store::engine::{Batch, EngineError, Index, Loaded, Piece, Reader, Reopened, Space};
use netdb_store::order::OrderRecord;
use netdb_store::{PartitionDraft, RowBudget};
use parking_lot::Mutex;

use super::streams::keeping;
use super::*;
use crate::collections::sweep::{SweepDuties, Swept};
use crate::collections::write::ended;
use netdb_replication::{ExpiryCondition, GroupWrite, PutMode};

/// Enough for trees of four levels. `NETDB_ORDERED_SIZE` asks for another size.
fn size() -> u64 {
    std::env::var("NETDB_ORDERED_SIZE").map_or(20_000, |size| size.parse().unwrap())
}

#[derive(Debug, Default)]
struct EngineCalls {
    reads: usize,
    written: usize,
    commits: usize,
    /// Only these can cross tombstones.
    scans: usize,
}

/// Rows are cached above the engine if it has a budget for them.
#[derive(Default)]
struct CountingEngine(Memory, Mutex<EngineCalls>, Option<RowBudget>);

impl CountingEngine {
    fn during(&self, work: impl FnOnce()) -> EngineCalls {
        *self.1.lock() = EngineCalls::default();
        work();
        std::mem::take(&mut self.1.lock())
    }
}

impl Reader for CountingEngine {
    fn load(&self, id: PartitionId) -> Result<Loaded, EngineError> {
        self.0.load(id)
    }

    fn row(&self, id: PartitionId, key: &[u8]) -> Result<Option<Row>, EngineError> {
        self.1.lock().reads += 1;
        self.0.row(id, key)
    }

    fn may_hold(
        &self,
        id: PartitionId,
        names: &RangeInclusive<Bytes>,
        value: &[u8],
        bytes_max: usize,
    ) -> Result<bool, EngineError> {
        self.1.lock().scans += 1;
        self.0.may_hold(id, names, value, bytes_max)
    }

    fn order_record(
        &self,
        id: PartitionId,
        key: &[u8],
    ) -> Result<Option<OrderRecord>, EngineError> {
        self.1.lock().reads += 1;
        self.0.order_record(id, key)
    }

    fn rows(
        &self,
        id: PartitionId,
        after: Option<&[u8]>,
        piece: Piece,
    ) -> Result<Vec<(Bytes, Row)>, EngineError> {
        self.1.lock().scans += 1;
        self.0.rows(id, after, piece)
    }

    fn names(
        &self,
        id: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        self.1.lock().scans += 1;
        self.0.names(id, prefix, after, count)
    }

    fn indexed(
        &self,
        id: PartitionId,
        from: Bound<(Index, &[u8])>,
        last: Index,
        count: usize,
    ) -> Result<Vec<(Index, Bytes)>, EngineError> {
        self.1.lock().scans += 1;
        self.0.indexed(id, from, last, count)
    }
}

impl Engine for CountingEngine {
    fn reader(&self) -> &dyn Reader {
        self
    }

    fn commit(&self, batch: &Batch) -> Result<(), EngineError> {
        self.1.lock().written += batch.rows.len() + batch.indexes.len();
        self.1.lock().commits += 1;
        self.0.commit(batch)
    }

    fn fsync(&self) -> Result<(), EngineError> {
        self.0.fsync()
    }

    fn row_budget(&self) -> &RowBudget {
        self.2.as_ref().unwrap_or(self.0.row_budget())
    }

    fn snapshot(&self, id: PartitionId) -> Result<Arc<dyn Reader>, EngineError> {
        self.0.snapshot(id)
    }

    fn space(&self) -> Result<Option<Space>, EngineError> {
        self.0.space()
    }

    fn metadata(&self) -> Result<Option<Bytes>, EngineError> {
        self.0.metadata()
    }

    fn put_metadata(&self, note: &[u8]) -> Result<(), EngineError> {
        self.0.put_metadata(note)
    }

    fn check(&self) -> Result<(), EngineError> {
        self.0.check()
    }

    fn reopen(&self) -> Result<Reopened, EngineError> {
        self.0.reopen()
    }
}

fn counted(kind: CollectionKind) -> (Arc<CountingEngine>, Holder) {
    let engine = Arc::<CountingEngine>::default();
    let mut holder = Holder::on(engine.clone(), kind, 1);
    holder.partition.meet(&[].into(), true);
    (engine, holder)
}

/// Asks a replica that has nothing in its caches, and checks that it reads few records.
fn ask_cold(
    engine: &Arc<CountingEngine>,
    kind: CollectionKind,
    ask: &CollectionRead,
    reply: &Reply,
) {
    let cold = Holder::on(engine.clone(), kind, 2);
    let calls = engine.during(|| assert_eq!(cold.ask(ask.clone()), *reply));
    println!("{ask:?}: {calls:?}");
    assert!(calls.scans == 0 && calls.reads <= size().ilog2() as usize);
}

#[test]
fn a_long_queue_costs_what_a_short_one_does() {
    let (engine, mut list) = counted(List);
    let jobs = |list: &mut Holder| {
        for (entry, exit) in [(Side::Last, Side::First), (Side::First, Side::Last)] {
            for n in 0..500 {
                list.push(entry, [n]);
                let (_, rows) = list.take(exit, 1, Some(ticket(n)));
                list.settle(ticket(n), &rows, true);
            }
        }
    };
    list.push(Side::Last, [0]);
    let short = engine.during(|| jobs(&mut list));
    list.push(Side::Last, 1..size());
    let middle = CollectionRead::Range {
        stretch: Stretch::ALL,
        from: Side::First,
        skip: size() / 2,
        count: 1,
    };
    let elements = vec![(Bytes::new(), (size() / 2).to_string().into())];
    ask_cold(
        &engine,
        List,
        &middle,
        &Reply::Elements {
            elements,
            next: None,
        },
    );
    let long = engine.during(|| jobs(&mut list));
    println!("short: {short:?}, long: {long:?}");
    assert_eq!((short.scans, long.scans), (0, 0));
    assert!(long.reads <= short.reads * 21 / 20 && long.written <= short.written * 21 / 20);
    assert_eq!(list.verified().rows, size());
}

#[test]
fn a_search_reads_only_the_items_near_those_that_it_finds() {
    let (engine, mut list) = counted(List);
    let is_marked = |n: &u64| [63, 64, 575, 576, 8_191, 8_192, 19_999].contains(n);
    let marked = |n| if is_marked(&n) { u64::MAX } else { n };
    list.push(Side::Last, (0..20_000).map(marked));
    let mut remove = |item: u64, from, count| {
        let write = OrderedWrite::RemoveEqual {
            item: item.to_string().into(),
            from,
            count,
            skip: 0,
        };
        let calls = engine.during(|| assert_eq!(list.write(write).count, count));
        assert!(calls.reads < 4_000, "{calls:?}");
    };
    remove(19_000, Side::First, 1);
    remove(1_000, Side::Last, 1);
    remove(u64::MAX, Side::Last, 3);
    remove(u64::MAX, Side::First, 4);
    let left = (0..20_000).filter(|n| !is_marked(n) && ![1_000, 19_000].contains(n));
    let left = Vec::from_iter(left.map(|n| n.to_string()));
    assert_eq!(list.shown(), left.join(" "));
}

#[test]
fn a_search_of_a_cached_list_scans_no_stored_rows() {
    let budget = Some(RowBudget::new(1 << 30));
    let engine = Arc::new(CountingEngine(Memory::new(), Mutex::default(), budget));
    let mut list = Holder::on(engine.clone(), List, 1);
    // Many items end like the ones that are removed.
    let items = || (0..4_000).map(|n| n % 1_500);
    list.push(Side::Last, items());
    for (item, from) in [(7, Side::First), (99, Side::Last), (1_499, Side::Last)] {
        let write = OrderedWrite::RemoveEqual {
            item: item.to_string().into(),
            from,
            count: u64::MAX,
            skip: 0,
        };
        let calls = engine.during(|| drop(list.write(write)));
        assert_eq!(calls.scans, 0, "{calls:?}");
    }
    let left = items().filter(|n| ![7, 99, 1_499].contains(n));
    let left = Vec::from_iter(left.map(|n| n.to_string()));
    assert_eq!(list.shown(), left.join(" "));
}

#[test]
fn ranks_and_counts_read_few_blocks() {
    let (engine, mut set) = counted(SortedSet);
    let all: Vec<_> = (0..size())
        .map(|n| (n.to_string().into(), score(n as f64)))
        .collect();
    for members in all.chunks(ELEMENTS_MAX) {
        set.write(OrderedWrite::Score {
            members: members.to_vec(),
            only: ScoreCondition::default(),
        });
    }
    let third = size() / 3;
    let [low, high] = [third, 2 * third].map(|n| score(n as f64));
    let rank = CollectionRead::Rank {
        member: third.to_string().into(),
        from: Side::First,
    };
    ask_cold(
        &engine,
        SortedSet,
        &rank,
        &Reply::Ranked(Some((third, low))),
    );
    let count =
        CollectionRead::CountIn(Stretch::Scores(Bound::Included(low), Bound::Excluded(high)));
    ask_cold(&engine, SortedSet, &count, &Reply::Number(third));
}

#[test]
fn a_long_stream_with_many_pending_entries_costs_what_a_short_one_does() {
    let (engine, mut stream) = counted(CollectionKind::Stream);
    stream.create_group();
    let jobs = |stream: &mut Holder, length| {
        for n in 0..length {
            stream.enter(1, n);
            stream.sent.clear();
        }
        stream.deliver(u64::MAX);
        stream.steps(keeping(length));
        engine.during(|| {
            for n in 0..100 {
                let id = stream.enter(1, n);
                assert_eq!(stream.deliver(1), [n]);
                stream.in_group(GroupWrite::Acknowledge(vec![id]));
                assert_eq!(stream.steps(keeping(length)).count, 1);
            }
        })
    };
    let (short, long) = (jobs(&mut stream, 100), jobs(&mut stream, size() / 4));
    println!("{short:?}, {long:?}");
    assert!(long.scans == 0 && long.reads + long.written <= 2 * (short.reads + short.written));
}

/// Each write of a step is compared with the others, so one step for all was quadratic.
#[test]
fn a_replica_takes_the_writes_of_a_large_script_in_steps() {
    let (mut writer, (engine, mut replica)) = (Holder::new(List, 2), counted(List));
    writer.partition.meet(&[NodeId(1)].into(), false);
    writer.push(Side::Last, 0..2_000);
    let calls = engine.during(|| drop(replica.partition.apply_pushes(writer.sent, NOON_MS)));
    assert_eq!(replica.verified().rows, 2_000);
    assert!((2..20).contains(&calls.commits), "{calls:?}");
}

impl Holder {
    fn put_numbers(&mut self, numbers: std::ops::Range<u64>) {
        let value = Bytes::from_static(b"1");
        let all = Vec::from_iter(numbers.map(|n| (Bytes::from(n.to_string()), value.clone())));
        for elements in all.chunks(ELEMENTS_MAX).map(<[_]>::to_vec) {
            self.alter(CollectionWrite::Put {
                elements,
                only: PutMode::All,
            })
            .unwrap();
        }
    }

    /// Lets so many elements expire, and at once begins the key anew with one element and an expiry.
    fn begin_second_window(&mut self, elements: u64) {
        for (count, lives_ms) in [(elements, 1), (1, NOON_MS)] {
            self.put_numbers(0..count);
            let (at_ms, only_if) = (Some(self.wall_ms + lives_ms), ExpiryCondition::Any);
            self.commit(
                ended(&self.partition, &KEY, at_ms, only_if, self.wall_ms)
                    .unwrap()
                    .0,
            );
            self.wall_ms += 1;
        }
    }
}

/// Each command once read all rows of such a key, to leave out the expired ones.
#[test]
fn a_pop_of_many_members_takes_several_with_each_scan() {
    let (engine, mut set) = counted(CollectionKind::Set);
    for first in (0..size()).step_by(ELEMENTS_MAX) {
        let members =
            (first..first + ELEMENTS_MAX as u64).map(|n| (n.to_string().into(), Bytes::new()));
        let (elements, only) = (members.collect(), PutMode::All);
        set.alter(CollectionWrite::Put { elements, only }).unwrap();
    }
    let (seed, count) = (1, ELEMENTS_MAX);
    let calls = engine.during(|| {
        let popped = set.alter(CollectionWrite::Pop { seed, count });
        assert_matches!(popped, Ok(Reply::Altered(popped)) if popped.taken.len() == count);
    });
    assert!(calls.scans <= count / 8, "{calls:?}");
}

#[test]
fn a_set_that_has_begun_anew_is_counted_once() {
    let kind = CollectionKind::Set;
    let (engine, mut set) = counted(kind);
    set.begin_second_window(2_000);
    for n in 1..2_100 {
        let calls = engine.during(|| {
            set.put_numbers(n..n + 1);
            assert_eq!(set.ask(CollectionRead::Count), Reply::Number(n + 1));
        });
        assert!(calls.reads < 20, "{n}: {calls:?}");
    }
    // A primary that only runs scripts counts nothing but drafts.
    let mut cold = Holder::on(engine.clone(), kind, 2);
    let [first, _, third] = [1, 2, 3].map(|salt| {
        let calls = engine.during(|| {
            let draft = PartitionDraft::of(&mut cold.partition, salt).unwrap();
            let expiry = draft.copy().keys().expiry(&KEY, set.wall_ms).unwrap();
            assert_eq!(
                draft
                    .copy()
                    .keys()
                    .count_elements(kind, &KEY, &expiry)
                    .unwrap(),
                2_100
            );
        });
        calls.reads
    });
    assert!(first > 2_000 && third < 20, "{first} {third}");
}

/// `EXPIRE` deletes one step's worth of them. The others once stayed for as long as the key was busy.
#[test]
fn the_expired_elements_of_a_key_with_a_new_expiry_are_removed() {
    for kind in [CollectionKind::Hash, List] {
        let mut holder = Holder::new(kind, 1);
        holder.begin_second_window(6_000);
        let removal = holder.wall_ms.into();
        let duties = SweepDuties {
            deletes: Some(removal),
            is_first: true,
            is_in_step: true,
        };
        for _ in 0..2 {
            Swept::default()
                .sweep(&mut holder.partition, &removal, duties)
                .unwrap();
        }
        assert_eq!(holder.verified().elements, 1);
        assert_eq!(holder.ask(CollectionRead::Count), Reply::Number(1));
    }
}
