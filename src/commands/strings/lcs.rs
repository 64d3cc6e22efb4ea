//! `LCS`: the longest common subsequence of two values.
//!
//! Fills the textbook table of lengths for all prefixes, and walks back from its end. Where both
//! ways are equally long it goes back in the second value, as Redis does: so of several longest
//! subsequences both return the same one. Of each cell only that way is kept, in one bit.

use bytes::Bytes;
use netdb_node::request::{Reply, Request, RequestError};
use netdb_resp::Value;
use netdb_runtime::{Submitted, aside};
use netdb_server::failure::Failure;
use netdb_server::outcome::{Wait, succeeded};
use netdb_server::spec::{Arg, Args, BatchContext, Keys, Outcome, Spec};

use super::ranges::value_of;
use super::values;
use crate::options::OptionReader;
use crate::refusal::bail;
use crate::report::array_of;
use crate::rows::{CommandResult, READ};

/// Most cells of the table, as in Redis. Here they take 16 MiB.
const CELLS_MAX: usize = 128 * 1024 * 1024;

/// Cells in one word of the table.
const WORD_BITS: usize = u64::BITS as usize;

/// Cells that are computed in much less than a millisecond.
const QUICK_CELLS_MAX: usize = 64 * 1024;

pub(super) const COMMANDS: &[Spec] = &[values::BASE
    .command("lcs", READ)
    .several_reads_if(|_| true)
    .args(&[
        Arg::new("key1", "key"),
        Arg::new("key2", "key"),
        Arg::switch("LEN"),
        Arg::switch("IDX"),
        Arg::option("min-match-len", "integer", "MINMATCHLEN"),
        Arg::switch("WITHMATCHLEN"),
    ])
    .since("7.0.0")
    .summary("Finds the longest common substring.")
    .keys(Keys::FIRST_TWO)
    .run_in_batch(lcs)];

/// What `LCS` returns.
#[derive(Clone, Copy, Debug, Default)]
struct LcsOutput {
    /// Whether to return only the length.
    len: bool,
    /// Whether to return the positions of the common parts.
    idx: bool,
    /// The shortest part to return.
    len_min: usize,
    /// Whether to return the length of each part.
    with_len: bool,
}

fn options(args: &mut Args) -> Result<LcsOutput, Failure> {
    let mut shown = LcsOutput::default();
    let mut options = OptionReader::of(args, 3);
    while options.next() {
        match options.name() {
            b"idx" => shown.idx = true,
            b"len" => shown.len = true,
            b"withmatchlen" => shown.with_len = true,
            b"minmatchlen" => shown.len_min = usize::try_from(options.integer()?).unwrap_or(0),
            _ => return Err(Failure::SYNTAX),
        }
    }
    if shown.idx && shown.len {
        bail!("ERR If you want both the length and indexes, please just use IDX.");
    }
    Ok(shown)
}

fn lcs(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let options = options(args)?;
    let values = [args.take(1), args.take(2)].map(|key| context.submit(Request::Get { key }));
    // Filling the table may take long, so the batch's lock is released first.
    context.release();
    let wait = Wait::of(&values);
    let [first, second] = values;
    let work = async move {
        let (a, b) = (string(first).await?, string(second).await?);
        // The longest values take some tenths of a second.
        let is_long = a.len().saturating_mul(b.len()) > QUICK_CELLS_MAX;
        let answer = aside(is_long, || Some(answer(&LengthTable::new(a, b)?, options)));
        answer.ok_or(Failure::new(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        ))
    };
    Ok(Outcome::later(wait, work).begun())
}

/// The value that a `Get` returns. For another type `LCS` has an error of its own.
async fn string(read: Submitted) -> Result<Bytes, Failure> {
    match read.wait().await {
        Reply::Failed(RequestError::WrongType) => {
            bail!("ERR The specified keys must contain string values")
        }
        reply => succeeded(reply).map(value_of),
    }
}

fn answer(table: &LengthTable, options: LcsOutput) -> Value {
    let total = table.length;
    if options.len {
        return Value::number(total);
    }
    if !options.idx {
        return Value::Bulk(table.common());
    }
    let parts = table.parts().into_iter();
    let parts = parts.filter(|part| part.length >= options.len_min);
    let range = |from: usize, part: &CommonRun| {
        let last = from.saturating_add(part.length).saturating_sub(1);
        array_of([from, last], Value::number)
    };
    let matches = array_of(parts, |part| {
        let mut fields = vec![range(part.a, &part), range(part.b, &part)];
        fields.extend(options.with_len.then(|| Value::number(part.length)));
        Value::Array(fields)
    });
    Value::map([("matches", matches), ("len", Value::number(total))])
}

/// A run of bytes that is in both values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CommonRun {
    /// The start in the first value.
    a: usize,
    /// The start in the second value.
    b: usize,
    length: usize,
}

/// The ways to the longest common subsequences of all prefixes of two values.
struct LengthTable {
    a: Bytes,
    b: Bytes,
    /// One row for each byte of `a`, one bit for each byte of `b`: whether more is common without
    /// that byte of `a` than without that of `b`.
    ways: Vec<u64>,
    /// The length for the whole values.
    length: usize,
}

impl LengthTable {
    /// `None` if there would be more than [`CELLS_MAX`] cells.
    fn new(a: Bytes, b: Bytes) -> Option<Self> {
        let width = b.len().checked_add(1)?;
        if a.len().checked_add(1)?.checked_mul(width)? > CELLS_MAX {
            return None;
        }
        let mut ways = vec![0_u64; (a.len() * b.len()).div_ceil(WORD_BITS)];
        // Under `CELLS_MAX` the shorter value has fewer than 12,000 bytes, so every length fits a
        // `u16`.
        let mut row = vec![0_u16; b.len()];
        let mut place = 0;
        for byte in &a {
            let (mut diagonal, mut left) = (0_u16, 0_u16);
            for (cell, other) in row.iter_mut().zip(&b) {
                let above = *cell;
                ways[place / WORD_BITS] |= u64::from(above > left) << (place % WORD_BITS);
                *cell = if byte == other {
                    diagonal.saturating_add(1)
                } else {
                    left.max(above)
                };
                (diagonal, left, place) = (above, *cell, place + 1);
            }
        }
        let length = row.last().map_or(0, |length| usize::from(*length));
        Some(Self { a, b, ways, length })
    }

    /// Whether the way back from byte `i` of `a` and byte `j` of `b` leaves out the one of `a`.
    fn goes_up(&self, i: usize, j: usize) -> bool {
        let place = i * self.b.len() + j;
        let word = self.ways.get(place / WORD_BITS);
        word.is_some_and(|word| (word >> (place % WORD_BITS)) & 1 == 1)
    }

    /// The common runs, the last one first.
    fn parts(&self) -> Vec<CommonRun> {
        let mut parts: Vec<CommonRun> = Vec::new();
        let (mut i, mut j) = (self.a.len(), self.b.len());
        while let (Some(before_i), Some(before_j)) = (i.checked_sub(1), j.checked_sub(1)) {
            if self.a.get(before_i) == self.b.get(before_j) {
                let next = parts.pop_if(|part| (part.a, part.b) == (i, j));
                let length = next.map_or(1, |part| part.length.saturating_add(1));
                (i, j) = (before_i, before_j);
                parts.push(CommonRun { a: i, b: j, length });
            } else if self.goes_up(before_i, before_j) {
                i = before_i;
            } else {
                j = before_j;
            }
        }
        parts
    }

    /// The longest common subsequence.
    fn common(&self) -> Bytes {
        let mut common = Vec::with_capacity(self.length);
        for CommonRun { a, length, .. } in self.parts().into_iter().rev() {
            let run = self.a.get(a..a.saturating_add(length));
            common.extend_from_slice(run.unwrap_or_default());
        }
        common.into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn table(a: &str, b: &str) -> LengthTable {
        LengthTable::new(Bytes::from(a.to_owned()), Bytes::from(b.to_owned())).unwrap()
    }

    #[test]
    fn the_example_of_the_manual() {
        let table = table("ohmytext", "mynewtext");
        assert_eq!(table.length, 6);
        assert_eq!(table.common(), "mytext");
        let part = |a, b, length| CommonRun { a, b, length };
        assert_eq!(table.parts(), [part(4, 5, 4), part(2, 0, 2)]);
    }

    #[test]
    fn values_that_are_too_long_together_are_refused() {
        let long = Bytes::from(vec![b'x'; 11_585]);
        assert!(LengthTable::new(long.clone(), long).is_none());
        let longest = Bytes::from(vec![b'x'; 3 * 1024 * 1024]);
        assert!(LengthTable::new(longest.clone(), longest.clone()).is_none());
        assert!(LengthTable::new(longest, Bytes::from_static(b"abc")).is_some());
        let (a, b) = ("ab".repeat(2_050), "ba".repeat(2_050));
        assert_eq!(table(&a, &b).common().len(), 4_099);
    }

    /// By definition: the longest subsequence of the shorter value that the other one has too.
    fn brute_force(a: &[u8], b: &[u8]) -> usize {
        (0_u32..1 << a.len())
            .filter(|chosen| {
                let mut rest = b.iter();
                let mut bytes = a.iter().enumerate();
                bytes.all(|(at, byte)| chosen & (1 << at) == 0 || rest.any(|other| other == byte))
            })
            .map(u32::count_ones)
            .max()
            .unwrap_or(0) as usize
    }

    proptest! {
        #[test]
        fn it_is_a_longest_one(a in "[a-c]{0,9}", b in "[a-c]{0,14}") {
            let table = table(&a, &b);
            let common = table.common();
            prop_assert_eq!(table.length, brute_force(a.as_bytes(), b.as_bytes()));
            prop_assert_eq!(common.len(), table.length);
            let mut rest = (a.bytes(), b.bytes());
            for byte in &common {
                prop_assert!(rest.0.any(|other| other == *byte));
                prop_assert!(rest.1.any(|other| other == *byte));
            }
            for part in table.parts() {
                let run = |text: &str, from: usize| text[from..from + part.length].to_owned();
                prop_assert_eq!(run(&a, part.a), run(&b, part.b));
            }
        }
    }
}
