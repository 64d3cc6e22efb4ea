//! Reads of several keys that never see a part of a script or transaction, and plain writes of several
//! keys of which no such read sees a part.
//!
//! The reads run in time slices like any command of many parts. If a script has taken effect in
//! between, they run once more without a pause, while scripts wait. That is short, because the first
//! run has brought the rows into memory. A node that is catching up passes single reads to other owners,
//! so there another owner reads all keys again.
//!
//! A node without a copy sends all reads to an owner in one request. Writes that other nodes must handle
//! at one moment travel as a bundle.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_node::request::{
    ConsistencyLevel, ELEMENTS_MAX, KEYS_BYTES_MAX, KeyRead, Reply, Request,
};
use netdb_resp::Value;
use netdb_runtime::{BundleCopies, Handle, failure};
use tokio::time::sleep;

use super::{BatchContext, Worker};
use crate::failure::Failure;
use crate::outcome::{Outcome, Wait, succeeded};
use crate::survey::question::{MemberAnswer, MemberQuestion, answers_of};

/// How often a command looks for copies that are current, which takes about ten seconds. Then it runs
/// key by key. A time would also count a pause of this process.
const LOOKS_MAX: usize = 500;

/// Most keys that an owner reads for another node at one moment. They keep its shard for some milliseconds.
const FORWARDED_KEYS_MAX: usize = 16_384;

/// The pause between two looks at copies that are catching up.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

impl BatchContext<'_, '_> {
    /// Reads each key of a command, and converts the replies with `join`.
    pub fn at_one_time(
        &self,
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
        let mark = node.commits().mark();
        let stored = Vec::from_iter(keys.iter().map(|key| self.0.stored_key(key.clone())));
        let has_regions = node.operator().has_regions() && self.reads_one_copy();
        let copies = has_regions.then(|| BundleCopies::of_keys(node.requests(), &stored));
        let is_split = || copies.as_ref().is_some_and(|copies| !copies.are_whole());
        let first = self.joined(keys.into_iter().map(read), join)?;
        match &first {
            Outcome::Known(Ok(_)) if is_split() => {}
            Outcome::Known(_) if !node.commits().has_committed_since(mark) => return Ok(first),
            Outcome::Known(Ok(_)) => {
                self.release();
                let replies =
                    node.requests()
                        .read_at_once(&stored, of_each, self.0.consistency(), arrived);
                if let Some(replies) = replies.filter(|_| !is_split()) {
                    return Ok(Outcome::Known(Ok(join(replies).into())));
                }
            }
            Outcome::Later(_, Wait::Replies) if !self.reads_one_copy() => return Ok(first),
            _ => {}
        }
        // A transaction that runs in steps holds up the commits for which the copies may wait.
        let may_wait = !self.0.session.transaction.is_running();
        let node = node.clone();
        let work = async move {
            let first = first.settled().await?;
            if !has_regions && !node.commits().has_committed_since(mark) {
                return Ok(first);
            }
            let whole = read_whole(&node, &stored, of_each, arrived, may_wait).await;
            Ok(whole.map_or(first, |replies| join(replies).into()))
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

    /// Writes several keys without reading them, and converts the replies with `join`. The writes form a
    /// bundle if their keys share a group.
    pub fn write_at_one_time(
        &self,
        writes: impl ExactSizeIterator<Item = Request> + Send + 'static,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Outcome, Failure> {
        let node = self.0.node;
        if !(2..=ELEMENTS_MAX).contains(&writes.len())
            || node.is_in_turn()
            || self.0.consistency().write == ConsistencyLevel::One
        {
            return self.joined(writes, join);
        }
        let writes = Vec::from_iter(writes);
        let written = self.partitions_of(writes.iter().filter_map(Request::key));
        if writes.iter().map(Request::bytes).sum::<usize>() > KEYS_BYTES_MAX
            || written.len() > 1 && node.requests().is_sharded()
        {
            return self.joined(writes.into_iter(), join);
        }
        let (arrived, worker) = (self.arrival(), self.release().worker());
        let are_current = move |node: &Handle, written: &[PartitionId]| {
            let owned = written.iter().filter(|id| node.requests().owns(**id));
            BundleCopies::of(node.requests(), owned.copied().collect()).are_current(arrived)
        };
        // A write whose copy is not current would be held or passed on, and then run by itself.
        if are_current(node, &written) {
            return Ok(worker.bundle(writes, &written, arrived, join));
        }
        let work = async move {
            for look in 1..=LOOKS_MAX {
                // The first looks come sooner, because a lease usually takes one round trip.
                sleep(LOOK_AGAIN.min(Duration::from_millis(look as u64))).await;
                if are_current(&worker.node, &written) {
                    break;
                }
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

/// Reads stored keys at one moment, here or on another owner. None if no owner of all the keys can do that.
async fn read_whole(
    node: &Handle,
    keys: &[Bytes],
    read: KeyRead,
    arrived: Instant,
    may_wait: bool,
) -> Option<Vec<Reply>> {
    let copies = BundleCopies::of_keys(node.requests(), keys);
    let question = MemberQuestion::Read(keys.to_vec(), read);
    for _ in 0..LOOKS_MAX {
        if let Some(replies) = copies.read(keys, read, arrived).await {
            return Some(replies);
        }
        for owner in copies.other_owners()? {
            let Some(survey) = question.send_to(node, owner) else {
                continue;
            };
            // An error says that the values are too long for one answer.
            if let Some(MemberAnswer::Values(values)) =
                answers_of(&survey.result().await).ok()?.pop()
            {
                return Some(values.into_iter().map(|found| read.reply(found)).collect());
            }
        }
        (may_wait && copies.can_catch_up()).then_some(())?;
        sleep(LOOK_AGAIN).await;
    }
    None
}

impl Worker {
    fn bundle(
        self,
        requests: Vec<Request>,
        written: &[PartitionId],
        arrived: Instant,
        join: fn(Vec<Reply>) -> Value,
    ) -> Outcome {
        let stored = requests.iter().cloned().map(|mut request| {
            request.enter(self.namespace());
            request
        });
        self.node.requests().read_ahead(stored);
        let mut rest = requests.into_iter();
        let parts = self.node.requests().bundle(written, arrived, |batch| {
            let mut parts = Vec::with_capacity(rest.len());
            while !batch.is_bundle_full()
                && let Some(part) = rest.next()
            {
                parts.push(self.submit_in(batch, part));
            }
            parts
        });
        self.continued(parts, rest, join)
    }
}
