//! Names of public types in earlier releases, so that programs that use them still compile.

use super::{
    CollectionRead, CollectionResult, CollectionWrite, ExpiryCondition, KeySummary, PutMode,
    Request, SetExpiry,
};

/// A former name.
#[deprecated(note = "it is called CollectionWrite")]
pub type Alter = CollectionWrite;

/// A former name.
#[deprecated(note = "it is called CollectionResult")]
pub type Altered = CollectionResult;

/// A former name.
#[deprecated(note = "it is called CollectionRead")]
pub type Ask = CollectionRead;

/// A former name.
#[deprecated(note = "it is called KeySummary")]
pub type Held = KeySummary;

/// A former name.
#[deprecated(note = "it is called PutMode")]
pub type Only = PutMode;

/// A former name.
#[deprecated(note = "it is called SetExpiry")]
pub type Ends = SetExpiry;

/// A former name.
#[deprecated(note = "it is called ExpiryCondition")]
pub type EndsIf = ExpiryCondition;

impl Request {
    /// What [`needs_primary`](Self::needs_primary) was called once.
    #[deprecated(note = "it is called needs_primary")]
    pub fn is_decided(&self) -> bool {
        self.needs_primary()
    }
}
