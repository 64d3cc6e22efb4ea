//! How long the names and values of new rows may be, by the node's setting.

use netdb_core::object::{KEY_BYTES_MAX, Name, ROW_NAME_BYTES_MAX, VALUE_BYTES_MAX};
use netdb_store::{Partition, StringReader};

use crate::refusal::RequestError;

/// The most bytes of the row names that one step makes. Each name repeats its key, so a short
/// request could otherwise take gigabytes. Any single change of a stream stays below this, and this
/// many bytes fit one message.
const STEP_NAMES_BYTES_MAX: usize = 3 * ROW_NAME_BYTES_MAX;

/// The limits of new rows on one node, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLimits {
    value: usize,
}

/// The limits without a setting.
impl Default for RowLimits {
    fn default() -> Self {
        Self::of(VALUE_BYTES_MAX)
    }
}

impl RowLimits {
    /// The limits of a node that allows values of `value_bytes_max`.
    pub fn of(value_bytes_max: usize) -> Self {
        Self {
            value: value_bytes_max,
        }
    }

    /// Refuses a value of `length` bytes if that is too long.
    pub fn check_value(self, length: usize) -> Result<(), RequestError> {
        self.check_value_beside(0, length)
    }

    /// Reads the strings in a value row within these limits. A string with pages may be longer.
    pub fn strings<'a>(self, copy: &'a Partition, row: &'a [u8]) -> StringReader<'a> {
        StringReader {
            copy: copy.rows(),
            row,
            bytes_max: self.value,
        }
    }

    /// Refuses a row if its name or its value is too long.
    pub fn check_row(self, name: &[u8], value_bytes: usize) -> Result<(), RequestError> {
        let (length, limit) = (name.len(), ROW_NAME_BYTES_MAX);
        if length > limit && Name::collection_of(name).is_none() {
            Err(RequestError::KeyTooLong { length, limit })
        } else {
            self.check_element(length, value_bytes)
        }
    }

    /// Refuses an element if its row's name, of `length` bytes, or its value is too long.
    pub fn check_element(self, length: usize, value_bytes: usize) -> Result<(), RequestError> {
        let limit = ROW_NAME_BYTES_MAX;
        if length > limit {
            Err(RequestError::ElementTooLong { length, limit })
        } else {
            self.check_value_beside(length, value_bytes)
        }
    }

    /// Refuses a value that is too long. A long name lowers the limit, because a restore gets name
    /// and value as one argument.
    fn check_value_beside(self, name_bytes: usize, length: usize) -> Result<(), RequestError> {
        let taken = name_bytes.saturating_sub(KEY_BYTES_MAX);
        let limit = self.value.saturating_sub(taken);
        if length > limit {
            Err(RequestError::ValueTooLong { length, limit })
        } else {
            Ok(())
        }
    }
}

/// Refuses a value that is too long by the default limits. `length` is in bytes.
pub fn check_value(length: usize) -> Result<(), RequestError> {
    RowLimits::default().check_value(length)
}

/// Refuses an element whose row name is too long for any node. `length` is in bytes.
pub fn check_element_row(length: usize) -> Result<(), RequestError> {
    RowLimits::default().check_element(length, 0)
}

/// Refuses a step if its `count` names, of at least `length` bytes each, are too long together.
pub fn check_step_names(length: usize, count: usize) -> Result<(), RequestError> {
    if length.saturating_mul(count) > STEP_NAMES_BYTES_MAX {
        Err(RequestError::Refused(format!(
            "names of {length} bytes are too long for {count} elements at once: name fewer"
        )))
    } else {
        Ok(())
    }
}

/// What requests may write to a copy, and to its drafts.
#[derive(Clone, Copy, Debug, Default)]
pub struct WritePolicy {
    /// The longest names and values that the operator allows.
    pub limits: RowLimits,
    /// Whether many rows of a stream may be hidden now and deleted later.
    pub may_cut: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_may_be_as_long_as_a_value_but_not_beside_one() {
        let limits = RowLimits::default();
        assert_eq!(limits.check_element(VALUE_BYTES_MAX + 1_000, 8), Ok(()));
        assert_eq!(limits.check_element(KEY_BYTES_MAX, VALUE_BYTES_MAX), Ok(()));
        assert!(
            limits
                .check_element(KEY_BYTES_MAX + 1, VALUE_BYTES_MAX)
                .is_err()
        );
        assert!(limits.check_element(ROW_NAME_BYTES_MAX + 1, 0).is_err());
        assert_eq!(check_step_names(ROW_NAME_BYTES_MAX, 2), Ok(()));
        assert!(check_step_names(ROW_NAME_BYTES_MAX, 512).is_err());
    }
}
