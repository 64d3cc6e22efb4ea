//! Many bits at once: counting them, finding the first one, and combining values.

use std::ops::Range;

use bytes::Bytes;
use netdb_core::object::{VALUE_BYTES_MAX, positions};
use netdb_node::change::OnlyIf;
use netdb_resp::Value;
use netdb_runtime::aside;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Keys, Pace, Spec};

use super::fields::BASE;
use crate::generic::copy::{delete, put_value};
use crate::options::{is_first_of, meaning};
use crate::refusal::bail;
use crate::rows::{ADD, CommandResult, KEY, OVERWRITE, READ, READ_VALUE, START};
use crate::strings::slices::{SlicedString, whole_string};

/// Most bytes that are scanned in less than a millisecond. For a longer value, the thread hands its
/// other tasks to another thread.
const QUICK_BYTES_MAX: usize = 1024 * 1024;

const END: Arg = Arg::new("end", "integer");
const UNIT: Arg = Arg::choice("unit", &["BYTE", "BIT"]).optional();
const END_AND_UNIT: Arg = Arg::block("end-unit-block", &[END, UNIT]).optional();

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("bitcount", READ)
        .args(&[KEY, Arg::block("range", &[START, END, UNIT]).optional()])
        .since("2.6.0")
        .summary("Counts the bits of a value that are 1.")
        .run(bitcount),
    BASE.command("bitop", ADD)
        .args(&[
            Arg::choice(
                "operation",
                &["AND", "OR", "XOR", "NOT", "DIFF", "DIFF1", "ANDOR", "ONE"],
            ),
            Arg::new("destkey", "key"),
            KEY.multiple(),
        ])
        .since("2.6.0")
        .summary("Replaces a key by the values of others, combined bit by bit.")
        .keys(Keys {
            first: 2,
            ..Keys::ALL
        })
        .access(&[OVERWRITE, READ_VALUE])
        .atomic()
        .run(bitop),
    BASE.command("bitpos", READ)
        .args(&[
            KEY,
            Arg::new("bit", "integer"),
            Arg::block("range", &[START, END_AND_UNIT]).optional(),
        ])
        .since("2.8.7")
        .summary("Finds the first bit of a value that is 1, or 0.")
        .run(bitpos),
];

/// A part of a value as a client names it. Negative positions count from the end.
#[derive(Clone, Copy)]
struct BitRange {
    start: i64,
    end: Option<i64>,
    /// Bits per position.
    unit: usize,
}

impl BitRange {
    /// Reads the arguments from the `at`-th on.
    fn parse(args: &Args, at: usize) -> Result<Self, Failure> {
        if args.from(at).len() > 3 {
            return Err(Failure::SYNTAX);
        }
        let position = |n| (n < args.len()).then(|| args.integer(n)).transpose();
        let (start, end) = (position(at)?.unwrap_or(0), position(at + 1)?);
        let unit = match args.from(at + 2) {
            [word] if is_first_of(word, ["bit", "byte"])? => 1,
            _ => 8,
        };
        Ok(Self { start, end, unit })
    }

    /// The bit offsets of this range in a string of `length` bytes. A position before the start counts
    /// as the start.
    fn bits(self, length: usize) -> Range<usize> {
        let units = positions(length * 8 / self.unit, self.start, self.end.unwrap_or(-1));
        units.start * self.unit..units.end * self.unit
    }
}

/// The bytes that have a range of bits.
fn bytes_around(bits: &Range<usize>) -> Range<usize> {
    bits.start / 8..bits.end.div_ceil(8)
}

/// The part of a range of bits that lies in the slice at `offset`, counted from that slice.
fn bits_within(bits: &Range<usize>, offset: usize, slice: &[u8]) -> Range<usize> {
    let within = |bit: usize| bit.saturating_sub(offset * 8).min(slice.len() * 8);
    within(bits.start)..within(bits.end)
}

/// Splits a range of bits into the leading bits, the whole bytes, and the trailing bits.
fn divided(value: &[u8], bits: Range<usize>) -> (Range<usize>, &[u8], Range<usize>) {
    let from = bits.start.next_multiple_of(8).min(bits.end);
    let to = from.max(bits.end / 8 * 8);
    let bytes = value.get(from / 8..to / 8).unwrap_or_default();
    (bits.start..from, bytes, to..bits.end)
}

fn is_set(value: &[u8], bit: usize) -> bool {
    value
        .get(bit / 8)
        .is_some_and(|byte| byte & (0x80 >> (bit % 8)) != 0)
}

fn count(value: &[u8], bits: Range<usize>) -> usize {
    let (head, bytes, tail) = divided(value, bits);
    let (words, rest) = bytes.as_chunks();
    let words = words
        .iter()
        .map(|word| u64::from_ne_bytes(*word).count_ones());
    let ones: u32 = words.chain(rest.iter().map(|byte| byte.count_ones())).sum();
    ones as usize + head.chain(tail).filter(|bit| is_set(value, *bit)).count()
}

fn find(value: &[u8], bits: Range<usize>, wanted: bool) -> Option<usize> {
    let (head, bytes, tail) = divided(value, bits);
    let without = [if wanted { 0 } else { u8::MAX }; 8];
    let words = bytes.as_chunks().0.iter();
    let passed = words.take_while(|word| **word == without).count();
    let rest = head.end + passed * 64..tail.end;
    head.chain(rest).find(|bit| is_set(value, *bit) == wanted)
}

/// `BITCOUNT`. Like Redis, it does not check the range of a missing key.
fn bitcount(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let range = match args.len() {
        3 => Err(Failure::SYNTAX),
        _ => BitRange::parse(args, 2),
    };
    let key = args.take(1);
    context.begin(|worker| async move {
        let Some(mut string) = SlicedString::open(&worker, key).await? else {
            return Ok(Value::Integer(0));
        };
        let bits = match range? {
            BitRange {
                start,
                end: Some(end),
                ..
            } if end < start && start < 0 => 0..0,
            range => range.bits(string.len()),
        };
        let (mut rest, mut ones) = (bytes_around(&bits), 0);
        while let Some((offset, slice)) = string.next(&mut rest).await? {
            ones += count(&slice, bits_within(&bits, offset, &slice));
        }
        Ok(Value::number(ones))
    })
}

/// `BITPOS`. Like Redis, it does not check the range of a missing key.
fn bitpos(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (wanted, missing) = match args.integer(2)? {
        0 => (false, 0),
        1 => (true, -1),
        _ => bail!("ERR The bit argument must be 1 or 0."),
    };
    let (key, range) = (args.take(1), BitRange::parse(args, 3));
    context.begin(|worker| async move {
        let Some(mut string) = SlicedString::open(&worker, key).await? else {
            return Ok(Value::Integer(missing));
        };
        let range = range?;
        let bits = range.bits(string.len());
        let mut rest = bytes_around(&bits);
        while let Some((offset, slice)) = string.next(&mut rest).await? {
            if let Some(found) = find(&slice, bits_within(&bits, offset, &slice), wanted) {
                return Ok(Value::number(offset * 8 + found));
            }
        }
        // Without an end, the value counts as padded with zeros, as in Redis.
        let beyond = (!wanted && range.end.is_none() && !bits.is_empty()).then_some(bits.end);
        Ok(beyond.map_or(Value::Integer(-1), Value::number))
    })
}

/// `BITOP`. It reads one source after the other, so that few values are in memory at once.
fn bitop(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let operation = BitOperation::named(args.bytes(1)).ok_or(Failure::SYNTAX)?;
    operation.check_sources(args.from(3).len())?;
    let (key, sources) = (args.take(2), args.take_from(3));
    context.begin(|worker| async move {
        let mut combined = BitCombination {
            operation,
            result: None,
            others: Vec::new(),
        };
        let (mut is_long, mut pace) = (false, Pace::begin());
        for (n, key) in sources.into_iter().enumerate() {
            pace.step_of(n).await;
            // The last source is no longer held. Like a source, the result counts only if it is very long.
            let held = combined.bytes();
            (worker.memory()).resize(if held > 2 * VALUE_BYTES_MAX { held } else { 0 })?;
            let value = whole_string(&worker, key).await?.unwrap_or_default();
            is_long |= value.len() > QUICK_BYTES_MAX;
            aside(is_long, || combined.add(&value));
        }
        let result = Bytes::from(aside(is_long, || combined.finish()).into_boxed_slice());
        let length = result.len();
        if length == 0 {
            return delete(&worker, key).await.and(Ok(Value::Integer(0)));
        }
        put_value(&worker, key.clone(), result, None, OnlyIf::Always).await?;
        worker.tell_of(None, "set", &key);
        Ok(Value::number(length))
    })
}

/// Which bits of the result are 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BitOperation {
    And,
    Or,
    Xor,
    Not,
    /// The bits of the first value that no other value has.
    Diff,
    /// The bits of any other value that the first value lacks.
    Diff1,
    /// The bits of the first value that any other value has too.
    AndOr,
    /// The bits that exactly one value has.
    One,
}

impl BitOperation {
    fn named(word: &[u8]) -> Option<Self> {
        let operations = [
            ("and", Self::And),
            ("or", Self::Or),
            ("xor", Self::Xor),
            ("not", Self::Not),
            ("diff", Self::Diff),
            ("diff1", Self::Diff1),
            ("andor", Self::AndOr),
            ("one", Self::One),
        ];
        meaning(word, operations)
    }

    /// Refuses a wrong number of sources, of which there is at least one.
    fn check_sources(self, count: usize) -> Result<(), Failure> {
        let (name, needed) = match (self, count) {
            (Self::Not, 2..) => ("NOT", "a single source key"),
            (Self::Diff, 1) => ("DIFF", "at least two source keys"),
            (Self::Diff1, 1) => ("DIFF1", "at least two source keys"),
            (Self::AndOr, 1) => ("ANDOR", "at least two source keys"),
            _ => return Ok(()),
        };
        bail!("ERR BITOP {name} must be called with {needed}.")
    }
}

/// An operation on the values that were added so far.
struct BitCombination {
    operation: BitOperation,
    /// The result so far; it starts as a copy of the first value.
    result: Option<Vec<u8>>,
    /// The bits of any later value; for `ONE`, the bits that several values have.
    others: Vec<u8>,
}

impl BitCombination {
    fn bytes(&self) -> usize {
        self.result.as_ref().map_or(0, Vec::len) + self.others.len()
    }

    fn add(&mut self, value: &[u8]) {
        let Some(result) = &mut self.result else {
            self.result = Some(value.to_vec());
            return;
        };
        match self.operation {
            BitOperation::And => combine(result, value, |a, b| a & b),
            BitOperation::Or => combine(result, value, |a, b| a | b),
            BitOperation::Xor => combine(result, value, |a, b| a ^ b),
            BitOperation::Not => {}
            BitOperation::Diff | BitOperation::Diff1 | BitOperation::AndOr => {
                combine(&mut self.others, value, |a, b| a | b);
            }
            BitOperation::One => {
                self.others.resize(self.others.len().max(value.len()), 0);
                for ((twice, seen), byte) in self.others.iter_mut().zip(&*result).zip(value) {
                    *twice |= seen & byte;
                }
                combine(result, value, |a, b| a | b);
            }
        }
    }

    /// The result, which is as long as the longest value.
    fn finish(self) -> Vec<u8> {
        let (mut result, others) = (self.result.unwrap_or_default(), self.others);
        match self.operation {
            BitOperation::And | BitOperation::Or | BitOperation::Xor => {}
            BitOperation::Not => combine(&mut result, &[], |a, _| !a),
            BitOperation::Diff | BitOperation::One => combine(&mut result, &others, |a, b| a & !b),
            BitOperation::Diff1 => combine(&mut result, &others, |a, b| !a & b),
            BitOperation::AndOr => combine(&mut result, &others, |a, b| a & b),
        }
        result
    }
}

/// Combines a value into the result. The shorter of the two is padded with zeros.
fn combine(result: &mut Vec<u8>, value: &[u8], operation: impl Fn(u8, u8) -> u8) {
    result.resize(result.len().max(value.len()), 0);
    let (both, rest) = result.split_at_mut(value.len());
    for (byte, other) in both.iter_mut().zip(value) {
        *byte = operation(*byte, *other);
    }
    for byte in rest {
        *byte = operation(*byte, 0);
    }
}
