//! Real nodes under faults, and a check of what their clients saw. `scripts/chaos.sh` builds and
//! runs it.
//!
//! Clients put, get and delete keys, or ask for decisions. Some stay with one node, and some send each
//! command to another.
//! Meanwhile processes are killed, frozen and stopped, links are cut, disks are lost, and members
//! leave and join. Then all faults end, all nodes must see each other and agree within a time limit,
//! every key is read on every node, and the checker judges the history.
//! Only builds with the feature `testing` can cut links (`src/runtime/transport/link_faults.rs`). The
//! switch needs no privilege and no network namespace, so it works in any container.

mod caller;
mod changes;
mod cluster;
mod counters;
mod deciders;
mod diary;
mod elements;
mod finale;
mod jobs;
mod load;
mod marks;
mod nemesis;
mod options;
mod pool;
mod streams;

#[path = "../../tests/checker/mod.rs"]
mod checker;
#[path = "../../tests/support/mod.rs"]
mod support;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, BufWriter};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use checker::decisions::{self, Excuse, Object, Step};
use checker::linear::Outcome;
use checker::{About, History, Operation, Rule, Verdict};
use cluster::Cluster;
use deciders::Deciders;
use nemesis::Deeds;
use options::{Asked, Options};

/// Environment variable with the path of the program to attack.
const PROGRAM: &str = "NETDB_BIN";

/// Time limit for all nodes to see each other, and to agree, after all faults have ended.
const HEAL_WAIT: Duration = Duration::from_secs(60);

/// If links are really cut, this many long cuts cannot all go unnoticed. A single one can: a kill
/// or a pause at the same time hides it.
const LONG_CUTS_TELLING: usize = 4;

/// Timestamps add this error to the difference of the wall clocks: they are in milliseconds, and a
/// session may read its clock a moment before or after a node does.
const TIMESTAMP_ERROR_US: u64 = 5_000;

/// How often the wall clock is compared with the monotonic clock.
const CLOCK_CHECK: Duration = Duration::from_millis(250);

/// First number of the sessions that measure arrivals.
const ARRIVALS_ID: u32 = 1_000;

/// Number of violations to print; the history has all of them.
const SHOWN_MAX: usize = 20;

/// Counters of the nodes that are printed in the table.
const COUNTERS: [&str; 4] = [
    "full_syncs",
    "sync_keys_fetched",
    "data_refused",
    "data_diverged",
];

fn main() -> ExitCode {
    let asked = Asked::parse(std::env::args().skip(1));
    let done = asked.and_then(|asked| match asked {
        Asked::Run(options) => run(&options),
        Asked::Check(path) => judge_file(&path),
    });
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("chaos: {error}");
            ExitCode::from(2)
        }
    }
}

/// Checks a history that an earlier run wrote.
fn judge_file(path: &Path) -> Result<bool, String> {
    let file = File::open(path).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(judge(&History::read(BufReader::new(file))?))
}

/// Prints the checker's figures and findings. Returns whether the history is right.
fn judge(history: &History) -> bool {
    let verdict = checker::check(history);
    tell_figures(&verdict);
    let wrong = [judge_decisions(history), judge_pool(history)].concat();
    tell_violations(&verdict);
    wrong.iter().for_each(|what| println!("{what}"));
    verdict.violations.is_empty() && wrong.is_empty()
}

/// Prints the figures of the decisions, and returns what is wrong with each object.
fn judge_decisions(history: &History) -> Vec<String> {
    let (calls, allowances) = (&history.decisions, &history.allowances);
    if calls.is_empty() {
        return Vec::new();
    }
    let count = |outcome| calls.iter().filter(|call| call.outcome == outcome).count();
    let (unknown, refused) = (count(Outcome::Unknown), count(Outcome::Refused));
    let answered = calls.len() - unknown - refused;
    row(
        "calls of registers, locks, a counter, a bank and a queue: answered, unknown, refused",
        format!("{answered}, {unknown}, {refused}"),
    );
    let is_plain = |index: &usize| {
        let call = &calls[*index];
        matches!(call.operation.1, Step::Set(_) | Step::Delete) && call.answer().is_some()
    };
    let plain = (0..calls.len()).filter(is_plain).count();
    let late = (allowances.excuses.iter()).filter(|of| of.1 == Excuse::Late && is_plain(&of.0));
    let late = late.count();
    row(
        "plain `SET` and `DEL` among them: counted as done, excused by an isolation",
        format!("{}, {late}", plain - late),
    );
    let verdicts = Object::ALL.map(|object| decisions::judge(object, calls, allowances));
    let mut wrong = Vec::from_iter(verdicts.into_iter().filter_map(Result::err));
    row("of these objects are wrong", wrong.len());
    if answered <= Object::ALL.len() {
        wrong.push("no decision was answered before the inventories".to_owned());
    }
    wrong
}

/// Prints the figures of the clients that change nodes, and returns wrong replies and announcements.
fn judge_pool(history: &History) -> Vec<String> {
    if history.pool.is_empty() {
        return Vec::new();
    }
    let verdict = checker::pool::judge(&history.pool, &history.weather);
    row("commands through changing nodes: checked", verdict.checked);
    row(
        "of these, writes that overlapped and had to end in one order",
        verdict.ordered,
    );
    row("excused by an isolation", verdict.excused);
    row(
        "not checked after an unknown outcome, or a conflict in a failover",
        verdict.unchecked,
    );
    row(
        "keys with a reply that Redis would not give",
        verdict.wrong.len(),
    );
    let mut wrong = history.weather.false_isolations();
    row(
        "isolations that nodes announced, and those without cause",
        format!("{}, {}", history.weather.isolations().count(), wrong.len()),
    );
    wrong.extend(verdict.wrong.into_iter().take(SHOWN_MAX));
    if verdict.checked == 0 {
        wrong.push("no command through changing nodes was checked".to_owned());
    }
    wrong
}

/// Results of the faults and of the time after them.
struct Run {
    history: History,
    deeds: Deeds,
    arrivals: Vec<Option<Duration>>,
    whole: Duration,
    converged: Option<Duration>,
    added: counters::Sums,
    miscounts: Vec<String>,
    elements: elements::Figures,
    misplaced: Vec<String>,
    /// The figures of the workers, and what is wrong with them.
    jobs: (String, Option<String>),
    marks: (String, Option<String>),
    stream: (String, Option<String>),
    /// A reply that no fault explains.
    unexplained: Option<String>,
}

fn run(options: &Options) -> Result<bool, String> {
    let program = std::env::var_os(PROGRAM).map(PathBuf::from);
    let program = program.ok_or_else(|| format!("{PROGRAM} must name the program to attack"))?;
    std::fs::create_dir_all(&options.directory)
        .map_err(|error| format!("{}: {error}", options.directory.display()))?;
    let mut cluster = Cluster::start(options, &program)?;
    cluster.await_whole(HEAL_WAIT)?;
    cluster.await_settled()?;
    if options.needs_majority() {
        cluster.await_majority(HEAL_WAIT)?;
    }
    eprintln!(
        "{} nodes see each other; seed {}",
        options.nodes, options.seed
    );
    let run = weather_and_calm(options, &mut cluster)?;
    let path = options.directory.join("history.jsonl");
    File::create(&path)
        .and_then(|file| run.history.write(BufWriter::new(file)))
        .map_err(|error| format!("{}: {error}", path.display()))?;
    let mut complaints = cluster.confessions();
    complaints.extend(run.miscounts.iter().cloned());
    complaints.extend(run.misplaced.iter().cloned());
    complaints.extend(run.jobs.1.clone());
    complaints.extend(run.marks.1.clone());
    complaints.extend(run.stream.1.clone());
    complaints.extend(run.unexplained.clone());
    if run.converged.is_none() {
        complaints.push(format!("the nodes did not agree within {HEAL_WAIT:?}"));
    }
    let rested = cluster.await_rest(HEAL_WAIT);
    if rested.is_none() {
        complaints.push(format!("metadata was left over after {HEAL_WAIT:?}"));
    }
    if run.deeds.long_cuts >= LONG_CUTS_TELLING && run.deeds.noticed == 0 {
        complaints.push("no node ever noticed a cut: links are not cut".to_owned());
    }
    tell_run(options, &run, &cluster);
    row("from then until no metadata is left over", seconds(rested));
    let is_right = judge(&run.history);
    complaints
        .iter()
        .for_each(|complaint| println!("{complaint}"));
    Ok(is_right && complaints.is_empty())
}

fn weather_and_calm(options: &Options, cluster: &mut Cluster) -> Result<Run, String> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    let nodes = cluster.nodes.iter();
    let stage = Arc::new(load::Stage {
        began: Instant::now(),
        stop: AtomicBool::new(false),
        counters: Default::default(),
        elements: Default::default(),
        nodes: nodes
            .map(|node| (node.name.clone(), node.ports.client))
            .collect(),
    });
    let clients: Vec<_> = (0..options.clients)
        .map(|id| load::Session::new(&stage, id, id as usize % options.nodes, options.seed))
        .map(|session| runtime.spawn(session.run()))
        .collect();
    let work = |node| runtime.spawn(jobs::Worker::run(stage.clone(), node));
    let workers: Vec<_> = (0..options.nodes).map(work).collect();
    let marks = runtime.spawn(marks::Marks::run(stage.clone()));
    let consume = |node| runtime.spawn(streams::Consumer::run(stage.clone(), node));
    let consumers: Vec<_> = (0..options.nodes).map(consume).collect();
    let decide = || Deciders::run(stage.clone(), options.is_sharded(), options.seed);
    let deciders = options.needs_majority().then(|| runtime.spawn(decide()));
    let connections = pool::Pool::new(stage.clone());
    let pool = runtime.spawn(connections.clone().run(options.seed));
    let measuring = load::measure_arrivals(stage.clone(), ARRIVALS_ID, options.seed);
    let measuring = runtime.spawn(measuring);
    let drift = runtime.spawn(wall_clock_drift(stage.clone()));

    let until = stage.began + Duration::from_secs(options.seconds);
    let attacked = nemesis::attack(cluster, options, until);
    stage.stop.store(true, Ordering::Relaxed);
    let deeds = attacked?;
    let healed = Instant::now();
    cluster.heal(HEAL_WAIT)?;
    let whole = healed.elapsed();
    cluster.await_settled()?;

    let mut operations: Vec<Operation> = Vec::new();
    let failed = |error: tokio::task::JoinError| error.to_string();
    for client in clients {
        operations.extend(runtime.block_on(client).map_err(failed)?);
    }
    let (done, mut arrivals) = runtime.block_on(measuring).map_err(failed)?;
    operations.extend(done);
    // Values that did not arrive come last.
    arrivals.sort_by_key(|arrival| arrival.unwrap_or(Duration::MAX));
    let keys: BTreeSet<String> = operations.iter().map(|o| o.key.clone()).collect();
    let finale = runtime.block_on(finale::converge(&stage, &keys, healed, HEAL_WAIT))?;
    let drift = runtime.block_on(drift).map_err(failed)?;
    let judged = stage.counters.judge(&stage.nodes, HEAL_WAIT);
    let miscounts = runtime.block_on(judged);
    let judged = stage.elements.judge(&stage.nodes, HEAL_WAIT);
    let misplaced = runtime.block_on(judged);
    let workers = workers
        .into_iter()
        .map(|worker| runtime.block_on(worker).map_err(failed));
    let workers = workers.collect::<Result<_, _>>()?;
    let marks = runtime.block_on(marks).map_err(failed)?;
    let consumers = consumers
        .into_iter()
        .map(|one| runtime.block_on(one).map_err(failed));
    let consumers = consumers.collect::<Result<_, _>>()?;
    let judged = streams::judge(consumers, options.needs_majority(), HEAL_WAIT);
    let stream = runtime.block_on(judged);
    let marks = runtime.block_on(marks.judge(&stage, HEAL_WAIT));
    let jobs = runtime.block_on(jobs::judge(workers));
    let deciders = deciders.map(|running| runtime.block_on(running));
    let deciders = deciders.transpose().map_err(failed)?;
    let closed = (deciders.as_ref()).map(|deciders| runtime.block_on(deciders.close(HEAL_WAIT)));
    let (decisions, unexplained) = closed.unwrap_or_default();
    let mut pool = runtime.block_on(pool).map_err(failed)?;
    let unexpected = runtime.block_on(connections.close(&mut pool));
    let weather = cluster.weather(options.replicas, stage.began, &pool);
    let skew_us = drift.as_micros() as u64 + TIMESTAMP_ERROR_US;
    let allowances = deciders.map(|deciders| deciders.allowances(&weather, skew_us));
    let mut history = History {
        about: About {
            clock_skew_us: Some(skew_us),
            local_reads: !options.is_sharded(),
            whole: false,
        },
        operations,
        finally: finale.answers,
        decisions,
        allowances: allowances.unwrap_or_default(),
        pool,
        weather,
    };
    cluster.name_copies(&mut history, stage.began);
    Ok(Run {
        stream,
        marks,
        jobs,
        unexplained: unexplained.or(unexpected),
        history,
        deeds,
        arrivals,
        whole,
        converged: finale.converged,
        added: stage.counters.sums(),
        miscounts,
        elements: stage.elements.figures(),
        misplaced,
    })
}

/// How far the wall clock drifted from the monotonic clock during the run. All nodes share the wall
/// clock, so no other clock difference exists.
async fn wall_clock_drift(stage: Arc<load::Stage>) -> Duration {
    let (steady, wall) = (Instant::now(), SystemTime::now());
    let (mut ahead, mut behind) = (Duration::ZERO, Duration::ZERO);
    while !stage.stop.load(Ordering::Relaxed) {
        tokio::time::sleep(CLOCK_CHECK).await;
        let steady_now = steady.elapsed();
        let wall_now = wall.elapsed().unwrap_or_default();
        ahead = ahead.max(wall_now.saturating_sub(steady_now));
        behind = behind.max(steady_now.saturating_sub(wall_now));
    }
    ahead + behind
}

fn row(what: &str, figure: impl std::fmt::Display) {
    println!("| {what} | {figure} |");
}

fn tell_run(options: &Options, run: &Run, cluster: &Cluster) {
    println!(
        "| {} nodes, {} replicas, {} clients, {} s, seed {} | |",
        options.nodes, options.replicas, options.clients, options.seconds, options.seed
    );
    println!("|---|---|");
    row(
        "faults",
        format!("{}: {}", run.deeds.count(), run.deeds.told()),
    );
    row(
        "long cuts that membership noticed",
        format!("{} of {}", run.deeds.noticed, run.deeds.long_cuts),
    );
    row("healed until all see all alive", seconds(Some(run.whole)));
    row("healed until all agree", seconds(run.converged));
    let arrived: Vec<Duration> = run.arrivals.iter().flatten().copied().collect();
    row(
        "writes whose way to another node was timed, arrived before the faults ended",
        format!("{} of {}", arrived.len(), run.arrivals.len()),
    );
    for (quantile, name) in [(50, "p50"), (99, "p99")] {
        let at = run.arrivals.len() * quantile / 100;
        let what = format!("acknowledged until visible there, faults included, {name}");
        match arrived.get(at) {
            Some(arrived) => row(&what, seconds(Some(*arrived))),
            None => row(&what, "later than the faults ended"),
        }
    }
    for (counter, sum) in cluster.counters(&COUNTERS) {
        row(&format!("`{counter}`, sum of present lives"), sum);
    }
    row(
        "added to counters: acknowledged, and perhaps",
        format!("{}, {}", run.added.acknowledged, run.added.perhaps),
    );
    row("counters that are wrong", run.miscounts.len());
    let elements = &run.elements;
    row(
        "members of a set added and left, and removed; fields of a hash",
        format!(
            "{}, {}; {}",
            elements.added, elements.removed, elements.fields
        ),
    );
    row("members and fields that are wrong", run.misplaced.len());
    row("jobs", &run.jobs.0);
    row("bits, places and fields that were checked", &run.marks.0);
    row("entries of a stream", &run.stream.0);
    let skew = run.history.about.clock_skew_us.unwrap_or_default();
    row(
        "timestamps compared beyond a difference of",
        format!("{} ms", skew.div_ceil(1_000)),
    );
}

fn seconds(duration: Option<Duration>) -> String {
    match duration {
        Some(duration) => format!("{:.4} s", duration.as_secs_f64()),
        None => "never".to_owned(),
    }
}

fn tell_figures(verdict: &Verdict) {
    let figures = &verdict.figures;
    row(
        "operations",
        format!("{} on {} keys", figures.operations, figures.keys),
    );
    row("reads", figures.reads);
    row("writes acknowledged", figures.acknowledged);
    row("writes indeterminate", figures.indeterminate);
    row("writes refused", figures.refused);
    row("acknowledged puts that are live at the end", figures.live);
    row(
        "replaced by a write that is known to have known them",
        figures.covered,
    );
    row(
        "replaced unseen or clobbered by a concurrent write, at most",
        format!(
            "{} ({:.1} %)",
            figures.clobbered_most(),
            100.0 * figures.clobbered_rate()
        ),
    );
    for rule in Rule::ALL {
        row(rule.name(), verdict.count(rule));
    }
}

fn tell_violations(verdict: &Verdict) {
    for violation in verdict.violations.iter().take(SHOWN_MAX) {
        println!("{violation}");
    }
    let more = verdict.violations.len().saturating_sub(SHOWN_MAX);
    if more > 0 {
        println!("… and {more} more");
    }
}
