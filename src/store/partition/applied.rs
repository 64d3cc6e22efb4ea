//! What has become of a message from a peer.

use thiserror::Error;

use crate::{Refusal, StoreError};

/// The result of applying a message from a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Applied {
    /// The message took effect and was committed.
    New,
    /// All its effects were here already.
    Duplicate,
    /// All its data is here, and is [merged](super::Partition::take_in) step by step.
    Arriving,
    /// The message was not applied, and nothing was changed.
    Refused(Refusal),
}

/// Why data of a peer or a backup was not applied. Nothing was changed.
#[derive(Debug, Error)]
pub enum ApplyError {
    /// The data was refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The engine failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}
