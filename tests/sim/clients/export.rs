//! Exports a run as a client history for the checker, which also judges real processes.
//!
//! The simulator knows exactly which writes each write replaced, which clients cannot know. So the
//! checker can decide exactly whether a write was lost, and it cross-checks the invariants.
//! `NETDB_SIM_HISTORIES=DIR` also saves each history in that directory, as lines of JSON.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::BufWriter;
use std::time::Duration;

use netdb_core::clock::{ActorId, Dot};

use crate::checker::{self, About, Answer, History, Kind, Operation, Status};
use crate::clients::history::{Outcome, Record, Value};
use crate::clients::partition_of;
use crate::plan::{self, NUMBERS};
use crate::world::World;

/// Environment variable that names the directory for histories.
const DIRECTORY: &str = "NETDB_SIM_HISTORIES";

/// The checker's verdict on the run so far. The cluster must have healed.
pub fn judge(world: &World) -> Result<(), String> {
    let history = history(world);
    if let Some(directory) = std::env::var_os(DIRECTORY) {
        let name = format!("seed-{}.jsonl", world.plan.seed);
        let file = File::create(std::path::Path::new(&directory).join(name));
        let written = file.and_then(|file| history.write(BufWriter::new(file)));
        written.map_err(|error| format!("{DIRECTORY}: {error}"))?;
    }
    match checker::check(&history).violations.first() {
        Some(violation) => Err(format!("the history checker: {violation}")),
        None => Ok(()),
    }
}

fn history(world: &World) -> History {
    let records = &world.history.records;
    // A history cannot express that a fault destroyed every copy of a write, or that a write ran twice.
    let destroyed: BTreeSet<u8> = (records
        .iter()
        .filter(|record| record.destroyed || record.is_repeated))
    .map(|record| record.operation.key)
    .collect();
    // The checker knows registers only. The invariant `numbers` checks numbers.
    let told = |key: &u8| !destroyed.contains(key) && !NUMBERS.contains(key);
    let operations = records
        .iter()
        .enumerate()
        .filter(|(_, record)| told(&record.operation.key))
        .filter_map(|(id, record)| operation(world, id, record))
        .chain(removals(world, told))
        .collect();
    History {
        about: About {
            clock_skew_us: None,
            local_reads: true,
            whole: true,
        },
        operations,
        finally: answers(world, told),
        decisions: world.ledger.calls().to_vec(),
        allowances: world.allowances(),
        ..History::default()
    }
}

fn operation(world: &World, id: usize, record: &Record) -> Option<Operation> {
    let asked = &record.operation;
    let status = match record.outcome {
        Outcome::Ok => Status::Ok,
        Outcome::Unknown | Outcome::Unconfirmed => Status::Indeterminate,
        Outcome::Refused => Status::Failed,
    };
    let kind = match asked.kind {
        kind if kind.is_put() => Kind::Put,
        kind if kind.is_write() => Kind::Delete,
        _ => Kind::Get,
    };
    // The write was not refused but has no dot: it had nothing to do, or it was never executed.
    if kind != Kind::Get && record.dot.is_none() && status != Status::Failed {
        return None;
    }
    let replaced = record.dot.map(|dot| replaced_by(world, dot, asked.key));
    Some(Operation {
        session: asked.node as u32,
        node: match (asked.kind, record.served) {
            // A quorum read combines several nodes, so it is no evidence of what one node knows.
            (plan::Kind::GetQuorum, _) | (_, None) => format!("those of operation {id}"),
            (_, Some(opening)) => name_of(opening),
        },
        key: key_name(asked.key),
        kind,
        value: (kind == Kind::Put).then(|| name(id as Value)),
        replaced: replaced.filter(|_| kind != Kind::Get),
        read: record.read.iter().copied().map(name).collect(),
        status,
        start_us: micros(record.began),
        end_us: micros(record.ended.unwrap_or(world.now)),
    })
}

fn replaced_by(world: &World, dot: Dot, key: u8) -> Vec<String> {
    let past = world.ghost.past(dot);
    let issues = past.filter_map(|dot| world.ghost.issued.get(&dot));
    let values = issues.filter_map(|issue| issue.value.filter(|_| issue.key == key));
    values.map(name).collect()
}

/// The decisions with which primaries have removed what a plain write overlapped with. No client
/// knows when they happened.
fn removals(world: &World, told: impl Fn(&u8) -> bool) -> impl Iterator<Item = Operation> {
    world.decided.iter().filter_map(move |dot| {
        let issue = world.ghost.issued.get(dot)?;
        (issue.value.is_none() && told(&issue.key)).then(|| Operation {
            session: u32::MAX,
            node: format!("the primary of {dot:?}"),
            key: key_name(issue.key),
            kind: Kind::Delete,
            value: None,
            replaced: Some(replaced_by(world, *dot, issue.key)),
            read: Vec::new(),
            status: Status::Indeterminate,
            start_us: 0,
            end_us: micros(world.now),
        })
    })
}

/// The final answers of the owners, for every exported key.
fn answers(world: &World, told: impl Fn(&u8) -> bool) -> Vec<Answer> {
    let mut answers = Vec::new();
    for ((_, partition), mut replica) in world.replicas() {
        // A node without a complete copy does not answer clients.
        if !replica.is_whole {
            continue;
        }
        for key in world.plan.profile.registers().filter(&told) {
            if partition_of(key).0 == partition {
                let versions = replica.objects.remove(&key).unwrap_or_default();
                answers.push(Answer {
                    node: name_of(replica.opening),
                    key: key_name(key),
                    values: versions.into_values().map(name).collect(),
                });
            }
        }
    }
    answers
}

/// A node that restarts, or becomes an owner again, may have less data than before. So each opening
/// of a partition gets its own name.
fn name_of(opening: ActorId) -> String {
    format!("{opening:?}")
}

fn key_name(key: u8) -> String {
    format!("key{key}")
}

fn name(value: Value) -> String {
    value.to_string()
}

fn micros(at: Duration) -> u64 {
    at.as_micros() as u64
}
