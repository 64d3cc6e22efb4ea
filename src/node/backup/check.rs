//! Consistency checks of a backup: order, counts, and whether rows and clocks match.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::clock::DotSet;
use netdb_core::formats::{
    BACKUP_LARGE, BACKUP_LARGE_SLOTS, BACKUP_ORDERED, BACKUP_SLOTS, BACKUP_USERS,
    BACKUP_USERS_SLOTS,
};
use netdb_core::object::{CollectionKind, DatabaseOrder, Namespace, is_large_name, is_later_row};
use netdb_core::placement::{Keyspace, PartitionId};
use xxhash_rust::xxh3::xxh3_128;

use super::error::Flaw;
use super::frame::Header;
use super::limits::{FRAME_BYTES_MAX, LIBRARIES_MAX, USERS_MAX};
use super::number::{FieldReader, put_number};
use super::payload::decode_rows;
use super::tail::decode_tail;

/// The size of a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupSize {
    /// Number of partitions.
    pub partitions: u64,
    /// Number of rows: keys with values, and rows that only record deletions.
    pub rows: u64,
    /// Number of versions: a key has several after concurrent writes.
    pub versions: u64,
    /// Bytes of all rows and clocks, as encoded in the file.
    pub bytes: u64,
}

impl BackupSize {
    fn fields(self) -> [(&'static str, u64); 4] {
        [
            ("partitions", self.partitions),
            ("rows", self.rows),
            ("versions", self.versions),
            ("bytes", self.bytes),
        ]
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = Vec::new();
        for (_, count) in self.fields() {
            put_number(&mut out, count);
        }
        out
    }

    fn decode(body: &[u8]) -> Result<Self, Flaw> {
        let mut fields = FieldReader::new(body);
        let totals = Self {
            partitions: fields.number()?,
            rows: fields.number()?,
            versions: fields.number()?,
            bytes: fields.number()?,
        };
        fields.end()?;
        Ok(totals)
    }
}

/// Checks a backup piece by piece.
#[derive(Debug)]
pub(super) struct Checker {
    keyspace: Keyspace,
    /// The current partition; the number of partitions if all have ended.
    partition: u16,
    /// The keys and dots of the current partition so far.
    keys: BTreeSet<Vec<u8>>,
    /// Hashes stand for large names, which may be nearly all bytes of the partition.
    large_keys: BTreeSet<u128>,
    dots: DotSet,
    /// The bytes of the current partition so far.
    bytes: u64,
    totals: BackupSize,
    has_libraries: bool,
    has_users: bool,
    /// Whether any row so far belongs to a list, a sorted set or a namespace with a prefix, or is
    /// a field that expires, or the databases are swapped, or there are libraries.
    needs_format_2: bool,
    /// Whether e69b8ac0 cannot store any of the rows so far.
    has_later_row: bool,
}

impl Checker {
    pub(super) fn new(header: &Header) -> Self {
        Self {
            keyspace: header.keyspace(),
            partition: 0,
            keys: BTreeSet::new(),
            large_keys: BTreeSet::new(),
            dots: DotSet::new(),
            bytes: 0,
            totals: BackupSize::default(),
            has_libraries: false,
            has_users: false,
            has_later_row: false,
            needs_format_2: header.databases != DatabaseOrder::default(),
        }
    }

    /// The totals of all complete partitions.
    pub(super) fn totals(&self) -> BackupSize {
        self.totals
    }

    /// The partition to which the next piece must belong; `None` if all have ended.
    pub(super) fn next_partition(&self) -> Option<u16> {
        (self.partition < self.keyspace.partitions).then_some(self.partition)
    }

    pub(super) fn rows(&mut self, partition: u16, payload: &[u8]) -> Result<(), Flaw> {
        self.check_order(partition)?;
        for (key, row) in decode_rows(payload)? {
            let belongs = self.keyspace.partition_of_row(&key);
            if belongs != PartitionId(partition) {
                return Err(Flaw::ForeignKey(belongs.0));
            }
            self.needs_format_2 |= CollectionKind::ordered_of(&key).is_some()
                || Namespace::of_row(&key) != Namespace::PLAIN
                || row.is_expiring_field(&key);
            self.has_later_row |= is_later_row(&key, &row);
            let is_new = match is_large_name(&key) {
                true => self.large_keys.insert(xxh3_128(&key)),
                false => self.keys.insert(key.to_vec()),
            };
            if !is_new {
                return Err(Flaw::KeyTwice);
            }
            for dot in row.versions.dots() {
                if !self.dots.insert(dot) {
                    return Err(Flaw::DotTwice(dot));
                }
            }
        }
        self.bytes += payload.len() as u64;
        Ok(())
    }

    pub(super) fn end(&mut self, partition: u16, payload: &[u8]) -> Result<(), Flaw> {
        self.check_order(partition)?;
        let tail = decode_tail(payload)?;
        let rows = (self.keys.len() + self.large_keys.len()) as u64;
        let versions = self.dots.count();
        same("rows", rows, tail.rows)?;
        same("versions", versions, tail.versions)?;
        if !tail.clock.covers(&self.dots) {
            let unknown = self.dots.dots().find(|dot| !tail.clock.contains(*dot));
            return Err(Flaw::UnknownDot(unknown.unwrap_or_default()));
        }
        self.totals.rows += rows;
        self.totals.versions += versions;
        self.totals.partitions += 1;
        self.totals.bytes += self.bytes + payload.len() as u64;
        self.partition += 1;
        self.restart();
        Ok(())
    }

    /// Forgets the pieces of the incomplete partition.
    pub(super) fn restart(&mut self) {
        self.keys.clear();
        self.large_keys.clear();
        self.dots = DotSet::new();
        self.bytes = 0;
    }

    /// Returns the texts of the libraries, which come once, after the last partition.
    pub(super) fn libraries(&mut self, body: &Bytes) -> Result<Vec<Bytes>, Flaw> {
        if self.has_libraries || self.next_partition().is_some() {
            return Err(self.out_of_order("libraries".to_owned()));
        }
        (self.has_libraries, self.needs_format_2) = (true, true);
        texts(body, ("libraries", "library"), LIBRARIES_MAX)
    }

    /// The same for the lines of the users.
    pub(super) fn users(&mut self, body: &Bytes) -> Result<Vec<Bytes>, Flaw> {
        if std::mem::replace(&mut self.has_users, true) || self.next_partition().is_some() {
            return Err(self.out_of_order("users".to_owned()));
        }
        texts(body, ("users", "user"), USERS_MAX)
    }

    pub(super) fn finish(&self, trailer: &[u8]) -> Result<(), Flaw> {
        if self.next_partition().is_some() {
            return Err(self.out_of_order("end of the backup".to_owned()));
        }
        let declared = BackupSize::decode(trailer)?;
        let pairs = self.totals.fields().into_iter().zip(declared.fields());
        for ((what, found), (_, declared)) in pairs {
            same(what, found, declared)?;
        }
        Ok(())
    }

    fn check_order(&self, partition: u16) -> Result<(), Flaw> {
        match self.next_partition() == Some(partition) {
            true => Ok(()),
            false => Err(self.out_of_order(format!("partition {partition}"))),
        }
    }

    fn out_of_order(&self, found: String) -> Flaw {
        let expected = match self.next_partition() {
            Some(next) => format!("partition {next}"),
            None => "end of the backup".to_owned(),
        };
        Flaw::OutOfOrder { found, expected }
    }

    /// The format that the rows so far need, in a file that began with the format `begun`.
    pub(super) fn needed_format(&self, begun: u64) -> u64 {
        match (self.has_later_row, begun) {
            (_, BACKUP_SLOTS) if self.has_users => BACKUP_USERS_SLOTS,
            _ if self.has_users => BACKUP_USERS,
            (true, BACKUP_SLOTS) => BACKUP_LARGE_SLOTS,
            (true, _) => BACKUP_LARGE,
            (false, _) if self.needs_format_2 => BACKUP_ORDERED,
            (false, begun) => begun,
        }
    }
}

fn same(what: &'static str, found: u64, declared: u64) -> Result<(), Flaw> {
    match found == declared {
        true => Ok(()),
        false => Err(Flaw::Count {
            what,
            found,
            declared,
        }),
    }
}

fn texts(
    body: &Bytes,
    (all, one): (&'static str, &'static str),
    most: usize,
) -> Result<Vec<Bytes>, Flaw> {
    let (mut fields, mut texts) = (FieldReader::new(body), Vec::new());
    for _ in 0..fields.count(all, most, 1)? {
        texts.push(body.slice_ref(fields.bytes(one, FRAME_BYTES_MAX)?));
    }
    fields.end().map(|()| texts)
}
