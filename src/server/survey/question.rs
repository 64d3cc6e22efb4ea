//! What the servers of a cluster ask each other, and what they answer, as it travels between nodes.

use std::net::IpAddr;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::codec;
use netdb_core::object::{Namespace, VALUE_BYTES_MAX};
use netdb_node::request::Reply;
use netdb_runtime::{GroupReport, Handle, Survey, SurveyResult};
use serde::{Deserialize, Serialize};

use super::snapshots::SnapshotStep;
use crate::access::AclLogEntry;
use crate::client_filter::ClientFilter;
use crate::failure::Failure;
use crate::monitoring::{HotKey, KeyUse, MemberLoad};
use crate::pubsub::subscribers::SubscriptionKind;

/// Most bytes of a question, and of one member's list: each travels in one frame, as a value does.
pub const SURVEY_BYTES_MAX: usize = VALUE_BYTES_MAX;

/// A question to a server. Add new variants at the end: a member of an older release then cannot
/// decode them, and gives no answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberQuestion {
    /// How many subscriptions a message to this channel reaches.
    Receivers(Bytes),
    /// How many clients have subscribed to each of these names.
    Subscribers(SubscriptionKind, Vec<Bytes>),
    /// The names that have subscribers, and match the pattern if there is one.
    Names(SubscriptionKind, Option<Bytes>),
    /// The lines of `CLIENT LIST`.
    Clients(ClientFilter),
    /// Ends connections, and counts them.
    Kill(ClientFilter),
    /// Ends the wait of a client, and counts it if it did wait.
    Unblock {
        /// The client's id.
        client: u64,
        /// Whether its command gets an error, instead of the reply to a time-out.
        fails: bool,
    },
    /// Puts the changes of users into effect that the member has confirmed.
    Users,
    /// All channels and patterns, with the number of their subscribers.
    Subscriptions,
    /// Tells a client to forget keys that another has read, and counts it if it is there.
    Invalidate {
        /// The client's id.
        client: u64,
        /// The keys; none stands for all.
        keys: Vec<Option<Bytes>>,
    },
    /// The voters of the groups whose primary the member is, and how far they are behind.
    Groups,
    /// The present figures, and the history after this second since the Unix epoch.
    Load(u64),
    /// The keys that the member's clients name most.
    HotKeys,
    /// The entries of `ACL LOG`.
    Refusals,
    /// Clears the entries of `ACL LOG`.
    ForgetRefusals,
    /// Notes the name that a client of a Sentinel has asked for, and its host if it wants a replica.
    Sentinel(Bytes, Option<IpAddr>),
    /// How the commands on the member have used a key of a client in this namespace.
    KeyUse(Namespace, Bytes),
    /// A step of the read snapshot with this random number.
    Snapshot(u64, SnapshotStep),
}

/// The answer of one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberAnswer {
    /// One number.
    Count(u64),
    /// A number for each name in the question.
    Counts(Vec<u64>),
    /// Channels or patterns.
    Names(Vec<Bytes>),
    /// Text, with a line feed after each line.
    Lines(String),
    /// The error for the client.
    Failed(String),
    /// There is nothing to tell.
    Done,
    /// Channels and patterns, with the number of their subscribers.
    Subscriptions(Vec<(SubscriptionKind, Bytes, u64)>),
    /// The groups whose primary the member is.
    Groups(Vec<GroupReport>),
    /// Figures and history.
    Load(MemberLoad),
    /// The most used keys, the hottest first.
    HotKeys(Vec<HotKey>),
    /// The entries of `ACL LOG`, the latest first.
    Refusals(Vec<AclLogEntry>),
    /// The uses of one key.
    KeyUse(KeyUse),
    /// The reply from a read snapshot.
    Reply(Reply),
    /// The member can take no read snapshot for a long time.
    Unable,
}

impl MemberQuestion {
    /// Sends the question to the other members, if there are any.
    pub(crate) fn send(&self, node: &Handle) -> Option<Survey> {
        node.surveys()
            .ask(|_| true, || codec::encode(self).unwrap_or_default().into())
    }

    /// Sends the question to one other member, if it can be reached.
    pub(crate) fn send_to(&self, node: &Handle, member: NodeId) -> Option<Survey> {
        let question = || codec::encode(self).unwrap_or_default().into();
        node.surveys().ask(|id| *id == member, question)
    }

    /// Whether the answer grows with what a node has, and not only with the question.
    pub(crate) fn has_long_answer(&self) -> bool {
        matches!(
            self,
            Self::Names(..)
                | Self::Clients(_)
                | Self::Subscriptions
                | Self::Load(_)
                | Self::Refusals
        )
    }
}

impl MemberAnswer {
    /// The sum of the answers that are one number.
    pub fn sum(answers: &[Self]) -> u64 {
        let counts = answers.iter().map(|answer| match answer {
            Self::Count(count) => *count,
            _ => 0,
        });
        counts.fold(0, u64::saturating_add)
    }

    /// The bytes that go to the asker: those of an error, if a list is too long. The reply from a snapshot is
    /// bounded by the longest value, which an operator may raise.
    pub(crate) fn encode(&self) -> Option<Bytes> {
        let mut bytes = codec::encode(self).ok()?;
        if bytes.len() > SURVEY_BYTES_MAX && !matches!(self, Self::Reply(_)) {
            let why =
                format!("ERR the list of a node has more than {SURVEY_BYTES_MAX} bytes: narrow it");
            bytes = codec::encode(&Self::Failed(why)).ok()?;
        }
        Some(bytes.into())
    }
}

/// The answers that a survey has brought, or the first error among them.
pub(crate) fn answers_of(result: &SurveyResult) -> Result<Vec<MemberAnswer>, Failure> {
    let read = |bytes: &Bytes| match codec::decode_message(bytes) {
        Ok(MemberAnswer::Failed(line)) => Err(Failure::new(line)),
        Ok(answer) => Ok(answer),
        Err(error) => Err(Failure::err(format!(
            "the answer of a member cannot be read: {error}"
        ))),
    };
    result.answers.iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members of different releases must go on understanding each other.
    #[test]
    fn questions_and_answers_keep_their_bytes() {
        let name = || Bytes::from_static(b"a");
        let filter = ClientFilter {
            ids: Some([7].into()),
            node: Some(name()),
            ..ClientFilter::default()
        };
        let unblock = MemberQuestion::Unblock {
            client: 7,
            fails: true,
        };
        let invalidate = MemberQuestion::Invalidate {
            client: 7,
            keys: vec![None, Some(name())],
        };
        for (question, bytes) in [
            (MemberQuestion::Receivers(name()), &b"\0\x01a"[..]),
            (
                MemberQuestion::Subscribers(SubscriptionKind::Shard, vec![name()]),
                b"\x01\x02\x01\x01a",
            ),
            (
                MemberQuestion::Names(SubscriptionKind::Pattern, None),
                b"\x02\x01\0",
            ),
            (
                MemberQuestion::Kill(filter),
                b"\x04\x01\x01\x07\0\0\0\0\0\0\x01\x01a\0",
            ),
            (unblock, b"\x05\x07\x01"),
            (MemberQuestion::Load(7), b"\x0a\x07"),
            (MemberQuestion::HotKeys, b"\x0b"),
            (MemberQuestion::Users, b"\x06"),
            (MemberQuestion::Subscriptions, b"\x07"),
            (MemberQuestion::Groups, b"\x09"),
            (invalidate, b"\x08\x07\x02\0\x01\x01a"),
        ] {
            assert_eq!(codec::encode(&question).unwrap(), bytes, "{question:?}");
        }
        for (answer, bytes) in [
            (MemberAnswer::Count(7), &b"\0\x07"[..]),
            (MemberAnswer::Counts(vec![7]), b"\x01\x01\x07"),
            (MemberAnswer::Names(vec![name()]), b"\x02\x01\x01a"),
            (MemberAnswer::Lines("a".to_owned()), b"\x03\x01a"),
            (MemberAnswer::Done, b"\x05"),
            (MemberAnswer::Groups(Vec::new()), b"\x07\0"),
            (
                MemberAnswer::Subscriptions(vec![(SubscriptionKind::Channel, name(), 7)]),
                b"\x06\x01\0\x01a\x07",
            ),
            (MemberAnswer::Failed("a".to_owned()), b"\x04\x01a"),
        ] {
            assert_eq!(answer.encode().unwrap(), bytes, "{answer:?}");
        }
    }
}
