//! Changes of a key's value that depend on its current value.

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::{BitStep, Decimal};
use serde::{Deserialize, Serialize};

/// A change of a key's value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Give the key a value.
    Set {
        /// The value.
        value: Bytes,
        /// When the new value expires.
        ends: SetExpiry,
        /// Whether the key must exist, or must not.
        only_if: OnlyIf,
        /// Whether the reply must contain the old value.
        is_swap: bool,
    },
    /// Add bytes at the end of the value. A key without a value starts with the empty value. The
    /// expiry time stays.
    Append {
        /// The bytes to add.
        tail: Bytes,
    },
    /// Overwrite the bytes from `offset` on. If the value is shorter than `offset`, zeros fill the
    /// gap. The expiry time stays. Empty `bytes` change nothing.
    Overwrite {
        /// Offset of the first byte, counted from 0.
        offset: usize,
        /// The bytes.
        bytes: Bytes,
    },
    /// Add to the value, which must be a number. A key without a value starts at 0. The expiry time
    /// stays. Every addition counts, also concurrent ones on several nodes.
    Add {
        /// The amount to add.
        amount: Decimal,
        /// Whether the value must be a 64-bit integer, before and after.
        whole: bool,
    },
    /// Delete the value.
    Take,
    /// Set the expiry time of the key.
    End {
        /// In milliseconds since the Unix epoch. A time in the past deletes the key.
        at_ms: u64,
        /// A further condition; the key must exist in any case.
        only_if: ExpiryCondition,
    },
    /// Remove the expiry time of the key. Done only if it had one.
    Persist,
    /// Read and write integers within the value, one after the other. Zeros extend the value to the
    /// last field that a step may write. The expiry time stays. Done only if the value changes.
    Bits(Vec<BitStep>),
}

impl Change {
    /// Sets the expiry time of a key. A time that has passed at `now_ms` deletes the key, also on a primary
    /// whose clock is behind.
    pub fn end(at_ms: u64, only_if: ExpiryCondition, now_ms: u64) -> Self {
        let at_ms = if at_ms <= now_ms { 0 } else { at_ms };
        Self::End { at_ms, only_if }
    }

    /// Whether the change may add data to the store.
    pub fn adds(&self) -> bool {
        match self {
            Self::Set { .. }
            | Self::Append { .. }
            | Self::Overwrite { .. }
            | Self::Add { .. }
            | Self::Bits(_) => true,
            Self::Take | Self::End { .. } | Self::Persist => false,
        }
    }

    /// Whether the change needs the primary: it depends on the current value and cannot be merged.
    /// Of two such changes on two nodes at the same time, one would be lost.
    pub fn needs_primary(&self) -> bool {
        match self {
            Self::Set {
                ends,
                only_if,
                is_swap,
                ..
            } => *is_swap || *only_if != OnlyIf::Always || *ends == SetExpiry::Kept,
            Self::Append { .. } | Self::Overwrite { .. } | Self::Take | Self::Bits(_) => true,
            Self::End { only_if, .. } => *only_if != ExpiryCondition::Any,
            Self::Add { .. } | Self::Persist => false,
        }
    }

    /// Bytes of values in the change.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Set { value, .. } => value.len(),
            Self::Append { tail } => tail.len(),
            Self::Overwrite { bytes, .. } => bytes.len(),
            Self::Bits(steps) => size_of_val(steps.as_slice()),
            Self::Add { .. } | Self::Take | Self::End { .. } | Self::Persist => 0,
        }
    }
}

/// When a new value expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetExpiry {
    /// Never.
    Never,
    /// At the expiry time of the old value; never if there is no old value.
    Kept,
    /// At this time, in milliseconds since the Unix epoch. A time in the past leaves no value.
    At(u64),
}

/// The condition for a new value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnlyIf {
    /// No condition.
    Always,
    /// The key does not exist.
    Absent,
    /// The key exists.
    Present,
}

/// The condition for a new expiry time. A key without an expiry time counts as expiring last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpiryCondition {
    /// No condition.
    Any,
    /// The key has no expiry time.
    Endless,
    /// The key has an expiry time.
    Ending,
    /// The new expiry time is later.
    Later,
    /// The new expiry time is earlier.
    Earlier,
    /// The key has an expiry time, and the new one is earlier.
    EndingEarlier,
}

/// The result of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// Whether the condition was met.
    pub done: bool,
    /// The value before the change, if there was one. [`Change::Bits`] does not send a long value
    /// back: here is the number that each step has found, in 8 bytes with the highest first.
    /// Of a string with pages, only a change that returns the value to its client has the bytes here.
    pub before: Option<Bytes>,
    /// Length of the value after the change in bytes; 0 if there is no value.
    pub length: usize,
    /// The new number, after an addition.
    pub sum: Option<Decimal>,
    /// The dot of the write, if anything was written.
    pub dot: Option<Dot>,
}
