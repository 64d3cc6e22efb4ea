//! Reliable broadcast of published messages (PROTOCOL R103).
//!
//! A node sends its messages in numbered [`Burst`]s to all reachable members at once, and keeps each burst in its
//! [`Outbox`]. A receiver's [`Inboxes`] accept only the next number. From time to time, and on each
//! new stream, the sender asks with a [`Probe`] how far a member has got, and sends the rest again
//! (go-back-N). If the outbox has had to drop a message that a member lacks, the probe reports that gap. If the
//! sender fails, the members that have its bursts relay them.

mod inboxes;
mod outbox;
mod relays;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use serde::{Deserialize, Serialize};

use crate::write_wait::Frontier;

pub use inboxes::{Inboxes, ReadyBurst};
pub use outbox::{Outbox, Transmission};

/// Most memory of the messages that members have not confirmed. Redis lets a subscriber fall behind
/// by as much.
const KEPT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// How long a message is kept for a member that is away. That outlasts pauses and short splits, and
/// frees the memory soon after a member has died.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// A message of the broadcast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BroadcastMessage {
    /// A burst of one message. This program sends [`Burst`](Self::Burst) instead.
    Published(Arc<NumberedMessage>),
    /// Asks which of the sender's messages the receiver has.
    Probe(Box<Probe>),
    /// The answer to a probe.
    Receipt(Receipt),
    /// What clients of the sender have published.
    Burst(Arc<Burst>),
    /// A burst of a node that the sender has lost.
    Relay {
        /// An empty burst of the sender, whose number makes the relay as reliable as a burst.
        carrier: Arc<Burst>,
        /// The burst of the lost node.
        relayed: Arc<Burst>,
    },
    /// A burst whose publishers wait for the number of subscriptions that each message reaches.
    Counted {
        /// The burst.
        burst: Arc<Burst>,
        /// The survey that gets the answer.
        survey: u64,
    },
    /// Repeats the question of a [counted](Self::Counted) burst on a new stream, and delivers nothing.
    Recount {
        /// The messages of the burst.
        messages: BurstMessages,
        /// The survey that gets the answer.
        survey: u64,
    },
}

/// The channel and the payload of each message of a burst.
pub type BurstMessages = Arc<[(Bytes, Bytes)]>;

fn bytes_of(messages: &[(Bytes, Bytes)]) -> usize {
    let texts = (messages.iter()).map(|(channel, payload)| channel.len() + payload.len());
    size_of_val(messages) + texts.sum::<usize>()
}

/// Messages that were published together, as those of a pipeline are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    publisher: Publisher,
    /// Each publisher numbers its bursts from 0.
    number: u64,
    /// The publisher keeps no burst below this number, so its receivers need not either.
    stable: u64,
    /// How long before this transmission the messages were published.
    age: Duration,
    /// The bursts of other nodes that the publisher has received since its previous burst.
    causes: Vec<MessageCause>,
    /// How many members must name this burst as a cause before the publisher's own subscribers get it.
    acknowledgements: usize,
    messages: BurstMessages,
}

/// What a node puts into its next [`Burst`].
#[derive(Debug, Default)]
pub struct NewBurst {
    /// What clients have published. Empty in a burst that only names its causes.
    pub messages: BurstMessages,
    /// The bursts of other nodes that have arrived since the node's previous burst.
    pub causes: Vec<MessageCause>,
    /// How many members must name the burst as a cause before the node's own subscribers get it.
    pub acknowledgements: usize,
    /// The writes that the messages must not overtake.
    pub preceding: Frontier,
    /// A burst of a lost node, which this burst carries.
    pub relayed: Option<Arc<Burst>>,
}

impl BroadcastMessage {
    /// What clients have published, if this message brings that to the receiver.
    pub fn published(&self) -> Option<&Burst> {
        match self {
            Self::Burst(burst)
            | Self::Counted { burst, .. }
            | Self::Relay { relayed: burst, .. } => Some(burst),
            _ => None,
        }
    }

    /// About how much memory the message takes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Recount { messages, .. } => bytes_of(messages),
            other => other.published().map_or(0, Burst::bytes),
        }
    }

    /// A burst, with the burst that it carries.
    pub fn of(burst: Arc<Burst>, relayed: Option<Arc<Burst>>) -> Self {
        match relayed {
            None => Self::Burst(burst),
            Some(relayed) => Self::Relay {
                carrier: burst,
                relayed,
            },
        }
    }
}

impl Burst {
    /// The channel and the payload of each message.
    pub fn messages(&self) -> &BurstMessages {
        &self.messages
    }

    /// About how much memory the burst takes.
    fn bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.causes[..]) + bytes_of(&self.messages)
    }

    /// The burst as it is sent again after `time`.
    fn older_by(&self, time: Duration) -> Arc<Self> {
        Arc::new(Self {
            age: self.age.saturating_add(time),
            ..self.clone()
        })
    }
}

/// One process of a node. A later process has a greater generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Publisher {
    node: NodeId,
    generation: u64,
}

/// The fields of a [`Burst`] of one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumberedMessage {
    generation: u64,
    number: u64,
    age: Duration,
    causes: Vec<MessageCause>,
    channel: Bytes,
    payload: Bytes,
}

impl NumberedMessage {
    /// The message as a burst of its sender.
    pub fn to_burst(&self, node: NodeId) -> Arc<Burst> {
        let generation = self.generation;
        Arc::new(Burst {
            publisher: Publisher { node, generation },
            number: self.number,
            stable: 0,
            age: self.age,
            causes: self.causes.clone(),
            acknowledgements: 0,
            messages: [(self.channel.clone(), self.payload.clone())].into(),
        })
    }
}

/// The first `count` bursts of a process, which were published before the burst that names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageCause {
    sender: NodeId,
    generation: u64,
    count: u64,
}

impl MessageCause {
    fn publisher(&self) -> Publisher {
        Publisher {
            node: self.sender,
            generation: self.generation,
        }
    }
}

/// Names the bursts that a receiver should have. It follows them on the link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    generation: u64,
    /// How often the sender has repeated its bursts for this receiver.
    round: u64,
    /// The sender can repeat the bursts from this number on.
    first: u64,
    /// The number of the sender's next burst.
    next: u64,
    /// The age of the last message before `first` that the sender has dropped unconfirmed.
    dropped_age: Option<Duration>,
}

/// Tells how far the receiver of a [`Probe`] has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    generation: u64,
    round: u64,
    /// The number of the next burst that the receiver accepts.
    expected: u64,
    /// Whether the receiver lacks a burst that was sent before the probe.
    is_behind: bool,
}
