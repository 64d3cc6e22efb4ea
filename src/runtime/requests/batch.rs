//! A batch of requests from one caller, which run one after the other without waiting. Every
//! request reaches the data through a batch.
//!
//! The batch keeps the shard lock ([`ShardBatch`]) and the
//! effects of earlier requests until it is released. Release it within microseconds, and before any
//! reply goes to the client.
//!
//! Puts of elements into one collection that follow each other in a batch are joined into one request.
//! A pipeline that fills a collection would pay for each put with a commit, a step of the clock and
//! new statistics of the collection. Joined, they pay once. Each still gets the reply that it would
//! have had alone, since a request puts its elements in their order.

use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use netdb_config::CounterMode;
use netdb_core::machine::{Instant, Now};
use netdb_core::object::CollectionKind;
use netdb_core::placement::PartitionId;
use netdb_node::replication::{BundleRun, Call, PeerMessage, PutMode, bundled};
use netdb_node::request::{
    CollectionWrite, Consistency, ConsistencyLevel, OrderedWrite, Reply, Request, RequestError,
    ScoreCondition,
};
use netdb_node::{Effect, KeyContents, ShardBatch};
use netdb_store::Authorship;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use xxhash_rust::xxh3::xxh3_64;

use super::long_commands::ROWS_MAX;
use super::quorum_read::needs_quorum;
use super::{Requests, Submitted, reply_of};
use crate::arrival::Access;
use crate::counters::is_lookup;
use crate::session::{Callers, CausalSession, Recipient, ReplyWaiter};

/// The error of a decision that would have to run in several steps after a later command of the
/// pipeline has begun.
const FOLLOWED: &str = "the key has too many elements to be replaced within a pipeline, and \
                        nothing was changed: delete it first, or send the command by itself";

/// A batch of requests from one caller. Dropping it releases it.
///
/// Until then, the caller's thread must not call the node in any other way: it could deadlock.
pub struct RequestBatch<'a> {
    requests: Requests<'a>,
    shards: ShardBatch<'a>,
    effects: Vec<Effect>,
    /// The time at which the batch took the shard lock.
    now: Option<Now>,
    /// Whether the node had stopped taking requests when the batch began.
    is_over: bool,
    /// Whether the batch has begun a write, after which keys may have to be evicted.
    has_written: bool,
    /// The hash of the key of the last put that could have been joined.
    last_put: u64,
    /// Joined puts that have not run yet. They run before any other request, under the shard lock
    /// that is held.
    joined: Option<JoinedPuts>,
    /// The time of arrival and what the writes share, if the requests so far form a [bundle](Requests::bundle).
    /// They keep their time and their effects until its end.
    bundle: Option<(Instant, BundleRun)>,
    /// How many rows the requests of that bundle push to a peer.
    bundled_rows: usize,
    /// Whether the primary runs the next writes, even those that any owner could run.
    decides_writes: bool,
}

impl<'a> Requests<'a> {
    /// Lets `submit` begin the `stored` requests of one command, which write to the `written` partitions.
    /// Every node then makes the writes at one moment. None of the writes is held if its copy was current when
    /// the command had [`arrived`](RequestBatch::arrival). The caller must hold no shard lock.
    pub fn bundle<T>(
        self,
        stored: &[Request],
        written: &[PartitionId],
        arrived: Instant,
        submit: impl FnOnce(&mut RequestBatch<'a>) -> T,
    ) -> T {
        self.read_ahead(stored);
        let (plane, mut batch) = (&self.path.plane, self.batch());
        let run = || {
            let (copies, wall_ms) = (self.path.node.copies(), batch.now().wall_ms);
            copies.write_bundle(wall_ms, written, stored, |bundle| {
                batch.bundle = Some((arrived, bundle));
                let begun = submit(&mut batch);
                batch.release();
                begun
            })
        };
        let begun = plane.near_disk(|| plane.commits().count(0, run));
        (batch.bundle, batch.effects) = (None, bundled(mem::take(&mut batch.effects)));
        begun
    }

    /// On a slow disk, reads the rows of requests into memory before they run as a bundle, which
    /// holds up the commits of decisions.
    fn read_ahead(self, requests: &[Request]) {
        if self.path.store.reads_slowly() {
            let missing = |request| self.path.node.copies().missing_for(request);
            self.path
                .plane
                .read_ahead(&Vec::from_iter(requests.iter().flat_map(missing)));
        }
    }

    /// The time of arrival for a request that comes now.
    pub fn now(self) -> Instant {
        self.path.plane.clock().now().mono
    }

    /// Begins a request batch, which keeps a shard lock between requests.
    pub fn batch(self) -> RequestBatch<'a> {
        RequestBatch::new(self, self.path.tasks.is_stopping())
    }
}

impl<'a> RequestBatch<'a> {
    pub(super) fn new(requests: Requests<'a>, is_over: bool) -> Self {
        Self {
            requests,
            shards: requests.path.node.batch().flushed_later(),
            effects: Vec::new(),
            now: None,
            is_over,
            has_written: false,
            last_put: 0,
            joined: None,
            bundle: None,
            bundled_rows: 0,
            decides_writes: false,
        }
    }

    /// Says whether the primary is to run the next writes, although they could be plain writes. They then
    /// follow the client's pending decisions, and an isolated node may fall back on their plain form.
    pub fn decide_writes(&mut self, decides: bool) {
        self.decides_writes = decides;
    }

    /// Whether the primary is to run the next writes.
    #[cfg(feature = "testing")]
    pub fn decides_writes(&self) -> bool {
        self.decides_writes
    }

    /// What a stored key of this partition holds; none unless this node has a current copy that it can
    /// read without waiting for a disk.
    pub fn contents(&mut self, partition: PartitionId, key: &Bytes) -> Option<KeyContents> {
        if self.requests.path.store.reads_slowly() {
            return None;
        }
        if self.joined.is_some() {
            self.release();
        }
        let (now, plane) = (self.now(), &self.requests.path.plane);
        plane.near_disk(|| self.shards.contents(now, partition, key))
    }

    /// Runs a request as far as this node can, and returns the reply or a channel for it. Reads and
    /// writes are noted in the client's `session`, if there is one.
    pub fn submit(
        &mut self,
        session: Option<&Arc<CausalSession>>,
        consistency: Consistency,
        request: Request,
    ) -> Submitted {
        if self.joined.is_some() {
            self.release();
        }
        #[cfg(feature = "testing")]
        if let Some(stand_in) = self.requests.scope.stand_in.clone()
            && let Some(submitted) = stand_in.submit(self, &request)
        {
            if let Some(session) = session.filter(|_| request.is_plain_write()) {
                session.note_pending_write();
            }
            return submitted;
        }
        let (path, turn) = (self.requests.path, self.requests.scope.turn());
        match turn.and_then(|turn| path.plane.submit_to_draft(turn, &request)) {
            Some(Reply::Failed(RequestError::InSteps(_))) => {
                return self
                    .requests
                    .detach()
                    .clear_and_submit(None, consistency, request);
            }
            Some(reply) => {
                path.counters.looked_up(is_lookup(&request), &reply);
                return Submitted::Ready(reply);
            }
            None => {}
        }
        if self.is_over {
            return Submitted::Ready(Reply::Failed(RequestError::ShuttingDown));
        }
        let moment = self.requests.scope.moment.as_ref();
        let moment = moment.filter(|_| !request.is_write() && !request.needs_primary());
        let partition = request.partition(&path.node.keyspace());
        if let Some(moment) = moment
            && let Some(reader) = moment.reader(partition)
        {
            self.release();
            if let Some(session) = session {
                session.touch([partition], &path.node.keyspace());
                session.arrival().inspect(|arrival| arrival.forget());
            }
            return moment.read(self.requests, reader, request);
        }
        if consistency.read != ConsistencyLevel::One && !request.is_write() {
            session.inspect(|session| session.note_forwarded(&request));
        }
        if needs_quorum(&request, consistency) {
            return self
                .requests
                .read_with_quorum(session.cloned(), consistency, request);
        }
        if path.store.reads_slowly() {
            self.release();
            path.plane
                .read_ahead(&path.node.copies().missing_for(&request));
        }
        let submitted = self.begin(session, consistency, partition, request);
        moment.inspect(|moment| moment.note_live(self.requests, partition, &submitted));
        submitted
    }

    /// Like [`submit`](Self::submit), but a put of elements may be joined with the following puts.
    /// It then takes effect before any other request of the batch, and at the latest when the batch
    /// is released.
    pub fn submit_or_join(
        &mut self,
        session: &Arc<CausalSession>,
        consistency: Consistency,
        mut request: Request,
    ) -> Submitted {
        let put = Put::of(&mut request).filter(|_| !self.decides_writes);
        match put.and_then(|put| self.join(put, session, consistency)) {
            Some(receiver) => Submitted::Waiting(receiver),
            None => self.submit(Some(session), consistency, request),
        }
    }

    /// Holds a put back to join it with others; none if it must run alone. The first put of a key
    /// always runs alone, because most are not followed by another.
    fn join(
        &mut self,
        put: Put<'_>,
        session: &Arc<CausalSession>,
        consistency: Consistency,
    ) -> Option<oneshot::Receiver<Reply>> {
        let hash = xxh3_64(put.key);
        if mem::replace(&mut self.last_put, hash) == hash && self.joined.is_none() {
            let path = self.requests.path;
            let partition = path.node.keyspace().partition_of(put.key);
            // Puts are not joined in a turn, which writes to its draft, nor on a slow disk, which
            // is read without the shard lock.
            let is_plain = self.requests.scope.turn().is_none() && !path.store.reads_slowly();
            let serves = self
                .now
                .is_some_and(|now| self.shards.keeps_serving(partition, now));
            self.joined = (is_plain && serves).then(|| JoinedPuts {
                partition,
                session: session.clone(),
                consistency,
                key: put.key.clone(),
                kind: put.kind,
                alter: None,
                callers: Callers::with_capacity(PUTS_USUAL),
            });
        }
        let receiver = self.joined.as_mut()?.add(put, session, consistency)?;
        session.note_pending_write();
        Some(receiver)
    }

    /// Passes joined puts to the data. They must run on this node, because the reply of another
    /// node does not tell which elements were added.
    fn begin_joined(&mut self, joined: JoinedPuts) {
        let path = self.requests.path;
        let JoinedPuts {
            partition,
            session,
            consistency,
            key,
            kind,
            alter,
            mut callers,
        } = joined;
        session.touch([partition], &path.node.keyspace());
        let Some(alter) = alter else {
            return;
        };
        let request = Request::Alter { key, kind, alter };
        let mut waiter = || {
            let recipient = Recipient::Joined(mem::take(&mut callers));
            let session = Some((session.clone(), partition));
            path.waiters.waiter(recipient, session, false)
        };
        self.shards.admit_next();
        if let Some(reply) = self.pass(partition, request, false, consistency, &mut waiter) {
            self.shards.release();
            waiter().send(reply);
        }
    }

    /// A time by which the present write command of a client had arrived. No request that the command
    /// begins from now on counts as having arrived earlier.
    pub fn arrival(&mut self, session: &CausalSession) -> Instant {
        self.shared_arrival(session, Access::Write)
            .unwrap_or_else(|| self.now().mono)
    }

    fn shared_arrival(&mut self, session: &CausalSession, access: Access) -> Option<Instant> {
        let changes = self.requests.path.node.copies().changes();
        session.arrival()?.of_next(changes, access, || {
            // The request for a lease must not seem earlier than the arrival.
            let (mono, now) = (self.requests.now(), self.now());
            self.now.insert(Now { mono, ..now }).mono
        })
    }

    /// The time of the batch, which stands still until the next release.
    fn now(&mut self) -> Now {
        *self.now.get_or_insert_with(|| {
            let now = self.requests.path.plane.clock().now();
            let wall_ms = self.requests.scope.standing_ms().unwrap_or(now.wall_ms);
            Now { wall_ms, ..now }
        })
    }

    /// Calls [`submit_to`](ShardBatch::submit_to) at the time of the batch.
    fn pass(
        &mut self,
        partition: PartitionId,
        request: Request,
        wants_primary: bool,
        consistency: Consistency,
        waiter: impl FnOnce() -> ReplyWaiter,
    ) -> Option<Reply> {
        let now = self.now();
        let (path, shards, effects) = (self.requests.path, &mut self.shards, &mut self.effects);
        let before = effects.len();
        let call = Call::new(now, effects).of_bundle(self.bundle.unzip().1);
        let reply = path.plane.near_disk(|| {
            shards.submit_to(call, partition, request, wants_primary, consistency, waiter)
        });
        if self.bundle.is_some() {
            self.bundled_rows += effects
                .iter()
                .skip(before)
                .map(sent_parts)
                .max()
                .unwrap_or(0);
        }
        reply
    }

    /// Passes a request to the data.
    fn begin(
        &mut self,
        session: Option<&Arc<CausalSession>>,
        consistency: Consistency,
        partition: PartitionId,
        request: Request,
    ) -> Submitted {
        let path = self.requests.path;
        let mut receiver = None;
        let keyspace = path.node.keyspace();
        if let Some(session) = session
            && let Some(refusal) = path.waiters.refusal(session, &request, partition)
        {
            return Submitted::Ready(refusal);
        }
        let is_lookup = is_lookup(&request);
        let noted = session.filter(|_| request.key().is_some() || request.is_write());
        let noted = noted.inspect(|session| session.touch([partition], &keyspace));
        let waiter = || {
            let (sender, waiting) = oneshot::channel();
            receiver = Some(waiting);
            let session = noted.map(|session| (session.clone(), partition));
            path.waiters
                .waiter(Recipient::One(sender), session, is_lookup)
        };
        let wants_primary = self.wants_primary(session, consistency, partition, &request);
        let needs_primary = wants_primary || request.needs_primary();
        if needs_primary && !self.effects.is_empty() {
            // Another task sends the request, which must not overtake the pushes of earlier writes.
            self.release();
        }
        let (before, access) = (self.effects.len(), Access::of(&request, partition));
        self.has_written |= access == Access::Write;
        let author = session.and_then(|session| session.author());
        let authorship = author.map(|author| Authorship::of(Some(author)));
        let arrived = session.and_then(|session| self.shared_arrival(session, access));
        self.shards.set_arrival(self.bundle.unzip().0.or(arrived));
        let may_be_job_data = access == Access::Write && !request.pushes();
        let reply = self.pass(partition, request, wants_primary, consistency, waiter);
        drop(authorship);
        let effects = self.effects.get(before..).unwrap_or_default();
        let is_deferred = effects
            .iter()
            .any(|effect| self.defers(effect, partition, needs_primary));
        if let Some(session) = session.filter(|_| reply.is_none()) {
            note_waiting(session, access, effects);
            if may_be_job_data && self.requests.is_sharded() {
                session.note_pending_partition(partition);
            }
            if let Some(arrival) = session.arrival().filter(|_| is_deferred && !needs_primary) {
                arrival.note_held();
            }
        }
        if !self.shards.is_held() {
            self.release();
        }
        if let Some(Reply::Failed(RequestError::InSteps(_))) = &reply
            && let Some(request) = self.shards.again()
        {
            return self
                .requests
                .detach()
                .clear_and_submit(session.cloned(), consistency, request);
        }
        if let Some(reply) = &reply {
            path.counters.looked_up(is_lookup, reply);
            path.waiters.hear(reply, noted.map(|session| &**session));
        }
        if let Some(session) = noted
            && let Some(dot) = reply.as_ref().and_then(Reply::dot)
        {
            session.note(partition, dot);
        }
        match Submitted::of(reply, receiver) {
            Submitted::Waiting(receiver) if needs_primary || is_deferred => {
                self.decided(session, consistency, receiver, is_deferred)
            }
            submitted => submitted,
        }
    }

    /// Whether an effect of a request means that the client's next command must wait for the reply.
    fn defers(&self, effect: &Effect, partition: PartitionId, needs_primary: bool) -> bool {
        match effect {
            Effect::Queued => true,
            Effect::Run { .. } => needs_primary,
            // A lagging owner may run the next command on its own copy, before this one. That is accepted only
            // where each wait would take a far round trip.
            Effect::Send {
                to,
                message: PeerMessage::Forward(_),
            } => {
                let view = self.requests.path.node.view();
                needs_primary || view.group(partition).is_owner && !view.is_far(*to)
            }
            _ => false,
        }
    }

    /// Whether the primary is to run a request that any owner could run.
    fn wants_primary(
        &self,
        session: Option<&Arc<CausalSession>>,
        consistency: Consistency,
        partition: PartitionId,
        request: &Request,
    ) -> bool {
        let requests = self.requests;
        // `EXEC` compares a watched key on the primary, so `WATCH` must look there too.
        matches!(request, Request::Fingerprint { .. })
            || self.decides_writes && request.is_write()
            || request.counts() && requests.counter_mode(session) == CounterMode::Primary
            || request.is_unrepeatable()
                && requests.decides_unrepeatable(partition, consistency.write)
    }

    /// Wraps the reply of a request that waits for the primary, or for an owner that must receive
    /// writes first. If the primary answers that the request needs several steps, these are run.
    fn decided(
        &mut self,
        session: Option<&Arc<CausalSession>>,
        consistency: Consistency,
        mut receiver: oneshot::Receiver<Reply>,
        is_deferred: bool,
    ) -> Submitted {
        let submitted = match receiver.try_recv() {
            Ok(reply @ Reply::Failed(_)) => Submitted::Ready(reply),
            Ok(reply) => return Submitted::Ready(reply),
            Err(TryRecvError::Closed) => return Submitted::of(None, None),
            Err(TryRecvError::Empty) if is_deferred => Submitted::Deferred(receiver),
            Err(TryRecvError::Empty) => return Submitted::Waiting(receiver),
        };
        let Some(request) = self.shards.again() else {
            return submitted;
        };
        let permit = session.map(|session| session.last_decision().begin());
        if let Some(permit) = permit.as_ref().filter(|_| self.will_clear(&request)) {
            permit.claim();
        }
        let (requests, session) = (self.requests.detach(), session.cloned());
        Submitted::Deferred(reply_of(async move {
            match submitted.wait().await {
                Reply::Failed(RequestError::InSteps(_)) => {
                    if permit.as_ref().is_some_and(|permit| !permit.claim()) {
                        return Reply::Failed(RequestError::Refused(FOLLOWED.to_owned()));
                    }
                    requests
                        .clear_and_submit(session, consistency, request)
                        .wait()
                        .await
                }
                reply => reply,
            }
        }))
    }

    /// Whether a decision is expected to delete elements. That may take several steps, so later commands
    /// must wait. They also do if this node cannot tell what the key holds.
    fn will_clear(&mut self, request: &Request) -> bool {
        let Some(key) = request.key().filter(|_| request.clears()) else {
            return false;
        };
        let partition = self.requests.keyspace().partition_of(key);
        let contents = self.contents(partition, key);
        contents.is_none_or(|contents| contents.elements > 0)
    }

    /// Whether a bundle must end. None of its rows is confirmed before its end, and the deletion of one key
    /// may write hundreds.
    pub fn is_bundle_full(&self) -> bool {
        self.bundled_rows >= ROWS_MAX
    }

    /// Runs joined puts, releases the shard lock, then carries out the effects that were left.
    pub fn release(&mut self) {
        if let Some(joined) = self.joined.take() {
            self.begin_joined(joined);
        }
        self.shards.release();
        if self.bundle.is_some() {
            return;
        }
        self.now = None;
        if !self.effects.is_empty() {
            self.requests.path.plane.execute(self.effects.drain(..));
        }
    }
}

/// How many messages an effect sends, counting each part of a bundle.
fn sent_parts(effect: &Effect) -> usize {
    match effect {
        Effect::Send { message, .. } => message.parts().len(),
        _ => 0,
    }
}

impl Drop for RequestBatch<'_> {
    fn drop(&mut self) {
        #[cfg(feature = "testing")]
        if let Some(stand_in) = &self.requests.scope.stand_in {
            stand_in.dropped(self.shards.is_held());
        }
        self.release();
        if self.has_written {
            self.requests.path.plane.make_room();
        }
    }
}

/// Notes a request without a reply. Its effects tell whether later requests could overtake it.
fn note_waiting(session: &CausalSession, access: Access, effects: &[Effect]) {
    if access == Access::Write {
        session.note_pending_write();
    }
    if let Some(request) = effects.iter().find_map(forwarded) {
        session.note_forwarded(request);
    }
    let awaits_writes = |effect: &Effect| {
        matches!(
            effect,
            Effect::Send {
                message: PeerMessage::Await(..) | PeerMessage::AwaitOnDisk(..),
                ..
            }
        )
    };
    if effects.iter().any(awaits_writes) {
        session.note_needless_deletion();
    }
}

/// The request that an effect sends to an owner, if it sends one.
fn forwarded(effect: &Effect) -> Option<&Request> {
    match effect {
        Effect::Send {
            message: PeerMessage::Forward(forward),
            ..
        } => Some(&forward.request),
        _ => None,
    }
}

/// Most elements of a joined request: one for each bit by which its reply tells that one was added.
/// They keep the shard lock for about a tenth of a millisecond.
const ELEMENTS_MAX: usize = u64::BITS as usize;

/// The initial capacity of the list of callers: few pipelines join more puts.
const PUTS_USUAL: usize = 16;

/// Most bytes of a put that is joined, with its key. It is then far below every limit of names and
/// values, so it cannot make the others fail. For a longer one the commit is not the main cost.
const PUT_BYTES_MAX: usize = 4 * 1024;

/// Puts into one collection that were joined and have not run yet.
struct JoinedPuts {
    partition: PartitionId,
    session: Arc<CausalSession>,
    consistency: Consistency,
    key: Bytes,
    kind: CollectionKind,
    /// None until the first put.
    alter: Option<CollectionWrite>,
    callers: Callers,
}

/// A put that may be joined with others.
struct Put<'a> {
    key: &'a Bytes,
    kind: CollectionKind,
    alter: &'a mut CollectionWrite,
}

impl<'a> Put<'a> {
    /// The put in a request, if it is one that may be joined.
    fn of(request: &'a mut Request) -> Option<Self> {
        let is_short = request.bytes() <= PUT_BYTES_MAX;
        let Request::Alter { key, kind, alter } = request else {
            return None;
        };
        let is_plain = match &*alter {
            CollectionWrite::Put { only, .. } => *only == PutMode::All && !kind.is_ordered(),
            CollectionWrite::Ordered(OrderedWrite::Push { if_exists, .. }) => !if_exists,
            CollectionWrite::Ordered(OrderedWrite::Score { only, .. }) => {
                *only == ScoreCondition::default()
            }
            _ => false,
        };
        let fits = is_short && (1..ELEMENTS_MAX).contains(&alter.rows());
        (is_plain && fits).then_some(Self {
            key,
            kind: *kind,
            alter,
        })
    }
}

/// Appends the elements of the `later` put to the `earlier` one, if both are of the same kind and,
/// for a list, push to the same end. Returns whether it did.
fn append(earlier: &mut CollectionWrite, later: &mut CollectionWrite) -> bool {
    use CollectionWrite::{Ordered, Put};
    use OrderedWrite::{Push, Score};
    match (earlier, later) {
        (Put { elements, .. }, Put { elements: more, .. }) => elements.append(more),
        (Ordered(Score { members, .. }), Ordered(Score { members: more, .. })) => {
            members.append(more);
        }
        (
            Ordered(Push { side, items, .. }),
            Ordered(Push {
                side: end,
                items: more,
                ..
            }),
        ) if side == end => {
            items.append(more);
        }
        _ => return false,
    }
    true
}

impl JoinedPuts {
    /// Adds the elements of a put, if it matches the others and fits. Returns the channel for its
    /// reply.
    fn add(
        &mut self,
        put: Put<'_>,
        session: &Arc<CausalSession>,
        consistency: Consistency,
    ) -> Option<oneshot::Receiver<Reply>> {
        let is_alike = (put.key, put.kind, consistency) == (&self.key, self.kind, self.consistency)
            && Arc::ptr_eq(session, &self.session);
        let (count, taken) = (
            put.alter.rows(),
            self.alter.as_ref().map_or(0, CollectionWrite::rows),
        );
        if !is_alike || taken + count > ELEMENTS_MAX {
            return None;
        }
        match &mut self.alter {
            Some(earlier) => append(earlier, put.alter).then_some(())?,
            None => self.alter = Some(put.alter.clone()),
        }
        let (sender, receiver) = oneshot::channel();
        self.callers.push((sender, count));
        Some(receiver)
    }
}
