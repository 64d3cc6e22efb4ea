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
    /// Let the key expire when a time has passed since this change.
    EndAfter {
        /// How long the key stays.
        lifetime: Lifetime,
        /// A further condition; the key must exist in any case.
        only_if: ExpiryCondition,
    },
}

impl Change {
    /// Sets the expiry time of a key.
    pub fn end(deadline: Deadline, only_if: ExpiryCondition) -> Self {
        match deadline {
            Deadline::At(at_ms) => Self::End { at_ms, only_if },
            Deadline::After(lifetime) => Self::EndAfter { lifetime, only_if },
        }
    }

    /// Whether the change may add data to the store.
    pub fn adds(&self) -> bool {
        match self {
            Self::Set { .. }
            | Self::Append { .. }
            | Self::Overwrite { .. }
            | Self::Add { .. }
            | Self::Bits(_) => true,
            Self::Take | Self::End { .. } | Self::EndAfter { .. } | Self::Persist => false,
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
            Self::End { only_if, .. } | Self::EndAfter { only_if, .. } => {
                *only_if != ExpiryCondition::Any
            }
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
            Self::Add { .. }
            | Self::Take
            | Self::End { .. }
            | Self::EndAfter { .. }
            | Self::Persist => 0,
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
    /// When this time has passed since the write.
    After(Lifetime),
}

impl SetExpiry {
    /// The expiry time of a value that is written at `wall_ms` over one with the expiry time `old_ms`.
    pub fn time_ms(self, old_ms: Option<u64>, wall_ms: u64) -> Option<u64> {
        match self {
            Self::Never => None,
            Self::Kept => old_ms,
            Self::At(at_ms) => Some(at_ms),
            Self::After(lifetime) => Some(lifetime.end_ms(wall_ms)),
        }
    }
}

impl From<Deadline> for SetExpiry {
    fn from(deadline: Deadline) -> Self {
        match deadline {
            Deadline::At(at_ms) => Self::At(at_ms),
            Deadline::After(lifetime) => Self::After(lifetime),
        }
    }
}

/// An expiry as a client has given it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    /// In milliseconds since the Unix epoch.
    At(u64),
    /// Relative to the write.
    After(Lifetime),
}

impl Deadline {
    /// A time that has passed on every node, even on a primary whose clock is behind.
    pub const PASSED: Self = Self::At(0);

    /// The Unix time `at_ms`, for a client that asks at `now_ms`.
    pub fn at(at_ms: u64, now_ms: u64) -> Self {
        if at_ms <= now_ms {
            Self::PASSED
        } else {
            Self::At(at_ms)
        }
    }

    /// So many milliseconds after the write, for a client that asks at `now_ms`.
    pub fn after(ms: u64, now_ms: u64) -> Self {
        match ms {
            0 => Self::PASSED,
            _ => Self::After(Lifetime {
                ms,
                asked_ms: now_ms,
            }),
        }
    }

    /// The expiry time if the write runs at `wall_ms`.
    pub fn time_ms(self, wall_ms: u64) -> u64 {
        match self {
            Self::At(at_ms) => at_ms,
            Self::After(lifetime) => lifetime.end_ms(wall_ms),
        }
    }
}

/// A time to live, which begins when its write runs. If the time counted from the request, a lock that has
/// waited for an election would be expired when it is granted, and every waiting client would get it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifetime {
    ms: u64,
    /// The time of the request. The node that runs the write may have read its clock before that, and
    /// the holder of a lock relies on the whole lifetime since its call.
    asked_ms: u64,
}

impl Lifetime {
    /// The expiry time of a write that runs at `wall_ms`. It fits the integer of a reply.
    pub fn end_ms(self, wall_ms: u64) -> u64 {
        let begin_ms = wall_ms.max(self.asked_ms);
        begin_ms.saturating_add(self.ms).min(i64::MAX as u64)
    }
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
    /// Of a string of more than 1 KiB, only a change that returns the value to its client has the bytes here.
    pub before: Option<Bytes>,
    /// Length of the value after the change in bytes; 0 if there is no value.
    pub length: usize,
    /// The new number, after an addition.
    pub sum: Option<Decimal>,
    /// The dot of the write, if anything was written.
    pub dot: Option<Dot>,
}
