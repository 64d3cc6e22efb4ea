//! Clients behind one address: each sends its next command to another node as soon as it has the last
//! reply, and at times two commands at once. `checker::pool` judges the replies.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netdb_resp::Value;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use crate::caller::Caller;
use crate::checker::linear::{Call, Outcome};
use crate::checker::pool::{Command, PoolCall, PoolKey};
use crate::deciders::{ANSWER_WAIT, lock, numbers, outcome_of};
use crate::load::Stage;

/// How often a client begins. Each has a key of its own.
const CLIENT_INTERVAL: Duration = Duration::from_millis(60);

/// More clients at once would overload a busy machine, and starve the other clients of the run.
const CLIENTS_MAX: usize = 10;

/// The rounds of one client.
const ROUNDS: usize = 10;

/// Only the last rounds have two commands, because the check of a key may end with such a round.
const SINGLE_ROUNDS: usize = 5;

/// The connections that no client uses at present, by node.
pub struct Pool {
    stage: Arc<Stage>,
    idle: Vec<Mutex<Vec<Caller>>>,
    /// The first reply that no fault explains.
    complaint: Mutex<Option<String>>,
}

impl Pool {
    pub fn new(stage: Arc<Stage>) -> Arc<Self> {
        Arc::new(Self {
            idle: stage.nodes.iter().map(|_| Mutex::default()).collect(),
            stage,
            complaint: Mutex::default(),
        })
    }

    /// Starts clients until the run is over, and returns their keys.
    pub async fn run(self: Arc<Self>, seed: u64) -> Vec<PoolKey> {
        let (mut clients, mut keys) = (JoinSet::new(), Vec::new());
        while !self.stage.stop.load(Ordering::Relaxed) {
            let ended = std::iter::from_fn(|| clients.try_join_next());
            keys.extend(ended.map(|key| key.expect("no client panics")));
            if clients.len() < CLIENTS_MAX {
                clients.spawn(self.clone().client(keys.len() + clients.len(), seed));
            }
            tokio::time::sleep(CLIENT_INTERVAL).await;
        }
        keys.extend(clients.join_all().await);
        keys
    }

    /// Reads each key once more, because a write that has arrived late must not have changed it. Returns
    /// the first reply of the run that no fault explains.
    pub async fn close(&self, keys: &mut [PoolKey]) -> Option<String> {
        use Command::{Add, GetBoth, IsMember, Remove};
        self.idle.iter().for_each(|callers| lock(callers).clear());
        for (key, node) in keys.iter_mut().zip((0..self.idle.len()).cycle()) {
            let is_of_set = |call: &PoolCall| matches!(call.operation.1, Add | IsMember | Remove);
            let read = if key.rounds.iter().flatten().any(is_of_set) {
                IsMember
            } else {
                GetBoth
            };
            key.rounds
                .push(vec![self.send(&key.name, (node, read)).await]);
        }
        lock(&self.complaint).take()
    }

    async fn client(self: Arc<Self>, id: usize, seed: u64) -> PoolKey {
        let rng = &mut SmallRng::seed_from_u64(seed ^ ((id as u64 + 1) << 40));
        let (name, is_set) = (format!("{{pool:{id}}}"), rng.random_bool(0.2));
        let (count, mut node, mut rounds) = (self.idle.len(), id, Vec::new());
        let mut draw = |rng: &mut SmallRng| {
            node = (node + rng.random_range(1..count)) % count;
            (node, choose(is_set, rng))
        };
        while rounds.len() < ROUNDS && !self.stage.stop.load(Ordering::Relaxed) {
            let first = self.send(&name, draw(rng));
            let round = if rounds.len() >= SINGLE_ROUNDS && rng.random_bool(0.4) {
                Vec::from(<[_; 2]>::from(tokio::join!(
                    first,
                    self.send(&name, draw(rng))
                )))
            } else {
                vec![first.await]
            };
            let is_unknown = round.iter().any(|call| call.outcome == Outcome::Unknown);
            rounds.push(round);
            if is_unknown {
                break;
            }
        }
        PoolKey { name, rounds }
    }

    async fn send(&self, key: &str, (node, command): (usize, Command)) -> PoolCall {
        let fresh = || Caller::new(self.stage.nodes[node].1).waiting(ANSWER_WAIT);
        let mut caller = lock(&self.idle[node]).pop().unwrap_or_else(fresh);
        caller.connect().await;
        let line = line(key, command);
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let start_us = self.stage.now_us();
        let called = caller.call(&words).await;
        let read = |reply: &Value| match (command, numbers(reply)) {
            (Command::Set(_) | Command::SetBoth(_), _) => Some(vec![0]),
            (Command::Ttl, left) => Some(vec![left?.pop()?.min(1)]),
            (_, numbers) => numbers,
        };
        let outcome = outcome_of(called, self.stage.now_us(), read).unwrap_or_else(|reply| {
            lock(&self.complaint).get_or_insert(format!("{line} was answered {reply:?}"));
            Outcome::Unknown
        });
        let mut idle = lock(&self.idle[node]);
        if outcome == Outcome::Unknown {
            // If the process has ended, each of its connections would cost another key.
            idle.clear();
        } else {
            idle.push(caller);
        }
        Call {
            operation: (node, command),
            start_us,
            outcome,
        }
    }
}

fn choose(is_set: bool, rng: &mut SmallRng) -> Command {
    use Command::{Add, Del, Expire, Get, GetBoth, Incr, IsMember, Remove, Set, SetBoth, Ttl};
    let value = 1_000 * rng.random_range(1..1_000_000);
    let (set, set_both) = (Set(value), SetBoth(value));
    let commands: &[Command] = if is_set {
        &[IsMember, Add, Remove]
    } else {
        &[
            Get, Get, GetBoth, Ttl, set, set, set_both, Del, Incr, Expire,
        ]
    };
    *commands.choose(rng).expect("some")
}

fn line(key: &str, command: Command) -> String {
    match command {
        Command::Get => format!("GET {key}"),
        Command::Set(value) => format!("SET {key} {value}"),
        Command::Del => format!("DEL {key}"),
        Command::Incr => format!("INCR {key}"),
        Command::Expire => format!("EXPIRE {key} 1000000"),
        Command::Ttl => format!("TTL {key}"),
        Command::SetBoth(value) => format!("MSET {key} {value} {key}:twin {value}"),
        Command::GetBoth => format!("MGET {key} {key}:twin"),
        Command::Add => format!("SADD {key} member"),
        Command::Remove => format!("SREM {key} member"),
        Command::IsMember => format!("SISMEMBER {key} member"),
    }
}
