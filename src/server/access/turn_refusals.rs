//! Refusals as data, which the primary collects in a turn and sends to the node of the client.

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::log::ENTRIES_MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum RefusedFor {
    Login,
    Command,
    Key,
    Channel,
}

/// One refusal, and how often it happened.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AclRefusal {
    pub(super) reason: RefusedFor,
    /// `toplevel`, `multi` or `lua`.
    pub(super) place: String,
    /// The name of the command, key or channel.
    pub(super) object: Bytes,
    pub(super) count: usize,
}

/// The refusals of one turn on the primary.
#[derive(Debug, Default)]
pub struct TurnRefusals(Mutex<Vec<AclRefusal>>);

impl TurnRefusals {
    pub(super) fn add(&self, refusal: AclRefusal) {
        let mut all = self.0.lock();
        let is_full = all.len() >= ENTRIES_MAX;
        let same = all.iter_mut().find(|one| {
            one.reason == refusal.reason
                && one.place == refusal.place
                && one.object == refusal.object
        });
        match same {
            Some(same) => same.count = same.count.saturating_add(1),
            None if is_full => {}
            None => all.push(refusal),
        }
    }

    pub(crate) fn take(&self) -> Vec<AclRefusal> {
        std::mem::take(&mut self.0.lock())
    }
}
