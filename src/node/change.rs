//! Read-modify-write of one key: computes its new value from the current one.
//!
//! A [`Change`] is evaluated on the last write that this node knows, under the shard lock, so no
//! other write comes in between on this node. The result is an ordinary write: the other replicas
//! get the whole value, and of two concurrent writes one wins. So changes that depend on the
//! current value are decisions, and run on the primary. Two changes merge instead: concurrent
//! additions are summed, and a new expiry keeps them
//! ([`VersionKind`](netdb_core::object::VersionKind)).

use bytes::{Bytes, BytesMut};
use netdb_core::object::{BitStep, Decimal, Version};
use netdb_replication::{RequestError, RowLimits};
use netdb_store::Write;

pub use netdb_replication::{Change, Changed, Deadline, ExpiryCondition, OnlyIf, SetExpiry};

/// The longest old value that the reply to a change has although the change has not asked for it. A longer
/// one would add more to the cost of a decision than running a command as a program does.
pub const UNASKED_BYTES_MAX: usize = 1024;

/// The outcome of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decision {
    /// The write, if any. A deletion only if there is a value.
    pub(crate) write: Option<Write>,
    /// The reply after the write.
    pub(crate) changed: Changed,
}

impl Decision {
    fn nothing(before: Option<Bytes>) -> Self {
        let changed = Changed {
            length: before.as_ref().map_or(0, Bytes::len),
            before,
            ..Changed::default()
        };
        Self {
            write: None,
            changed,
        }
    }

    /// A change that took effect: the value was `before`, and has `length` bytes after `write`.
    fn done(write: Option<Write>, before: Option<Bytes>, length: usize) -> Self {
        let changed = Changed {
            done: true,
            before,
            length,
            ..Changed::default()
        };
        Self { write, changed }
    }

    /// Sets the value, or deletes it if its expiry has passed.
    fn put(before: Option<Bytes>, value: Bytes, expire_at_ms: Option<u64>, wall_ms: u64) -> Self {
        if expire_at_ms.is_some_and(|at_ms| at_ms <= wall_ms) {
            return Self::delete(before);
        }
        let length = value.len();
        let put = Write::Put {
            value,
            expire_at_ms,
        };
        Self::done(Some(put), before, length)
    }

    /// Deletes the value.
    fn delete(before: Option<Bytes>) -> Self {
        let write = before.is_some().then_some(Write::Delete);
        Self::done(write, before, 0)
    }

    /// Changes the expiry and keeps the value.
    fn end(before: Bytes, expire_at_ms: Option<u64>, wall_ms: u64) -> Self {
        if expire_at_ms.is_some_and(|at_ms| at_ms <= wall_ms) {
            return Self::delete(Some(before));
        }
        let length = before.len();
        Self::done(Some(Write::End { expire_at_ms }), Some(before), length)
    }
}

/// The outcome of `change` for a key whose value at `wall_ms` is `current`.
pub(crate) fn decide(
    change: Change,
    current: Option<Version>,
    wall_ms: u64,
    limits: RowLimits,
) -> Result<Decision, RequestError> {
    let ends_at = current.as_ref().and_then(|version| version.expire_at_ms);
    let before = current.map(|version| version.value);
    let old = before.as_deref().unwrap_or_default();
    let end_if = |before, at_ms, only_if| match before {
        Some(value) if end_may_change(only_if, ends_at, Some(at_ms)) => {
            Decision::end(value, Some(at_ms), wall_ms)
        }
        before => Decision::nothing(before),
    };
    Ok(match change {
        Change::Set {
            value,
            ends,
            only_if,
            is_swap: _,
        } => {
            if let (OnlyIf::Absent, Some(_)) | (OnlyIf::Present, None) = (only_if, &before) {
                return Ok(Decision::nothing(before));
            }
            Decision::put(before, value, ends.time_ms(ends_at, wall_ms), wall_ms)
        }
        Change::Append { tail } => {
            let value = overwritten(old, old.len(), &tail, limits)?;
            Decision::put(before, value, ends_at, wall_ms)
        }
        Change::Overwrite { bytes, .. } if bytes.is_empty() => Decision::nothing(before),
        Change::Overwrite { offset, bytes } => {
            let value = overwritten(old, offset, &bytes, limits)?;
            Decision::put(before, value, ends_at, wall_ms)
        }
        Change::Add { amount, whole } => {
            let sum = sum(before.as_deref(), amount, whole)?;
            let add = Write::Add {
                amount,
                gone_before_ms: 0,
            };
            let mut added = Decision::done(Some(add), before, sum.with_text(str::len));
            added.changed.sum = Some(sum);
            added
        }
        Change::Bits(steps) => {
            let before = before.unwrap_or_default();
            let (value, found) = with_bits(&before, &steps, limits)?;
            let mut decision = if value == before {
                Decision::nothing(Some(before))
            } else {
                Decision::put(None, value, ends_at, wall_ms)
            };
            decision.changed.before = Some(found);
            decision
        }
        Change::Take if before.is_none() => Decision::nothing(None),
        Change::Take => Decision::delete(before),
        Change::End { at_ms, only_if } => end_if(before, at_ms, only_if),
        Change::EndAfter { lifetime, only_if } => end_if(before, lifetime.end_ms(wall_ms), only_if),
        Change::Persist => match before {
            Some(value) if ends_at.is_some() => Decision::end(value, None, wall_ms),
            before => Decision::nothing(before),
        },
    })
}

/// The outcome of a change whose caller has not asked for the `long` value. The reply has an empty value in
/// its place, because a reply travels between nodes and through the log of decisions.
pub(crate) fn decide_of_long(
    change: Change,
    long: &Version,
    wall_ms: u64,
    limits: RowLimits,
) -> Result<Decision, RequestError> {
    let is_of_expiry = matches!(
        change,
        Change::End { .. } | Change::EndAfter { .. } | Change::Persist
    );
    let mut decision = decide(change, Some(long.clone()), wall_ms, limits)?;
    decision.changed.before = Some(Bytes::new());
    if is_of_expiry {
        decision.changed.length = long.length();
    }
    Ok(decision)
}

/// The sum of `before` and `amount`.
pub(crate) fn sum(
    before: Option<&[u8]>,
    amount: Decimal,
    whole: bool,
) -> Result<Decimal, RequestError> {
    let text = before.unwrap_or(b"0");
    if whole {
        let number = integer(text).ok_or(RequestError::NotAnInteger)?;
        let sum = Decimal::from(number).checked_add(amount);
        sum.filter(|sum| sum.to_i64().is_some())
            .ok_or(RequestError::Overflow)
    } else {
        let number = Decimal::parse(text).ok_or(RequestError::NotAFloat)?;
        number.checked_add(amount).ok_or(RequestError::Infinite)
    }
}

/// A 64-bit integer in its canonical form, the only one that Redis accepts as an integer.
pub fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let is_plain = match digits {
        [b'0', ..] => text == b"0",
        [first, ..] => first.is_ascii_digit(),
        [] => false,
    };
    let number = std::str::from_utf8(text).ok().filter(|_| is_plain)?;
    number.parse().ok()
}

/// Whether the expiry may change from `ends_at` to `at_ms`. It may be removed whenever there is one.
pub(crate) fn end_may_change(
    only_if: ExpiryCondition,
    ends_at: Option<u64>,
    at_ms: Option<u64>,
) -> bool {
    let Some(at_ms) = at_ms else {
        return ends_at.is_some();
    };
    let is_later = ends_at.is_some_and(|now_ms| at_ms > now_ms);
    let is_earlier = ends_at.is_none_or(|now_ms| at_ms < now_ms);
    match only_if {
        ExpiryCondition::Any => true,
        ExpiryCondition::Endless => ends_at.is_none(),
        ExpiryCondition::Ending => ends_at.is_some(),
        ExpiryCondition::Later => is_later,
        ExpiryCondition::Earlier => is_earlier,
        ExpiryCondition::EndingEarlier => ends_at.is_some() && is_earlier,
    }
}

/// `value` after the steps, and the numbers that they have found. The length is checked before memory
/// is allocated.
fn with_bits(
    value: &[u8],
    steps: &[BitStep],
    limits: RowLimits,
) -> Result<(Bytes, Bytes), RequestError> {
    let writes = steps.iter().filter(|step| step.writes());
    let length = writes.fold(value.len(), |length, step| length.max(step.field.reach()));
    limits.check_value(length)?;
    let mut whole = BytesMut::with_capacity(length);
    whole.extend_from_slice(value);
    whole.resize(length, 0);
    let found = steps.iter().flat_map(|step| {
        let found = step.field.read(&whole);
        if let Some(number) = step.written(found) {
            step.field.write(&mut whole, number);
        }
        found.to_be_bytes()
    });
    let found = found.collect();
    Ok((whole.freeze(), found))
}

/// `value` with `bytes` written over it at `offset`. The length is checked before memory is
/// allocated.
fn overwritten(
    value: &[u8],
    offset: usize,
    bytes: &[u8],
    limits: RowLimits,
) -> Result<Bytes, RequestError> {
    let end = offset.saturating_add(bytes.len());
    let length = end.max(value.len());
    limits.check_value(length)?;
    let mut whole = BytesMut::with_capacity(length);
    whole.extend_from_slice(value.get(..offset).unwrap_or(value));
    whole.resize(offset, 0);
    whole.extend_from_slice(bytes);
    whole.extend_from_slice(value.get(end..).unwrap_or_default());
    Ok(whole.freeze())
}
