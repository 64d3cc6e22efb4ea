//! Commands: their rows in the table, their context, and the steps of long ones.

pub mod access;
pub mod args;
mod at_one_time;
mod flags;
mod in_batch;
mod parts;
mod pipelining;
mod presence;
mod row;
#[cfg(test)]
pub(super) mod sample;
mod table;
mod window;

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, DatabaseOrder, Namespace};
use netdb_core::placement::PartitionId;
use netdb_node::KeyContents;
use netdb_node::request::{Consistency, ConsistencyLevel, Reply, Request};
use netdb_resp::Value;
use netdb_runtime::{CausalSession, Handle, OpenBurst, RequestBatch, Submitted};
use tokio::time::Instant;

use crate::data_types::DataType;
use crate::failure::Failure;
use crate::outcome::succeeded;
use crate::primary::outbox::ItemOutbox;
use crate::pubsub::keyspace_events::{Events, OrderedEvents};
use crate::state::ServerState;

pub use crate::connection::client_memory::ReplyMemory;
pub use crate::connection::session::{ReplyMode, Session};
pub use crate::outcome::Outcome;
pub use args::{Arg, Args, Keys};
pub use flags::CommandFlags;
pub use netdb_runtime::Pace;
pub use parts::await_disk;
pub(crate) use pipelining::size_of_call;
pub use pipelining::{Pipelining, PlainWrite};
pub use table::{CommandTable, RowSet};
pub(crate) use window::PIPELINE_STEP;
pub use window::{BULK_ROWS_MIN, WriteWindow};

/// The code of a command, in one of the two styles. It gets arguments whose number is checked.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// It runs under the shard lock.
    InBatch(RunInBatch),
    /// It runs without that lock, and may take several steps.
    Unlocked(Run),
}

/// Submits a request under the shard lock, and says how its reply becomes the answer. The lock may
/// be kept from one such command to the next.
pub(super) type RunInBatch = fn(&BatchContext<'_, '_>, &mut Args) -> Result<Outcome, Failure>;

/// Runs without a lock. It reaches the data through a [`Worker`], in an async function.
pub(super) type Run = fn(&mut Context<'_>, &mut Args) -> Result<Outcome, Failure>;

/// One row of the command table. It drives dispatch, arity errors, `COMMAND` and `HELP`.
#[derive(Debug)]
pub struct Spec {
    /// In lower case, without the container's name.
    pub name: &'static str,
    /// Number of arguments with the name; negative: at least that many. A subcommand
    /// counts its container's name too.
    pub arity: i64,
    /// What the command does, and where it may run.
    pub flags: CommandFlags,
    /// Where its keys are among the arguments.
    pub keys: Keys,
    /// How the keys are accessed: all alike, or the first and the others; if it is empty, a
    /// command that writes needs all rights.
    pub access: &'static [Access],
    /// The commands of Redis whose work this netdb command does. An ACL rule that forbids one of
    /// them by name forbids this command too, because people write their rules without knowing
    /// netdb's commands.
    pub like: &'static [&'static str],
    /// Redis's name for the family, as `COMMAND DOCS` shows it.
    pub group: &'static str,
    /// The Redis version whose behaviour is followed; for our own commands, our version.
    pub since: &'static str,
    /// What it does, in one sentence.
    pub summary: &'static str,
    /// Its arguments, as `COMMAND DOCS` shows them.
    pub args: &'static [Arg],
    /// None if the command needs a subcommand.
    pub body: Option<Body>,
    /// The rows of its subcommands, if it is a container.
    pub subcommands: &'static [Spec],
    /// Whether a call writes and takes several requests, which must take effect together.
    pub atomic: Option<fn(&Args) -> bool>,
    /// Whether a call that is not `atomic` only reads, in several requests that must see one state.
    /// Without this, that holds for every command that reads named keys outside the shard lock.
    pub several_reads: Option<fn(&Args) -> bool>,
    /// What a call waits for. The body makes one attempt, whose reply is null if
    /// there is nothing to take. The reply after the timeout is the null array.
    pub blocks: Option<Blocks>,
    /// How a call takes part in a pipeline of decisions. Without this it waits, unless it is atomic.
    pub pipelining: Option<fn(&Args) -> Pipelining>,
    /// For a decision whose reply may be long: the lane in which its calls wait for memory.
    pub lane: Option<LaneBy>,
}

/// Which calls share a [lane](netdb_runtime::TransitLoad), and so are expected to have replies of
/// about the same length.
#[derive(Clone, Copy, Debug)]
pub enum LaneBy {
    /// All calls of the command.
    Command,
    /// The calls with the same first argument: a script, or a key with many values.
    FirstArgument,
    /// The pops from the key at this position of the call.
    PoppedKey(usize),
}

/// Checks all arguments of a blocking command, and says what it waits for.
pub(super) type Blocks = fn(&Args) -> Result<Blocking, Failure>;

/// What a blocking command waits for: an element in one of its keys.
#[derive(Debug)]
pub struct Blocking {
    /// In the order in which they are tried.
    pub keys: Vec<Bytes>,
    /// The type that the keys must have.
    pub kind: CollectionKind,
    /// None: as long as the client is connected.
    pub timeout: Option<Duration>,
}

impl Spec {
    /// The defaults of a row.
    pub const NONE: Self = Self {
        name: "",
        arity: 1,
        flags: CommandFlags::empty(),
        keys: Keys::NONE,
        access: &[],
        like: &[],
        group: "server",
        since: "1.0.0",
        summary: "",
        args: &[],
        body: None,
        subcommands: &[],
        atomic: None,
        several_reads: None,
        blocks: None,
        pipelining: None,
        lane: None,
    };

    /// Whether the row has any of these flags.
    pub fn is(&self, flags: CommandFlags) -> bool {
        self.flags.intersects(flags)
    }

    /// Whether `count` arguments, the name included, are allowed.
    pub fn accepts(&self, count: usize) -> bool {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        if self.arity < 0 {
            count >= self.arity.saturating_neg()
        } else {
            count == self.arity
        }
    }

    /// Whether the command can be executed without a subcommand.
    pub fn can_run(&self) -> bool {
        self.body.is_some()
    }

    /// Whether the command reads data or may add some: then the command or its reply may be long.
    pub(super) fn takes_memory(&self) -> bool {
        let runs_script = self.group == "scripting" && self.atomic.is_some();
        self.is(CommandFlags::READONLY | CommandFlags::DENYOOM) || runs_script
    }

    /// Runs the code of the command.
    pub(super) fn run_body(
        &self,
        context: &mut Context<'_>,
        args: &mut Args,
    ) -> Result<Outcome, Failure> {
        match self.body {
            Some(Body::InBatch(run)) => run(&BatchContext(context), args),
            Some(Body::Unlocked(run)) => run(context, args),
            None => Err(Failure::arity(self.name)),
        }
    }

    /// See [`several_reads`](Self::several_reads).
    pub(super) fn has_several_reads(&self, args: &Args) -> bool {
        if let Some(has_several) = self.several_reads {
            return has_several(args);
        }
        matches!(self.body, Some(Body::Unlocked(_)))
            && self.is(CommandFlags::READONLY)
            && !self.is(CommandFlags::BLOCKING)
            && self.keys != Keys::NONE
    }

    /// The row of the subcommand of that name, in any case.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Spec> {
        self.subcommands
            .iter()
            .find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
    }
}

/// How a command accesses a key, in Redis's words.
pub type Access = &'static [&'static str];

/// The context in which the commands of one connection run.
pub struct Context<'a> {
    /// The node that has the data.
    pub node: &'a Handle,
    /// The state that all connections of the server share.
    pub shared: &'a Arc<ServerState>,
    /// The state of the client.
    pub session: &'a mut Session,
    /// The commands of the server.
    pub table: &'static CommandTable,
    /// The requests that share a shard lock.
    pub batch: OpenBatch<'a>,
    /// The messages of the last commands, if these were all `PUBLISH`. Dropped after `batch`, because
    /// publishing takes shard locks.
    pub burst: OpenBurst<'a>,
}

/// The request batch of a context. It may hold a shard lock, so commands reach it only through a
/// [`BatchContext`].
pub struct OpenBatch<'a>(RefCell<RequestBatch<'a>>);

impl<'a> Context<'a> {
    /// The context for the next commands of a session.
    pub fn new(node: &'a Handle, shared: &'a Arc<ServerState>, session: &'a mut Session) -> Self {
        Self {
            node,
            shared,
            session,
            table: shared.table,
            batch: OpenBatch(RefCell::new(node.requests().batch())),
            burst: node.open_burst(),
        }
    }

    /// Releases the shard lock, and sends what earlier requests have left to send.
    pub(super) fn release(&self) {
        self.batch.0.borrow_mut().release();
    }

    /// What a stored key holds; none unless this node has a current copy. Takes the shard lock.
    pub(super) fn contents(&self, partition: PartitionId, key: &Bytes) -> Option<KeyContents> {
        self.batch.0.borrow_mut().contents(partition, key)
    }

    /// Says whether the primary is to run the next writes.
    pub(super) fn decide_writes(&self, decides: bool) {
        self.batch.0.borrow_mut().decide_writes(decides);
    }

    /// The keyspace events that this connection's writes publish.
    pub(super) fn events(&self) -> &Arc<Events> {
        self.session.events.as_ref().unwrap_or(&self.shared.events)
    }

    /// The commands that run when the client sends `command`: those of its transaction for `EXEC`, and none
    /// if `command` is only queued.
    pub(super) fn commands_run_by<'c>(&'c self, command: &'c Vec<Bytes>) -> &'c [Vec<Bytes>] {
        let transaction = &self.session.transaction;
        match self.table.row_of(command) {
            Some(row) if row.name == "exec" => transaction.waiting(),
            _ if transaction.is_queueing() => &[],
            _ => std::slice::from_ref(command),
        }
    }

    /// Whether these commands may send so much that they must wait for crowded links: they publish,
    /// or write with keyspace events, or are long.
    pub(super) fn fill_links(&self, commands: &[Vec<Bytes>]) -> bool {
        /// The size of one read of a connection. Shorter commands send no more than that at once,
        /// and then wait for replicas.
        const LONG_BYTES: usize = 16 * 1024;
        let mut bytes = 0;
        commands.iter().any(|command| {
            bytes += command.iter().map(Bytes::len).sum::<usize>();
            let tells = |row: &Spec| {
                row.is(CommandFlags::TO_CHANNEL)
                    || row.is(CommandFlags::WRITE) && self.events().are_told()
            };
            bytes >= LONG_BYTES || self.table.row_of(command).is_some_and(tells)
        })
    }

    /// The consistency of this connection's requests.
    pub fn consistency(&self) -> Consistency {
        let chosen = self.session.consistency;
        chosen.unwrap_or_else(|| self.node.settings().consistency())
    }

    /// Which namespace each database has now.
    pub fn database_order(&self) -> DatabaseOrder {
        self.node
            .requests()
            .database_order_in_batch(|| self.release())
    }

    /// How many databases the client can select.
    pub fn databases(&self) -> u8 {
        let own = self.session.databases;
        own.unwrap_or_else(|| self.node.profile().server.databases)
    }

    /// The namespace of the selected database.
    pub fn namespace(&self) -> Namespace {
        self.database_order().namespace(self.session.database)
    }

    /// The key under which the selected database stores a client's key. Only direct calls to the
    /// node need it: a context and its workers take requests with the keys of clients.
    pub fn stored_key(&self, key: Bytes) -> Bytes {
        self.namespace().stored_key(key)
    }

    /// Whether these keys of the client have a common primary, so that one decision can use them all.
    pub fn share_primary<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> bool {
        let stored = keys.into_iter().map(|key| self.stored_key(key.clone()));
        !self.node.requests().lie_apart(stored)
    }

    /// The deadline after as many milliseconds as the `n`-th argument says; none for 0, which waits
    /// as long as the client is connected. In a transaction or a script the deadline is now.
    pub fn deadline(&self, args: &Args, n: usize) -> Result<Option<Instant>, Failure> {
        let ms = args.timeout_ms(n)?;
        if self.session.transaction.is_running() || self.session.is_scripted {
            return Ok(Some(Instant::now()));
        }
        // A time that the clock cannot express is no deadline.
        let deadline = Instant::now().checked_add(Duration::from_millis(ms));
        Ok(deadline.filter(|_| ms > 0))
    }

    /// The node and its server, for work that outlives this context.
    pub fn detached(&self) -> (Handle, Arc<ServerState>) {
        (self.node.clone(), Arc::clone(self.shared))
    }

    /// The outcome of a command whose [work](Outcome::work) needs the node and its server, but no keys.
    pub fn work<F>(
        &self,
        work: impl FnOnce(Handle, Arc<ServerState>) -> F,
    ) -> Result<Outcome, Failure>
    where
        F: Future<Output = Result<Value, Failure>> + Send + 'static,
    {
        let (node, shared) = self.detached();
        Ok(Outcome::work(work(node, shared)))
    }

    /// The outcome of a command that takes several steps, and [begins](Outcome::begin) at once.
    pub fn begin<F>(&self, work: impl FnOnce(Worker) -> F) -> Result<Outcome, Failure>
    where
        F: Future<Output = Result<Value, Failure>> + Send + 'static,
    {
        Ok(Outcome::begin(work(self.worker())))
    }

    /// The context for work that takes several steps.
    pub fn worker(&self) -> Worker {
        let memory = ReplyMemory::new(&self.shared.client_memory, self.node.is_in_turn());
        Worker {
            memory: Arc::new(memory),
            database: self.session.database,
            order: self.database_order(),
            node: self.node.clone(),
            consistency: self.consistency(),
            events: Arc::clone(self.events()),
            outbox: Arc::clone(&self.session.outbox),
            notifier: Arc::clone(&self.session.notifier),
            causal_session: Arc::clone(&self.session.causal_session),
        }
    }
}

/// The context of a command that runs under the shard lock. Any call to the node except through the
/// request batch could deadlock, so the only other way to it [releases](Self::release) the lock.
pub struct BatchContext<'c, 'a>(&'c Context<'a>);

/// Runs the steps of a command one after the other.
#[derive(Clone)]
pub struct Worker {
    database: u8,
    /// The order of databases when the command began, so that a `SWAPDB` cannot divide its steps
    /// between two namespaces.
    order: DatabaseOrder,
    node: Handle,
    consistency: Consistency,
    memory: Arc<ReplyMemory>,
    events: Arc<Events>,
    outbox: Arc<ItemOutbox>,
    notifier: Arc<OrderedEvents>,
    causal_session: Arc<CausalSession>,
}

impl Worker {
    /// The namespace of its database.
    pub fn namespace(&self) -> Namespace {
        self.order.namespace(self.database)
    }

    /// Switches to the namespace that the worker's database has now, after any `SWAPDB`.
    pub fn follow_swaps(&mut self) {
        self.order = self.node.requests().database_order();
    }

    /// A worker for the same command in another database.
    pub fn in_database(&self, database: u8) -> Self {
        Self {
            database,
            ..self.clone()
        }
    }

    /// The reply of one replica to a read.
    pub async fn read(&self, mut request: Request) -> Result<Reply, Failure> {
        request.enter(self.namespace());
        let one = Consistency {
            read: ConsistencyLevel::One,
            ..self.consistency
        };
        succeeded(
            self.node
                .requests()
                .submit_noting(&self.causal_session, one, request)
                .wait()
                .await,
        )
    }

    /// Runs a request at the connection's consistency, and publishes its keyspace event.
    pub async fn run(&self, request: Request) -> Result<Reply, Failure> {
        succeeded(self.submit(request).wait().await)
    }

    /// Begins a request at the connection's consistency, and publishes its keyspace event.
    pub fn submit(&self, request: Request) -> Submitted {
        self.submit_in(&mut self.node.requests().batch(), request)
    }

    /// Begins a request in `batch`, and publishes its keyspace event.
    fn submit_in(&self, batch: &mut RequestBatch<'_>, request: Request) -> Submitted {
        let event = self.events.event_of(&self.node, self.database, &request);
        let submitted = self.begin_part_in(batch, request);
        self.notifier.tell(batch, submitted, event)
    }

    /// Begins a request in `batch` that is part of a larger command. Its only keyspace event is
    /// that of a new key.
    pub fn begin_part_in(&self, batch: &mut RequestBatch<'_>, mut request: Request) -> Submitted {
        let new = self.new_key_event(batch, &request);
        request.enter(self.namespace());
        let submitted = batch.submit(Some(&self.causal_session), self.consistency, request);
        self.notifier.tell(batch, submitted, new)
    }

    /// Begins a request that is part of a larger command, so it has no keyspace event.
    pub fn begin_part(&self, request: Request) -> Submitted {
        self.begin_part_in(&mut self.node.requests().batch(), request)
    }

    /// Runs a request at the connection's consistency. It is part of a larger command, so it has no
    /// keyspace event.
    pub async fn run_part(&self, request: Request) -> Result<Reply, Failure> {
        succeeded(self.begin_part(request).wait().await)
    }

    /// Publishes a keyspace event of the generic class.
    pub fn tell(&self, event: &'static str, key: &Bytes) {
        self.events
            .tell(&self.node, self.database, Events::GENERIC, event, key);
    }

    /// Publishes a keyspace event about elements of that kind, or about a value.
    pub fn tell_of(
        &self,
        kind: impl Into<Option<CollectionKind>>,
        event: &'static str,
        key: &Bytes,
    ) {
        let class = DataType::of(kind.into()).event_class;
        self.events
            .tell(&self.node, self.database, class, event, key);
    }

    /// The node that has the data.
    pub fn node(&self) -> &Handle {
        &self.node
    }

    /// The consistency of the connection when the command began.
    pub fn consistency(&self) -> Consistency {
        self.consistency
    }

    /// The memory that the command has gathered for its reply.
    pub fn memory(&self) -> &Arc<ReplyMemory> {
        &self.memory
    }

    /// Where taken items wait until their reply is written.
    pub fn outbox(&self) -> &Arc<ItemOutbox> {
        &self.outbox
    }

    /// A worker whose reads ask only one replica.
    #[must_use]
    pub fn reading_one(mut self) -> Self {
        self.consistency.read = ConsistencyLevel::One;
        self
    }
}
