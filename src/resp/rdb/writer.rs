//! Writes files, and notes what a file could not hold.

use bytes::{BufMut, Bytes};

use super::encoder::{RdbOutline, ValueEncoder, put_length, put_string};
use super::format::{self as tag, CRC, RdbChecksum};
use super::parts::RdbPart;

/// A file is handed on in pieces of at least this length: few system calls, and little memory.
const PIECE_BYTES: usize = 64 * 1024;

/// Lengths of words in a stream that different releases of Redis encode differently. No encoding of
/// such a word loads in all releases.
const DISPUTED_LENGTHS: [usize; 2] = [16_378, 2_097_146];

/// The oldest server that is to load a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RdbDialect {
    /// Redis 5, for data without streams and functions. The expiries of fields are left out.
    Redis5,
    /// Redis 7.0. The expiries of fields are left out.
    Redis7,
    /// Redis 7.4, with the expiries of fields as Redis stores them.
    Redis74,
    /// Valkey 9, with the expiries of fields as Valkey stores them.
    Valkey9,
}

impl RdbDialect {
    /// The servers that load such a file, in words.
    pub fn readers(self) -> &'static str {
        match self {
            Self::Redis5 => "Redis 5 and later and in Valkey",
            Self::Redis7 => "Redis 7.0 and later and in Valkey",
            Self::Redis74 => "Redis 7.4 and later but not in earlier releases or Valkey",
            Self::Valkey9 => "Valkey 9 and later but not in earlier releases or Redis",
        }
    }

    fn header(self) -> String {
        match self {
            Self::Redis5 => format!("REDIS{:04}", tag::VERSION_REDIS_5),
            Self::Redis7 => format!("REDIS{:04}", tag::VERSION_REDIS_7),
            Self::Redis74 => format!("REDIS{:04}", tag::VERSION_REDIS_7_4),
            Self::Valkey9 => format!("VALKEY{:03}", tag::VERSION_VALKEY),
        }
    }
}

/// What a file has, and what it lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RdbSummary {
    /// The number of keys.
    pub keys: u64,
    /// The number of fields whose expiry was left out.
    pub lost_expiries: u64,
    /// A stream with a word of a length for which some releases refuse the file.
    pub disputed: Option<Bytes>,
    /// A stream with several entries of one id, of which the file has only the first.
    pub with_twins: Option<Bytes>,
}

impl RdbSummary {
    /// What the operator must know of the file's streams, in sentences.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        /// Most bytes of a key that a warning shows: enough to find the key.
        const SHOWN_BYTES_MAX: usize = 100;
        let disputed = "has a value of a length that newer releases of Redis and Valkey store \
                        differently: they may refuse the file, which Redis 7.0 loads";
        let twins = "has entries with the same id from a split of the network: the file has one \
                     entry for each id";
        [(&self.disputed, disputed), (&self.with_twins, twins)]
            .into_iter()
            .filter_map(|(key, what)| {
                let key = key.as_ref()?;
                let shown = key.get(..SHOWN_BYTES_MAX).unwrap_or(key).escape_ascii();
                Some(format!("The stream \"{shown}\" {what}."))
            })
    }
}

/// A file that is being written.
pub struct RdbWriter {
    bytes: Vec<u8>,
    checksum: RdbChecksum,
    dialect: RdbDialect,
    /// The key that was begun last, and the state of its value.
    key: Vec<u8>,
    value: ValueEncoder,
    summary: RdbSummary,
}

impl RdbWriter {
    /// A file without keys.
    pub fn new(dialect: RdbDialect) -> Self {
        Self {
            bytes: dialect.header().into_bytes(),
            checksum: CRC.digest(),
            dialect,
            key: Vec::new(),
            value: ValueEncoder::default(),
            summary: RdbSummary::default(),
        }
    }

    /// Adds a library of functions.
    pub fn library(&mut self, source: &[u8]) {
        self.bytes.push(tag::LIBRARY);
        put_string(&mut self.bytes, source);
    }

    /// Begins a database.
    pub fn database(&mut self, number: u64) {
        self.bytes.push(tag::DATABASE);
        put_length(&mut self.bytes, number);
    }

    /// Adds a key with all its parts, if it has any.
    pub fn key(&mut self, key: &[u8], ends_at_ms: Option<u64>, parts: &[RdbPart]) {
        self.begin_key(key, ends_at_ms, RdbOutline::of(parts));
        parts.iter().for_each(|part| self.part(part));
    }

    /// Begins a key, if it has any parts. Exactly the [parts](Self::part) of the outline must follow.
    pub fn begin_key(&mut self, key: &[u8], ends_at_ms: Option<u64>, outline: RdbOutline) {
        let Some(plain) = outline.tag() else { return };
        if let Some(end) = ends_at_ms {
            self.bytes.push(tag::EXPIRY_MS);
            self.bytes.put_u64_le(end);
        }
        let tag = match (outline.expiring_fields(), self.dialect) {
            (1.., RdbDialect::Redis74) => tag::HASH_EXPIRY,
            (1.., RdbDialect::Valkey9) => tag::HASH_EXPIRY_VALKEY,
            (count, _) => {
                self.summary.lost_expiries += count;
                plain
            }
        };
        self.summary.keys += 1;
        if outline.has_twins() {
            self.summary.with_twins = Some(Bytes::copy_from_slice(key));
        }
        key.clone_into(&mut self.key);
        self.bytes.push(tag);
        put_string(&mut self.bytes, key);
        self.value = ValueEncoder::begin(&mut self.bytes, tag, outline);
    }

    /// Begins a key with a string. Exactly `length` bytes of [text](Self::text) must follow.
    pub fn begin_text(&mut self, key: &[u8], ends_at_ms: Option<u64>, length: usize) {
        let outline = RdbOutline::of(&[RdbPart::Text(Bytes::new())]);
        self.begin_key(key, ends_at_ms, outline);
        put_length(&mut self.bytes, length as u64);
    }

    /// Adds the next bytes of the string that was begun.
    pub fn text(&mut self, bytes: &[u8]) {
        self.bytes.put_slice(bytes);
    }

    /// Adds the next part of the key that was begun.
    pub fn part(&mut self, part: &RdbPart) {
        if let RdbPart::Entry(_, words) = part
            && words
                .iter()
                .any(|word| DISPUTED_LENGTHS.contains(&word.len()))
        {
            self.summary.disputed = Some(self.key.clone().into());
        }
        self.value.put(&mut self.bytes, part);
    }

    /// Takes the bytes that were written since the last piece, once there are at least 64 KiB.
    pub fn piece(&mut self) -> Option<Vec<u8>> {
        (self.bytes.len() >= PIECE_BYTES).then(|| {
            self.checksum.update(&self.bytes);
            std::mem::take(&mut self.bytes)
        })
    }

    /// The last bytes, and what the whole file has.
    pub fn finish(mut self) -> (Vec<u8>, RdbSummary) {
        self.bytes.push(tag::END);
        self.checksum.update(&self.bytes);
        self.bytes.put_u64_le(self.checksum.finalize());
        (self.bytes, self.summary)
    }
}
