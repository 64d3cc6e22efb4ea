//! Runs one request on one copy or draft. A write to a copy is committed, pushed to the replicas, and
//! answered when enough of them have it. A write to a draft stays there.

mod elements;
pub(crate) mod joined;
pub(crate) mod keys;
mod values;
mod write;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::machine::Now;
use netdb_core::object::{Namespace, VALUE_BYTES_MAX, borrowed_value_row, value_row};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, CollectionRead, ConsistencyLevel, KeyRead, QueuePlace, QueueStep, Reply, Request,
    RequestError, StreamWait, WritePolicy,
};
use netdb_store::{KnownRow, Partition, PartitionDraft, StoreError, VisibleKey, Write};

use self::keys::{names, scan};
use crate::collections::read;
use crate::collections::streams::callable;
use crate::shard::Shard;
use crate::shard::query::ReadQuery;
use crate::shard::quorum::Quorums;
use crate::shard::removals::RangeRemovals;
use crate::shard::repeats::Repeats;
use crate::shard::task::{Outcome, Task};
use crate::shard::wait_queues::{QueueKey, WaitQueues};

/// A reply from a snapshot ends with the value that reaches this many bytes. The snapshot keeps the other values as they are, so
/// a short reply costs only a round trip, and does not hold up the link.
const SNAPSHOT_PART_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Runs requests on one partition.
pub(crate) struct Executor<'a> {
    target: Target<'a>,
    policy: WritePolicy,
}

/// What a request runs on. Requests can wait only on a copy.
enum Target<'a> {
    Copy(&'a mut Partition, CopyWaiters<'a>),
    Draft(&'a mut PartitionDraft),
    Snapshot(&'a Partition),
}

/// Where the requests of a copy wait.
struct CopyWaiters<'a> {
    quorums: &'a mut Quorums,
    removals: &'a mut RangeRemovals,
    repeats: &'a mut Repeats,
    wait_queues: &'a mut WaitQueues,
}

impl<'a> Executor<'a> {
    pub(crate) fn of_copy(shard: &'a mut Shard, id: PartitionId) -> Result<Self, StoreError> {
        let Shard {
            partitions,
            policy,
            quorums,
            removals,
            repeats,
            wait_queues,
            ..
        } = shard;
        let copy = partitions.get_mut(&id).ok_or(StoreError::Rebuilding(id))?;
        let waits = CopyWaiters {
            quorums,
            removals,
            repeats,
            wait_queues,
        };
        Ok(Self {
            target: Target::Copy(copy, waits),
            policy: *policy,
        })
    }

    pub(crate) fn of_draft(draft: &'a mut PartitionDraft, policy: WritePolicy) -> Self {
        let target = Target::Draft(draft);
        Self { target, policy }
    }

    pub(crate) fn of_snapshot(copy: &'a Partition, policy: WritePolicy) -> Self {
        let target = Target::Snapshot(copy);
        Self { target, policy }
    }

    fn copy(&self) -> &Partition {
        match &self.target {
            Target::Copy(copy, _) => copy,
            Target::Draft(draft) => draft.copy(),
            Target::Snapshot(copy) => copy,
        }
    }

    /// Whether requests run on the copy itself, and so can wait.
    fn is_live(&self) -> bool {
        matches!(self.target, Target::Copy(..))
    }

    /// The copy, and where its requests wait.
    fn live(&mut self) -> Result<(&mut Partition, &mut CopyWaiters<'a>), RequestError> {
        match &mut self.target {
            Target::Copy(copy, waits) => Ok((copy, waits)),
            _ => Err(RequestError::Interrupted),
        }
    }

    /// Calls the clients that wait for elements, and returns whether rows of a range are to be removed.
    pub(crate) fn finish_write(mut self, call: &mut Call<'_>) -> bool {
        if let Ok((copy, waits)) = self.live() {
            waits.wait_queues.call(call, copy);
        }
        self.copy().rows().is_removing()
    }

    /// Runs a client's request on one of its partitions.
    pub(crate) fn submit(&mut self, task: &mut Task<'_>, request: Request) -> Outcome {
        let now = task.call.now();
        let reply = match request {
            Request::Get { key } => return self.read(task, key, ReadQuery::Value),
            Request::Slice { key, start, end } => {
                return self.read(task, key, ReadQuery::Slice(start, end));
            }
            Request::Bits { key, fields } => return self.read(task, key, ReadQuery::Bits(fields)),
            Request::Length { key } => return self.read(task, key, ReadQuery::Length),
            Request::Find { key } => {
                match read_elements(self.copy(), &key, &ReadQuery::Value, now) {
                    Err(RequestError::WrongType) => Reply::Value(None),
                    _ => return self.read(task, key, ReadQuery::Value),
                }
            }
            Request::Each { keys, read } => self.read_each(task, keys, read)?,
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
            Request::Delete { key, context } => return self.delete(task, key, context.as_deref()),
            Request::Count { .. } => Reply::Count(
                self.copy()
                    .keys()
                    .key_count(Namespace::PLAIN, now.wall_ms)?,
            ),
            Request::Scan { from, count, .. } => {
                scan(self.copy(), Namespace::PLAIN, now, from, count)?
            }
            Request::Names {
                prefix,
                after,
                count,
                ..
            } => names(self.copy(), now, &prefix, after, count)?,
            Request::Progress { on_disk, .. } => match self.live() {
                Ok((copy, waits)) => return waits.quorums.tell_clock(task, copy, on_disk),
                Err(_) => Reply::Progress(self.copy().clock().clone()),
            },
            Request::Update { key, change } => return self.update(task, key, change),
            Request::Fingerprint { key } => read::fingerprint(self.copy().keys(), now, &key)?,
            Request::Ask { key, kind, ask } => read::answer(self.copy(), now, &key, kind, ask)?,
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
            Request::ClearIfNeeded { key } => return self.clear_if_needed(task, &key),
            Request::Evict { key, only_expiring } => return self.evict(task, &key, only_expiring),
            Request::InNamespace {
                namespace, what, ..
            } => return self.in_namespace(task, namespace, what),
            Request::Empty { after, .. } => return self.empty(task, after.as_deref()),
        };
        Ok(Some(reply))
    }

    /// Reads this copy alone, because the rows of several copies have no common moment.
    fn read_each(
        &mut self,
        task: &mut Task<'_>,
        keys: Vec<Bytes>,
        read: KeyRead,
    ) -> Result<Reply, RequestError> {
        task.consistency.read = ConsistencyLevel::One;
        let bytes_max = match self.target {
            Target::Snapshot(_) => SNAPSHOT_PART_BYTES_MAX,
            _ => VALUE_BYTES_MAX,
        };
        let (mut values, mut bytes) = (Vec::with_capacity(keys.len()), 0);
        for key in keys {
            let reply = self.submit(task, read.of(key))?;
            let value = KeyRead::found(reply.ok_or(RequestError::Interrupted)?);
            bytes += value.as_ref().map_or(0, Bytes::len);
            values.push(value);
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(Reply::Each(values))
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
        self.write_value(task, key, put, done, KnownRow::with_context(context))
    }

    fn delete(
        &mut self,
        task: &mut Task<'_>,
        key: Bytes,
        context: Option<&VersionVector>,
    ) -> Outcome {
        let (keys, wall_ms) = (self.copy().keys(), task.call.now().wall_ms);
        // Claimed and expired elements are deleted too, but for clients they were gone already.
        let was_gone = keys.has_only_hidden_elements(&key, wall_ms)?;
        // The deletion also removes the key's expiry. An element that another node wrote just before the
        // expiry would then stay for ever, so the referee must review the deletion.
        let has_expired = was_gone && !keys.is_all_claimed(&key, wall_ms)?;
        // A decision may be creating the missing key from another key of the bundle (R87).
        let deletes_missing = task.call.bundle().is_some_and(|bundle| bundle.deletes_any)
            && task.group().size() > 1
            && keys.rows().versions(&borrowed_value_row(&key))?.is_empty()
            && !keys.has_rows_of_elements(&key)?;
        task.is_deletion = deletes_missing || has_expired;
        let done = |dot: Option<_>| Reply::Deleted(dot.filter(|_| !was_gone && !deletes_missing));
        let write = if deletes_missing {
            Write::DeleteMissing(None)
        } else {
            Write::Delete
        };
        self.write_value(task, key, write, done, KnownRow::with_context(context))
    }

    /// Takes a step for a client that waits for elements.
    fn step_in_queue(
        &mut self,
        task: &mut Task<'_>,
        queue: QueueKey,
        place: QueuePlace,
        step: QueueStep,
    ) -> Outcome {
        let (copy, CopyWaiters { wait_queues, .. }) = self.live()?;
        if step == QueueStep::Leave {
            wait_queues.leave(&mut task.call, &queue, place);
            wait_queues.call(&mut task.call, copy);
            return Ok(Some(Reply::Exists(false)));
        }
        let (_, key, kind, wait) = &queue;
        let count = match (
            read::answer(copy, task.call.now(), key, *kind, CollectionRead::Count),
            wait,
        ) {
            (Ok(_), Some(wait)) => callable(copy.keys(), key, wait, task.call.now().wall_ms)?,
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
        let told = wait_queues.join(&mut task.call, queue, place, step, count, client)?;
        if step == QueueStep::Wait && told == Some(Reply::Exists(true)) {
            wait_queues.call(&mut task.call, copy);
        }
        Ok(told)
    }

    fn read(&mut self, task: &mut Task<'_>, key: Bytes, question: ReadQuery) -> Outcome {
        let (now, partition) = (task.call.now(), self.copy());
        if let Some(reply) = read_elements(partition, &key, &question, now)? {
            return Ok(Some(reply));
        }
        let key = value_row(key);
        let strings = self.policy.limits.strings(partition, &key);
        if self.is_live() && task.group().needed(task.consistency.read) > 1 {
            if let Some(refused) = task.group().refused(task.consistency.read) {
                return Err(refused);
            }
            match strings.object() {
                // No message can carry such a string, so the lease of this copy has to do.
                Err(StoreError::ReadTooLong { .. }) => {}
                local => {
                    let (actor, quorums) = (partition.actor(), &mut self.live()?.1.quorums);
                    return quorums.read(task, actor, key, local?, question);
                }
            }
        }
        Ok(Some(question.ask(strings, now.wall_ms)?))
    }
}

/// The reply to a read of a value if the key holds a set or hash instead.
fn read_elements(partition: &Partition, key: &Bytes, question: &ReadQuery, now: Now) -> Outcome {
    // An object is the row of a value: it tells nothing about elements.
    if matches!(question, ReadQuery::Object) || !partition.keys().has_collections() {
        return Ok(None);
    }
    let Some(VisibleKey::Elements(kind)) = partition.keys().shown(key, now.wall_ms)? else {
        return Ok(None);
    };
    match question {
        ReadQuery::Existence => Ok(Some(Reply::Exists(true))),
        ReadQuery::Description => {
            let held = read::describe(partition.keys(), key, kind, now.wall_ms)?;
            Ok(Some(Reply::Held(Some(held))))
        }
        _ => Err(RequestError::WrongType),
    }
}
