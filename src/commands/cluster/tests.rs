//! Placement and its changes: the arguments, and the replies in both protocols. The views are made
//! up, because they show states that a cluster passes only for a moment.

use bytes::{Bytes, BytesMut};
use netdb_core::clock::{ActorId, Dot, Hlc, NodeId};
use netdb_core::object::{Object, Version};
use netdb_node::Progress;
use netdb_node::request::{KeySummary, RequestError};
use netdb_resp::{Protocol, ReplyDecoder, ReplyLimits, Value, encode};
use netdb_runtime::{
    HandoffWait, OwnerView, OwnersView, PlacementView, PlanView, PlannedJoin, PlannedMember,
    RebalanceView, ReplicasView, SeatProgress, SeatView,
};
use netdb_server::failure::Failure;
use netdb_server::spec::Args;

use super::explain::{OwnerCopy, replica};

use super::plan::changes;
use crate::report::ToValue;

fn seat(name: &str, progress: Option<SeatProgress>) -> SeatView {
    SeatView {
        region: String::new(),
        name: name.to_owned(),
        id: NodeId(7),
        zone: "a".to_owned(),
        host: "10.0.0.1".to_owned(),
        weight: 100,
        phase: "active",
        state: "alive",
        since_ms: 9,
        owns: 5,
        will_own: 6,
        progress,
        me: name == "one",
    }
}

fn seats() -> Vec<SeatView> {
    let progress = SeatProgress {
        to_move: 1,
        moved: 2,
        bytes: 3,
        since_ms: 4,
        until_ms: 0,
        is_current: true,
    };
    vec![seat("one", Some(progress)), seat("two", None)]
}

fn placed() -> PlacementView {
    PlacementView {
        roster_version: 9,
        roster_fingerprint: u64::MAX,
        fingerprint: 0xab,
        partitions: 64,
        replicas: 3,
        members: seats(),
    }
}

fn owner(name: &str, id: u64) -> OwnerView {
    OwnerView {
        name: name.to_owned(),
        id: NodeId(id),
        client_addr: None,
        state: "alive",
        phase: "active",
        owns_now: true,
        will_own: false,
        reachable: id < 9,
        decides: id == 7,
        me: id == 7,
    }
}

fn rebalance() -> RebalanceView {
    RebalanceView {
        phase: "active",
        // Nothing is done yet, so the end cannot be estimated.
        own: Progress {
            owned: 5,
            held: 4,
            to_fetch: 1,
            bytes: 3,
            elapsed_ms: 1_000,
            ..Progress::default()
        },
        copies: 1,
        to_move: 1,
        moved: 2,
        bytes_moved: 3,
        is_settled: false,
        waits_for: vec![HandoffWait {
            name: "two".to_owned(),
            id: NodeId(8),
            state: "failed",
            since_ms: 9,
            partitions: 4,
        }],
        members: seats(),
    }
}

fn replicas() -> ReplicasView {
    ReplicasView {
        full_copies: false,
        full_copies_by_default: false,
        count: 2,
        next: 3,
        waits_for: rebalance().waits_for,
    }
}

/// The pairs of a map, as a client gets them.
fn pairs(value: &Value) -> Vec<(Value, Value)> {
    value.clone().into_pairs().unwrap()
}

fn field<'a>(pairs: &'a [(Value, Value)], name: &str) -> &'a Value {
    let mut pairs = pairs.iter();
    let found = pairs.find(|(key, _)| key.as_bytes() == Some(name.as_bytes()));
    &found.unwrap_or_else(|| panic!("{name} in {pairs:?}")).1
}

fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        other => panic!("{other:?}"),
    }
}

/// What a client gets that speaks this protocol.
fn sent(value: &Value, protocol: Protocol) -> Vec<(Value, Value)> {
    let mut bytes = BytesMut::new();
    encode(value, protocol, &mut bytes);
    let mut decoder = ReplyDecoder::new(ReplyLimits::default());
    pairs(&decoder.decode(&mut bytes).unwrap().unwrap())
}

#[test]
fn who_holds_what_in_both_dialects() {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let placed = sent(&placed().to_value(), protocol);
        assert_eq!(field(&placed, "roster_version"), &Value::Integer(9));
        let fingerprint = field(&placed, "roster_fingerprint");
        assert_eq!(fingerprint, &Value::bulk("ffffffffffffffff"));
        let members = items(field(&placed, "members"));
        let (one, two) = (pairs(&members[0]), pairs(&members[1]));
        assert_eq!(field(&one, "zone"), &Value::bulk("a"));
        assert_eq!(field(&one, "moved"), &Value::Integer(2));
        assert_eq!(field(&two, "moved"), &Value::Null);

        let view = OwnersView {
            partition: 4,
            hash: 0xab,
            owners: vec![owner("one", 7)],
            serves: true,
        };
        let owners = sent(&view.to_value(), protocol);
        assert_eq!(field(&owners, "partition"), &Value::Integer(4));
        let owners = items(field(&owners, "owners"));
        assert_eq!(field(&pairs(&owners[0]), "name"), &Value::bulk("one"));
        assert_eq!(field(&pairs(&owners[0]), "client"), &Value::Null);

        let moving = sent(&rebalance().to_value(), protocol);
        assert_eq!(field(&moving, "copies"), &Value::Integer(1));
        assert_eq!(field(&moving, "left_ms"), &Value::Null);
        let wait = pairs(&items(field(&moving, "waits_for"))[0]);
        assert_eq!(field(&wait, "state"), &Value::bulk("failed"));
        assert_eq!(field(&wait, "partitions"), &Value::Integer(4));

        let replicas = sent(&replicas().to_value(), protocol);
        assert_eq!(field(&replicas, "count"), &Value::Integer(2));
        assert_eq!(field(&replicas, "next"), &Value::Integer(3));
        let wait = pairs(&items(field(&replicas, "waits_for"))[0]);
        assert_eq!(field(&wait, "name"), &Value::bulk("two"));
    }
}

#[test]
fn what_each_owner_has_in_both_dialects() {
    let actor = ActorId {
        node: NodeId(7),
        incarnation: 1,
    };
    let dot = Dot { actor, n: 118 };
    let copy = || {
        let mut object = Object::default();
        let version = Version {
            hlc: Hlc(1),
            expire_at_ms: None,
            value: Bytes::from_static(b"value"),
            part: None,
            added: None,
        };
        object.versions.insert(dot, version);
        object.context.add(dot);
        let held = Some(KeySummary {
            kind: None,
            size: 5,
            ends_at_ms: None,
        });
        OwnerCopy {
            object,
            held,
            next_field_end_ms: None,
        }
    };
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let one = sent(&replica(5, &owner("one", 7), Ok(copy())), protocol);
        let rebuilding = Err(Some(RequestError::Rebuilding(3)));
        let two = sent(&replica(5, &owner("two", 8), rebuilding), protocol);
        let three = sent(&replica(5, &owner("three", 9), Err(None)), protocol);
        assert_eq!(field(&one, "error"), &Value::Null);
        assert_eq!(field(&one, "type"), &Value::bulk("string"));
        let version = pairs(&items(field(&one, "versions"))[0]);
        let actor = "0000000000000007:0000000000000001";
        assert_eq!(field(&version, "dot"), &Value::bulk(format!("{actor}:118")));
        assert_eq!(field(&version, "part"), &Value::bulk("value"));
        assert_eq!(field(&version, "bytes"), &Value::Integer(5));
        let context = pairs(field(&one, "context"));
        assert_eq!(field(&context, actor), &Value::Integer(118));
        let is = |yes| match protocol {
            Protocol::Resp2 => Value::Integer(i64::from(yes)),
            Protocol::Resp3 => Value::Boolean(yes),
        };
        assert_eq!(field(&version, "shows"), &is(true));
        let serve = [&one, &two, &three].map(|replica| field(replica, "serves").clone());
        assert_eq!(serve, [is(true), is(false), Value::Null]);
        for (replica, code) in [(&two, "NOTREADY "), (&three, "NOOWNER ")] {
            let error = field(replica, "error").as_bytes().unwrap();
            assert!(error.starts_with(code.as_bytes()), "{replica:?}");
            assert_eq!(field(replica, "versions"), &Value::Null);
        }
    }
}

#[test]
fn a_plan_is_made_of_words() {
    let parse = |line: &str| {
        let words = line.split(' ').map(|word| Bytes::from(word.to_owned()));
        changes(&mut Args::new(words.collect()))
    };
    let join = |name: &str, zone: &str, weight| PlannedJoin {
        name: name.to_owned(),
        region: String::new(),
        zone: zone.to_owned(),
        weight,
    };
    let line = "NETDB PLAN JOIN a ZONE z WEIGHT 50 join b LEAVE c leave leave";
    let joins = vec![join("a", "z", 50), join("b", "", 100)];
    let leaves = vec!["c".to_owned(), "leave".to_owned()];
    assert_eq!(parse(line), Ok((joins, leaves)));
    for wrong in [
        "JOIN",
        "ZONE z",
        "LEAVE a WEIGHT 5",
        "JOIN a LEAVE b ZONE z",
        "JOIN a WEIGHT",
        "MOVE a",
    ] {
        let line = format!("NETDB PLAN {wrong}");
        assert_eq!(parse(&line), Err(Failure::SYNTAX), "{wrong}");
    }
    let heavy = parse("NETDB PLAN JOIN a WEIGHT 5000000000");
    assert_eq!(heavy, Err(Failure::NOT_AN_INTEGER));

    let plan = sent(&plan().to_value(), Protocol::Resp3);
    assert_eq!(field(&plan, "imbalance"), &Value::Double(1.25));
    assert_eq!(field(&plan, "copies"), &Value::Integer(5));
    let member = pairs(&items(field(&plan, "members"))[0]);
    assert_eq!(field(&member, "name"), &Value::bulk("a"));
    assert_eq!(field(&member, "change"), &Value::bulk("joins"));
}

fn plan() -> PlanView {
    PlanView {
        members: vec![PlannedMember {
            name: "a".to_owned(),
            change: "joins",
            before: 0,
            after: 1,
            takes: 1,
            gives: 0,
        }],
        copies: 5,
        copies_min: 4,
        bytes: 1_000,
        imbalance: 1.25,
    }
}
