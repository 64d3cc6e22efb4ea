//! Requests and replies about lists, sorted sets, fields that expire, bits and streams.

use std::ops::Bound;

use netdb_core::object::{
    BitAction, BitField, BitOverflow, BitStep, CollectionKind, Score, StreamFields, StreamId,
};
use netdb_node::replication::{
    Change, ClaimTerms, CollectionRead, CollectionWrite, ConsumerSummary, ConsumerWrite,
    ExpiryCondition, FieldFate, FieldLife, FieldResult, FieldWrite, GroupStart, GroupSummary,
    GroupWrite, NewStreamId, OnlyIf, OrderedResult, OrderedWrite, PendingEntry, Reply, Request,
    ScoreCondition, SetExpiry, Side, StreamEntry, StreamRead, StreamResult, StreamSpan, StreamStep,
    StreamSummary, StreamTrim, StreamWrite, Stretch, TrimGoal,
};

use super::{TICKET, dot, text};

pub(super) const ID: StreamId = StreamId { ms: 300, number: 1 };
const LATER_ID: StreamId = StreamId { ms: 301, number: 2 };
const SPAN: StreamSpan = StreamSpan {
    low: ID,
    high: LATER_ID,
    from: Side::Last,
    count: 3,
};

pub(super) fn score(number: f64) -> Score {
    Score::new(number).unwrap()
}

fn fields() -> StreamFields {
    StreamFields::of(&[text("a"), text("b")])
}

fn reads() -> Vec<(&'static str, CollectionRead)> {
    let scores = Stretch::Scores(Bound::Excluded(score(-1.5)), Bound::Unbounded);
    let members = Stretch::Members(Bound::Included(text("a")).into(), Bound::Unbounded.into());
    let stream = |read| CollectionRead::Stream(Box::new(read));
    let group = || text("group");
    vec![
        (
            "range",
            CollectionRead::Range {
                stretch: scores,
                from: Side::Last,
                skip: 1,
                count: 2,
            },
        ),
        ("count-in", CollectionRead::CountIn(members)),
        (
            "rank",
            CollectionRead::Rank {
                member: text("a"),
                from: Side::First,
            },
        ),
        ("lives", CollectionRead::Lives(vec![text("a")])),
        ("next-end", CollectionRead::NextEnd),
        ("summary", stream(StreamRead::Summary)),
        ("entries", stream(StreamRead::Entries(SPAN))),
        ("group", stream(StreamRead::Group(group()))),
        ("groups", stream(StreamRead::Groups(group()))),
        (
            "consumers",
            stream(StreamRead::Consumers {
                group: group(),
                from: text("a"),
            }),
        ),
        (
            "pending",
            stream(StreamRead::Pending {
                group: group(),
                consumer: Some(text("a")),
                span: SPAN,
                idle_ms: 9,
            }),
        ),
    ]
}

fn ordered_writes() -> Vec<(&'static str, OrderedWrite)> {
    let only = ScoreCondition {
        absent: false,
        present: true,
        greater: true,
        less: false,
    };
    let (item, side) = (|| text("item"), Side::Last);
    vec![
        (
            "push-item",
            OrderedWrite::Push {
                side,
                items: vec![item()],
                if_exists: false,
            },
        ),
        (
            "set-at",
            OrderedWrite::SetAt {
                index: -2,
                item: item(),
            },
        ),
        (
            "insert",
            OrderedWrite::Insert {
                pivot: text("a").into(),
                side,
                item: item(),
                skip: 3,
            },
        ),
        (
            "remove-equal",
            OrderedWrite::RemoveEqual {
                item: item(),
                from: side,
                count: 2,
                skip: 3,
            },
        ),
        ("remove-in", OrderedWrite::RemoveIn(Stretch::Ranks(1, -2))),
        ("trim", OrderedWrite::Trim(1, -2)),
        (
            "score",
            OrderedWrite::Score {
                members: vec![(item(), score(1.5))],
                only,
            },
        ),
        (
            "increase",
            OrderedWrite::Increase {
                member: item(),
                amount: score(1.5),
                only,
            },
        ),
    ]
}

fn stream_writes() -> Vec<(&'static str, StreamWrite)> {
    let trim = |goal| StreamTrim {
        goal,
        is_rough: true,
        limit: 9,
    };
    let add = |id| StreamWrite::Add {
        id,
        fields: fields(),
        if_exists: false,
        trim: Some(trim(TrimGoal::Length(5))),
    };
    let group = |write| StreamWrite::Group(text("group"), write);
    let consumer = |write| group(GroupWrite::Consumer(text("consumer"), write));
    let start = GroupStart {
        after: Some(ID),
        read: Some(2),
    };
    let terms = ClaimTerms {
        idle_ms: 1,
        delivered_ms: Some(2),
        deliveries: Some(3),
        is_forced: true,
        is_brief: false,
        last: ID,
    };
    vec![
        ("append-any", add(NewStreamId::Any)),
        ("append-at", add(NewStreamId::At(300))),
        ("append-exactly", add(NewStreamId::Exactly(ID))),
        ("trim-since", StreamWrite::Trim(trim(TrimGoal::Since(ID)))),
        ("delete-entries", StreamWrite::Delete(vec![ID])),
        (
            "set-id",
            StreamWrite::SetId {
                last: LATER_ID,
                added: Some(2),
                deleted: Some(ID),
            },
        ),
        (
            "create-group",
            group(GroupWrite::Create {
                start,
                makes_stream: true,
            }),
        ),
        ("move-group", group(GroupWrite::Move(start))),
        ("destroy-group", group(GroupWrite::Destroy)),
        ("acknowledge", group(GroupWrite::Acknowledge(vec![ID]))),
        ("dismiss", group(GroupWrite::Dismiss(text("consumer")))),
        ("create-consumer", consumer(ConsumerWrite::Create)),
        (
            "deliver",
            consumer(ConsumerWrite::Deliver {
                count: 2,
                needs_ack: true,
            }),
        ),
        ("repeat", consumer(ConsumerWrite::Repeat(SPAN))),
        ("claim", consumer(ConsumerWrite::Claim(vec![ID], terms))),
        (
            "search",
            consumer(ConsumerWrite::Search {
                span: SPAN,
                attempts: 4,
                terms,
            }),
        ),
    ]
}

fn other_writes() -> Vec<(&'static str, CollectionWrite)> {
    let set = FieldWrite::Set {
        fields: vec![(text("a"), text("b"), SetExpiry::At(9))],
        only_if: OnlyIf::Absent,
    };
    let end = FieldWrite::End {
        fields: vec![text("a")],
        at_ms: Some(9),
        only_if: ExpiryCondition::Later,
        reads: true,
    };
    vec![
        (
            "take-items",
            CollectionWrite::Take {
                side: Side::Last,
                count: 2,
                ticket: Some(TICKET),
            },
        ),
        (
            "settle",
            CollectionWrite::Settle {
                ticket: TICKET,
                rows: vec![text("row")],
                is_delivered: true,
            },
        ),
        ("set-fields", CollectionWrite::Fields(set)),
        ("end-fields", CollectionWrite::Fields(end)),
    ]
}

pub(super) fn requests() -> Vec<(&'static str, Request)> {
    let ask = |ask| Request::Ask {
        key: text("key"),
        kind: CollectionKind::SortedSet,
        ask,
    };
    let alter = |kind, alter| Request::Alter {
        key: text("key"),
        kind,
        alter,
    };
    let ordered = |write| alter(CollectionKind::List, CollectionWrite::Ordered(write));
    let stream = |write| {
        alter(
            CollectionKind::Stream,
            CollectionWrite::Stream(Box::new(write)),
        )
    };
    let actions = [
        BitAction::Get,
        BitAction::Set(1, BitOverflow::Wrap),
        BitAction::Add(-2, BitOverflow::Saturate),
        BitAction::Add(3, BitOverflow::Fail),
    ];
    let field = BitField {
        offset: 300,
        width: 5,
        is_signed: true,
    };
    let change = Change::Bits(actions.map(|action| BitStep { field, action }).into());
    let mut all = vec![(
        "bits",
        Request::Update {
            key: text("key"),
            change,
        },
    )];
    all.extend(reads().into_iter().map(|(name, read)| (name, ask(read))));
    all.extend(
        ordered_writes()
            .into_iter()
            .map(|(name, one)| (name, ordered(one))),
    );
    all.extend(
        stream_writes()
            .into_iter()
            .map(|(name, one)| (name, stream(one))),
    );
    all.extend(
        other_writes()
            .into_iter()
            .map(|(name, one)| (name, alter(CollectionKind::Hash, one))),
    );
    all
}

fn stream_result(rest: StreamStep) -> Reply {
    Reply::Stream(Box::new(StreamResult {
        count: 1,
        id: Some(ID),
        entries: vec![StreamEntry {
            id: ID,
            fields: Some(fields()),
        }],
        gone: vec![LATER_ID],
        summary: Some(StreamSummary {
            length: 1,
            added: 2,
            groups: 3,
            first: ID,
            last: LATER_ID,
            deleted: StreamId { ms: 4, number: 5 },
        }),
        groups: vec![GroupSummary {
            name: text("group"),
            consumers: 1,
            pending: 2,
            pending_ends: Some((ID, LATER_ID)),
            last: ID,
            read: Some(3),
            lag: Some(-4),
        }],
        consumers: vec![ConsumerSummary {
            name: text("consumer"),
            pending: 1,
            seen_ms: 2,
            active_ms: Some(3),
        }],
        pending: vec![PendingEntry {
            id: ID,
            consumer: text("consumer"),
            delivered_ms: 1,
            deliveries: 2,
        }],
        has_changed_consumers: true,
        rest: Some(rest),
        dot: Some(dot(1, 300)),
    }))
}

pub(super) fn replies() -> Vec<(&'static str, Reply)> {
    let (dot, is_emptied) = (Some(dot(1, 300)), true);
    let fates = vec![
        FieldFate::Missing,
        FieldFate::Unchanged,
        FieldFate::Written,
        FieldFate::Deleted,
    ];
    vec![
        ("ranked", Reply::Ranked(Some((300, score(1.5))))),
        (
            "ordered",
            Reply::Ordered(OrderedResult {
                count: 1,
                changed: 2,
                length: 3,
                score: Some(score(1.5)),
                rest: Some(OrderedWrite::Trim(1, 2).into()),
                dot,
                is_emptied,
                ..OrderedResult::default()
            }),
        ),
        (
            "taken",
            Reply::Taken {
                elements: vec![(text("a"), text("b"))],
                rows: vec![text("row")],
                dot,
                is_emptied,
            },
        ),
        (
            "fields",
            Reply::Fields(FieldResult {
                fates,
                values: vec![Some(text("a"))],
                dot,
                is_emptied,
            }),
        ),
        (
            "lives",
            Reply::Lives(vec![
                FieldLife::Missing,
                FieldLife::Endless,
                FieldLife::Until(9),
            ]),
        ),
        (
            "stream-read",
            stream_result(StreamStep::Read(StreamRead::Summary)),
        ),
        (
            "stream-written",
            stream_result(StreamStep::Write(StreamWrite::Delete(vec![ID]))),
        ),
    ]
}
