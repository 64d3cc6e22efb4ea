//! Reads the bytes of [strings with pages](netdb_core::object::PagedHead).

use std::ops::Range;

use bytes::Bytes;
use netdb_core::object::{Object, PagedHead, Version, page_row, pages_prefix};

use crate::error::StoreError;
use crate::partition::Rows;

/// The pages of one string in a copy or a draft.
pub struct StringPages<'a> {
    copy: &'a Rows,
    head: PagedHead,
    prefix: Bytes,
}

impl<'a> StringPages<'a> {
    /// The pages that belong to a head in the value row of this name.
    pub fn of(copy: &'a Rows, row: &[u8], head: PagedHead) -> Self {
        let prefix = pages_prefix(row, head.generation);
        Self { copy, head, prefix }
    }

    /// The name of the page that begins at this offset.
    pub fn row(&self, start: usize) -> Bytes {
        page_row(&self.prefix, start)
    }

    /// The stored bytes of the page that begins at this offset. The rest of the page is zeros.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn page(&self, start: usize) -> Result<Bytes, StoreError> {
        let page = self.copy.read(&self.row(start), 0)?;
        Ok(page.map(|page| page.value).unwrap_or_default())
    }

    fn read(&self, wanted: Range<usize>) -> Result<Bytes, StoreError> {
        let mut bytes = Vec::with_capacity(wanted.len());
        for page in self.head.pages_of(wanted.clone()) {
            let stored = self.page(page.start)?;
            let skipped = wanted.start.saturating_sub(page.start);
            bytes.extend_from_slice(stored.get(skipped..).unwrap_or_default());
            bytes.resize(page.end.min(wanted.end) - wanted.start, 0);
        }
        Ok(bytes.into())
    }
}

/// Reads the strings in one value row, with or without pages.
#[derive(Clone, Copy)]
pub struct StringReader<'a> {
    /// The copy or draft.
    pub copy: &'a Rows,
    /// The name of the row.
    pub row: &'a [u8],
    /// The most bytes that are put together from pages.
    pub bytes_max: usize,
}

impl StringReader<'_> {
    /// Some bytes of a version. They must lie within its length.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`], [`StoreError::ReadTooLong`].
    pub fn bytes(self, version: &Version, wanted: Range<usize>) -> Result<Bytes, StoreError> {
        let (length, limit) = (wanted.len(), self.bytes_max);
        match version.head() {
            Some(_) if length > limit => Err(StoreError::ReadTooLong { length, limit }),
            Some(head) => StringPages::of(self.copy, self.row, head).read(wanted),
            None => Ok(version.value.slice(wanted)),
        }
    }

    /// A version with all its bytes in place of a head.
    ///
    /// # Errors
    /// Those of [`bytes`](Self::bytes).
    pub fn whole(self, version: Version) -> Result<Version, StoreError> {
        Ok(match version.head() {
            Some(_) => version.with_value(self.bytes(&version, 0..version.length())?),
            None => version,
        })
    }

    /// The [object](Rows::object) of the row, with whole strings in place of the heads that count.
    ///
    /// # Errors
    /// Those of [`bytes`](Self::bytes).
    pub fn object(self) -> Result<Object, StoreError> {
        let mut object = self.copy.object(self.row)?;
        if object.versions.heads().next().is_some() {
            let all = &object.versions;
            let counted = all.iter().filter(|(_, version)| all.counts(version));
            let whole = counted.map(|(dot, of)| Ok((dot, self.whole(of.clone())?)));
            object.versions = whole.collect::<Result<_, StoreError>>()?;
        }
        Ok(object)
    }
}
