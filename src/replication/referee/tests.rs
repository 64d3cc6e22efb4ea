//! The referee with real copies, and without a network. The simulator has the stories of whole clusters.

use netdb_core::clock::{ActorId, Hlc, VersionVector};
use netdb_core::consistency::Durability;
use netdb_core::object::{CollectionKind, Version, VersionKind, element_row};
use netdb_core::placement::{Keyspace, PartitionId, Phase, Placement, Profile, Roster};
use netdb_store::engine::Memory;
use netdb_store::{Options, PushArrival, Write};

use super::rules::is_new_value;
use super::*;
use crate::review::{Correction, Review};

const KEY: Bytes = Bytes::from_static(b"key");

/// The dots of a node that is no member are those of decisions.
const GROUP: u64 = 9;

fn actor(node: u64) -> ActorId {
    ActorId {
        node: NodeId(node),
        incarnation: 0,
    }
}

fn copy(node: u64) -> Partition {
    let engine = Arc::new(Memory::default());
    let options = Options {
        keyspace: Keyspace::by_hash(1, 0),
        ..Options::default()
    };
    Partition::open(PartitionId(0), actor(node), engine, options).unwrap()
}

fn write(copy: &mut Partition, row: Bytes, write: Write) -> Push {
    let (wall_ms, known) = (copy.actor().node.0, Default::default());
    let mut pushes = (copy.writer().write_knowing(row, write, known, wall_ms)).unwrap();
    pushes.remove(0)
}

fn put(copy: &mut Partition, row: Bytes) -> Push {
    let (value, expire_at_ms) = (copy.actor().node.0.to_string().into(), None);
    write(
        copy,
        row,
        Write::Put {
            value,
            expire_at_ms,
        },
    )
}

fn member() -> Bytes {
    element_row(&CollectionKind::Set.collection(&KEY), b"member")
}

/// The first of three members, as the primary.
struct Primary {
    copy: Partition,
    referee: Referee,
    view: View,
    term: Arc<()>,
}

impl Primary {
    fn new() -> Self {
        let (mut roster, members) = (Roster::default(), [1, 2, 3].map(NodeId));
        for id in members {
            roster.join(id, 1, Profile::new(id, "node")).unwrap();
            roster.advance(id, Phase::Active).unwrap();
        }
        let placement = Placement::of(&roster, Keyspace::by_hash(1, 0), 3);
        Self {
            copy: copy(1),
            referee: Referee::default(),
            view: View::of(members[0], &roster, placement.into(), None, [].into()),
            term: Arc::default(),
        }
    }

    fn merge(&mut self, push: &Push) {
        assert!(self.copy.apply_pushes([push], 0)[0].is_ok());
    }

    fn begin_decision(&mut self) -> Conflicts {
        (self.referee).begin_decision(
            &self.copy,
            &self.term,
            Some(Reservation::Keys([KEY].into())),
        )
    }

    /// Returns the writes that have waited for the decision, and can be confirmed.
    fn end_decision(&mut self, pushes: &[&Push]) -> Vec<Overlap> {
        let pushes = Arc::new(pushes.iter().copied().cloned().collect());
        self.referee.end_decision(&self.copy, Some(&pushes));
        self.referee.judge(&self.view, 0)
    }

    /// Returns the writes that can be confirmed at once.
    fn receive(&mut self, push: &Push, review: Review) -> Vec<Overlap> {
        let arrival = Arrival {
            is_key_contested: true,
            is_row_contested: self.copy.note_arrival(push) == PushArrival::Overlapping,
            ..Arrival::default()
        };
        self.referee.note_reviewed(push.dot);
        self.referee.expect(&mut self.copy, [KEY].into_iter());
        self.merge(push);
        let writer = WaitingWriter::of(push, push.dot.actor.node, 1, Durability::default());
        let overlap = Overlap::new(push.clone().into(), review, writer, arrival);
        assert!(self.referee.enqueue(overlap).is_none());
        self.referee.judge(&self.view, 0)
    }
}

fn corrections(overlaps: &[Overlap]) -> Vec<Correction> {
    overlaps.iter().map(Overlap::correction).collect()
}

#[test]
fn a_write_waits_for_the_running_decision_and_is_ordered_after_it() {
    let mut primary = Primary::new();
    primary.begin_decision();
    let added = put(&mut copy(2), member());
    assert!(primary.receive(&added, Review::InOrder).is_empty());
    assert!(
        primary
            .end_decision(&[&put(&mut copy(GROUP), KEY)])
            .is_empty()
    );
    let conflicts = primary.begin_decision().overlaps;
    assert_eq!(corrections(&conflicts), [Correction::WrongType]);
    let losers = Vec::from_iter(conflicts[0].losers().clone());
    assert_eq!(
        losers,
        [(member(), VersionVector::from_iter([(actor(2), 1)]))]
    );
}

#[test]
fn the_decisions_of_a_primary_that_has_left_its_office_do_not_count() {
    let mut primary = Primary::new();
    primary.begin_decision();
    primary.end_decision(&[&put(&mut copy(GROUP), KEY)]);
    primary.begin_decision();
    primary.term = Arc::default();
    let confirmed = primary.receive(&put(&mut copy(2), member()), Review::InOrder);
    assert_eq!(corrections(&confirmed), [Correction::None]);
}

#[test]
fn a_decision_is_forgotten_when_the_copy_has_it() {
    let (mut primary, decided) = (Primary::new(), put(&mut copy(GROUP), KEY));
    primary.begin_decision();
    primary.end_decision(&[&decided]);
    primary.referee.forget_applied(&primary.copy);
    assert!(primary.referee.is_ahead(&KEY));
    primary.merge(&decided);
    primary.referee.forget_applied(&primary.copy);
    assert!(!primary.referee.is_ahead(&KEY));
}

/// The second deletion has no losers of its own, but other copies still show the member.
#[test]
fn a_write_waits_for_the_removal_that_its_verdict_relies_on() {
    let mut primary = Primary::new();
    primary.merge(&put(&mut copy(GROUP), member()));
    for node in [2, 3] {
        let deletion = write(&mut copy(node), KEY, Write::DeleteMissing(None));
        assert!(primary.receive(&deletion, Review::DeletionEnd).is_empty());
    }
    let conflicts = primary.begin_decision().overlaps;
    assert_eq!(corrections(&conflicts), [1, 0].map(Correction::Count));
}

/// The push of the third node has reached the writer, and is still on its way to the primary.
#[test]
fn a_deletion_takes_an_own_element_that_its_writer_has_seen_deleted() {
    let (mut primary, mut writer, mut third) = (Primary::new(), copy(2), copy(3));
    let added = put(&mut writer, member());
    primary.receive(&added, Review::Write);
    assert!(third.apply_pushes([&added], 0)[0].is_ok());
    let removal = write(&mut third, member(), Write::Delete);
    assert!(writer.apply_pushes([&removal], 0)[0].is_ok());
    let deletion = write(&mut writer, KEY, Write::DeleteMissing(None));
    assert!(primary.receive(&deletion, Review::DeletionEnd).is_empty());
    let conflicts = primary.begin_decision().overlaps;
    assert!(conflicts[0].losers()[&member()].contains(added.dot));
}

/// The copy still has an element of a decision, which a pending decision removes.
#[test]
fn a_deletion_of_a_missing_key_counts_no_element_that_a_decision_has_removed() {
    let (mut primary, mut group) = (Primary::new(), copy(GROUP));
    primary.merge(&put(&mut group, member()));
    primary.begin_decision();
    primary.end_decision(&[&write(&mut group, member(), Write::Delete)]);
    let deletion = write(&mut copy(2), KEY, Write::DeleteMissing(None));
    let confirmed = primary.receive(&deletion, Review::DeletionEnd);
    assert_eq!(corrections(&confirmed), [Correction::None]);
}

/// A delta has brought the write before its push, and the decision has added to its value.
#[test]
fn a_write_does_not_replace_a_pending_decision_that_has_seen_it() {
    let (mut primary, mut group) = (Primary::new(), copy(GROUP));
    let set = put(&mut copy(2), KEY);
    primary.merge(&set);
    assert!(group.apply_pushes([&set], 0)[0].is_ok());
    let (amount, gone_before_ms) = (1.into(), 0);
    primary.begin_decision();
    primary.end_decision(&[&write(
        &mut group,
        KEY,
        Write::Add {
            amount,
            gone_before_ms,
        },
    )]);
    assert_eq!(
        corrections(&primary.receive(&set, Review::Write)),
        [Correction::None]
    );
}

/// A delta can bring one of the writes before its push, so each push meets the other's version.
#[test]
fn two_writes_beside_a_decision_do_not_remove_each_other() {
    let pushes = [2, 3, GROUP].map(|node| put(&mut copy(node), KEY));
    let losers_of = |own: usize| {
        let mut primary = Primary::new();
        primary.merge(&pushes[1 - own]);
        primary.merge(&pushes[2]);
        primary.receive(&pushes[own], Review::Write);
        let losers = primary.begin_decision().overlaps[0].losers()[&KEY].clone();
        pushes.each_ref().map(|push| losers.contains(push.dot))
    };
    assert_eq!(losers_of(0), [false, true, true]);
    assert_eq!(losers_of(1), [false, false, true]);
}

/// `EXPIRE` replaces a number by a base, so the `SET` before it has left no version of its own.
#[test]
fn a_base_stands_for_the_value_that_began_its_counter() {
    let actor = actor(1);
    let (epoch, ends_at_ms) = (Some(Dot { actor, n: 2 }), Some(9));
    let base = Version {
        hlc: Hlc::at(1),
        expire_at_ms: None,
        value: "5".into(),
        part: Some(VersionKind::Base { epoch, ends_at_ms }.into()),
        added: None,
    };
    let is_new_after = |n| is_new_value(&base, &VersionVector::from_iter([(actor, n)]));
    assert_eq!([1, 2].map(is_new_after), [true, false]);
}
