//! The requests of one command on streams, and what their replies have in common.

use bytes::Bytes;
use netdb_core::consistency::{Consistency, ConsistencyLevel};
use netdb_core::object::CollectionKind::Stream;
use netdb_core::object::StreamId;
use netdb_core::placement::SplitRule;
use netdb_node::request::{
    CollectionRead, CollectionWrite, ConsumerWrite, GroupWrite, Reply, Request, RequestError,
    STREAM_STEP_MAX, StreamEntry, StreamRead, StreamRefusal, StreamResult, StreamSpan, StreamStep,
    StreamWrite,
};
use netdb_resp::{ARG_OVERHEAD_BYTES, Value};
use netdb_runtime::Submitted;
use netdb_server::failure::{Failure, quoted};
use netdb_server::spec::{Args, Context, Pace, Pipelining, Worker, await_disk};

use crate::elements::Collection;
use crate::report::array;

/// Most bytes of a key or a name in an error.
const NAMED_BYTES_MAX: usize = 1024;

pub(super) fn request(key: Bytes, step: StreamStep) -> Request {
    let stream = Collection { key, kind: Stream };
    match step {
        StreamStep::Read(read) => stream.read(CollectionRead::Stream(read.into())),
        StreamStep::Write(write) => stream.write(CollectionWrite::Stream(write.into())),
    }
}

/// The pipelining of a write for these ids. A write for one id is one step; the primary may divide
/// a write for several ids.
pub(super) fn ids_pipelining(ids: &[Bytes]) -> Pipelining {
    match ids {
        [_] => Pipelining::Short,
        _ => Pipelining::Last,
    }
}

/// Runs the steps of one command.
pub(super) struct StreamWorker {
    worker: Worker,
    key: Bytes,
    /// Why the reply may not grow. Then the command takes no further step.
    no_room: Option<Failure>,
    /// Makes the request for a read that any owner answers. None if the primary must answer the reads.
    on_copy: Option<fn(Box<StreamRead>) -> CollectionRead>,
    /// Whether a request that needs a second step fails with [`RequestError::InSteps`].
    refuses_steps: bool,
}

impl StreamWorker {
    pub(super) fn of(context: &Context<'_>, key: Bytes) -> Self {
        // A quorum read is never needed: the primary has the latest state of a stream.
        let worker = context.worker().reading_one();
        Self {
            worker,
            key,
            no_room: None,
            on_copy: None,
            refuses_steps: false,
        }
    }

    /// The worker of a command that only reads a stream. Any owner answers it, unless the client asks for
    /// a quorum.
    pub(super) fn reading(context: &Context<'_>, key: Bytes) -> Self {
        Self::on_any_owner(context, key, CollectionRead::StreamCopy)
    }

    /// The worker of `XREAD`, whose entries are often jobs that name other keys.
    pub(super) fn following(context: &Context<'_>) -> Self {
        Self::on_any_owner(context, Bytes::new(), CollectionRead::StreamDelivery)
    }

    fn on_any_owner(
        context: &Context<'_>,
        key: Bytes,
        ask: fn(Box<StreamRead>) -> CollectionRead,
    ) -> Self {
        let Consistency { read, write, .. } = context.consistency();
        // Where each side of a split decides, a copy may have an entry that no majority has, and whose id
        // the next primary gives out again. The primary shows a strict client no such entry.
        let needs_majority = write == ConsistencyLevel::StrictQuorum
            && context.node.operator().split_rule() == SplitRule::EachSide;
        let reads_copy = matches!(read, ConsistencyLevel::One | ConsistencyLevel::LocalQuorum)
            && !needs_majority
            && !context.node.is_in_turn();
        Self {
            on_copy: reads_copy.then_some(ask),
            ..Self::of(context, key)
        }
    }

    /// Sends the next reads to the primary. It calls a blocked reader before other copies have the entry.
    pub(super) fn read_on_primary(&mut self) {
        self.on_copy = None;
    }

    pub(super) fn refuse_steps(&mut self, refuses: bool) {
        self.refuses_steps = refuses;
    }

    /// Whether any owner answers the reads, and not only the primary.
    pub(super) fn reads_copy(&self) -> bool {
        self.on_copy.is_some()
    }

    /// Waits until the other owners have the entries that were read from a snapshot of the stream of `key`.
    pub(super) async fn await_delivery(&mut self, key: Bytes) -> Result<(), RequestError> {
        self.key = key;
        match self.read(StreamRead::Summary).await {
            Ok(_) | Err(RequestError::WrongType) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn request(&self, step: StreamStep) -> Request {
        let key = self.key.clone();
        match (step, self.on_copy) {
            (StreamStep::Read(read), Some(ask)) => {
                Collection { key, kind: Stream }.read(ask(read.into()))
            }
            (step, _) => request(key, step),
        }
    }

    /// Begins another reply after a wait.
    pub(super) fn renew(&mut self) {
        self.worker.follow_swaps();
        self.no_room = None;
    }

    pub(super) fn is_full(&self) -> bool {
        self.no_room.is_some()
    }

    /// Counts `bytes` towards the memory of the reply, and waits until there is room for another
    /// step.
    async fn count(&mut self, bytes: usize) {
        let memory = self.worker.memory();
        let room = match memory.grow(bytes) {
            Ok(()) if memory.is_counted() => memory.ready().await,
            grown => grown,
        };
        if let Err(failure) = room {
            self.no_room = Some(failure);
        }
    }

    /// Runs a step and those that follow it.
    pub(super) async fn run(&mut self, step: StreamStep) -> Result<StreamResult, RequestError> {
        let writes = matches!(step, StreamStep::Write(_));
        let first = self.worker.begin_part(self.request(step));
        self.finish(first, writes).await
    }

    /// Waits for a step, and runs those that follow it. The result has a `rest` if the reply is
    /// full, or if a write failed after entries were added or delivered, which the client must
    /// still be told about.
    pub(super) async fn finish(
        &mut self,
        mut begun: Submitted,
        writes: bool,
    ) -> Result<StreamResult, RequestError> {
        let mut result = StreamResult::default();
        loop {
            let more = match begun.wait().await {
                Reply::Stream(more) => *more,
                _ if writes && (result.id.is_some() || !result.entries.is_empty()) => {
                    return Ok(result);
                }
                Reply::Failed(error) => return Err(error),
                _ => return Err(RequestError::Interrupted),
            };
            let fields = more.entries.iter().flat_map(|entry| &entry.fields);
            let words = fields.flat_map(|one| one.words()).count();
            let bytes = more.bytes() + words * ARG_OVERHEAD_BYTES;
            result.extend(more);
            self.count(bytes).await;
            let Some(step) = result.rest.clone().filter(|_| !self.is_full()) else {
                return Ok(result);
            };
            if self.refuses_steps {
                return Err(RequestError::InSteps(result.entries.len()));
            }
            tokio::task::yield_now().await;
            if writes && !self.worker.node().is_in_turn() {
                await_disk(self.worker.node()).await;
            }
            begun = self.worker.begin_part(self.request(step));
        }
    }

    /// The whole result of a read.
    pub(super) async fn read(&mut self, read: StreamRead) -> Result<StreamResult, RequestError> {
        let result = self.run(StreamStep::Read(read)).await?;
        match &self.no_room {
            None => Ok(result),
            Some(failure) => Err(RequestError::Refused(failure.line().to_owned())),
        }
    }

    /// The ids that a read of one step finds. They are no part of the reply, and not counted.
    pub(super) async fn ids(&self, read: StreamRead) -> Result<Vec<StreamId>, Failure> {
        let read = self.request(StreamStep::Read(read));
        match self.worker.run_part(read).await? {
            Reply::Stream(found) => Ok(found.entries.iter().map(|entry| entry.id).collect()),
            _ => Err(RequestError::Interrupted.into()),
        }
    }

    /// All entries of a span.
    pub(super) async fn entries(&mut self, span: StreamSpan) -> Result<Vec<StreamEntry>, Failure> {
        let read = StreamStep::Read(StreamRead::Entries(span));
        if self.worker.memory().must_enter() {
            let first = self.request(read.clone());
            if let Reply::Stream(first) = self.worker.run_part(first).await?
                && first.rest.is_none()
            {
                return Ok(first.entries);
            }
            self.worker.memory().enter().await;
        }
        let entries = self.run(read).await?.entries;
        self.no_room.take().map_or(Ok(entries), Err)
    }

    pub(super) async fn write(&mut self, write: StreamWrite) -> Result<StreamResult, RequestError> {
        self.run(StreamStep::Write(write)).await
    }

    /// Runs a write for any number of ids; at least once, and until the reply is full.
    pub(super) async fn write_for(
        &mut self,
        ids: &[StreamId],
        write: impl Fn(Vec<StreamId>) -> StreamWrite,
    ) -> Result<StreamResult, RequestError> {
        let (mut parts, mut pace) = (ids.chunks(STREAM_STEP_MAX), Pace::begin());
        let mut result = self
            .write(write(parts.next().unwrap_or_default().to_vec()))
            .await?;
        while let Some(part) = parts.next().filter(|_| !self.is_full()) {
            pace.step().await;
            result.extend(self.write(write(part.to_vec())).await?);
        }
        Ok(result)
    }

    /// A group and all its consumers.
    pub(super) async fn consumers(&mut self, group: &Bytes) -> Result<StreamResult, RequestError> {
        let (group, from) = (group.clone(), Bytes::new());
        self.read(StreamRead::Consumers { group, from }).await
    }

    /// The milliseconds since a time.
    pub(super) fn since(&self, ms: u64) -> Value {
        Value::number(self.worker.node().wall_ms().saturating_sub(ms))
    }

    /// Acts for a consumer, and publishes the event if that creates it.
    pub(super) async fn consume(
        &mut self,
        group: &Bytes,
        consumer: &Bytes,
        write: ConsumerWrite,
    ) -> Result<StreamResult, RequestError> {
        let write = GroupWrite::Consumer(consumer.clone(), write);
        let result = self.write(StreamWrite::Group(group.clone(), write)).await?;
        self.tell_if(result.has_changed_consumers, "xgroup-createconsumer");
        Ok(result)
    }

    pub(super) fn tell_if(&self, has_happened: bool, event: &'static str) {
        if has_happened {
            self.worker.tell_of(Stream, event, &self.key);
        }
    }

    /// The error of a command that distinguishes a missing group from a missing stream.
    pub(super) fn about_group(&self, group: &[u8], error: RequestError) -> Failure {
        let (key, group) = (named(&self.key), named(group));
        match error {
            RequestError::Stream(StreamRefusal::NoGroup) => Failure::new(format!(
                "NOGROUP No such consumer group '{group}' for key name '{key}'"
            )),
            error => error.into(),
        }
    }

    /// The error of a command that reports a missing group and a missing stream with the same text.
    pub(super) fn about_either(&self, group: &[u8], error: RequestError) -> Failure {
        let (key, group) = (named(&self.key), named(group));
        match error {
            RequestError::Stream(StreamRefusal::NoGroup | StreamRefusal::NoStream) => Failure::new(
                format!("NOGROUP No such key '{key}' or consumer group '{group}'"),
            ),
            error => error.into(),
        }
    }

    pub(super) fn worker(&self) -> &Worker {
        &self.worker
    }

    /// The stream of the next steps.
    pub(super) fn key(&self) -> &Bytes {
        &self.key
    }

    /// Directs the next steps to the stream of `key`.
    pub(super) fn turn_to(&mut self, key: &Bytes) {
        self.key = key.clone();
    }
}

/// A word of the client in an error.
pub(super) fn named(word: &[u8]) -> String {
    quoted(word, NAMED_BYTES_MAX)
}

/// The error for options that a subcommand does not have.
pub(crate) fn bad_subcommand(args: &Args) -> Failure {
    let (container, name) = (named(args.bytes(0)).to_uppercase(), named(args.bytes(1)));
    Failure::err(format!(
        "unknown subcommand or wrong number of arguments for '{name}'. Try {container} HELP."
    ))
}

pub(super) fn shown_entry(StreamEntry { id, fields }: StreamEntry) -> Value {
    let fields = fields.map_or(Value::NULL_ARRAY, |fields| Value::bulks(fields.words()));
    array([Value::text(id), fields])
}
