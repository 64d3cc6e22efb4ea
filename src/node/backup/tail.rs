//! Encoding of the counts and the clock with which a partition ends in a backup.

use std::collections::BTreeMap;

use bytes::Buf;
use netdb_core::clock::{ACTORS_MAX, COUNTER_MAX, Clock, ClockError, Entry, RUNS_MAX, RunSet};

use super::Tail;
use super::error::Flaw;
use super::number::{check_end, put_count, put_number, take_count, take_number};
use super::payload::{actor, put_actor};

/// Encodes the last piece of a partition.
pub fn encode_tail(tail: &Tail) -> Vec<u8> {
    let mut out = Vec::new();
    put_number(&mut out, tail.rows);
    put_number(&mut out, tail.versions);
    put_count(&mut out, tail.clock.len());
    for (actor, entry) in tail.clock.entries() {
        put_actor(&mut out, actor);
        put_number(&mut out, entry.base());
        out.push(u8::from(entry.is_closed()));
        put_count(&mut out, entry.above().len());
        let mut before = entry.base();
        for (start, last) in entry.above().iter() {
            put_number(&mut out, start - before);
            put_number(&mut out, last - start);
            before = last;
        }
    }
    out
}

/// Decodes the last piece of a partition.
///
/// # Errors
/// If the bytes are invalid.
pub fn decode_tail(mut bytes: &[u8]) -> Result<Tail, Flaw> {
    const ENTRY_BYTES_MIN: usize = 19;
    let fields = &mut bytes;
    let (rows, versions) = (take_number(fields)?, take_number(fields)?);
    let count = take_count(fields, "actors", ACTORS_MAX, ENTRY_BYTES_MIN)?;
    let mut entries = BTreeMap::new();
    let mut runs_left = RUNS_MAX;
    for _ in 0..count {
        let actor = actor(fields)?;
        let entry = entry(fields, &mut runs_left)?;
        if entries.keys().next_back() >= Some(&actor) {
            return Err(Flaw::Order("actors"));
        }
        entries.insert(actor, entry);
    }
    check_end(fields)?;
    Ok(Tail {
        rows,
        versions,
        clock: Clock::try_from(entries)?,
    })
}

fn entry(fields: &mut &[u8], runs_left: &mut usize) -> Result<Entry, Flaw> {
    let base = take_number(fields)?;
    if base > COUNTER_MAX {
        return Err(ClockError::Counter.into());
    }
    let closed = match fields.try_get_u8()? {
        0 => false,
        1 => true,
        _ => return Err(Flaw::Number),
    };
    let count = take_count(fields, "runs", *runs_left, 2)?;
    *runs_left -= count;
    let mut runs = RunSet::new();
    let mut before = base;
    for _ in 0..count {
        let (gap, more) = (take_number(fields)?, take_number(fields)?);
        let start = before.saturating_add(gap);
        let last = start.saturating_add(more);
        if last > COUNTER_MAX {
            return Err(ClockError::Counter.into());
        }
        if gap < 2 {
            return Err(Flaw::Order("runs"));
        }
        runs.insert_run(start, last);
        before = last;
    }
    let mut entry = Entry::up_to(base);
    entry.join(&Entry::of_runs(&runs));
    if closed {
        if count > 0 {
            return Err(Flaw::Order("runs"));
        }
        entry.close();
    }
    Ok(entry)
}
