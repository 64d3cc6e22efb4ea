//! Rules that a test can break, to show that it would notice.

/// A mistake that a node makes on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RaftFault {
    /// It votes for a log that is behind its own.
    VoteForShorterLog,
    /// As leader, it commits an entry of an earlier term because a majority has it.
    LeaderCountsEarlierTerm,
    /// As follower, it commits an entry of an earlier term because it and the leader have it.
    FollowerCountsEarlierTerm,
    /// It changes the voters before its opening is committed.
    ChangeBeforeOpening,
    /// It changes the voters before the last change is committed.
    TwoChangesAtOnce,
    /// It keeps its incarnation when it has lost entries.
    KeepIncarnation,
}
