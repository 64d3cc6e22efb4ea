//! The keys of a connection's requests that wait for other owners.
//!
//! Such requests may run out of their order: an owner may refuse one and take the next, a request may run
//! again after a failure, and a large key is deleted in several steps. So a command waits for the earlier
//! requests that would change its result, or whose result it would change.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_node::request::{CollectionWrite, OrderedWrite, PutMode, Request};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// What a command does with one of its keys.
#[derive(Clone, Copy, Debug)]
pub enum KeyAccess<'a> {
    /// It only reads.
    Read,
    /// It may write anything.
    Write,
    /// It writes only elements whose names are among these arguments.
    Elements(&'a [Bytes]),
}

/// Hashes of stored keys. A collision only makes a command wait.
#[derive(Debug, Default)]
pub(crate) struct PendingKeys {
    written: BTreeSet<u64>,
    /// The keys that are read or written as a whole.
    whole: BTreeSet<u64>,
    /// The written elements, each hashed with its key.
    elements: BTreeSet<u64>,
}

impl PendingKeys {
    pub(crate) fn add(&mut self, request: &Request) {
        for key in request.keys().iter().map(|key| xxh3_64(key)) {
            self.written.extend(request.is_write().then_some(key));
            if !matches!(request, Request::Alter { alter, .. } if self.add_elements(key, alter)) {
                self.whole.insert(key);
            }
        }
    }

    /// Returns false if the write depends on more than the elements that it names.
    fn add_elements(&mut self, key: u64, write: &CollectionWrite) -> bool {
        use CollectionWrite::{Add, Fields, Ordered, Put, Remove};
        let mut add = |name: &Bytes| _ = self.elements.insert(xxh3_64_with_seed(name, key));
        match write {
            Put { elements, only } if *only == PutMode::All => {
                elements.iter().for_each(|(name, _)| add(name))
            }
            Remove { elements } => elements.iter().for_each(add),
            Add { element, .. } => add(element),
            Fields(write) => write.names().for_each(add),
            Ordered(OrderedWrite::Score { members, .. }) => {
                members.iter().for_each(|(name, _)| add(name))
            }
            // A push is forwarded only where it cannot be a decision, and then never runs again.
            Ordered(OrderedWrite::Push { .. }) => {}
            _ => return false,
        }
        true
    }

    /// Whether the order of a command and the pending requests matters for this stored key.
    pub(crate) fn conflict_with(&self, key: &[u8], access: KeyAccess<'_>) -> bool {
        let key = xxh3_64(key);
        let (is_written, is_whole) = (self.written.contains(&key), self.whole.contains(&key));
        let is_pending = |name: &Bytes| self.elements.contains(&xxh3_64_with_seed(name, key));
        match access {
            KeyAccess::Read => is_written,
            KeyAccess::Write => is_written || is_whole,
            KeyAccess::Elements(names) => is_whole || is_written && names.iter().any(is_pending),
        }
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::object::CollectionKind;

    use super::KeyAccess::{Elements, Read, Write};
    use super::*;

    #[test]
    fn only_reads_and_writes_of_different_elements_pass_each_other() {
        let (key, a, b) = (Bytes::from("k"), ["a".into()], ["b".into()]);
        let remove = Request::Alter {
            key: key.clone(),
            kind: CollectionKind::Set,
            alter: CollectionWrite::Remove {
                elements: a.to_vec(),
            },
        };
        let accesses = [Read, Write, Elements(&a), Elements(&b)];
        for (request, expected) in [
            (remove, [true, true, true, false]),
            (Request::Get { key: key.clone() }, [false, true, true, true]),
            (Request::Delete { key, context: None }, [true; 4]),
        ] {
            let mut pending = PendingKeys::default();
            pending.add(&request);
            assert_eq!(
                accesses.map(|access| pending.conflict_with(b"k", access)),
                expected,
                "{request:?}"
            );
            assert_eq!(
                accesses.map(|access| pending.conflict_with(b"other", access)),
                [false; 4]
            );
        }
    }
}
