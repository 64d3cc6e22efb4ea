//! HyperLogLog: counts distinct elements in at most 12 KiB, with a standard error of 0.81 %.
//!
//! The value is the string that Redis stores: clients can `GET` and `SET` it, and move it between
//! both systems. It has 16,384 registers. An element belongs to one of them by its hash, and the
//! register holds the longest run of zeros that followed in any of the hashes.
//!
//! A write stores all registers again, so it would bring back a value that is deleted meanwhile. The
//! primary therefore runs the writes, as far as that is cheap. Elsewhere, as in a split, they are plain.
//! Counters merge by the larger value of each register. So every command merges all concurrent values of
//! a key, and a write replaces exactly the values that it has merged.

mod registers;

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::primary::LaterProgram;
use netdb_server::spec::{Arg, Args, Context, Keys, Pace, Pipelining, Spec, Worker};

use self::registers::{Registers, is_counted_in, is_sparse};
use crate::rows::{ADD, ADD_FAST, CommandResult, INSERT, KEY, READ, READ_VALUE, flags};
use crate::strings::values;

const BASE: Spec = Spec {
    group: "hyperloglog",
    since: "2.8.9",
    ..values::BASE
};

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("pfadd", ADD_FAST)
        .args(&[KEY, Arg::new("element", "string").optional().multiple()])
        .summary("Adds elements to a HyperLogLog key. Creates the key if it doesn't exist.")
        .access(&[INSERT])
        .and(flags!(REPEATABLE))
        .pipelined(|_| Pipelining::Coalesces)
        .run(add),
    BASE.command("pfcount", READ)
        .access(&[&["RW", "access"]])
        .args(&[KEY.multiple()])
        .summary(
            "Returns the approximated cardinality of the set(s) observed by the HyperLogLog \
             key(s).",
        )
        .keys(Keys::ALL)
        .run(count),
    BASE.command("pfmerge", ADD)
        .args(&[
            Arg::new("destkey", "key"),
            Arg::new("sourcekey", "key").optional().multiple(),
        ])
        .summary("Merges one or more HyperLogLog values into a single key.")
        .keys(Keys::ALL)
        .access(&[&["RW", "access", "insert"], READ_VALUE])
        .and(flags!(RATHER_AS_ONE | REPEATABLE))
        .run(merge),
];

fn add(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (worker, key) = (context.worker(), args.take(1));
    let program = LaterProgram::of(context, &key);
    let work = |key, calls| add_each(worker, program, key, calls);
    Ok((context.session.gathering).run("pfadd", key, args.take_from(2), work))
}

/// Adds the elements of several calls with one write.
async fn add_each(
    worker: Worker,
    program: Option<LaterProgram>,
    key: Bytes,
    calls: Vec<Vec<Bytes>>,
) -> Result<Vec<Value>, Failure> {
    let stored = StoredSketch::read(&worker, &key).await?;
    // Most elements change no register of a large counter, so this check avoids decoding it.
    if let [value] = &stored.values[..]
        && calls.iter().all(|elements| is_counted_in(value, elements))
    {
        return Ok(vec![Value::Integer(0); calls.len()]);
    }
    let (registers, changes) = added(&stored.values, &calls)?;
    if !changes.contains(&true) {
        return Ok(vec![Value::Integer(0); calls.len()]);
    }
    let decided = match program {
        Some(program) => add_on_primary(program, &key, &calls).await?,
        None => None,
    };
    if decided.is_none() {
        stored.replace(&worker, &key, &registers).await?;
    }
    // The primary publishes the event of its one write.
    let told = usize::from(decided.is_some());
    let changes = decided.unwrap_or(changes);
    for _ in changes.iter().filter(|is_changed| **is_changed).skip(told) {
        worker.tell_of(None, "pfadd", &key);
    }
    Ok(changes.into_iter().map(Value::number).collect())
}

/// Returns for each call whether it has changed the counter; none if the write is to be a plain one.
async fn add_on_primary(
    program: LaterProgram,
    key: &Bytes,
    calls: &[Vec<Bytes>],
) -> Result<Option<Vec<bool>>, Failure> {
    let command = |name| vec![Bytes::from_static(name), key.clone()];
    let add = [command(b"PFADD"), calls.concat()].concat();
    if calls.len() == 1 {
        let replies = program.run(vec![add]).await?;
        return Ok(replies.map(|replies| vec![replies == [Value::Integer(1)]]));
    }
    // The value before the write tells the reply to each call.
    let Some(replies) = program.run(vec![command(b"GET"), add]).await? else {
        return Ok(None);
    };
    let before = replies.into_iter().find_map(|reply| match reply {
        Value::Bulk(before) => Some(before),
        _ => None,
    });
    Ok(Some(added(before.as_slice(), calls)?.1))
}

/// The registers of a key with these values after some calls, and whether each call has changed them.
fn added(values: &[Bytes], calls: &[Vec<Bytes>]) -> Result<(Registers, Vec<bool>), Failure> {
    let (mut registers, mut is_new) = (registers_of(values)?, values.is_empty());
    let mut changes = Vec::with_capacity(calls.len());
    for elements in calls {
        let mut is_changed = std::mem::take(&mut is_new);
        for element in elements {
            is_changed |= registers.add(element);
        }
        changes.push(is_changed);
    }
    Ok((registers, changes))
}

fn count(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let keys = args.take_from(1);
    context.begin(|worker| async move {
        let all = merged(&worker, &keys).await?;
        Ok(Value::Integer(all.estimate()))
    })
}

fn merge(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (key, sources) = (args.take(1), args.take_from(2));
    context.begin(|worker| async move {
        let others = merged(&worker, &sources).await?;
        let stored = StoredSketch::read(&worker, &key).await?;
        let mut registers = registers_of(&stored.values)?;
        if registers.merge(&others) || stored.values.is_empty() {
            stored.replace(&worker, &key, &registers).await?;
            worker.tell_of(None, "pfadd", &key);
        }
        Ok(Value::ok())
    })
}

/// The registers of several keys together.
async fn merged(worker: &Worker, keys: &[Bytes]) -> Result<Registers, Failure> {
    let mut all = Registers::default();
    let mut pace = Pace::begin();
    for key in keys {
        pace.step().await;
        all.merge(&registers_of(
            &StoredSketch::read(worker, key).await?.values,
        )?);
    }
    Ok(all)
}

/// All concurrent values of a key, and what a write needs to replace exactly them.
struct StoredSketch {
    values: Vec<Bytes>,
    expire_at_ms: Option<u64>,
    context: VersionVector,
}

impl StoredSketch {
    async fn read(worker: &Worker, key: &Bytes) -> Result<Self, Failure> {
        let inspect = Request::Inspect { key: key.clone() };
        let Reply::Object(object) = worker.run_part(inspect).await? else {
            return Err(Failure::NO_HYPERLOGLOG);
        };
        let wall_ms = worker.node().wall_ms();
        let values = object.versions.values_at(wall_ms);
        if values.is_empty() {
            // Fails if the key holds another type: `Inspect` sees only values.
            worker.run_part(Request::Get { key: key.clone() }).await?;
        }
        let shown = object.versions.value_at(wall_ms);
        Ok(Self {
            values: values.iter().map(|of| of.value.clone()).collect(),
            expire_at_ms: shown.and_then(|version| version.expire_at_ms),
            context: object.context,
        })
    }

    async fn replace(self, worker: &Worker, key: &Bytes, with: &Registers) -> Result<(), Failure> {
        let write = Request::Replace {
            key: key.clone(),
            value: with.encode(),
            context: Arc::new(self.context),
            expire_at_ms: self.expire_at_ms,
        };
        worker.run_part(write).await?;

        Ok(())
    }
}

/// The registers of all values together.
fn registers_of(values: &[Bytes]) -> Result<Registers, Failure> {
    let decode = |value: &Bytes| Registers::decode(value).ok_or_else(|| refusal(value));
    let mut each = values.iter().map(decode);
    let mut all = each.next().transpose()?.unwrap_or_default();
    for other in each {
        all.merge(&other?);
    }
    Ok(all)
}

/// The error for a value that cannot be decoded. As in Redis, a header of the sparse encoding makes
/// it a corrupted HyperLogLog, not a wrong type.
fn refusal(value: &[u8]) -> Failure {
    if is_sparse(value) {
        Failure::new("INVALIDOBJ Corrupted HLL object detected")
    } else {
        Failure::NO_HYPERLOGLOG
    }
}
