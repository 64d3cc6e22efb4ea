//! `MEMORY`: what the memory of the process is used for.

use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::monitoring::process;
use netdb_server::spec::{Arg, Args, Context, Keys, Spec, Worker};

use super::help;
use super::info::percent;
use crate::elements::{Collection, Pages};
use crate::report::record;
use crate::rows::{CommandResult, INSPECT, KEY, READ, flags, without_effect};

/// Memory that a cached row takes besides its key and value, in bytes, and that each element of a
/// set or hash takes: versions, expiry, and its place in the cache.
const ROW_OVERHEAD: u64 = 224;

/// How many elements `MEMORY USAGE` reads to estimate the others: Redis's default.
const SAMPLES_DEFAULT: u64 = 5;

/// Above this part of the machine's memory, in percent, `MEMORY DOCTOR` warns.
const MACHINE_PERCENT_MAX: u64 = 90;

const BASE: Spec = Spec::SUBCOMMAND.since("4.0.0");

pub(super) const COMMANDS: &[Spec] = &[BASE
    .command("memory", flags!())
    .subcommands(&[
        BASE.command("doctor", flags!())
            .summary("Outputs a memory problems report.")
            .run(doctor),
        help::HELP,
        BASE.command("malloc-stats", flags!())
            .summary("Says that the allocator has no statistics.")
            .run(|_, _| Ok(Value::bulk("Stats not supported for the current allocator").into())),
        BASE.command("purge", flags!())
            .summary("Accepted for compatibility: free memory goes back to the system by itself.")
            .run(without_effect),
        BASE.command("stats", flags!())
            .summary("Returns details about memory usage.")
            .run(stats),
        BASE.keys(Keys::SECOND)
            .access(&[INSPECT])
            .command("usage", READ)
            .and(flags!(NO_TOUCH))
            .args(&[KEY, Arg::option("count", "integer", "SAMPLES")])
            .summary("Estimates the memory that a key takes while all of it is cached.")
            .run(usage),
    ])
    .summary("A container for memory diagnostics commands.")];

fn usage(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let samples = match args.len() {
        3 => SAMPLES_DEFAULT,
        5 if args.is(3, "samples") => match args.integer(4)? {
            0 => u64::MAX,
            samples => u64::try_from(samples).map_err(|_| Failure::SYNTAX)?,
        },
        _ => return Err(Failure::SYNTAX),
    };
    let key = args.take(2);
    context.begin(|worker| async move {
        let describe = Request::Describe { key: key.clone() };
        let Reply::Held(Some(held)) = worker.run_part(describe).await? else {
            return Ok(Value::Null);
        };
        let key_bytes = (key.len() as u64).saturating_add(ROW_OVERHEAD);
        let Some(kind) = held.kind else {
            return Ok(Value::number(key_bytes.saturating_add(held.size)));
        };
        // The size in the summary is not used: a stream has internal elements besides its entries.
        let collection = Collection { key, kind };
        let count = collection.length(&worker).await?;
        let one = element_bytes(&worker, collection, samples).await?;
        let all = one.saturating_add(key_bytes).saturating_mul(count);
        Ok(Value::number(all))
    })
}

/// The average length of a collection's elements with their values, of at least `samples` of them.
async fn element_bytes(
    worker: &Worker,
    collection: Collection,
    samples: u64,
) -> Result<u64, Failure> {
    let (mut bytes, mut count) = (0_u64, 0_u64);
    let mut pages = Pages::of(worker, collection);
    while count < samples
        && let Some(page) = pages.next().await?
    {
        let lengths = page
            .iter()
            .map(|(element, value)| element.len() + value.len());
        bytes = bytes.saturating_add(lengths.sum::<usize>() as u64);
        count = count.saturating_add(page.len() as u64);
    }
    Ok(bytes.checked_div(count).unwrap_or_default())
}

/// `MEMORY STATS`, with those fields of Redis that netdb can fill.
fn stats(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let status = context.node.operator().status();
    let clients = context.shared.client_memory.bytes();
    let memory = process::memory();
    let (used, peak) = memory.map_or((0, 0), |memory| (memory.resident, memory.peak));
    let data = status.data_memory;

    Ok(record([
        ("peak.allocated", &peak),
        ("total.allocated", &used),
        ("clients.slaves", &0),
        ("clients.normal", &clients),
        ("keys.count", &status.keys),
        (
            "keys.bytes-per-key",
            &data.checked_div(status.keys).unwrap_or_default(),
        ),
        ("dataset.bytes", &data),
        ("dataset.percentage", &percent(data, used)),
        ("peak.percentage", &percent(used, peak)),
        ("fragmentation", &1.0),
        ("fragmentation.bytes", &0),
    ])
    .into())
}

fn doctor(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let status = context.node.operator().status();
    let mut problems = Vec::new();
    if let (Some(memory), Some(machine)) = (process::memory(), process::machine_memory())
        && memory.resident > machine / 100 * MACHINE_PERCENT_MAX
    {
        problems.push(
            "The process uses nearly all memory of the machine: start the node with a smaller \
             --memory-budget.",
        );
    }
    if context.shared.client_memory.check().is_err() {
        problems.push(
            "Clients use all memory that they may: send shorter commands, read replies faster, or \
             start the node with a larger --client-memory.",
        );
    }
    if status.disk.state == "none" && status.data_memory >= status.memory_budget() {
        problems.push(
            "The data fills --memory-budget, so commands that add data are refused: delete keys, \
             or start the node with a larger budget.",
        );
    }
    if problems.is_empty() {
        problems.push("No memory problem was found.");
    }
    Ok(Value::verbatim(problems.join("\n") + "\n").into())
}
