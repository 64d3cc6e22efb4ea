//! Writes a backup: takes pieces and returns the bytes of the file.

use bytes::Bytes;

use super::check::{BackupSize, Checker};
use super::error::{Damage, Flaw};
use super::frame::{FrameKind, Header, MAGIC, Position, put_frame};
use super::number::{put_bytes, put_count};

/// Writes pieces to a file in the order in which a node sends them, with the same checks as the
/// reader.
#[derive(Debug)]
pub struct BackupWriter {
    checker: Checker,
    position: Position,
    /// The position at which the current partition begins.
    begins: Position,
    /// The format number that the file begins with.
    format: u64,
}

impl BackupWriter {
    /// Begins a backup and returns its first bytes.
    ///
    /// # Errors
    /// If a name in the header is too long.
    pub fn begin(header: &Header) -> Result<(Self, Vec<u8>), Damage> {
        let mut writer = Self {
            checker: Checker::new(header),
            position: Position::default(),
            begins: Position::default(),
            format: header.format(),
        };
        let body = header.encode();
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&(writer.format as u16).to_le_bytes());
        let readable = Header::decode(&body, writer.format).map(drop);
        let salt = readable.and_then(|()| writer.frame(&mut out, FrameKind::Header, [&body, &[]]));
        writer.position.salt = salt.map_err(|flaw| writer.position.damage(None, flaw))?;
        writer.position.at = out.len() as u64;
        writer.begins = writer.position;
        Ok((writer, out))
    }

    /// Writes some rows of `partition`.
    ///
    /// # Errors
    /// If the payload is invalid.
    pub fn rows(&mut self, partition: u16, payload: &[u8]) -> Result<Vec<u8>, Damage> {
        let checked = self.checker.rows(partition, payload);
        self.piece(FrameKind::Rows, Some(partition), payload, checked)
    }

    /// Writes the end of `partition`.
    ///
    /// # Errors
    /// If the payload is invalid or does not match the rows.
    pub fn end(&mut self, partition: u16, payload: &[u8]) -> Result<Vec<u8>, Damage> {
        let checked = self.checker.end(partition, payload);
        let written = self.piece(FrameKind::End, Some(partition), payload, checked)?;
        self.begins = self.position;
        Ok(written)
    }

    /// Writes the texts of the libraries of functions; nothing if there are none.
    ///
    /// # Errors
    /// If partitions are missing, or the texts do not fit a frame.
    pub fn libraries(&mut self, texts: &[Bytes]) -> Result<Vec<u8>, Damage> {
        self.texts(FrameKind::Libraries, texts)
    }

    /// The same for the lines of the users.
    pub fn users(&mut self, lines: &[Bytes]) -> Result<Vec<u8>, Damage> {
        self.texts(FrameKind::Users, lines)
    }

    fn texts(&mut self, kind: FrameKind, texts: &[Bytes]) -> Result<Vec<u8>, Damage> {
        if texts.is_empty() {
            return Ok(Vec::new());
        }
        let mut body = Vec::new();
        put_count(&mut body, texts.len());
        texts.iter().for_each(|text| put_bytes(&mut body, text));
        let body = Bytes::from(body);
        let checked = match kind {
            FrameKind::Users => self.checker.users(&body),
            _ => self.checker.libraries(&body),
        };
        self.piece(kind, None, &body, checked.map(drop))
    }

    /// The bytes that must replace the first ones of the file, if its rows need a later format than
    /// the one that it began with.
    pub fn raised_format(&self) -> Option<Vec<u8>> {
        let needed = self.checker.needed_format(self.format);
        (needed > self.format).then(|| [MAGIC, &(needed as u16).to_le_bytes()].concat())
    }

    /// The length of the file so far, in bytes.
    pub fn length(&self) -> u64 {
        self.position.at
    }

    /// Restarts the incomplete partition with another source: forgets its pieces. Returns the
    /// length to which the file must be truncated.
    pub fn restart(&mut self) -> u64 {
        self.checker.restart();
        self.position = self.begins;
        self.position.at
    }

    /// Writes the end of the backup and returns its totals.
    ///
    /// # Errors
    /// If partitions are missing.
    pub fn finish(mut self) -> Result<(Vec<u8>, BackupSize), Damage> {
        let totals = self.checker.totals();
        let body = totals.encode();
        let checked = self.checker.finish(&body);
        let out = self.piece(FrameKind::Trailer, None, &body, checked)?;
        Ok((out, totals))
    }

    fn piece(
        &mut self,
        kind: FrameKind,
        partition: Option<u16>,
        payload: &[u8],
        checked: Result<(), Flaw>,
    ) -> Result<Vec<u8>, Damage> {
        let mut out = Vec::new();
        let number = partition.map(u16::to_le_bytes);
        let body = [number.as_slice().as_flattened(), payload];
        let put = checked.and_then(|()| self.frame(&mut out, kind, body));
        put.map_err(|flaw| self.position.damage(partition, flaw))?;
        self.position.at += out.len() as u64;
        Ok(out)
    }

    fn frame(&mut self, out: &mut Vec<u8>, kind: FrameKind, body: [&[u8]; 2]) -> Result<u32, Flaw> {
        let checksum = put_frame(out, &self.position, kind, body)?;
        self.position.frame += 1;
        Ok(checksum)
    }
}
