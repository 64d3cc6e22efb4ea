//! Serves a full sync (PROTOCOL 3.6, R16).
//!
//! The source is one snapshot, read piece by piece as the peer asks: the rows that the peer may
//! lack, and the set of *all* live dots (N23). Only the start of each piece is kept in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{Clock, DotSet};
use netdb_core::object::Row;

use crate::StoreError;
use crate::engine::{self, EngineError, Reader, long_bytes};
use crate::exchange::{FullEnd, FullRequest, FullRows};
use crate::injected_fault::InjectedFault;
use crate::partition::rows::Rows;
use crate::partition::table::row_bytes;

/// The most live dots in one piece, unless a single row has more: about 30 KiB, and few enough rows
/// to read between two client requests.
const LIVE_PER_PIECE: u64 = 8 * 1024;

/// The most bytes read for one piece, as a multiple of the bytes sent: rows that the peer has are
/// read but not sent.
const READ_PER_SENT: usize = 16;

/// A long start key of a piece is forgotten this many pieces later, or a partition of long names
/// would be in memory as a whole. The peer asks for pieces in order, so it needs no old start key.
const LONG_BEGINS_KEPT: usize = 3;

/// Rows and bytes per read of the engine.
const READ: engine::Piece = engine::Piece {
    rows: 256,
    bytes: 256 * 1024,
};

/// One reply of a [`FullSource`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FullChunk {
    /// A piece.
    Rows(FullRows),
    /// The end of the sync.
    End(FullEnd),
}

/// A full sync that is being served: one snapshot, cut into pieces. The peer can ask for the same
/// piece again any number of times. The engine keeps replaced data while this exists, so drop it
/// when the peer falls silent.
pub struct FullSource {
    /// The last message. Its totals grow while pieces are read.
    end: FullEnd,
    rows: Arc<dyn Reader>,
    /// The clock of the peer.
    asked: Clock,
    /// Bytes of rows in one piece.
    piece_bytes: usize,
    /// The injected fault N23: live dots that the peer lacks are left out.
    limited: bool,
    /// How many pieces are known so far.
    pieces: usize,
    /// For each known piece, the key after which the piece begins.
    begins: BTreeMap<usize, Option<Bytes>>,
    /// The last piece is known.
    is_read: bool,
}

impl fmt::Debug for FullSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FullSource")
            .field("partition", &self.end.partition)
            .field("session", &self.end.session)
            .field("pieces", &self.pieces)
            .finish_non_exhaustive()
    }
}

#[derive(Default)]
struct FullSyncPiece {
    rows: Vec<(Bytes, Row)>,
    live: DotSet,
    /// Bytes of the rows that are sent.
    sent: usize,
    /// Bytes of all rows that were read.
    read: usize,
}

impl FullSource {
    /// Takes the snapshot that answers `request` (R7, R16): the clock, every row with a live dot
    /// that the peer lacks or with a residual context, and the set of all live dots.
    ///
    /// `session` is a random number that identifies this sync.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`]: the engine is closed.
    pub fn of(copy: &Rows, request: &FullRequest, session: u64) -> Result<Self, StoreError> {
        let rows = copy.table().told(copy.engine().snapshot(copy.id()))?;
        Ok(Self {
            end: FullEnd {
                partition: copy.id(),
                to: request.asker,
                session,
                rows_total: 0,
                live_total: 0,
                clock: copy.clock().clone(),
                vouches: !copy.is_rebuilding(),
            },
            rows,
            asked: request.clock.clone(),
            piece_bytes: copy.options().delta_bytes,
            limited: copy.breaks(InjectedFault::LiveSetOfDigestOnly),
            pieces: 1,
            begins: BTreeMap::from([(0, None)]),
            is_read: false,
        })
    }

    /// The piece `sequence`, or the end after the last piece. None for a piece whose predecessor
    /// was not asked for yet, after the end, and for an old piece whose start is forgotten.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`]: this replica cannot serve the partition to any peer.
    pub fn chunk(&mut self, sequence: u32) -> Result<Option<FullChunk>, StoreError> {
        let at = sequence as usize;
        if at == self.pieces && self.is_read {
            return Ok(Some(FullChunk::End(self.end.clone())));
        }
        let Some(begin) = self.begins.get(&at) else {
            return Ok(None);
        };
        let piece = self.read(begin.clone());
        let (piece, next) = piece.map_err(|source| StoreError::Unreadable {
            partition: self.end.partition,
            source,
        })?;
        if at + 1 == self.pieces && !self.is_read {
            self.end.rows_total += piece.rows.len() as u64;
            self.end.live_total += piece.live.count();
            self.is_read = next.is_none();
            if let Some(next) = next {
                self.add_piece(next);
            }
        }
        Ok(Some(FullChunk::Rows(FullRows {
            partition: self.end.partition,
            to: self.end.to,
            session: self.end.session,
            sequence,
            rows: piece.rows,
            live: piece.live,
        })))
    }

    /// Notes that a further piece begins after this key.
    fn add_piece(&mut self, after: Bytes) {
        self.begins.insert(self.pieces, Some(after));
        if let Some(old) = self.pieces.checked_sub(LONG_BEGINS_KEPT)
            && matches!(self.begins.get(&old), Some(Some(key)) if long_bytes(key.len()) > 0)
        {
            self.begins.remove(&old);
        }
        self.pieces += 1;
    }

    /// Reads the piece after the key `after`. Also returns the key before the next piece.
    fn read(
        &self,
        mut after: Option<Bytes>,
    ) -> Result<(FullSyncPiece, Option<Bytes>), EngineError> {
        let mut piece = FullSyncPiece::default();
        loop {
            let rows = self.rows.rows(self.end.partition, after.as_deref(), READ)?;
            if rows.is_empty() {
                return Ok((piece, None));
            }
            for (key, row) in rows {
                let bytes = row_bytes(&key, &row);
                let is_sent = self.is_lacking(&row);
                if piece.is_full(is_sent.then_some(bytes), self.piece_bytes) {
                    return Ok((piece, after));
                }
                for dot in row.versions.dots() {
                    if !self.limited || self.asked.contains(dot) {
                        piece.live.insert(dot);
                    }
                }
                piece.read += bytes;
                after = Some(key.clone());
                if is_sent {
                    piece.sent += bytes;
                    piece.rows.push((key, row));
                }
            }
        }
    }

    /// Whether the peer may lack something of a row.
    fn is_lacking(&self, row: &Row) -> bool {
        let lacking = |dot| !self.asked.contains(dot);
        !row.residual.is_empty() || row.versions.dots().any(lacking)
    }
}

impl FullSyncPiece {
    /// Whether the next row belongs to the next piece. `sent` is its size if it is sent.
    fn is_full(&self, sent: Option<usize>, bytes_max: usize) -> bool {
        let overflows =
            |bytes| !self.rows.is_empty() && self.sent.saturating_add(bytes) > bytes_max;
        sent.is_some_and(overflows)
            || self.live.count() >= LIVE_PER_PIECE
            || self.read >= bytes_max.saturating_mul(READ_PER_SENT)
    }
}
