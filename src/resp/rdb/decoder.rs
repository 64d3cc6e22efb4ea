//! Reads a file or a snapshot while it arrives.

use bytes::{Buf, Bytes, BytesMut};

use super::format::{self as tag, CRC, RdbChecksum, RdbError};
use super::input::{RdbInput, TEXT_BYTES_MAX, parsed};
use super::parts::RdbPart;
use super::values::{RdbCursor, is_type, module, unknown};

/// Most input for one step: the longest string with its length. That is also enough for a field
/// and its value, or for a group with twelve million pending entries.
const STEP_BYTES_MAX: usize = TEXT_BYTES_MAX + 32;

/// What a file says next.
#[derive(Clone, Debug, PartialEq)]
pub enum RdbRecord {
    /// The following keys belong to this database.
    Database(u64),
    /// The source of a library of functions.
    Library(Bytes),
    /// Data that a module keeps outside of keys, such as the definitions of indexes, was skipped.
    /// Modules write such a record even if nobody uses them, so it is no reason to stop.
    Skipped(RdbError),
    /// A key begins, with its expiry time if it has one.
    Key(Bytes, Option<u64>),
    /// Some parts of the current key's value.
    Parts(Vec<RdbPart>),
    /// The current key's value is complete.
    KeyEnd,
    /// The file is complete, and its checksum is right.
    End,
}

/// Decodes an RDB file from a buffer that grows at its end. No version is refused, because later
/// versions only add types. An unknown type is refused.
pub struct RdbDecoder {
    /// The RDB version; none until the header is read.
    version: Option<u16>,
    checksum: RdbChecksum,
    /// The expiry of the next key.
    ends_at_ms: Option<u64>,
    key: Option<Bytes>,
    cursor: Option<RdbCursor>,
    position: u64,
    database_of_changes: u64,
}

impl Default for RdbDecoder {
    fn default() -> Self {
        Self {
            version: None,
            checksum: CRC.digest(),
            ends_at_ms: None,
            key: None,
            cursor: None,
            position: 0,
            database_of_changes: 0,
        }
    }
}

impl RdbDecoder {
    /// The number of bytes that were decoded.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The database of the commands that follow a snapshot, until one of them selects another.
    pub fn database_of_changes(&self) -> u64 {
        self.database_of_changes
    }

    /// The key whose value is being read.
    pub fn key(&self) -> Option<&Bytes> {
        self.key.as_ref()
    }

    /// Takes the next record from `buffer`; none if more bytes are needed.
    ///
    /// # Errors
    /// If the bytes are damaged, or netdb cannot hold their content.
    pub fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<RdbRecord>, RdbError> {
        loop {
            let mut input = RdbInput(buffer);
            let record = match self.step(&mut input) {
                Err(RdbError::Short) if buffer.len() > STEP_BYTES_MAX => {
                    return Err(RdbError::TooMuch(STEP_BYTES_MAX, "bytes in one element"));
                }
                Err(RdbError::Short) => return Ok(None),
                other => other?,
            };
            let used = buffer.len() - input.0.len();
            self.checksum.update(&buffer[..used]);
            self.position += used as u64;
            buffer.advance(used);
            if record.is_some() {
                return Ok(record);
            }
        }
    }

    /// Decodes the next record. If input is lacking, the caller repeats the step from its
    /// beginning.
    fn step(&mut self, input: &mut RdbInput<'_>) -> Result<Option<RdbRecord>, RdbError> {
        let Some(version) = self.version else {
            let header = input.take(9)?;
            let digits = header
                .strip_prefix(b"REDIS")
                .or(header.strip_prefix(b"VALKEY"));
            let version = digits.and_then(|digits| parsed(digits).ok());
            self.version = Some(version.ok_or(RdbError::Foreign)?);
            return Ok(None);
        };
        if let Some(mut cursor) = self.cursor {
            let Some(parts) = cursor.step(input)? else {
                (self.key, self.cursor) = (None, None);
                return Ok(Some(RdbRecord::KeyEnd));
            };
            self.cursor = Some(cursor);
            return Ok(Some(RdbRecord::Parts(parts)));
        }
        match input.byte()? {
            tag::EXPIRY_MS => self.ends_at_ms = Some(input.time()?),
            tag::EXPIRY_SECONDS => self.ends_at_ms = Some(input.size()? as u64 * 1_000),
            tag::PROPERTY => {
                let (name, value) = (input.string()?, input.string()?);
                if name == "repl-stream-db" {
                    self.database_of_changes = parsed(&value).unwrap_or(0);
                }
            }
            tag::FREQUENCY => input.byte().map(drop)?,
            tag::IDLE_TIME | tag::FLASH_USE => input.skip_lengths(1)?,
            tag::SIZES => input.skip_lengths(2)?,
            tag::SLOT_SIZES => input.skip_lengths(3)?,
            tag::DATABASE => return Ok(Some(RdbRecord::Database(input.length()?))),
            tag::LIBRARY => return Ok(Some(RdbRecord::Library(input.string()?))),
            tag::MODULE_DATA => return skip_module_data(input).map(Some),
            tag::END => return self.end(input, version).map(Some),
            // What follows an unknown record need not be a key, so none is read.
            tag if !is_type(tag, version) => return Err(unknown(tag, version)),
            tag => {
                let key = self.key.insert(input.string()?).clone();
                self.cursor = Some(RdbCursor::begin(input, tag, version)?.in_file());
                return Ok(Some(RdbRecord::Key(key, self.ends_at_ms.take())));
            }
        }
        Ok(None)
    }

    fn end(&self, input: &mut RdbInput<'_>, version: u16) -> Result<RdbRecord, RdbError> {
        if version >= tag::VERSION_CHECKSUM {
            let mut checksum = self.checksum.clone();
            checksum.update(&[tag::END]);
            // Redis writes zeros if its checksums are switched off.
            if ![0, checksum.finalize()].contains(&u64::from_le_bytes(input.array()?)) {
                return Err(RdbError::Checksum);
            }
        }
        Ok(RdbRecord::End)
    }
}

/// Skips a module's record. Each item in it begins with its kind: 1 and 2 are integers, 3 and 4
/// floats, 5 is a string, and 0 ends the record.
fn skip_module_data(input: &mut RdbInput<'_>) -> Result<RdbRecord, RdbError> {
    let refusal = module(input.length()?);
    loop {
        match input.length()? {
            0 => return Ok(RdbRecord::Skipped(refusal)),
            1 | 2 => input.skip_lengths(1)?,
            3 => input.take(4).map(drop)?,
            4 => input.take(8).map(drop)?,
            5 => input.string().map(drop)?,
            _ => return Err(refusal),
        }
    }
}
