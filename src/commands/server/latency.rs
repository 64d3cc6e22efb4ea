//! `LATENCY`: how long commands take, and when some took long.

use netdb_resp::Value;
use netdb_server::failure::quoted;
use netdb_server::monitoring::{CommandTimes, SAMPLES_MAX};
use netdb_server::spec::{Arg, Args, Context, Spec};

use super::help;
use crate::options::has_word;
use crate::refusal::bail;
use crate::report::{array_of, map_of, record, tuple};
use crate::rows::{ADMIN, CommandResult, flags};

const BASE: Spec = Spec::SUBCOMMAND.since("2.8.13");

pub(super) const COMMANDS: &[Spec] = &[BASE
    .command("latency", flags!())
    .subcommands(&[
        BASE.command("doctor", ADMIN)
            .summary("Returns a human-readable latency analysis report.")
            .run(doctor),
        BASE.command("graph", ADMIN)
            .args(&[Arg::new("event", "string")])
            .summary("Returns a latency graph for an event.")
            .run(graph),
        help::HELP,
        BASE.command("histogram", ADMIN)
            .args(&[Arg::new("command", "string").optional().multiple()])
            .since("7.0.0")
            .summary("Returns the distribution of the latencies of some or all commands.")
            .run(histogram),
        BASE.command("history", ADMIN)
            .args(&[Arg::new("event", "string")])
            .summary("Returns the times at which an event took long, and how long.")
            .run(history),
        BASE.command("latest", ADMIN)
            .summary("Returns the latest latency samples for all events.")
            .run(latest),
        BASE.command("reset", ADMIN)
            .args(&[Arg::new("event", "string").optional().multiple()])
            .summary("Resets the latency data for one or more events.")
            .run(|context, args| {
                let is_wanted = |name: &str| args.len() == 2 || has_word(args, 2, name);
                Ok(Value::number(context.shared.monitor.latency().reset(is_wanted)).into())
            }),
    ])
    .summary("A container for latency diagnostics commands.")];

fn latest(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let events = context.shared.monitor.latency().all();
    Ok(array_of(events, |(name, samples)| {
        let (at, ms) = samples.all().back().copied().unwrap_or_default();
        tuple(&[&name, &at, &ms, &samples.longest()])
    })
    .into())
}

fn history(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let events = context.shared.monitor.latency().all().into_iter();
    let samples = events
        .filter(|(name, _)| args.is(2, name))
        .flat_map(|(_, event)| event.all().clone());
    Ok(array_of(samples, |(at, ms)| tuple(&[&at, &ms])).into())
}

/// One bar for each sample, the oldest first.
fn graph(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    /// Characters of the longest bar: a line fits into 80 columns.
    const WIDTH: u64 = 50;
    let mut events = context.shared.monitor.latency().all().into_iter();
    let Some((name, samples)) = events.find(|(name, _)| args.is(2, name)) else {
        let name = quoted(args.bytes(2), 128);
        bail!("ERR No samples available for event '{name}'");
    };
    let times = samples.all().iter().map(|(_, ms)| *ms);
    let (high, low) = (times.clone().max().unwrap_or(0), times.min().unwrap_or(0));
    let (longest, now) = (samples.longest(), context.node.wall_ms() / 1_000);
    let mut text = format!("{name} - high {high} ms, low {low} ms (all time high {longest} ms)\n");
    for &(at, ms) in samples.all() {
        let bar = "#".repeat(ms.saturating_mul(WIDTH).div_ceil(high.max(1)) as usize);
        text.push_str(&format!(
            "{:>7} s ago {ms:>7} ms {bar}\n",
            now.saturating_sub(at)
        ));
    }
    Ok(Value::verbatim(text).into())
}

/// The names of containers stand for all their subcommands, as in Redis.
fn histogram(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let is_wanted = |name: &str| {
        let container = name.split('|').next().unwrap_or(name);
        args.len() == 2 || has_word(args, 2, name) || has_word(args, 2, container)
    };
    let commands = context.shared.monitor.commands().called();
    let commands = commands.filter(|command| command.calls > 0 && is_wanted(command.name));
    let shown = map_of(commands, |command| {
        (Value::text(command.name), distribution(&command))
    });
    Ok(shown.into())
}

fn distribution(command: &CommandTimes<'_>) -> Value {
    let steps = map_of(command.distribution(), |(limit, calls)| {
        (Value::number(limit), Value::number(calls))
    });
    record([("calls", &command.calls), ("histogram_usec", &steps)])
}

fn doctor(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let latency = context.shared.monitor.latency();
    let (threshold, events) = (latency.threshold(), latency.all());
    let mut text = match threshold {
        0 => "Latency monitoring is off. CONFIG SET latency-monitor-threshold <milliseconds> \
              switches it on.\n"
            .to_owned(),
        _ if events.is_empty() => format!("No command has taken {threshold} ms or more.\n"),
        _ => String::new(),
    };
    for (name, samples) in &events {
        let (count, longest) = (samples.all().len(), samples.longest());
        let (at, ms) = samples.all().back().copied().unwrap_or_default();
        text.push_str(&format!(
            "{name}: took long in {count} of the seconds that are kept (at most {SAMPLES_MAX}); \
             the longest took {longest} ms, the last one {ms} ms at the Unix time {at}.\n"
        ));
    }
    if !events.is_empty() {
        text.push_str("SLOWLOG GET shows the slow commands with their arguments.\n");
    }
    Ok(Value::verbatim(text).into())
}
