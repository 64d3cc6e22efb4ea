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

use std::collections::VecDeque;

use netdb_core::clock::Dot;

/// The logged dots of one key: usually one or a few.
#[derive(Debug)]
pub(crate) enum KeyDots {
    One {
        dot: Dot,
        included: bool,
    },
    /// Sorted by actor.
    Many(Vec<ActorDots>),
}

/// The logged dots of one key and actor.
#[derive(Debug)]
pub(crate) struct ActorDots {
    last: Dot,
    /// Whether another write is known to include the last dot. Later writes of the same actor
    /// include its earlier ones, so only the last dot can be in the frontier.
    included: bool,
    /// The counters before the last one, ascending. They are mostly added at the end and removed at
    /// the front.
    earlier: VecDeque<u64>,
}

impl ActorDots {
    fn new(last: Dot, included: bool) -> Self {
        Self {
            last,
            included,
            earlier: VecDeque::new(),
        }
    }

    fn iter(&self) -> impl Iterator<Item = Dot> + '_ {
        let earlier = self.earlier.iter();
        let earlier = earlier.map(|&n| Dot { n, ..self.last });
        earlier.chain(std::iter::once(self.last))
    }

    fn frontier(&self) -> Option<Dot> {
        (!self.included).then_some(self.last)
    }

    fn insert(&mut self, n: u64) {
        if self.last.n < n {
            self.earlier.push_back(self.last.n);
            self.last.n = n;
            self.included = false;
        } else if self.last.n > n
            && let Err(at) = self.earlier.binary_search(&n)
        {
            self.earlier.insert(at, n);
        }
    }

    /// Removes a counter; true if none is left.
    fn remove(&mut self, n: u64) -> bool {
        if self.last.n == n {
            let Some(last) = self.earlier.pop_back() else {
                return true;
            };
            self.last.n = last;
            // The removed dot included it.
            self.included = true;
        } else if self.earlier.front() == Some(&n) {
            self.earlier.pop_front();
        } else if let Ok(at) = self.earlier.binary_search(&n) {
            self.earlier.remove(at);
        }
        false
    }
}

impl KeyDots {
    pub(crate) fn new(dot: Dot, included: bool) -> Self {
        Self::One { dot, included }
    }

    /// All dots, ascending.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Dot> + '_ {
        let (one, many) = self.parts();
        let one = one.map(|(dot, _)| dot);
        one.into_iter().chain(many.iter().flat_map(ActorDots::iter))
    }

    /// The dots that no other write is known to include: at most one per actor.
    pub(crate) fn frontier(&self) -> impl Iterator<Item = Dot> + '_ {
        let (one, many) = self.parts();
        let one = one.and_then(|(dot, included)| (!included).then_some(dot));
        let many = many.iter().filter_map(ActorDots::frontier);
        one.into_iter().chain(many)
    }

    fn parts(&self) -> (Option<(Dot, bool)>, &[ActorDots]) {
        match self {
            Self::One { dot, included } => (Some((*dot, *included)), &[]),
            Self::Many(many) => (None, many),
        }
    }

    /// Adds `dot`. Later writes of the key by the same actor include it, and it includes earlier
    /// ones.
    pub(crate) fn insert(&mut self, dot: Dot) {
        if let Self::One {
            dot: only,
            included,
        } = *self
        {
            *self = Self::Many(vec![ActorDots::new(only, included)]);
        }
        let Self::Many(many) = self else {
            return;
        };
        match many.binary_search_by_key(&dot.actor, |of| of.last.actor) {
            Ok(at) => many[at].insert(dot.n),
            Err(at) => many.insert(at, ActorDots::new(dot, false)),
        }
    }

    /// Removes `dot` from the frontier.
    pub(crate) fn include(&mut self, dot: Dot) {
        self.include_all(|other| other == dot);
    }

    /// Removes the dots from the frontier for which `is_included` is true.
    pub(crate) fn include_all(&mut self, is_included: impl Fn(Dot) -> bool) {
        match self {
            Self::One { dot, included } => *included = *included || is_included(*dot),
            Self::Many(many) => {
                for of in many.iter_mut() {
                    of.included |= of.frontier().is_some_and(&is_included);
                }
            }
        }
    }

    /// Puts the last dot of each actor back into the frontier.
    pub(crate) fn forget_included(&mut self) {
        match self {
            Self::One { included, .. } => *included = false,
            Self::Many(many) => many.iter_mut().for_each(|of| of.included = false),
        }
    }

    /// Removes `dot`; true if none is left.
    pub(crate) fn remove(&mut self, dot: Dot) -> bool {
        let many = match self {
            Self::One { dot: only, .. } => return *only == dot,
            Self::Many(many) => many,
        };
        if let Ok(at) = many.binary_search_by_key(&dot.actor, |of| of.last.actor)
            && many[at].remove(dot.n)
        {
            many.remove(at);
        }
        if let [only] = &many[..]
            && only.earlier.is_empty()
        {
            let (dot, included) = (only.last, only.included);
            *self = Self::One { dot, included };
            return false;
        }
        many.is_empty()
    }
}
