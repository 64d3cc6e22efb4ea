//! Reads of several keys that never see a part of a script or transaction, and plain writes of several
//! keys of which no such read sees a part.
//!
//! The reads run in time slices like any command of many parts. If a script has taken effect in
//! between, they run once more without a pause, while scripts wait. That is short, because the first
//! run has brought the rows into memory.
//!
//! Requests that other nodes must handle at one moment travel as a bundle.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_node::request::{ConsistencyLevel, ELEMENTS_MAX, KEYS_BYTES_MAX, Reply, Request};
use netdb_resp::Value;
use netdb_runtime::Submitted;

use super::{BatchContext, Worker};
use crate::answer::Answer;
use crate::failure::Failure;
use crate::outcome::{Outcome, Wait};

impl BatchContext<'_, '_> {
    /// Reads each key, and converts the replies with `join`.
    pub fn at_one_time(
        &self,
        keys: Vec<Bytes>,
        read: fn(Bytes) -> Request,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Outcome, Failure> {
        let node = self.0.node;
        if keys.len() < 2 || node.is_in_turn() {
            return self.joined(keys.into_iter().map(read), join);
        }
        let arrived = self.arrival();
        if node.requests().is_sharded()
            && fit_a_bundle(keys.iter().map(Bytes::len))
            && (self.common_partition(&keys)).is_some_and(|id| !node.requests().owns(id))
        {
            let reads = keys.into_iter().map(read).collect();
            return Ok(self.release().worker().bundle(reads, arrived, join));
        }
        let (mark, kept) = (node.commits().mark(), keys.clone());
        let outcome = self.joined(keys.into_iter().map(read), join)?;
        // Returns the `first` answer, or reads all keys again if there was a commit since `mark`.
        // If a key needs another node, the first answer stands: such reads cannot be made at one
        // time.
        let unless_torn = move |worker: Worker, first: Answer| {
            if !worker.node.commits().has_committed_since(mark) {
                return first;
            }
            let replies: Option<Vec<Reply>> =
                worker.node.requests().bundle(false, arrived, |batch| {
                    let here = |key| match worker.begin_part_in(batch, read(key)) {
                        Submitted::Ready(Reply::Failed(_)) => None,
                        Submitted::Ready(reply) => Some(reply),
                        Submitted::Waiting(_) | Submitted::Deferred(_) => None,
                    };
                    kept.into_iter().map(here).collect()
                });
            replies.map_or(first, |replies| join(replies).into())
        };
        Ok(match outcome {
            Outcome::Later(first, Wait::Steps) => {
                let worker = self.0.worker();
                let work = async move { Ok(unless_torn(worker, first.await?)) };
                Outcome::Later(Box::pin(work), Wait::Steps)
            }
            Outcome::Known(Ok(first)) if node.commits().has_committed_since(mark) => {
                Outcome::Known(Ok(unless_torn(self.release().worker(), first)))
            }
            outcome => outcome,
        })
    }

    /// Writes several keys without reading them, and converts the replies with `join`. With regions,
    /// where a decision could take a far round trip, the writes form a bundle.
    pub fn write_at_one_time(
        &self,
        writes: Vec<Request>,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Outcome, Failure> {
        let (node, consistency) = (self.0.node, self.0.consistency());
        if writes.len() < 2
            || node.is_in_turn()
            || consistency.write == ConsistencyLevel::One
            || !node.operator().has_regions()
            || !fit_a_bundle(writes.iter().map(Request::bytes))
        {
            return self.joined(writes.into_iter(), join);
        }
        let (arrived, worker) = (self.arrival(), self.release().worker());
        // A write whose copy is not current would be held, and then run by itself. Any read waits for that.
        let keys = writes.iter().filter_map(Request::key);
        let mut partitions = BTreeSet::from_iter(keys.map(|key| self.partition_of(key)));
        partitions.retain(|id| node.requests().owns(*id));
        let mut batch = node.requests().batch();
        let mut reads = Vec::from_iter(partitions.into_iter().map(|partition| {
            let on_disk = false;
            batch.submit(None, consistency, Request::Progress { partition, on_disk })
        }));
        drop(batch);
        reads.retain(|read| !matches!(read, Submitted::Ready(_)));
        if reads.is_empty() {
            return Ok(worker.bundle(writes, arrived, join));
        }
        let work = async move {
            for read in reads {
                read.wait().await;
            }
            worker.bundle(writes, arrived, join).settled().await
        };
        Ok(Outcome::Later(Box::pin(work), Wait::Steps))
    }

    fn arrival(&self) -> Instant {
        (self.0.batch.0.borrow_mut()).arrival(&self.0.session.causal_session)
    }

    fn partition_of(&self, key: &Bytes) -> PartitionId {
        let keyspace = self.0.node.requests().keyspace();
        keyspace.partition_of(&self.0.stored_key(key.clone()))
    }

    /// The partition of these keys, if they have the same.
    fn common_partition(&self, keys: &[Bytes]) -> Option<PartitionId> {
        let mut partitions = keys.iter().map(|key| self.partition_of(key));
        partitions
            .next()
            .filter(|first| partitions.all(|id| id == *first))
    }
}

/// Whether requests of these sizes may form a bundle, which keeps a node for about a millisecond.
fn fit_a_bundle(bytes: impl ExactSizeIterator<Item = usize>) -> bool {
    bytes.len() <= ELEMENTS_MAX && bytes.sum::<usize>() <= KEYS_BYTES_MAX
}

impl Worker {
    fn bundle(
        self,
        requests: Vec<Request>,
        arrived: Instant,
        join: fn(Vec<Reply>) -> Value,
    ) -> Outcome {
        let writes = requests.iter().any(Request::is_write);
        let parts = self.node.requests().bundle(writes, arrived, |batch| {
            Vec::from_iter(requests.into_iter().map(|part| self.submit_in(batch, part)))
        });
        Outcome::joined(parts, move |replies| {
            self.memory.check(replies.iter().map(Reply::bytes).sum())?;
            Ok(join(replies))
        })
    }
}
