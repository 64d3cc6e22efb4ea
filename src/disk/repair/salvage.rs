//! Saves what can be read of a damaged partition that no other replica has.
//!
//! The clock of the partition cannot be kept. It claims that every write that it covers took effect
//! here, so unreadable data would count as deleted, and data in a backup as overwritten. So the
//! remaining versions become new writes of a new actor, with their original timestamps. They are
//! concurrent with a backup that is restored later: both are merged, and the last write of each key
//! wins. The price: data that a damaged delete had removed may come back.

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Dot, Entry, VersionVector};
use netdb_core::object::{Name, Row, pages_prefix};
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_store::ElementMix;
use netdb_store::derived::{Index, Summary, Totals};
use netdb_store::elements::{CollectionStats, StatsUpdate};
use netdb_store::engine::{Batch, Engine, EngineError, Piece, Reader, index_pieces};
use netdb_store::order::{OrderUpdate, StoredOrder};

use crate::DiskEngine;
use crate::failure::guarded;
use crate::reader::OpenView;

/// Keys that are read from an index at once.
const KEYS: usize = 1024;

/// Limits of one read of rows in order.
const PIECE: Piece = Piece {
    rows: 256,
    bytes: 1024 * 1024,
};

/// The data that was carried over from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Salvaged {
    /// The partition.
    pub partition: PartitionId,
    /// Keys that were carried over.
    pub keys: u64,
    /// Keys and ranges of keys that could not be read.
    pub unreadable: u64,
}

/// Writes all readable data of `partition` to `to`.
///
/// # Errors
/// Only errors of the new database.
pub(super) fn salvage(
    from: Option<&OpenView>,
    partition: PartitionId,
    keyspace: Keyspace,
    actor: ActorId,
    to: &DiskEngine,
) -> Result<Salvaged, EngineError> {
    let mut salvage = Salvage {
        partition,
        keyspace,
        actor,
        to,
        clock: Clock::new(),
        totals: Totals::default(),
        unreadable: 0,
    };
    match from {
        Some(from) => {
            salvage.by_name(from, b"", None, PIECE)?;
            salvage.by_hash(from)?;
        }
        None => salvage.unreadable += 1,
    }
    Ok(Salvaged {
        partition,
        keys: salvage.totals.keys,
        unreadable: salvage.unreadable,
    })
}

struct Salvage<'a> {
    partition: PartitionId,
    keyspace: Keyspace,
    actor: ActorId,
    to: &'a DiskEngine,
    clock: Clock,
    totals: Totals,
    unreadable: u64,
}

impl Salvage<'_> {
    /// Carries over the rows after `after` whose names begin with `prefix`, in the order of names, up
    /// to the first that cannot be read. The index of hashes may still lead to those behind it.
    fn by_name(
        &mut self,
        from: &OpenView,
        prefix: &[u8],
        mut after: Option<Bytes>,
        mut piece: Piece,
    ) -> Result<(), EngineError> {
        loop {
            let read = guarded(|| from.rows(self.partition, after.as_deref(), piece));
            match read {
                Ok(rows) if rows.is_empty() => return Ok(()),
                Ok(rows) => {
                    for (key, row) in rows {
                        if !key.starts_with(prefix) {
                            return Ok(());
                        }
                        after = Some(key.clone());
                        self.write(key, row)?;
                    }
                }
                // One of these rows is damaged: read those before it one by one.
                Err(_) if piece.rows > 1 => piece.rows = 1,
                Err(_) => {
                    self.unreadable += 1;
                    return Ok(());
                }
            }
        }
    }

    /// Carries over rows in the order of hashes, up to the first index entry that cannot be read.
    fn by_hash(&mut self, from: &OpenView) -> Result<(), EngineError> {
        let mut pieces = index_pieces(from, self.partition, Index::Hash(u64::MAX), KEYS);
        while let Some(found) = guarded(|| pieces.next().transpose()).transpose() {
            let Ok(found) = found else {
                self.unreadable += 1;
                break;
            };
            for (_, key) in found {
                if let Name::Collection(_) = Name::of(&key) {
                    let piece = Piece { rows: 1, ..PIECE };
                    self.by_name(from, &key, Some(key.clone()), piece)?;
                    continue;
                }
                match guarded(|| from.row(self.partition, &key)) {
                    Ok(Some(row)) => {
                        for head in row.versions.heads().filter(|head| head.is_first) {
                            let pages = pages_prefix(&key, head.generation);
                            self.by_name(
                                from,
                                &pages,
                                Some(pages.clone()),
                                Piece { rows: 1, ..PIECE },
                            )?;
                        }
                        self.write(key, row)?;
                    }
                    Ok(None) => {}
                    Err(_) => self.unreadable += 1,
                }
            }
        }
        Ok(())
    }

    /// Writes the versions of a key as new writes, unless the new database has the key already.
    fn write(&mut self, key: Bytes, row: Row) -> Result<(), EngineError> {
        let elsewhere = self.keyspace.partition_of_row(&key) != self.partition;
        let (to, partition) = (self.to.reader(), self.partition);
        if row.versions.is_empty() || elsewhere || to.row(partition, &key)?.is_some() {
            return Ok(());
        }
        let mut n = self.clock.base(self.actor);
        let versions = match Name::of(&key) {
            // Expiry rows and heads of paged strings are copied as they are: they do not depend on
            // their dots, and hold more than their visible value.
            name if name == Name::End || row.versions.heads().next().is_some() => {
                row.versions.iter().map(|(_, end)| end.clone()).collect()
            }
            _ => row.versions.released().values_at(0),
        };
        if versions.is_empty() {
            return Ok(());
        }
        let versions = versions.into_iter().map(|version| {
            n += 1;
            let dot = Dot {
                actor: self.actor,
                n,
            };
            (dot, version)
        });
        let row = Row {
            versions: versions.collect(),
            residual: VersionVector::new(),
        };
        let hash = self.keyspace.hash_of_row(&key);
        self.clock.set(self.actor, Entry::up_to(n));
        let mut found_by = Vec::new();
        (self.totals).replace(hash, &key, None, Some(&row), &mut found_by);
        let mut gathering = StatsUpdate::default();
        gathering.replace(&self.keyspace, &key, None, Some(&row));
        let known = |collection: &[u8]| CollectionStats::read(to, partition, collection);
        let count_mix = |collection: &[u8]| ElementMix::read(to, partition, collection);
        gathering.finish(
            &self.keyspace,
            known,
            count_mix,
            &mut self.totals,
            &mut found_by,
        )?;
        let mut order = OrderUpdate::default();
        order.replace(&key, None, Some(&row));
        let index = &StoredOrder(to, partition);
        order.finish(&self.keyspace, index, &mut self.totals, &mut found_by)?;
        self.to.commit(&Batch {
            partition,
            indexes: found_by,
            rows: vec![(key, Some(row))],
            entries: vec![(self.actor, Entry::up_to(n))],
            summary: Summary {
                totals: self.totals.clone(),
                clock: self.clock.hash(),
            },
            ..Batch::default()
        })
    }
}
