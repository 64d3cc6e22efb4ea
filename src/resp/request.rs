//! Decodes commands from clients: arrays of bulk strings, or inline lines.

use bytes::{Buf, Bytes, BytesMut};
use thiserror::Error;

use super::inline::split_args;
use super::limits::{HEADER_BYTES_MAX, RequestLimits};
use super::line::LineScanner;
use super::number::{parse_i64, split_length};

/// Longest inline command, typed by a person or sent by a health check. Same limit as Redis.
pub const INLINE_BYTES_MAX: usize = 64 * 1024;

/// Maximum number of arguments of one command. Redis's limit; memory ends a command long before.
pub const ARGS_MAX: usize = i32::MAX as usize;

/// A longer argument is a protocol error, unless the limits allow it. This is Redis's limit. Such a
/// length is probably garbage, and its client would wait in vain while the decoder drops bytes.
const DROPPED_BULK_BYTES_MAX: usize = 512 * 1024 * 1024;

/// Memory of one argument besides its bytes: its handle and its allocation. It is counted so that a
/// million empty arguments are not free.
pub const ARG_OVERHEAD_BYTES: usize = 64;

/// Arguments of at least this length may share the buffer that they were read into.
///
/// Stored values stay in memory, so an argument that keeps its buffer alive must fill most of it.
/// Shorter arguments are copied into their own allocation. Longer ones are passed on without a copy
/// if they fill about half of the buffer (buffers grow by doubling), and are copied otherwise.
pub const SHARED_ARG_BYTES_MIN: usize = 32 * 1024;

/// Maximum number of arguments from a client that has not logged in. Redis's limit: enough for the
/// longest `HELLO`.
const STRANGER_ARGS_MAX: usize = 10;

/// Longest argument from a client that has not logged in. Redis's limit.
const STRANGER_BULK_BYTES_MAX: usize = 16 * 1024;

/// Maximum initial capacity for the arguments of a command, whatever count it declares.
const ARGS_CAPACITY_MAX: usize = 16;

/// Why the bytes are not a command. The texts are Redis's, because clients and people search for
/// them. The frame boundary is lost, so send the error and close the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProtocolError {
    /// An inline command is longer than [`INLINE_BYTES_MAX`].
    #[error("Protocol error: too big inline request")]
    InlineTooLong,
    /// See [`split_args`].
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// The line after `*` is too long.
    #[error("Protocol error: too big mbulk count string")]
    CountLineTooLong,
    /// The count is not a number, or more than [`ARGS_MAX`].
    #[error("Protocol error: invalid multibulk length")]
    InvalidCount,
    /// The line after `$` is too long.
    #[error("Protocol error: too big bulk count string")]
    LengthLineTooLong,
    /// The length is not a number, negative, or beyond both Redis's limit and the decoder's.
    #[error("Protocol error: invalid bulk length")]
    InvalidLength,
    /// More than `STRANGER_ARGS_MAX` arguments before a login.
    #[error("Protocol error: unauthenticated multibulk length")]
    StrangersCount,
    /// An argument of more than `STRANGER_BULK_BYTES_MAX` before a login.
    #[error("Protocol error: unauthenticated bulk length")]
    StrangersLength,
    /// An argument is not a bulk string.
    #[error("Protocol error: expected '$', got '{}'", char::from(*.0))]
    ExpectedBulk(u8),
    /// No line end follows the bytes of a bulk string: its length was wrong.
    #[error("Protocol error: bulk not terminated by CRLF")]
    UnterminatedBulk,
}

/// Why a command was refused for its size. The decoder can still read the next command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Excess {
    /// The caller has refused the memory for the command.
    Memory,
    /// An argument exceeds [`RequestLimits::bulk_bytes_max`].
    Argument {
        /// The argument's length in bytes.
        length: usize,
        /// The limit.
        limit: usize,
    },
    /// All arguments together exceed this [`RequestLimits::request_bytes_max`].
    Command(usize),
}

/// The result of a [`RequestDecoder`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded {
    /// A command, with at least one argument.
    Command(Vec<Bytes>),
    /// A command that was refused for its size. Contains the arguments before the first one that
    /// did not fit; that one and all later ones were read and dropped.
    Refused(Vec<Bytes>, Excess),
}

/// Decodes commands from a buffer that grows at its end. It remembers its position within a
/// command, so that nothing is parsed twice. Parsed bytes are removed from the buffer.
#[derive(Clone, Debug, Default)]
pub struct RequestDecoder {
    limits: RequestLimits,
    /// Whether the client has yet to log in.
    is_restricted: bool,
    /// The number of missing arguments of the current command.
    args_missing: usize,
    /// Length of the argument whose header has been read.
    bulk_length: Option<usize>,
    args: Vec<Bytes>,
    /// The memory of the current command so far.
    bytes: usize,
    /// Why the current command was refused: the rest of it is dropped as it arrives.
    excess: Option<Excess>,
    lines: LineScanner,
}

impl RequestDecoder {
    /// A decoder at the start of a stream.
    pub fn new(limits: RequestLimits) -> Self {
        Self {
            limits,
            ..Self::default()
        }
    }

    /// Whether the next headers are those of a client that has yet to log in.
    pub fn restrict(&mut self, is_restricted: bool) {
        self.is_restricted = is_restricted;
    }

    /// The next complete command, without a memory check; see
    /// [`decode_within`](Self::decode_within).
    ///
    /// # Errors
    /// [`ProtocolError`]; the decoder and the buffer cannot be used any more.
    #[cfg(any(test, feature = "testing"))]
    pub fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        let decoded = self.decode_within(buffer, |_| true)?;
        Ok(decoded.map(|decoded| match decoded {
            Decoded::Command(args) | Decoded::Refused(args, _) => args,
        }))
    }

    /// The next complete command; `None` if more bytes are needed. Empty commands (a bare line end,
    /// `*0`, `*-1`) are skipped, as in Redis.
    ///
    /// Before the decoder allocates memory for an argument, it asks `admit` whether the command may
    /// use that much in total: the arguments so far, the new one, and [`ARG_OVERHEAD_BYTES`] for
    /// each. Inline commands are short and need no check.
    ///
    /// # Errors
    /// [`ProtocolError`]; the decoder and the buffer cannot be used any more.
    pub fn decode_within(
        &mut self,
        buffer: &mut BytesMut,
        mut admit: impl FnMut(usize) -> bool,
    ) -> Result<Option<Decoded>, ProtocolError> {
        while self.args_missing == 0 {
            match buffer.first() {
                None => return Ok(None),
                Some(b'*') => {
                    if !self.read_count(buffer)? {
                        return Ok(None);
                    }
                }
                Some(_) => match self.read_inline(buffer)? {
                    None => return Ok(None),
                    Some(args) if args.is_empty() => {}
                    Some(args) => return Ok(Some(Decoded::Command(args))),
                },
            }
        }
        while self.args_missing > 0 {
            if !self.read_argument(buffer, &mut admit)? {
                return Ok(None);
            }
        }
        self.bytes = 0;
        let args = std::mem::take(&mut self.args);
        Ok(Some(match self.excess.take() {
            Some(excess) => Decoded::Refused(args, excess),
            None => Decoded::Command(args),
        }))
    }

    /// Refuses the command that is being read after all, because there is no memory for it.
    pub fn refuse(&mut self) {
        self.excess.get_or_insert(Excess::Memory);
    }

    /// Whether the buffer begins with a command, and not with the rest of one.
    pub fn is_between_commands(&self) -> bool {
        self.args_missing == 0
    }

    /// Missing bytes of the current argument; 0 if unknown, or if the argument is to be dropped. A
    /// hint for the size of the next read; memory for that many bytes was admitted.
    pub fn bytes_missing(&self, buffer: &BytesMut) -> usize {
        let kept = self.bulk_length.filter(|_| self.excess.is_none());
        kept.map_or(0, |length| {
            length.saturating_add(2).saturating_sub(buffer.len())
        })
    }

    /// Memory used for the incomplete command, in bytes.
    #[cfg(test)]
    pub(super) fn bytes_kept(&self) -> usize {
        let args: usize = self.args.iter().map(Bytes::len).sum();
        self.args.capacity() * size_of::<Bytes>() + args
    }

    /// Reads `*COUNT`. Returns `false` if more bytes are needed.
    fn read_count(&mut self, buffer: &mut BytesMut) -> Result<bool, ProtocolError> {
        let too_long = ProtocolError::CountLineTooLong;
        let Some(count) = read_header(buffer, too_long, ProtocolError::InvalidCount)? else {
            return Ok(false);
        };
        if count > 0 {
            self.args_missing = usize::try_from(count)
                .ok()
                .filter(|count| *count <= ARGS_MAX)
                .ok_or(ProtocolError::InvalidCount)?;
            if self.is_restricted && self.args_missing > STRANGER_ARGS_MAX {
                return Err(ProtocolError::StrangersCount);
            }
            self.args = Vec::with_capacity(self.args_missing.min(ARGS_CAPACITY_MAX));
        }
        Ok(true)
    }

    /// Reads one argument. Returns `false` if more bytes are needed.
    fn read_argument(
        &mut self,
        buffer: &mut BytesMut,
        admit: impl FnMut(usize) -> bool,
    ) -> Result<bool, ProtocolError> {
        let length = match self.bulk_length {
            Some(length) => length,
            None => match self.read_length(buffer, admit)? {
                Some(length) => length,
                None => return Ok(false),
            },
        };
        if self.excess.is_some() {
            return self.drop_argument(buffer, length);
        }
        match buffer.get(length..length.saturating_add(2)) {
            None => return Ok(false),
            Some(b"\r\n") => {}
            Some(_) => return Err(ProtocolError::UnterminatedBulk),
        }
        self.args.push(take_argument(buffer, length));
        self.end_argument();
        Ok(true)
    }

    /// Drops the bytes of an argument that have arrived. Returns `false` if more will follow.
    fn drop_argument(
        &mut self,
        buffer: &mut BytesMut,
        length: usize,
    ) -> Result<bool, ProtocolError> {
        let come = length.min(buffer.len());
        buffer.advance(come);
        let missing = length.saturating_sub(come);
        self.bulk_length = Some(missing);
        match buffer.get(..2) {
            None => Ok(false),
            Some(b"\r\n") => {
                buffer.advance(2);
                self.end_argument();
                Ok(true)
            }
            Some(_) => Err(ProtocolError::UnterminatedBulk),
        }
    }

    fn end_argument(&mut self) {
        self.bulk_length = None;
        self.args_missing = self.args_missing.saturating_sub(1);
    }

    /// Reads `$LENGTH` and checks it before any memory is allocated.
    fn read_length(
        &mut self,
        buffer: &mut BytesMut,
        admit: impl FnMut(usize) -> bool,
    ) -> Result<Option<usize>, ProtocolError> {
        match buffer.first() {
            None => return Ok(None),
            Some(b'$') => {}
            Some(other) => return Err(ProtocolError::ExpectedBulk(*other)),
        }
        let too_long = ProtocolError::LengthLineTooLong;
        let Some(length) = read_header(buffer, too_long, ProtocolError::InvalidLength)? else {
            return Ok(None);
        };
        let length = usize::try_from(length)
            .ok()
            .filter(|length| *length <= self.limits.bulk_bytes_max.max(DROPPED_BULK_BYTES_MAX))
            .ok_or(ProtocolError::InvalidLength)?;
        if self.is_restricted && length > STRANGER_BULK_BYTES_MAX {
            return Err(ProtocolError::StrangersLength);
        }
        self.bytes = self
            .bytes
            .saturating_add(length)
            .saturating_add(ARG_OVERHEAD_BYTES);
        self.excess = self.excess.or_else(|| self.excess_of(length, admit));
        self.bulk_length = Some(length);
        Ok(Some(length))
    }

    /// The limit that the current command exceeds with an argument of `length` bytes, if any.
    fn excess_of(&self, length: usize, mut admit: impl FnMut(usize) -> bool) -> Option<Excess> {
        let limit = self.limits.bulk_bytes_max;
        if length > limit {
            return Some(Excess::Argument { length, limit });
        }
        if self.bytes > self.limits.request_bytes_max {
            return Some(Excess::Command(self.limits.request_bytes_max));
        }
        (!admit(self.bytes)).then_some(Excess::Memory)
    }

    /// Reads an inline command; `None` if the line is incomplete.
    fn read_inline(&mut self, buffer: &mut BytesMut) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        let too_long = ProtocolError::InlineTooLong;
        let Some(line) = self.lines.take(buffer, INLINE_BYTES_MAX, too_long)? else {
            return Ok(None);
        };
        let line = line.strip_suffix(b"\r").unwrap_or(&line);
        split_args(line)
            .map(Some)
            .map_err(|_| ProtocolError::UnbalancedQuotes)
    }
}

/// Removes a header from the buffer and returns its number; `None` if the line end has not arrived.
fn read_header(
    buffer: &mut BytesMut,
    too_long: ProtocolError,
    invalid: ProtocolError,
) -> Result<Option<i64>, ProtocolError> {
    if let Some((length, rest)) = buffer.get(1..).and_then(split_length) {
        buffer.advance(buffer.len() - rest.len());
        return Ok(Some(length.into()));
    }
    let window = buffer.get(1..buffer.len().min(HEADER_BYTES_MAX));
    let window = window.unwrap_or_default();
    let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
        return if buffer.len() >= HEADER_BYTES_MAX {
            Err(too_long)
        } else {
            Ok(None)
        };
    };
    let number = window[..end].strip_suffix(b"\r").and_then(parse_i64);
    buffer.advance(end + 2);
    number.map(Some).ok_or(invalid)
}

/// Removes `length` bytes and their line end from the buffer. Returns the bytes, copied or not as
/// described at [`SHARED_ARG_BYTES_MIN`].
fn take_argument(buffer: &mut BytesMut, length: usize) -> Bytes {
    let filled = length.saturating_add(HEADER_BYTES_MAX);
    if length >= SHARED_ARG_BYTES_MIN && filled >= buffer.capacity() / 2 {
        return buffer.split_to(length + 2).freeze().slice(..length);
    }
    let copy = Bytes::copy_from_slice(buffer.get(..length).unwrap_or_default());
    buffer.advance(length + 2);
    copy
}
