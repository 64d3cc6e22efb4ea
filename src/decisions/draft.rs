//! The private state of a turn: drafts of the partitions that its program uses.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::MAX_DRIFT_MS;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Effect, Reply, Request, RequestError, View, WritePolicy};
use netdb_store::exchange::Push;
use netdb_store::{Partition, PartitionDraft, StoreError};

use super::turn_limits::TurnLimits;
use crate::replica::{DraftRun, Replica};

/// How often a turn is repeated because plain writes have changed rows that it uses. The next
/// attempt counts all the same: a key that is written all the time must not keep a script from
/// ending.
pub(crate) const ATTEMPTS_MAX: u32 = 8;

/// For how long after a key has expired a turn may still commit writes to it; later it runs again.
/// Replicas keep the key twice as long, so the writes find it there.
const EXPIRED_MAX_MS: u64 = MAX_DRIFT_MS / 2;

/// A turn may run one second longer for each such number of bytes that it writes. That is 4,000
/// small writes a second, as on a slow and busy machine.
const BYTES_PER_EARNED_SECOND: usize = 1024 * 1024;

/// A turn is long after so many requests or written rows. Either takes some milliseconds as a rule, for
/// which the decisions of other clients wait.
const LONG_REQUESTS: usize = 128;
const LONG_ROWS: usize = 1_024;

/// The private state of a turn.
pub struct Draft {
    turn: u64,
    wall_ms: u64,
    /// How many earlier attempts of the program were discarded.
    attempts: u32,
    /// The first key of the request.
    anchor: Option<Bytes>,
    view: Arc<View>,
    /// The drafts of the partitions that the program has used.
    partitions: BTreeMap<PartitionId, (Box<PartitionDraft>, WritePolicy)>,
    /// The partitions that the request is known to use. They get their drafts together with the first one.
    expected: BTreeSet<PartitionId>,
    /// The hashes of the keys that the program has used.
    used_keys: BTreeSet<u64>,
    /// The hashes of the keys that plain writes had changed when the turn took its last draft.
    stale_keys: BTreeSet<u64>,
    /// The fingerprints that the program has read.
    watched: BTreeMap<PartitionId, Vec<(Bytes, Reply)>>,
    /// The partitions that the program needed, and that had no draft in time.
    missed: BTreeSet<PartitionId>,
    /// The keys that both the program and plain writes have written, if the program must run again.
    contested: BTreeSet<Bytes>,
    /// Why the turn cannot succeed.
    failure: Option<RequestError>,
    limits: TurnLimits,
    bytes: usize,
    writes: usize,
    requests: usize,
    is_spread: bool,
    is_discarded: bool,
    is_repeated: bool,
    may_overfill: bool,
    /// Whether a group of one runs the turn, which commits it to the copies when it ends.
    is_alone: bool,
    /// Whether the program has added data.
    adds: bool,
    /// The channels and payloads to publish once the turn has taken effect.
    messages: Vec<(Bytes, Bytes)>,
}

/// What the primary knows of a turn when the turn begins.
#[derive(Default)]
pub(crate) struct TurnStart {
    pub(crate) anchor: Option<Bytes>,
    pub(crate) expected: BTreeSet<PartitionId>,
    pub(crate) attempts: u32,
    pub(crate) is_alone: bool,
}

impl Draft {
    pub(crate) fn new(turn: u64, start: TurnStart, view: Arc<View>, now: Now) -> Self {
        Self {
            turn,
            wall_ms: now.wall_ms,
            is_alone: start.is_alone,
            anchor: start.anchor,
            attempts: start.attempts,
            view,
            partitions: BTreeMap::new(),
            expected: start.expected,
            used_keys: BTreeSet::new(),
            stale_keys: BTreeSet::new(),
            watched: BTreeMap::new(),
            missed: BTreeSet::new(),
            contested: BTreeSet::new(),
            failure: None,
            limits: TurnLimits::LEAST,
            bytes: 0,
            writes: 0,
            requests: 0,
            is_spread: false,
            is_discarded: false,
            is_repeated: false,
            may_overfill: false,
            adds: false,
            messages: Vec::new(),
        }
    }

    pub(crate) fn turn(&self) -> u64 {
        self.turn
    }

    /// The turn's frozen time, in milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    /// How many writes of rows the program has made.
    pub fn written_rows(&self) -> usize {
        self.writes
    }

    /// The approximate size of the program's writes, in bytes.
    pub fn written_bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the program has done so much that work which can wait belongs in another turn.
    pub fn is_long(&self) -> bool {
        self.requests >= LONG_REQUESTS || self.writes >= LONG_ROWS
    }

    /// The extra time that the turn gets for its writes, so that a large script is not taken for an
    /// endless one.
    pub(crate) fn earned(&self) -> Duration {
        Duration::from_secs((self.bytes / BYTES_PER_EARNED_SECOND) as u64)
    }

    /// Whether the program has used keys that a sharded cluster could put in different partitions.
    pub fn is_spread(&self) -> bool {
        self.is_spread
    }

    /// Why the turn cannot succeed, whatever its program does from here on.
    pub fn failure(&self) -> Option<&RequestError> {
        self.failure.as_ref()
    }

    /// Sets the turn's limits. A new draft has the lowest ones.
    pub fn allow(&mut self, limits: TurnLimits) {
        self.limits = limits;
    }

    /// Drops the writes made so far, and refuses later ones: a killed script may be in a command.
    pub fn discard(&mut self) {
        self.partitions.clear();
        (self.bytes, self.writes, self.is_discarded) = (0, 0, true);
    }

    /// Makes the program run again in another turn, whatever this turn answers.
    pub fn repeat(&mut self) {
        self.is_repeated = true;
    }

    /// Whether this turn is the program's first attempt.
    pub fn is_first_attempt(&self) -> bool {
        self.attempts == 0
    }

    /// Sets whether the next writes are accepted although the memory limit is reached, or the disk
    /// is nearly full.
    pub fn allow_overfill(&mut self, is_allowed: bool) {
        self.may_overfill = is_allowed;
    }

    /// Sets the messages to publish if the turn takes effect.
    pub fn publish(&mut self, messages: Vec<(Bytes, Bytes)>) {
        self.messages = messages;
    }

    /// Whether the turn's writes reach the copies as soon as the turn ends, without the log. That
    /// is so in a group of one.
    pub fn commits_at_once(&self) -> bool {
        self.is_alone
    }

    /// Whether the rows that `own`, a draft of `copy`, has written are stale: a plain write has
    /// changed them that will not follow the turn, or replicas may have removed them as expired.
    fn is_late(
        copy: &Partition,
        own: &PartitionDraft,
        now: Now,
        will_follow: impl Fn(&[u8]) -> bool,
    ) -> bool {
        let until_ms = now.wall_ms.saturating_sub(EXPIRED_MAX_MS);
        own.is_overtaken(will_follow) || own.has_expired_in(copy, until_ms).unwrap_or(true)
    }

    /// Fails if the turn may not run this request.
    pub(crate) fn admit(
        &mut self,
        replica: &dyn Replica,
        request: &Request,
    ) -> Result<(), RequestError> {
        if self.view.is_unsharded && self.anchor.is_none() {
            self.anchor = request.key().cloned();
        }
        let (keyspace, keys) = (
            self.view.placement.keyspace(),
            self.anchor.as_ref().zip(request.key()),
        );
        if !self.is_spread && !keys.is_some_and(|(anchor, key)| keyspace.lie_together(anchor, key))
        {
            if self.view.is_unsharded {
                self.is_spread = true;
            } else {
                self.failure = Some(RequestError::Apart);
            }
        }
        replica.note_use(request);
        let has_reserve = |error: &RequestError| match error {
            RequestError::WritesStopped(_) => !replica.gate().is_closed(),
            other => matches!(other, RequestError::OutOfMemory { .. }),
        };
        if request.is_write()
            && let Err(error) = replica.admit(request)
            && !(self.may_overfill && has_reserve(&error))
        {
            self.failure = Some(error);
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// The draft of a partition that the program has used.
    pub fn partition(&self, id: PartitionId) -> Option<&Partition> {
        Some(self.partitions.get(&id)?.0.copy())
    }

    /// Whether the turn has taken the draft of a partition.
    pub fn has(&self, id: PartitionId) -> bool {
        self.partitions.contains_key(&id)
    }

    /// Adds the draft of a partition to the turn, and those that it is expected to need. `lend` returns
    /// none for a partition that is unavailable.
    ///
    /// Drafts that are taken together count as one moment, although they are microseconds apart. Comparing
    /// them too would repeat every transaction on a key that is written all the time.
    pub(crate) fn include(
        &mut self,
        id: PartitionId,
        mut lend: impl FnMut(
            PartitionId,
        ) -> Result<Option<(Box<PartitionDraft>, WritePolicy)>, StoreError>,
    ) -> Result<(), StoreError> {
        let (mut wanted, mut lent) = (mem::take(&mut self.expected), Vec::new());
        wanted.insert(id);
        for id in wanted {
            match lend(id)? {
                Some(draft) => lent.push((id, draft)),
                None => drop(self.missed.insert(id)),
            }
        }
        let keyspace = self.view.placement.keyspace();
        for (earlier, _) in self.partitions.values() {
            let keys = earlier.missed_keys();
            self.stale_keys
                .extend(keys.map(|key| keyspace.hash_of_name(&key)));
        }
        self.partitions.extend(lent);
        Ok(())
    }

    /// Makes the program run again if it may have seen a plain write and missed an earlier one, because it
    /// took its drafts at different times (R71). The next turn takes all these drafts at once.
    pub(crate) fn repeat_if_inconsistent(&mut self) {
        if self.attempts < ATTEMPTS_MAX && !self.used_keys.is_disjoint(&self.stale_keys) {
            self.is_repeated = true;
            self.missed.extend(self.partitions.keys());
        }
    }

    /// Whether this turn counts towards [`ATTEMPTS_MAX`]. One that only lacked a draft does not.
    pub(crate) fn is_attempt(&self) -> bool {
        self.is_repeated || self.missed.is_empty()
    }

    /// Runs a request on a partition that was [included](Self::include).
    pub(crate) fn run(
        &mut self,
        replica: &dyn Replica,
        now: Now,
        id: PartitionId,
        request: Request,
    ) -> Reply {
        let goes_on = !self.is_discarded && self.missed.is_empty();
        let Some((draft, policy)) = self.partitions.get_mut(&id).filter(|_| goes_on) else {
            return Reply::Failed(RequestError::Interrupted);
        };
        let keyspace = self.view.placement.keyspace();
        self.used_keys
            .extend(request.keys().iter().map(|key| keyspace.hash_of_name(key)));
        if let Request::Fingerprint { key } = request {
            let reply = replica.fingerprint(draft.copy(), now, &key);
            self.watched
                .entry(id)
                .or_default()
                .push((key, reply.clone()));
            return reply;
        }
        let before = draft.size();
        self.adds |= request.adds();
        let now = Now {
            wall_ms: self.wall_ms,
            ..now
        };
        let reply = replica.execute(
            DraftRun {
                draft,
                policy: *policy,
                view: &self.view,
                now,
            },
            request,
        );
        let after = draft.size();
        self.requests += 1;
        self.writes += after.0 - before.0;
        self.bytes += after.1 - before.1;
        if self.bytes > self.limits.written_bytes {
            self.failure = Some(RequestError::TurnTooLarge);
        }
        // The whole turn fails. Otherwise a script that has popped a job, and cannot write it
        // elsewhere, would lose the job.
        if let Reply::Failed(error) = &reply
            && error.is_about_length()
            && self.writes > 0
        {
            self.failure = Some(error.clone());
        }
        reply
    }

    /// The program's answer, or why the turn fails all the same.
    pub(crate) fn judge(
        &mut self,
        answer: Result<Bytes, RequestError>,
    ) -> Result<Bytes, RequestError> {
        match (self.failure.take(), answer) {
            (Some(error), _) => Err(error),
            (None, Ok(answer)) if answer.len() > self.limits.message_bytes => {
                Err(RequestError::TurnTooLarge)
            }
            (None, answer) => answer,
        }
    }

    /// The partitions that the program needed, and that had no draft in time.
    pub(crate) fn take_missed(&mut self) -> BTreeSet<PartitionId> {
        mem::take(&mut self.missed)
    }

    /// The keys that the next attempt must reserve too.
    pub(crate) fn take_contested(&mut self) -> BTreeSet<Bytes> {
        mem::take(&mut self.contested)
    }

    /// The writes and the reply of the turn, for an entry of the log; none if the program must run again.
    /// `redraft` gives a fresh draft for the writes of a last attempt that a plain write has overtaken.
    pub(crate) fn conclude(
        &mut self,
        replica: &dyn Replica,
        now: Now,
        answer: Bytes,
        mut redraft: impl FnMut(PartitionId) -> Result<Option<Box<PartitionDraft>>, StoreError>,
    ) -> Result<Option<Executed>, RequestError> {
        if self.is_repeated || !self.missed.is_empty() {
            return Ok(None);
        }
        let mut drafts = Vec::new();
        while let Some((id, (mut own, _))) = self.partitions.pop_first() {
            let mut is_late = self.watched_in(id).any(|(key, _)| own.has_missed(key));
            let is_backed = replica.with_referee(id, |copy, referee, _| {
                is_late |= referee.reserve_all(&own.contested_keys());
                is_late |= Self::is_late(copy, &own, now, |key| referee.has_queued(key));
                own.is_backed_by(copy)
            });
            if is_backed != Some(true) || is_late && self.attempts < ATTEMPTS_MAX {
                let all = self
                    .partitions
                    .values()
                    .map(|(other, _)| other)
                    .chain([&own]);
                self.contested = all.flat_map(|draft| draft.contested_keys()).collect();
                return Ok(None);
            }
            if !is_late {
                let pushes = own.take_pushes();
                drafts.push((own, pushes));
                continue;
            }
            let Some(mut fresh) = redraft(id)? else {
                return Ok(None);
            };
            let pushes = fresh.repeat(own)?;
            drafts.push((fresh, pushes));
        }
        if !self
            .limits
            .fit_entry(drafts.iter().flat_map(|(_, pushes)| pushes), answer.len())
        {
            return Err(RequestError::TurnTooLarge);
        }
        let reply = ran(
            answer,
            drafts.iter().filter_map(|(_, pushes)| pushes.last()),
        );
        Ok(Some(Executed {
            drafts,
            reply,
            adds: self.adds,
            messages: mem::take(&mut self.messages),
        }))
    }

    /// Commits the writes to the copies of a group of one, and has the messages published. Returns the
    /// reply; none if the program must run again.
    pub(crate) fn commit(
        &mut self,
        replica: &dyn Replica,
        call: &mut Call<'_>,
        answer: Bytes,
    ) -> Result<Option<Reply>, StoreError> {
        let (view, now, mut adopted) = (replica.view(), call.now(), None);
        if self.is_repeated || !self.missed.is_empty() || !view.is_alone() {
            return Ok(None);
        }
        replica.lock_copies(&self.partitions.keys().copied().collect(), &mut |copies| {
            let is_valid = |copy: &Partition| {
                let is_current = |(own, _): &(Box<PartitionDraft>, _)| {
                    own.is_backed_by(copy)
                        && (self.attempts >= ATTEMPTS_MAX
                            || !Self::is_late(copy, own, now, |_| false))
                };
                let is_unchanged =
                    |(key, before): &(Bytes, Reply)| replica.fingerprint(copy, now, key) == *before;
                self.partitions.get(&copy.id()).is_some_and(is_current)
                    && self.watched_in(copy.id()).all(is_unchanged)
            };
            if copies.iter().all(|copy| is_valid(copy)) {
                let drafted = copies.iter_mut().filter_map(|copy| {
                    copy.meet(&view.group(copy.id()).receivers(), view.is_single());
                    let (own, _) = self.partitions.remove(&copy.id())?;
                    Some((&mut **copy, own))
                });
                adopted = Some(PartitionDraft::adopt(drafted.collect(), now.wall_ms));
            }
        });
        let Some(pushes) = adopted.transpose()? else {
            return Ok(None);
        };
        if !self.messages.is_empty() {
            call.push(Effect::Publish(mem::take(&mut self.messages)));
        }
        Ok(Some(ran(answer, pushes.iter())))
    }

    /// The fingerprints in a partition that must be unchanged at the commit. A turn without writes
    /// checks none.
    fn watched_in(&self, id: PartitionId) -> impl Iterator<Item = &(Bytes, Reply)> {
        self.watched
            .get(&id)
            .filter(|_| self.bytes > 0)
            .into_iter()
            .flatten()
    }
}

/// The reply to a program that has made these writes.
fn ran<'a>(answer: Bytes, pushes: impl Iterator<Item = &'a Push>) -> Reply {
    let last = BTreeMap::from_iter(pushes.map(|push| (push.partition, push.dot)));
    Reply::Ran {
        answer,
        dots: last.into_iter().collect(),
    }
}

/// The writes, the reply and the published messages of a request that has run on drafts.
pub(crate) struct Executed {
    pub(crate) drafts: Vec<(Box<PartitionDraft>, Vec<Push>)>,
    pub(crate) reply: Reply,
    pub(crate) adds: bool,
    pub(crate) messages: Vec<(Bytes, Bytes)>,
}
