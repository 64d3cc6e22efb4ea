//! The live versions of one key.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Decimal, Score};
use crate::clock::{Dot, Hlc, NodeId};

/// One value that a write gave to a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// The timestamp of the write, for last-write-wins among concurrent writes.
    pub hlc: Hlc,
    /// When the value expires, in milliseconds since the Unix epoch, if it does. A part of the
    /// version, so that it expires at the same time on all replicas (PROTOCOL R22).
    pub expire_at_ms: Option<u64>,
    /// The value.
    pub value: Bytes,
    /// What the version is, if it is no plain value: a part of a counter, an expiry time or a
    /// claim.
    pub part: Option<Box<VersionKind>>,
    /// For a hash field or a set member: when it was added. None if this write added it.
    pub added: Option<Hlc>,
}

impl Version {
    /// Whether the version has expired at `wall_ms`.
    pub fn expired(&self, wall_ms: u64) -> bool {
        self.expire_at_ms.is_some_and(|at_ms| at_ms <= wall_ms)
    }
}

/// Identifies one delivery of popped elements to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket {
    /// The node that hands the elements to its client.
    pub node: NodeId,
    /// A number that this node uses once.
    pub number: u64,
}

/// What the row of a string with pages says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "StoredHead", into = "StoredHead")]
pub struct PagedHead {
    /// A part of the names of the pages, so that the pages of two concurrent strings never mix.
    pub generation: u64,
    /// Whether this head has begun its generation.
    pub is_first: bool,
    /// Whether the pages grow with their offset, as in data directories before format 20.
    pub has_growing_pages: bool,
    /// The length of the string in bytes.
    pub length: u32,
    /// When the string expires, in milliseconds since the Unix epoch, if it does. Not the version's own
    /// expiry time, which would remove the head and leave the pages.
    pub ends_at_ms: Option<u64>,
}

/// A head as it is stored and sent: its generation, flags, length and expiry time.
pub type StoredHead = (u64, u8, u32, Option<u64>);

const FIRST_HEAD: u8 = 1;
const EQUAL_PAGES: u8 = 2;

impl From<StoredHead> for PagedHead {
    fn from((generation, flags, length, ends_at_ms): StoredHead) -> Self {
        Self {
            generation,
            is_first: flags & FIRST_HEAD != 0,
            has_growing_pages: flags & EQUAL_PAGES == 0,
            length,
            ends_at_ms,
        }
    }
}

impl From<PagedHead> for StoredHead {
    fn from(head: PagedHead) -> Self {
        let flags =
            u8::from(head.is_first) * FIRST_HEAD + u8::from(!head.has_growing_pages) * EQUAL_PAGES;
        (head.generation, flags, head.length, head.ends_at_ms)
    }
}

/// The kind of a version that is not a plain value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum VersionKind {
    /// The base of a counter whose expiry time was changed.
    Base {
        /// The write that began the counter; none if it began without a base.
        epoch: Option<Dot>,
        /// When the counter expires, in milliseconds since the Unix epoch, if it does. Not the
        /// version's own expiry time, which would remove only the base.
        ends_at_ms: Option<u64>,
    },
    /// The sum of one actor's additions.
    Sum {
        /// The write that began the counter; none if it began without a base.
        epoch: Option<Dot>,
        /// The sum.
        sum: Decimal,
        /// The counter's expiry time, as far as the actor knew it. Used if there is no base.
        ends_at_ms: Option<u64>,
    },
    /// The expiry time of a key's elements ([`Expiry`](super::Expiry)).
    End {
        /// Elements written before this time are gone. In milliseconds since the Unix epoch.
        gone_before_ms: u64,
        /// When the other elements expire, if they do. Not the version's own expiry time, which
        /// would remove this row too early.
        ends_at_ms: Option<u64>,
    },
    /// One actor's additions to a score. The version's value is the result of the last one.
    Increase {
        /// The write of the score that was added to; none if the member began with an addition.
        epoch: Option<Dot>,
        /// The sum of the additions.
        sum: Score,
        /// The sum of all other parts of the score, as the last addition saw them.
        beside: Score,
    },
    /// A popped element that is on its way to a client.
    Claim {
        /// The delivery that holds the claim.
        ticket: Ticket,
        /// The versions of the same row that the claim hides.
        of: Vec<Dot>,
    },
    /// The head of a string whose bytes are in pages.
    Paged(PagedHead),
}

impl VersionKind {
    /// Whether only the rows of lists and sorted sets have versions of this kind.
    pub fn is_of_ordered(&self) -> bool {
        matches!(self, Self::Increase { .. } | Self::Claim { .. })
    }

    /// The write that began the counter; none if it began without a base.
    pub fn epoch(&self) -> Option<Dot> {
        match self {
            Self::Base { epoch, .. } | Self::Sum { epoch, .. } | Self::Increase { epoch, .. } => {
                *epoch
            }
            Self::End { .. } | Self::Claim { .. } | Self::Paged(_) => None,
        }
    }

    /// When the counter or the elements expire.
    pub fn ends_at_ms(&self) -> Option<u64> {
        match self {
            Self::Base { ends_at_ms, .. }
            | Self::Sum { ends_at_ms, .. }
            | Self::End { ends_at_ms, .. } => *ends_at_ms,
            Self::Paged(head) => head.ends_at_ms,
            Self::Increase { .. } | Self::Claim { .. } => None,
        }
    }
}

/// Versions by the dot that wrote them, in the order of dots.
///
/// A sorted vector, not a map: nearly always there is exactly one version, and a tree node for it
/// would cost ten times its size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<(Dot, Version)>")]
pub struct Versions(Vec<(Dot, Version)>);

impl Versions {
    /// No version.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Only this version.
    pub fn one(dot: Dot, version: Version) -> Self {
        Self(vec![(dot, version)])
    }

    /// The version that `dot` wrote.
    pub fn get(&self, dot: Dot) -> Option<&Version> {
        let at = self.position(dot).ok()?;
        self.0.get(at).map(|(_, version)| version)
    }

    /// Whether the version of `dot` is here.
    pub fn contains(&self, dot: Dot) -> bool {
        self.position(dot).is_ok()
    }

    /// Adds the version of `dot`, or replaces it.
    pub fn insert(&mut self, dot: Dot, version: Version) {
        match self.position(dot) {
            Ok(at) => self.0[at].1 = version,
            Err(at) => {
                self.0.reserve_exact(1);
                self.0.insert(at, (dot, version));
            }
        }
    }

    /// Keeps the versions for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(Dot, &Version) -> bool) {
        self.0.retain(|(dot, version)| keep(*dot, version));
    }

    /// The versions in the order of their dots.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Dot, &Version)> {
        self.0.iter().map(|(dot, version)| (*dot, version))
    }

    /// The dots of the versions, ascending.
    pub fn dots(&self) -> impl ExactSizeIterator<Item = Dot> {
        self.0.iter().map(|(dot, _)| *dot)
    }

    /// The kinds of the versions that are not plain values.
    pub(super) fn kinds(&self) -> impl Iterator<Item = &VersionKind> {
        self.0.iter().filter_map(|(_, one)| one.part.as_deref())
    }

    /// What the key shows at `wall_ms` as one value: the last write, or the total of a counter. It
    /// is the same on every replica that has the same versions.
    pub fn value_at(&self, wall_ms: u64) -> Option<Version> {
        // Fast path for the common case: one plain value.
        if let [(_, only)] = &self.0[..]
            && only.part.is_none()
        {
            return (!only.expired(wall_ms)).then(|| only.clone());
        }
        if self.kinds().any(VersionKind::is_of_ordered) {
            return self.ordered_value();
        }
        self.current_at(wall_ms).map(super::Current::into_version)
    }

    /// What [`value_at`](Self::value_at) returns, without cloning the version.
    pub fn into_value_at(mut self, wall_ms: u64) -> Option<Version> {
        match &self.0[..] {
            [(_, only)] if only.part.is_none() && !only.expired(wall_ms) => {
                self.0.pop().map(|(_, only)| only)
            }
            _ => self.value_at(wall_ms),
        }
    }

    /// The largest timestamp.
    pub fn last_hlc(&self) -> Option<Hlc> {
        self.iter().map(|(_, version)| version.hlc).max()
    }

    /// Number of versions.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no version.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Total size of the values in bytes.
    pub fn value_bytes(&self) -> usize {
        self.iter().map(|(_, version)| version.value.len()).sum()
    }

    fn position(&self, dot: Dot) -> Result<usize, usize> {
        self.0.binary_search_by_key(&dot, |(dot, _)| *dot)
    }
}

impl FromIterator<(Dot, Version)> for Versions {
    fn from_iter<I: IntoIterator<Item = (Dot, Version)>>(versions: I) -> Self {
        let mut all = Self::new();
        for (dot, version) in versions {
            all.insert(dot, version);
        }
        all
    }
}

impl TryFrom<Vec<(Dot, Version)>> for Versions {
    type Error = &'static str;

    fn try_from(versions: Vec<(Dot, Version)>) -> Result<Self, Self::Error> {
        let ascending = versions.is_sorted_by(|(left, _), (right, _)| left < right);
        ascending
            .then_some(Self(versions))
            .ok_or("versions are not in ascending order of dots")
    }
}
