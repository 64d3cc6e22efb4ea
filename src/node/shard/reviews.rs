//! What the writer asks of the referee for each push of a request (PROTOCOL 3.14).

use netdb_core::object::{CollectionKind, Name};
use netdb_replication::{Reply, Review, sets_expiry};
use netdb_store::Place;
use netdb_store::exchange::Push;

use super::counted::Counted;
use super::task::Task;

/// The reviews of the pushes of one request.
pub(super) struct RequestReviews<'a> {
    review: Review,
    count: usize,
    places: &'a [Place],
    /// Whether the request writes a value, so that its reply counts no rows.
    is_of_value: bool,
    /// Whether the request deletes a key that its node has not found.
    is_of_missing_key: bool,
    /// The index of the push after which the key has no elements.
    end_of_deletion: Option<usize>,
    /// The index of the push whose confirmation brings the length of a list for the reply, and the length
    /// in the writer's copy.
    last_item: Option<(usize, u64)>,
}

impl<'a> RequestReviews<'a> {
    /// The reviews of a request with the reply `done`. Without `places` it needs no referee.
    pub(super) fn of(
        task: &Task<'_>,
        pushes: &[Push],
        places: Option<&'a [Place]>,
        done: &Reply,
    ) -> Self {
        let review = match (places, done, &task.withdrawn) {
            (None, ..) => Review::None,
            // A deletion that has found only popped items counts as earlier than any other write.
            (_, Reply::Deleted(None), _) if !task.is_deletion => Review::None,
            (Some(places), Reply::Altered(_), _)
                if places.is_empty()
                    || pushes.last().is_some_and(|last| last.versions.is_empty()) =>
            {
                Review::Removal
            }
            (_, Reply::Deleted(_), _) => Review::Deletion,
            _ if task.is_deletion => Review::Deletion,
            (.., Some(withdrawn)) => Review::Repeat(withdrawn.first_run.before_ms),
            _ if task.is_rewrite => Review::Rewrite,
            (Some([_, _, ..] | [Place { is_new: true, .. }]), ..) => Review::InOrder,
            _ => Review::Write,
        };
        let is_item =
            |push: &Push| CollectionKind::List.is_of(&push.key) && !push.versions.is_empty();
        let length = match done {
            Reply::Ordered(result) if review == Review::Write => Some(result.length),
            _ => None,
        };
        let mut reviews = Self {
            review,
            count: pushes.len(),
            places: places.unwrap_or_default(),
            is_of_value: review != Review::Deletion
                && matches!(done, Reply::Stored(_) | Reply::Changed(_)),
            is_of_missing_key: review == Review::Deletion && matches!(done, Reply::Deleted(None)),
            end_of_deletion: None,
            last_item: (length.filter(|_| pushes.last().is_some_and(is_item)))
                .map(|length| (pushes.len() - 1, length)),
        };
        if !task.leaves_rows {
            // A key of a bundle that has no elements here may be getting some from another of its keys.
            let is_in_bundle = review == Review::Deletion && task.call.bundle().is_some();
            let is_value = |push: &Push| is_in_bundle && Name::of(&push.key) == Name::Value;
            let of_element = pushes.iter().rposition(|push| reviews.clears(push));
            reviews.end_of_deletion = of_element.or_else(|| pushes.iter().position(is_value));
        }
        reviews
    }

    /// Whether a push deletes an element because its key is deleted, or gets a value.
    fn clears(&self, push: &Push) -> bool {
        (self.review == Review::Deletion || self.is_of_value && self.review == Review::Write)
            && push.versions.is_empty()
            && Name::collection_of(&push.key).is_some()
    }

    /// The length of the list in the writer's copy, if the push at an index is the last one to a list.
    pub(super) fn length_after(&self, at: usize) -> Option<u64> {
        self.last_item
            .filter(|(last, _)| *last == at)
            .map(|of| of.1)
    }

    /// The review of the push at an index.
    pub(super) fn review(&self, at: usize, push: &Push) -> Review {
        if self.end_of_deletion == Some(at) {
            Review::DeletionEnd
        } else if self.clears(push) {
            Review::Deletion
        } else if self.length_after(at).is_some() {
            Review::Length
        } else {
            self.review
        }
    }

    /// What the push at an index contributes to the count in the reply.
    pub(super) fn counted(&self, at: usize, push: &Push) -> Counted {
        if self.review == Review::Rewrite && sets_expiry(push) {
            Counted::Expiry
        } else if self.is_of_value {
            Counted::Not
        } else if self.is_of_missing_key {
            Counted::MissingKey(push.dot)
        } else if let Some(length) = self.length_after(at) {
            Counted::Length(length)
        } else {
            Counted::of(push, at, self.count, self.places, self.review)
        }
    }

    /// How many of the pushes count as deletions.
    pub(super) fn deletions(&self, pushes: &[Push]) -> usize {
        let is_deletion =
            |(at, push): &(usize, &Push)| self.counted(*at, push) == Counted::Deletion;
        pushes.iter().enumerate().filter(is_deletion).count()
    }
}
