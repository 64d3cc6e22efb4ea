//! Answers digests (PROTOCOL 3.4).

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::clock::{Clock, DotSet};
use netdb_core::object::Row;

use super::History;
use crate::exchange::{Cover, Delta, Digest, RangeDelete};
use crate::injected_fault::InjectedFault;
use crate::partition::table::{is_oversized, row_bytes};

/// The reply to a digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeltaAnswer {
    /// The peer lacks nothing that this replica has.
    Nothing,
    /// This replica can send nothing now, but the peer may lack something: this replica is
    /// rebuilding or merges another copy, or it has rows that it cannot read or send.
    Unsure,
    /// Some or all of the data that the peer lacks.
    Delta(Delta),
    /// The first write that the peer lacks: the deletion of a range.
    Range(RangeDelete),
    /// The peer is below the floor of the log: it needs a full sync (R10).
    Full,
}

impl History<'_> {
    /// The data that the peer lacks, up to the size limit, from one snapshot of clock, rows and log
    /// (R7).
    ///
    /// A key's row always travels with all dots of the key that the peer lacks (R6, N34). Keys are
    /// ordered by their smallest missing dot, and the peer's next digest serves as the cursor. Rows
    /// that would tell the peer nothing new are left out, their dots are not: see `frontier`.
    pub fn delta(&self, digest: &Digest) -> DeltaAnswer {
        self.delta_of_at_most(usize::MAX, digest)
    }

    /// A [delta](Self::delta) that also ends after this many keys.
    pub fn delta_of_at_most(&self, keys_max: usize, digest: &Digest) -> DeltaAnswer {
        if digest.partition != self.rows.id() {
            return DeltaAnswer::Nothing;
        }
        if self.rows.is_arriving() {
            return DeltaAnswer::Unsure;
        }
        let missing = self.rows.clock().minus(&digest.clock);
        if missing.is_empty() {
            return self.nothing(false);
        }
        if let Some(range) = self.ranges.missed_by(digest) {
            return DeltaAnswer::Range(range.clone());
        }
        if !self.log.reaches(&missing) {
            #[cfg(any(test, feature = "testing"))]
            if self.rows.breaks(InjectedFault::ForgottenDotsAreVoid) {
                return self.rows.all_void(digest, missing);
            }
            return DeltaAnswer::Full;
        }
        let mut chunk = Chunk {
            agrees: self.closed_alike(&digest.clock),
            ..Chunk::default()
        };
        let rows = missing
            .runs()
            .flat_map(|(actor, start, last)| self.log.range(actor, start, last));
        for (dot, key) in rows {
            match key {
                None => {
                    chunk.voids.insert(dot);
                }
                Some(key) if chunk.seen.contains(key) => {}
                Some(_) if chunk.covers.len() >= keys_max => chunk.more = true,
                Some(key) => self.take_group(key, digest, &mut chunk),
            }
            if chunk.more {
                break;
            }
        }
        self.close(chunk, digest)
    }

    /// The reply when there is nothing to send.
    fn nothing(&self, left_out: bool) -> DeltaAnswer {
        if left_out || self.rows.is_rebuilding() {
            DeltaAnswer::Unsure
        } else {
            DeltaAnswer::Nothing
        }
    }

    /// Adds the row and the dots of `key` unless the delta is full.
    fn take_group<'a>(&'a self, key: &'a [u8], digest: &Digest, chunk: &mut Chunk<'a>) {
        let mut frontier = self.log.frontier(key);
        let knows = chunk.agrees && frontier.all(|dot| digest.clock.contains(dot));
        let row = if knows {
            Ok(None)
        } else {
            self.rows.row(key).map(Some)
        };
        let bytes = |row: &Option<Row>| row_bytes(key, row.as_ref().unwrap_or(&Row::default()));
        let fits = |row: &Option<Row>| row.as_ref().is_none_or(|row| !is_oversized(key, row));
        let row = row.ok().filter(fits);
        let Some(row) = row else {
            // The row cannot be read, or fits no message until `collapse` makes it smaller. Send
            // the others.
            chunk.seen.insert(key);
            chunk.left_out = true;
            return;
        };
        let bytes = bytes(&row);
        if !chunk.covers.is_empty() && chunk.bytes + bytes > self.rows.options().delta_bytes {
            chunk.more = true;
            return;
        }
        chunk.seen.insert(key);
        chunk.bytes += bytes;
        let dots = self.log.dots_of(key);
        let lacking = dots.filter(|&dot| !digest.clock.contains(dot));
        let dots = if self.rows.breaks(InjectedFault::DeltaSplitsKey) {
            lacking.take(1).collect()
        } else {
            lacking.collect()
        };
        let key = Bytes::copy_from_slice(key);
        chunk.covers.push(Cover {
            key: Some(key.clone()),
            dots,
        });
        chunk.rows.extend(row.map(|row| (key, row)));
    }

    /// Whether every actor that `clock` has closed is closed here too. If not, the peer may treat
    /// dots as void that took effect here.
    fn closed_alike(&self, clock: &Clock) -> bool {
        let unlike = clock.entries_unlike(self.rows.clock());
        let mut closed = unlike.filter(|(_, entry)| entry.is_closed());
        closed.all(|(actor, _)| self.rows.clock().is_closed(actor))
    }

    fn close(&self, mut chunk: Chunk<'_>, digest: &Digest) -> DeltaAnswer {
        // A void sent early could destroy a version whose successor has not arrived yet (R18).
        let last = !chunk.more && !chunk.left_out;
        let now = last || self.rows.breaks(InjectedFault::VoidDotsFirst);
        if now && !chunk.voids.is_empty() {
            chunk.covers.push(Cover {
                key: None,
                dots: chunk.voids,
            });
        }
        if chunk.covers.is_empty() {
            return self.nothing(chunk.left_out);
        }
        let delta = Delta {
            partition: self.rows.id(),
            to: digest.asker,
            base: self.rows.clock().base_vector(),
            rows: chunk.rows,
            covers: chunk.covers,
            // Tells the peer that the delta is not everything.
            more: chunk.more || chunk.left_out || self.rows.is_rebuilding(),
        };
        #[cfg(any(test, feature = "testing"))]
        let delta = self.rows.with_false_claims(delta, digest, last);
        DeltaAnswer::Delta(delta)
    }
}

/// A delta that is being built.
#[derive(Default)]
struct Chunk<'a> {
    /// Both replicas treat the same dots as void, as far as the digest shows.
    agrees: bool,
    /// Keys that were added, or that cannot be sent.
    seen: BTreeSet<&'a [u8]>,
    rows: Vec<(Bytes, Row)>,
    covers: Vec<Cover>,
    voids: DotSet,
    bytes: usize,
    /// A key did not fit the size limit.
    more: bool,
    /// A row cannot be read, or fits no message.
    left_out: bool,
}
