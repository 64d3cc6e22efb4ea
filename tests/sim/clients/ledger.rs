//! Clients whose decisions must be linearizable, whatever happens: they count, and run the scripts
//! of a bank.
//!
//! Each script reads all accounts, moves money between two, takes the next serial number by a read
//! and a write, and leaves a receipt. The receipts tell exactly which scripts have taken effect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_node::change::Change;
use netdb_node::replication::{Durability, Reply, Request, RequestError};
use netdb_node::{Data, Draft};
use rand::RngExt;

use crate::clients::{decode, encode};
use crate::plan::{Disk, Draw, Fault};
use crate::world::{Event, World};

/// The request ids of the ledger, between those of waits and jobs.
const IDS: std::ops::Range<usize> = 1 << 38..1 << 39;

/// More accounts than partitions. All begin at zero, and balances wrap, so their total is zero.
const ACCOUNTS: usize = 6;

const COUNTER: &str = "counter";
const SERIAL: &str = "serial";

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LedgerUse {
    Count,
    Transfer,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Unanswered,
    Done,
    Never,
    Unknown,
}

#[derive(Debug)]
struct Call {
    what: LedgerUse,
    /// The node that was asked, and its life.
    process: (usize, u64),
    /// The highest number of its kind that was answered before it began.
    floor: u64,
    fate: Fate,
}

/// What the clients have done and seen.
#[derive(Default)]
pub struct Ledger {
    calls: Vec<Call>,
    numbers: BTreeMap<LedgerUse, BTreeSet<u64>>,
    /// Scripts that are running: by node and turn, their call, draft and the total that they read.
    turns: BTreeMap<(usize, u64), (usize, Draft, u64)>,
}

impl Ledger {
    pub fn acknowledged(&self) -> usize {
        self.numbers.values().map(BTreeSet::len).sum()
    }

    fn highest(&self, what: LedgerUse) -> u64 {
        let numbers = self.numbers.get(&what);
        numbers.and_then(BTreeSet::last).copied().unwrap_or(0)
    }
}

impl Draw<'_> {
    /// Adds the requests, and keeps the faults to those that decisions must survive: one lost disk,
    /// and power cuts if they are forced to the disks. If not, one power cut counts as that disk.
    pub fn ledger(&mut self) {
        const BURST: usize = 3;
        if self.profile.ledger_uses == 0 {
            return;
        }
        for _ in 0..self.profile.ledger_uses / BURST {
            let at = self.during();
            let what = [LedgerUse::Count, LedgerUse::Transfer][self.rng.random_range(0..2)];
            for _ in 0..BURST {
                let node = self.node();
                self.step(at, Fault::Ledger { node, what });
            }
        }
        self.delays();
        let is_forced = self.rng.random_bool(0.5);
        let harmless = if is_forced {
            Disk::LostTail
        } else {
            Disk::Kept
        };
        if !is_forced {
            self.profile.durability = Durability::Interval;
        } else if self.rng.random_bool(0.5) {
            self.blackout();
        }
        let is_loss = |disk: &Disk| match disk {
            Disk::Kept => false,
            Disk::LostSome(_) | Disk::LostTail => !is_forced,
            Disk::Wiped | Disk::Restored => true,
        };
        for disk in self.disks().filter(|disk| is_loss(disk)).skip(1) {
            *disk = harmless;
        }
    }

    /// All nodes lose their power at once, and come back one by one.
    fn blackout(&mut self) {
        let (at, disk) = (self.during(), Disk::LostTail);
        for node in 0..self.profile.nodes {
            self.step(at, Fault::Crash { node, disk });
            let back = self.between(at, at + Duration::from_secs(5));
            self.step(back, Fault::Start { node });
        }
    }
}

fn account(number: usize) -> Bytes {
    format!("account{}", number % ACCOUNTS).into()
}

fn receipt(call: usize) -> Bytes {
    format!("receipt{call}").into()
}

/// A script whose read has failed is thrown away, whatever it does next.
fn number_in(reply: Reply) -> u64 {
    match reply {
        Reply::Value(Some(value)) => decode(&value),
        _ => 0,
    }
}

fn total(read: impl FnMut(Bytes) -> u64) -> u64 {
    let balances = (0..ACCOUNTS).map(account).map(read);
    balances.fold(0, u64::wrapping_add)
}

/// Adds to a number by a read and a write, and returns the sum.
fn raise(data: &Data, now: Now, draft: &mut Draft, key: Bytes, amount: u64) -> u64 {
    let before = data.submit_draft(now, draft, Request::Get { key: key.clone() });
    let sum = number_in(before).wrapping_add(amount);
    let (value, context) = (encode(sum), None);
    data.submit_draft(
        now,
        draft,
        Request::Put {
            key,
            value,
            context,
        },
    );
    sum
}

impl World {
    pub fn use_ledger(&mut self, node: usize, what: LedgerUse) {
        if !self.takes_clients(node) {
            return;
        }
        let waiter = IDS.start + self.ledger.calls.len();
        self.ledger.calls.push(Call {
            what,
            process: (node, self.nodes[node].life),
            floor: self.ledger.highest(what),
            fate: Fate::Unanswered,
        });
        let request = match what {
            LedgerUse::Count => Request::Update {
                key: COUNTER.into(),
                change: Change::Add {
                    amount: 1.into(),
                    whole: true,
                },
            },
            LedgerUse::Transfer => Request::Run {
                keys: vec![SERIAL.into()],
                program: encode(waiter as u64),
            },
        };
        self.tell(|_| format!("call {} on {node}", waiter - IDS.start));
        if let Some(reply) = self.ask_primary(node, waiter, request) {
            self.answer_ledger(waiter, &reply);
        }
    }

    /// A script reads all accounts, and goes on after a while; false if it is not of the bank.
    pub fn begin_transfer(&mut self, node: usize, turn: u64, program: &[u8]) -> bool {
        let waiter = decode(program) as usize;
        if !IDS.contains(&waiter) {
            return false;
        }
        let data = &self.nodes[node].process.as_ref().expect("it runs").data;
        let now = self.now_at(node);
        let mut draft = data.begin_turn(now, turn);
        let total =
            total(|key| number_in(data.submit_draft(now, &mut draft, Request::Get { key })));
        (self.ledger.turns).insert((node, turn), (waiter - IDS.start, draft, total));
        let takes = Duration::from_millis(self.rng.random_range(0..10));
        self.schedule(takes, Event::Transfer { node, turn });
        true
    }

    pub fn end_transfer(&mut self, node: usize, turn: u64) {
        let (id, mut draft, total) = self.ledger.turns.remove(&(node, turn)).expect("a script");
        let [from, to] = [(); 2].map(|()| account(self.rng.random_range(0..ACCOUNTS)));
        let amount: u64 = self.rng.random_range(1..1_000);
        self.with_data(node, |data, now, effects| {
            raise(data, now, &mut draft, from, amount.wrapping_neg());
            raise(data, now, &mut draft, to, amount);
            raise(data, now, &mut draft, receipt(id), 1);
            let serial = raise(data, now, &mut draft, SERIAL.into(), 1);
            let answer: Vec<u8> = [encode(serial), encode(total)].concat();
            data.end_turn(now, draft, Ok(answer.into()), effects);
        });
    }

    /// Judges a reply; false if it belongs to another operation.
    pub fn answer_ledger(&mut self, waiter: usize, reply: &Reply) -> bool {
        if !IDS.contains(&waiter) {
            return false;
        }
        let id = waiter - IDS.start;
        self.tell(|_| format!("call {id}: {reply:?}"));
        let (fate, number) = match reply {
            Reply::Changed(changed) => {
                let sum = changed.sum.and_then(|sum| sum.to_i64()).expect("a sum");
                (Fate::Done, Some(sum as u64))
            }
            Reply::Ran { answer, .. } => {
                let (serial, total) = answer.split_at(answer.len() / 2);
                if decode(total) != 0 {
                    let what = format!("call {id} has read {}", decode(total) as i64);
                    self.fail("the_bank_keeps_its_total", what);
                }
                (Fate::Done, Some(decode(serial)))
            }
            Reply::Failed(RequestError::OwnerSilent { .. } | RequestError::Unconfirmed { .. }) => {
                self.met.insert("decision whose result is unknown");
                (Fate::Unknown, None)
            }
            Reply::Failed(RequestError::NoMajority { .. }) => {
                self.met.insert("decision that found no majority");
                (Fate::Never, None)
            }
            _ => (Fate::Never, None),
        };
        let call = &mut self.ledger.calls[id];
        let (what, floor, before) = (call.what, call.floor, call.fate);
        call.fate = fate;
        if before != Fate::Unanswered {
            self.fail("each_call_has_one_answer", format!("call {id}: {reply:?}"));
        }
        if let Some(number) = number {
            let is_new = self.ledger.numbers.entry(what).or_default().insert(number);
            if !is_new || number <= floor {
                let what = format!("{what:?} {id} got {number}; {floor} was answered before it");
                self.fail("numbers_are_unique_and_in_order", what);
            }
        }
        true
    }

    /// Only the end of its process excuses a request from being answered.
    pub fn each_call_has_one_answer(&self) -> Result<(), String> {
        let hangs = |call: &Call| {
            call.fate == Fate::Unanswered && self.nodes[call.process.0].life == call.process.1
        };
        let id = self.ledger.calls.iter().position(hangs);
        id.map_or(Ok(()), |id| Err(format!("call {id} has none")))
    }

    /// Acknowledged decisions have happened once, refused ones never, and the others at most once.
    pub fn decisions_happen_once_or_never(&self) -> Result<(), String> {
        let calls = &self.ledger.calls;
        let Some((node, process)) = self.running().next().filter(|_| !calls.is_empty()) else {
            return Ok(());
        };
        let get = |key| {
            let (request, effects) = (Request::Get { key }, &mut Vec::new());
            let reply = (process.data).ask_owner(self.now_at(0), node.id, request, || 0, effects);
            reply.expect("an owner")
        };
        let (mut receipts, mut counts) = (0_u64, 0_u64);
        for (id, call) in calls.iter().enumerate() {
            if call.what == LedgerUse::Count {
                counts += u64::from(call.fate != Fate::Never);
                continue;
            }
            let times = number_in(get(receipt(id)));
            receipts += times;
            if times < u64::from(call.fate == Fate::Done)
                || times > u64::from(call.fate != Fate::Never)
            {
                return Err(format!("call {id} has happened {times} times: {call:?}"));
            }
        }
        let (serial, total) = (
            number_in(get(SERIAL.into())),
            total(|key| number_in(get(key))),
        );
        if serial != receipts || total != 0 {
            return Err(format!(
                "{receipts} receipts, serial {serial}, total {total}"
            ));
        }
        let counter: u64 = match get(COUNTER.into()) {
            Reply::Value(Some(text)) => String::from_utf8_lossy(&text).parse().expect("a number"),
            _ => 0,
        };
        let possible = self.ledger.highest(LedgerUse::Count)..=counts;
        match possible.contains(&counter) {
            true => Ok(()),
            false => Err(format!("the counter is {counter}, not in {possible:?}")),
        }
    }
}
