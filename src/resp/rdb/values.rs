//! Reads a value in steps: an element, or a block of packed ones.

use bytes::Bytes;

use super::format::{self as tag, RdbError};
use super::input::{RdbInput, TEXT_BYTES_MAX, parsed};
use super::packed::{BAD_BLOCK, intset, listpack, ziplist, zipmap};
use super::parts::{RdbId, RdbPart};
use super::streams;

/// The position in a value that is being read. A step that fails leaves the cursor unusable, so
/// callers that wait for more input work on a copy.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RdbCursor {
    tag: u8,
    is_valkey: bool,
    is_in_file: bool,
    /// The elements, blocks or groups that are left.
    left: u64,
    /// Of a hash: the time from which the expiries of fields count.
    first_end_ms: u64,
    /// Of a stream: the number of entries so far, the last id, and whether the groups have begun.
    entries: u64,
    top: RdbId,
    is_at_groups: bool,
}

impl RdbCursor {
    /// A cursor for a file, whose strings may be longer than those that a client's payload may expand to.
    pub(super) fn in_file(self) -> Self {
        Self {
            is_in_file: true,
            ..self
        }
    }

    pub(super) fn begin(input: &mut RdbInput<'_>, tag: u8, version: u16) -> Result<Self, RdbError> {
        let is_valkey = version >= tag::VERSION_VALKEY;
        let mut cursor = Self {
            tag,
            is_valkey,
            ..Self::default()
        };
        if !is_type(tag, version) {
            return Err(unknown(tag, version));
        }
        if matches!(tag, tag::HASH_EXPIRY | tag::HASH_LISTPACK_EXPIRY) {
            cursor.first_end_ms = input.time()?;
        }
        cursor.left = match tag {
            tag::STRING
            | tag::HASH_ZIPMAP..=tag::HASH_ZIPLIST
            | tag::HASH_LISTPACK
            | tag::ZSET_LISTPACK
            | tag::SET_LISTPACK
            | tag::HASH_LISTPACK_EXPIRY_EARLY
            | tag::HASH_LISTPACK_EXPIRY => 1,
            tag::LIST..=tag::ZSET
            | tag::LIST_ZIPLISTS
            | tag::LIST_LISTPACKS
            | tag::HASH_EXPIRY_EARLY
            | tag::HASH_EXPIRY => input.length()?,
            _ if cursor.is_stream() => input.length()?,
            tag::MODULE_EARLY | tag::MODULE => return Err(module(input.length()?)),
            tag::ARRAY => return Err(RdbError::Unsupported("an array".to_owned())),
            _ => return Err(unknown(tag, version)),
        };
        Ok(cursor)
    }

    fn is_stream(&self) -> bool {
        matches!(
            self.tag,
            tag::STREAM
                | tag::STREAM_COUNTED
                | tag::STREAM_ACTIVE
                | tag::STREAM_PRODUCERS
                | tag::STREAM_RELEASED
        )
    }

    /// The next parts; none at the end of the value.
    pub(super) fn step(
        &mut self,
        input: &mut RdbInput<'_>,
    ) -> Result<Option<Vec<RdbPart>>, RdbError> {
        if self.left > 0 {
            self.left -= 1;
            return self.parts(input).map(Some);
        }
        if self.is_stream() && !self.is_at_groups {
            let state = streams::state(input, self.tag, self.entries, self.top)?;
            (self.left, self.is_at_groups) = (input.length()?, true);
            return Ok(Some(vec![state]));
        }
        if self.tag >= tag::STREAM_PRODUCERS {
            streams::skip_producers(input)?;
        }
        Ok(None)
    }

    fn parts(&mut self, input: &mut RdbInput<'_>) -> Result<Vec<RdbPart>, RdbError> {
        let part = match self.tag {
            tag::STRING if self.is_in_file => RdbPart::Text(input.string_within(TEXT_BYTES_MAX)?),
            tag::STRING => RdbPart::Text(input.string()?),
            tag::LIST => RdbPart::Item(input.string()?),
            tag::SET => RdbPart::Member(input.string()?),
            tag::ZSET => scored(input.string()?, f64::from_le_bytes(input.array()?))?,
            tag::ZSET_TEXT => scored(input.string()?, text_score(input)?)?,
            tag::HASH => field(input.string()?, input.string()?, 0),
            tag::HASH_EXPIRY_VALKEY if self.is_valkey => {
                field(input.string()?, input.string()?, input.time()?)
            }
            tag::HASH_EXPIRY_EARLY | tag::HASH_EXPIRY => {
                let end = match input.length()? {
                    after @ 1.. if self.tag == tag::HASH_EXPIRY => {
                        self.first_end_ms.saturating_add(after - 1)
                    }
                    end => end,
                };
                field(input.string()?, input.string()?, end)
            }
            tag::LIST_LISTPACKS => match input.length()? {
                1 => RdbPart::Item(input.string()?),
                2 => return unpacked(self.tag, &input.string()?),
                _ => return Err(BAD_BLOCK),
            },
            _ if self.is_at_groups => streams::group(input, self.tag)?,
            _ if self.is_stream() => {
                let entries = streams::entries(input, &mut self.top)?;
                self.entries += entries.len() as u64;
                return Ok(entries);
            }
            _ => return unpacked(self.tag, &input.string()?),
        };
        Ok(vec![part])
    }
}

fn unpacked(tag: u8, block: &[u8]) -> Result<Vec<RdbPart>, RdbError> {
    let words = match tag {
        tag::HASH_ZIPMAP => zipmap(block)?,
        tag::SET_INTSET => intset(block)?,
        tag::LIST_ZIPLIST | tag::LIST_ZIPLISTS | tag::ZSET_ZIPLIST | tag::HASH_ZIPLIST => {
            ziplist(block)?
        }
        _ => listpack(block)?,
    };
    match tag {
        tag::SET_INTSET | tag::SET_LISTPACK => Ok(words.into_iter().map(RdbPart::Member).collect()),
        tag::ZSET_ZIPLIST | tag::ZSET_LISTPACK => scored_members(&words),
        tag::HASH_ZIPMAP | tag::HASH_ZIPLIST | tag::HASH_LISTPACK => fields(&words),
        tag::HASH_LISTPACK_EXPIRY_EARLY | tag::HASH_LISTPACK_EXPIRY => {
            grouped(&words, |[name, value, end]| {
                Ok(field(name, value, parsed(&end)?))
            })
        }
        _ => Ok(words.into_iter().map(RdbPart::Item).collect()),
    }
}

/// Members and scores, alternating.
pub(super) fn scored_members(words: &[Bytes]) -> Result<Vec<RdbPart>, RdbError> {
    grouped(words, |[member, score]| scored(member, parsed(&score)?))
}

/// Fields and values, alternating.
pub(super) fn fields(words: &[Bytes]) -> Result<Vec<RdbPart>, RdbError> {
    grouped(words, |[name, value]| Ok(field(name, value, 0)))
}

fn grouped<const N: usize>(
    words: &[Bytes],
    part: impl Fn([Bytes; N]) -> Result<RdbPart, RdbError>,
) -> Result<Vec<RdbPart>, RdbError> {
    match words.as_chunks() {
        (groups, []) => groups.iter().cloned().map(part).collect(),
        _ => Err(BAD_BLOCK),
    }
}

fn field(name: Bytes, value: Bytes, end_ms: u64) -> RdbPart {
    RdbPart::Field(name, value, (end_ms > 0).then_some(end_ms))
}

fn scored(member: Bytes, score: f64) -> Result<RdbPart, RdbError> {
    if score.is_nan() {
        Err(RdbError::Malformed("a score"))
    } else {
        Ok(RdbPart::Scored(member, score))
    }
}

fn text_score(input: &mut RdbInput<'_>) -> Result<f64, RdbError> {
    match input.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => parsed(input.take(length.into())?),
    }
}

/// Whether a record with this tag is a key with its value.
pub(super) fn is_type(tag: u8, version: u16) -> bool {
    matches!(tag, tag::STRING..=tag::MODULE | tag::HASH_ZIPMAP..=tag::ARRAY)
        && (version < tag::VERSION_VALKEY || tag <= tag::HASH_EXPIRY_VALKEY)
}

pub(super) fn unknown(tag: u8, version: u16) -> RdbError {
    RdbError::Unsupported(match tag {
        tag::KEY_METADATA if version >= tag::VERSION_VALKEY => {
            "an unfinished import of slots (wait for its end)".to_owned()
        }
        tag::KEY_METADATA => "metadata that a module has attached to a key".to_owned(),
        _ => format!("a record of the type {tag} of RDB version {version}"),
    })
}

/// The error that names the module with this type id. The id has nine letters of six bits, and ten
/// bits for a version.
pub(super) fn module(id: u64) -> RdbError {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let letter = |n: u64| char::from(LETTERS[(id >> (58 - 6 * n)) as usize % 64]);
    let name: String = (0..9).map(letter).collect();
    RdbError::Unsupported(format!("data of the module {name}"))
}
