//! Whether the calls of one object are linearizable: each took effect at one point between its
//! start and its end, and in that order a sequential [`Model`] gives the same answers.
//!
//! This is the search of Wing and Gong. It tries each call that may be the next one, and goes back
//! when none fits. As Lowe proposed, it remembers where it has been. Three rules keep it short, and
//! none of them loses an order:
//!
//! - A call that only reads goes first as soon as it fits.
//! - Of equal calls with an unknown outcome, the one that began first is used first.
//! - A call with an unknown outcome need never take effect, so a point that has used more of them is
//!   no better than the same point with fewer.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};

use serde::{Deserialize, Serialize};

/// Points that a search may visit: a few seconds and some hundred MB. A correct history needs a
/// few for each call.
pub const EFFORT_MAX: usize = 2_000_000;

/// The state of an object that serves one call at a time. The default is the state at the start.
pub trait Model: Clone + Debug + Default + Ord {
    type Operation: Debug + Ord;
    type Answer: Debug + PartialEq;

    /// The next state, and the answer.
    fn apply(&self, operation: &Self::Operation) -> (Self, Self::Answer);

    /// Whether the operation changes no state in which it gives this answer.
    fn only_reads(operation: &Self::Operation, answer: &Self::Answer) -> bool;

    /// Whether the operation, if it was answered, may also leave this state as it is.
    fn may_lose(&self, _: &Self::Operation) -> bool {
        false
    }
}

/// One call of one client. Times are microseconds of one clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Call<O, A> {
    pub operation: O,
    pub start_us: u64,
    pub outcome: Outcome<A>,
}

/// How a call ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome<A> {
    /// It took effect before `end_us`.
    Answered { answer: A, end_us: u64 },
    /// It takes effect at any time after its start, or never.
    Unknown,
    /// It never takes effect.
    Refused,
}

impl<O, A> Call<O, A> {
    /// The answer, if it got one.
    pub fn answer(&self) -> Option<&A> {
        self.answered().map(|(answer, _)| answer)
    }

    /// The answer and its time.
    pub fn answered(&self) -> Option<(&A, u64)> {
        match &self.outcome {
            Outcome::Answered { answer, end_us } => Some((answer, *end_us)),
            Outcome::Unknown | Outcome::Refused => None,
        }
    }
}

/// Why a history does not pass.
#[derive(Clone, Debug, PartialEq)]
pub enum Rejection {
    /// No order explains the answers. The text tells where the longest one ends.
    NoOrder(String),
    /// The search has visited as many points as it may, and so proves nothing.
    OutOfEffort,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoOrder(story) => write!(f, "not linearizable: {story}"),
            Self::OutOfEffort => f.write_str("the search for an order ran out of effort"),
        }
    }
}

/// Searches an order of `calls`, and visits at most `effort_max` points.
pub fn check<M: Model>(
    calls: &[Call<M::Operation, M::Answer>],
    effort_max: usize,
) -> Result<(), Rejection> {
    let search = Search::<M>::of(calls);
    let start = Point {
        place: Place::default(),
        is_used: vec![0; search.unknown.len().div_ceil(WORD_BITS)],
    };
    let mut furthest = start.place.clone();
    let mut visited = Visited(BTreeMap::new());
    let mut stack = vec![(start, Try::Answered)];
    let mut effort = 0;
    while let Some((point, what)) = stack.pop() {
        if point.place.done() == search.answered.len() {
            return Ok(());
        }
        if point.place.done() > furthest.done() {
            furthest = point.place.clone();
        }
        let next = match what {
            Try::Unknown => search.after_unknown(&point),
            Try::Answered => {
                let (next, is_only_way) = search.after_answered(&point);
                stack.extend((!is_only_way).then_some((point, Try::Unknown)));
                next
            }
        };
        effort += next.len();
        if effort > effort_max {
            return Err(Rejection::OutOfEffort);
        }
        let new = next.into_iter().rev().filter(|next| visited.insert(next));
        stack.extend(new.map(|next| (next, Try::Answered)));
    }
    Err(Rejection::NoOrder(search.story(&furthest)))
}

const WORD_BITS: usize = u64::BITS as usize;

/// Which calls to try at a point. Those with an unknown outcome are the last resort.
enum Try {
    Answered,
    Unknown,
}

/// The answered calls that have taken effect, and the state after them.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Place<M> {
    /// All calls before this one have, except those that are `open`.
    next: usize,
    open: Vec<usize>,
    state: M,
}

impl<M> Place<M> {
    fn done(&self) -> usize {
        self.next - self.open.len()
    }
}

#[derive(Clone)]
struct Point<M> {
    place: Place<M>,
    /// A bit for each call with an unknown outcome that has taken effect.
    is_used: Vec<u64>,
}

impl<M> Point<M> {
    fn has_used(&self, unknown: usize) -> bool {
        self.is_used[unknown / WORD_BITS] & (1 << (unknown % WORD_BITS)) != 0
    }
}

/// For each place, the sets of unknown calls with which the search has come there.
struct Visited<M>(BTreeMap<Place<M>, Vec<Vec<u64>>>);

impl<M: Model> Visited<M> {
    /// False if the search was at this place with no more than the point has used.
    fn insert(&mut self, point: &Point<M>) -> bool {
        let sets = self.0.entry(point.place.clone()).or_default();
        let is_subset = |set: &Vec<u64>| set.iter().zip(&point.is_used).all(|(a, b)| a & !b == 0);
        let is_new = !sets.iter().any(is_subset);
        sets.extend(is_new.then(|| point.is_used.clone()));
        is_new
    }
}

struct AnsweredCall<'a, M: Model> {
    operation: &'a M::Operation,
    answer: &'a M::Answer,
    start_us: u64,
    end_us: u64,
}

struct UnknownCall<'a, M: Model> {
    operation: &'a M::Operation,
    start_us: u64,
    /// The previous unknown call with an equal operation.
    twin: Option<usize>,
}

/// The calls in the order of their starts.
struct Search<'a, M: Model> {
    answered: Vec<AnsweredCall<'a, M>>,
    /// For each answered call, the earliest end of it and all later ones.
    first_end_us: Vec<u64>,
    unknown: Vec<UnknownCall<'a, M>>,
}

impl<'a, M: Model> Search<'a, M> {
    fn of(calls: &'a [Call<M::Operation, M::Answer>]) -> Self {
        let mut calls = Vec::from_iter(calls);
        calls.sort_by_key(|call| call.start_us);
        let (mut answered, mut unknown, mut latest) = (Vec::new(), Vec::new(), BTreeMap::new());
        for call in calls {
            let (operation, start_us) = (&call.operation, call.start_us);
            match &call.outcome {
                Outcome::Answered { answer, end_us } => answered.push(AnsweredCall {
                    operation,
                    answer,
                    start_us,
                    end_us: *end_us,
                }),
                Outcome::Unknown => unknown.push(UnknownCall {
                    operation,
                    start_us,
                    twin: latest.insert(operation, unknown.len()),
                }),
                Outcome::Refused => {}
            }
        }
        let mut first_end_us = vec![u64::MAX; answered.len() + 1];
        for (at, call) in answered.iter().enumerate().rev() {
            first_end_us[at] = call.end_us.min(first_end_us[at + 1]);
        }
        Self {
            answered,
            first_end_us,
            unknown,
        }
    }

    /// A call that starts after this time cannot be the next: another one has ended before it.
    fn horizon_us(&self, place: &Place<M>) -> u64 {
        let ends = place.open.iter().map(|at| self.answered[*at].end_us);
        ends.fold(self.first_end_us[place.next], u64::min)
    }

    /// The answered calls that may be the next.
    fn candidates(&self, place: &Place<M>) -> Vec<usize> {
        let horizon_us = self.horizon_us(place);
        let later = place.next..self.answered.len();
        let later = later.take_while(|at| self.answered[*at].start_us <= horizon_us);
        place.open.iter().copied().chain(later).collect()
    }

    /// The points after one more answered call, and whether nothing else need be tried.
    fn after_answered(&self, point: &Point<M>) -> (Vec<Point<M>>, bool) {
        let mut points = Vec::new();
        for at in self.candidates(&point.place) {
            let call = &self.answered[at];
            let (state, answer) = point.place.state.apply(call.operation);
            if answer != *call.answer {
                continue;
            }
            let mut after = point.clone();
            after.place.state = state;
            after.place.open.retain(|open| *open != at);
            after.place.open.extend(point.place.next..at);
            after.place.next = point.place.next.max(at + 1);
            if M::only_reads(call.operation, call.answer) {
                return (vec![after], true);
            }
            if point.place.state.may_lose(call.operation) {
                let mut lost = after.clone();
                lost.place.state = point.place.state.clone();
                points.push(lost);
            }
            points.push(after);
        }
        (points, false)
    }

    /// The points after one more call with an unknown outcome.
    fn after_unknown(&self, point: &Point<M>) -> Vec<Point<M>> {
        let horizon_us = self.horizon_us(&point.place);
        let begun = (self.unknown.iter()).take_while(|call| call.start_us <= horizon_us);
        let mut points = Vec::new();
        for (at, call) in begun.enumerate() {
            if point.has_used(at) || call.twin.is_some_and(|twin| !point.has_used(twin)) {
                continue;
            }
            let (state, _) = point.place.state.apply(call.operation);
            if state != point.place.state {
                let mut after = point.clone();
                after.place.state = state;
                after.is_used[at / WORD_BITS] |= 1 << (at % WORD_BITS);
                points.push(after);
            }
        }
        points
    }

    fn story(&self, place: &Place<M>) -> String {
        let tell = |at: usize| {
            let call = &self.answered[at];
            format!(
                "[{}..{} us: {:?} -> {:?}]",
                call.start_us, call.end_us, call.operation, call.answer
            )
        };
        let calls = Vec::from_iter(self.candidates(place).into_iter().map(tell));
        format!(
            "{} answers lead to {:?}, and none of these can follow: {}",
            place.done(),
            place.state,
            calls.join(" ")
        )
    }
}
