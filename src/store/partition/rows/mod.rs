//! The rows of a partition with their clock, and the steps that change them.

pub(super) mod advance;
pub(super) mod arrival;
pub(super) mod committer;
pub(super) mod loss;
pub(super) mod read;
pub(super) mod removing;
pub(super) mod step;
pub(super) mod survivors;
pub(super) mod taking_in;
