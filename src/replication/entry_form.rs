//! The encoding of an entry of the log, on disk and between nodes.
//!
//! A primary writes to a partition as one actor. So nearly every write has the next dot after the one
//! before it there, and the same context with that dot. Both are left out then.
//!
//! A popped item is in the write that claims it, and in the reply. A long one is left out of both,
//! because a node stores an entry only when it has the rows that the primary has seen.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Dot, DotSet, NodeId};
use netdb_core::object::{LONG_ITEM_BYTES, Ticket, Versions};
use netdb_core::placement::PartitionId;
use netdb_store::exchange::Push;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::group::{DecisionBatch, EntryPayload, LoggedDecision};
use crate::reply::Reply;

/// Most consecutive writes of a partition that leave out their contexts. This bounds the memory
/// that a decoded entry can take for its bytes.
const FOLLOWING_MAX: u32 = 64;

/// A [`EntryPayload`]. `B` is the type of its decisions.
#[derive(Serialize, Deserialize)]
enum WirePayload<'a, B> {
    /// Decisions in format 1 of the log, which is read but no longer written.
    DecidedInFull(Arc<DecisionBatch>),
    End,
    Divide(Cow<'a, [NodeId]>),
    Retired(PartitionId, Cow<'a, BTreeSet<ActorId>>),
    Decided(B),
    /// Like `Decided`, which is written in its place since format 16 of the data directory.
    DecidedWithLongItems(B),
}

/// A [`DecisionBatch`]: generic, to borrow when encoding and to own when decoding.
#[derive(Serialize, Deserialize)]
struct WireBatch<'a, P, R> {
    preceding: Cow<'a, [(PartitionId, DotSet)]>,
    /// The pushes of all decisions, in their order.
    pushes: Vec<P>,
    /// Each decision's ticket, the number of its pushes, and its reply.
    decisions: Vec<(Ticket, usize, R)>,
    is_forced: bool,
    adds: bool,
}

#[derive(Serialize, Deserialize)]
enum WirePush<P, K, V> {
    Whole(P),
    Following(PartitionId, K, V),
}

type BorrowedBatch<'a> =
    WireBatch<'a, WirePush<&'a Push, &'a Bytes, &'a Versions>, &'a Option<Reply>>;
type OwnedBatch = WireBatch<'static, WirePush<Push, Bytes, Versions>, Option<Reply>>;

fn next_dot(Dot { actor, n }: Dot) -> Dot {
    Dot {
        actor,
        n: n.saturating_add(1),
    }
}

fn shortened(batch: &DecisionBatch) -> BorrowedBatch<'_> {
    let mut latest: BTreeMap<PartitionId, (&Push, u32)> = BTreeMap::new();
    let mut pushes = Vec::with_capacity(batch.decisions.len());
    for push in batch.pushes() {
        let (last, count) = latest
            .entry(push.partition)
            .or_insert((push, FOLLOWING_MAX));
        let follows = *count < FOLLOWING_MAX
            && push.dot == next_dot(last.dot)
            && push.context.follows(&last.context, push.dot);
        (*last, *count) = (push, if follows { *count + 1 } else { 0 });
        pushes.push(if follows {
            WirePush::Following(push.partition, &push.key, &push.versions)
        } else {
            WirePush::Whole(push)
        });
    }
    let decisions = batch.decisions.iter();
    WireBatch {
        preceding: Cow::Borrowed(&batch.preceding),
        pushes,
        decisions: decisions
            .map(|one| (one.ticket, one.pushes.len(), &one.reply))
            .collect(),
        is_forced: batch.is_forced,
        adds: batch.adds,
    }
}

/// Restores the dots and contexts that the encoding has left out. None if a shortened write has no
/// predecessor, if too many follow each other, or if the decisions' counts of writes are wrong.
fn completed(wire: OwnedBatch) -> Option<DecisionBatch> {
    // For each partition: the decision and index of its last write, and how many shortened writes
    // have followed a whole one.
    let mut latest: BTreeMap<PartitionId, (usize, usize, u32)> = BTreeMap::new();
    let mut decisions: Vec<LoggedDecision> = Vec::with_capacity(wire.decisions.len());
    let mut rest = wire.pushes.into_iter();
    for (decision, (ticket, count, reply)) in wire.decisions.into_iter().enumerate() {
        let pushes = Arc::new(Vec::with_capacity(count.min(rest.len())));
        decisions.push(LoggedDecision {
            ticket,
            pushes,
            reply,
        });
        for at in 0..count {
            let (push, following) = match rest.next()? {
                WirePush::Whole(push) => (push, 0),
                WirePush::Following(partition, key, versions) => {
                    let &(of, at, following) = latest
                        .get(&partition)
                        .filter(|(.., following)| *following < FOLLOWING_MAX)?;
                    let last = &decisions[of].pushes[at];
                    let (dot, mut context) = (next_dot(last.dot), last.context.clone());
                    context.add(dot);
                    (
                        Push {
                            partition,
                            dot,
                            key,
                            versions,
                            context,
                        },
                        following + 1,
                    )
                }
            };
            latest.insert(push.partition, (decision, at, following));
            Arc::get_mut(&mut decisions[decision].pushes)?.push(push);
        }
    }
    rest.next().is_none().then(|| DecisionBatch {
        preceding: wire.preceding.into_owned(),
        decisions,
        is_forced: wire.is_forced,
        adds: wire.adds,
    })
}

/// The rows and items that a reply hands out.
fn items_of(reply: &mut Reply) -> impl Iterator<Item = (&Bytes, &mut Bytes)> {
    let taken = match reply {
        Reply::Taken { rows, elements, .. } => Some(rows.iter().zip(elements)),
        _ => None,
    };
    (taken.into_iter().flatten()).map(|(row, (_, item))| (row, item))
}

impl DecisionBatch {
    /// The claim of a row, with the claimed version. None if the batch writes the row more than
    /// once: the item may then be in the row neither before nor after the batch.
    fn only_claim_of(&self, row: &Bytes) -> Option<(&Push, Dot)> {
        let mut writes = self.pushes().filter(|push| push.key == row);
        let only = writes.next().filter(|_| writes.next().is_none())?;
        Some((only, only.claimed()?))
    }

    /// The batch without its long popped items; none if it has no such item.
    fn without_long_items(&self) -> Option<Self> {
        let is_long_pop = |one: &LoggedDecision| {
            matches!(&one.reply, Some(Reply::Taken { elements, .. })
                if elements.iter().any(|(_, item)| item.len() >= LONG_ITEM_BYTES))
        };
        let mut short = (self.decisions.iter().any(is_long_pop)).then(|| self.clone())?;
        let mut omitted = BTreeMap::new();
        let replies = short.decisions.iter_mut().flat_map(|one| &mut one.reply);
        for (row, item) in replies.flat_map(items_of) {
            if item.len() >= LONG_ITEM_BYTES
                && let Some((claim, dot)) = self.only_claim_of(row)
            {
                omitted.insert(&claim.key, dot);
                *item = Bytes::new();
            }
        }
        for push in short
            .decisions
            .iter_mut()
            .flat_map(|one| Arc::make_mut(&mut one.pushes))
        {
            let item = omitted.get(&push.key);
            push.versions.retain(|dot, _| Some(&dot) != item);
        }
        Some(short)
    }

    /// A reply of this batch with the items that the encoding has left out. `stored` reads the row
    /// of a write from the node's copy. None if the copy lacks an item.
    pub fn with_items(
        &self,
        mut reply: Reply,
        stored: impl Fn(&Push) -> Option<Versions>,
    ) -> Option<Reply> {
        for (row, item) in items_of(&mut reply).filter(|(_, item)| item.is_empty()) {
            if let Some((claim, dot)) = self.only_claim_of(row) {
                *item = match claim.versions.get(dot) {
                    Some(version) => version.value.clone(),
                    None => stored(claim)?.get(dot)?.value.clone(),
                };
            }
        }
        Some(reply)
    }
}

impl Serialize for EntryPayload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let short;
        let wire = match self {
            Self::Decided(batch) => {
                short = batch.without_long_items();
                WirePayload::Decided(shortened(short.as_ref().unwrap_or(batch)))
            }
            Self::End => WirePayload::End,
            Self::Divide(primaries) => WirePayload::Divide(primaries.into()),
            Self::Retired(id, actors) => WirePayload::Retired(*id, Cow::Borrowed(actors)),
        };
        wire.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for EntryPayload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let misfit = || de::Error::custom("the writes of an entry do not fit together");
        Ok(match WirePayload::deserialize(deserializer)? {
            WirePayload::DecidedInFull(batch) => Self::Decided(batch),
            WirePayload::Decided(wire) | WirePayload::DecidedWithLongItems(wire) => {
                Self::Decided(completed(wire).ok_or_else(misfit)?.into())
            }
            WirePayload::End => Self::End,
            WirePayload::Divide(primaries) => Self::Divide(primaries.into_owned()),
            WirePayload::Retired(id, actors) => Self::Retired(id, actors.into_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::{Hlc, VersionVector};
    use netdb_core::codec;
    use netdb_core::object::{Version, VersionKind};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Writes to two partitions. Before one whose number is small, another actor has written.
    fn batch_of(decisions: &[Vec<(bool, u8)>]) -> Arc<DecisionBatch> {
        let mut contexts = [VersionVector::new(), VersionVector::new()];
        let mut write = |&(is_second, number): &(bool, u8)| {
            let context = &mut contexts[usize::from(is_second)];
            let mut next = |incarnation| {
                let actor = ActorId {
                    node: NodeId(u64::MAX),
                    incarnation,
                };
                let dot = next_dot(Dot {
                    actor,
                    n: context.get(actor),
                });
                context.add(dot);
                dot
            };
            if number < 3 {
                next(number.into());
            }
            Push {
                partition: PartitionId(is_second.into()),
                dot: next(1),
                key: vec![number].into(),
                versions: Versions::new(),
                context: context.clone(),
            }
        };
        let decisions = (0..).zip(decisions).map(|(number, writes)| LoggedDecision {
            ticket: Ticket {
                node: NodeId(1),
                number,
            },
            pushes: writes.iter().map(&mut write).collect::<Vec<_>>().into(),
            reply: Some(Reply::Number(number)),
        });
        Arc::new(DecisionBatch {
            decisions: decisions.collect(),
            ..DecisionBatch::default()
        })
    }

    /// The pop of a long item, and a later write to the same row or to another.
    fn long_pop(later_row: u8) -> DecisionBatch {
        let writes = [vec![(false, 9)], vec![(false, later_row)]];
        let mut batch = Arc::unwrap_or_clone(batch_of(&writes));
        let version = |value, part| Version {
            hlc: Hlc::default(),
            expire_at_ms: None,
            value,
            part,
            added: None,
        };
        let (pop, item) = (
            &mut batch.decisions[0],
            Bytes::from(vec![7; LONG_ITEM_BYTES]),
        );
        let (ticket, push) = (pop.ticket, &mut Arc::make_mut(&mut pop.pushes)[0]);
        let (actor, n) = (ActorId::default(), 1);
        let of = vec![Dot { actor, n }];
        push.versions = Versions::one(of[0], version(item.clone(), None));
        let claim = Some(Box::new(VersionKind::Claim { ticket, of }));
        push.versions.insert(push.dot, version(Bytes::new(), claim));
        pop.reply = Some(Reply::Taken {
            elements: vec![(Bytes::new(), item)],
            rows: vec![push.key.clone()],
            dot: None,
            is_emptied: false,
        });
        batch
    }

    fn decoded(bytes: &[u8]) -> Arc<DecisionBatch> {
        match codec::decode_message(bytes).unwrap() {
            EntryPayload::Decided(batch) => batch,
            other => panic!("{other:?}"),
        }
    }

    fn encoded(batch: &DecisionBatch) -> Vec<u8> {
        codec::encode(&EntryPayload::Decided(batch.clone().into())).unwrap()
    }

    #[test]
    fn a_long_popped_item_is_left_out_and_taken_from_the_copy() {
        let whole = long_pop(10);
        let (bytes, pop) = (encoded(&whole), &whole.decisions[0]);
        assert!(bytes.len() < 200, "{}", bytes.len());
        let short = decoded(&bytes);
        assert_eq!(encoded(&short), bytes);
        let reply = || short.decisions[0].reply.clone().unwrap();
        let stored = |_: &Push| Some(pop.pushes[0].versions.clone());
        assert!(short.with_items(reply(), stored) == pop.reply);
        assert_eq!(short.with_items(reply(), |_| Some(Versions::new())), None);
    }

    #[test]
    fn an_item_stays_in_an_entry_that_writes_its_row_again() {
        assert!(*decoded(&encoded(&long_pop(9))) == long_pop(9));
    }

    #[test]
    fn a_reply_of_directory_format_14_gets_its_item_from_the_claim() {
        let (whole, mut earlier) = (long_pop(10), long_pop(10));
        let reply = earlier.decisions[0].reply.as_mut().unwrap();
        items_of(reply).for_each(|(_, item)| item.clear());
        let read = decoded(&codec::encode(&(5_u8, shortened(&earlier))).unwrap());
        let reply = read.decisions[0].reply.clone().unwrap();
        assert!(read.with_items(reply, |_| None) == whole.decisions[0].reply);
    }

    proptest! {
        #[test]
        fn both_forms_come_back_and_damage_is_no_panic(
            decisions in vec(vec(any::<(bool, u8)>(), 0..90), 0..6),
            (at, byte) in any::<(prop::sample::Index, u8)>(),
        ) {
            let entry = EntryPayload::Decided(batch_of(&decisions));
            let full = codec::encode(&(0_u8, batch_of(&decisions))).unwrap();
            let mut short = codec::encode(&entry).unwrap();
            prop_assert!(full.len() < 3_000 || short.len() < full.len() / 2);
            for bytes in [&full, &short] {
                prop_assert_eq!(&codec::decode_message::<EntryPayload>(bytes).unwrap(), &entry);
            }
            *at.get_mut(&mut short) = byte;
            let _ = codec::decode_message::<EntryPayload>(&short);
        }
    }
}
