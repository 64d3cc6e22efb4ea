//! Rows and batches for the tests of engines.

use bytes::Bytes;
use netdb_core::clock::{ActorId, Dot, Entry, Hlc, NodeId};
use netdb_core::object::{Row, Version};
use netdb_core::placement::{Keyspace, PartitionId};

use super::Batch;
use crate::derived::{Summary, index_changes};

/// An actor of the first node.
pub fn actor(incarnation: u64) -> ActorId {
    ActorId {
        node: NodeId(1),
        incarnation,
    }
}

/// A row with a value of this length.
pub fn row(n: u64, length: usize) -> Row {
    row_with(n, vec![7; length])
}

/// A row with one version; it expires if `n` is even.
pub fn row_with(n: u64, value: Vec<u8>) -> Row {
    let version = Version {
        hlc: Hlc(n),
        expire_at_ms: n.is_multiple_of(2).then_some(n),
        value: value.into(),
        part: None,
        added: None,
    };
    Row {
        versions: [(Dot { actor: actor(1), n }, version)]
            .into_iter()
            .collect(),
        residual: [(actor(2), n)].into_iter().collect(),
    }
}

/// A batch with rows, their index entries, and clock entries. It removes no earlier index entries.
pub fn batch(partition: u16, rows: &[(&[u8], Option<Row>)], entries: &[(u64, u64)]) -> Batch {
    let mut indexes = Vec::new();
    for (key, row) in rows {
        let key = Bytes::copy_from_slice(key);
        index_changes(hash(&key), &key, None, row.as_ref(), &mut indexes);
    }
    let clock = Summary {
        clock: entries.iter().map(|(_, base)| base).sum(),
        ..Summary::default()
    };
    Batch {
        partition: PartitionId(partition),
        rows: rows
            .iter()
            .map(|(key, row)| (Bytes::copy_from_slice(key), row.clone()))
            .collect(),
        entries: entries
            .iter()
            .map(|&(incarnation, base)| (actor(incarnation), Entry::up_to(base)))
            .collect(),
        indexes,
        summary: clock,
        ..Batch::default()
    }
}

/// The hash by which a key is indexed.
pub fn hash(key: &[u8]) -> u64 {
    Keyspace::default().hash(key)
}
