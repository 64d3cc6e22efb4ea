//! Commands of several keys whose requests must stay together on their way to other nodes.
//!
//! A node without a copy sends all reads to an owner in one request. Writes that other nodes must handle
//! at one moment travel as a bundle. A node that is far behind has the primary delete the keys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_node::request::{
    ConsistencyLevel, ELEMENTS_MAX, KEYS_BYTES_MAX, KeyRead, Reply, Request,
};
use netdb_resp::Value;
use netdb_runtime::{CommandCopies, Handle, failure};
use tokio::time::sleep;

use super::{Args, BatchContext, Context, Worker};
use crate::failure::Failure;
use crate::outcome::{Outcome, Wait, succeeded};
use crate::primary::program::{TurnProgram, may_work_in_steps};

/// How often a command looks for copies that are current, which takes about ten seconds. Then it runs
/// key by key. A time would also count a pause of this process.
const LOOKS_MAX: usize = 500;

/// Most keys that an owner reads for another node in one request. They keep its shard for some milliseconds.
const FORWARDED_KEYS_MAX: usize = 16_384;

/// The pause between two looks at copies that are catching up.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

impl BatchContext<'_, '_> {
    /// Reads each key of a command, and converts the replies with `join`.
    pub fn read_each(
        &self,
        keys: Vec<Bytes>,
        of_each: KeyRead,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Outcome, Failure> {
        let node = self.0.node;
        let go_together = keys.len() > 1
            && !node.is_in_turn()
            && node.requests().is_sharded()
            && self.0.consistency().read == ConsistencyLevel::One
            && matches!(self.0.partitions_of(&keys)[..], [id] if !node.requests().owns(id));
        if go_together {
            return Ok(self.on_owner(keys, of_each, join));
        }
        self.joined(keys.into_iter().map(move |key| of_each.of(key)), join)
    }

    /// Lets an owner read keys of one partition. They travel in one request, so they stay together if the
    /// owner holds the request, or if another owner is asked. If one request or one reply is too small for
    /// the keys or their values, further requests follow, and the command [runs again in a snapshot](crate::reading).
    fn on_owner(&self, keys: Vec<Bytes>, read: KeyRead, join: fn(Vec<Reply>) -> Value) -> Outcome {
        let each = move |keys: &[Bytes]| Request::Each {
            keys: keys[..fitting_count(keys)].to_vec(),
            read,
        };
        let (first, worker) = (self.submit(each(&keys)), self.0.worker());
        // A later write of the pipeline waits only for the keys that have been sent.
        let wait = if fitting_count(&keys) == keys.len() {
            Wait::of(std::slice::from_ref(&first))
        } else {
            Wait::Steps
        };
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

    /// Deletes the keys of a call, and converts the replies with `join`.
    pub fn delete_at_one_time(
        &self,
        args: &mut Args,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Outcome, Failure> {
        let delete = |key| Request::Delete { key, context: None };
        let mut keys = args.take_from(1);
        // The referee could count each deletion of a key that is named twice.
        if (2..=ELEMENTS_MAX).contains(&keys.len()) {
            let mut named = BTreeSet::new();
            keys.retain(|key| named.insert(key.clone()));
        }
        self.write_together(keys.into_iter().map(delete), args.all().first(), join)
    }

    /// Writes several keys without reading them, and converts the replies with `join`. The writes form a
    /// bundle if their keys share a group.
    pub fn write_at_one_time(
        &self,
        writes: impl ExactSizeIterator<Item = Request> + Send + 'static,
        join: fn(Vec<Reply>) -> Value,
    ) -> Result<Outcome, Failure> {
        self.write_together(writes, None, join)
    }

    /// `command` is the name of a command that makes the same writes if it is called with their keys.
    fn write_together(
        &self,
        writes: impl ExactSizeIterator<Item = Request> + Send + 'static,
        command: Option<&Bytes>,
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
        let written = self.0.partitions_of(writes.iter().filter_map(Request::key));
        if writes.iter().map(Request::bytes).sum::<usize>() > KEYS_BYTES_MAX
            || written.len() > 1 && node.requests().is_sharded()
        {
            return self.joined(writes.into_iter(), join);
        }
        let (arrived, worker) = (self.0.arrival(), self.release().worker());
        // A write whose copy is not current would be held or passed on, and then run by itself.
        if own_copies(node, &written).are_current(arrived) {
            return Ok(worker.bundle(writes, &written, arrived, join));
        }
        let on_primary = command.map(|name| {
            let keys = writes.iter().filter_map(Request::key).cloned();
            let call = Vec::from_iter([name.clone()].into_iter().chain(keys.clone()));
            let keys = keys.map(|key| self.0.stored_key(key)).collect();
            TurnProgram::of(self.0, vec![call], false).run(self.0, keys, false)
        });
        let (level, shared) = (self.0.consistency().write, Arc::clone(self.0.shared));
        let work = async move {
            let copies = own_copies(&worker.node, &written);
            let can_leave = || copies.is_any_far_behind() && copies.can_decide_elsewhere(level);
            let has_program = on_primary.is_some();
            if !become_current(&copies, arrived, || has_program && can_leave()).await
                && let Some(on_primary) = on_primary.filter(|_| copies.can_decide_elsewhere(level))
            {
                match on_primary.await {
                    Err(error) if may_work_in_steps(&error) => {}
                    answer => return answer?.of_command(&shared, None),
                }
            }
            worker
                .bundle(writes, &written, arrived, join)
                .settled()
                .await
        };
        Ok(Outcome::Later(Box::pin(work), Wait::Steps))
    }
}

/// How many of the first keys fit into one request; at least one.
fn fitting_count(keys: &[Bytes]) -> usize {
    let mut bytes = 0;
    let fits = |key: &&Bytes| {
        bytes += key.len();
        bytes <= KEYS_BYTES_MAX
    };
    let fitting = keys.iter().take(FORWARDED_KEYS_MAX).take_while(fits);
    fitting.count().max(1)
}

/// The copies that a node has of these partitions.
fn own_copies<'a>(node: &'a Handle, partitions: &[PartitionId]) -> CommandCopies<'a> {
    let owned = partitions.iter().filter(|id| node.requests().owns(**id));
    CommandCopies::of(node.requests(), owned.copied().collect())
}

/// Waits until copies are current for a command that has `arrived` then. Returns whether they are.
async fn become_current(
    copies: &CommandCopies<'_>,
    arrived: Instant,
    gives_up: impl Fn() -> bool,
) -> bool {
    for look in 1..=LOOKS_MAX {
        if gives_up() {
            break;
        }
        // The first looks come sooner, because a lease usually takes one round trip.
        sleep(LOOK_AGAIN.min(Duration::from_millis(look as u64))).await;
        if copies.are_current(arrived) {
            return true;
        }
    }
    false
}

impl Context<'_> {
    /// A time by which the present command had arrived.
    fn arrival(&self) -> Instant {
        (self.batch.0.borrow_mut()).arrival(&self.session.causal_session)
    }

    /// The sorted partitions of a client's keys.
    pub(crate) fn partitions_of<'k>(
        &self,
        keys: impl IntoIterator<Item = &'k Bytes>,
    ) -> Vec<PartitionId> {
        let (keyspace, namespace) = (self.node.requests().keyspace(), self.namespace());
        let partition = |key: &Bytes| keyspace.partition_of(&namespace.stored_key(key.clone()));
        Vec::from_iter(BTreeSet::from_iter(keys.into_iter().map(partition)))
    }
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
        let stored = Vec::from_iter(stored);
        let mut rest = requests.into_iter();
        let parts = self
            .node
            .requests()
            .bundle(&stored, written, arrived, |batch| {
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
