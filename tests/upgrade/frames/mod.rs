//! Messages between nodes of protocol 12, byte by byte: during an upgrade, a cluster has members of
//! e69b8ac0. The code of that release wrote the samples.

mod collections;
mod primary;
mod streams;

use std::fmt::Debug;
use std::fs;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Dot, Entry, Hlc, NodeId, VersionVector};
use netdb_core::object::{
    CollectionKind, Decimal, Object, Row, Ticket, Version, VersionKind, Versions,
};
use netdb_core::placement::{
    Claim, ClusterId, Departure, Founding, PartitionId, Phase, Profile, Record, Replicas,
};
use netdb_gossip::membership::{
    ClusterCard, Fingerprint, Hello, Identity, JoinRefusal, MemberPage, Packet, RosterAsk,
    RosterEntry, State, Welcome,
};
use netdb_gossip::timekeeping::TimeMessage;
use netdb_gossip::wire::{Datagram, FactsMessage, Fragment, Frame, PeerHello};
use netdb_node::replication::{
    Change, Changed, CollectionRead, CollectionResult, CollectionWrite, Consistency,
    ConsistencyLevel, Durability, ExpiryCondition, KeySummary, OnlyIf, PartitionHash, PeerMessage,
    PutMode, Reply, Request, RequestError, SetExpiry,
};
use netdb_store::exchange::{
    Closing, Cover, Delta, Digest, FullEnd, FullNext, FullRequest, FullRows, Push,
};

use super::samples::previous;
pub use streams::keys_of;

pub type StreamFrame = Frame<PeerMessage, PeerHello<Fingerprint, Identity>>;

const FILE: &str = "protocol-12.txt";
const PARTITION: PartitionId = PartitionId(300);
/// All bytes differ, so that a wrong byte order shows.
const NUMBER: u64 = 0x0123_4567_89ab_cdef;
const TICKET: Ticket = Ticket {
    node: NodeId(2),
    number: NUMBER,
};

fn actor(n: u64) -> ActorId {
    ActorId {
        node: NodeId(n),
        incarnation: NUMBER + n,
    }
}

fn dot(actor_n: u64, n: u64) -> Dot {
    Dot {
        actor: actor(actor_n),
        n,
    }
}

fn text(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn version(value: &'static str, part: Option<VersionKind>) -> Version {
    Version {
        hlc: Hlc(NUMBER),
        expire_at_ms: part.is_none().then_some(4_102_444_800_000),
        value: text(value),
        part: part.map(Box::new),
        added: None,
    }
}

fn versions() -> Versions {
    let parts = [
        None,
        Some(VersionKind::Base {
            epoch: None,
            ends_at_ms: Some(7),
        }),
        Some(VersionKind::Sum {
            epoch: Some(dot(1, 1)),
            sum: Decimal::parse(b"-1.5").unwrap(),
            ends_at_ms: None,
        }),
        Some(VersionKind::End {
            gone_before_ms: 5,
            ends_at_ms: Some(6),
        }),
    ];
    let versions = parts.into_iter().enumerate();
    versions
        .map(|(n, part)| (dot(1 + n as u64, 300), version("value", part)))
        .collect()
}

fn context() -> VersionVector {
    [(actor(1), 300), (actor(2), 2)].into_iter().collect()
}

fn row() -> Row {
    Row {
        versions: versions(),
        residual: context(),
    }
}

/// A clock with gaps.
fn clock() -> Clock {
    let dots = [(1, 1), (1, 2), (1, 5), (1, 300), (2, 7)];
    dots.into_iter().map(|(actor, n)| dot(actor, n)).collect()
}

fn amount() -> Decimal {
    Decimal::from(-40)
}

fn requests() -> Vec<(&'static str, Request)> {
    let key = || text("key");
    let change = |change| Request::Update { key: key(), change };
    let ask = |ask| Request::Ask {
        key: key(),
        kind: CollectionKind::Hash,
        ask,
    };
    let alter = |alter| Request::Alter {
        key: key(),
        kind: CollectionKind::Set,
        alter,
    };
    let set = |ends, only_if| {
        change(Change::Set {
            value: text("value"),
            ends,
            only_if,
            is_swap: only_if == OnlyIf::Always,
        })
    };
    let end = |only_if| change(Change::End { at_ms: 9, only_if });
    let put = |only| {
        alter(CollectionWrite::Put {
            elements: vec![(text("a"), text("b"))],
            only,
        })
    };
    vec![
        ("get", Request::Get { key: key() }),
        ("find", Request::Find { key: key() }),
        ("lookup", Request::Lookup { key: key() }),
        ("exists", Request::Exists { key: key() }),
        ("inspect", Request::Inspect { key: key() }),
        (
            "put",
            Request::Put {
                key: key(),
                value: text("value"),
                context: Some(context().into()),
            },
        ),
        (
            "delete",
            Request::Delete {
                key: key(),
                context: None,
            },
        ),
        (
            "count",
            Request::Count {
                partition: PARTITION,
            },
        ),
        (
            "scan",
            Request::Scan {
                partition: PARTITION,
                from: NUMBER,
                count: 10,
            },
        ),
        (
            "names",
            Request::Names {
                partition: PARTITION,
                prefix: key(),
                after: Some(key()),
                count: 10,
            },
        ),
        (
            "progress",
            Request::Progress {
                partition: PARTITION,
                on_disk: true,
            },
        ),
        ("set", set(SetExpiry::Never, OnlyIf::Always)),
        ("set-nx", set(SetExpiry::At(9), OnlyIf::Absent)),
        ("set-xx", set(SetExpiry::Kept, OnlyIf::Present)),
        ("append", change(Change::Append { tail: text("t") })),
        (
            "overwrite",
            change(Change::Overwrite {
                offset: 300,
                bytes: text("b"),
            }),
        ),
        (
            "add",
            change(Change::Add {
                amount: amount(),
                whole: true,
            }),
        ),
        ("take", change(Change::Take)),
        ("end", end(ExpiryCondition::Any)),
        ("end-nx", end(ExpiryCondition::Endless)),
        ("end-xx", end(ExpiryCondition::Ending)),
        ("end-gt", end(ExpiryCondition::Later)),
        ("end-lt", end(ExpiryCondition::Earlier)),
        ("end-xx-lt", end(ExpiryCondition::EndingEarlier)),
        ("persist", change(Change::Persist)),
        ("describe", Request::Describe { key: key() }),
        ("fingerprint", Request::Fingerprint { key: key() }),
        ("ask-count", ask(CollectionRead::Count)),
        (
            "ask-values",
            ask(CollectionRead::Values {
                elements: vec![text("a")],
            }),
        ),
        ("ask-page", ask(CollectionRead::Page { from: 1, count: 2 })),
        (
            "ask-sample",
            ask(CollectionRead::Sample { seed: 1, count: 2 }),
        ),
        ("put-all", put(PutMode::All)),
        ("put-absent", put(PutMode::Absent)),
        ("put-these", put(PutMode::These)),
        (
            "remove",
            alter(CollectionWrite::Remove {
                elements: vec![text("a")],
            }),
        ),
        (
            "add-element",
            alter(CollectionWrite::Add {
                element: text("a"),
                amount: amount(),
                whole: false,
            }),
        ),
        ("pop", alter(CollectionWrite::Pop { seed: 1, count: 2 })),
        ("clear", Request::Clear { key: key() }),
    ]
}

fn replies() -> Vec<(&'static str, Reply)> {
    let object = Object {
        versions: versions(),
        context: context(),
    };
    vec![
        ("value", Reply::Value(Some(text("value")))),
        ("version", Reply::Version(Some(version("value", None)))),
        ("object", Reply::Object(object)),
        ("exists", Reply::Exists(true)),
        ("stored", Reply::Stored(dot(1, 300))),
        ("deleted", Reply::Deleted(Some(dot(1, 300)))),
        (
            "changed",
            Reply::Changed(Changed {
                done: true,
                before: Some(text("before")),
                length: 300,
                sum: Some(amount()),
                dot: Some(dot(1, 300)),
            }),
        ),
        ("count", Reply::Count(300)),
        (
            "keys",
            Reply::Keys {
                keys: vec![text("key")],
                next: Some(NUMBER),
            },
        ),
        (
            "held",
            Reply::Held(Some(KeySummary {
                kind: Some(CollectionKind::Set),
                size: 300,
                ends_at_ms: Some(9),
            })),
        ),
        ("number", Reply::Number(NUMBER)),
        ("values", Reply::Values(vec![None, Some(text("value"))])),
        (
            "elements",
            Reply::Elements {
                elements: vec![(text("a"), text("b"))],
                next: None,
            },
        ),
        (
            "altered",
            Reply::Altered(CollectionResult {
                count: 300,
                added: 0,
                taken: vec![text("a")],
                sum: Some(amount()),
                done: true,
                dot: Some(dot(1, 300)),
                is_emptied: true,
            }),
        ),
        ("cleared", Reply::Cleared(true)),
        ("progress", Reply::Progress(clock())),
        ("wrong-type", Reply::Failed(RequestError::WrongType)),
        ("not-joined", Reply::Failed(RequestError::NotJoined)),
        ("shutting-down", Reply::Failed(RequestError::ShuttingDown)),
    ]
}

fn record() -> Record {
    let profile = Profile {
        zone: "zone".to_owned(),
        ..Profile::new(NodeId(1), "n1")
    };
    Record {
        claim: Some(Claim {
            incarnation: 2,
            version: 3,
            phase: Phase::Active,
            profile,
        }),
        departure: Some(Departure {
            incarnation: 1,
            version: 2,
        }),
    }
}

fn replica_messages() -> Vec<(&'static str, PeerMessage)> {
    let (partition, id, asker, to) = (PARTITION, NUMBER, actor(1), actor(2));
    let push = Push {
        partition,
        dot: dot(1, 300),
        key: text("key"),
        versions: versions(),
        context: context(),
    };
    let closing = Closing {
        partition,
        from: asker,
        view: NUMBER,
        frozen: [(actor(3), Entry::up_to(4))].into(),
        wanted: [actor(4)].into(),
    };
    let cover = |key| Cover {
        key,
        dots: [dot(1, 7), dot(1, 8)].into_iter().collect(),
    };
    vec![
        (
            "push",
            PeerMessage::Push {
                id,
                push: push.into(),
                durability: Durability::Always,
            },
        ),
        ("pushed", PeerMessage::Pushed { partition, id, to }),
        (
            "read",
            PeerMessage::Read {
                partition,
                id,
                asker,
                key: text("key"),
            },
        ),
        (
            "known",
            PeerMessage::Known {
                partition,
                id,
                to,
                object: Object {
                    versions: versions(),
                    context: context(),
                },
            },
        ),
        ("root", PeerMessage::Root(NUMBER)),
        ("same", PeerMessage::Same(NUMBER)),
        (
            "hashes",
            PeerMessage::Hashes {
                roster: NUMBER,
                partitions: vec![PartitionHash {
                    partition,
                    hash: NUMBER,
                }],
            },
        ),
        (
            "roster",
            PeerMessage::Roster {
                founding: Some(Founding {
                    at_ms: 9,
                    by: NodeId(1),
                }),
                fingerprint: NUMBER,
                records: vec![(NodeId(1), record())],
                mutual: true,
            },
        ),
        (
            "holding",
            PeerMessage::HandoffQuery {
                partition,
                id,
                asker,
                clock: clock(),
            },
        ),
        ("held", PeerMessage::HandoffAck { partition, id, to }),
        (
            "digest",
            PeerMessage::Digest {
                digest: Digest {
                    partition,
                    asker,
                    clock: clock(),
                },
                fingerprint: 0x0123_4567,
                mutual: true,
            },
        ),
        (
            "closing",
            PeerMessage::Closing {
                closing,
                mutual: true,
            },
        ),
        (
            "delta",
            PeerMessage::Delta(Delta {
                partition,
                to,
                base: context(),
                rows: vec![(text("key"), row())],
                covers: vec![cover(Some(text("key"))), cover(None)],
                more: true,
            }),
        ),
        ("caught-up", PeerMessage::CaughtUp { partition, asker }),
        (
            "too-far-behind",
            PeerMessage::TooFarBehind { partition, asker },
        ),
        (
            "full-request",
            PeerMessage::FullRequest(FullRequest {
                partition,
                asker,
                clock: clock(),
            }),
        ),
        (
            "full-rows",
            PeerMessage::FullRows(FullRows {
                partition,
                to,
                session: id,
                sequence: 3,
                rows: vec![(text("key"), row())],
                live: versions().dots().collect(),
            }),
        ),
        (
            "full-next",
            PeerMessage::FullNext(FullNext {
                partition,
                session: id,
                sequence: 3,
            }),
        ),
        (
            "full-gone",
            PeerMessage::FullGone {
                partition,
                session: id,
            },
        ),
        (
            "full-end",
            PeerMessage::FullEnd(FullEnd {
                partition,
                to,
                session: id,
                rows_total: 1,
                live_total: 4,
                clock: clock(),
                vouches: true,
            }),
        ),
        (
            "unsure",
            PeerMessage::Unsure {
                partition,
                asker,
                is_all: true,
            },
        ),
        (
            "published",
            PeerMessage::Published {
                channel: text("channel"),
                payload: text("payload"),
            },
        ),
    ]
}

fn identity() -> Identity {
    Identity {
        id: NodeId(1),
        generation: 1_700_000_000_000,
        bump: 2,
        addr: "10.0.0.1:7979".parse().unwrap(),
    }
}

fn fingerprint() -> Fingerprint {
    Fingerprint {
        cluster: "netdb".to_owned(),
        partitions: 256,
        replicas: 3,
        hash_seed: NUMBER,
        protocol: 5,
    }
}

fn frames() -> Vec<(String, StreamFrame)> {
    let hello = PeerHello {
        protocol: 12,
        fingerprint: fingerprint(),
        identity: identity(),
        name: "n1".to_owned(),
    };
    let mut frames = vec![
        ("hello".to_owned(), Frame::Hello(hello)),
        ("ping".to_owned(), Frame::Ping(NUMBER)),
        ("pong".to_owned(), Frame::Pong(NUMBER)),
        ("refused".to_owned(), Frame::Refused("reason".to_owned())),
        ("first-id".to_owned(), Frame::FirstId(NUMBER)),
    ];
    let forward = |(name, request)| {
        let message = PeerMessage::Forward {
            partition: PARTITION,
            id: NUMBER,
            consistency: Consistency {
                write: ConsistencyLevel::StrictQuorum,
                read: ConsistencyLevel::All,
                durability: Durability::Os,
            },
            request,
        };
        (format!("forward-{name}"), message)
    };
    let forwarded = |(name, reply)| {
        let message = PeerMessage::Forwarded {
            partition: PARTITION,
            id: NUMBER,
            reply: Some(Box::new(reply)),
        };
        (format!("forwarded-{name}"), message)
    };
    let messages = replica_messages().into_iter().chain(primary::messages());
    let requests = [requests(), collections::requests(), primary::requests()];
    let replies = [replies(), collections::replies(), primary::replies()];
    let messages = messages
        .map(|(name, message)| (name.to_owned(), message))
        .chain(requests.into_iter().flatten().map(forward))
        .chain(replies.into_iter().flatten().map(forwarded));
    frames.extend(messages.map(|(name, message)| (name, Frame::Batch(vec![message]))));
    frames
}

fn datagrams() -> Vec<(String, Datagram<Packet>)> {
    let entry = RosterEntry {
        identity: identity(),
        incarnation: 3,
        state: State::Suspect,
        age_s: 300,
    };
    let card = || ClusterCard {
        founding: Some(Founding {
            at_ms: 9,
            by: NodeId(1),
        }),
        former: vec![ClusterId(NUMBER)],
        last_start: 300,
        replicas: Replicas::fixed(3).towards(5),
    };
    let hello = Hello {
        nonce: 7,
        identity: identity(),
        fingerprint: fingerprint(),
        active: true,
    };
    let welcome = Welcome {
        nonce: 7,
        identity: identity(),
        fingerprint: fingerprint(),
        known: Some(entry),
    };
    let barred = |refusal| Packet::Barred {
        nonce: 7,
        refusal,
        card: card(),
    };
    let packets = [
        ("knock", Packet::Hello(hello.clone())),
        ("introduce", Packet::Introduce { nonce: 7 }),
        ("enter", Packet::Enter(hello.into(), card())),
        ("entered", Packet::Entered(welcome.into(), card())),
        ("barred-apart", barred(None)),
        (
            "barred-settings",
            barred(Some(JoinRefusal::Fingerprint(fingerprint()))),
        ),
        (
            "barred-name",
            barred(Some(JoinRefusal::NameTaken {
                holder: identity(),
                answering: true,
            })),
        ),
        (
            "barred-full",
            barred(Some(JoinRefusal::Full { members_max: 1_000 })),
        ),
        ("suspect", Packet::Suspect(identity(), 3)),
        ("alive", Packet::Alive(identity(), 3)),
        ("swim", Packet::Swim(vec![1, 2, 3])),
        (
            "roster-ask",
            Packet::RosterAsk(RosterAsk {
                nonce: 7,
                after: Some(NodeId(1)),
                digest: NUMBER,
            }),
        ),
        (
            "roster-page",
            Packet::Roster(MemberPage {
                nonce: 7,
                entries: vec![entry],
                more: true,
            }),
        ),
        ("left", Packet::Left(identity())),
        ("left-ack", Packet::LeftAck { by: NodeId(1) }),
    ];
    let packets = packets.into_iter();
    let packets = packets.map(|(name, packet)| (name, Datagram::Control(packet)));
    let facts = [
        (
            "time-ask",
            Datagram::Time(TimeMessage::Ask { token: NUMBER }),
        ),
        (
            "time-answer",
            Datagram::Time(TimeMessage::Answer {
                token: NUMBER,
                clock_ms: 300,
                time_ms: Some(301),
            }),
        ),
        ("facts", Datagram::Facts(vec![1, 2, 3])),
        (
            "facts-part",
            Datagram::FactsPart(Fragment {
                message: 7,
                index: 1,
                count: 2,
                bytes: vec![1, 2, 3],
            }),
        ),
    ];
    let all = packets.chain(facts);
    all.map(|(name, datagram)| (format!("datagram-{name}"), datagram))
        .collect()
}

/// Name and bytes of each sample, as this program writes them. Checks that it reads them back.
fn written() -> Vec<(String, Vec<u8>)> {
    #[track_caller]
    fn check<T: PartialEq + Debug, E: Debug>(name: &str, read: Result<T, E>, value: &T) {
        assert_eq!(read.as_ref().expect(name), value, "{name}");
    }
    let mut written = Vec::new();
    for (name, frame) in frames() {
        let bytes = frame.encode().unwrap();
        check(&name, StreamFrame::decode(&bytes), &frame);
        written.push((name, bytes));
    }
    for (name, datagram) in datagrams() {
        let bytes = datagram.encode().unwrap();
        check(&name, Datagram::decode(&bytes), &datagram);
        written.push((name, bytes));
    }
    [written, streams::batches(), streams::sealed()].concat()
}

fn hex(bytes: Vec<u8>) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

fn lines() -> String {
    let lines = written().into_iter();
    lines
        .map(|(name, bytes)| format!("{name} {}\n", hex(bytes)))
        .collect()
}

#[test]
fn what_members_of_protocol_12_say_is_read_and_written_as_they_do() {
    let recorded = fs::read_to_string(previous(FILE)).unwrap();
    for (now, then) in lines().lines().zip(recorded.lines()) {
        assert_eq!(now, then);
    }
    assert_eq!(lines().lines().count(), recorded.lines().count());
}

#[test]
fn messages_about_node_facts_keep_their_bytes() {
    let identity = Identity {
        id: NodeId(1),
        generation: 2,
        bump: 3,
        addr: ([127, 0, 0, 1], 4).into(),
    };
    let messages = [
        ("whole", FactsMessage::Whole(vec![0x53, 0xb0, 0, 3])),
        ("part", FactsMessage::Part(5, vec![0x53, 0xb0, 0, 3])),
        ("summary", FactsMessage::Summary(vec![0, 0x0102_0304])),
        ("members", FactsMessage::Members(vec![identity])),
    ];
    let lines = messages.map(|(name, message)| {
        let bytes = message.encode().unwrap();
        assert_eq!(FactsMessage::decode(&bytes), Ok(message));
        format!("{name} {}\n", hex(bytes))
    });
    assert_eq!(
        lines.concat(),
        fs::read_to_string(previous("facts.txt")).unwrap()
    );
}

/// To record the samples of a release, at that release and with its folder in `samples::previous`:
/// `cargo test --test upgrade record -- --ignored`.
#[test]
#[ignore = "writes the samples"]
fn record_frames() {
    fs::write(previous(FILE), lines()).unwrap();
}
