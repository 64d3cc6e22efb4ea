//! Gathers published messages, so that they are numbered, kept, sent and counted together.
//!
//! A member answers a burst with its counts of receivers when it has delivered the burst. So a client that has
//! got its count cannot overtake its message through another node.

use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::codec;
use netdb_node::replication::BurstMessages;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::DataPlane;
use crate::surveys::{Patience, Survey};

/// Most bytes of the channels and payloads of a burst, unless it has one message. Such a burst fits in a frame, and
/// holds too little to matter to the bounds of the links.
const BURST_BYTES_MAX: usize = 64 * 1024;

/// Most messages of a burst. More would save no time, and would keep other publishers waiting.
const BURST_MESSAGES_MAX: usize = 512;

/// Messages that have not left yet. They leave when the next one does not fit, and when the burst is
/// [sent](Self::send) or dropped.
pub struct OpenBurst<'a> {
    plane: &'a DataPlane,
    messages: Vec<(Bytes, Bytes)>,
    bytes: usize,
    /// Whether this node has subscribers for any of the messages.
    is_heard_here: bool,
    /// Present if a publisher waits for its count.
    audience: Option<Arc<BurstAudience>>,
}

impl<'a> OpenBurst<'a> {
    pub(super) fn new(plane: &'a DataPlane) -> Self {
        Self {
            plane,
            messages: Vec::new(),
            bytes: 0,
            is_heard_here: false,
            audience: None,
        }
    }

    /// Adds a message for the whole cluster. Returns how many subscribers of this node will get it.
    pub fn push(&mut self, channel: Bytes, payload: Bytes) -> usize {
        let bytes = channel.len() + payload.len();
        if self.bytes + bytes > BURST_BYTES_MAX || self.messages.len() == BURST_MESSAGES_MAX {
            self.send();
        }
        let receivers = self.plane.messages.receivers(&channel);
        self.bytes += bytes;
        self.is_heard_here |= receivers > 0;
        self.messages.push((channel, payload));
        receivers
    }

    /// Has the other members count the receivers of the message that was added last. Returns their answers to
    /// come, and the message's place in these; none if there is no other member.
    pub fn count_last(&mut self) -> Option<(Arc<BurstAudience>, usize)> {
        let place = self.messages.len().checked_sub(1)?;
        let has_members = self.audience.is_some() || !self.plane.node.announcer().is_alone();
        has_members.then(|| (Arc::clone(self.audience.get_or_insert_default()), place))
    }

    /// Whether the burst is so long that it should not wait for further messages.
    pub fn is_full(&self) -> bool {
        self.bytes >= BURST_BYTES_MAX
    }

    /// Whether all messages have left.
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Publishes the messages that were added.
    pub fn send(&mut self) {
        if self.is_empty() {
            return;
        }
        self.bytes = 0;
        let (messages, mut id) = (BurstMessages::from_iter(self.messages.drain(..)), None);
        if let Some(audience) = self.audience.take() {
            let survey = self.plane.surveys.await_counts(&messages);
            id = survey.as_ref().map(Survey::id);
            *audience.survey.lock() = survey;
        }
        self.plane
            .publish(messages, mem::take(&mut self.is_heard_here), id);
    }
}

impl Drop for OpenBurst<'_> {
    fn drop(&mut self) {
        self.send();
    }
}

/// The receivers that the messages of one burst have on the other nodes.
#[derive(Default)]
pub struct BurstAudience {
    survey: Mutex<Option<Survey>>,
    /// The counts of each member that has answered.
    counts: OnceCell<Vec<Vec<u64>>>,
}

impl BurstAudience {
    /// The receivers of the message at this place, as soon as they have it. The burst must have left. A member
    /// without a valid answer counts as zero: the message has been sent, so `PUBLISH` must not fail.
    pub async fn count(&self, place: usize) -> u64 {
        let first = || async {
            let Some(survey) = self.survey.lock().take() else {
                return Vec::new();
            };
            let answers = survey.result_with(Patience::ExceptStalling).await.answers;
            Vec::from_iter(
                answers
                    .iter()
                    .filter_map(|answer| codec::decode_message(answer).ok()),
            )
        };
        let counts = self.counts.get_or_init(first).await.iter();
        (counts.filter_map(|of_member| of_member.get(place).copied())).fold(0, u64::saturating_add)
    }
}

/// A member's answer to a counted burst; none if its messages have no receivers there.
pub(super) fn answer_of(counts: &[u64]) -> Option<Bytes> {
    let encoded = counts
        .iter()
        .any(|count| *count > 0)
        .then(|| codec::encode(&counts));
    Some(encoded?.ok()?.into())
}
