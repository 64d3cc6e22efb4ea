//! The private state of a turn: drafts of the partitions that its program uses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::MAX_DRIFT_MS;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Consistency, Reply, Request, RequestError, View};
use netdb_store::Partition;

use super::turn_limits::TurnLimits;
use crate::coordinator::dispatch::replied;
use crate::coordinator::submit::Task;
use crate::shard::Shard;

/// How often a turn is repeated because plain writes have changed rows that it writes. Then it
/// replaces them: a key that is written all the time must not keep a script from ending.
pub(crate) const ATTEMPTS_MAX: u32 = 8;

/// For how long after a key has expired a turn may still commit writes to it; later it runs again.
/// Replicas keep the key twice as long, so the writes find it there.
const EXPIRED_MAX_MS: u64 = MAX_DRIFT_MS / 2;

/// A turn gets a second more for each so many bytes that it writes. That is 4,000 small writes, as
/// on a slow and busy machine.
const BYTES_PER_EARNED_SECOND: usize = 1024 * 1024;

/// The private state of a turn.
pub struct Draft {
    pub(crate) turn: u64,
    pub(crate) wall_ms: u64,
    /// How many earlier turns of its program were in vain.
    pub(crate) attempts: u32,
    /// The first key of the request.
    pub(crate) anchor: Option<Bytes>,
    pub(crate) view: Arc<View>,
    pub(crate) shard: Shard,
    /// The fingerprints that the program has read.
    pub(crate) watched: BTreeMap<PartitionId, Vec<(Bytes, Reply)>>,
    /// The partitions that the program could not have.
    pub(crate) missed: BTreeSet<PartitionId>,
    /// Why the turn cannot succeed.
    pub(crate) failure: Option<RequestError>,
    pub(crate) limits: TurnLimits,
    pub(crate) bytes: usize,
    pub(crate) writes: usize,
    pub(crate) is_spread: bool,
    pub(crate) is_discarded: bool,
    pub(crate) is_repeated: bool,
    pub(crate) may_overfill: bool,
    /// Whether a group of one runs the turn, which commits it to the copies when it ends.
    pub(crate) is_alone: bool,
    /// Whether the program has added data.
    pub(crate) adds: bool,
    /// What it publishes once it has taken effect.
    pub(crate) messages: Vec<(Bytes, Bytes)>,
}

impl Draft {
    /// The time at which the turn stands, in milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    /// How many writes of rows the program has made.
    pub fn written_rows(&self) -> usize {
        self.writes
    }

    /// About how many bytes these writes have.
    pub fn written_bytes(&self) -> usize {
        self.bytes
    }

    /// The time that its writes may take. Only the rest can show that a script runs away.
    pub(crate) fn earned(&self) -> Duration {
        Duration::from_secs((self.bytes / BYTES_PER_EARNED_SECOND) as u64)
    }

    /// Whether the program has used keys that lie together only while all members have all data.
    pub fn is_spread(&self) -> bool {
        self.is_spread
    }

    /// Why the turn cannot succeed, whatever its program does from here on.
    pub fn failure(&self) -> Option<&RequestError> {
        self.failure.as_ref()
    }

    /// Replaces the least bounds, with which a draft begins.
    pub fn allow(&mut self, limits: TurnLimits) {
        self.limits = limits;
    }

    /// Drops the writes made so far, and refuses later ones: a killed script may be in a command.
    pub fn discard(&mut self) {
        self.shard.partitions.clear();
        (self.bytes, self.writes, self.is_discarded) = (0, 0, true);
    }

    /// Has the program run again in another turn, whatever this one answers.
    pub fn repeat(&mut self) {
        self.is_repeated = true;
    }

    /// Whether its program has not had to be repeated.
    pub fn is_first_attempt(&self) -> bool {
        self.attempts == 0
    }

    /// Says whether the next writes are taken although the memory for data is full.
    pub fn allow_overfill(&mut self, is_allowed: bool) {
        self.may_overfill = is_allowed;
    }

    /// Has these messages published if the turn takes effect.
    pub fn publish(&mut self, messages: Vec<(Bytes, Bytes)>) {
        self.messages = messages;
    }

    /// Whether its writes appear in the copies when it ends, and not when the log has brought them.
    pub fn commits_at_once(&self) -> bool {
        self.is_alone
    }

    /// Whether a plain write has changed what `own`, a draft of `copy`, has written, or replicas may
    /// have removed that because it has expired.
    pub(crate) fn is_late(copy: &Partition, own: &Partition, now: Now) -> bool {
        let until_ms = now.wall_ms.saturating_sub(EXPIRED_MAX_MS);
        own.is_overtaken() || copy.has_expired_under(own, until_ms).unwrap_or(true)
    }

    /// Runs a request on a partition that the draft has.
    pub(super) fn run(&mut self, now: Now, partition: PartitionId, request: Request) -> Reply {
        let wall_ms = match self.shard.partition(partition).zip(request.key()) {
            Some((copy, key)) => copy.time_in_draft(key, self.wall_ms),
            None => self.wall_ms,
        };
        let effects = &mut Vec::new();
        let task = &mut Task {
            call: Call::new(Now { wall_ms, ..now }, effects),
            partition,
            consistency: Consistency::default(),
            view: &self.view,
            client: &mut || None,
        };
        let size = |shard: &Shard| {
            shard
                .partition(partition)
                .map_or((0, 0), Partition::drafted_size)
        };
        let before = size(&self.shard);
        self.adds |= request.adds();
        let reply = replied(self.shard.submit(task, request));
        let after = size(&self.shard);
        self.writes += after.0 - before.0;
        self.bytes += after.1 - before.1;
        if self.bytes > self.limits.written_bytes {
            self.failure = Some(RequestError::TurnTooLarge);
        }
        // A script that has taken a job does not expect that it cannot put it elsewhere.
        if let Some(Reply::Failed(error)) = &reply
            && error.is_about_length()
            && self.writes > 0
        {
            self.failure = Some(error.clone());
        }
        reply.unwrap_or(Reply::Failed(RequestError::Interrupted))
    }
}
