//! The messages of Raft. Any of them may be lost, repeated or late.

use std::iter::once;

use serde::{Deserialize, Serialize};

use crate::log::{LogBase, LogEntry, LogPosition};

/// No log gets this long: it would take a century at a billion entries a second. Below it, no index
/// overflows.
const INDEX_MAX: u64 = 1 << 62;

/// A message between two nodes of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RaftMessage<D> {
    /// Asks whether the receiver would vote for the sender. It changes no term.
    PreVote {
        /// The term for which the sender would stand.
        term: u64,
        /// The end of its log.
        last: LogPosition,
    },
    /// It would.
    PreVoted {
        /// The term of the question.
        term: u64,
        /// The incarnation of the sender.
        incarnation: u64,
    },
    /// Asks for a vote.
    Vote {
        /// The term for which the sender stands.
        term: u64,
        /// The end of its log.
        last: LogPosition,
    },
    /// The vote.
    Voted {
        /// The term for which it counts.
        term: u64,
        /// The end of the log for which it counts. A node that has lost its disk may stand for a
        /// term again, but then with a log that admits its new incarnation.
        last: LogPosition,
        /// The incarnation of the sender.
        incarnation: u64,
    },
    /// The receiver has sent something of an earlier term.
    Outdated {
        /// The term of the sender.
        term: u64,
    },
    /// Entries, or a heartbeat.
    Append(Append<D>),
    /// The answer to entries and to a snapshot.
    Appended(Appended),
    /// A snapshot, for a follower that lacks entries which the leader has no longer. The follower's
    /// driver passes it on when it has the state that they led to.
    Install {
        /// The term of the leader.
        term: u64,
        /// The last entry that the leader has applied.
        base: LogBase,
    },
    /// The leader asks the receiver, which has all its entries, to stand at once.
    TakeOver {
        /// The term of the leader.
        term: u64,
    },
}

/// Entries from the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Append<D> {
    /// The term of the leader.
    pub term: u64,
    /// The entry before these.
    pub previous: LogPosition,
    /// The entries.
    pub entries: Vec<LogEntry<D>>,
    /// The leader's last committed entry.
    pub commit: u64,
    /// If the leader and this incarnation of the receiver are a majority: the incarnation, and the
    /// last entry that the leader has stored.
    pub with_you: Option<(u64, u64)>,
    /// All nodes have applied the entries up to this one.
    pub trim: u64,
    /// Comes back with the answer, and tells answers to earlier messages apart.
    pub beat: u64,
}

/// The answer of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Appended {
    /// Its term.
    pub term: u64,
    /// Its incarnation.
    pub incarnation: u64,
    /// The greatest beat that it has got.
    pub beat: u64,
    /// How far its log is the leader's.
    pub result: AppendResult,
}

/// How far a follower's log is the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AppendResult {
    /// It has taken the entries.
    Has {
        /// The last of the leader's entries that it has stored.
        stored: u64,
        /// The last that it has applied.
        applied: u64,
    },
    /// It lacks the entry before them.
    Lacks {
        /// It asks for the entries after this one.
        after: u64,
    },
}

impl<D> RaftMessage<D> {
    /// The term that the sender has; none for the messages of a pre-vote.
    pub fn term(&self) -> Option<u64> {
        match self {
            Self::PreVote { .. } | Self::PreVoted { .. } => None,
            Self::Vote { term, .. }
            | Self::Voted { term, .. }
            | Self::Outdated { term }
            | Self::Append(Append { term, .. })
            | Self::Appended(Appended { term, .. })
            | Self::Install { term, .. }
            | Self::TakeOver { term } => Some(*term),
        }
    }

    /// Whether a leader can have such entries: their terms never fall, and end at its own.
    pub(crate) fn is_possible(&self) -> bool {
        let (term, start, entries) = match self {
            Self::Append(append) => (append.term, append.previous, &append.entries[..]),
            Self::Install { term, base } => (*term, base.position, &[][..]),
            _ => return true,
        };
        let terms = entries.iter().map(|entry| entry.term);
        (1..=INDEX_MAX).contains(&start.index)
            && once(start.term).chain(terms).chain([term]).is_sorted()
    }
}
