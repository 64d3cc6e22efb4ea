//! Translates payloads of `DUMP` between the format of Redis and netdb's own, in which keys are read and
//! written.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Score, StreamFields, StreamId};
use netdb_node::change::SetExpiry;
use netdb_node::{GroupImage, StreamImage};
use netdb_resp::rdb::{
    RdbError, RdbGroup, RdbId, RdbPart, RdbPayload, RdbPending, RdbValue, whole_payload_of,
};
use netdb_server::failure::Failure;
use netdb_server::spec::{Args, ReplyMemory};

use crate::generic::payload::{Dump, Payload, PayloadError, split_timed};

/// Whether the payload of a `RESTORE` is one of Redis.
pub(crate) fn is_of_redis(args: &Args) -> bool {
    RdbPayload::open(args.bytes(3)).is_some()
}

/// The same value for a Redis; none if its format cannot hold all of it.
pub(in crate::generic) fn for_redis(own: &Payload) -> Option<Bytes> {
    let whole = own.value();
    let elements = own.elements().map_while(Result::ok);
    let elements = elements.map(|(name, value)| (whole.slice_ref(name), whole.slice_ref(value)));
    let parts = match own.kind {
        None => vec![RdbPart::Text(own.value())],
        Some(CollectionKind::List) => elements.map(|(_, item)| RdbPart::Item(item)).collect(),
        Some(CollectionKind::Set) => elements.map(|(name, _)| RdbPart::Member(name)).collect(),
        Some(CollectionKind::SortedSet) => {
            let scored = |(name, score): (_, Bytes)| {
                Some(RdbPart::Scored(name, Score::of_value(&score)?.get()))
            };
            elements.map(scored).collect::<Option<_>>()?
        }
        Some(CollectionKind::Hash) => elements
            .map(|one| field(one, own.is_timed))
            .collect::<Option<_>>()?,
        Some(CollectionKind::Stream) => parts_of(StreamImage::of(&mut Vec::from_iter(elements))?),
    };
    let mut value = RdbValue::default();
    value.extend(parts).ok()?;
    whole_payload_of(&value)
}

fn field((name, value): (Bytes, Bytes), is_timed: bool) -> Option<RdbPart> {
    Some(
        match is_timed.then(|| split_timed(&value)).transpose().ok()? {
            None => RdbPart::Field(name, value, None),
            Some((text, SetExpiry::At(at_ms))) => {
                RdbPart::Field(name, value.slice_ref(text), Some(at_ms))
            }
            Some((text, _)) => RdbPart::Field(name, value.slice_ref(text), None),
        },
    )
}

fn parts_of(stream: StreamImage) -> Vec<RdbPart> {
    let id = |id: StreamId| (id.ms, id.number);
    let entries = stream.entries.into_iter();
    let mut parts = Vec::from_iter(
        entries.map(|(at, fields)| RdbPart::Entry(id(at), fields.words().collect())),
    );
    parts.push(RdbPart::Stream {
        last: id(stream.last),
        deleted: id(stream.deleted),
        added: stream.added,
    });
    for (name, own) in stream.groups {
        let mut group = RdbGroup {
            name,
            last: id(own.last),
            read: own.read,
            ..RdbGroup::default()
        };
        for (name, (seen_ms, active_ms)) in own.consumers {
            group
                .active
                .extend((active_ms != Some(seen_ms)).then(|| (name.clone(), active_ms)));
            group.consumers.insert(name, seen_ms);
        }
        for (at, (consumer, delivered_ms, deliveries)) in own.pending {
            group.pending.insert(
                id(at),
                RdbPending {
                    consumer,
                    delivered_ms,
                    deliveries,
                },
            );
        }
        parts.push(RdbPart::Group(group.into()));
    }
    parts
}

/// The value in a payload of Redis. What it unfolds to counts as the client's `memory`.
pub(in crate::generic) fn from_redis(
    mut foreign: RdbPayload<'_>,
    memory: &ReplyMemory,
) -> Result<Payload, Failure> {
    let (is_timed, id) = (foreign.has_field_expiry(), |(ms, number): RdbId| StreamId {
        ms,
        number,
    });
    let (mut dump, mut stream, mut bytes) = (None, StreamImage::default(), 0);
    while let Some(parts) = foreign.next_parts().map_err(refusal)? {
        for part in parts {
            let own = dump.get_or_insert_with(|| begun_for(&part, is_timed));
            bytes += if matches!(part, RdbPart::Entry(..) | RdbPart::Group(_)) {
                part.weight()
            } else {
                0
            };
            memory.resize(bytes + own.len())?;
            match part {
                RdbPart::Text(value) => own.put_value(&value),
                RdbPart::Item(item) => own.put_element(&[], &item),
                RdbPart::Member(name) => own.put_element(&name, &[]),
                RdbPart::Scored(name, score) => own.put_element(
                    &name,
                    &Score::new(score).ok_or(PayloadError::Malformed)?.to_value(),
                ),
                RdbPart::Field(name, value, _) if !is_timed => own.put_element(&name, &value),
                RdbPart::Field(name, value, end) => own.put_timed(
                    &name,
                    &value,
                    end.map_or(SetExpiry::Never, |ms| SetExpiry::At(ms.max(1))),
                ),
                RdbPart::Entry(at, words) => {
                    drop(stream.entries.insert(id(at), StreamFields::of(&words)))
                }
                RdbPart::Stream {
                    last,
                    deleted,
                    added,
                } => (stream.last, stream.deleted, stream.added) = (id(last), id(deleted), added),
                RdbPart::Group(group) => {
                    let RdbGroup {
                        name,
                        last,
                        read,
                        consumers,
                        active,
                        pending,
                    } = *group;
                    let times = |name: &Bytes, seen_ms| {
                        (seen_ms, *active.get(name).unwrap_or(&Some(seen_ms)))
                    };
                    let consumers = consumers
                        .iter()
                        .map(|(name, ms)| (name.clone(), times(name, *ms)))
                        .collect();
                    let pending = pending
                        .into_iter()
                        .map(|(at, one)| (id(at), (one.consumer, one.delivered_ms, one.deliveries)))
                        .collect();
                    stream.groups.insert(
                        name,
                        GroupImage {
                            last: id(last),
                            read,
                            consumers,
                            pending,
                        },
                    );
                }
            }
        }
    }
    let mut dump = dump.ok_or(PayloadError::Malformed)?;
    if dump.is_of(CollectionKind::Stream) {
        stream.put_elements(|name, value| dump.put_element(name, value))?;
    }
    Ok(Payload::open(&dump.seal())?)
}

fn begun_for(first: &RdbPart, is_timed: bool) -> Dump {
    Dump::of(match first {
        RdbPart::Field(..) if is_timed => return Dump::of_timed(),
        RdbPart::Text(_) => None,
        RdbPart::Item(_) => Some(CollectionKind::List),
        RdbPart::Member(_) => Some(CollectionKind::Set),
        RdbPart::Scored(..) => Some(CollectionKind::SortedSet),
        RdbPart::Field(..) => Some(CollectionKind::Hash),
        RdbPart::Entry(..) | RdbPart::Stream { .. } | RdbPart::Group(_) => {
            Some(CollectionKind::Stream)
        }
    })
}

/// What a client is told of a payload that cannot be read.
pub(super) fn refusal(error: RdbError) -> Failure {
    match error {
        RdbError::Refused(words) => Failure::new(words),
        RdbError::TooMuch(..) | RdbError::Unsupported(_) => {
            Failure::err(format!("{}: {error}", PayloadError::Malformed))
        }
        _ => PayloadError::Malformed.into(),
    }
}
