//! A worker on each node pushes, adds scores, moves, pops, counts and runs scripts, at a strict quorum.
//!
//! No number may be answered twice. An item may be missing only for a pop whose reply the worker did
//! not read. It may come twice only if its first worker was disturbed right after the pop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, UNIX_EPOCH};

use netdb_resp::Value;

use crate::caller::{Called, Caller, status_of};
use crate::checker::Status;
use crate::load::Stage;
use crate::support::client::text;

/// A call that takes longer shows that its node was frozen or cut off.
const DISTURBED_AFTER: Duration = Duration::from_secs(1);
const THINK: Duration = Duration::from_millis(10);

/// The queues must stay empty this long at the end: longer than a claimed item needs to go back.
const EMPTY_FOR: Duration = Duration::from_secs(6);

const WAITING: &str = "{jobs}waiting";
const ACTIVE: &str = "{jobs}active";
const DELAYED: &str = "{jobs}delayed";
const POPS: [[&str; 2]; 3] = [["LPOP", WAITING], ["LPOP", ACTIVE], ["ZPOPMIN", DELAYED]];
const SCRIPT: &str = "redis.call('RPUSH', KEYS[1], ARGV[1]) return redis.call('INCR', '{jobs}id')";

/// One client, and what it has seen.
pub struct Worker {
    node: usize,
    caller: Caller,
    is_strict: bool,
    acknowledged: Vec<String>,
    /// Each item that it got, and whether its next call went well.
    delivered: Vec<(String, Option<bool>)>,
    /// Each number that it got, with the story of that call.
    numbers: Vec<(String, String)>,
    unread_pops: usize,
}

impl Worker {
    pub async fn run(stage: Arc<Stage>, node: usize) -> Self {
        let mut worker = Self {
            node,
            caller: Caller::new(stage.nodes[node].1),
            is_strict: false,
            acknowledged: Vec::new(),
            delivered: Vec::new(),
            numbers: Vec::new(),
            unread_pops: 0,
        };
        for round in (0_u64..).take_while(|_| !stage.stop.load(Ordering::Relaxed)) {
            let [a, b, c] = ["a", "b", "c"].map(|kind| format!("{node}.{round}{kind}"));
            let adds: [&[&str]; 3] = [
                &["RPUSH", WAITING, &a],
                &["ZADD", DELAYED, "1", &b],
                &["EVAL", SCRIPT, "1", WAITING, &c],
            ];
            for add in adds {
                if worker.call(add).await.is_some() {
                    worker
                        .acknowledged
                        .extend(add.last().map(|item| (*item).to_owned()));
                }
            }
            worker
                .call(&["LMOVE", WAITING, ACTIVE, "LEFT", "RIGHT"])
                .await;
            worker.pop().await;
            tokio::time::sleep(THINK).await;
        }
        worker
    }

    /// Pops from each queue. Returns whether there was an item.
    async fn pop(&mut self) -> bool {
        let before = self.delivered.len();
        for pop in POPS {
            let item = match self.call(&pop).await {
                Some(Value::Array(pair)) => pair.first().map(text),
                Some(Value::Null) | None => None,
                Some(item) => Some(text(&item)),
            };
            self.delivered.extend(item.map(|item| (item, None)));
            // A write for the primary follows the report of the delivery.
            self.call(&["INCR", "{jobs}id"]).await;
        }
        self.delivered.len() > before
    }

    /// The reply, if the command has succeeded.
    async fn call(&mut self, command: &[&str]) -> Option<Value> {
        if !self.is_strict && self.caller.connect().await {
            let chosen = self
                .caller
                .call(&[b"NETDB", b"CONSISTENCY", b"write=strict-quorum"])
                .await;
            self.is_strict =
                matches!(chosen, Called::Answered(reply) if status_of(&reply) == Status::Ok);
        }
        let (began, words): (_, Vec<_>) = (
            Instant::now(),
            command.iter().map(|word| word.as_bytes()).collect(),
        );
        let called = if self.is_strict {
            self.caller.call(&words).await
        } else {
            Called::NotSent
        };
        let (status, reply) = match called {
            Called::NotSent => (Status::Failed, None),
            Called::Answered(reply) => (status_of(&reply), Some(reply)),
            Called::Unknown => {
                self.is_strict = false;
                self.unread_pops += usize::from(command[0].contains("POP"));
                (Status::Indeterminate, None)
            }
        };
        if let Some((_, went_well)) = self.delivered.last_mut() {
            went_well.get_or_insert(status == Status::Ok && began.elapsed() < DISTURBED_AFTER);
        }
        let reply = reply.filter(|_| status == Status::Ok)?;
        if let name @ ("EVAL" | "INCR") = command[0] {
            let (node, took, end) = (
                self.node + 1,
                began.elapsed(),
                UNIX_EPOCH.elapsed().unwrap_or_default(),
            );
            self.numbers.push((
                text(&reply),
                format!("{name} on n{node} took {took:.1?} until Unix time {end:.3?}"),
            ));
        }
        Some(reply)
    }
}

/// Empties the queues. Returns the figures, and what is wrong with them.
pub async fn judge(mut workers: Vec<Worker>) -> (String, Option<String>) {
    let mut empty_since = Instant::now();
    while empty_since.elapsed() < EMPTY_FOR {
        if workers[0].pop().await {
            empty_since = Instant::now()
        } else {
            tokio::time::sleep(THINK).await
        }
    }
    let sum = |count: fn(&Worker) -> usize| workers.iter().map(count).sum::<usize>();
    let mut undisturbed: BTreeMap<&String, usize> = BTreeMap::new();
    for (item, went_well) in workers.iter().flat_map(|worker| &worker.delivered) {
        *undisturbed.entry(item).or_default() += usize::from(*went_well == Some(true));
    }
    let acknowledged = workers.iter().flat_map(|worker| &worker.acknowledged);
    let missing = acknowledged
        .filter(|item| !undisturbed.contains_key(item))
        .count();
    let twice = undisturbed.values().filter(|times| **times > 1).count();
    let mut numbers: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
    for (number, story) in workers.iter().flat_map(|worker| &worker.numbers) {
        numbers.entry(number).or_default().push(story);
    }
    numbers.retain(|_, stories| stories.len() > 1);
    let same = numbers.len();
    let unread = sum(|worker| worker.unread_pops);
    let figures = format!(
        "{} acknowledged; {missing} missing with {unread} replies unread; {} repeated, {twice} of them undisturbed; {same} numbers twice",
        sum(|worker| worker.acknowledged.len()),
        sum(|worker| worker.delivered.len()) - undisturbed.len(),
    );
    let is_wrong = undisturbed.is_empty() || missing > unread || twice > 0 || same > 0;
    (
        figures.clone(),
        is_wrong.then(|| format!("jobs are wrong: {figures} {numbers:?}")),
    )
}
