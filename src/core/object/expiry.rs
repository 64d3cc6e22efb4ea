//! The expiry time of a key's elements, which expire all together.
//!
//! The expiry time is a row of its own, so setting it costs one write, however many elements there
//! are. When the time has come, every element that was written before it is gone. The timestamp of
//! the element's write decides, so all replicas agree, whatever they have received. An element that
//! is written later begins a new collection without an expiry time.
//!
//! The row also keeps the time before which an earlier expiry has removed all elements. Otherwise
//! an old element that arrives late would come back with the next expiry time.

use super::versions::{VersionKind, Versions};
use crate::clock::Hlc;

/// The effect of an expiry row at a given time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// Elements written before this time are gone. In milliseconds since the Unix epoch.
    pub gone_before_ms: u64,
    /// When the remaining elements expire, if they do.
    pub ends_at_ms: Option<u64>,
    /// The current time, against which the own expiry times of hash fields are compared.
    pub fields_at_ms: u64,
}

/// What has been removed from a key by expiry or eviction, not by a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lapse {
    /// The whole key has expired.
    Key,
    /// Some fields of the hash have expired.
    Fields,
    /// The last fields of the hash have expired.
    LastFields,
    /// The whole key was evicted.
    Evicted,
}

impl Expiry {
    /// The expiry that hides the elements from before a time, and no others.
    pub fn before(gone_before_ms: u64) -> Self {
        Self {
            gone_before_ms,
            ..Self::default()
        }
    }

    /// Whether an element that was written at `hlc` is gone.
    pub fn is_over(&self, hlc: Hlc) -> bool {
        hlc.wall_ms() < self.gone_before_ms
    }

    /// The content of the expiry row with another expiry time.
    pub fn ending(&self, ends_at_ms: Option<u64>) -> VersionKind {
        VersionKind::End {
            gone_before_ms: self.gone_before_ms,
            ends_at_ms,
        }
    }
}

impl Versions {
    /// The effect of an expiry row with these versions at `wall_ms`. Of concurrent expiry times the
    /// latest counts; no expiry time counts as later than any. A version that only says that an earlier
    /// time has passed loses to all others: its timestamp is from before that time (R90).
    pub fn expiry_at(&self, wall_ms: u64) -> Expiry {
        let mut expiry = Expiry::default();
        let mut latest: Option<Option<u64>> = None;
        for (_, version) in self.iter() {
            let Some(VersionKind::End {
                gone_before_ms,
                ends_at_ms,
            }) = version.part.as_deref()
            else {
                continue;
            };
            expiry.gone_before_ms = expiry.gone_before_ms.max(*gone_before_ms);
            if ends_at_ms.is_none() && version.hlc.wall_ms() < *gone_before_ms {
                continue;
            }
            latest = match (latest, ends_at_ms) {
                (None, ends) => Some(*ends),
                (Some(Some(one)), Some(other)) => Some(Some(one.max(*other))),
                (Some(_), _) => Some(None),
            };
        }
        match latest.flatten() {
            Some(at_ms) if at_ms <= wall_ms => {
                expiry.gone_before_ms = expiry.gone_before_ms.max(at_ms);
            }
            ends => expiry.ends_at_ms = ends,
        }
        expiry
    }

    /// The versions that are not gone: nearly always all of them.
    #[must_use]
    pub fn within(&self, expiry: &Expiry) -> Self {
        let mut alive = self.clone();
        if expiry.gone_before_ms > 0 {
            alive.retain(|_, version| !expiry.is_over(version.hlc));
        }
        alive
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::clock::{ActorId, Dot, NodeId};
    use crate::object::Version;

    fn row(ends: &[(u64, Option<u64>)]) -> Versions {
        let version = |part| Version {
            hlc: Hlc::default(),
            expire_at_ms: None,
            value: Bytes::new(),
            part: Some(Box::new(part)),
            added: None,
        };
        let dot = |n| Dot {
            actor: ActorId {
                node: NodeId(n),
                incarnation: 1,
            },
            n: 1,
        };
        let part = |(gone_before_ms, ends_at_ms): &(u64, Option<u64>)| VersionKind::End {
            gone_before_ms: *gone_before_ms,
            ends_at_ms: *ends_at_ms,
        };
        let ends = ends.iter().enumerate();
        ends.map(|(n, end)| (dot(n as u64), version(part(end))))
            .collect()
    }

    fn expiry(gone_before_ms: u64, ends_at_ms: Option<u64>) -> Expiry {
        Expiry {
            gone_before_ms,
            ends_at_ms,
            fields_at_ms: 0,
        }
    }

    #[test]
    fn of_concurrent_ends_the_later_holds() {
        assert_eq!(row(&[]).expiry_at(9), expiry(0, None));
        assert_eq!(row(&[(0, Some(50))]).expiry_at(49), expiry(0, Some(50)));
        let two = row(&[(0, Some(50)), (0, Some(90))]);
        assert_eq!(two.expiry_at(60), expiry(0, Some(90)));
        let endless = row(&[(0, None), (0, Some(90))]);
        assert_eq!(endless.expiry_at(100), expiry(0, None));
        let endless = row(&[(0, Some(90)), (0, None), (0, Some(10))]);
        assert_eq!(endless.expiry_at(100), expiry(0, None));
    }

    #[test]
    fn an_end_that_has_come_takes_what_was_written_before_it() {
        let ended = row(&[(0, Some(50))]).expiry_at(50);
        assert_eq!(ended, expiry(50, None));
        assert!(ended.is_over(Hlc::at(49)) && !ended.is_over(Hlc::at(50)));
        // And the next expiry time does not bring the element back.
        let next = row(&[(50, Some(90))]);
        assert_eq!(next.expiry_at(60), expiry(50, Some(90)));
        assert_eq!(next.expiry_at(90), expiry(90, None));
        let one_saw_it = row(&[(50, Some(90)), (0, Some(70))]);
        assert_eq!(one_saw_it.expiry_at(60), expiry(50, Some(90)));
    }
}
