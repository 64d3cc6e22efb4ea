//! The moments at which the writes of a script or transaction appear in this node's copy. A read of
//! several keys learns from them whether it may have seen a part of such writes.
//!
//! A long commit keeps the locks of the data for seconds. Threads that wait for them hand their
//! other tasks on, and the node still sends heartbeats: it is busy, not gone.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use netdb_node::replication::extra_time;
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

/// A commit of at least this many bytes is a long one: it takes some tens of milliseconds.
const LONG_BYTES_MIN: usize = 1024 * 1024;

/// The assumed size of a row, for a commit of which only the number of rows is known.
const ROW_BYTES: usize = 256;

/// After a decision of at least this many bytes, any of the next steps of the Raft log may be long.
const LARGE_BYTES_MIN: usize = 4 * 1024 * 1024;

/// How long steps may be long after a large decision, in addition to the time that its bytes take
/// on the slowest link.
const LARGE_FOR: Duration = Duration::from_secs(2);

/// A step that takes this long is taken to have worked on a large decision. Other steps take
/// milliseconds.
const LONG_STEP_MIN: Duration = Duration::from_millis(500);

/// On a slow and busy machine, a commit takes this many times as long as its bytes take on the
/// slowest link.
const COMMIT_COST: u32 = 4;

/// How long the writes of another node's script wait for the commands that are running here, so
/// that none of those sees a part of them. Nearly all take far less.
const COMMANDS_WAIT: Duration = Duration::from_millis(5);

/// Says whether a long commit is under way, or is to be expected.
#[derive(Clone, Debug, Default)]
pub(crate) struct LongCommit(Arc<LongCommitState>);

#[derive(Debug, Default)]
struct LongCommitState {
    /// The bytes of the long commits that are under way.
    bytes: AtomicUsize,
    /// Until when a long commit is expected, and its bytes.
    expected: Mutex<Option<(Instant, usize)>>,
}

impl LongCommit {
    pub(crate) fn is_under_way(&self) -> bool {
        self.0.bytes.load(Relaxed) > 0
    }

    /// Whether a long commit is under way or expected. Between the steps of a large decision, its
    /// messages and its drafts are copied and freed, which also takes seconds.
    pub(crate) fn is_near(&self) -> bool {
        self.is_under_way() || self.expected() > 0
    }

    /// How long the long commits that are under way or expected may take.
    pub(crate) fn time_max(&self) -> Duration {
        let under_way = self.0.bytes.load(Relaxed);
        COMMIT_COST * extra_time(under_way.max(self.expected()))
    }

    /// Runs `work`, which may commit this many `bytes`.
    pub(crate) fn during<T>(&self, bytes: usize, work: impl FnOnce() -> T) -> T {
        // Every request reads `bytes`, so short commits do not write to it.
        if bytes < LONG_BYTES_MIN {
            return work();
        }
        self.0.bytes.fetch_add(bytes, SeqCst);
        let began = Instant::now();
        let done = work();
        // A long step of a decision is followed by another, so the expectation is renewed.
        if began.elapsed() >= LONG_STEP_MIN {
            self.expect(bytes);
        }
        self.0.bytes.fetch_sub(bytes, SeqCst);
        done
    }

    /// Notes a decision of this many `bytes`. If it is large, any of the next steps of the Raft log
    /// may be the long one that stores, applies or frees it.
    pub(crate) fn expect(&self, bytes: usize) {
        if bytes >= LARGE_BYTES_MIN {
            let until = Instant::now() + LARGE_FOR + extra_time(bytes);
            let mut expected = self.0.expected.lock();
            *expected = (*expected).max(Some((until, bytes)));
        }
    }

    /// The bytes that the next step of the log may commit; zero if it will be short.
    pub(crate) fn expected(&self) -> usize {
        let mut expected = self.0.expected.lock();
        expected.take_if(|(until, _)| *until <= Instant::now());
        expected.map_or(0, |(_, bytes)| bytes)
    }
}

/// The lock that the commands of a server's clients hold for reading.
#[derive(Debug, Default)]
pub struct CommandLock {
    lock: RwLock<()>,
    is_held_long: AtomicBool,
}

impl CommandLock {
    /// The lock itself.
    pub fn lock(&self) -> &RwLock<()> {
        &self.lock
    }

    /// Whether a long commit holds the lock. Tasks should then pause: retrying at once would take
    /// processor time from the commit.
    pub fn is_held_long(&self) -> bool {
        self.is_held_long.load(Relaxed)
    }

    /// Runs `work`, which commits this many `rows`, while no client's command runs. If the running
    /// commands do not end within `COMMANDS_WAIT`, `work` runs beside them.
    fn exclude(&self, rows: usize, work: impl FnOnce()) {
        let alone = self.lock.try_write_for(COMMANDS_WAIT);
        let is_long = alone.is_some() && rows.saturating_mul(ROW_BYTES) >= LONG_BYTES_MIN;
        self.is_held_long.fetch_or(is_long, Relaxed);
        work();
        self.is_held_long.fetch_and(!is_long, Relaxed);
    }
}

/// Counts the commits of scripts and transactions, and holds them off during a read that must not
/// see a part of one.
#[derive(Debug, Default)]
pub(crate) struct WholeCommits {
    /// The lock that the commands of clients hold for reading, from the server that started last.
    commands: RwLock<Option<Arc<CommandLock>>>,
    /// Incremented before and after each commit, so it is odd during a commit.
    mark: AtomicU64,
    lock: RwLock<()>,
    long: LongCommit,
}

impl WholeCommits {
    /// Marks the present moment for [`has_committed_since`](Self::has_committed_since).
    pub(crate) fn mark(&self) -> u64 {
        self.mark.load(SeqCst)
    }

    /// Whether reads since `mark` was taken may have seen a script or transaction take effect.
    pub(crate) fn has_committed_since(&self, mark: u64) -> bool {
        !mark.is_multiple_of(2) || self.mark() != mark
    }

    pub(crate) fn long(&self) -> &LongCommit {
        &self.long
    }

    /// Runs `work` while no writes of a script, a transaction or a bundle become visible.
    pub(crate) fn hold_off<T>(&self, work: impl FnOnce() -> T) -> T {
        let _shared = self.lock.read();
        work()
    }

    pub(super) fn set_command_lock(&self, commands: Arc<CommandLock>) {
        *self.commands.write() = Some(commands);
    }

    /// Runs `work` between the commands of this node's clients, if it commits several `rows` as one.
    pub(super) fn between_commands(&self, rows: usize, work: impl FnOnce()) {
        if rows <= 1 {
            return work();
        }
        let commands = self.commands.read().clone();
        let work = || self.count(rows, work);
        match commands {
            Some(commands) => commands.exclude(rows, work),
            None => work(),
        }
    }

    /// Runs `work`, which may commit this many `rows` of a script, a transaction or a bundle, and
    /// advances the mark.
    pub(crate) fn count<T>(&self, rows: usize, work: impl FnOnce() -> T) -> T {
        let _alone = self.lock.write();
        self.mark.fetch_add(1, SeqCst);
        let bytes = rows.saturating_mul(ROW_BYTES);
        let done = self.long.during(bytes, work);
        self.long.expect(bytes);
        self.mark.fetch_add(1, SeqCst);
        done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_long_until_the_last_ends_and_gets_time_for_its_size() {
        let long = LongCommit::default();
        long.during(LONG_BYTES_MIN - 1, || assert!(!long.is_under_way()));
        long.during(1_000_000 * ROW_BYTES, || {
            long.during(LONG_BYTES_MIN, || ());
            assert!(long.is_under_way() && long.time_max() >= Duration::from_secs(100));
        });
        assert!(!long.is_under_way() && long.time_max().is_zero());
        long.expect(LARGE_BYTES_MIN - 1);
        assert_eq!(long.expected(), 0);
        long.expect(1 << 30);
        long.expect(LARGE_BYTES_MIN);
        assert_eq!(long.expected(), 1 << 30);
    }

    /// Each waiting client once kept a processor busy for as long as the commit took.
    #[test]
    fn clients_learn_that_a_long_commit_has_their_lock() {
        let commands = CommandLock::default();
        commands.exclude(2, || assert!(!commands.is_held_long()));
        commands.exclude(1_000_000, || assert!(commands.is_held_long()));
        assert!(!commands.is_held_long());
    }

    /// The next step once began as a short one, and the node's links closed during it.
    #[test]
    fn after_a_long_step_another_is_expected() {
        let long = LongCommit::default();
        long.during(1 << 30, || std::thread::sleep(LONG_STEP_MIN));
        assert!(long.is_near() && long.time_max() >= Duration::from_secs(100));
    }
}
