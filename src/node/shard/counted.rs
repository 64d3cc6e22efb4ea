//! Corrects the counts in replies to concurrent writes. If two writes add or remove the same row at
//! once, each counts by whether the row was there when the write reached the referee. A write to a list
//! answers with the length that the list had there.

use netdb_core::clock::Dot;
use netdb_core::object::Name;
use netdb_replication::{CollectionResult, Correction, OrderedResult, Reply, RequestError, Review};
use netdb_store::Place;
use netdb_store::exchange::Push;

/// What the write of one row contributes to the count in a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counted {
    Not,
    Deletion,
    /// The deletion with this dot has not found its key.
    MissingKey(Dot),
    /// The removal has not found this element.
    MissingElement,
    /// A new expiry time of a collection, which may have lost its elements.
    Expiry,
    Element(Place),
    /// The reply has this length of a list.
    Length(u64),
}

impl Counted {
    /// The contribution of the push at index `at` among the `count` pushes of a request. The last
    /// pushes are of elements, one for each of `places`.
    pub(crate) fn of(
        push: &Push,
        at: usize,
        count: usize,
        places: &[Place],
        review: Review,
    ) -> Self {
        let is_removal = places.is_empty() || review == Review::Removal;
        match (at + places.len()).checked_sub(count) {
            Some(_) if push.versions.is_empty() => Self::MissingElement,
            Some(element) => Self::Element(places[element]),
            None if is_removal && is_deletion(push) => Self::Deletion,
            None => Self::Not,
        }
    }

    /// Whether the referee's answer differs from the writer's reply.
    pub(crate) fn is_changed_by(self, correction: Correction) -> bool {
        let was_there = match correction {
            Correction::None => return false,
            Correction::WrongType => return true,
            Correction::LengthIfExplained { length, unseen } => {
                let explained = length.saturating_sub(unseen.into())..length;
                return matches!(self, Self::Length(own) if explained.contains(&own));
            }
            Correction::Count(count) => count > 0,
        };
        match self {
            Self::Not => false,
            Self::Deletion | Self::Expiry => !was_there,
            Self::MissingKey(_) | Self::MissingElement => was_there,
            Self::Element(place) => place.is_new == was_there,
            Self::Length(_) => true,
        }
    }

    /// Corrects a wrong reply. A key counts as deleted until its `last` deletion is taken out.
    pub(crate) fn correct(self, reply: &mut Reply, correction: Correction, is_last: bool) {
        let (Correction::Count(count) | Correction::LengthIfExplained { length: count, .. }) =
            correction
        else {
            *reply = Reply::Failed(RequestError::WrongType);
            return;
        };
        match (self, reply) {
            (Self::Deletion, Reply::Deleted(dot)) if is_last => *dot = None,
            (Self::MissingKey(own), Reply::Deleted(dot)) => *dot = Some(own),
            (Self::Deletion, Reply::Changed(changed)) if is_last => changed.done = false,
            (Self::Expiry, Reply::Changed(changed)) => changed.done = false,
            (Self::Deletion | Self::MissingElement, Reply::Altered(result)) => {
                result.count = result
                    .count
                    .saturating_add_signed(if self == Self::Deletion { -1 } else { 1 });
                result.done = result.count > 0;
            }
            (
                Self::Element(Place { at, is_new }),
                Reply::Altered(CollectionResult { count, added, .. })
                | Reply::Ordered(OrderedResult { count, added, .. }),
            ) => {
                *count = count.saturating_add_signed(if is_new { -1 } else { 1 });
                *added ^= 1_u64.unbounded_shl(at);
            }
            (Self::Length(_), Reply::Ordered(result)) => result.length = count,
            _ => {}
        }
    }
}

fn is_deletion(push: &Push) -> bool {
    push.versions.is_empty() && !matches!(Name::of(&push.key), Name::End | Name::Page)
}
