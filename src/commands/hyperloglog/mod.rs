//! HyperLogLog: counts distinct elements in at most 12 KiB, with a standard error of 0.81 %.
//!
//! The value is the string that Redis stores: clients can `GET` and `SET` it, and move it between
//! both systems. It has 16,384 registers. An element belongs to one of them by its hash, and the
//! register holds the longest run of zeros that followed in any of the hashes.
//!
//! Counters merge by the larger value of each register. So every command merges all concurrent
//! values of a key, and a write replaces exactly the values that it has merged: elements that two
//! nodes add at the same time all count.

mod registers;

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Keys, Pace, Spec, Worker};

use self::registers::{Registers, is_counted_in, is_sparse};
use crate::rows::{ADD, ADD_FAST, CommandResult, INSERT, KEY, READ, READ_VALUE};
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
        .run(merge),
];

fn add(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let worker = context.worker();
    let work = |key, calls| add_each(worker, key, calls);
    Ok((context.session.gathering).run("pfadd", args.take(1), args.take_from(2), work))
}

/// Adds the elements of several calls with one write.
async fn add_each(
    worker: Worker,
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
    let (mut registers, mut is_new) = (stored.registers()?, stored.values.is_empty());
    let (mut replies, mut changes) = (Vec::with_capacity(calls.len()), 0);
    for elements in &calls {
        let mut is_changed = std::mem::take(&mut is_new);
        for element in elements {
            is_changed |= registers.add(element);
        }
        changes += usize::from(is_changed);
        replies.push(Value::number(is_changed));
    }
    if changes > 0 {
        stored.replace(&worker, &key, &registers).await?;
    }
    for _ in 0..changes {
        worker.tell_of(None, "pfadd", &key);
    }
    Ok(replies)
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
        let mut registers = stored.registers()?;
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
        all.merge(&StoredSketch::read(worker, key).await?.registers()?);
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

    /// The registers of all values together.
    fn registers(&self) -> Result<Registers, Failure> {
        let decode = |value: &Bytes| Registers::decode(value).ok_or_else(|| refusal(value));
        let mut each = self.values.iter().map(decode);
        let mut all = each.next().transpose()?.unwrap_or_default();
        for other in each {
            all.merge(&other?);
        }
        Ok(all)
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

/// The error for a value that cannot be decoded. As in Redis, a header of the sparse encoding makes
/// it a corrupted HyperLogLog, not a wrong type.
fn refusal(value: &[u8]) -> Failure {
    if is_sparse(value) {
        Failure::new("INVALIDOBJ Corrupted HLL object detected")
    } else {
        Failure::NO_HYPERLOGLOG
    }
}
