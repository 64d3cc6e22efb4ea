//! Mistakes that the model makes on purpose, to show that it finds them (PROTOCOL section 13).
//!
//! Each changes a message between two replicas, or how a replica is opened. The code under test is
//! the unchanged product.

use netdb_core::clock::{Clock, DotSet};
use netdb_store::exchange::{Cover, Delta, Digest, Push};

/// One mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// N01: after a crash the replica is opened under its old actor.
    ReusedActor,
    /// N02: the receiver of a push also takes the push's whole context as known.
    PushAddsContext,
    /// N03: a push carries the new version without its siblings.
    PushWithoutSiblings,
    /// N05: a delta covers the sender's whole clock, whatever rows it carries.
    DeltaCoversClock,
    /// N10: a replica that is asked for dots below its floor answers that they are void.
    FloorAnsweredAsVoid,
    /// N22: the end of a full sync is accepted before all pieces have arrived.
    EndCountsOnePiece,
    /// N27: an answer for an earlier opening is accepted by the current one.
    StaleAnswerTaken,
    /// N34: a delta leaves out one of the dots of a key whose row it carries.
    DeltaCutsGroup,
}

/// All mutations.
pub const ALL: [Mutation; 8] = [
    Mutation::ReusedActor,
    Mutation::PushAddsContext,
    Mutation::PushWithoutSiblings,
    Mutation::DeltaCoversClock,
    Mutation::FloorAnsweredAsVoid,
    Mutation::EndCountsOnePiece,
    Mutation::StaleAnswerTaken,
    Mutation::DeltaCutsGroup,
];

impl Mutation {
    /// The name of the variant in PROTOCOL's catalogue.
    pub fn id(self) -> &'static str {
        match self {
            Self::ReusedActor => "N01",
            Self::PushAddsContext => "N02",
            Self::PushWithoutSiblings => "N03",
            Self::DeltaCoversClock => "N05",
            Self::FloorAnsweredAsVoid => "N10",
            Self::EndCountsOnePiece => "N22",
            Self::StaleAnswerTaken => "N27",
            Self::DeltaCutsGroup => "N34",
        }
    }

    /// Changes a push before it is sent.
    pub fn of_push(self, push: &mut Push) {
        if self == Self::PushWithoutSiblings {
            let new = push.dot;
            push.versions.retain(|dot, _| dot == new);
        }
    }

    /// Changes a delta before it is sent.
    pub fn of_delta(self, delta: &mut Delta, sender: &Clock, digest: &Digest) {
        match self {
            Self::DeltaCoversClock => {
                let taken: Clock = delta.covers.iter().flat_map(|c| c.dots.dots()).collect();
                let missing = sender.minus(&digest.clock);
                let rest: DotSet = missing.dots().filter(|dot| !taken.contains(*dot)).collect();
                if !rest.is_empty() {
                    delta.covers.push(as_void(rest));
                }
            }
            Self::DeltaCutsGroup => {
                for cover in &mut delta.covers {
                    let last = cover.dots.dots().last();
                    cover.dots = cover.dots.dots().filter(|dot| Some(*dot) != last).collect();
                }
            }
            _ => {}
        }
    }

    /// The delta that is sent instead of "you need a full sync".
    pub fn of_floor(self, sender: &Clock, digest: &Digest) -> Option<Delta> {
        (self == Self::FloorAnsweredAsVoid).then(|| Delta {
            partition: digest.partition,
            to: digest.asker,
            base: sender.base_vector(),
            rows: Vec::new(),
            covers: vec![as_void(sender.minus(&digest.clock))],
            more: false,
        })
    }

    /// The dots that the receiver wrongly takes from the push's context, to apply as voids.
    pub fn after_push(self, push: &Push, receiver: &Clock) -> Option<DotSet> {
        if self != Self::PushAddsContext {
            return None;
        }
        let claimed = push.context.iter();
        let dots = claimed
            .flat_map(|(actor, n)| (1..=n).map(move |n| netdb_core::clock::Dot { actor, n }))
            .filter(|dot| !receiver.contains(*dot))
            .collect();
        Some(dots)
    }
}

/// A cover without a row.
pub fn as_void(dots: DotSet) -> Cover {
    Cover { key: None, dots }
}
