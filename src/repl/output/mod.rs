//! Output of the REPL.

pub(super) mod answer;
pub(super) mod decisions;
pub(super) mod fields;
pub(super) mod health;
pub(super) mod layout;
pub(super) mod placement;
pub(super) mod rebalancing;
pub(super) mod regions;
pub(super) mod reply;
pub(super) mod screen;
pub(super) mod text;
pub(super) mod time;
pub(super) mod words;
