//! `APPEND`, `SETRANGE`, `SETBIT` and `BITFIELD` on a long string: they write only the pages that they
//! change, and the string's [head](PagedHead). The first such change divides the string into pages.
//! So does the first renewal of its expiry, after which a renewal writes only the head.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use netdb_core::object::{
    BitStep, PAGED_BYTES_MAX, PAGED_KEY_BYTES_MAX, PagedHead, UNPAGED_BYTES_MAX, Version,
};
use netdb_replication::{Change, Changed, RowLimits};
use netdb_store::{Partition, StoreError, StringPages, Write};
use xxhash_rust::xxh3::xxh3_64;

use crate::collections::clear::{Planned, Writes, lasting};

/// A change of a string that has pages, or is about to get them.
pub(crate) struct PagedChange<'a> {
    row: &'a [u8],
    /// The head to write, with the length before the change.
    head: PagedHead,
    /// The length after the change.
    length: usize,
    stored: StringPages<'a>,
    /// The bytes of a string that has no pages yet.
    undivided: Option<Bytes>,
    /// The pages that were read, by their offsets, and whether each has changed.
    pages: BTreeMap<usize, (Vec<u8>, bool)>,
}

impl<'a> PagedChange<'a> {
    /// Begins a change of the `current` version in a value row; none if the change writes no pages.
    pub(crate) fn of(
        copy: &'a Partition,
        row: &'a [u8],
        current: Option<&Version>,
        change: &Change,
    ) -> Option<Self> {
        let before = current.map_or(0, Version::length);
        let length = before.max(reach(change, before)?);
        let (head, undivided) = match current.and_then(Version::head) {
            Some(head) => (head, None),
            None if length <= UNPAGED_BYTES_MAX || row.len() > PAGED_KEY_BYTES_MAX => return None,
            None => {
                let value = current.map(|version| version.value.clone());
                (first_head(copy, current), Some(value.unwrap_or_default()))
            }
        };
        Some(Self {
            row,
            head: PagedHead {
                is_first: undivided.is_some(),
                ..head
            },
            length,
            stored: StringPages::of(copy.rows(), row, head),
            undivided,
            pages: BTreeMap::new(),
        })
    }

    /// Begins to divide a long string that gets a new expiry time in place of an earlier one. A string that
    /// gets its first one stays whole, because most such strings are never renewed.
    pub(crate) fn of_renewal(
        copy: &'a Partition,
        row: &'a [u8],
        current: &Version,
        write: &Write,
    ) -> Option<Self> {
        let &Write::End {
            expire_at_ms: ends_at_ms @ Some(_),
        } = write
        else {
            return None;
        };
        if current.expire_at_ms.is_none()
            || current.head().is_some()
            || current.length() <= UNPAGED_BYTES_MAX
            || row.len() > PAGED_KEY_BYTES_MAX
        {
            return None;
        }
        let head = PagedHead {
            ends_at_ms,
            ..first_head(copy, Some(current))
        };
        Some(Self {
            row,
            head,
            length: current.length(),
            stored: StringPages::of(copy.rows(), row, head),
            undivided: Some(current.value.clone()),
            pages: BTreeMap::new(),
        })
    }

    /// The writes of the change for which this was begun, and its result.
    pub(crate) fn plan(mut self, change: &Change) -> Planned<Changed> {
        RowLimits::of(PAGED_BYTES_MAX).check_value(self.length)?;
        let mut found = Vec::new();
        match change {
            Change::Append { tail } => self.write(self.head.length as usize, tail)?,
            Change::Overwrite { offset, bytes } => self.write(*offset, bytes)?,
            Change::Bits(steps) => {
                for step in steps {
                    found.extend(self.take_step(step)?.to_be_bytes());
                }
            }
            _ => {}
        }
        // As in Redis, bytes count as written although the string had them already, and bits do not.
        let done = match change {
            Change::Overwrite { bytes, .. } => !bytes.is_empty(),
            Change::Bits(_) => {
                self.length > self.head.length as usize || self.pages.values().any(|of| of.1)
            }
            _ => true,
        };
        let changed = Changed {
            done,
            before: Some(found.into()),
            length: self.length,
            ..Changed::default()
        };
        let writes = if done {
            self.into_writes()?
        } else {
            Writes::new()
        };
        Ok((writes, changed))
    }

    /// Returns the number that the step has found.
    fn take_step(&mut self, step: &BitStep) -> Result<i64, StoreError> {
        let (start, field) = (step.field.first_byte(), step.field.in_first_byte());
        let mut window = Vec::with_capacity(field.reach());
        for offset in start..step.field.reach() {
            let page = self.head.page_around(offset).start;
            window.push(self.page(page)?.0.get(offset - page).copied().unwrap_or(0));
        }
        let found = field.read(&window);
        if let Some(number) = step.written(found) {
            field.write(&mut window, number);
            self.write(start, &window)?;
        }
        Ok(found)
    }

    fn write(&mut self, mut offset: usize, mut bytes: &[u8]) -> Result<(), StoreError> {
        for bounds in self.head.pages_of(offset..offset + bytes.len()) {
            let (new, rest) = bytes.split_at(bytes.len().min(bounds.end - offset));
            let (page, is_changed) = self.page(bounds.start)?;
            let within = offset - bounds.start..offset - bounds.start + new.len();
            page.resize(page.len().max(within.end), 0);
            *is_changed |= page[within.clone()] != *new;
            page[within].copy_from_slice(new);
            (offset, bytes) = (bounds.end, rest);
        }
        Ok(())
    }

    fn page(&mut self, start: usize) -> Result<&mut (Vec<u8>, bool), StoreError> {
        let vacant = match self.pages.entry(start) {
            Entry::Occupied(known) => return Ok(known.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        let bytes = match &self.undivided {
            Some(value) => value.slice(start.min(value.len())..),
            None => self.stored.page(start)?,
        };
        // After concurrent changes, a page may reach beyond the length in the head that has won.
        let end = self
            .head
            .page_around(start)
            .end
            .min(self.head.length as usize);
        let kept = bytes.len().min(end.saturating_sub(start));
        Ok(vacant.insert((bytes[..kept].to_vec(), false)))
    }

    pub(crate) fn into_writes(mut self) -> Result<Writes, StoreError> {
        for bounds in self
            .head
            .pages_of(0..self.undivided.as_ref().map_or(0, Bytes::len))
        {
            let (page, is_changed) = self.page(bounds.start)?;
            *is_changed = page.iter().any(|byte| *byte != 0);
        }
        let changed = self.pages.into_iter().filter(|(_, of)| of.1);
        let pages =
            changed.map(|(start, (page, _))| (self.stored.row(start), lasting(page.into())));
        let head = PagedHead {
            length: self.length as u32,
            ..self.head
        };
        Ok(pages
            .chain([(Bytes::copy_from_slice(self.row), Write::Head(head))])
            .collect())
    }
}

/// The length that a string needs at least for a change of a part; none for any other change.
fn reach(change: &Change, length: usize) -> Option<usize> {
    Some(match change {
        Change::Append { tail } => length.saturating_add(tail.len()),
        Change::Overwrite { bytes, .. } if bytes.is_empty() => 0,
        Change::Overwrite { offset, bytes } => offset.saturating_add(bytes.len()),
        Change::Bits(steps) => {
            let writes = steps.iter().filter(|step| step.writes());
            writes.map(|step| step.field.reach()).max().unwrap_or(0)
        }
        _ => return None,
    })
}

/// The head of a string that is divided now. No other write follows the same dot of the same actor,
/// so no other string gets this generation.
fn first_head(copy: &Partition, current: Option<&Version>) -> PagedHead {
    let actor = copy.actor();
    let last_dot = [actor.node.0, actor.incarnation, copy.clock().base(actor)];
    PagedHead {
        generation: xxh3_64(last_dot.map(u64::to_le_bytes).as_flattened()).max(1),
        is_first: true,
        has_growing_pages: false,
        length: current.map_or(0, Version::length) as u32,
        ends_at_ms: current.and_then(|version| version.expire_at_ms),
    }
}
