//! The writes of a key that no other write is known to include: when a delta needs no row.
//!
//! A replica that missed a push has often received a later write of the key, which brought
//! everything that it missed. It still asks for the missing dot, because its clock lacks it, and
//! the row would tell it nothing new. The answering replica can know that.
//!
//! *The argument.* `whole(e)` is everything that the coordinator of write `e` knew of the key, `e`
//! and the client's context included (PROTOCOL section 2). It is closed: if `d` is in `whole(e)`,
//! then `whole(d)` is within `whole(e)`. By S8 a replica with `e` in its clock has the effect of
//! all of `whole(e)`. So if it adds `d` to its clock without a row, its state is what S8 requires.
//! The frontier of a key is those of its logged dots that are not known to be in `whole(f)` of any
//! *other* dot `f` of the clock. A peer that has the whole frontier needs no row. Proof: any dot
//! `d` that the peer lacks is in `whole(f)` of some `f` here. If the peer lacks `f` too, then `f`
//! is logged (else a full sync is due, R10) and not in the frontier, so it is in `whole(g)` of some
//! `g`. "Is in `whole` of" has no cycles, so this ends with a dot that the peer has. Which `f`
//! includes `d` need not be stored.
//!
//! *What shows that `d` is in `whole(f)`:*
//! - The same actor wrote the key later: it knew its own write (in any order of arrival).
//! - `f` is written here: the coordinator knows all dots of the key that are in its clock.
//! - `f` is pushed, and its context contains `d`, which is in the log or comes with `f` (S4: a
//!   context contains those dots of the key that are included, and no others).
//! - `d` arrives when the row's own context contains it already (S4 again; by S8 some `f` of the
//!   clock brought that context).
//! - A delta removes a version without an expiry from the row: its sender, which sent its whole
//!   state of the key, has a write that replaced it (S3). A version *with* an expiry may have
//!   expired there.
//!
//! Deleted and expired versions are not in the row either, so absence alone shows nothing. The rows
//! of deltas are joins of many writes, so their contexts show nothing about single writes.
//!
//! *Conditions.* A client's context must be one that a replica gave for this key, or a join of such
//! contexts: a shortened or invented context is not closed. Dots must mean the same to both
//! replicas: a dot that is void to the peer includes nothing there. So no row is left out for a
//! peer that has closed an actor which is open here, and closing an actor here resets the frontier.
//! Nothing is durable, because the log is not: a partition opens with an empty log, and a peer that
//! lacks older writes gets a full sync.
//!
//! *The peer checks this.* It accepts a dot without a row only if its own context of the key
//! contains the dot (`check::check_delta`), which by S4 is the same fact. So a mistake here costs a
//! refused delta, not a lost write.

use netdb_core::clock::{Dot, DotSet};

use super::DotLog;
use super::line::LoggedWrite;
use crate::exchange::Push;

impl DotLog {
    /// Logs the key of `dot`. `is_included` says which other dots of that key its write includes.
    pub(crate) fn note(&mut self, dot: Dot, key: &[u8], is_included: impl Fn(Dot) -> bool) {
        for (&actor, line) in &self.rows {
            if (actor != dot.actor || dot.n < line.last())
                && let Some(last) = line.of_key(key).next()
                && is_included(last.dot(actor))
            {
                last.set_included(true);
            }
        }
        self.insert(dot, Some(key));
    }

    /// The dots of `key` that have a row and that no other write is known to include: at most the
    /// last one of each actor.
    pub(crate) fn frontier<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = Dot> {
        self.rows.iter().filter_map(|(&actor, line)| {
            let last = line.of_key(key).next()?;
            (!last.is_included()).then_some(last.dot(actor))
        })
    }

    /// Whether the frontier of a push's key has a write that the push does not include. A write
    /// whose own push has not arrived yet is ordered after this push, and does not count.
    pub(crate) fn has_unseen_by(&self, push: &Push) -> bool {
        self.rows.iter().any(|(&actor, line)| {
            let is_unseen = |n| !push.context.contains(Dot { actor, n });
            // The lookup of a key indexes all log rows of the actor, so it is skipped if the push
            // has seen the actor's last write.
            is_unseen(line.last())
                && line.of_key(&push.key).next().is_some_and(|last| {
                    is_unseen(last.dot(actor).n) && !last.is_included() && !last.awaits_push().get()
                })
        })
    }

    /// Whether the log has dropped a write that a push does not include. That happens when the push has
    /// waited, and its writer has got the write meanwhile.
    pub(crate) fn has_dropped_unseen_by(&self, push: &Push) -> bool {
        (push.context.iter()).any(|(actor, n)| n < self.floor.get(actor))
    }

    /// Notes that the pushes of these logged writes are still expected.
    pub(crate) fn await_pushes(&self, dots: &DotSet) {
        for (actor, start, last) in dots.runs() {
            let rows = (self.rows.get(&actor).into_iter()).flat_map(|line| line.range(start, last));
            rows.for_each(|row| row.awaits_push().set(true));
        }
    }

    /// Notes that the push of a logged write has arrived. Returns whether that push was expected.
    pub(crate) fn take_awaited_push(&self, dot: Dot) -> bool {
        self.row(dot).is_some_and(|row| row.awaits_push().take())
    }

    fn row(&self, dot: Dot) -> Option<&LoggedWrite> {
        self.rows.get(&dot.actor)?.get(dot.n)
    }

    /// Marks each of `dots` as included in another write that is in the clock.
    pub(crate) fn include(&self, dots: impl IntoIterator<Item = Dot>) {
        (dots.into_iter().filter_map(|dot| self.row(dot))).for_each(|row| row.set_included(true));
    }

    /// Clears the marks that writes are included in other writes.
    pub(crate) fn forget_included(&mut self) {
        let rows = self.rows.values().flat_map(|line| line.range(0, u64::MAX));
        rows.for_each(|row| row.set_included(false));
    }
}
