//! The steps of the ledger's clients as requests to a node, and their scripts as calls on a draft.
//!
//! Numbers are stored as decimal text, as `INCR` leaves them.

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::object::CollectionKind;
use netdb_node::change::{Change, Deadline, OnlyIf, SetExpiry};
use netdb_node::replication::{
    CollectionRead, CollectionWrite, OrderedWrite, PutMode, Reply, Request, Side,
};
use netdb_node::{Draft, Node};

use crate::checker::decisions::queue::LISTS;
use crate::checker::decisions::{ACCOUNTS, Object, Step};

/// The key of a register, a lock or a counter; the serial number of the bank; the queue's last id.
const VALUE: &str = "value";
const JOURNAL: &str = "journal";
const WAITING: &str = LISTS[0];
const ACTIVE: &str = LISTS[1];
const COMPLETED: &str = LISTS[2];

/// The field of a job's hash.
const DATA: &str = "data";

/// More items than any list gets in a run.
const ITEMS_MAX: usize = 10_000;

/// The keys of one object.
pub struct Keys {
    object: Object,
    prefix: String,
}

impl Keys {
    pub fn of(object: Object, is_tagged: bool) -> Self {
        let prefix = object.prefix(is_tagged);
        Self { object, prefix }
    }

    /// The request for a step. One that is a script gets `program`, and declares only one key.
    pub fn request(&self, now: Now, step: Step, program: Bytes) -> Request {
        let key = self.key(VALUE);
        let set = |value, only_if, ends| Request::Update {
            key: key.clone(),
            change: Change::Set {
                value: text(value),
                ends,
                only_if,
                is_swap: true,
            },
        };
        match step {
            Step::Add => self.add(VALUE, 1),
            Step::Write(value) => set(value, OnlyIf::Always, SetExpiry::Never),
            Step::Acquire(token) => set(token, OnlyIf::Absent, SetExpiry::Never),
            Step::AcquireFor { token, ms } => set(
                token,
                OnlyIf::Absent,
                Deadline::after(ms, now.wall_ms).into(),
            ),
            Step::Set(value) => self.put(VALUE, value),
            Step::Delete => self.delete(VALUE),
            Step::PushJob(job) => self.push(WAITING, Side::First, -job),
            _ => Request::Run {
                keys: vec![key],
                program,
            },
        }
    }

    /// The balances in a node's own copies, if it has all and does not take them for torn.
    pub fn balances_at(&self, data: &Node, now: Now) -> Option<Vec<i64>> {
        let answered = |name: &String| data.has_untorn_copy_of(&self.key(name));
        let names = (0..ACCOUNTS).map(|number| Some(account(number)).filter(answered));
        names.map(|name| self.in_copy(data, now, &name?)).collect()
    }

    fn in_copy(&self, data: &Node, now: Now, name: &str) -> Option<i64> {
        let (key, me) = (self.key(name), data.view().me);
        let reply =
            data.coordinator()
                .ask_owner(now, me, Request::Get { key }, || 0, &mut vec![])?;
        numbers(&reply).first().copied()
    }

    fn key(&self, name: &str) -> Bytes {
        format!("{}{name}", self.prefix).into()
    }

    fn add(&self, name: &str, amount: i64) -> Request {
        let (amount, whole) = (amount.into(), true);
        let (key, change) = (self.key(name), Change::Add { amount, whole });
        Request::Update { key, change }
    }

    fn put(&self, name: &str, value: i64) -> Request {
        Request::Put {
            key: self.key(name),
            value: text(value),
            context: None,
        }
    }

    fn delete(&self, name: &str) -> Request {
        let (key, context) = (self.key(name), None);
        Request::Delete { key, context }
    }

    fn push(&self, list: &str, side: Side, item: i64) -> Request {
        let push = OrderedWrite::Push {
            side,
            items: vec![text(item)],
            if_exists: false,
        };
        self.alter(list, CollectionKind::List, CollectionWrite::Ordered(push))
    }

    fn alter(&self, name: &str, kind: CollectionKind, alter: CollectionWrite) -> Request {
        let key = self.key(name);
        Request::Alter { key, kind, alter }
    }

    fn ask(&self, name: &str, kind: CollectionKind, ask: CollectionRead) -> Request {
        let key = self.key(name);
        Request::Ask { key, kind, ask }
    }
}

fn account(number: usize) -> String {
    format!("account{number}")
}

fn text(number: i64) -> Bytes {
    number.to_string().into()
}

fn parse(text: &[u8]) -> i64 {
    String::from_utf8_lossy(text).parse().expect("a number")
}

/// The numbers in a reply. A script whose call has failed is thrown away, whatever it does next.
pub fn numbers(reply: &Reply) -> Vec<i64> {
    let found = |value: &Option<Bytes>| value.as_deref().map_or(0, parse);
    match reply {
        Reply::Value(value) => vec![found(value)],
        Reply::Values(values) => values.iter().map(found).collect(),
        Reply::Changed(changed) => {
            let sum = changed.sum.and_then(|sum| sum.to_i64());
            vec![sum.unwrap_or_else(|| found(&changed.before))]
        }
        Reply::Taken { elements, .. } | Reply::Elements { elements, .. } => {
            elements.iter().map(|(_, item)| parse(item)).collect()
        }
        Reply::Ordered(result) => vec![result.count as i64],
        Reply::Ran { answer, .. } => serde_json::from_slice(answer).expect("a script's answer"),
        _ => Vec::new(),
    }
}

/// A script that a primary runs.
pub struct Script<'a> {
    pub data: &'a Node,
    pub now: Now,
    pub draft: &'a mut Draft,
    pub keys: &'a Keys,
    /// Whether a value is compared in the primary's copy, which lacks what is not committed.
    pub watches_apart: bool,
}

impl Script<'_> {
    /// Runs the script of a step, and returns its answer.
    pub fn run(mut self, step: Step) -> Bytes {
        let answer = match self.keys.object {
            Object::Bank => self.of_bank(step),
            Object::Queue => self.of_queue(step),
            _ => vec![self.of_value(step)],
        };
        serde_json::to_vec(&answer).expect("numbers").into()
    }

    fn of_value(&mut self, step: Step) -> i64 {
        let found = if self.watches_apart {
            (self.keys.in_copy(self.data, self.now, VALUE)).expect("an owner")
        } else {
            self.get(VALUE)
        };
        match step {
            Step::Swap { from, to } if found == from => self.call(self.keys.put(VALUE, to)),
            Step::Release(token) if found == token => self.call(self.keys.delete(VALUE)),
            _ => Vec::new(),
        };
        found
    }

    fn of_bank(&mut self, step: Step) -> Vec<i64> {
        let mut answer = vec![self.get(VALUE)];
        answer.extend((0..ACCOUNTS).map(|number| self.get(&account(number))));
        match step {
            Step::Inventory => answer.extend(self.items(JOURNAL)),
            Step::Transfer {
                number,
                from,
                to,
                amount,
            } => {
                // Values and sums merge by different rules, so a transfer writes both kinds.
                self.call(self.keys.put(&account(from), answer[1 + from] - amount));
                self.call(self.keys.add(&account(to), amount));
                self.call(self.keys.push(JOURNAL, Side::Last, number));
                answer[0] += 1;
                self.call(self.keys.put(VALUE, answer[0]));
                self.draft
                    .publish(vec![(Bytes::new(), self.keys.key(VALUE))]);
            }
            _ => {}
        }
        answer
    }

    fn of_queue(&mut self, step: Step) -> Vec<i64> {
        match step {
            Step::AddJob(job) => vec![self.add_job(job)],
            Step::TakeJob => self.take_job().into_iter().flatten().collect(),
            Step::FinishJob(item) => Vec::from_iter(self.finish_job(item)),
            _ => {
                let mut pairs = Vec::new();
                for (at, list) in (0..).zip(LISTS) {
                    for item in self.items(list) {
                        let is_job = list == COMPLETED;
                        pairs.extend([at, if is_job { item } else { self.job_of(item) }]);
                    }
                }
                pairs
            }
        }
    }

    fn add_job(&mut self, job: i64) -> i64 {
        let id = self.call(self.keys.add(VALUE, 1)).pop().unwrap_or(0);
        let put = CollectionWrite::Put {
            elements: vec![(DATA.into(), text(job))],
            only: PutMode::All,
        };
        self.call(self.keys.alter(&id.to_string(), CollectionKind::Hash, put));
        self.call(self.keys.push(WAITING, Side::First, id));
        id
    }

    fn take_job(&mut self) -> Option<[i64; 2]> {
        let take = CollectionWrite::Take {
            side: Side::Last,
            count: 1,
            ticket: None,
        };
        let take = self.keys.alter(WAITING, CollectionKind::List, take);
        let item = self.call(take).pop()?;
        self.call(self.keys.push(ACTIVE, Side::First, item));
        Some([item, self.job_of(item)])
    }

    fn finish_job(&mut self, item: i64) -> Option<i64> {
        let remove = CollectionWrite::Ordered(OrderedWrite::RemoveEqual {
            item: text(item),
            from: Side::First,
            count: 1,
            skip: 0,
        });
        let remove = self.keys.alter(ACTIVE, CollectionKind::List, remove);
        self.call(remove).pop().filter(|removed| *removed > 0)?;
        let job = self.job_of(item);
        self.call(self.keys.push(COMPLETED, Side::First, job));
        self.call(self.keys.delete(&item.to_string()));
        Some(job)
    }

    fn job_of(&mut self, item: i64) -> i64 {
        if item < 0 {
            return -item;
        }
        let elements = vec![DATA.into()];
        let read = CollectionRead::Values { elements };
        let read = self.keys.ask(&item.to_string(), CollectionKind::Hash, read);
        self.call(read).pop().unwrap_or(0)
    }

    fn items(&mut self, list: &str) -> Vec<i64> {
        let (from, count) = (0, ITEMS_MAX);
        let page = CollectionRead::Page { from, count };
        self.call(self.keys.ask(list, CollectionKind::List, page))
    }

    fn get(&mut self, name: &str) -> i64 {
        let key = self.keys.key(name);
        self.call(Request::Get { key }).pop().unwrap_or(0)
    }

    fn call(&mut self, request: Request) -> Vec<i64> {
        numbers(
            &self
                .data
                .decisions()
                .submit_draft(self.now, self.draft, request),
        )
    }
}
