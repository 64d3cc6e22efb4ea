//! Clients use registers, locks and a counter, and run the scripts of a bank and of a
//! queue, with default settings. The checker chooses their steps and judges the answers, as it does
//! in the simulator (`checker::decisions`). No fault excuses a decision.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use netdb_resp::Value;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use crate::caller::{Called, Caller, status_of};
use crate::checker::Status;
use crate::checker::decisions::queue::LISTS;
use crate::checker::decisions::{ACCOUNTS, Allowances, Decision, Decisions, Object, Step};
use crate::checker::linear::Outcome;
use crate::checker::weather::Weather;
use crate::load::Stage;
use crate::support::client::text;

const CLIENTS_PER_NODE: usize = 2;

/// Longest pause of a client between two calls, in microseconds.
const THINK_US_MAX: u64 = 30_000;

/// All clients use the same object for so long, so that they race for it.
const OBJECT_US: u64 = 50_000;

/// Longer than a decision waits for a majority, so that refusals are judged too.
pub const ANSWER_WAIT: Duration = Duration::from_secs(7);

/// Pause before an inventory is asked for again.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// Each node keeps the agreed time by its own estimate, which slow messages put off.
const AGREED_TIME_ERROR_US: u64 = 50_000;

/// The beginning of every script. `ARGV[1]` is the prefix of its keys, and only one is declared.
const PRELUDE: &str = "
local call, prefix = redis.call, ARGV[1]
local function get(key) return tonumber(call('GET', key) or 0) end
local function bank(accounts)
    local all = {get(KEYS[1])}
    for n = 0, accounts - 1 do all[n + 2] = get(prefix .. 'account' .. n) end
    return all
end
local function job_of(item)
    if tonumber(item) < 0 then return -tonumber(item) end
    return tonumber(call('HGET', prefix .. item, 'data') or 0)
end";

const READ: &str = "return get(KEYS[1])";

const SWAP: &str = "
local found = get(KEYS[1])
if found == tonumber(ARGV[2]) then call('SET', KEYS[1], ARGV[3]) end
return found";

const RELEASE: &str = "
local found = get(KEYS[1])
if found == tonumber(ARGV[2]) then call('DEL', KEYS[1]) end
return found";

const READ_BANK: &str = "return bank(tonumber(ARGV[2]))";

const BANK_INVENTORY: &str =
    "return {bank(tonumber(ARGV[2])), call('LRANGE', prefix .. 'journal', 0, -1)}";

/// Values and sums merge by different rules, so a transfer writes both kinds.
const TRANSFER: &str = "
local all, from = bank(tonumber(ARGV[2])), prefix .. 'account' .. ARGV[4]
call('SET', from, get(from) - ARGV[6])
call('INCRBY', prefix .. 'account' .. ARGV[5], ARGV[6])
call('RPUSH', prefix .. 'journal', ARGV[3])
all[1] = all[1] + 1
call('SET', KEYS[1], all[1])
return all";

const ADD_JOB: &str = "
local id = call('INCR', KEYS[1])
call('HSET', prefix .. id, 'data', ARGV[2])
call('LPUSH', prefix .. 'waiting', id)
return id";

const TAKE_JOB: &str = "
local item = call('RPOPLPUSH', prefix .. 'waiting', prefix .. 'active')
if not item then return {} end
return {item, job_of(item)}";

const FINISH_JOB: &str = "
if call('LREM', prefix .. 'active', 1, ARGV[2]) == 0 then return {} end
local job = job_of(ARGV[2])
call('LPUSH', prefix .. 'completed', job)
call('DEL', prefix .. ARGV[2])
return job";

const QUEUE_INVENTORY: &str = "
local all = {}
for at, list in ipairs({'waiting', 'active', 'completed'}) do
    for _, item in ipairs(call('LRANGE', prefix .. list, 0, -1)) do
        all[#all + 1] = at - 1
        all[#all + 1] = list == 'completed' and item or job_of(item)
    end
end
return all";

/// The clients, and what they have seen.
pub struct Deciders {
    stage: Arc<Stage>,
    /// Whether the keys of a script have a common tag.
    is_tagged: bool,
    decisions: Mutex<Decisions>,
    /// The index of each plain write, and the node that was asked.
    plain_writes: Mutex<Vec<(usize, usize)>>,
    /// The first reply that no fault explains.
    complaint: Mutex<Option<String>>,
}

impl Deciders {
    /// Sends random steps until the run is over.
    pub async fn run(stage: Arc<Stage>, is_tagged: bool, seed: u64) -> Arc<Self> {
        let count = stage.nodes.len() * CLIENTS_PER_NODE;
        let deciders = Arc::new(Self {
            stage,
            is_tagged,
            decisions: Mutex::default(),
            plain_writes: Mutex::default(),
            complaint: Mutex::default(),
        });
        let clients = (0..count).map(|id| deciders.clone().client(id, seed));
        JoinSet::from_iter(clients).join_all().await;
        deciders
    }

    async fn client(self: Arc<Self>, id: usize, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ ((id as u64 + 1) << 48));
        let count = self.stage.nodes.len();
        let mut callers = Vec::from_iter((0..count).map(|node| self.caller(node)));
        // Clients that change nodes soon all wait for a frozen one, so half of them stay.
        let (mut node, stays) = (id / CLIENTS_PER_NODE, id.is_multiple_of(CLIENTS_PER_NODE));
        while !self.stage.stop.load(Ordering::Relaxed) {
            if !stays {
                node = (node + rng.random_range(1..count)) % count;
            }
            if !callers[node].connect().await {
                continue;
            }
            let turn = (self.stage.now_us() / OBJECT_US) as usize;
            let object = Object::ALL[turn % Object::ALL.len()];
            let index = self.begin(object, |decisions| decisions.choose(object, &mut rng));
            if lock(&self.decisions).calls()[index].operation.1.is_plain() {
                lock(&self.plain_writes).push((index, node));
            }
            self.send(&mut callers[node], index).await;
            let think = Duration::from_micros(rng.random_range(0..THINK_US_MAX));
            tokio::time::sleep(think).await;
        }
    }

    /// Takes the inventories, within `bound`. Returns all calls, and a reply that no fault explains.
    pub async fn close(&self, bound: Duration) -> (Vec<Decision>, Option<String>) {
        let (mut caller, deadline) = (self.caller(0), Instant::now() + bound);
        for object in Object::ALL {
            while Instant::now() < deadline {
                caller.connect().await;
                let index = self.begin(object, |_| Step::Inventory);
                if self.send(&mut caller, index).await {
                    break;
                }
                tokio::time::sleep(ASK_AGAIN).await;
            }
        }
        let complaint = lock(&self.complaint).take();
        (lock(&self.decisions).calls().to_vec(), complaint)
    }

    /// What the check must allow for in this weather, if the system clock has moved by `drift_us`.
    pub fn allowances(&self, weather: &Weather, drift_us: u64) -> Allowances {
        let decisions = lock(&self.decisions);
        let excused = |(index, node): &(usize, usize)| {
            let call = &decisions.calls()[*index];
            Some((
                *index,
                weather.excuse(*node, call.start_us, call.answered()?.1)?,
            ))
        };
        Allowances {
            clock_skew_us: drift_us + AGREED_TIME_ERROR_US,
            excuses: lock(&self.plain_writes)
                .iter()
                .filter_map(excused)
                .collect(),
        }
    }

    fn caller(&self, node: usize) -> Caller {
        Caller::new(self.stage.nodes[node].1).waiting(ANSWER_WAIT)
    }

    /// Chooses and records a step under one lock, because it has the number of its call.
    fn begin(&self, object: Object, choose: impl FnOnce(&Decisions) -> Step) -> usize {
        let mut decisions = lock(&self.decisions);
        let step = choose(&decisions);
        decisions.begin(object, step, self.stage.now_us())
    }

    /// Sends a call that has begun, and records its outcome. Returns whether it was answered.
    async fn send(&self, caller: &mut Caller, index: usize) -> bool {
        let (object, step) = lock(&self.decisions).calls()[index].operation;
        let command = command(&object.prefix(self.is_tagged), object, step);
        let words: Vec<&[u8]> = command.iter().map(String::as_bytes).collect();
        let called = caller.call(&words).await;
        let read = |reply: &Value| match step {
            Step::Set(_) | Step::PushJob(_) => Some(Vec::new()),
            _ => numbers(reply),
        };
        let outcome = outcome_of(called, self.stage.now_us(), read).unwrap_or_else(|reply| {
            lock(&self.complaint).get_or_insert(format!("{step:?} was answered {reply:?}"));
            Outcome::Unknown
        });
        let is_answered = matches!(outcome, Outcome::Answered { .. });
        lock(&self.decisions).end(index, outcome);
        is_answered
    }
}

/// The outcome of a call whose reply `read` turns into numbers. The error is a reply that no fault
/// explains.
pub fn outcome_of(
    called: Called,
    end_us: u64,
    read: impl FnOnce(&Value) -> Option<Vec<i64>>,
) -> Result<Outcome<Vec<i64>>, Value> {
    let reply = match called {
        Called::NotSent => return Ok(Outcome::Refused),
        Called::Unknown => return Ok(Outcome::Unknown),
        Called::Answered(reply) => reply,
    };
    let is_invalid = matches!(&reply, Value::Error(error)
        if ["ERR ", "WRONGTYPE ", "CROSSSLOT "].iter().any(|code| error.starts_with(code)));
    let answer = match status_of(&reply) {
        Status::Indeterminate => return Ok(Outcome::Unknown),
        Status::Failed if !is_invalid => return Ok(Outcome::Refused),
        Status::Failed => None,
        Status::Ok => read(&reply),
    };
    let answer = answer.ok_or(reply)?;
    Ok(Outcome::Answered { answer, end_us })
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no client panics")
}

/// The words of the command for a step.
fn command(prefix: &str, object: Object, step: Step) -> Vec<String> {
    let key = format!("{prefix}value");
    let words = |words: &[&str]| Vec::from_iter(words.iter().map(|word| (*word).to_owned()));
    let script = |body: &str, arguments: &[i64]| {
        let mut command = words(&["EVAL", &format!("{PRELUDE}\n{body}"), "1", &key, prefix]);
        command.extend(arguments.iter().map(i64::to_string));
        command
    };
    let accounts = ACCOUNTS as i64;
    match step {
        Step::Read if object == Object::Bank => script(READ_BANK, &[accounts]),
        Step::Inventory if object == Object::Bank => script(BANK_INVENTORY, &[accounts]),
        Step::Inventory if object == Object::Queue => script(QUEUE_INVENTORY, &[]),
        Step::Read | Step::Inventory => script(READ, &[]),
        Step::Add => words(&["INCR", &key]),
        Step::Write(value) => words(&["SET", &key, &value.to_string(), "GET"]),
        Step::Swap { from, to } => script(SWAP, &[from, to]),
        Step::Acquire(token) => words(&["SET", &key, &token.to_string(), "NX", "GET"]),
        Step::AcquireFor { token, ms } => {
            let (token, ms) = (token.to_string(), ms.to_string());
            words(&["SET", &key, &token, "NX", "GET", "PX", &ms])
        }
        Step::Release(token) => script(RELEASE, &[token]),
        Step::Transfer {
            number,
            from,
            to,
            amount,
        } => script(
            TRANSFER,
            &[accounts, number, from as i64, to as i64, amount],
        ),
        Step::AddJob(job) => script(ADD_JOB, &[job]),
        Step::TakeJob => script(TAKE_JOB, &[]),
        Step::FinishJob(item) => script(FINISH_JOB, &[item]),
        Step::Set(value) => words(&["SET", &key, &value.to_string()]),
        Step::Delete => words(&["DEL", &key]),
        Step::PushJob(job) => {
            let waiting = format!("{prefix}{}", LISTS[0]);
            words(&["LPUSH", &waiting, &(-job).to_string()])
        }
    }
}

/// All numbers of a reply; none if it has anything else.
pub fn numbers(reply: &Value) -> Option<Vec<i64>> {
    match reply {
        Value::Null => Some(vec![0]),
        Value::Array(parts) => {
            let parts: Option<Vec<_>> = parts.iter().map(numbers).collect();
            parts.map(|parts| parts.concat())
        }
        other => text(other).parse().ok().map(|number| vec![number]),
    }
}
