//! Writes a snapshot as an RDB file, in memory that does not grow with the size of a key.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, DATABASES, Expiry, borrowed_value_row, user_key};
use netdb_core::placement::SYSTEM;
use netdb_replication::RowLimits;
use netdb_resp::rdb::{RdbOutline, RdbPart, RdbWriter};
use netdb_store::{PageSize, Partition};

use super::{NodeSnapshot, SnapshotError, for_each_key};
use crate::collections::parts::PartsOfElements;
use crate::collections::streams::StreamView;

/// The elements that are read at once. A small hash or set fits, and so keeps its order.
const PAGE: PageSize = PageSize {
    elements: 1024,
    bytes: 1024 * 1024,
};

/// The file has the size of a collection before its elements. A heavier collection than this is
/// read twice instead of being held in memory.
const HELD_WEIGHT_MAX: usize = 4 * 1024 * 1024;

/// Takes the next bytes of a file. An error ends the file.
pub type RdbSink<'a> = &'a mut dyn FnMut(Vec<u8>) -> Result<(), SnapshotError>;

type PartSink<'a> = &'a mut dyn FnMut(RdbPart) -> Result<(), SnapshotError>;

/// Takes the name, the value and the expiry time of an element.
type ElementSink<'a> = &'a mut dyn FnMut(Bytes, Bytes, Option<u64>) -> Result<(), SnapshotError>;

impl NodeSnapshot {
    /// Adds all keys to a file, whose full pieces go to `sink`.
    pub fn write_keys(
        mut self,
        writer: &mut RdbWriter,
        sink: RdbSink<'_>,
    ) -> Result<(), SnapshotError> {
        self.copies.remove(&SYSTEM);
        let has_keys =
            |copy: &Partition, database| copy.keys().share(self.order.namespace(database)).keys > 0;
        let mut copies = Vec::from_iter(self.copies.into_values());
        for database in 0..DATABASES {
            if !copies.iter().any(|copy| has_keys(copy, database)) {
                continue;
            }
            writer.database(database.into());
            let prefix = self.order.namespace(database).stored_key(Bytes::new());
            for copy in std::mem::take(&mut copies) {
                for_each_key(&copy, &prefix, |key| {
                    write_key(&copy, key, self.wall_ms, writer, sink)
                })?;
                // The engine keeps replaced data for a frozen copy, so each goes as early as it can.
                if (database + 1..DATABASES).any(|later| has_keys(&copy, later)) {
                    copies.push(copy);
                }
            }
        }
        Ok(())
    }
}

/// Writes what clients see under a stored key: its value, or else its first kind of elements.
fn write_key(
    copy: &Partition,
    key: &Bytes,
    wall_ms: u64,
    writer: &mut RdbWriter,
    sink: RdbSink<'_>,
) -> Result<(), SnapshotError> {
    if let Some(shown) = copy.keys().value_of(key, wall_ms)? {
        let (row, length) = (borrowed_value_row(key), shown.length());
        let strings = RowLimits::default().strings(copy, &row);
        writer.begin_text(user_key(key), shown.expire_at_ms, length);
        for start in (0..length.max(1)).step_by(PAGE.bytes) {
            let slice = start..length.min(start + PAGE.bytes);
            writer.text(&strings.bytes(&shown, slice)?);
            writer.piece().map_or(Ok(()), &mut *sink)?;
        }
        return Ok(());
    }
    let expiry = copy.keys().expiry(key, wall_ms)?;
    for kind in CollectionKind::ALL {
        let collection = FrozenCollection {
            copy,
            key,
            kind,
            expiry,
        };
        if copy.keys().has_elements(kind, key, &expiry)? && collection.write(writer, sink)? {
            break;
        }
    }
    Ok(())
}

struct FrozenCollection<'a> {
    copy: &'a Partition,
    key: &'a Bytes,
    kind: CollectionKind,
    expiry: Expiry,
}

impl FrozenCollection<'_> {
    /// Returns false if a large deletion has left no element.
    fn write(&self, writer: &mut RdbWriter, sink: RdbSink<'_>) -> Result<bool, SnapshotError> {
        let (mut outline, mut held, mut weight) = (RdbOutline::default(), Vec::new(), 0_usize);
        self.read(&mut |part| {
            outline.add(&part);
            weight = weight.saturating_add(part.weight());
            held.extend((weight <= HELD_WEIGHT_MAX).then_some(part));
            Ok(())
        })?;
        writer.begin_key(user_key(self.key), self.expiry.ends_at_ms, outline);
        let mut write = |part| {
            writer.part(&part);
            writer.piece().map_or(Ok(()), &mut *sink)
        };
        if weight <= HELD_WEIGHT_MAX {
            held.into_iter().try_for_each(write)?;
        } else {
            self.read(&mut write)?;
        }
        Ok(weight > 0)
    }

    fn read(&self, each: PartSink<'_>) -> Result<(), SnapshotError> {
        let mut parts = PartsOfElements::new(self.kind);
        let add: ElementSink<'_> = &mut |name, value, ends_at_ms| {
            (parts.add(name, value, ends_at_ms)?).map_or(Ok(()), &mut *each)
        };
        match self.kind {
            CollectionKind::Hash | CollectionKind::Set => self.read_by_hash(add)?,
            _ => self.read_in_order(add)?,
        }
        parts.finish().into_iter().try_for_each(each)
    }

    fn read_by_hash(&self, each: ElementSink<'_>) -> Result<(), SnapshotError> {
        let (collection, mut next) = (self.kind.collection(self.key), Some(0));
        while let Some(from) = next {
            let page = self
                .copy
                .keys()
                .page(&collection, from, PAGE, &self.expiry)?;
            for (name, shown) in page.elements {
                each(name, shown.value, shown.expire_at_ms)?;
            }
            next = page.next;
        }
        Ok(())
    }

    fn read_in_order(&self, each: ElementSink<'_>) -> Result<(), SnapshotError> {
        let Self {
            copy,
            key,
            kind,
            expiry,
        } = *self;
        let view = copy.keys().ordered(kind, key, &expiry)?;
        let stream = (kind == CollectionKind::Stream)
            .then(|| StreamView::open(copy.keys(), kind, key, expiry, expiry.fields_at_ms))
            .transpose()?;
        let (count, mut rank) = (view.count()?, 0);
        while rank < count {
            let places = view.some_keys(false, rank, PAGE.elements, PAGE.bytes)?;
            if places.is_empty() {
                let why = "the order of a list, sorted set or stream is damaged";
                return Err(SnapshotError::Failed(why.to_owned()));
            }
            rank += places.len() as u64;
            for place in places {
                match (view.element(&place)?, &stream) {
                    (None, _) => {}
                    (Some((name, value)), None) => each(name, value, None)?,
                    (Some((_, value)), Some(stream)) => {
                        let value = stream.joined_value(&place)?.unwrap_or(value);
                        each(place, value, None)?;
                    }
                }
            }
        }
        Ok(())
    }
}
