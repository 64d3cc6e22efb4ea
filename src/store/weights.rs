//! The *weight* of data: the bytes that count towards `maxmemory`, in memory and on disk alike.

use netdb_core::object::{Namespace, Row};

use crate::counts::Counts;

/// What a version weighs besides its value: about what its row takes in memory. A row that only keeps a
/// context has none. It cannot be evicted, and many of them must not push out all keys.
pub(crate) const VERSION_WEIGHT: u64 = 92;

pub(crate) fn row_weight(name: &[u8], row: &Row) -> u64 {
    row.versions.len() as u64 * VERSION_WEIGHT + (name.len() + row.versions.value_bytes()) as u64
}

/// How the weights of the namespaces with a prefix have changed, with wrapping. It is not stored, so
/// only its differences mean something, and any two are equal.
#[derive(Clone, Debug, Default, Eq)]
pub struct NamespaceGrowth(Counts<Namespace>);

impl PartialEq for NamespaceGrowth {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl NamespaceGrowth {
    pub(crate) fn replace(&mut self, name: &[u8], before: Option<&Row>, after: Option<&Row>) {
        let namespace = Namespace::of_row(name);
        if namespace != Namespace::PLAIN {
            let [gone, new] = [before, after].map(|row| row.map_or(0, |row| row_weight(name, row)));
            self.0
                .change(namespace, |sum| sum.wrapping_add(new).wrapping_sub(gone));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Namespace, u64)> {
        self.0.iter()
    }
}
