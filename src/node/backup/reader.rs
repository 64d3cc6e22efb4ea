//! Reads a backup: takes the bytes of the file and returns checked parts.

use bytes::{Buf, Bytes, BytesMut};
use netdb_core::formats::BACKUP;

use super::check::{BackupSize, Checker};
use super::error::{Damage, Flaw};
use super::frame::{CHECKSUM_BYTES, FrameKind, Header, MAGIC, PREFIX_BYTES, Position, checksum};
use super::limits::FRAME_BYTES_MAX;
use super::number::FieldReader;

/// A checked part of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupPart {
    /// The origin of the backup; always the first part.
    Header(Header),
    /// Some rows of a partition.
    Rows {
        /// The partition.
        partition: u16,
        /// The encoded rows.
        payload: Bytes,
    },
    /// The end of a partition, which is now complete.
    End {
        /// The partition.
        partition: u16,
        /// The encoded counts and clock of the partition.
        payload: Bytes,
    },
    /// The texts of the libraries of functions, if there are any.
    Libraries(Vec<Bytes>),
    /// The users, each as a line of `ACL LIST`, if they were asked for.
    Users(Vec<Bytes>),
    /// The end of the backup; always the last part.
    Trailer(BackupSize),
}

/// Reads a backup from a buffer that grows at its end, and checks that all parts match. It keeps
/// only the keys and dots of one partition in memory.
#[derive(Debug, Default)]
pub struct BackupReader {
    /// `None` before the header.
    checker: Option<Checker>,
    /// The position of the next frame. The bytes before it have been removed from the buffer.
    position: Position,
    /// The number at the beginning of the file.
    format: u64,
    begun: bool,
    ended: bool,
}

impl BackupReader {
    /// The next part; `None` if more bytes are needed.
    ///
    /// # Errors
    /// The error and its position. The reader cannot be used any more.
    pub fn next(&mut self, buffer: &mut BytesMut) -> Result<Option<BackupPart>, Damage> {
        let mut partition = self.checker.as_ref().and_then(Checker::next_partition);
        let read = self.read(buffer, &mut partition);
        read.map_err(|flaw| self.position.damage(partition, flaw))
    }

    /// Call this at the end of the file. `rest` are the bytes left by [`next`](Self::next).
    ///
    /// # Errors
    /// If the backup is incomplete, or bytes follow it.
    pub fn finish(&self, rest: &[u8]) -> Result<(), Damage> {
        if self.ended && rest.is_empty() {
            return Ok(());
        }
        let flaw = match self.begun || may_begin(rest) {
            _ if self.ended => Flaw::Trailing,
            true => Flaw::Truncated,
            false => Flaw::NotABackup,
        };
        let partition = self.checker.as_ref().and_then(Checker::next_partition);
        let mut damage = self.position.damage(partition, flaw);
        damage.at += rest.len() as u64;
        Err(damage)
    }

    /// The totals of all complete partitions.
    pub fn totals(&self) -> BackupSize {
        self.checker
            .as_ref()
            .map(Checker::totals)
            .unwrap_or_default()
    }

    fn read(
        &mut self,
        buffer: &mut BytesMut,
        about: &mut Option<u16>,
    ) -> Result<Option<BackupPart>, Flaw> {
        if self.ended {
            return match buffer.is_empty() {
                true => Ok(None),
                false => Err(Flaw::Trailing),
            };
        }
        if !self.begun && !self.read_preamble(buffer)? {
            return Ok(None);
        }
        let Some(length) = frame_length(buffer)? else {
            return Ok(None);
        };
        let whole = PREFIX_BYTES + length + CHECKSUM_BYTES;
        if buffer.len() < whole {
            return Ok(None);
        }
        let (frame, stored) = buffer.split_at(PREFIX_BYTES + length);
        let stored = FieldReader::new(stored).u32()?;
        if checksum(&self.position, frame) != stored {
            return Err(Flaw::Checksum);
        }
        let kind = FrameKind::of(buffer[0])?;
        // The frame has its own length here, so it is passed on without a copy.
        let frame = buffer.split_to(whole).freeze();
        let body = frame.slice(PREFIX_BYTES..PREFIX_BYTES + length);
        let part = self.part(kind, body, stored, about)?;
        self.position.at += whole as u64;
        self.position.frame += 1;
        Ok(Some(part))
    }

    /// Removes the bytes before the first frame. Returns `false` if more are needed.
    fn read_preamble(&mut self, buffer: &mut BytesMut) -> Result<bool, Flaw> {
        if !may_begin(buffer) {
            return Err(Flaw::NotABackup);
        }
        const PREAMBLE_BYTES: usize = MAGIC.len() + size_of::<u16>();
        if buffer.len() < PREAMBLE_BYTES {
            return Ok(false);
        }
        buffer.advance(MAGIC.len());
        self.format = u64::from(buffer.get_u16_le());
        BACKUP.check(self.format)?;
        self.position.at += PREAMBLE_BYTES as u64;
        self.begun = true;
        Ok(true)
    }

    fn part(
        &mut self,
        kind: FrameKind,
        body: Bytes,
        stored: u32,
        about: &mut Option<u16>,
    ) -> Result<BackupPart, Flaw> {
        let Some(checker) = &mut self.checker else {
            if kind != FrameKind::Header {
                return Err(out_of_order(kind, "header"));
            }
            let header = Header::decode(&body, self.format)?;
            self.position.salt = stored;
            self.checker = Some(Checker::new(&header));
            return Ok(BackupPart::Header(header));
        };
        match kind {
            FrameKind::Header => Err(out_of_order(kind, "piece")),
            FrameKind::Rows | FrameKind::End => {
                let partition = FieldReader::new(&body).u16()?;
                *about = Some(partition);
                let payload = body.slice(size_of::<u16>()..);
                if kind == FrameKind::Rows {
                    checker.rows(partition, &payload)?;
                    return Ok(BackupPart::Rows { partition, payload });
                }
                checker.end(partition, &payload)?;
                Ok(BackupPart::End { partition, payload })
            }
            FrameKind::Libraries => checker.libraries(&body).map(BackupPart::Libraries),
            FrameKind::Users => checker.users(&body).map(BackupPart::Users),
            FrameKind::Trailer => {
                checker.finish(&body)?;
                self.ended = true;
                Ok(BackupPart::Trailer(checker.totals()))
            }
        }
    }
}

/// Whether `bytes` match the start of a backup, as far as they go.
fn may_begin(bytes: &[u8]) -> bool {
    MAGIC.starts_with(bytes.get(..MAGIC.len()).unwrap_or(bytes))
}

/// The length of the first frame in `buffer`, within the limit; `None` before it has arrived.
fn frame_length(buffer: &[u8]) -> Result<Option<usize>, Flaw> {
    let Some(prefix) = buffer.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    let mut fields = FieldReader::new(prefix);
    FrameKind::of(fields.u8()?)?;
    let length = usize::try_from(fields.u32()?).unwrap_or(usize::MAX);
    match length > FRAME_BYTES_MAX {
        true => Err(Flaw::FrameTooLong(length)),
        false => Ok(Some(length)),
    }
}

fn out_of_order(kind: FrameKind, expected: &str) -> Flaw {
    let found = match kind {
        FrameKind::Header => "header",
        FrameKind::Rows => "rows",
        FrameKind::Libraries => "libraries",
        FrameKind::Users => "users",
        FrameKind::End => "end of a partition",
        FrameKind::Trailer => "end of the backup",
    };
    Flaw::OutOfOrder {
        found: found.to_owned(),
        expected: expected.to_owned(),
    }
}
