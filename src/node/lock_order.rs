//! The locks of a node, and the order in which a thread takes them.
//!
//! Two threads that take two locks in different orders can deadlock. So each lock has a [`Rank`],
//! and a thread takes a lock only if all locks that it holds have a lower rank. Debug builds check
//! this at every lock, and so do all tests and the simulator.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};

use netdb_core::invariant;
use parking_lot::{Mutex, MutexGuard};

/// The order in which a thread takes locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// The right to replace the view.
    View,
    /// The log of decisions, and all else of its group.
    Group,
    /// Terms, turns and the requests that wait for them.
    Primary,
    /// State of the node about peers and its own work: one of these at a time.
    Node,
    /// The writes that this node's disk has lost.
    Losses,
    /// Partitions: one shard at a time, or several with [`Ordered::lock_all`].
    Shard,
    /// State that is read while a shard is locked: one at a time, and only briefly.
    Detail,
}

/// A lock with its rank.
#[derive(Debug)]
pub(super) struct Ordered<T> {
    rank: Rank,
    lock: Mutex<T>,
}

impl<T> Ordered<T> {
    pub(super) fn new(rank: Rank, value: T) -> Self {
        let lock = Mutex::new(value);
        Self { rank, lock }
    }

    /// Waits for the lock.
    ///
    /// # Panics
    /// In debug builds, if the thread holds a lock of the same or a higher rank.
    #[cfg_attr(feature = "testing", track_caller)]
    pub(super) fn lock(&self) -> OrderedGuard<'_, T> {
        let held = HeldRank::note(self.rank);
        let guard = self.lock.lock();
        OrderedGuard { guard, _held: held }
    }

    /// Runs `work` under several locks of one rank. All threads take them in the order of their
    /// addresses, which for the elements of one list is their order there.
    pub(super) fn lock_all<'a, R>(
        locks: impl Iterator<Item = &'a Self>,
        work: impl FnOnce(&mut [MutexGuard<'a, T>]) -> R,
    ) -> R
    where
        T: 'a,
    {
        let mut locks: Vec<_> = locks.collect();
        locks.sort_by_key(|lock| std::ptr::from_ref(*lock));
        locks.dedup_by_key(|lock| std::ptr::from_ref(*lock));
        let _held = locks.first().map(|first| HeldRank::note(first.rank));
        let mut guards: Vec<_> = locks.iter().map(|one| one.lock.lock()).collect();
        work(&mut guards)
    }
}

/// The locked value.
pub(crate) struct OrderedGuard<'a, T> {
    guard: MutexGuard<'a, T>,
    _held: HeldRank,
}

impl<T> Deref for OrderedGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for OrderedGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}

thread_local! {
    /// The ranks that this thread holds, one bit for each.
    static HELD: Cell<u8> = const { Cell::new(0) };
}

/// A rank that this thread holds. Release builds check nothing.
struct HeldRank(Rank);

impl HeldRank {
    #[cfg_attr(feature = "testing", track_caller)]
    fn note(rank: Rank) -> Self {
        if invariant::ARE_CHECKED {
            let held = HELD.get();
            assert!(
                held >> rank as u8 == 0,
                "a lock of rank {rank:?} is taken under one that does not come before"
            );
            HELD.set(held | 1 << rank as u8);
        }
        Self(rank)
    }
}

impl Drop for HeldRank {
    fn drop(&mut self) {
        if invariant::ARE_CHECKED {
            HELD.set(HELD.get() & !(1 << self.0 as u8));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::AssertUnwindSafe;

    use super::*;

    #[test]
    fn locks_are_taken_in_their_order() {
        let (node, shard) = (Ordered::new(Rank::Node, 1), Ordered::new(Rank::Shard, 2));
        let first = node.lock();
        assert_eq!(*first + *shard.lock(), 3);
        drop(first);
        assert_eq!(*node.lock(), 1, "what was given back does not count");
    }

    #[test]
    fn another_order_is_noticed() {
        let (node, shard) = (Ordered::new(Rank::Node, 1), Ordered::new(Rank::Shard, 2));
        let _shard = shard.lock();
        let taken = std::panic::catch_unwind(AssertUnwindSafe(|| drop(node.lock())));
        let is_noticed = taken.is_err_and(|panic| {
            let text = panic.downcast_ref::<String>();
            text.is_some_and(|text| text.contains("rank Node is taken under one that"))
        });
        assert_eq!(is_noticed, invariant::ARE_CHECKED);
    }
}
