//! The elements of one stream, as one request reads them.

use std::cell::Cell;
use std::ops::Range;

use bytes::{Buf, Bytes};
use netdb_core::object::{CollectionKind, Expiry, StreamId};
use netdb_store::Keys;

use super::StreamView;
use super::names::{self, ENTRIES, EntryName, GROUPS, HEAD, behind};
use super::records::{EntryRecord, GroupRecord, MALFORMED, StreamHead, StreamRecord, decoded};
use netdb_replication::{
    KEYS_BYTES_MAX, RequestError, Side, StreamEntry, StreamRefusal, StreamSpan, StreamSummary,
};

/// Most elements with one id that are read together: one from each side of a split network.
const TWINS_MAX: usize = 16;

impl<'a> StreamView<'a> {
    pub(crate) fn open(
        keys: Keys<'a>,
        kind: CollectionKind,
        key: &[u8],
        expiry: Expiry,
        now_ms: u64,
    ) -> Result<Self, RequestError> {
        if kind != CollectionKind::Stream {
            return Err(RequestError::WrongType);
        }
        let order = keys.ordered(kind, key, &expiry)?;
        Ok(Self {
            keys,
            order,
            expiry,
            now_ms,
            bytes: Cell::new(0),
        })
    }

    pub(super) fn exists(&self) -> Result<bool, RequestError> {
        Ok(self.order.count()? > 0)
    }

    pub(super) fn check_exists(&self) -> Result<(), RequestError> {
        self.exists()?
            .then_some(())
            .ok_or(StreamRefusal::NoStream.into())
    }

    /// The number of entries.
    pub(crate) fn length(&self) -> Result<u64, RequestError> {
        Ok(self
            .order
            .count()?
            .saturating_sub(self.order.rank(ENTRIES)?))
    }

    /// Whether the entries that were read fill a reply.
    pub(super) fn is_full(&self) -> bool {
        self.bytes.get() >= KEYS_BYTES_MAX
    }

    /// The ranks of the names that go on after `prefix` with `low`, `high` or something between.
    fn ranks(&self, prefix: &[u8], low: &[u8], high: &[u8]) -> Result<Range<u64>, RequestError> {
        let start = self.order.rank(&[prefix, low].concat())?;
        let end = self.order.rank(&behind(&[prefix, high].concat()))?;
        Ok(start..end.max(start))
    }

    /// The number of names that go on after `prefix` with at least `low`.
    pub(super) fn count(&self, prefix: &[u8], low: &[u8]) -> Result<u64, RequestError> {
        let ranks = self.ranks(prefix, low, &[])?;
        Ok(ranks.end - ranks.start)
    }

    /// What follows `prefix` in at most `most` names from an end of some ranks.
    fn suffixes(
        &self,
        prefix: &[u8],
        ranks: Range<u64>,
        from: Side,
        most: usize,
    ) -> Result<Vec<Bytes>, RequestError> {
        let count = (ranks.end - ranks.start).min(most as u64) as usize;
        let skip = match from {
            Side::First => ranks.start,
            Side::Last => self.order.count()?.saturating_sub(ranks.end),
        };
        let mut names = self.order.keys(from == Side::Last, skip, count)?;
        for name in &mut names {
            name.advance(prefix.len().min(name.len()));
        }
        Ok(names)
    }

    /// What follows `prefix` in the first `most` names that go on with at least `low`.
    pub(super) fn names(
        &self,
        prefix: &[u8],
        low: &[u8],
        most: usize,
    ) -> Result<Vec<Bytes>, RequestError> {
        self.suffixes(prefix, self.ranks(prefix, low, &[])?, Side::First, most)
    }

    /// The first `most` names under `prefix` between the ends of a span.
    pub(super) fn within(
        &self,
        prefix: &[u8],
        span: StreamSpan,
        most: usize,
    ) -> Result<Vec<EntryName>, RequestError> {
        let ranks = self.ranks(prefix, &span.low.to_bytes(), &span.high.to_bytes())?;
        parsed(self.suffixes(prefix, ranks, span.from, most)?)
    }

    /// The names of at most `most` entries, behind the first `skipped` ones.
    pub(super) fn entries_from(
        &self,
        skipped: u64,
        most: usize,
    ) -> Result<Vec<EntryName>, RequestError> {
        let Range { start, end } = self.ranks(ENTRIES, &[], &[])?;
        parsed(self.suffixes(ENTRIES, end.min(start + skipped)..end, Side::First, most)?)
    }

    /// The names under `prefix` that have this id.
    pub(super) fn twins(
        &self,
        prefix: &[u8],
        id: StreamId,
    ) -> Result<Vec<EntryName>, RequestError> {
        self.within(
            prefix,
            StreamSpan {
                high: id,
                ..StreamSpan::since(id, 1)
            },
            TWINS_MAX,
        )
    }

    /// The id at an end of the names under `prefix`.
    pub(super) fn end(&self, prefix: &[u8], side: Side) -> Result<Option<StreamId>, RequestError> {
        // No name comes after those of the entries, and every addition asks for the last one.
        if (prefix, side) == (ENTRIES, Side::Last) {
            let last = self.order.keys(true, 0, 1)?.pop();
            let last = last.as_ref().and_then(|name| name.strip_prefix(ENTRIES));
            return last
                .map(|mut name| StreamId::take(&mut name).ok_or(MALFORMED))
                .transpose();
        }
        Ok(self
            .within(prefix, StreamSpan::end(side), 1)?
            .pop()
            .map(|name| name.id))
    }

    /// Passes at most `most` ids of a span to `each`, which says whether the id counts. Twins come
    /// together, or a reader that goes on after their id would miss one. Returns the rest of the
    /// span if it has further ids, even if its count is used up.
    pub(super) fn walk(
        &self,
        prefix: &[u8],
        mut span: StreamSpan,
        most: usize,
        mut each: impl FnMut(StreamId, &[EntryName]) -> Result<bool, RequestError>,
    ) -> Result<Option<StreamSpan>, RequestError> {
        let mut passed = 0;
        for twins in self
            .within(prefix, span, most + TWINS_MAX)?
            .chunk_by(|a, b| a.id == b.id)
        {
            let id = twins[0].id;
            if passed >= most || span.count == 0 || self.is_full() {
                return Ok(Some(match span.from {
                    Side::First => StreamSpan { low: id, ..span },
                    Side::Last => StreamSpan { high: id, ..span },
                }));
            }
            span.count -= u64::from(each(id, twins)?);
            passed += twins.len();
        }
        Ok(None)
    }

    /// The join of the concurrent values of an element.
    pub(super) fn record<T: StreamRecord>(&self, name: &[u8]) -> Result<Option<T>, RequestError> {
        let versions = self.keys.rows().versions(&self.order.row(name))?;
        versions
            .iter()
            .filter(|(_, one)| !self.expiry.is_over(one.hlc))
            .map(|(_, one)| decoded::<T>(&one.value))
            .reduce(|one, other| Ok(one?.join(other?)))
            .transpose()
    }

    /// The join of the concurrent values of the head or of a group, so that a copy of the stream
    /// loses none of them. None for any other element.
    pub(crate) fn joined_value(&self, name: &[u8]) -> Result<Option<Bytes>, RequestError> {
        match name.strip_prefix(GROUPS) {
            Some(group) => self.group(group)?.encoded().map(Some),
            None => (name == HEAD).then(|| self.head()?.encoded()).transpose(),
        }
    }

    pub(super) fn head(&self) -> Result<StreamHead, RequestError> {
        let mut head: StreamHead = self.record(HEAD)?.unwrap_or_default();
        // Entries of another primary may arrive before its head.
        head.last = head
            .last
            .max(self.end(ENTRIES, Side::Last)?.unwrap_or_default());
        Ok(head)
    }

    pub(super) fn group(&self, name: &[u8]) -> Result<GroupRecord, RequestError> {
        self.check_exists()?;
        self.record(&names::group(name))?
            .ok_or(StreamRefusal::NoGroup.into())
    }

    pub(super) fn summary(&self, head: &StreamHead) -> Result<StreamSummary, RequestError> {
        let length = self.length()?;
        Ok(StreamSummary {
            length,
            added: head.added.max(length),
            groups: self.count(GROUPS, &[])?,
            first: self.end(ENTRIES, Side::First)?.unwrap_or_default(),
            last: head.last,
            deleted: head.deleted,
        })
    }

    /// The record of a listed entry; `None` if a large deletion is about to remove it.
    pub(super) fn entry(&self, name: &EntryName) -> Result<Option<EntryRecord>, RequestError> {
        let Some((_, value)) = self.order.element(&name.entry().into())? else {
            return Ok(None);
        };
        self.bytes.set(self.bytes.get() + value.len());
        EntryRecord::parse(value).map(Some)
    }

    /// Adds entries to a reply.
    pub(super) fn show(
        &self,
        names: &[EntryName],
        reply: &mut Vec<StreamEntry>,
    ) -> Result<(), RequestError> {
        for name in names {
            let shown = |entry: EntryRecord| StreamEntry {
                id: name.id,
                fields: Some(entry.fields),
            };
            reply.extend(self.entry(name)?.map(shown));
        }
        Ok(())
    }
}

fn parsed(suffixes: Vec<Bytes>) -> Result<Vec<EntryName>, RequestError> {
    let parse = |suffix| EntryName::parse(suffix).ok_or(MALFORMED);
    suffixes.into_iter().map(parse).collect()
}
