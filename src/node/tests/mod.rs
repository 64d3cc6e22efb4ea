//! Tests that run whole nodes in one thread.

mod batch;
mod change;
mod collections;
mod confirmations;
mod cuts;
mod damaged;
mod engine_reopen;
mod first_contact;
mod five_voters;
mod founding;
mod full_sync;
mod handoff;
mod order;
mod pages;
mod placement;
mod primary;
mod read_snapshots;
pub(super) mod support;
mod sweeps;
mod transfer;
mod turns;
mod update;
mod waits;
