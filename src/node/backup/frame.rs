//! Frames of a backup file, and the contents of its header and trailer.

use netdb_core::formats::{BACKUP, BACKUP_LARGE_SLOTS, BACKUP_SLOTS, BACKUP_USERS_SLOTS};
use netdb_core::object::DatabaseOrder;
use netdb_core::placement::{KeyPlacement, Keyspace};

use super::error::{Damage, Flaw};
use super::limits::{FRAME_BYTES_MAX, TEXT_BYTES_MAX};
use super::number::{FieldReader, put_bytes};

/// The first bytes of every backup. The line end reveals a transfer in text mode, which changes it.
pub(super) const MAGIC: &[u8] = b"netdb backup\r\n";

/// Bytes of a frame before its body: kind and length.
pub(super) const PREFIX_BYTES: usize = 5;

/// Bytes of a checksum.
pub(super) const CHECKSUM_BYTES: usize = 4;

/// Ends the header if keys are placed by slots. The format says so too, but no checksum covers it.
const BY_SLOTS: u8 = 1;

/// The kinds of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameKind {
    Header = 1,
    Rows = 2,
    End = 3,
    Trailer = 4,
    Libraries = 5,
    Users = 6,
}

impl FrameKind {
    pub(super) fn of(byte: u8) -> Result<Self, Flaw> {
        match byte {
            1 => Ok(Self::Header),
            2 => Ok(Self::Rows),
            3 => Ok(Self::End),
            4 => Ok(Self::Trailer),
            5 => Ok(Self::Libraries),
            6 => Ok(Self::Users),
            other => Err(Flaw::Kind(other)),
        }
    }
}

/// A position between two frames of a file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    /// Identifies the file in checksums: the checksum of its header, and zero before the header.
    pub(super) salt: u32,
    /// The number of the next frame.
    pub(super) frame: u64,
    /// The byte offset of the next frame.
    pub(super) at: u64,
}

impl Position {
    /// An error at this position.
    pub(super) fn damage(&self, partition: Option<u16>, flaw: Flaw) -> Damage {
        Damage {
            at: self.at,
            frame: self.frame,
            partition,
            flaw,
        }
    }
}

/// Appends a frame for `position` and returns its checksum.
pub(super) fn put_frame(
    out: &mut Vec<u8>,
    position: &Position,
    kind: FrameKind,
    body: [&[u8]; 2],
) -> Result<u32, Flaw> {
    let length = body[0].len().saturating_add(body[1].len());
    let declared = u32::try_from(length).map_err(|_| Flaw::FrameTooLong(length))?;
    if length > FRAME_BYTES_MAX {
        return Err(Flaw::FrameTooLong(length));
    }
    let start = out.len();
    out.reserve(PREFIX_BYTES + length + CHECKSUM_BYTES);
    out.push(kind as u8);
    out.extend_from_slice(&declared.to_le_bytes());
    out.extend_from_slice(body[0]);
    out.extend_from_slice(body[1]);
    let checksum = checksum(position, out.get(start..).unwrap_or_default());
    out.extend_from_slice(&checksum.to_le_bytes());
    Ok(checksum)
}

/// The checksum of the frame at `position`.
pub(super) fn checksum(position: &Position, frame: &[u8]) -> u32 {
    let place = crc32c::crc32c(&position.salt.to_le_bytes());
    let place = crc32c::crc32c_append(place, &position.frame.to_le_bytes());
    crc32c::crc32c_append(place, frame)
}

/// The origin of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The cluster's name. Only for information: a backup can be restored into another cluster.
    pub cluster: String,
    /// The name of the node that coordinated the backup; other nodes may have sent parts of it.
    pub node: String,
    /// The version of netdb on that node.
    pub program: String,
    /// Number of partitions.
    pub partitions: u16,
    /// Seed of the hash that places keys.
    pub hash_seed: u64,
    /// What decides the partition of a key.
    pub key_placement: KeyPlacement,
    /// Start of the backup in milliseconds since the Unix epoch, by that node's clock.
    pub taken_ms: u64,
    /// Number of keys on that node at the start: about the total if it owns all partitions.
    pub keys: u64,
    /// Which namespace each database had at the start.
    pub databases: DatabaseOrder,
}

impl Header {
    /// How the backup divides its keys into partitions.
    pub fn keyspace(&self) -> Keyspace {
        Keyspace::by_hash(self.partitions, self.hash_seed).placed_by(self.key_placement)
    }

    /// The format of a file with this header.
    pub(super) fn format(&self) -> u64 {
        match self.key_placement {
            KeyPlacement::Hash => BACKUP.written,
            KeyPlacement::Slots => BACKUP_SLOTS,
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for text in [&self.cluster, &self.node, &self.program] {
            put_bytes(&mut out, text.as_bytes());
        }
        out.extend_from_slice(&self.partitions.to_le_bytes());
        for word in [self.hash_seed, self.taken_ms, self.keys] {
            out.extend_from_slice(&word.to_le_bytes());
        }
        if self.key_placement == KeyPlacement::Slots {
            out.push(BY_SLOTS);
        }
        if self.databases != DatabaseOrder::default() {
            put_bytes(&mut out, self.databases.to_string().as_bytes());
        }
        out
    }

    pub(super) fn decode(body: &[u8], format: u64) -> Result<Self, Flaw> {
        let mut fields = FieldReader::new(body);
        let mut text = || {
            let bytes = fields.bytes("name", TEXT_BYTES_MAX)?;
            let text = std::str::from_utf8(bytes).map_err(|_| Flaw::Text)?;
            Ok::<_, Flaw>(text.to_owned())
        };
        let (cluster, node, program) = (text()?, text()?, text()?);
        let header = Self {
            cluster,
            node,
            program,
            partitions: fields.u16()?,
            hash_seed: fields.u64()?,
            taken_ms: fields.u64()?,
            keys: fields.u64()?,
            key_placement: match format {
                BACKUP_SLOTS | BACKUP_LARGE_SLOTS | BACKUP_USERS_SLOTS
                    if fields.u8()? == BY_SLOTS =>
                {
                    KeyPlacement::Slots
                }
                BACKUP_SLOTS | BACKUP_LARGE_SLOTS | BACKUP_USERS_SLOTS => return Err(Flaw::Number),
                _ => KeyPlacement::Hash,
            },
            databases: match fields.is_over() {
                true => DatabaseOrder::default(),
                false => DatabaseOrder::parse(fields.bytes("order", TEXT_BYTES_MAX)?)
                    .ok_or(Flaw::Number)?,
            },
        };
        fields.end()?;
        match header.partitions {
            0 => Err(Flaw::Number),
            _ => Ok(header),
        }
    }
}
