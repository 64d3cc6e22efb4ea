//! Lets the commands of a pipeline share one round trip on a node without a lease.
//!
//! Such a node asks the other owners what it has missed, and the answer holds for all commands that had
//! arrived by then. But a reply may show a later write. The next command must then find all writes before
//! that one, so the node asks again.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};

use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_node::request::Request;
use netdb_store::Changes;
use parking_lot::{Mutex, MutexGuard};

/// A time that counts as the arrival of a connection's next commands.
#[derive(Debug, Default)]
pub(crate) struct SharedArrival {
    known: Mutex<Option<Arrival>>,
    /// Whether a request of the present input was held. Until then, each request counts as arriving when it
    /// begins.
    is_in_use: AtomicBool,
}

#[derive(Debug)]
struct Arrival {
    at: Instant,
    /// An [epoch](Changes::begin_epoch) that began before `at`.
    epoch: u64,
    /// The partitions of the reads that may yet turn out to have shown a later write.
    read: BTreeSet<PartitionId>,
    /// Whether there was a write, whose count may have told of a later write.
    has_written: bool,
    /// Whether a request has not run yet.
    is_held: bool,
}

impl Arrival {
    fn new(changes: &Changes, now: impl FnOnce() -> Instant) -> Self {
        Self {
            epoch: changes.begin_epoch(),
            at: now(),
            read: BTreeSet::new(),
            has_written: false,
            is_held: false,
        }
    }
}

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read(PartitionId),
    Write,
}

impl Access {
    pub(crate) fn of(request: &Request, partition: PartitionId) -> Self {
        if request.is_write() {
            Self::Write
        } else {
            Self::Read(partition)
        }
    }
}

impl SharedArrival {
    fn lock(&self) -> Option<MutexGuard<'_, Option<Arrival>>> {
        self.is_in_use.load(Acquire).then(|| self.known.lock())
    }

    /// The arrival of the next request; none if no request has been held.
    pub(crate) fn of_next(
        &self,
        changes: &Changes,
        access: Access,
        now: impl FnOnce() -> Instant,
    ) -> Option<Instant> {
        let mut known = self.lock()?;
        known.take_if(|arrival| {
            arrival.has_written && access != Access::Write
                || arrival
                    .read
                    .iter()
                    .any(|id| changes.has_changed_since(*id, arrival.epoch))
        });
        let arrival = known.get_or_insert_with(|| Arrival::new(changes, now));
        if !arrival.is_held {
            arrival.read.clear();
        }
        match access {
            Access::Read(id) => _ = arrival.read.insert(id),
            Access::Write => arrival.has_written = true,
        }
        Some(arrival.at)
    }

    /// The arrival that the next commands share, if they share one.
    pub(crate) fn known(&self) -> Option<Instant> {
        self.lock()?.as_ref().map(|arrival| arrival.at)
    }

    /// Lets the next commands share an arrival, because the node is about to ask what it has missed.
    pub(crate) fn share(&self, changes: &Changes, now: impl FnOnce() -> Instant) {
        self.is_in_use.store(true, Release);
        (self.known.lock()).get_or_insert_with(|| Arrival::new(changes, now));
    }

    /// Notes that the last request is held.
    pub(crate) fn note_held(&self) {
        self.is_in_use.store(true, Release);
        if let Some(arrival) = &mut *self.known.lock() {
            arrival.is_held = true;
        }
    }

    /// Notes that all requests so far have run.
    pub(crate) fn settled(&self) {
        if let Some(Some(arrival)) = self.lock().as_deref_mut() {
            arrival.is_held = false;
        }
    }

    /// Call this when a reply may show writes that the copy here lacks.
    pub(crate) fn forget(&self) {
        if let Some(mut known) = self.lock() {
            *known = None;
        }
    }

    /// Notes that more commands have arrived.
    pub(crate) fn note_input(&self) {
        self.forget();
        self.is_in_use.store(false, Release);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Access::{Read, Write};
    use super::*;

    #[test]
    fn reads_of_unchanged_copies_share_an_arrival_and_so_do_writes() {
        let (arrival, changes, read) = (
            SharedArrival::default(),
            Changes::default(),
            Read(PartitionId(1)),
        );
        let next = |second, access| {
            let now = || Instant::from_elapsed(Duration::from_secs(second));
            arrival
                .of_next(&changes, access, now)
                .map(|at| at.elapsed().as_secs())
        };
        assert_eq!(next(0, read), None);
        arrival.note_held();
        assert_eq!(
            [next(1, read), next(2, read), next(3, Write), next(4, Write)],
            [Some(1); 4]
        );
        assert_eq!(next(5, read), Some(5));
        arrival.forget();
        assert_eq!(next(6, read), Some(6));
        arrival.note_input();
        assert_eq!(next(7, read), None);
    }
}
