//! Clients with a pool of connections: each sends its next command to any node of its region as soon as
//! it has the last reply. Every reply must be that of one Redis.
//!
//! Each client has a key of its own, and at times sends several commands for it at once. It knows the states
//! that the key may have. It takes a new key when a command has failed, or when a node that has
//! announced its isolation may have served one.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::object::{CollectionKind, key_of};
use netdb_core::placement::PartitionId;
use netdb_node::replication::{
    Change, CollectionRead, CollectionWrite, Consistency, ExpiryCondition, OnlyIf, OrderedWrite,
    PutMode, Reply, Request, RequestError, SetExpiry, Side,
};
use netdb_store::exchange::Delta;
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::Failure;
use crate::plan::{Disk, Draw, FORMED, Fault};
use crate::world::node::Process;
use crate::world::{Event, World};

/// The request ids of these clients, between those of stories and marks.
const IDS: Range<usize> = 1 << 35..1 << 36;

/// The id of a request whose reply nobody looks at.
pub const IGNORED: usize = IDS.start;

const PREFIX: &str = "pool:";

/// The commands of one client.
const ROUNDS: usize = 24;

/// How many commands a client sends at once; each entry is equally likely.
const AT_ONCE: [usize; 10] = [1, 1, 1, 1, 1, 1, 2, 2, 3, 4];

/// From a reply to the client's next command.
const THINKING: Duration = Duration::from_micros(20);

/// Commands that overlap for longer have met a fault, and may merge as in a failover.
pub const OVERLAP_MAX: Duration = Duration::from_millis(150);

/// For so long the referee waits for a write that a later one has overtaken: 130 ms on the fastest clock.
const CAUSAL_WAIT: Duration = Duration::from_micros(124_800);

/// The number in a key or in its one field, the presence of its one member as a zero, or its length.
type Content = Option<i64>;

/// The kind of a key's elements, none for a string, and the key's content.
type State = Option<(Option<CollectionKind>, i64)>;

/// Stands for the error `WRONGTYPE` among the numbers that commands answer.
const WRONG_TYPE: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Command {
    Get,
    Set(i64),
    SetNx(i64),
    GetSet(i64),
    Del,
    Incr,
    /// With a time that the run never reaches.
    Expire,
    IsMember,
    Add,
    Remove,
    /// To a list, whose length is the state.
    Push,
    PushIfExists,
    PushInScript,
    Length,
    SetField(i64),
    SetFieldNx(i64),
    GetField,
}

impl Command {
    /// The kind of elements that the command reads or writes.
    fn kind(self) -> Option<CollectionKind> {
        match self {
            Self::IsMember | Self::Add | Self::Remove => Some(CollectionKind::Set),
            Self::SetField(_) | Self::SetFieldNx(_) | Self::GetField => Some(CollectionKind::Hash),
            Self::Push | Self::PushIfExists | Self::PushInScript | Self::Length => {
                Some(CollectionKind::List)
            }
            _ => None,
        }
    }

    /// The reply of Redis, and the state after it.
    fn in_redis(self, state: State) -> (Option<i64>, State) {
        let (kind, content) = state.unzip();
        let kind = match (self, kind) {
            (Self::SetNx(_) | Self::Expire, Some(kind)) => kind,
            (Self::Set(_) | Self::Del, _) => None,
            (_, Some(kind)) if kind != self.kind() => return (Some(WRONG_TYPE), state),
            _ => self.kind(),
        };
        let (reply, content) = self.on_own_type(content);
        (reply, content.map(|content| (kind, content)))
    }

    fn on_own_type(self, state: Content) -> (Option<i64>, Content) {
        let yes = |is_so: bool| Some(i64::from(is_so));
        match self {
            Self::Get | Self::GetField => (state, state),
            Self::Length => (Some(state.unwrap_or(0)), state),
            Self::PushIfExists if state.is_none() => (Some(0), None),
            Self::SetField(value) => (yes(state.is_none()), Some(value)),
            Self::Set(value) => (None, Some(value)),
            Self::SetNx(value) | Self::SetFieldNx(value) => {
                (yes(state.is_none()), state.or(Some(value)))
            }
            Self::GetSet(value) => (state, Some(value)),
            Self::Del | Self::Remove => (yes(state.is_some()), None),
            Self::Incr | Self::Push | Self::PushIfExists | Self::PushInScript => {
                (Some(state.unwrap_or(0) + 1), Some(state.unwrap_or(0) + 1))
            }
            Self::Expire | Self::IsMember => (yes(state.is_some()), state),
            Self::Add => (yes(state.is_none()), Some(0)),
        }
    }

    fn is_read(self) -> bool {
        matches!(
            self,
            Self::Get | Self::GetField | Self::IsMember | Self::Length
        )
    }

    pub fn is_decision(self) -> bool {
        matches!(
            self,
            Self::SetNx(_)
                | Self::SetFieldNx(_)
                | Self::GetSet(_)
                | Self::Incr
                | Self::PushIfExists
                | Self::PushInScript
        )
    }

    pub fn request(self, key: Bytes) -> Request {
        let text = |value: i64| Bytes::from(value.to_string());
        let set = |value, only_if, is_swap| Change::Set {
            value: text(value),
            ends: SetExpiry::Never,
            only_if,
            is_swap,
        };
        let (kind, member, context) = (CollectionKind::Set, Bytes::from("member"), None);
        let change = match self {
            Self::Get => return Request::Get { key },
            Self::Set(value) => {
                let value = text(value);
                return Request::Put {
                    key,
                    value,
                    context,
                };
            }
            Self::Del => return Request::Delete { key, context },
            Self::IsMember => {
                let ask = CollectionRead::Count;
                return Request::Ask { key, kind, ask };
            }
            Self::Length => {
                let (kind, ask) = (CollectionKind::List, CollectionRead::Count);
                return Request::Ask { key, kind, ask };
            }
            Self::GetField => {
                let (kind, elements) = (CollectionKind::Hash, vec![member]);
                let ask = CollectionRead::Values { elements };
                return Request::Ask { key, kind, ask };
            }
            Self::SetField(value) | Self::SetFieldNx(value) => {
                let only = if self.is_decision() {
                    PutMode::Absent
                } else {
                    PutMode::All
                };
                let elements = vec![(member, text(value))];
                let (kind, alter) = (
                    CollectionKind::Hash,
                    CollectionWrite::Put { elements, only },
                );
                return Request::Alter { key, kind, alter };
            }
            Self::Add => {
                let (elements, only) = (vec![(member, Bytes::new())], PutMode::All);
                let alter = CollectionWrite::Put { elements, only };
                return Request::Alter { key, kind, alter };
            }
            Self::Remove => {
                let elements = vec![member];
                let alter = CollectionWrite::Remove { elements };
                return Request::Alter { key, kind, alter };
            }
            Self::Push | Self::PushIfExists => {
                let alter = CollectionWrite::Ordered(OrderedWrite::Push {
                    side: Side::Last,
                    items: vec![member],
                    if_exists: self == Self::PushIfExists,
                });
                let kind = CollectionKind::List;
                return Request::Alter { key, kind, alter };
            }
            Self::PushInScript => {
                let (keys, program) = (vec![key.clone()], key);
                return Request::Run { keys, program };
            }
            Self::SetNx(value) => set(value, OnlyIf::Absent, false),
            Self::GetSet(value) => set(value, OnlyIf::Always, true),
            Self::Incr => Change::Add {
                amount: 1.into(),
                whole: true,
            },
            Self::Expire => Change::End {
                at_ms: 4_000_000_000_000,
                only_if: ExpiryCondition::Any,
            },
        };
        Request::Update { key, change }
    }

    /// A node's reply in the form of [`in_redis`](Self::in_redis); none after a failure.
    pub fn read(self, reply: &Reply) -> Option<Option<i64>> {
        let number = |text: &[u8]| String::from_utf8_lossy(text).parse().expect("a number");
        Some(match (self, reply) {
            (_, Reply::Failed(RequestError::WrongType)) => Some(WRONG_TYPE),
            (_, Reply::Failed(_)) => return None,
            (_, Reply::Value(value)) => value.as_deref().map(number),
            (_, Reply::Values(values)) => values[0].as_deref().map(number),
            (_, Reply::Stored(_)) => None,
            (_, Reply::Deleted(dot)) => Some(dot.is_some().into()),
            (Self::GetSet(_), Reply::Changed(changed)) => changed.before.as_deref().map(number),
            (Self::Incr, Reply::Changed(changed)) => Some(number(changed.sum?.text().as_bytes())),
            (_, Reply::Changed(changed)) => Some(changed.done.into()),
            (_, Reply::Number(count)) => Some(*count as i64),
            (_, Reply::Altered(altered)) => Some(altered.count as i64),
            (_, Reply::Ordered(pushed)) => Some(pushed.length as i64),
            (_, Reply::Ran { answer, .. }) => Some(number(answer)),
            _ => panic!("{self:?} got {reply:?}"),
        })
    }
}

/// Whether the referee can order these commands only if each write reaches it in time, and not by a
/// delta: they are more than two, a push and another write of a list, or of different types.
fn needs_every_push(commands: impl ExactSizeIterator<Item = Command> + Clone) -> bool {
    let is_push = |of: &Command| {
        matches!(
            of,
            Command::Push | Command::PushIfExists | Command::PushInScript
        )
    };
    let has_deletion = commands.clone().any(|of| of == Command::Del);
    let kinds = commands
        .clone()
        .filter(|of| *of != Command::Del)
        .map(Command::kind);
    BTreeSet::from_iter(kinds).len() > 1
        || commands.len() > 2
        || commands.filter(is_push).count() + usize::from(has_deletion) > 1
}

/// Adds the states in which Redis ends if it gives these replies in some order.
fn add_ends(state: State, replies: &[(Command, Option<i64>)], ends: &mut BTreeSet<State>) {
    ends.extend(replies.is_empty().then_some(state));
    for (at, (command, got)) in replies.iter().enumerate() {
        let (reply, next) = command.in_redis(state);
        if reply == *got {
            add_ends(next, &[&replies[..at], &replies[at + 1..]].concat(), ends);
        }
    }
}

struct Call {
    id: usize,
    node: usize,
    command: Command,
    /// None while it is open, and then none after a failure.
    reply: Option<Option<Option<i64>>>,
    /// The id under which it was last forwarded.
    forward: Option<u64>,
    /// Whether an owner has run it, and whether it was forwarded again after that.
    has_run: bool,
    is_repeated: bool,
}

struct Client {
    region: usize,
    has_set: bool,
    key: usize,
    /// The command that reads the key in the end. A story has none, because it may write beside its client.
    last_read: Option<Command>,
    states: BTreeSet<State>,
    rounds_left: usize,
    /// The commands that are under way, when they began, and whether an isolated node may serve them.
    calls: Vec<Call>,
    began: Duration,
    is_excused: bool,
    /// The primaries when two commands began together; none during a failover.
    primaries: Option<Vec<NodeId>>,
    /// The primary of the key at that moment, if it was [unharmed](World::unharmed_primary).
    unharmed_primary: Option<NodeId>,
}

impl Client {
    /// Whether the client's key gets commands of all types.
    fn changes_types(&self) -> bool {
        self.has_set && self.key % 4 == 3
    }

    /// The commands for the type of the client's key, a read first. Each entry is equally likely.
    fn commands(&self, value: i64) -> Vec<Command> {
        use Command::{
            Add, Del, Expire, Get, GetField, GetSet, Incr, IsMember, Length, Push, PushIfExists,
            PushInScript, Remove, Set, SetField, SetFieldNx, SetNx,
        };
        match self.has_set.then_some(self.key % 4) {
            _ if self.changes_types() => vec![
                Get,
                Set(value),
                Incr,
                Add,
                Remove,
                SetField(value),
                Push,
                Del,
                Del,
                Del,
            ],
            Some(0) => vec![IsMember, Add, Add, Remove, Del],
            Some(1) => vec![
                GetField,
                GetField,
                SetField(value),
                SetField(value),
                SetFieldNx(value),
                Del,
            ],
            Some(_) => vec![Length, Push, Push, Push, PushIfExists, PushInScript, Del],
            None => vec![
                Get,
                Get,
                Get,
                Set(value),
                Set(value),
                SetNx(value),
                GetSet(value),
                Del,
                Del,
                Incr,
                Expire,
            ],
        }
    }
}

#[derive(Default)]
pub struct Pool {
    clients: Vec<Client>,
    next_id: usize,
    /// How many commands had the replies of Redis.
    pub checked: usize,
    /// How many commands have got a reply that is no error.
    pub succeeded: usize,
    isolated: BTreeSet<usize>,
}

impl Draw<'_> {
    /// Adds the clients, and faults that leave a majority. All crashes must have been drawn.
    pub fn pool(&mut self) {
        if self.profile.pool_clients == 0 {
            return;
        }
        // Where disks forget, an acknowledged write may be lost for good.
        self.disks().for_each(|disk| *disk = Disk::Kept);
        // A stream repeats no message, and the primary compares a write only when it first comes.
        self.profile.duplication = 0.0;
        self.profile.loss = [0.0, 0.0, 0.0, 0.02][self.rng.random_range(0..4)];
        self.profile.straggling = self.profile.straggling.min(self.profile.loss / 2.0);
        let (from, link) = (self.during(), (self.node(), self.node()));
        let until = self.between(from, from + FORMED * 2);
        self.step(from, Fault::Cut(Some(link)));
        self.step(until, Fault::Cut(None));
        for _ in 0..self.profile.pool_clients {
            let (at, node, has_set) = (self.during(), self.node(), self.rng.random_bool(0.3));
            self.step(at, Fault::Pool { node, has_set });
        }
    }
}

impl World {
    /// Adds a client in the region of a node, which sends so many commands by itself.
    pub fn add_pool_client(&mut self, node: usize, has_set: bool, rounds: usize) -> usize {
        self.pool.next_id += 1;
        self.pool.clients.push(Client {
            region: self.plan.profile.region_of(node),
            has_set,
            key: self.pool.next_id,
            last_read: None,
            states: [None].into(),
            rounds_left: rounds,
            calls: Vec::new(),
            began: self.now,
            is_excused: false,
            primaries: None,
            unharmed_primary: None,
        });
        self.pool.clients.len() - 1
    }

    pub fn start_pool_client(&mut self, node: usize, has_set: bool) {
        let client = self.add_pool_client(node, has_set, ROUNDS);
        self.next_round(client);
    }

    /// Each client reads its key once more. A write that has arrived after the client's last command must
    /// not have changed the key.
    pub fn read_pool_keys(&mut self) -> Result<(), Failure> {
        let Some(node) = (0..self.nodes.len()).find(|node| self.takes_clients(*node)) else {
            return Ok(());
        };
        let mut asked = Vec::new();
        for client in 0..self.pool.clients.len() {
            let of = &mut self.pool.clients[client];
            of.rounds_left = 0;
            if let Some(read) = of.last_read.filter(|_| of.calls.is_empty()) {
                self.send_to_pool(client, &[(node, read)]);
                asked.push(client);
            }
        }
        while asked.iter().any(|of| self.is_pool_client_waiting(*of)) {
            self.pass(10)?;
        }
        Ok(())
    }

    /// A region has lost its disks, and with them the writes that had not left it.
    pub fn lose_pool_keys(&mut self, region: usize) {
        for of in self
            .pool
            .clients
            .iter_mut()
            .filter(|of| of.region == region)
        {
            (of.last_read, of.rounds_left) = (None, 0);
        }
    }

    fn next_round(&mut self, client: usize) {
        let of = &self.pool.clients[client];
        let mut nodes = self.plan.profile.nodes_in(of.region);
        nodes.retain(|node| self.takes_clients(*node) && !self.nodes[*node].leaving);
        if of.rounds_left == 0 || nodes.is_empty() {
            return;
        }
        let mut calls = Vec::new();
        for _ in 0..*AT_ONCE.choose(&mut self.rng).expect("some") {
            let value = 1_000 * self.rng.random_range(1..1_000);
            let command = *of.commands(value).choose(&mut self.rng).expect("some");
            calls.push((*nodes.choose(&mut self.rng).expect("some"), command));
        }
        // A read may see one of two writes that are under way before the primary has ordered them. A
        // write that finds another type is such a read.
        if of.changes_types() || calls.iter().any(|call| call.1.is_read()) {
            calls.truncate(2);
        }
        if self.merge_beside_far_decisions(&calls) {
            calls.truncate(1);
        }
        let of = &mut self.pool.clients[client];
        (of.last_read, of.rounds_left) = (Some(of.commands(0)[0]), of.rounds_left - 1);
        self.send_to_pool(client, &calls);
    }

    /// Whether these commands may merge because the decisions of one of their nodes are far.
    fn merge_beside_far_decisions(&self, calls: &[(usize, Command)]) -> bool {
        let is_far = |(node, _): &(usize, Command)| {
            let view = self.nodes[*node].process.as_ref().map(|of| of.data.view());
            view.is_some_and(|view| !view.partitions().all(|id| view.decides_nearby(id)))
        };
        // A plain write takes no far round trip, so it merges with a far decision beside it.
        let is_plain_write = |(_, of): &(usize, Command)| *of != Command::Get && !of.is_decision();
        let has_far_decision = calls
            .iter()
            .any(|call| call.1.is_decision() && is_far(call));
        // A referee that lacks a far decision does not count a list.
        let has_push = calls.iter().any(|call| call.1 == Command::Push);
        has_far_decision && calls.iter().any(is_plain_write) || has_push && calls.iter().any(is_far)
    }

    /// A client sends these commands to these nodes at once. A paused node reads them when it wakes.
    pub fn send_to_pool(&mut self, client: usize, calls: &[(usize, Command)]) {
        let open = self.pool.clients[client].calls.len();
        let primaries = (open + calls.len() > 1).then(|| self.settled_primaries());
        self.pool.clients[client].primaries = primaries.flatten();
        self.pool.clients[client].unharmed_primary = self.unharmed_primary(&self.pool_key(client));
        for &(node, command) in calls {
            self.pool.next_id += 1;
            let id = IDS.start + self.pool.next_id;
            let (of, reply) = (&mut self.pool.clients[client], None);
            of.calls.push(Call {
                id,
                node,
                command,
                reply,
                forward: None,
                has_run: false,
                is_repeated: false,
            });
            of.began = self.now;
            let delay = THINKING * self.rng.random_range(1..=20 * calls.len() as u32 - 19);
            self.schedule(delay, Event::Pool { node, id });
        }
        self.excuse_pool_clients();
    }

    fn client_of(&self, id: usize) -> Option<(usize, usize)> {
        let mut clients = self.pool.clients.iter().enumerate();
        clients.find_map(|(client, of)| Some((client, of.calls.iter().position(|of| of.id == id)?)))
    }

    /// A node reads a command.
    pub fn run_pool_call(&mut self, node: usize, id: usize) {
        let (client, call) = self.client_of(id).expect("an open call");
        let of = &self.pool.clients[client];
        let command = of.calls[call].command;
        let request = command.request(format!("{PREFIX}{}", of.key).into());
        let consistency = Consistency {
            write: self.plan.profile.quorum(),
            ..Consistency::default()
        };
        self.tell(|world| format!("{} reads {id}: {request:?}", world.nodes[node].id));
        self.excuse_outsider(id);
        let mut reply = None;
        self.with_data(node, |data, now, effects| {
            let counts = command == Command::Incr;
            reply = data
                .batch()
                .submit(now, request, counts, consistency, || id, effects);
        });
        if let Some(reply) = reply {
            self.answer_pool(id, &reply);
        }
    }

    /// Runs the script of a pool's client, whose program is its key. Returns false for any other program.
    pub fn begin_pool_script(&mut self, node: usize, turn: u64, program: &Bytes) -> bool {
        if !program.starts_with(PREFIX.as_bytes()) {
            return false;
        }
        let (decisions, now) = (self.data(node).decisions(), self.now_at(node));
        let mut draft = decisions.begin_turn(now, turn);
        let reply = decisions.submit_draft(now, &mut draft, Command::Push.request(program.clone()));
        // A turn whose call has failed is thrown away with its answer.
        let length = Command::Push.read(&reply).flatten().unwrap_or_default();
        self.end_script_later(node, turn, draft, length.to_string().into());
        true
    }

    /// A node has announced that it is isolated, or that it is not any more.
    pub fn see_isolated(&mut self, node: usize, is_isolated: bool) {
        if !is_isolated {
            self.pool.isolated.remove(&node);
            return;
        }
        self.met.insert("node that was isolated");
        self.pool.isolated.insert(node);
        self.excuse_pool_clients();
        let view = self.data(node).view();
        let is_heard = |id: &&_| {
            let (peer, now) = (self.index_of(**id), self.now);
            let is_quick = |of: usize| {
                self.nodes[of].paused_until.max(self.nodes[of].slow_until) + FORMED < now
            };
            self.net.passes(node, peer)
                && self.net.passes(peer, node)
                && self.nodes[peer]
                    .process
                    .as_ref()
                    .is_some_and(|of| of.reachable().contains(&view.me))
                && is_quick(node)
                && is_quick(peer)
        };
        let mut owned = view
            .partitions()
            .map(|id| view.group(id).near())
            .filter(|of| of.is_owner);
        if self.net.leak.is_none()
            && !self.data(node).awaits_former_owners()
            && owned.all(|of| of.reachable_owners.iter().filter(is_heard).count() >= of.size() / 2)
        {
            self.fail("only_silence_isolates", format!("node {node}"));
        }
    }

    /// A process has begun, which has announced nothing.
    pub fn forget_isolation(&mut self, node: usize) {
        self.pool.isolated.remove(&node);
    }

    /// Excuses the open commands of isolated nodes, and of nodes for which isolated owners make the majority.
    fn excuse_pool_clients(&mut self) {
        if self.pool.isolated.is_empty() {
            return;
        }
        for client in 0..self.pool.clients.len() {
            let is_excused = |call: &Call| {
                self.pool.isolated.contains(&call.node)
                    || self.relies_on_isolated(call.node, client)
            };
            let is_excused = self.pool.clients[client].calls.iter().any(is_excused);
            self.pool.clients[client].is_excused |= is_excused;
        }
    }

    /// Whether a node without a copy reaches an isolated owner of a client's key, and no majority of other owners.
    fn relies_on_isolated(&self, node: usize, client: usize) -> bool {
        self.nodes[node].process.as_ref().is_some_and(|process| {
            let (view, keyspace) = (process.data.view(), process.data.keyspace());
            let owners = view
                .group(keyspace.partition_of(&self.pool_key(client)))
                .near();
            let is_isolated = |id: &&NodeId| self.pool.isolated.contains(&self.index_of(**id));
            let isolated = owners.reachable_owners.iter().filter(is_isolated).count();
            !owners.is_owner
                && isolated > 0
                && owners.within_reach() - isolated <= owners.size() / 2
        })
    }

    /// Excuses a command whose node has no copy of the key, and has no links to a majority of the key's
    /// owners in its region. Such a node announces nothing, because it serves nothing itself.
    fn excuse_outsider(&mut self, id: usize) {
        let Some((client, call)) = self.client_of(id) else {
            return;
        };
        let of = &mut self.pool.clients[client];
        if let Some(process) = &self.nodes[of.calls[call].node].process {
            let (data, key) = (&process.data, format!("{PREFIX}{}", of.key));
            let view = data.view();
            let owners = view
                .group(data.keyspace().partition_of(key.as_bytes()))
                .near();
            of.is_excused |= !owners.is_owner && owners.within_reach() <= owners.size() / 2;
        }
    }

    /// A node may lose its links after it has sent a decision, and have them again before the reply.
    pub fn see_link_change(&mut self, node: usize) {
        let calls = self.pool.clients.iter().flat_map(|of| &of.calls);
        let open = calls.filter(|call| call.node == node && call.reply.is_none());
        for id in Vec::from_iter(open.map(|call| call.id)) {
            self.excuse_outsider(id);
        }
    }

    /// A delta reaches a node. It overtakes pushes only where some were lost or late (R74).
    pub fn see_pool_delta(&mut self, node: usize, delta: &Delta) {
        if self.plan.profile.weather.is_zero() {
            return;
        }
        let referee = |process: &Process| process.data.view().referee(delta.partition);
        if self.nodes[node].process.as_ref().and_then(referee) != Some(self.nodes[node].id) {
            return;
        }
        for of in &mut self.pool.clients {
            let key = format!("{PREFIX}{}", of.key);
            of.is_excused |= needs_every_push(of.calls.iter().map(|call| call.command))
                && (delta.rows.iter()).any(|(row, _)| *key_of(row) == *key.as_bytes());
        }
    }

    /// A command is forwarded.
    pub fn see_pool_forward(&mut self, id: usize, forward: u64) {
        self.excuse_outsider(id);
        if let Some((client, call)) = self.client_of(id) {
            let of = &mut self.pool.clients[client];
            let call = &mut of.calls[call];
            (call.forward, call.is_repeated) = (Some(forward), call.has_run);
            // Owners recognise a first run by its timestamp, so they must agree on the time.
            let skews = BTreeSet::from_iter(self.nodes.iter().map(|node| node.skew_ms));
            of.is_excused |= call.is_repeated && skews.len() > 1 && !self.plan.profile.agreeing;
        }
    }

    /// An owner reports that it has run a forwarded write.
    pub fn see_pool_report(&mut self, forward: u64) {
        let calls = self.pool.clients.iter_mut().flat_map(|of| &mut of.calls);
        for call in calls.filter(|call| call.forward == Some(forward)) {
            call.has_run = true;
        }
    }

    /// Returns whether the reply was for such a client.
    pub fn answer_pool(&mut self, id: usize, reply: &Reply) -> bool {
        let Some((client, call)) = IDS.contains(&id).then(|| self.client_of(id)).flatten() else {
            return IDS.contains(&id);
        };
        self.tell(|_| format!("pool {id}: {reply:?}"));
        self.pool.succeeded += usize::from(!matches!(reply, Reply::Failed(_)));
        self.excuse_outsider(id);
        self.excuse_pool_clients();
        if self.plan.profile.has_strikes && *reply != Reply::Failed(RequestError::WrongType) {
            let of = &self.pool.clients[client];
            self.check_service(of.calls[call].node, of.calls[call].command, of.began, reply);
        }
        let of = &mut self.pool.clients[client];
        // The step that announces an isolation first ends the waits.
        let process = self.nodes[of.calls[call].node].process.as_ref();
        of.is_excused |= process.is_some_and(|process| process.data.coordinator().is_isolated());
        of.calls[call].reply = Some(of.calls[call].command.read(reply));
        if of.calls.iter().all(|call| call.reply.is_some()) {
            self.end_round(client);
            self.next_round(client);
        }
        true
    }

    fn end_round(&mut self, client: usize) {
        let overlaps = self.pool.clients[client].calls.len() > 1;
        let primaries = overlaps.then(|| self.settled_primaries()).flatten();
        let primary = self.unharmed_primary(&self.pool_key(client));
        let calls = std::mem::take(&mut self.pool.clients[client].calls);
        // Such commands begin together only where decisions are near, so the home has moved since.
        let commands = Vec::from_iter(calls.iter().map(|call| (call.node, call.command)));
        let has_home_moved = overlaps
            && self.pool.clients[client].last_read.is_some()
            && self.merge_beside_far_decisions(&commands);
        let of = &mut self.pool.clients[client];
        let replies: Option<Vec<_>> = (calls.iter())
            .map(|call| Some((call.command, call.reply??)))
            .collect();
        let has_met_fault = overlaps
            && (self.now - of.began > OVERLAP_MAX + self.ledger.script_delay
                || primaries.is_none()
                || primaries != of.primaries);
        let has_late_push = self.now - of.began >= CAUSAL_WAIT
            && needs_every_push(calls.iter().map(|call| call.command));
        let has_kept_primary = primary.is_some() && primary == of.unharmed_primary;
        let is_excused = std::mem::take(&mut of.is_excused)
            || has_home_moved
            || (has_met_fault || has_late_push) && !has_kept_primary;
        let Some(replies) = replies.filter(|_| !is_excused) else {
            self.pool.next_id += 1;
            (of.key, of.states) = (self.pool.next_id, [None].into());
            return;
        };
        let mut before = std::mem::take(&mut of.states);
        // Where reports get lost at random, a repeated write may answer with the count of its second run (R58).
        let may_recount = |call: &&Call| call.is_repeated && !self.plan.profile.has_strikes;
        for call in calls.iter().filter(may_recount) {
            let once = Vec::from_iter(before.iter().map(|state| call.command.in_redis(*state).1));
            before.extend(once);
        }
        for state in &before {
            add_ends(*state, &replies, &mut of.states);
        }
        self.pool.checked += calls.len();
        if of.states.is_empty() {
            let nodes = Vec::from_iter(calls.iter().map(|call| call.node));
            let what = format!(
                "{PREFIX}{} was {before:?}; {replies:?} on {nodes:?}",
                of.key
            );
            self.fail("replies_are_those_of_one_redis", what);
        } else if calls.len() > 1 {
            self.met.insert("commands that overlapped");
        }
    }

    /// Notes a failover that may be over before the open commands end.
    pub fn see_failover(&mut self) {
        if self.settled_primaries().is_none() {
            (self.pool.clients.iter_mut()).for_each(|client| client.primaries = None);
        }
    }

    /// Notes the election of `elected`, for one partition or for all. The former primary of a key may be back
    /// before the key's open commands end, but those have then met two failovers.
    pub fn see_election(&mut self, partition: Option<PartitionId>, elected: NodeId) {
        self.see_failover();
        for client in 0..self.pool.clients.len() {
            let id = self
                .plan
                .profile
                .keyspace()
                .partition_of(&self.pool_key(client));
            if partition.is_none_or(|partition| partition == id) {
                (self.pool.clients[client].unharmed_primary).take_if(|former| *former != elected);
            }
        }
    }

    /// The primary of each partition, if all running nodes know the same ones, and reach them and their
    /// referees.
    pub fn settled_primaries(&self) -> Option<Vec<NodeId>> {
        let ids = || self.plan.profile.keyspace().all();
        let mut known = self.running().map(|(_, process)| {
            let (view, inbox) = (process.data.view(), process.data.decisions().inbox());
            let runs = |id: &_| self.nodes[self.index_of(*id)].process.is_some();
            let is_there = |id: &_| *id == view.me || view.reachable.contains(id) && runs(id);
            let is_in_place =
                view.is_settled && self.net.cut.is_none() && self.net.bridge.is_none();
            let primary = |id| {
                // The failover of a referee lasts until the other owners have heard from it again.
                let is_heard = |referee| {
                    referee == view.me
                        || !view.group(id).is_owner
                        || process.data.takes_for_timely(referee)
                };
                let has_referee = view
                    .referee(id)
                    .is_none_or(|id| is_there(&id) && is_heard(id));
                (inbox.primary_of(id)).filter(|id| is_in_place && has_referee && is_there(id))
            };
            ids().map(primary).collect::<Option<Vec<_>>>()
        });
        let first = known.next().flatten();
        first.filter(|first| known.all(|other| other.as_ref() == Some(first)))
    }

    pub fn pool_key(&self, client: usize) -> Bytes {
        format!("{PREFIX}{}", self.pool.clients[client].key).into()
    }

    /// The nodes that own a client's key, in their order of preference, and then the others.
    pub fn pool_owners(&self, client: usize) -> Vec<usize> {
        let id = self.data(0).keyspace().partition_of(&self.pool_key(client));
        let view = self.data(0).view();
        let place = |node: &usize| {
            view.preference(id)
                .iter()
                .take_while(|of| **of != self.nodes[*node].id)
                .count()
        };
        let mut nodes = Vec::from_iter(0..self.nodes.len());
        nodes.sort_by_key(place);
        nodes
    }

    /// Somebody else deletes a client's key, and the client does not wait for that.
    pub fn delete_beside(&mut self, client: usize, node: usize) {
        let of = &mut self.pool.clients[client];
        of.states.insert(None);
        let request = Command::Del.request(format!("{PREFIX}{}", of.key).into());
        self.with_data(node, |data, now, effects| {
            data.submit(now, request, Consistency::default(), || IGNORED, effects);
        });
    }

    /// Whether a client waits for a reply.
    pub fn is_pool_client_waiting(&self, client: usize) -> bool {
        !self.pool.clients[client].calls.is_empty()
    }
}
