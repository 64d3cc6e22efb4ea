//! Messages of primaries, requests about whole partitions, and every refusal.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::object::{CollectionKind, Namespace, VersionKind};
use netdb_node::replication::{
    Ballot, Consistency, Decided, Durability, Grant, NamespaceRequest, PeerMessage, PrimaryMessage,
    QueuePlace, QueueStep, Receipt, Reply, Request, RequestError, SeenWrites, StreamRefusal,
    StreamWait, Term,
};
use netdb_store::exchange::{NameRange, Push, RangeDelete};

use super::collections::{ID, score};
use super::{NUMBER, PARTITION, TICKET, actor, clock, context, dot, text, version};

const TERM: Term = Term {
    number: 3,
    node: NodeId(2),
    election: NUMBER,
};

fn receipt() -> Arc<Receipt> {
    let parts = [
        VersionKind::Increase {
            epoch: Some(dot(1, 1)),
            sum: score(1.5),
            beside: score(-2.0),
        },
        VersionKind::Claim {
            ticket: TICKET,
            of: vec![dot(1, 2)],
        },
    ];
    let push = |part| Push {
        partition: PARTITION,
        dot: dot(1, 300),
        key: text("key"),
        versions: [(dot(1, 300), version("value", Some(part)))]
            .into_iter()
            .collect(),
        context: context(),
    };
    Arc::new(Receipt {
        partition: PARTITION,
        answer: Some((TICKET, Reply::Exists(true))),
        pushes: parts.map(push).into(),
    })
}

pub(super) fn messages() -> Vec<(&'static str, PeerMessage)> {
    let (partition, id, durability) = (PARTITION, NUMBER, Durability::Interval);
    let dots = || [dot(1, 7), dot(1, 8)].into_iter().collect::<DotSet>();
    let ballot = |ballot| PrimaryMessage::Ballot(partition, ballot).into();
    let grant = Grant {
        clock: clock(),
        decided: Some(TERM),
        receipts: vec![receipt()],
    };
    let decided = Decided {
        id,
        actor: actor(1),
        terms: vec![(partition, TERM)],
        receipt: receipt(),
        durability,
    };
    let decide = PrimaryMessage::Decide {
        partition,
        id,
        consistency: Consistency::default(),
        request: Request::Clear { key: text("key") },
        is_retry: true,
    };
    let range = NameRange {
        after: text("a"),
        until: Some(text("b")),
    };
    let deletion = Arc::new(RangeDelete {
        partition,
        dot: dot(1, 300),
        range,
        clock: clock(),
    });
    vec![
        (
            "seen",
            PeerMessage::Seen(SeenWrites {
                partition,
                dots: dots(),
                is_here: true,
            }),
        ),
        (
            "range-delete",
            PeerMessage::RangeDelete {
                id,
                deletion,
                durability,
            },
        ),
        ("decide", decide.into()),
        ("ballot-first-round", ballot(Ballot::PreVote(NUMBER))),
        (
            "ballot-yielded",
            ballot(Ballot::Yielded {
                election: NUMBER,
                number: 3,
            }),
        ),
        ("ballot-request", ballot(Ballot::Request(TERM))),
        ("ballot-granted", ballot(Ballot::Granted(TERM, grant))),
        ("ballot-refused", ballot(Ballot::Refused(TERM))),
        ("decided", PrimaryMessage::Decided(decided).into()),
        (
            "preceding",
            PrimaryMessage::Preceding(vec![(partition, dots())]).into(),
        ),
        (
            "overdue",
            PrimaryMessage::Overdue(TICKET, vec![text("row")]).into(),
        ),
        (
            "abandoned",
            PrimaryMessage::Abandoned(TICKET, vec![text("row")]).into(),
        ),
        ("in-use", PrimaryMessage::InUse.into()),
    ]
}

pub(super) fn requests() -> Vec<(&'static str, Request)> {
    let (partition, key) = (PARTITION, || text("key"));
    let namespace = Namespace::all().nth(3).unwrap();
    let inside = |what| Request::InNamespace {
        partition,
        namespace,
        what,
    };
    let queue = |step, wait: Option<StreamWait>| Request::WaitQueue {
        key: key(),
        kind: CollectionKind::Stream,
        place: QueuePlace {
            since_us: NUMBER,
            node: NodeId(2),
            client: 3,
        },
        step,
        wait: wait.map(Box::new),
    };
    vec![
        (
            "empty",
            Request::Empty {
                partition,
                after: Some(key()),
            },
        ),
        (
            "replace",
            Request::Replace {
                key: key(),
                value: text("value"),
                context: context().into(),
                expire_at_ms: Some(9),
            },
        ),
        ("namespace-count", inside(NamespaceRequest::Count)),
        (
            "namespace-scan",
            inside(NamespaceRequest::Scan {
                from: NUMBER,
                count: 10,
            }),
        ),
        (
            "namespace-empty",
            inside(NamespaceRequest::Empty { after: Some(key()) }),
        ),
        (
            "run",
            Request::Run {
                keys: vec![key()],
                program: text("program"),
            },
        ),
        (
            "line-look",
            queue(QueueStep::Look, Some(StreamWait::After(ID))),
        ),
        (
            "line-wait",
            queue(QueueStep::Wait, Some(StreamWait::Group(text("group")))),
        ),
        ("line-leave", queue(QueueStep::Leave, None)),
    ]
}

fn refusals() -> Vec<(&'static str, RequestError)> {
    use RequestError as E;
    let (length, limit, confirmed, needed) = (300, 200, 1, 2);
    let (waited, dot) = (Duration::from_millis(1_500), Some(dot(1, 300)));
    vec![
        ("key-too-long", E::KeyTooLong { length, limit }),
        ("value-too-long", E::ValueTooLong { length, limit }),
        ("element-too-long", E::ElementTooLong { length, limit }),
        (
            "too-many-elements",
            E::TooManyElements { count: 300, limit },
        ),
        ("in-steps", E::InSteps(300)),
        ("not-an-integer", E::NotAnInteger),
        ("not-a-float", E::NotAFloat),
        ("field-not-an-integer", E::FieldNotAnInteger),
        ("field-not-a-float", E::FieldNotAFloat),
        ("overflow", E::Overflow),
        ("infinite", E::Infinite),
        ("refused", E::Refused("reason".to_owned())),
        (
            "unconfirmed",
            E::Unconfirmed {
                confirmed,
                needed,
                waited,
                dot,
            },
        ),
        (
            "no-replicas",
            E::NoReplicas {
                reachable: 1,
                replicas: 3,
                needed,
            },
        ),
        (
            "unanswered",
            E::Unanswered {
                answered: 1,
                needed,
                waited,
            },
        ),
        ("busy", E::Busy { limit }),
        ("storage", E::Storage("reason".to_owned())),
        ("writes-stopped", E::WritesStopped("reason".into())),
        (
            "out-of-memory",
            E::OutOfMemory {
                bytes: 300,
                bytes_max: 200,
            },
        ),
        ("rebuilding", E::Rebuilding(300)),
        (
            "no-owner",
            E::NoOwner {
                partition: 300,
                owners: 3,
            },
        ),
        ("owner-silent", E::OwnerSilent { waited }),
        ("in-memory", E::InMemory),
        ("interrupted", E::Interrupted),
        ("undecided", E::Undecided(300)),
        (
            "still-joining",
            E::StillJoining {
                confirmed,
                needed,
                waited,
                dot,
            },
        ),
        ("lacking", E::Lacking(300)),
        ("score-not-a-number", E::ScoreNotANumber),
        ("apart", E::Apart),
        ("turn-too-large", E::TurnTooLarge),
        ("no-term", E::NoTerm(300)),
        ("primary-busy", E::PrimaryBusy { waited }),
        ("no-stream", StreamRefusal::NoStream.into()),
        ("no-group", StreamRefusal::NoGroup.into()),
        ("group-exists", StreamRefusal::GroupExists.into()),
        ("id-too-small", StreamRefusal::IdTooSmall.into()),
        ("exhausted", StreamRefusal::Exhausted.into()),
        ("before-entry", StreamRefusal::BeforeEntry.into()),
        ("before-deleted", StreamRefusal::BeforeDeleted.into()),
        ("too-few-added", StreamRefusal::TooFewAdded.into()),
        ("malformed", StreamRefusal::Malformed.into()),
    ]
}

pub(super) fn replies() -> Vec<(&'static str, Reply)> {
    let mut all = vec![
        (
            "emptied",
            Reply::Emptied {
                dot: Some(dot(1, 300)),
                next: Some(text("key")),
            },
        ),
        (
            "ran",
            Reply::Ran {
                answer: text("answer"),
                dots: vec![(PARTITION, dot(1, 300))],
            },
        ),
    ];
    all.extend(
        refusals()
            .into_iter()
            .map(|(name, error)| (name, Reply::Failed(error))),
    );
    all
}
