//! Which requests need the primary, and the messages to and from a primary that do not pass the
//! log.

use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Ticket};
use serde::{Deserialize, Serialize};

use crate::change::Change;
use crate::elements::{CollectionRead, CollectionWrite};
use crate::lengths::total_len;
use crate::ordered::OrderedWrite;
use crate::request::Request;
use crate::write_wait::Frontier;

/// The longest turn of a script or transaction on the primary: longer than a script may run, so it
/// ends only turns that hang.
pub const TURN_MAX: Duration = Duration::from_secs(70);

/// The age at which a primary asks a claim's node about the claim. It is also how long that node
/// may be unreachable before the claimed item returns to its collection. A healthy node settles a
/// claim within milliseconds, and a broken link is dialled again within this time.
pub const CLAIM_OVERDUE_AFTER: Duration = Duration::from_millis(1_500);

/// A message to or from a primary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PrimaryMessage {
    /// Writes that came before the sender's next reply or published message. Reads through the receiver
    /// must include them from now on.
    Preceding(Frontier),
    /// Asks whether the receiver is still handing over the items in these rows.
    Overdue(Ticket, Vec<Bytes>),
    /// The answer to [`Overdue`](Self::Overdue): the sender no longer delivers these items.
    Abandoned(Ticket, Vec<Bytes>),
}

impl PrimaryMessage {
    /// About how many bytes of keys and values the message has.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Overdue(_, rows) | Self::Abandoned(_, rows) => total_len(rows),
            Self::Preceding(_) => 0,
        }
    }
}

impl Request {
    /// Whether the request needs the primary: one owner of the key, the same for all clients as
    /// long as that owner is reachable and serves the partition.
    pub fn needs_primary(&self) -> bool {
        match self {
            Self::Run { .. } | Self::WaitQueue { .. } | Self::Evict { .. } => true,
            Self::Ask { ask, .. } => matches!(ask, CollectionRead::Stream(_)),
            Self::Update { change, .. } => change.needs_primary(),
            // Programs take the answer of `ZREM` as the right to run a job, so only one may get it.
            Self::Alter {
                kind: CollectionKind::SortedSet,
                alter: CollectionWrite::Remove { .. },
                ..
            } => true,
            Self::Alter { alter, .. } => alter.needs_primary(),
            _ => false,
        }
    }

    /// Whether the request may write its key's value again, with another expiry time.
    pub fn rewrites(&self) -> bool {
        matches!(
            self,
            Self::Update {
                change: Change::End { .. } | Change::EndAfter { .. } | Change::Persist,
                ..
            }
        )
    }

    /// Whether the request removes the expiry of its key.
    pub fn persists(&self) -> bool {
        matches!(
            self,
            Self::Update {
                change: Change::Persist,
                ..
            }
        )
    }

    /// Whether the request is a write that any owner can run.
    pub fn is_plain_write(&self) -> bool {
        self.is_write() && !self.needs_primary()
    }

    /// Whether the request adds to a number, and is answered with the sum.
    pub fn counts(&self) -> bool {
        matches!(
            self,
            Self::Update {
                change: Change::Add { .. },
                ..
            } | Self::Alter {
                alter: CollectionWrite::Add { .. },
                ..
            }
        )
    }

    /// Whether the request adds items to a list. They would be there twice if two owners ran it.
    pub fn pushes(&self) -> bool {
        matches!(
            self,
            Self::Alter {
                alter: CollectionWrite::Ordered(OrderedWrite::Push { .. }),
                ..
            }
        )
    }

    /// Whether a second owner could not tell that a first one has run the request. A worker may have popped
    /// the item of a push, and an owner passes a rewrite on to the primary without a report.
    pub fn is_unrepeatable(&self) -> bool {
        self.pushes() || self.rewrites()
    }

    /// Like [`rows`](Self::rows), but counts the entries that a delivery or a trim of a stream may change.
    pub fn rows_expected(&self) -> usize {
        match self {
            Self::Alter {
                alter: CollectionWrite::Stream(write),
                ..
            } => write.rows_expected(),
            _ => self.rows(),
        }
    }

    /// Whether the request may give its client an item of a queue, or an entry of a stream.
    pub fn hands_out(&self) -> bool {
        match self {
            Self::Run { .. } => true,
            Self::Ask { ask, .. } => matches!(ask, CollectionRead::Stream(_)),
            Self::Alter {
                alter: CollectionWrite::Stream(write),
                ..
            } => write.hands_out(),
            Self::Alter { alter, .. } => matches!(
                alter,
                CollectionWrite::Take { .. } | CollectionWrite::Pop { .. }
            ),
            _ => false,
        }
    }

    /// Whether the request may be sent again although a lost primary may have run it. A pop with a
    /// ticket may, because an item that reaches no client returns to its collection.
    pub fn may_repeat(&self) -> bool {
        !self.is_write()
            || matches!(
                self,
                Self::Alter {
                    alter: CollectionWrite::Take {
                        ticket: Some(_),
                        ..
                    } | CollectionWrite::Settle { .. }
                        | CollectionWrite::Delivered { .. },
                    ..
                }
            )
    }
}
