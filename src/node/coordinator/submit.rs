//! Client requests on a shard, and the peers' answers to quorum reads.

use bytes::Bytes;
use netdb_core::clock::{NodeId, VersionVector};
use netdb_core::machine::Now;
use netdb_core::object::{Namespace, Object, value_row};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, CollectionRead, Consistency, ConsistencyLevel, Durability, Group, PeerMessage,
    QueuePlace, QueueStep, QuorumGoal, QuorumTracker, Reply, ReplyTo, Request, RequestError,
    StreamWait, View,
};
use netdb_store::engine::long_bytes;
use netdb_store::{KnownRow, Partition, StoreError, VisibleKey, Write};

use super::keys::{names, scan};
use super::quorum::{PendingRead, ReadQuery, own_disk, read_reply};
use super::unapplied::{HELD_PARTS_MAX, ReadPart};
use crate::collections::read;
use crate::collections::streams::callable;
use crate::primary::wait_queues::QueueKey;
use crate::shard::{Shard, WriteMode};

/// The reply to a request; `None` if it comes later, as an effect for the client that waits.
pub(crate) type Outcome = Result<Option<Reply>, RequestError>;

/// What every step of a client's request needs.
pub(crate) struct Task<'a> {
    pub(crate) call: Call<'a>,
    pub(crate) partition: PartitionId,
    pub(crate) consistency: Consistency,
    pub(crate) view: &'a View,
    /// Gives the client, once, if the reply comes later. It is a `dyn` type because each closure
    /// type would compile the whole path of a request again.
    pub(crate) client: &'a mut dyn FnMut() -> Option<ReplyTo>,
}

impl<'a> Task<'a> {
    /// The replicas of its partition.
    pub(super) fn group(&self) -> &'a Group {
        self.view.group(self.partition)
    }

    /// What a write of this size waits for. If the disk `is_behind`, this node counts only after
    /// the next fsync, whatever the client asked for.
    pub(super) fn needs(&self, bytes: usize, is_behind: bool) -> QuorumGoal {
        let level = self.consistency.write;
        let needed = self.group().needed_for_write(level);
        QuorumGoal {
            replicas: needed.owners,
            copies: needed.copies,
            strict: level == ConsistencyLevel::StrictQuorum,
            own: self.consistency.durability != Durability::Always && !is_behind,
            bytes,
        }
    }
}

impl Shard {
    /// The partition of a request.
    pub(crate) fn partition_of(&self, task: &Task<'_>) -> Result<&Partition, StoreError> {
        let id = task.partition;
        self.partition(id).ok_or(StoreError::Rebuilding(id))
    }

    /// Runs a client's request on one of its partitions.
    pub(crate) fn submit(&mut self, task: &mut Task<'_>, request: Request) -> Outcome {
        let now = task.call.now();
        let reply = match request {
            Request::Get { key } => return self.read(task, key, ReadQuery::Value),
            Request::Find { key } => {
                match read_elements(self.partition_of(task)?, &key, ReadQuery::Value, now) {
                    Err(RequestError::WrongType) => Reply::Value(None),
                    _ => return self.read(task, key, ReadQuery::Value),
                }
            }
            Request::Lookup { key } => return self.read(task, key, ReadQuery::Version),
            Request::Exists { key } => return self.read(task, key, ReadQuery::Existence),
            Request::Inspect { key } => return self.read(task, key, ReadQuery::Object),
            Request::Describe { key } => return self.read(task, key, ReadQuery::Description),
            Request::Put {
                key,
                value,
                context,
            } => return self.put(task, key, value, None, context.as_deref()),
            Request::Replace {
                key,
                value,
                context,
                expire_at_ms,
            } => return self.put(task, key, value, expire_at_ms, Some(&context)),
            Request::Delete { key, context } => {
                let context = context.as_deref();
                // Claimed elements are deleted too, but for clients they were gone already.
                let was_gone = self.partition_of(task)?.is_all_claimed(&key, now.wall_ms)?;
                let done = |dot: Option<_>| Reply::Deleted(dot.filter(|_| !was_gone));
                let known = KnownRow { context, row: None };
                return self.write_value(task, key, Write::Delete, done, known);
            }
            Request::Count { .. } => {
                let copy = self.partition_of(task)?;
                Reply::Count(copy.key_count(Namespace::PLAIN, now.wall_ms)?)
            }
            Request::Scan { from, count, .. } => {
                scan(self.partition_of(task)?, Namespace::PLAIN, now, from, count)?
            }
            Request::Names {
                prefix,
                after,
                count,
                ..
            } => names(self.partition_of(task)?, now, &prefix, after, count)?,
            Request::Progress { on_disk, .. } => return self.progress(task, on_disk),
            Request::Update { key, change } => return self.update(task, key, change),
            Request::Fingerprint { key } => read::fingerprint(self.partition_of(task)?, now, &key)?,
            Request::Ask { key, kind, ask } => {
                read::answer(self.partition_of(task)?, now, &key, kind, ask)?
            }
            Request::Alter { key, kind, alter } => return self.alter(task, &key, kind, alter),
            Request::WaitQueue {
                key,
                kind,
                place,
                step,
                wait,
            } => return self.step_in_queue(task, (task.partition, key, kind, wait), place, step),
            // Only the primary runs programs, and none within another.
            Request::Run { .. } => {
                return Err(RequestError::Refused(
                    "a script cannot run within another".into(),
                ));
            }
            Request::Clear { key } => return self.clear(task, &key),
            Request::InNamespace {
                namespace, what, ..
            } => return self.in_namespace(task, namespace, what),
            Request::Empty { after, .. } => return self.empty(task, after.as_deref()),
        };
        Ok(Some(reply))
    }

    fn put(
        &mut self,
        task: &mut Task<'_>,
        key: Bytes,
        value: Bytes,
        expire_at_ms: Option<u64>,
        context: Option<&VersionVector>,
    ) -> Outcome {
        let put = Write::Put {
            value,
            expire_at_ms,
        };
        let done = |dot: Option<_>| dot.map_or(Reply::Deleted(None), Reply::Stored);
        self.write_value(task, key, put, done, KnownRow { context, row: None })
    }

    /// Takes a step for a client that waits for elements.
    fn step_in_queue(
        &mut self,
        task: &mut Task<'_>,
        queue: QueueKey,
        place: QueuePlace,
        step: QueueStep,
    ) -> Outcome {
        if step == QueueStep::Leave {
            self.wait_queues.leave(&mut task.call, &queue, place);
            self.call_waiting(&mut task.call, task.partition);
            return Ok(Some(Reply::Exists(false)));
        }
        let copy = self.partition_of(task)?;
        let (_, key, kind, wait) = &queue;
        let count = match (
            read::answer(copy, task.call.now(), key, *kind, CollectionRead::Count),
            wait,
        ) {
            (Ok(_), Some(wait)) => callable(copy, key, wait, task.call.now().wall_ms)?,
            // The consumers of a stream that was replaced get an error.
            (Err(RequestError::WrongType), Some(wait))
                if matches!(**wait, StreamWait::Group(_)) =>
            {
                u64::MAX
            }
            (Ok(Reply::Number(count)), None) => count,
            // As in Redis, a client goes on waiting if its key gets another type.
            (Err(error), _) if step == QueueStep::Look || error != RequestError::WrongType => {
                return Err(error);
            }
            _ => 0,
        };
        let client = || (step == QueueStep::Wait).then(&mut task.client).flatten();
        let told =
            (self.wait_queues).join(&mut task.call, (queue, place), (step, count), client)?;
        if step == QueueStep::Wait && told == Some(Reply::Exists(true)) {
            self.call_waiting(&mut task.call, task.partition);
        }
        Ok(told)
    }

    /// Returns the clock of this copy: at once, when the disk has everything in it, or, for a read of
    /// several replicas, after the entries that are stored here.
    fn progress(&mut self, task: &mut Task<'_>, on_disk: bool) -> Outcome {
        if !on_disk
            && task.consistency.read != ConsistencyLevel::One
            && let Some(awaited) = self.unapplied.of_partition(task.partition)
        {
            if self.unapplied.is_full() {
                let limit = HELD_PARTS_MAX;
                return Err(RequestError::Busy { limit });
            }
            if let Some(client) = (task.client)() {
                self.unapplied.hold(awaited, ReadPart::Clock(client));
            }
            return Ok(None);
        }
        let done = Reply::Progress(self.partition_of(task)?.clock().clone());
        if !on_disk {
            return Ok(Some(done));
        }
        check_room(&self.writes)?;
        let id = self.writes.next_id();
        self.await_replicas(task, id, done, None, own_disk(0))
    }

    fn read(&mut self, task: &mut Task<'_>, key: Bytes, question: ReadQuery) -> Outcome {
        let (now, group) = (task.call.now(), task.group());
        let partition = self.partition_of(task)?;
        if let Some(reply) = read_elements(partition, &key, question, now)? {
            return Ok(Some(reply));
        }
        let key = value_row(key);
        let level = task.consistency.read;
        let needed = match self.mode {
            WriteMode::Push => group.needed(level),
            _ => 1,
        };
        if needed <= 1 {
            // The common case clones one value, not the object.
            return Ok(Some(match question {
                ReadQuery::Object => Reply::Object(partition.object(&key)?),
                question => question.answer(partition.read(&key, now.wall_ms)?),
            }));
        }
        if let Some(refused) = group.refused(level) {
            return Err(refused);
        }
        check_room(&self.reads)?;
        let (asker, local) = (partition.actor(), partition.object(&key)?);
        let awaited = self.unapplied.of_row(partition, &key);
        let Some(client) = (task.client)() else {
            return Ok(None);
        };
        let (id, key_bytes) = (self.reads.next_id(), long_bytes(key.len()));
        let message = PeerMessage::Read {
            partition: task.partition,
            id,
            asker,
            key,
        };
        let needs = QuorumGoal {
            replicas: needed,
            copies: needed,
            strict: level == ConsistencyLevel::StrictQuorum,
            own: awaited.is_none(),
            bytes: key_bytes + local.versions.value_bytes(),
        };
        for peer in &group.at(level).reachable_owners {
            task.call.send(*peer, message.clone());
        }
        if let Some(awaited) = awaited {
            (self.unapplied).hold(awaited, ReadPart::Own(id, local.clone()));
        }
        let gathering = PendingRead {
            partition: task.partition,
            level,
            asked: message,
            client,
            question,
            merged: local.clone(),
            local,
        };
        self.reads.wait(now.mono, id, gathering, needs);
        Ok(None)
    }

    /// Merges a peer's answer to a read. Returns whether its row differs from the row here, which
    /// is then to be repaired.
    pub(crate) fn known(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        read: u64,
        object: &Object,
    ) -> bool {
        let Some(gathering) = self.reads.payload_mut(read) else {
            return false;
        };
        let differs = gathering.local.versions != object.versions;
        gathering.merged = gathering.merged.merge(object);
        let ended = self.reads.answer(call.now().mono, read, from, true);
        let now = call.now();
        call.extend(ended.map(|ended| read_reply(now, ended)));
        differs
    }
}

/// Fails if no further request may wait for replicas.
pub(super) fn check_room<P>(waits: &QuorumTracker<P>) -> Result<(), RequestError> {
    match waits.full() {
        Some(limit) => Err(RequestError::Busy { limit }),
        None => Ok(()),
    }
}

/// The reply to a read of a value if the key holds a set or hash instead.
fn read_elements(partition: &Partition, key: &Bytes, question: ReadQuery, now: Now) -> Outcome {
    // An object is the row of a value: it tells nothing about elements.
    if matches!(question, ReadQuery::Object) || !partition.has_collections() {
        return Ok(None);
    }
    let Some(VisibleKey::Elements(kind)) = partition.shown(key, now.wall_ms)? else {
        return Ok(None);
    };
    match question {
        ReadQuery::Existence => Ok(Some(Reply::Exists(true))),
        ReadQuery::Description => {
            let held = read::describe(partition, key, kind, now.wall_ms)?;
            Ok(Some(Reply::Held(Some(held))))
        }
        _ => Err(RequestError::WrongType),
    }
}
