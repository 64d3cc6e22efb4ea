//! What clients see of a partition: values, elements and lists of keys, without what has expired.

pub(super) mod census;
pub(super) mod collection;
mod element_walk;
mod fields;
mod listing;
mod namespaces;
pub(super) mod ordered;

use crate::partition::rows::Rows;

/// Reads the rows of a partition as keys.
#[derive(Clone, Copy)]
pub struct Keys<'a> {
    rows: &'a Rows,
}

impl<'a> Keys<'a> {
    pub(super) fn of(rows: &'a Rows) -> Self {
        Self { rows }
    }

    /// The rows below the keys.
    pub fn rows(self) -> &'a Rows {
        self.rows
    }
}
