//! Encoding of rows in backups.
//!
//! It does not use the codec of messages: messages between nodes may change with every version, but
//! a file must stay readable for years.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use netdb_core::clock::{
    ACTORS_MAX, ActorId, COUNTER_MAX, ClockError, Dot, Hlc, NodeId, VersionVector,
};
use netdb_core::object::{
    CollectionKind, Decimal, Name, ROW_NAME_BYTES_MAX, Row, SIBLINGS_MERGED_MAX, Score, StoredHead,
    Ticket, VALUE_BYTES_CEILING, Version, VersionKind, Versions,
};

use super::error::Flaw;
use super::number::{
    check_end, put_bytes, put_count, put_number, take_bytes, take_count, take_number,
};

/// Maximum number of rows in one piece. A piece is cut after about 256 KiB, so real pieces have far
/// fewer. It limits how much memory a piece with only short rows makes the reader allocate.
const ROWS_MAX: usize = 65_536;

/// Maximum number of versions and context entries in one piece, for the same reason. One row may
/// have thousands of either.
const ENTRIES_MAX: usize = 4 * ROWS_MAX;

/// Encodes some rows of a partition.
pub fn encode_rows(rows: &[(Bytes, Row)]) -> Vec<u8> {
    let mut named = BTreeSet::new();
    for (_, row) in rows {
        for (dot, version) in row.versions.iter() {
            let epoch = version.part.as_deref().and_then(VersionKind::epoch);
            let claimed = version.claim().into_iter().flat_map(|(_, of)| of).copied();
            named.extend(claimed.chain(epoch).chain([dot]).map(|dot| dot.actor));
        }
        named.extend(row.residual.iter().map(|(actor, _)| actor));
    }
    let (table, mut out) = (Vec::from_iter(named), Vec::new());
    put_count(&mut out, table.len());
    for actor in &table {
        put_actor(&mut out, *actor);
    }
    let put_dot = |out: &mut Vec<u8>, dot: Dot| {
        put_count(out, table.partition_point(|actor| *actor < dot.actor));
        put_number(out, dot.n);
    };
    put_count(&mut out, rows.len());
    for (key, row) in rows {
        put_bytes(&mut out, key);
        put_count(&mut out, row.versions.len());
        for (dot, version) in row.versions.iter() {
            put_dot(&mut out, dot);
            out.put_u64_le(version.hlc.0);
            out.push(flags(key, version));
            if let Some(at_ms) = version.expire_at_ms {
                put_number(&mut out, at_ms);
            }
            if let Some(added) = version.added {
                out.put_u64_le(added.0);
            }
            put_bytes(&mut out, &version.value);
            if let Some(part) = &version.part {
                put_part(&mut out, part, put_dot);
            }
        }
        put_count(&mut out, row.residual.len());
        for (actor, n) in row.residual.iter() {
            put_dot(&mut out, Dot { actor, n });
        }
    }
    out
}

/// Decodes rows.
///
/// # Errors
/// If the bytes are invalid.
pub fn decode_rows(mut bytes: &[u8]) -> Result<Vec<(Bytes, Row)>, Flaw> {
    const ACTOR_BYTES: usize = 16;
    const ROW_BYTES_MIN: usize = 5;
    let fields = &mut bytes;
    let count = take_count(fields, "actors", ACTORS_MAX, ACTOR_BYTES)?;
    let mut actors = Vec::with_capacity(count);
    for _ in 0..count {
        actors.push(actor(fields)?);
    }
    if !actors.is_sorted_by(|left, right| left < right) {
        return Err(Flaw::Order("actors"));
    }
    let count = take_count(fields, "rows", ROWS_MAX, ROW_BYTES_MIN)?;
    let mut rows = Vec::with_capacity(count);
    let mut entries = ENTRIES_MAX;
    for _ in 0..count {
        let key = take_bytes(fields, "key", ROW_NAME_BYTES_MAX)?;
        let versions = versions(fields, &actors, &mut entries)?;
        let residual = residual(fields, &actors, &mut entries)?;
        if versions.is_empty() && residual.is_empty() {
            return Err(Flaw::EmptyRow);
        }
        rows.push((Bytes::copy_from_slice(key), Row { versions, residual }));
    }
    check_end(fields)?;
    Ok(rows)
}

fn versions(fields: &mut &[u8], actors: &[ActorId], entries: &mut usize) -> Result<Versions, Flaw> {
    const VERSION_BYTES_MIN: usize = 12;
    let limit = SIBLINGS_MERGED_MAX.min(*entries);
    let count = take_count(fields, "versions", limit, VERSION_BYTES_MIN)?;
    *entries -= count;
    let mut versions = Vec::with_capacity(count);
    for _ in 0..count {
        let dot = dot(fields, actors)?;
        let hlc = Hlc(fields.try_get_u64_le()?);
        let flags = fields.try_get_u8()?;
        let expire_at_ms = (flags & ENDS != 0)
            .then(|| take_number(fields))
            .transpose()?;
        let has_added = flags & (ADDED | ORDERED) == ADDED;
        let added = has_added
            .then(|| fields.try_get_u64_le().map(Hlc))
            .transpose()?;
        let value = Bytes::copy_from_slice(take_bytes(fields, "value", VALUE_BYTES_CEILING)?);
        let part = match flags & ORDERED {
            0 => part(fields, actors, flags & !ADDED)?,
            _ => ordered_part(fields, actors, flags & !ORDERED, entries)?,
        };
        let version = Version {
            hlc,
            expire_at_ms,
            value,
            part: part.map(Box::new),
            added,
        };
        versions.push((dot, version));
    }
    Versions::try_from(versions).map_err(|_| Flaw::Order("versions"))
}

/// Flags of a version: it expires; it is the base of a counter, or a sum; the write that created
/// the counter is known; the counter or the key's elements expire; elements are deleted.
const ENDS: u8 = 1;
const BASE: u8 = 2;
const SUM: u8 = 4;
const EPOCH: u8 = 8;
const COUNTER_ENDS: u8 = 16;
const END: u8 = 32;

/// The version is the head of a string with pages.
const PAGED: u8 = BASE | END;

/// The version belongs to a list or a sorted set.
const ORDERED: u8 = 64;
const CLAIM: u8 = 128;

/// Without [`ORDERED`], the bit of a claim means that the version says when its element was added.
const ADDED: u8 = CLAIM;

fn flags(key: &[u8], version: &Version) -> u8 {
    let flag = |flag, is_set| if is_set { flag } else { 0 };
    let part = version.part.as_deref();
    let kind = match part {
        None => 0,
        Some(VersionKind::Base { .. }) => BASE,
        Some(VersionKind::Sum { .. } | VersionKind::Increase { .. }) => SUM,
        Some(VersionKind::End { .. }) => END,
        Some(VersionKind::Claim { .. }) => CLAIM,
        Some(VersionKind::Paged(_)) => PAGED,
    };
    let is_ordered =
        CollectionKind::ordered_of(key).is_some() && Name::collection_of(key).is_some();
    let counter_ends = part.and_then(VersionKind::ends_at_ms).is_some();
    kind | flag(ENDS, version.expire_at_ms.is_some())
        | flag(ORDERED, is_ordered)
        | flag(ADDED, version.added.is_some())
        | flag(EPOCH, part.and_then(VersionKind::epoch).is_some())
        | flag(COUNTER_ENDS, counter_ends)
}

fn put_part(out: &mut Vec<u8>, part: &VersionKind, put_dot: impl Fn(&mut Vec<u8>, Dot)) {
    if let Some(epoch) = part.epoch() {
        put_dot(out, epoch);
    }
    if let Some(at_ms) = part.ends_at_ms() {
        put_number(out, at_ms);
    }
    match part {
        VersionKind::Base { .. } => {}
        VersionKind::Paged(head) => {
            let (generation, flags, length, _) = StoredHead::from(*head);
            out.put_u64_le(generation);
            out.put_u32_le(length);
            out.push(flags);
        }
        VersionKind::Sum { sum, .. } => out.put_i128_le(sum.units()),
        VersionKind::End { gone_before_ms, .. } => put_number(out, *gone_before_ms),
        VersionKind::Increase { sum, beside, .. } => {
            out.put_f64_le(sum.get());
            out.put_f64_le(beside.get());
        }
        VersionKind::Claim { ticket, of } => {
            out.put_u64_le(ticket.node.0);
            out.put_u64_le(ticket.number);
            put_count(out, of.len());
            for dot in of {
                put_dot(out, *dot);
            }
        }
    }
}

fn part(fields: &mut &[u8], actors: &[ActorId], flags: u8) -> Result<Option<VersionKind>, Flaw> {
    let kind = flags & (BASE | SUM | END);
    let all = ENDS | BASE | SUM | EPOCH | COUNTER_ENDS | END;
    if kind == 0 && flags & !ENDS == 0 {
        return Ok(None);
    }
    let is_known = kind.is_power_of_two() || kind == PAGED;
    if !is_known || flags & !all != 0 || kind & END != 0 && flags & EPOCH != 0 {
        return Err(Flaw::Number);
    }
    let epoch = (flags & EPOCH != 0)
        .then(|| dot(fields, actors))
        .transpose()?;
    let ends_at_ms = (flags & COUNTER_ENDS != 0)
        .then(|| take_number(fields))
        .transpose()?;
    Ok(Some(match kind {
        BASE => VersionKind::Base { epoch, ends_at_ms },
        PAGED => {
            let (generation, length) = (fields.try_get_u64_le()?, fields.try_get_u32_le()?);
            VersionKind::Paged((generation, fields.try_get_u8()?, length, ends_at_ms).into())
        }
        END => VersionKind::End {
            gone_before_ms: take_number(fields)?,
            ends_at_ms,
        },
        _ => VersionKind::Sum {
            epoch,
            sum: Decimal::of_units(fields.try_get_i128_le()?),
            ends_at_ms,
        },
    }))
}

fn ordered_part(
    fields: &mut &[u8],
    actors: &[ActorId],
    flags: u8,
    entries: &mut usize,
) -> Result<Option<VersionKind>, Flaw> {
    match flags {
        0 => Ok(None),
        CLAIM => {
            let ticket = Ticket {
                node: NodeId(fields.try_get_u64_le()?),
                number: fields.try_get_u64_le()?,
            };
            let count = take_count(
                fields,
                "claimed versions",
                SIBLINGS_MERGED_MAX.min(*entries),
                2,
            )?;
            *entries -= count;
            let of = (0..count)
                .map(|_| dot(fields, actors))
                .collect::<Result<_, _>>()?;
            Ok(Some(VersionKind::Claim { ticket, of }))
        }
        _ if flags & !EPOCH == SUM => {
            let epoch = (flags & EPOCH != 0)
                .then(|| dot(fields, actors))
                .transpose()?;
            let mut score = || Score::new(fields.try_get_f64_le()?).ok_or(Flaw::Number);
            let (sum, beside) = (score()?, score()?);
            Ok(Some(VersionKind::Increase { epoch, sum, beside }))
        }
        _ => Err(Flaw::Number),
    }
}

fn residual(
    fields: &mut &[u8],
    actors: &[ActorId],
    entries: &mut usize,
) -> Result<VersionVector, Flaw> {
    let count = take_count(fields, "context entries", ACTORS_MAX.min(*entries), 2)?;
    *entries -= count;
    let mut vector = VersionVector::new();
    for _ in 0..count {
        let dot = dot(fields, actors)?;
        if vector.get(dot.actor) > 0 {
            return Err(Flaw::Order("context entries"));
        }
        vector.add(dot);
    }
    Ok(vector)
}

fn dot(fields: &mut &[u8], actors: &[ActorId]) -> Result<Dot, Flaw> {
    let index = take_number(fields)?;
    let place = usize::try_from(index).unwrap_or(usize::MAX);
    let actor = *actors.get(place).ok_or(Flaw::NoActor(index))?;
    let n = take_number(fields)?;
    if (1..=COUNTER_MAX).contains(&n) {
        Ok(Dot { actor, n })
    } else {
        Err(ClockError::Counter.into())
    }
}

pub(super) fn put_actor(out: &mut Vec<u8>, actor: ActorId) {
    out.put_u64_le(actor.node.0);
    out.put_u64_le(actor.incarnation);
}

pub(super) fn actor(fields: &mut &[u8]) -> Result<ActorId, Flaw> {
    Ok(ActorId {
        node: NodeId(fields.try_get_u64_le()?),
        incarnation: fields.try_get_u64_le()?,
    })
}
