//! The causal session of one client: its writes and reads, as far as later requests need them.
//!
//! The session notes, for each partition, the last write of each actor that the client was told of,
//! and which partitions the client has read. A write with an unknown outcome has no dot, so it is
//! not noted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};

use hashbrown::HashTable;
use netdb_config::CounterMode;
use netdb_core::clock::{Dot, VersionVector};
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_node::Requester;
use netdb_node::request::{CollectionResult, OrderedResult, Reply, Request, RequestError};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::arrival::SharedArrival;
use crate::pending_keys::{KeyAccess, PendingKeys};

/// Most entries (one per partition and actor) in one session: some for each of a thousand
/// partitions. They take about 300 KiB.
pub const PAST_WRITERS_MAX: usize = 4_096;

/// Bytes of one entry: partition, actor and number, plus the free room of the hash table.
const WRITER_BYTES: usize = 40;

/// A pending partition is stored as its number plus one, or else as one of these two.
const NO_PARTITION: u32 = 0;
const SEVERAL_PARTITIONS: u32 = u32::MAX;

/// What one client has written and read.
#[derive(Debug, Default)]
pub struct CausalSession {
    written: Mutex<Written>,
    touched: Touched,
    heard: KnownLosses,
    /// Who answers the client's increments; none for the node's setting.
    counters: Mutex<Option<CounterMode>>,
    /// Keeps a decision that runs in several steps from being overtaken by a later command.
    last_decision: LastDecision,
    /// The author with which the client's changes are signed; 0 for none.
    author: AtomicU64,
    /// Whether a write still waits for other owners, while later commands go on.
    has_pending_write: AtomicBool,
    /// Whether such a write was forwarded to an owner.
    has_forwarded_write: AtomicBool,
    /// In a sharded cluster, the partition of the pending writes other than pushes: see [`NO_PARTITION`].
    pending_partition: AtomicU32,
    /// Whether a read waits for other owners.
    has_pending_read: AtomicBool,
    pending_keys: Mutex<PendingKeys>,
    arrival: SharedArrival,
    /// Whether the session is that of a connection, which tells when it reads input.
    reads_input: AtomicBool,
}

/// The last write of each actor. A hash table, since every write updates one entry.
#[derive(Debug, Default)]
struct Written {
    last: HashTable<(PartitionId, Dot)>,
    /// Whether a write was not noted for want of room.
    is_cut: bool,
}

/// The partitions whose keys the client has read or written, as bits. Each request sets one bit,
/// which is nearly always set already.
#[derive(Debug, Default)]
struct Touched(OnceLock<Box<[AtomicU64]>>);

/// A snapshot of a session.
pub(crate) struct Noted {
    /// For each partition, the last write of each actor.
    pub written: BTreeMap<PartitionId, VersionVector>,
    /// The partitions whose keys the client has read or written.
    pub touched: BTreeSet<PartitionId>,
    /// Whether a write was not noted for want of room.
    pub is_cut: bool,
}

/// The number of the word with the bit of a partition, and that bit.
fn place(partition: PartitionId) -> (usize, u64) {
    (usize::from(partition.0 / 64), 1 << (partition.0 % 64))
}

impl Touched {
    fn contains(&self, partition: PartitionId) -> bool {
        let (word, bit) = place(partition);
        let word = self.0.get().and_then(|words| words.get(word));
        word.is_some_and(|word| word.load(Relaxed) & bit != 0)
    }

    fn all(&self) -> BTreeSet<PartitionId> {
        let words = self.0.get().into_iter().flatten();
        let words = words.map(|word| word.load(Relaxed));
        let bits = words.flat_map(|word| (0..u64::BITS).map(move |bit| word & 1 << bit != 0));
        let set = (0..=u16::MAX).zip(bits).filter(|(_, is_set)| *is_set);
        set.map(|(id, _)| PartitionId(id)).collect()
    }
}

impl CausalSession {
    /// Names the [author](netdb_store::Authorship) of the client's changes from now on: any number
    /// but 0.
    pub fn sign(&self, author: Option<u64>) {
        self.author.store(author.unwrap_or(0), Relaxed);
    }

    /// Who answers the client's increments, if the client has chosen that.
    pub(crate) fn counter_mode(&self) -> Option<CounterMode> {
        *self.counters.lock()
    }

    /// Chooses who answers the client's increments; none for the node's setting.
    pub fn set_counter_mode(&self, mode: Option<CounterMode>) {
        *self.counters.lock() = mode;
    }

    /// The client's last pending decision, which must not run in several steps once a later command
    /// has begun.
    pub fn last_decision(&self) -> &LastDecision {
        &self.last_decision
    }

    pub(crate) fn author(&self) -> Option<u64> {
        Some(self.author.load(Relaxed)).filter(|author| *author != 0)
    }

    pub(crate) fn note_pending_write(&self) {
        self.has_pending_write.store(true, Relaxed);
    }

    /// Whether a write may not be visible through every node yet.
    pub fn has_pending_write(&self) -> bool {
        self.has_pending_write.load(Relaxed)
    }

    /// Notes a pending write of a sharded cluster, which may be the data of a job.
    pub(crate) fn note_pending_partition(&self, partition: PartitionId) {
        let (own, before) = (
            u32::from(partition.0) + 1,
            self.pending_partition.load(Relaxed),
        );
        let is_only = before == NO_PARTITION || before == own;
        (self.pending_partition).store(if is_only { own } else { SEVERAL_PARTITIONS }, Relaxed);
    }

    /// Whether a write that may be the data of a job is pending outside of `partition`; without one, anywhere.
    pub fn has_pending_outside(&self, partition: Option<PartitionId>) -> bool {
        let pending = self.pending_partition.load(Relaxed);
        pending != NO_PARTITION && partition.is_none_or(|id| pending != u32::from(id.0) + 1)
    }

    /// Notes a request of a connection that other owners answer, or help to answer.
    pub(crate) fn note_forwarded(&self, request: &Request) {
        if !self.reads_input.load(Relaxed) {
            return;
        }
        self.pending_keys.lock().add(request);
        if request.is_write() {
            self.has_forwarded_write.store(true, Relaxed);
        } else {
            self.has_pending_read.store(true, Relaxed);
        }
    }

    /// Notes a deletion that has found nothing, and waits for the writes of other nodes that have deleted
    /// it. These reach the primary by other links, as a forwarded write does.
    pub(crate) fn note_needless_deletion(&self) {
        (self.has_forwarded_write).fetch_or(self.reads_input.load(Relaxed), Relaxed);
    }

    /// Whether a forwarded write has no reply yet. A decision could overtake it, because the primary
    /// need not be the owner that got the write.
    pub fn has_forwarded_write(&self) -> bool {
        self.has_forwarded_write.load(Relaxed)
    }

    /// Whether a read waits for other owners. Such a read may run late or again, and would then show the
    /// client's later writes.
    pub fn has_pending_read(&self) -> bool {
        self.has_pending_read.load(Relaxed)
    }

    /// Whether a command with this stored key must wait for a request that other owners answer.
    pub fn conflicts_with(&self, key: &[u8], access: KeyAccess<'_>) -> bool {
        self.pending_keys.lock().conflict_with(key, access)
    }

    /// Notes that all requests so far have their replies.
    pub fn settled(&self) {
        self.has_pending_write.store(false, Relaxed);
        self.pending_partition.store(NO_PARTITION, Relaxed);
        self.arrival.settled();
        if self.has_forwarded_write() || self.has_pending_read() {
            self.has_forwarded_write.store(false, Relaxed);
            self.has_pending_read.store(false, Relaxed);
            *self.pending_keys.lock() = PendingKeys::default();
        }
    }

    /// The arrival of a pipeline. Only a connection has one, because other callers do not tell of their input.
    pub(crate) fn arrival(&self) -> Option<&SharedArrival> {
        self.reads_input.load(Relaxed).then_some(&self.arrival)
    }

    /// Notes that more of the client's input was read. A caller that calls this once must call it
    /// after every read.
    pub fn note_input(&self) {
        self.reads_input.store(true, Relaxed);
        self.arrival.note_input();
    }

    /// A snapshot of the session.
    pub(crate) fn noted(&self) -> Noted {
        let (touched, all) = (self.touched.all(), self.written.lock());
        let mut written = BTreeMap::<_, VersionVector>::new();
        for &(partition, dot) in &all.last {
            written.entry(partition).or_default().add(dot);
        }
        Noted {
            written,
            touched,
            is_cut: all.is_cut,
        }
    }

    /// Notes that the client sees data of these partitions.
    pub(crate) fn touch(
        &self,
        partitions: impl IntoIterator<Item = PartitionId>,
        keyspace: &Keyspace,
    ) {
        let words = self.touched.0.get_or_init(|| {
            let count = u32::from(keyspace.partitions).div_ceil(u64::BITS);
            (0..count).map(|_| AtomicU64::new(0)).collect()
        });
        for (word, bit) in partitions.into_iter().map(place) {
            if let Some(word) = words.get(word)
                && word.load(Relaxed) & bit == 0
            {
                word.fetch_or(bit, Relaxed);
            }
        }
    }

    /// The memory of the session in bytes. It grows with the number of entries.
    pub fn bytes(&self) -> usize {
        self.written
            .lock()
            .last
            .capacity()
            .saturating_mul(WRITER_BYTES)
    }

    /// Forgets the writes, so that the client cannot wait for them any more.
    pub fn cut(&self) {
        *self.written.lock() = Written {
            last: HashTable::new(),
            is_cut: true,
        };
    }

    /// Notes a write that the client is told of.
    pub(crate) fn note(&self, partition: PartitionId, dot: Dot) {
        let mut written = self.written.lock();
        if written.is_cut {
            return;
        }
        // Incarnations are random, but those of one process share their low bits.
        let hash = |(of, dot): &(PartitionId, Dot)| dot.actor.incarnation ^ u64::from(of.0);
        let is_it = |(of, last): &(PartitionId, Dot)| (*of, last.actor) == (partition, dot.actor);
        let new = (partition, dot);
        if let Some((_, last)) = written.last.find_mut(hash(&new), is_it) {
            last.n = dot.n.max(last.n);
        } else if written.last.len() < PAST_WRITERS_MAX {
            written.last.insert_unique(hash(&new), new, hash);
        } else {
            written.is_cut = true;
        }
    }
}

/// The receiver of one reply. It notes in the client's session what the reply says.
#[derive(Debug)]
pub(crate) struct ReplyWaiter {
    recipient: Recipient,
    session: Option<(Arc<CausalSession>, PartitionId)>,
    /// See [`is_lookup`](crate::counters::is_lookup).
    is_lookup: bool,
    /// Its strong count is the number of waiting requests.
    waiters: Waiters,
}

/// All requests that wait for replies, and the partitions that have lost data.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waiters(Arc<Setbacks>);

impl Waiters {
    /// About how many requests wait.
    pub(crate) fn count(&self) -> usize {
        Arc::strong_count(&self.0).saturating_sub(1)
    }

    /// Adds a waiting request.
    pub(crate) fn waiter(
        &self,
        recipient: Recipient,
        session: Option<(Arc<CausalSession>, PartitionId)>,
        is_lookup: bool,
    ) -> ReplyWaiter {
        ReplyWaiter {
            recipient,
            session,
            is_lookup,
            waiters: self.clone(),
        }
    }

    /// Notes the partition if the reply says that it has lost data which was read before.
    pub(crate) fn hear(&self, reply: &Reply, caller: Option<&CausalSession>) {
        if let Reply::Failed(RequestError::Lacking(partition)) = reply {
            let heard = caller.map(|session| &session.heard);
            self.0.note(PartitionId(*partition), heard);
        }
    }

    /// The error for a client that has read data of this partition which is lost by now, if it has
    /// not had that error yet. Call this before [`touch`](CausalSession::touch).
    pub(crate) fn refusal(
        &self,
        session: &CausalSession,
        request: &Request,
        partition: PartitionId,
    ) -> Option<Reply> {
        if self.0.count.load(Acquire) == 0 || request.is_write() || request.key().is_none() {
            return None;
        }
        let has_touched = |id| session.touched.contains(id);
        let is_set_back = self.0.concern(&session.heard, partition, has_touched);
        is_set_back.then_some(Reply::Failed(RequestError::Lacking(partition.0)))
    }
}

impl Requester for ReplyWaiter {
    fn has_gone(&self) -> bool {
        matches!(&self.recipient, Recipient::One(sender) if sender.is_closed())
    }

    fn author(&self) -> Option<u64> {
        self.session.as_ref()?.0.author()
    }

    fn lane(&self) -> u64 {
        self.session
            .as_ref()
            .map_or(0, |(session, _)| Arc::as_ptr(session).addr() as u64)
    }

    fn note_remote_reply(&self) {
        if let Some((session, _)) = &self.session {
            session.arrival.forget();
        }
    }
}

impl ReplyWaiter {
    pub(crate) fn is_lookup(&self) -> bool {
        self.is_lookup
    }

    /// Hands the reply over. Returns false if the client has gone.
    pub(crate) fn send(self, reply: Reply) -> bool {
        let caller = self.session.as_ref().map(|(session, _)| &**session);
        self.waiters.hear(&reply, caller);
        if let Some((session, own)) = self.session {
            for (partition, dot) in reply.dots(own) {
                session.note(partition, dot);
            }
        }
        self.recipient.send(reply)
    }
}

/// What follows a pending decision: its own further steps, or a later command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sequel {
    Steps,
    Command,
}

impl Sequel {
    /// Makes this sequel the `choice`, unless the other one came first. Returns whether it is the choice.
    fn choose(self, choice: &OnceLock<Self>) -> bool {
        *choice.get_or_init(|| self) == self
    }
}

/// The last pending decision of a client that may have to run in several steps, because the primary
/// cannot make it atomically. The steps would take effect after a later command of the pipeline, so
/// either the steps or that command may begin: whichever asks first.
///
/// A node that becomes isolated repeats a *run* of pending `MSET`s as plain writes. Those writes would take
/// effect after a later decision such as `INCR`, so again either may begin: the repeat of the whole run, or
/// that decision.
#[derive(Debug, Default)]
pub struct LastDecision(Mutex<Sequels<Weak<OnceLock<Sequel>>>>);

/// The right of a pending decision to run in several steps. It lapses when a later command begins.
#[derive(Debug)]
pub struct StepsPermit(Sequels<Arc<OnceLock<Sequel>>>);

#[derive(Debug, Default)]
struct Sequels<T> {
    of_decision: T,
    of_run: T,
}

impl LastDecision {
    /// Notes that a decision has begun which may need several steps.
    pub fn begin(&self) -> StepsPermit {
        let mut last = self.0.lock();
        let open_run = last.of_run.upgrade().filter(|run| run.get().is_none());
        let (of_decision, of_run) = (Arc::default(), open_run.unwrap_or_default());
        (last.of_decision, last.of_run) = (Arc::downgrade(&of_decision), Arc::downgrade(&of_run));
        StepsPermit(Sequels {
            of_decision,
            of_run,
        })
    }

    /// Whether a later command may begin. If so, the decision takes no steps, and its run is not repeated
    /// unless the command `is_repeatable` too.
    pub fn follow(&self, is_repeatable: bool) -> bool {
        let last = self.0.lock();
        let (own, run) = (last.of_decision.upgrade(), last.of_run.upgrade());
        own.is_none_or(|own| Sequel::Command.choose(&own))
            && run.is_none_or(|run| {
                is_repeatable && run.get().is_none() || Sequel::Command.choose(&run)
            })
    }
}

impl StepsPermit {
    /// Whether the steps may begin. If so, no command follows until the permit is dropped.
    pub fn claim(&self) -> bool {
        Sequel::Steps.choose(&self.0.of_decision)
    }

    /// Whether an isolated node may repeat the decision: only repeatable commands have followed it.
    pub fn claim_repeat(&self) -> bool {
        Sequel::Steps.choose(&self.0.of_run)
    }
}

/// Partitions that have lost data which clients had read: no reachable owner has it any more. Each
/// client that has read from such a partition gets one error, and then reads what the owners have.
/// All losses are counted together, and each partition has the number of its last one.
#[derive(Debug, Default)]
struct Setbacks {
    count: AtomicU64,
    last: Mutex<BTreeMap<PartitionId, u64>>,
}

/// The losses that one client knows of: the number of the last one, and partitions still to report.
#[derive(Debug, Default)]
struct KnownLosses(Mutex<(u64, BTreeSet<PartitionId>)>);

impl Setbacks {
    /// Notes a loss. `caller` is the client that hears of it with this reply.
    fn note(&self, partition: PartitionId, caller: Option<&KnownLosses>) {
        let mut last = self.last.lock();
        let count = self.count.fetch_add(1, Release).wrapping_add(1);
        last.insert(partition, count);
        drop(last);
        if let Some(KnownLosses(heard)) = caller {
            let (known, _) = &mut *heard.lock();
            if known.wrapping_add(1) == count {
                *known = count;
            }
        }
    }

    /// Whether a request for a partition must get the error instead of an answer. `has_touched`
    /// says which partitions the client has used before.
    fn concern(
        &self,
        KnownLosses(heard): &KnownLosses,
        partition: PartitionId,
        has_touched: impl Fn(PartitionId) -> bool,
    ) -> bool {
        let count = self.count.load(Acquire);
        let (known, untold) = &mut *heard.lock();
        if *known != count {
            let last = self.last.lock();
            let new = last.iter().filter(|(_, at)| **at > *known);
            untold.extend(new.map(|(id, _)| *id).filter(|id| has_touched(*id)));
            *known = count;
        }
        untold.remove(&partition)
    }
}

/// The callers that wait for the replies to joined puts, each with its number of elements. Each put
/// has fewer than 64 elements, and all together have at most 64.
pub(crate) type Callers = Vec<(oneshot::Sender<Reply>, usize)>;

/// Who gets the reply to a request.
#[derive(Debug)]
pub(crate) enum Recipient {
    One(oneshot::Sender<Reply>),
    /// The request consists of several puts.
    Joined(Callers),
}

impl Recipient {
    /// Hands the reply over. Returns false if a caller has gone.
    pub(crate) fn send(self, reply: Reply) -> bool {
        let callers = match self {
            Self::One(sender) => return sender.send(reply).is_ok(),
            Self::Joined(callers) => callers,
        };
        let (mut first, mut are_there) = (0, true);
        for (sender, count) in callers {
            are_there &= sender.send(part_of(&reply, first, count)).is_ok();
            first += count;
        }
        are_there
    }
}

/// The part of a joined `reply` that belongs to the put with `count` elements from the index
/// `first` on. If the joined request failed, all its puts fail.
fn part_of(reply: &Reply, first: usize, count: usize) -> Reply {
    let own = |bits: u64| (bits >> first) & !(u64::MAX << count);
    match reply {
        Reply::Altered(all) => Reply::Altered(CollectionResult {
            count: own(all.added).count_ones().into(),
            added: own(all.added),
            ..all.clone()
        }),
        Reply::Ordered(all) => {
            let later = all.added.unbounded_shr((first + count) as u32).count_ones();
            Reply::Ordered(OrderedResult {
                count: own(all.added).count_ones().into(),
                changed: own(all.rescored).count_ones().into(),
                length: all.length.saturating_sub(later.into()),
                added: own(all.added),
                rescored: own(all.rescored),
                ..all.clone()
            })
        }
        _ => reply.clone(),
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::{ActorId, NodeId};

    use super::*;

    fn dot(incarnation: u64, n: u64) -> Dot {
        let actor = ActorId {
            node: NodeId(1),
            incarnation,
        };
        Dot { actor, n }
    }

    #[test]
    fn the_last_write_of_each_actor_is_noted_as_far_as_there_is_room() {
        let session = CausalSession::default();
        for n in [2, 9, 4] {
            session.note(PartitionId(3), dot(0, n));
        }
        let noted = session.noted();
        assert_eq!(noted.written[&PartitionId(3)].get(dot(0, 1).actor), 9);
        for incarnation in 1..PAST_WRITERS_MAX as u64 {
            session.note(PartitionId(1), dot(incarnation, 1));
        }
        assert!(!session.noted().is_cut);
        session.note(PartitionId(1), dot(1, 2));
        assert!(!session.noted().is_cut);
        session.note(PartitionId(2), dot(0, 1));
        assert!(session.noted().is_cut);
    }

    #[test]
    fn what_is_cut_takes_no_memory() {
        let session = CausalSession::default();
        assert_eq!(session.bytes(), 0);
        session.note(PartitionId(1), dot(1, 1));
        assert!(session.bytes() >= WRITER_BYTES);
        session.cut();
        session.note(PartitionId(1), dot(1, 2));
        assert_eq!(session.bytes(), 0);
        assert!(session.noted().is_cut);
    }

    #[test]
    fn the_partitions_that_were_touched_are_noted() {
        for partitions in [1, 64, 65, 1_000, u16::MAX] {
            let keyspace = Keyspace::by_hash(partitions, 0);
            let session = CausalSession::default();
            assert_eq!(session.noted().touched, BTreeSet::new());
            let all = [0, partitions / 2, partitions - 1, partitions - 1].map(PartitionId);
            session.touch(all, &keyspace);
            assert_eq!(session.noted().touched, all.into_iter().collect());
        }
    }

    #[test]
    fn a_run_is_repeated_only_if_no_other_command_follows_it() {
        for has_other in [false, true] {
            let last = LastDecision::default();
            let first = last.begin();
            assert!(last.follow(true));
            let second = last.begin();
            assert!(!has_other || last.follow(false));
            assert!(!first.claim(), "steps would come after the second");
            assert_eq!(
                [first.claim_repeat(), second.claim_repeat()],
                [!has_other; 2]
            );
            assert_eq!([last.follow(true), last.follow(false)], [has_other; 2]);
        }
    }

    #[test]
    fn a_decision_takes_steps_or_is_followed() {
        let last = LastDecision::default();
        let followed = last.begin();
        assert!(last.follow(false) && !followed.claim());
        let in_steps = last.begin();
        assert!(in_steps.claim() && !last.follow(false));
        drop(in_steps);
        assert!(last.follow(false));
    }

    #[test]
    fn who_has_read_there_is_told_once() {
        let setbacks = Setbacks::default();
        let (one, two, new) = (
            KnownLosses::default(),
            KnownLosses::default(),
            KnownLosses::default(),
        );
        let [here, there] = [PartitionId(1), PartitionId(2)];
        assert!(!setbacks.concern(&one, here, |_| true));
        // The first client hears of the loss by the reply that it waits for.
        setbacks.note(here, Some(&one));
        assert!(!setbacks.concern(&one, here, |_| true));
        assert!(!setbacks.concern(&two, there, |_| true));
        assert!(setbacks.concern(&two, here, |_| true));
        assert!(!setbacks.concern(&two, here, |_| true));
        assert!(!setbacks.concern(&new, here, |_| false));
        setbacks.note(here, None);
        for caller in [&one, &two, &new] {
            assert!(setbacks.concern(caller, here, |id| id == here));
        }
    }
}
