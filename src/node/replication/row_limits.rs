//! How long the names and values of new rows may be, by the node's setting and by what all members
//! understand.

use netdb_core::object::{
    ELEMENT_NAME_BYTES_MAX, KEY_BYTES_MAX, Name, ROW_NAME_BYTES_MAX, VALUE_BYTES_MAX,
};
use netdb_core::protocol::PeerProtocol;

use super::refusal::RequestError;

/// The most bytes of the names that one step makes. Each repeats its key, so a short request could
/// otherwise take gigabytes. Any single change of a stream fits, and all fit one message.
const STEP_NAMES_BYTES_MAX: usize = 3 * ROW_NAME_BYTES_MAX;

/// The limits of new rows on one node at one time, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLimits {
    key: usize,
    element: usize,
    value: usize,
}

/// The limits without a setting, among members of this release.
impl Default for RowLimits {
    fn default() -> Self {
        Self::of(PeerProtocol::NEWEST, VALUE_BYTES_MAX)
    }
}

impl RowLimits {
    /// The limits of a node that allows values of `value_bytes_max`, among members that all
    /// understand `protocol`.
    pub fn of(protocol: PeerProtocol, value_bytes_max: usize) -> Self {
        match protocol >= PeerProtocol::LARGE_ROWS {
            true => Self {
                key: ROW_NAME_BYTES_MAX,
                element: ROW_NAME_BYTES_MAX,
                value: value_bytes_max,
            },
            false => Self {
                key: KEY_BYTES_MAX,
                element: ELEMENT_NAME_BYTES_MAX,
                value: VALUE_BYTES_MAX,
            },
        }
    }

    /// Refuses a value of this length.
    pub fn check_value(self, length: usize) -> Result<(), RequestError> {
        self.check_value_beside(0, length)
    }

    /// Refuses a row with this name and a value of this length.
    pub fn check_row(self, name: &[u8], value_bytes: usize) -> Result<(), RequestError> {
        if name.len() > self.element && Name::collection_of(name).is_some() {
            return self.check_element(name.len(), value_bytes);
        }
        let (length, limit) = (name.len(), self.key);
        match length > limit {
            true => Err(RequestError::KeyTooLong { length, limit }),
            false => self.check_value_beside(length, value_bytes),
        }
    }

    /// Refuses an element, by the lengths of its row's name and of its value.
    pub fn check_element(self, length: usize, value_bytes: usize) -> Result<(), RequestError> {
        let limit = self.element;
        match length > limit {
            true => Err(RequestError::ElementTooLong { length, limit }),
            false => self.check_value_beside(length, value_bytes),
        }
    }

    /// A long name takes from the room for the value: a restore gets both as one argument.
    fn check_value_beside(self, name_bytes: usize, length: usize) -> Result<(), RequestError> {
        let taken = name_bytes.saturating_sub(KEY_BYTES_MAX);
        let limit = self.value.saturating_sub(taken);
        match length > limit {
            true => Err(RequestError::ValueTooLong { length, limit }),
            false => Ok(()),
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

/// Refuses a step that would make `count` names of at least `length` bytes each.
pub(crate) fn check_step_names(length: usize, count: usize) -> Result<(), RequestError> {
    match length.saturating_mul(count) > STEP_NAMES_BYTES_MAX {
        true => Err(RequestError::Refused(format!(
            "names of {length} bytes are too long for {count} elements at once: name fewer"
        ))),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::object::VALUE_BYTES_CEILING;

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

    #[test]
    fn nothing_large_is_allowed_beside_a_member_of_the_previous_release() {
        let [old, new] = [PeerProtocol::OLDEST, PeerProtocol::NEWEST]
            .map(|protocol| RowLimits::of(protocol, VALUE_BYTES_CEILING));
        let checks = |limits: RowLimits, more: usize| {
            [
                limits.check_row(&vec![b'k'; KEY_BYTES_MAX + more], 0),
                limits.check_element(ELEMENT_NAME_BYTES_MAX + more, 0),
                limits.check_value(VALUE_BYTES_MAX + more),
            ]
        };
        assert!(checks(old, 0).iter().all(Result::is_ok));
        assert!(checks(old, 1).iter().all(Result::is_err));
        assert!(checks(new, 1).iter().all(Result::is_ok));
    }
}
