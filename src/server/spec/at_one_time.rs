//! Reads of several keys that never see a part of a script or transaction, and plain writes of several
//! keys of which no such read sees a part.
//!
//! The reads run in time slices like any command of many parts. If a script has taken effect in
//! between, they run once more without a pause, while scripts wait. That is short, because the first
//! run has brought the rows into memory. A node that is catching up passes single reads to other owners,
//! so there the primary reads the keys again. With regions the primary may be far, and the reads wait
//! until the node has caught up.
//!
//! A node without a copy sends all reads to an owner in one request. Writes that other nodes must handle
//! at one moment travel as a bundle.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_node::request::{
    ConsistencyLevel, ELEMENTS_MAX, KEYS_BYTES_MAX, KeyRead, Reply, Request, RequestError,
};
use netdb_resp::Value;
use netdb_runtime::{BundleCopies, Submitted, failure};
use tokio::time::sleep;

use super::{BatchContext, Worker};
use crate::answer::Answer;
use crate::failure::Failure;
use crate::outcome::{Outcome, Wait, succeeded};
use crate::primary::program::{TurnAnswer, TurnProgram};

/// For so long a command waits for copies that are catching up. Then it runs key by key.
const CATCHING_UP_MAX: Duration = Duration::from_secs(10);

/// Most keys that an owner reads for another node at one moment. They keep its shard for some milliseconds.
const FORWARDED_KEYS_MAX: usize = 16_384;

/// The pause between two looks at copies that are catching up.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

impl BatchContext<'_, '_> {
    /// Reads each key of the command `name`, and converts the replies with `join`.
    pub fn at_one_time(
        &self,
        name: &'static str,
        keys: Vec<Bytes>,
        of_each: KeyRead,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Outcome, Failure> {
        let (node, read) = (self.0.node, move |key| of_each.of(key));
        if keys.len() < 2 || node.is_in_turn() {
            return self.joined(keys.into_iter().map(read), join);
        }
        let arrived = self.arrival();
        let is_foreign = |key| !node.requests().owns(self.partition_of(key));
        if node.requests().is_sharded() && keys.iter().any(is_foreign) {
            let fit = keys.len() <= FORWARDED_KEYS_MAX
                && keys.iter().map(Bytes::len).sum::<usize>() <= KEYS_BYTES_MAX;
            if fit && self.reads_one_copy() && self.share_a_partition(&keys) {
                return Ok(self.on_owner(keys, of_each, join));
            }
            return self.joined(keys.into_iter().map(read), join);
        }
        let (mark, kept) = (node.commits().mark(), keys.clone());
        let has_regions = node.operator().has_regions() && self.reads_one_copy();
        let partitions = has_regions.then(|| self.partitions_of(&keys));
        let copies = (partitions.as_ref()).map(|ids| BundleCopies::of(node.requests(), ids));
        let is_split = || copies.is_some_and(|copies| !copies.are_whole());
        let first = self.joined(keys.into_iter().map(read), join)?;
        match &first {
            Outcome::Known(Ok(_)) if is_split() => {}
            Outcome::Known(_) if !node.commits().has_committed_since(mark) => return Ok(first),
            Outcome::Known(Ok(_)) => {
                let reads = kept.iter().cloned().map(read);
                let replies = self.release().worker().read_here(reads, arrived);
                if let Some(replies) = replies.filter(|_| !is_split()) {
                    return Ok(Outcome::Known(Ok(join(replies).into())));
                }
            }
            Outcome::Later(_, Wait::Replies) if !self.reads_one_copy() => return Ok(first),
            _ => {}
        }
        let worker = self.0.worker();
        if let Some(partitions) = partitions {
            let work = async move {
                let first = first.settled().await?;
                let reads = Vec::from_iter(kept.into_iter().map(read));
                let whole = worker.read_whole(&partitions, reads, arrived, join).await?;
                Ok(whole.unwrap_or(first))
            };
            return Ok(Outcome::Later(Box::pin(work), Wait::Steps));
        }
        let on_primary = self.on_primary(name, &kept);
        let work = async move {
            let first = first.settled().await?;
            if !worker.node.commits().has_committed_since(mark) {
                return Ok(first);
            }
            if let Some(replies) = worker.read_here(kept.into_iter().map(read), arrived) {
                return Ok(join(replies).into());
            }
            let Some(on_primary) = on_primary else {
                return Ok(first);
            };
            match on_primary.await {
                Ok(TurnAnswer::Replies(mut replies, _)) => {
                    Answer::received(replies.pop().unwrap_or_default())
                }
                // Without a majority no read fails, and keys of different groups have no common moment.
                _ => Ok(first),
            }
        };
        Ok(Outcome::Later(Box::pin(work), Wait::Steps))
    }

    /// Lets an owner read keys of one partition. They travel in one request, so they stay together if the
    /// owner holds the request, or if another owner is asked.
    fn on_owner(&self, keys: Vec<Bytes>, read: KeyRead, join: fn(Vec<Reply>) -> Value) -> Outcome {
        let each = move |keys: &[Bytes]| Request::Each {
            keys: keys.to_vec(),
            read,
        };
        let (first, worker) = (self.submit(each(&keys)), self.0.worker());
        let wait = Wait::of(std::slice::from_ref(&first));
        Outcome::later(wait, async move {
            let (mut reply, mut replies) = (succeeded(first.wait().await)?, Vec::new());
            while let Reply::Each(values) = reply {
                replies.extend(values.into_iter().map(|found| read.reply(found)));
                worker
                    .memory
                    .check(replies.iter().map(Reply::bytes).sum())?;
                match keys.get(replies.len()..) {
                    None | Some([]) => return Ok(join(replies)),
                    Some(rest) => reply = worker.run_part(each(rest)).await?,
                }
            }
            Err(failure(reply).into())
        })
    }

    /// The run of a command on the primary, which begins when it is awaited. None where that could hold
    /// up the commits on this node, and for a client that asks several copies.
    fn on_primary(
        &self,
        name: &'static str,
        keys: &[Bytes],
    ) -> Option<impl Future<Output = Result<TurnAnswer, RequestError>> + use<>> {
        let context = self.0;
        if context.session.transaction.is_running() || !self.reads_one_copy() {
            return None;
        }
        let words = [Bytes::from(name)].into_iter().chain(keys.iter().cloned());
        let stored = keys.iter().map(|key| context.stored_key(key.clone()));
        let program = TurnProgram::of(context, vec![words.collect()], false);
        Some(program.run(context, stored.collect(), false))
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
        let written = self.partitions_of(writes.iter().filter_map(Request::key));
        let mut partitions = written.clone();
        partitions.retain(|id| node.requests().owns(*id));
        // A write whose copy is not current would be held or passed on, and then run by itself.
        if BundleCopies::of(node.requests(), &partitions).are_current(arrived) {
            return Ok(worker.bundle(writes, &written, arrived, join));
        }
        let work = async move {
            let began = tokio::time::Instant::now();
            let copies = BundleCopies::of(worker.node.requests(), &partitions);
            while !copies.are_current(arrived) && began.elapsed() < CATCHING_UP_MAX {
                sleep(LOOK_AGAIN).await;
            }
            worker
                .bundle(writes, &written, arrived, join)
                .settled()
                .await
        };
        Ok(Outcome::Later(Box::pin(work), Wait::Steps))
    }

    fn reads_one_copy(&self) -> bool {
        self.0.consistency().read == ConsistencyLevel::One
    }

    fn arrival(&self) -> Instant {
        (self.0.batch.0.borrow_mut()).arrival(&self.0.session.causal_session)
    }

    fn partition_of(&self, key: &Bytes) -> PartitionId {
        let keyspace = self.0.node.requests().keyspace();
        keyspace.partition_of(&self.0.stored_key(key.clone()))
    }

    fn partitions_of<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> Vec<PartitionId> {
        let partitions = keys.into_iter().map(|key| self.partition_of(key));
        Vec::from_iter(BTreeSet::from_iter(partitions))
    }

    fn share_a_partition(&self, keys: &[Bytes]) -> bool {
        let mut partitions = keys.iter().map(|key| self.partition_of(key));
        (partitions.next()).is_some_and(|first| partitions.all(|id| id == first))
    }
}

/// Whether requests of these sizes may form a bundle, which keeps a node for about a millisecond.
fn fit_a_bundle(bytes: impl ExactSizeIterator<Item = usize>) -> bool {
    bytes.len() <= ELEMENTS_MAX && bytes.sum::<usize>() <= KEYS_BYTES_MAX
}

impl Worker {
    /// The replies of this node's copies at one moment; none if a read needs another node.
    fn read_here(
        &self,
        reads: impl Iterator<Item = Request>,
        arrived: Instant,
    ) -> Option<Vec<Reply>> {
        self.node.requests().bundle(&[], arrived, |batch| {
            let here = |read| match self.begin_part_in(batch, read) {
                Submitted::Ready(Reply::Failed(_)) => None,
                Submitted::Ready(reply) => Some(reply),
                Submitted::Waiting(_) | Submitted::Deferred(_) => None,
            };
            reads.map(here).collect()
        })
    }

    /// Reads as a bundle, at a moment when the copies are current and show no other bundle in part.
    /// None if the copies do not catch up.
    async fn read_whole(
        &self,
        partitions: &[PartitionId],
        reads: Vec<Request>,
        arrived: Instant,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Option<Answer>, Failure> {
        let copies = BundleCopies::of(self.node.requests(), partitions);
        let began = tokio::time::Instant::now();
        while began.elapsed() < CATCHING_UP_MAX && copies.can_catch_up() {
            if copies.are_current(arrived) {
                copies.complete().await;
                let copies = BundleCopies::of(self.node.requests(), partitions);
                let bundle = self.clone().bundle(reads.clone(), &[], arrived, join);
                let answer = bundle.settled().await?;
                if copies.are_whole() {
                    return Ok(Some(answer));
                }
            }
            sleep(LOOK_AGAIN).await;
        }
        Ok(None)
    }

    fn bundle(
        self,
        requests: Vec<Request>,
        written: &[PartitionId],
        arrived: Instant,
        join: fn(Vec<Reply>) -> Value,
    ) -> Outcome {
        let parts = self.node.requests().bundle(written, arrived, |batch| {
            Vec::from_iter(requests.into_iter().map(|part| self.submit_in(batch, part)))
        });
        Outcome::joined(parts, move |replies| {
            self.memory.check(replies.iter().map(Reply::bytes).sum())?;
            Ok(join(replies))
        })
    }
}
