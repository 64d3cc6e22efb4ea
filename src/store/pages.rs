//! Reads the bytes of [strings with pages](netdb_core::object::PagedHead).

use std::ops::Range;

use bytes::Bytes;
use netdb_core::object::{Object, PagedHead, Version, page_row, pages_of, pages_prefix};

use crate::error::StoreError;
use crate::partition::Rows;

/// The pages of one string in a copy or a draft.
pub struct StringPages<'a> {
    copy: &'a Rows,
    prefix: Bytes,
}

impl<'a> StringPages<'a> {
    /// The pages that belong to a head in the value row of this name.
    pub fn of(copy: &'a Rows, row: &[u8], head: PagedHead) -> Self {
        let prefix = pages_prefix(row, head.generation);
        Self { copy, prefix }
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
        for page in pages_of(wanted.clone()) {
            let stored = self.page(page.start)?;
            let skipped = wanted.start.saturating_sub(page.start);
            bytes.extend_from_slice(stored.get(skipped..).unwrap_or_default());
            bytes.resize(page.end.min(wanted.end) - wanted.start, 0);
        }
        Ok(bytes.into())
    }
}

/// Some bytes of a version in the value row of this name. They must lie within its length.
///
/// # Errors
/// [`StoreError::Unreadable`].
pub fn bytes_of(
    copy: &Rows,
    row: &[u8],
    version: &Version,
    wanted: Range<usize>,
) -> Result<Bytes, StoreError> {
    match version.head() {
        Some(head) => StringPages::of(copy, row, head).read(wanted),
        None => Ok(version.value.slice(wanted)),
    }
}

/// A version in the value row of this name, with all its bytes in place of a head.
///
/// # Errors
/// [`StoreError::Unreadable`].
pub fn whole_version(copy: &Rows, row: &[u8], version: Version) -> Result<Version, StoreError> {
    Ok(match version.head() {
        Some(_) => version.with_value(bytes_of(copy, row, &version, 0..version.length())?),
        None => version,
    })
}

/// The [object](Rows::object) of a value row, with whole strings in place of the heads that count.
///
/// # Errors
/// [`StoreError::Unreadable`].
pub fn whole_object(copy: &Rows, row: &[u8]) -> Result<Object, StoreError> {
    let mut object = copy.object(row)?;
    if object.versions.heads().next().is_some() {
        let all = &object.versions;
        let counted = all.iter().filter(|(_, version)| all.counts(version));
        let whole = counted.map(|(dot, of)| Ok((dot, whole_version(copy, row, of.clone())?)));
        object.versions = whole.collect::<Result<_, StoreError>>()?;
    }
    Ok(object)
}
