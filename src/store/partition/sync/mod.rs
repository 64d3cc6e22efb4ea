//! The parts of an exchange with a peer: checks of its messages, and both ends of a full sync.

pub(super) mod check;
pub(super) mod full_source;
pub(super) mod restored;
pub(super) mod shelf;
pub(super) mod stage;
