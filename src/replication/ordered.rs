//! Reads and writes of the collections that have an order: lists and sorted sets.
//!
//! Everywhere an element is a pair of a name and a value:
//!
//! | | name | value | order |
//! |---|---|---|---|
//! | list | empty | the item | left to right |
//! | sorted set | the member | [`Score::to_value`] | by score, then by the member's bytes |
//!
//! A sorted set also takes the requests for hashes, except `Add` and `Pop`. Of those a list takes
//! `Count`, `Page` (`from` and `next` are indexes) and `Put` (which appends, ignoring the names).
//! A key that does not exist is an empty collection.

use std::ops::Bound;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::Score;
use serde::{Deserialize, Serialize};

use crate::lengths::total_len;

/// An end of a list or a sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    /// The left end, or the lowest score.
    First,
    /// The right end, or the highest score.
    Last,
}

/// A range of consecutive elements. Finding it costs the logarithm of the collection's size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stretch {
    /// From one index to another, both included, as in `LRANGE`: negative indexes count from the
    /// other end, and indexes beyond an end stand for that end.
    Ranks(i64, i64),
    /// The members of a sorted set from a lowest to a highest score.
    Scores(Bound<Score>, Bound<Score>),
    /// The members of a sorted set from a lowest to a highest name. Meant for sets whose scores
    /// are all equal, or rise with the names.
    Members(Box<Bound<Bytes>>, Box<Bound<Bytes>>),
}

impl Stretch {
    /// All elements.
    pub const ALL: Self = Self::Ranks(0, -1);

    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        let bytes = |bound: &Bound<Bytes>| match bound {
            Bound::Included(member) | Bound::Excluded(member) => member.len(),
            Bound::Unbounded => 0,
        };
        match self {
            Self::Members(min, max) => bytes(min) + bytes(max),
            Self::Ranks(..) | Self::Scores(..) => 0,
        }
    }
}

/// Which members get a new score. The default allows all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScoreCondition {
    /// `NX`: only members that do not exist.
    pub absent: bool,
    /// `XX`: only members that exist.
    pub present: bool,
    /// `GT`: an existing member is written only if its score rises.
    pub greater: bool,
    /// `LT`: an existing member is written only if its score falls.
    pub less: bool,
}

impl ScoreCondition {
    /// Whether a member with the score `old`, if it exists, may get the score `new`.
    pub fn allows(self, old: Option<Score>, new: Score) -> bool {
        match old {
            None => !self.present,
            Some(old) => !self.absent && (!self.greater || new > old) && (!self.less || new < old),
        }
    }
}

/// A change of a list or a sorted set that is answered with an [`OrderedResult`].
///
/// Each write names or removes at most [`NAMED_MAX`](super::NAMED_MAX) elements, and searches
/// a bounded number. If it stops early, the result has a `rest`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderedWrite {
    /// List: add items one after the other at an end, so the last one ends up outermost.
    Push {
        /// The end.
        side: Side,
        /// The items.
        items: Vec<Bytes>,
        /// Do nothing if the list is empty.
        if_exists: bool,
    },
    /// List: replace an item. `changed` is 0 if there is no such index.
    SetAt {
        /// The item's index; a negative one counts from the last item.
        index: i64,
        /// The new item.
        item: Bytes,
    },
    /// List: add an item beside the first one that equals `pivot`. `count` is 0 if none does.
    Insert {
        /// The item to look for. Boxed, or every request would be larger for this rare one.
        pivot: Box<Bytes>,
        /// [`Side::First`] is before the pivot.
        side: Side,
        /// The new item.
        item: Bytes,
        /// Items to pass over: 0 in the first step.
        skip: u64,
    },
    /// List: remove items that equal `item`.
    RemoveEqual {
        /// The item to look for.
        item: Bytes,
        /// The end at which the search begins.
        from: Side,
        /// The most items to remove; any number.
        count: u64,
        /// Items to pass over: 0 in the first step.
        skip: u64,
    },
    /// Remove the elements of a stretch. If they are too many, the result has a `rest`.
    RemoveIn(Stretch),
    /// Remove all elements outside these [ranks](Stretch::Ranks). If they are too many, the result
    /// has a `rest`.
    Trim(i64, i64),
    /// Sorted set: give members scores, one after the other. The last write of a member wins.
    Score {
        /// The members with their scores.
        members: Vec<(Bytes, Score)>,
        /// Which of the members are written.
        only: ScoreCondition,
    },
    /// Sorted set: add to a score; a missing member starts at 0. Concurrent additions all count.
    /// Fails with [`RequestError::ScoreNotANumber`](super::RequestError::ScoreNotANumber).
    Increase {
        /// The member.
        member: Bytes,
        /// The amount to add.
        amount: Score,
        /// The condition for the write. If it is not met, the result has no `score`.
        only: ScoreCondition,
    },
}

impl OrderedWrite {
    /// Whether the write may add data to the store.
    pub fn adds(&self) -> bool {
        !matches!(
            self,
            Self::RemoveEqual { .. } | Self::RemoveIn(_) | Self::Trim(..)
        )
    }

    /// Whether the write needs the primary: its effect or its answer depends on the elements.
    pub fn needs_primary(&self) -> bool {
        match self {
            Self::Push { if_exists, .. } => *if_exists,
            Self::Score { only, .. } => *only != ScoreCondition::default(),
            _ => true,
        }
    }

    /// Approximate number of rows that the write changes.
    pub fn rows(&self) -> usize {
        match self {
            Self::Push { items, .. } => items.len(),
            Self::Score { members, .. } => members.len(),
            _ => 1,
        }
    }

    /// Approximate size of the write in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Push { items, .. } => total_len(items),
            Self::SetAt { item, .. } | Self::RemoveEqual { item, .. } => item.len(),
            Self::Insert { pivot, item, .. } => pivot.len() + item.len(),
            Self::RemoveIn(stretch) => stretch.bytes(),
            Self::Trim(..) => 0,
            Self::Score { members, .. } => {
                members.iter().map(|(m, _)| m.len() + Score::BYTES).sum()
            }
            Self::Increase { member, .. } => member.len(),
        }
    }
}

/// The result of an [`OrderedWrite`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderedResult {
    /// Number of elements that were added or removed.
    pub count: u64,
    /// Number of members that existed and got another score, or of items that were replaced.
    pub changed: u64,
    /// Which of the first 64 elements of the write were added, a bit for each from the lowest. It
    /// is not sent to other nodes.
    #[serde(skip)]
    pub added: u64,
    /// Which of the first 64 members got another score, in the form of `added`.
    #[serde(skip)]
    pub rescored: u64,
    /// Number of elements afterwards.
    pub length: u64,
    /// The new score, after an addition.
    pub score: Option<Score>,
    /// The write that does the rest, if one step was not enough. Send it and add up the counts.
    pub rest: Option<Box<OrderedWrite>>,
    /// The dot of the last write, if anything was written.
    pub dot: Option<Dot>,
    /// Whether the key had elements before and has none now.
    pub is_emptied: bool,
}
