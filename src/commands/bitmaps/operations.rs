//! The operations of `BITOP`, computed from one value after the other.

use netdb_server::failure::Failure;

use crate::options::meaning;

/// Which bits of the result are 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BitOperation {
    And,
    Or,
    Xor,
    Not,
    /// Those of the first value that no other has.
    Diff,
    /// Those of any other value that the first has not.
    Diff1,
    /// Those of the first value that any other has too.
    AndOr,
    /// Those that exactly one value has.
    One,
}

impl BitOperation {
    pub(super) fn named(word: &[u8]) -> Option<Self> {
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
    pub(super) fn check_sources(self, count: usize) -> Result<(), Failure> {
        let (name, needed) = match (self, count) {
            (Self::Not, 2..) => ("NOT", "a single source key"),
            (Self::Diff, 1) => ("DIFF", "at least two source keys"),
            (Self::Diff1, 1) => ("DIFF1", "at least two source keys"),
            (Self::AndOr, 1) => ("ANDOR", "at least two source keys"),
            _ => return Ok(()),
        };
        Err(Failure::err(format!(
            "BITOP {name} must be called with {needed}."
        )))
    }
}

/// An operation on the values that were added so far.
pub(super) struct BitCombination {
    operation: BitOperation,
    /// Begins as the first value.
    result: Option<Vec<u8>>,
    /// The bits of any later value; for `ONE`, the bits that several values have.
    others: Vec<u8>,
}

impl BitCombination {
    pub(super) fn of(operation: BitOperation) -> Self {
        Self {
            operation,
            result: None,
            others: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, value: &[u8]) {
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
    pub(super) fn finish(self) -> Vec<u8> {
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

/// Combines a value into the result. The shorter of the two goes on with zeros.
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
