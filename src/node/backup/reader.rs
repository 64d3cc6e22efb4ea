//! Reads a backup: takes the bytes of the file and returns checked parts.

use bytes::{Buf, Bytes, BytesMut};
use netdb_core::formats::{BACKUP, BACKUP_PAGES_RAISE, backup_without_pages};

use super::check::{BackupSize, Checker};
use super::error::{Damage, Flaw};
use super::frame::{CHECKSUM_BYTES, FrameKind, Header, MAGIC, PREFIX_BYTES, Position, checksum};
use super::limits::{FRAME_BYTES_MAX, LIBRARIES_MAX, USERS_MAX};

/// A checked part of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "parts are read one at a time")]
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
    /// Expects no partition until the header is read.
    checker: Checker,
    /// The position of the next frame. The bytes before it have been removed from the buffer.
    position: Position,
    /// The position at which the current partition begins.
    partition_start: Position,
    /// The file's format number, once it has been read, without the increment for strings with
    /// pages.
    format: Option<u64>,
    ended: bool,
}

impl BackupReader {
    /// The next part; `None` if more bytes are needed.
    ///
    /// # Errors
    /// The error and its position. The reader cannot be used any more.
    pub fn next(&mut self, buffer: &mut BytesMut) -> Result<Option<BackupPart>, Damage> {
        let mut partition = self.checker.next_partition();
        self.read(buffer, &mut partition)
            .map_err(|flaw| self.position.damage(partition, flaw))
    }

    /// Call this at the end of the file. `rest` are the bytes left by [`next`](Self::next).
    ///
    /// # Errors
    /// If the backup is incomplete, or bytes follow it.
    pub fn finish(&self, rest: &[u8]) -> Result<(), Damage> {
        let flaw = match self.format {
            _ if self.ended && rest.is_empty() => return Ok(()),
            _ if self.ended => Flaw::Trailing,
            None if !may_begin(rest) => Flaw::NotABackup,
            _ => Flaw::Truncated,
        };
        let mut damage = self.position.damage(self.checker.next_partition(), flaw);
        damage.at += rest.len() as u64;
        Err(damage)
    }

    /// The totals of all complete partitions.
    pub fn totals(&self) -> BackupSize {
        self.checker.totals()
    }

    /// The format that the rows so far need.
    pub(super) fn needed_format(&self) -> Option<u64> {
        Some(self.format? + BACKUP_PAGES_RAISE * u64::from(self.checker.has_pages()))
    }

    pub(super) fn position(&self) -> &Position {
        &self.position
    }

    /// Goes back to the beginning of the incomplete partition.
    pub(super) fn restart(&mut self) {
        self.checker.restart();
        self.position = self.partition_start;
    }

    fn read(
        &mut self,
        buffer: &mut BytesMut,
        about: &mut Option<u16>,
    ) -> Result<Option<BackupPart>, Flaw> {
        if self.ended && !buffer.is_empty() {
            return Err(Flaw::Trailing);
        }
        if self.format.is_none() {
            self.format = self.read_preamble(buffer)?;
        }
        let (Some(format), &[kind, a, b, c, d, ..]) = (self.format, &buffer[..]) else {
            return Ok(None);
        };
        let kind = FrameKind::of(kind)?;
        let length = u32::from_le_bytes([a, b, c, d]) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(Flaw::FrameTooLong(length));
        }
        let whole = PREFIX_BYTES + length + CHECKSUM_BYTES;
        if buffer.len() < whole {
            return Ok(None);
        }
        // The frame is split off the buffer, so its body is passed on without a copy.
        let frame = buffer.split_to(PREFIX_BYTES + length).freeze();
        let stored = buffer.get_u32_le();
        if checksum(&self.position, &frame) != stored {
            return Err(Flaw::Checksum);
        }
        let mut body = frame.slice(PREFIX_BYTES..);
        let part = match (kind, self.position.frame) {
            (FrameKind::Header, 0) => {
                let header = Header::decode(&body, format)?;
                self.position.salt = stored;
                self.checker = Checker::new(&header);
                BackupPart::Header(header)
            }
            (_, 0) => return Err(out_of_order(kind, "header")),
            (FrameKind::Header, _) => return Err(out_of_order(kind, "piece")),
            (FrameKind::Rows, _) => {
                let partition = *about.insert(body.try_get_u16_le()?);
                self.checker.rows(partition, &body)?;
                BackupPart::Rows {
                    partition,
                    payload: body,
                }
            }
            (FrameKind::End, _) => {
                let partition = *about.insert(body.try_get_u16_le()?);
                self.checker.end(partition, &body)?;
                BackupPart::End {
                    partition,
                    payload: body,
                }
            }
            (FrameKind::Libraries, _) => BackupPart::Libraries(self.checker.texts(
                &body,
                "libraries",
                "library",
                LIBRARIES_MAX,
            )?),
            (FrameKind::Users, _) => {
                BackupPart::Users(self.checker.texts(&body, "users", "user", USERS_MAX)?)
            }
            (FrameKind::Trailer, _) => {
                self.checker.finish(&body)?;
                self.ended = true;
                BackupPart::Trailer(self.totals())
            }
        };
        self.position.at += whole as u64;
        self.position.frame += 1;
        if kind != FrameKind::Rows {
            self.partition_start = self.position;
        }
        Ok(Some(part))
    }

    /// Removes the bytes before the first frame, and returns the format; `None` if more are needed.
    fn read_preamble(&mut self, buffer: &mut BytesMut) -> Result<Option<u64>, Flaw> {
        const PREAMBLE_BYTES: usize = MAGIC.len() + size_of::<u16>();
        if !may_begin(buffer) {
            return Err(Flaw::NotABackup);
        }
        if buffer.len() < PREAMBLE_BYTES {
            return Ok(None);
        }
        buffer.advance(MAGIC.len());
        let format = buffer.get_u16_le().into();
        BACKUP.check(format)?;
        self.position.at += PREAMBLE_BYTES as u64;
        Ok(Some(backup_without_pages(format)))
    }
}

/// Whether `bytes` match the start of a backup, as far as they go.
fn may_begin(bytes: &[u8]) -> bool {
    MAGIC.starts_with(bytes.get(..MAGIC.len()).unwrap_or(bytes))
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
