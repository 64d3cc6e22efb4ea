//! The score of a member of a sorted set.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

const SIGN: u64 = 1 << 63;

/// A double that is a number: infinite perhaps, but never NaN. There is only one zero.
///
/// It is held as an integer with the same order, so its bytes sort as the numbers do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct Score(u64);

impl Score {
    /// The length of a score [as a value](Self::to_value).
    pub const BYTES: usize = 8;

    /// Zero.
    pub const ZERO: Self = Self(SIGN);

    /// The score; none for NaN.
    pub fn new(number: f64) -> Option<Self> {
        // Adding zero turns the negative zero into the positive one.
        let bits = (number + 0.0).to_bits();
        let ordered = if bits & SIGN == 0 { bits | SIGN } else { !bits };
        (!number.is_nan()).then_some(Self(ordered))
    }

    /// The number.
    pub fn get(self) -> f64 {
        f64::from_bits(if self.0 & SIGN == 0 {
            !self.0
        } else {
            self.0 & !SIGN
        })
    }

    /// The sum; none for infinities of opposite signs.
    pub fn checked_add(self, other: Self) -> Option<Self> {
        Self::new(self.get() + other.get())
    }

    /// The score as the value of a member, in rows, requests and replies.
    pub fn to_value(self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    /// The score that a value holds, if it holds one.
    pub fn of_value(value: &[u8]) -> Option<Self> {
        let score = Self(u64::from_be_bytes(value.try_into().ok()?));
        Self::new(score.get()).filter(|checked| *checked == score)
    }

    /// Bytes that sort as the members of a sorted set do: the score, then the name.
    pub fn sort_key(self, member: &[u8]) -> impl Iterator<Item = u8> {
        (self.0.to_be_bytes().into_iter()).chain(member.iter().copied())
    }

    /// An integer with the order of the scores. It is neither 0 nor the largest one.
    pub fn ordinal(self) -> u64 {
        self.0
    }
}

impl fmt::Debug for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}

impl TryFrom<f64> for Score {
    type Error = &'static str;

    fn try_from(number: f64) -> Result<Self, Self::Error> {
        Self::new(number).ok_or("score is not a number")
    }
}

impl From<Score> for f64 {
    fn from(score: Score) -> Self {
        score.get()
    }
}
