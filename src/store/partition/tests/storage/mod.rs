//! What is on disk: restarts, failures, damage, and rows that must not stay.

use super::*;

mod collections;
mod dropping;
mod engine_failure;
mod fetching;
mod memory;
mod removal;
