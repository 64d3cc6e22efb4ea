//! Staged rows on disk: pieces of a full sync or a backup that are too large for memory.
//!
//! Each partition has a second place in the engine for them, to which no key belongs. The engine
//! keeps the order of all commits, so the record that all rows have come never outlives the rows.
//! Each full sync and backup has its own number there. Unused rows are removed step by step.

use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use netdb_core::clock::DotSet;
use netdb_core::codec;
use netdb_core::object::Row;
use netdb_core::placement::PartitionId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::engine::note_row::{row_of, value_in};
use crate::engine::{Batch, Engine, EngineError, Piece, Reader};

/// Staged rows lie at partition numbers from here on: a cluster has at most 16,384 partitions.
const ASIDE: u16 = 0x8000;

/// The kinds of records. In each name, the number of the shelf follows the kind. An `END` record
/// says that all rows have arrived, and how to merge them.
pub(crate) const END: u8 = 0;
const LIVE: u8 = 1;
const ROWS: u8 = 2;
/// The kind of the record that describes a range delete.
pub(crate) const RANGE: u8 = 3;

/// Bytes of the kind and the number.
const PREFIX_BYTES: usize = 9;

/// Records removed per step.
const REMOVED_MAX: usize = 1024;

/// The most bytes of one decoded record: a clock, or the live dots of a piece.
const NOTE_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// The staged rows of one full sync or backup.
pub(crate) struct Shelf {
    engine: Arc<dyn Engine>,
    place: PartitionId,
    number: u64,
    /// Keeps the shelf's rows from being removed until the shelf is dropped.
    _in_use: Arc<()>,
}

impl fmt::Debug for Shelf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Shelf").field(&self.number).finish()
    }
}

impl Shelf {
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Stores a piece: its rows, and the live dots that came without their rows.
    pub(crate) fn put(
        &self,
        sequence: u32,
        rows: Vec<(Bytes, Row)>,
        live: &DotSet,
    ) -> Result<(), EngineError> {
        let named = |(key, row): (Bytes, Row)| (self.name(ROWS, &key), Some(row));
        let mut rows: Vec<_> = rows.into_iter().map(named).collect();
        if !live.is_empty() {
            rows.push((self.name(LIVE, &sequence.to_be_bytes()), Some(note(live)?)));
        }
        self.commit(rows)
    }

    /// Stores the record of a `kind`: [`END`] or [`RANGE`].
    pub(crate) fn record<T: Serialize>(&self, kind: u8, value: &T) -> Result<(), EngineError> {
        self.commit(vec![(self.name(kind, &[]), Some(note(value)?))])
    }

    fn commit(&self, rows: Vec<(Bytes, Option<Row>)>) -> Result<(), EngineError> {
        self.engine.commit(&Batch {
            partition: self.place,
            rows,
            ..Batch::default()
        })
    }

    /// The staged row of `key`, if there is one.
    pub(crate) fn row(&self, key: &[u8]) -> Result<Option<Row>, EngineError> {
        let name = self.name(ROWS, key);
        self.engine.reader().row(self.place, &name)
    }

    /// The next rows after the key `after`, or the first, always in the same order.
    pub(crate) fn rows(
        &self,
        after: Option<&Bytes>,
        piece: Piece,
    ) -> Result<Vec<(Bytes, Row)>, EngineError> {
        let own = before(ROWS, self.number);
        let after = match after {
            Some(key) => self.name(ROWS, key),
            None => own.clone().into(),
        };
        let reader = self.engine.reader();
        let rows = reader.rows(self.place, Some(&after), piece)?.into_iter();
        let own = rows.take_while(|(name, _)| name.starts_with(&own));
        let of_key = own.map(|(name, row)| (name.slice(PREFIX_BYTES + 1..), row));
        Ok(of_key.collect())
    }

    fn name(&self, kind: u8, rest: &[u8]) -> Bytes {
        // The zero makes the name of an empty key longer than the prefix of all names.
        [&before(kind, self.number)[..], &[0], rest].concat().into()
    }
}

/// The prefix of all names of a kind and number; it sorts before them.
fn before(kind: u8, number: u64) -> Vec<u8> {
    [&[kind][..], &number.to_be_bytes()].concat()
}

/// Stores a value that is not a row in the form of a row.
fn note<T: Serialize>(value: &T) -> Result<Row, EngineError> {
    Ok(row_of(codec::encode(value)?.into()))
}

fn noted<T: DeserializeOwned>(row: &Row) -> Result<T, EngineError> {
    Ok(codec::decode::<T, NOTE_BYTES_MAX>(&value_in(row)?)?)
}

/// The [record](Shelf::record) of a `kind` under `number`.
pub(crate) fn record_of<T: DeserializeOwned>(
    reader: &dyn Reader,
    partition: PartitionId,
    kind: u8,
    number: u64,
) -> Result<T, EngineError> {
    let name = [&before(kind, number)[..], &[0]].concat();
    let row = reader.row(place_of(partition), &name)?;
    noted(&row.ok_or(EngineError::Damaged(
        "nothing where something was left to do",
    ))?)
}

/// Where the staged rows of a partition lie.
pub fn place_of(partition: PartitionId) -> PartitionId {
    PartitionId(partition.0 | ASIDE)
}

/// All shelves of a partition.
pub(crate) struct Shelves {
    engine: Arc<dyn Engine>,
    partition: PartitionId,
    next: u64,
    used: Vec<(u64, Weak<()>)>,
    /// After which name to look for unused records; none if there are none.
    looked: Option<Bytes>,
}

impl Shelves {
    /// The shelves of one incarnation. Their numbers begin with `first`, which is random, so no
    /// earlier incarnation has used them.
    pub(crate) fn new(engine: Arc<dyn Engine>, partition: PartitionId, first: u64) -> Self {
        Self {
            engine,
            partition,
            next: first,
            used: Vec::new(),
            looked: Some(Bytes::new()),
        }
    }

    /// A new, empty shelf.
    pub(crate) fn take(&mut self) -> Shelf {
        self.next = self.next.wrapping_add(1).max(1);
        self.open(self.next)
    }

    /// A shelf that an earlier incarnation has filled.
    pub(crate) fn open(&mut self, number: u64) -> Shelf {
        let in_use = Arc::new(());
        self.used.push((number, Arc::downgrade(&in_use)));
        Shelf {
            engine: self.engine.clone(),
            place: place_of(self.partition),
            number,
            _in_use: in_use,
        }
    }

    /// The [record](Shelf::record) of a `kind` under `number`.
    pub(crate) fn record<T: DeserializeOwned>(
        &self,
        kind: u8,
        number: u64,
    ) -> Result<T, EngineError> {
        record_of(self.engine.reader(), self.partition, kind, number)
    }

    /// The live dots that were stored without their rows.
    pub(crate) fn live(&self, number: u64) -> Result<DotSet, EngineError> {
        let mut live = DotSet::new();
        let (own, reader) = (before(LIVE, number), self.engine.reader());
        let mut after = own.clone();
        loop {
            let names = reader.names(place_of(self.partition), &own, Some(&after), REMOVED_MAX)?;
            let Some(last) = names.last() else {
                return Ok(live);
            };
            after = last.to_vec();
            for name in &names {
                if let Some(row) = reader.row(place_of(self.partition), name)? {
                    live.join(&noted(&row)?);
                }
            }
        }
    }

    /// Whether there may be unused records.
    pub(crate) fn are_full(&self) -> bool {
        let is_left = |(_, in_use): &(u64, Weak<()>)| in_use.strong_count() == 0;
        self.looked.is_some() || self.used.iter().any(is_left)
    }

    /// Removes some unused records.
    pub(crate) fn clear_some(&mut self) -> Result<(), EngineError> {
        let before_all = self.used.len();
        self.used.retain(|(_, in_use)| in_use.strong_count() > 0);
        if self.used.len() < before_all {
            self.looked = Some(Bytes::new());
        }
        let Some(after) = &self.looked else {
            return Ok(());
        };
        let (place, reader) = (place_of(self.partition), self.engine.reader());
        let names = reader.some_names(place, &[], Some(after), REMOVED_MAX)?;
        let Some(last) = names.last() else {
            self.looked = None;
            return Ok(());
        };
        // Skip all records of a shelf that is in use.
        let skipped = names.iter().find_map(|name| {
            let (kind, number) = kind_and_number(name)?;
            let is_used = self.used.iter().any(|(used, _)| *used == number);
            let next = number.checked_add(1);
            let next = next.map_or_else(|| vec![kind + 1], |next| before(kind, next));
            is_used.then(|| (name.clone(), next))
        });
        let (until, next) = match skipped {
            Some((first, next)) => (Some(first), next.into()),
            None => (None, last.clone()),
        };
        let names = names.into_iter();
        let left = names.take_while(|name| Some(name) != until.as_ref());
        let rows: Vec<_> = left.map(|name| (name, None)).collect();
        self.looked = Some(next);
        if rows.is_empty() {
            return Ok(());
        }
        self.engine.commit(&Batch {
            partition: place,
            rows,
            ..Batch::default()
        })
    }
}

fn kind_and_number(name: &[u8]) -> Option<(u8, u64)> {
    let (kind, rest) = name.split_first()?;
    let number = rest.first_chunk()?;
    Some((*kind, u64::from_be_bytes(*number)))
}
