//! Lists and sorted sets on bare partitions: any replica takes any request.

mod cost;
mod cuts;
mod fields;
mod models;
mod stories;
mod streams;

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::object::CollectionKind::{self, List, SortedSet};
use netdb_core::object::{Score, Ticket};
use netdb_core::placement::PartitionId;
use netdb_store::engine::{Engine, Memory};
use netdb_store::exchange::Push;
use netdb_store::{Applied, Options, Partition, Totals, Write, verify};

use super::read::answer;
use super::write::altered;
use netdb_replication::{
    CollectionRead, CollectionWrite, ELEMENTS_MAX, OrderedResult, OrderedWrite, Reply,
    RequestError, ScoreCondition, Side, Stretch,
};

static KEY: Bytes = Bytes::from_static(b"key");
const PARTITION: PartitionId = PartitionId(0);
const NOON_MS: u64 = 43_200_000;

type Pairs = Vec<(Bytes, Bytes)>;

fn options() -> Options {
    let mut options = Options::default();
    options.keyspace.partitions = 1;
    options
}

fn score(number: f64) -> Score {
    Score::new(number).unwrap()
}

fn ticket(number: u64) -> Ticket {
    Ticket {
        node: NodeId(9),
        number,
    }
}

/// One replica of the collection under [`KEY`].
struct Holder {
    kind: CollectionKind,
    engine: Arc<dyn Engine>,
    partition: Partition,
    wall_ms: u64,
    may_cut: bool,
    /// The pushes of all its writes.
    sent: Vec<Push>,
}

impl Holder {
    fn new(kind: CollectionKind, node: u64) -> Self {
        Self::on(Arc::new(Memory::new()), kind, node)
    }

    fn on(engine: Arc<dyn Engine>, kind: CollectionKind, node: u64) -> Self {
        let actor = ActorId {
            node: NodeId(node),
            incarnation: 1,
        };
        let partition = Partition::open(PARTITION, actor, engine.clone(), options()).unwrap();
        Self {
            kind,
            engine,
            partition,
            wall_ms: NOON_MS,
            may_cut: false,
            sent: Vec::new(),
        }
    }

    fn commit(&mut self, writes: super::clear::Writes) {
        self.sent.extend(
            self.partition
                .writer()
                .write_all(writes.into_iter(), self.wall_ms)
                .unwrap(),
        );
    }

    fn alter(&mut self, alter: CollectionWrite) -> Result<Reply, RequestError> {
        let rows_max = match &alter {
            // The primary lets short requests pass a write that announces many rows.
            CollectionWrite::Stream(write) if write.rows_expected() > ELEMENTS_MAX / 2 => {
                netdb_replication::NAMED_MAX + 2
            }
            _ => ELEMENTS_MAX + 1,
        };
        let (writes, reply) = altered(
            &self.partition,
            &KEY,
            self.kind,
            alter,
            self.wall_ms,
            self.may_cut,
        )?;
        assert!(writes.len() <= rows_max);
        self.commit(writes);
        Ok(reply)
    }

    /// Does all steps of a write.
    fn write(&mut self, write: OrderedWrite) -> OrderedResult {
        let Reply::Ordered(result) = self.alter(CollectionWrite::Ordered(write)).unwrap() else {
            panic!("no result")
        };
        let Some(rest) = result.rest else {
            return result;
        };
        let rest = self.write(*rest);
        OrderedResult {
            count: result.count + rest.count,
            ..rest
        }
    }

    fn push<T: ToString>(&mut self, side: Side, items: impl IntoIterator<Item = T>) {
        let items: Vec<Bytes> = items
            .into_iter()
            .map(|item| item.to_string().into())
            .collect();
        for items in items.chunks(ELEMENTS_MAX) {
            self.write(OrderedWrite::Push {
                side,
                items: items.to_vec(),
                if_exists: false,
            });
        }
    }

    fn add(&mut self, member: impl Into<Bytes>, number: f64) {
        self.write(OrderedWrite::Score {
            members: vec![(member.into(), score(number))],
            only: ScoreCondition::default(),
        });
    }

    fn increase(&mut self, member: impl Into<Bytes>, amount: f64) -> Result<Reply, RequestError> {
        self.alter(CollectionWrite::Ordered(OrderedWrite::Increase {
            member: member.into(),
            amount: score(amount),
            only: ScoreCondition::default(),
        }))
    }

    /// The elements and their rows.
    fn take(&mut self, side: Side, count: usize, ticket: Option<Ticket>) -> (Pairs, Vec<Bytes>) {
        match self.alter(CollectionWrite::Take {
            side,
            count,
            ticket,
        }) {
            Ok(Reply::Taken { elements, rows, .. }) => (elements, rows),
            other => panic!("{other:?}"),
        }
    }

    fn settle(&mut self, ticket: Ticket, rows: &[Bytes], is_delivered: bool) -> u64 {
        match self.alter(CollectionWrite::Settle {
            ticket,
            rows: rows.to_vec(),
            is_delivered,
        }) {
            Ok(Reply::Altered(result)) => result.count,
            other => panic!("{other:?}"),
        }
    }

    fn ask(&self, ask: CollectionRead) -> Reply {
        let now = Now {
            mono: Instant::from_elapsed(Duration::ZERO),
            wall_ms: self.wall_ms,
        };
        answer(&self.partition, now, &KEY, self.kind, ask).unwrap()
    }

    /// All elements of a stretch. Checks that it counts as many.
    fn range(&self, stretch: &Stretch, from: Side) -> Pairs {
        let (mut all, mut rest) = (Vec::new(), Some(0));
        while let Some(skip) = rest {
            let range = CollectionRead::Range {
                stretch: stretch.clone(),
                from,
                skip,
                count: u64::MAX,
            };
            let Reply::Elements { elements, next } = self.ask(range) else {
                panic!("no elements")
            };
            all.extend(elements);
            rest = next;
        }
        assert_eq!(
            self.ask(CollectionRead::CountIn(stretch.clone())),
            Reply::Number(all.len() as u64)
        );
        all
    }

    /// All elements as text. Checks the derived data.
    fn shown(&self) -> String {
        self.verified();
        let all = self.range(&Stretch::ALL, Side::First);
        let words = all.iter().map(|(name, value)| match self.kind {
            List => value.escape_ascii().to_string(),
            _ => format!(
                "{}={}",
                name.escape_ascii(),
                Score::of_value(value).unwrap().get()
            ),
        });
        words.collect::<Vec<_>>().join(" ")
    }

    fn verified(&self) -> Totals {
        verify(self.engine.reader(), PARTITION, options().keyspace).unwrap()
    }

    fn receive(&mut self, pushes: Vec<Push>) {
        for applied in self.partition.apply_pushes(pushes, self.wall_ms) {
            assert_matches!(applied, Ok(Applied::New | Applied::Duplicate));
        }
    }

    /// Exchanges all writes, and returns what both replicas show then.
    fn meet(&mut self, other: &mut Self) -> String {
        self.receive(other.sent.clone());
        other.receive(self.sent.clone());
        assert_eq!(self.shown(), other.shown());
        self.shown()
    }
}
