//! The API of a [`Handle`](super::Handle) for the server, the prompt and embedding programs.

mod backup;
pub(super) mod batch;
#[cfg(any(test, feature = "testing"))]
mod by_hand;
pub(super) mod causal_session;
pub(super) mod contexts;
mod copy_waits;
mod databases;
mod joined_puts;
mod keys;
pub(super) mod last_decision;
mod limits;
pub(super) mod listeners;
pub(super) mod local_commands;
pub(super) mod long_commands;
pub(super) mod message_order;
mod messages;
pub(super) mod open_surveys;
pub(super) mod prefetch;
mod quorum_read;
mod recipient;
mod setbacks;
#[cfg(feature = "testing")]
pub(crate) mod stand_in;
pub(super) mod survey;
pub(super) mod system;
pub(super) mod tokens;
pub(super) mod views;
pub(super) mod write_progress;
