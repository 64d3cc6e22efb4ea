//! The counterexamples of PROTOCOL section 13, which tests can switch on one at a time.
//!
//! A test that cannot fail shows nothing. Each fault breaks one rule at the place where the rule is
//! kept, as a plausible implementation would get it wrong. A test of the partition or the simulator
//! must then fail. The switch exists in tests only (feature `testing`): a release build contains
//! neither the switch nor the branches. Faults that take more than a condition are written down in
//! `partition/tests/injected_faults.rs`, beside the catalogue.
//!
//! Some counterexamples have no place in this code: N18 (hints have dots), N30 and N31 (there are no
//! delete markers). N35 is how counters work: a sum comes back whole beside a concurrent delete.

/// One fault. Its comment begins with the counterexample on the protocol page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InjectedFault {
    /// N01: an opening continues with the actor of the previous opening (R1).
    ReuseActorAfterCrash,
    /// N01w: an opening continues with the previous actor after the disk was lost (R1).
    ReuseActorAfterDiskLoss,
    /// N02: a push brings the sender's base into the clock (R2).
    PushClaimsItsContext,
    /// N03: a push carries only the new version (R3).
    PushWithoutSiblings,
    /// N04: the dots of a client's causal context enter the clock (R4).
    ClientContextEntersClock,
    /// N05: a piece of a delta covers the sender's whole clock (R5).
    DeltaCoversWholeClock,
    /// N07: a delta's rows are read before its context (R7).
    DeltaOfTwoSnapshots,
    /// N08: a merge drops the versions that lose by last-write-wins (R15).
    MergeDropsLosers,
    /// N09: receivers log only live dots with their keys (R9).
    LogLiveDotsOnly,
    /// N10: dots below the floor of the log are answered as void (R10).
    ForgottenDotsAreVoid,
    /// N11: a delete has no dot (R11).
    DeleteWithoutDot,
    /// N12: a dead actor without holes is pruned from the clock (R12).
    PruneDeadActors,
    /// N14: the clock is committed before the rows (R13).
    CommitClockBeforeRows,
    /// N15: a copy is dropped when its owners were asked, not when they have confirmed it (R20).
    DropUnconfirmedCopy,
    /// N16: a dropped partition comes back with its old actor (R1).
    ReuseActorAfterDrop,
    /// N17: a dead actor is closed before the replicas have frozen it (R19).
    CloseWithoutFreeze,
    /// N19: contexts are stripped up to the maximum of the clock (R14).
    StripUpToMaximum,
    /// N20: contexts are filled up to the maximum of the clock (R14).
    FillUpToMaximum,
    /// N21: when the newest version expires, older siblings go with it (R22).
    ExpiryRemovesSiblings,
    /// N22: the end of a full sync does not wait for its rows (R16).
    FullSyncWithoutRows,
    /// N23: the live set of a full sync is limited to the asker's digest (R16).
    LiveSetOfDigestOnly,
    /// N24: void dots are sent in the first piece (R18).
    VoidDotsFirst,
    /// N26: the clock is merged with a message before its rows are filled (R8).
    MergeClockBeforeRows,
    /// N27: a full sync for an earlier opening is accepted (R16).
    AcceptStaleFullSync,
    /// N28: a whole clock for an earlier opening is accepted (R5, R17).
    AcceptStaleWholeClock,
    /// N29: a delta for an earlier opening is accepted (R17).
    AcceptStaleDelta,
    /// N33: rows of a full sync take effect before its end (R16).
    FullSyncRowsBeforeEnd,
    /// N34: a piece of a delta ends within a key (R6).
    DeltaSplitsKey,
    /// N36: an addition replaces everything that its actor has written (R23).
    AdditionReplacesBase,
    /// N37: a node takes over the sums of its earlier openings before these are closed (R27).
    TakeOverSumsTooEarly,
    /// N38: a node takes over the sums of dead openings of other nodes, too (R27).
    TakeOverSumsOfOthers,
    /// N39: members that are no replicas count as if they held nothing (R19, R27).
    IgnoreFormerReplicas,
    /// N40: a write does not see rows that a running full sync has brought (R16).
    WriteMissesArrivingRows,
    /// N41: a delete of many keys also deletes unseen writes of others, up to the last write known
    /// of each actor (R14).
    DeleteClaimsUnseenWrites,
    /// N42: a replica applies a range delete although it lacks writes that the writer had (R28).
    DeleteRangeTooEarly,
    /// N45: an item goes back although its node is still handing it over (R31).
    GiveBackWithoutAsking,
    /// N46: a group delivers only the entries after its last id (R32).
    SkipLateEntries,
    /// N48: the primary of a group answers by itself, before the commit (R34).
    AnswerBeforeCommit,
    /// N49: the primary merges the writes of a decision into its copies before the commit (R34).
    ApplyBeforeCommit,
    /// N50: a decision is applied write by write, and counts as applied from the first on (R35).
    ApplyWriteByWrite,
    /// N51: a node never asks what has become of its request (R36).
    NeverRemind,

    /// N52: a primary runs a repeated request without looking for its ticket (R37).
    RepeatWithoutTicket,
    /// N53: a primary runs a repeated request that may be in the dropped part of its log (R37).
    RepeatBeyondLog,
    /// N54: a voter that may have lost entries keeps its vote (R38).
    KeepVoteAfterLoss,
    /// N85: a voter that has recorded that it forces its log confirms before the fsync (R64).
    ConfirmUnforced,
    /// N86: a copy of a forced log counts as whole (R64).
    TrustCopiedLog,
    /// N55: a decision is answered before each owner has applied it or is excused (R39).
    AnswerBeforeVisible,
    /// N56: rows of a decision that the log has not brought in time are merged without the rest (R40).
    MergeAheadOfLog,
    /// N57: writes are confirmed while they are only staged (R41).
    NeverFlush,
    /// N58: a stream is cut by a node that lacks writes of another (R42).
    CutOutOfStep,
    /// N59: an eviction deletes only the version that clients see (R43).
    EvictWinnerOnly,
    /// N60: a node evicts only while it reaches all members (R44).
    EvictOnlyWhole,
    /// N61: a replica hides all rows of a deleted range, also those that the writer lacked (R45).
    HideConcurrentWrites,
    /// N62: a majority of the members takes over from a home whose voters it cannot reach (R46).
    TakeOverUnasked,
    /// N63: a request does not name the writes of its node (R47).
    DecideWithoutOwnWrites,
    /// N64: a primary stays where it was elected (R48).
    IgnoreHome,
    /// N65: time-outs are those of a LAN on every link (R49).
    IgnoreRoundTrips,
    /// N66: the members of an absent region are removed like any others (R50).
    EvictAbsentRegion,
    /// N67: a write at `local-quorum` waits for the owners of all regions (R51).
    AwaitFarOwners,
    /// N68: a promise after an excuse comes without the giver's clocks (R53).
    PromiseWithoutClocks,
    /// N69: a lease counts from the arrival of the promise (R52).
    CountFromReceipt,
    /// N70: a node excuses others right after its start (R55).
    ExcuseAfterStart,
    /// N71: the excuse of one owner is enough (R54).
    ExcuseAlone,
    /// N72: a write does not wait for an owner whose link is closed (R54).
    ExcuseUnreachable,
    /// N73: a plain write leaves the version of a decision that it overlaps with (R57).
    LeaveOverlaps,
    /// N74: new owners serve before the earlier ones know of them (R56).
    ForgetFormerOwners,
    /// N75: an owner runs a forwarded write without asking whether it was withdrawn (R58).
    RunWithdrawnWrites,
    /// N76: a deletion that finds nothing is answered at once (R54).
    AnswerNeedlessDeletion,
    /// N77: the confirmation of a stand-in counts for the absent owner (R54).
    CountStandIns,
    /// N78: a script's messages are published when the primary has applied the script (R39).
    PublishBeforeVisible,
    /// N79: an owner that is late again is barred no longer than the first time (R59).
    ForgiveAtOnce,
    /// N80: a writer does not name a late owner to the other owners (R59).
    KeepSuspicion,
    /// N81: a node that starts counts towards a majority at once (R60).
    TrustCopiesAtStart,
    /// N82: a promise leaves out the clocks of incomplete copies (R53).
    HideIncompleteCopies,
    /// N83: the referee does not compare a write that a delta has brought first (R57).
    SkipFetchedWrites,
    /// N84: the referee does not tell a writer that its conflict waits for a script (R57).
    SettleInSilence,
    /// N87: the first run of a repeated write merges like any concurrent write (R61).
    KeepFirstRuns,
    /// N88: a node without a copy forwards a push to a list, and repeats it if the owner fails (R62).
    RepeatPushes,
    /// N89: a node that starts does not take over the former owners that its givers wait for (R56).
    StartWithoutFormerOwners,
    /// N90: a push through a node without a copy waits until a frozen primary's link closes (R63).
    AwaitClosedLink,
    /// N91: the other owners keep no copy of the report that a forwarded write has run (R65).
    ReportOnlyToAsker,
    /// N92: each write of a bundle gets a timestamp of its own (R66).
    StampEachWrite,
    /// N93: the pushes of a request, and those that follow from a bundle, travel one by one (R66).
    SplitBundles,
    /// N94: the time for which a process has stalled counts towards the timeouts of its requests (R67).
    CountStalledTime,
    /// N95: a forwarded request waits for an answer that a replaced stream has lost (R68).
    IgnoreNewStreams,
    /// N96: the timestamp of a bundle is the time of its node's wall clock (R69).
    StampByWallClock,
    /// N97: the referee orders each write of a bundle by its arrival (R69).
    ReviewBundles,
    /// N98: the referee takes a push before the writes that its writer had seen (R70).
    RefereeByArrival,
    /// N99: the referee judges a write while a decision about its key is still running (R57).
    JudgeBesideDecision,
    /// N100: the referee counts a write by its copy, which still has the losers of a conflict (R57).
    CountLosers,
    /// N101: a script counts although it has seen a plain write and missed an earlier one (R71).
    KeepInconsistentTurns,
    /// N102: a commit preserves no old rows for the commands that are reading (R72).
    ReadPastSnapshots,
    /// N103: a replica applies the pushes of a deletion before its range (R73).
    OvertakeRanges,
    /// N104: a replica merges a delta before the pushes of the same writes (R74).
    OvertakePushes,
    /// N105: a node that was cut off keeps suspecting the other owners (R75).
    BlameAfterAbsence,
    /// N106: a write that has run before is acknowledged without its quorum (R76).
    TrustEarlierRun,
    /// N107: a writer takes the count of a former referee (R77).
    TrustAnyReferee,
    /// N108: a node refuses a request at once although its links are about to open (R78).
    RefuseWithoutLinks,
    /// N109: a voter that has stalled never takes over, even if no other reaches all members (R59).
    ShunStallingVoters,
    /// N110: the referee counts a list without the decisions that its copy lacks (R57).
    CountListInCopy,
    /// N111: any owner rewrites a value of several versions, although the referee may have removed one (R79).
    RewriteSiblingsAnywhere,
    /// N112: an owner that is far behind forwards writes to another owner (R80).
    ForwardWritesOfOwners,
    /// N113: a partition is fetched from no other peer while a silent one owes a delta (R81).
    PullFromLatePeers,
    /// N114: a node that is catching up makes requests wait for writes and entries that it lacks (R82).
    AwaitOwnCopy,
    /// N115: the referee confirms a push that was sent again without its count (R83).
    ForgetCounts,
    /// N116: a node passes requests to an owner that hears no majority (R84).
    AskIsolatedOwners,
    /// N117: owners get no more time when most of them answer slowly (R85).
    IgnoreCongestion,
    /// N118: the referee orders the first run of a withdrawn write by its arrival (R86).
    ReviewWithdrawnRuns,
    /// N119: a deletion leaves the items whose pushes have counted the deleted ones (R97).
    KeepCountedItems,
    /// N120: a deletion of several keys or elements writes nothing for a missing one (R87).
    SkipMissingKeys,
    /// N121: the referee does not compare a collection's new expiry time with its key (R88).
    MergeExpiries,
    /// N123: the lifetime of a value begins when its client asks (R89).
    BeginLifetimeAtRequest,
    /// N124: the removal of an expiry time that has passed counts as a `PERSIST` (R90).
    PersistWhenSwept,
    /// N125: the referee compares writes from before and after the expiry of their key (R91).
    CountAcrossExpiry,
    /// N126: a node deletes expired keys by a copy that may lack writes (R92).
    SweepStaleCopies,
    /// N127: a node without a copy keeps asking another owner although the primary is back (R93).
    KeepChosenOwner,
    /// N128: an owner does not report that the referee has corrected the reply to a forwarded write (R94).
    KeepFirstReport,
    /// N129: the referee stays silent while the settling of a conflict waits for a late owner (R95).
    SettleAfterWriter,
    /// N130: a deletion that leaves pages for later steps writes no tombstone (R96).
    ForgetPages,
    /// N131: the referee accepts an element although its key has got another type (R98).
    MergeTypes,
    /// N132: a new value only hides the elements that its key has got meanwhile (R97).
    HideElements,
    /// N133: a deletion also removes the unseen writes that have not passed the referee (R97).
    OrderUnreviewedWrites,
    /// N134: a primary fetches the writes of a returning member faster than its followers do (R99).
    OutrunFollowers,
    /// N135: a request that waits for a backlog has the usual timeout (R100).
    RefuseBesideBacklog,
    /// N136: an owner whose copy is not current passes a request to another region (R101).
    AskFarWithoutLease,
    /// N137: the system partition has no leases (R102).
    LeaveSystemUnleased,
    /// N138: a published message is sent only once (R103).
    SendMessagesOnce,
    /// N139: a write that was sent to the primary still waits for it when its node is isolated (R104).
    AwaitPrimaryInIsolation,
    /// N140: an owner that fetches a forwarded write gets no report of it (R105).
    FetchWithoutReports,
    /// N141: a primary stays although its copy is far behind (R106).
    LeadFromBehind,
    /// N142: a primary runs requests whose node may have become isolated since it sent them (R107).
    RunAbandonedRequests,
    /// N143: a push names only the writes that its writer has seen without a gap (R70).
    StopAtGaps,
    /// N144: a referee that lacks a write of any key counts no list (R57).
    CountOnlyIfComplete,
    /// N145: a primary hands over to a member whose backlog the other voters lack (R99).
    HandOverToBacklog,
    /// N146: a copy is current only when it has all writes of a giver's latest snapshot (R108).
    AwaitLatestSnapshot,
    /// N147: a late message does not wait for the messages that were published before it (R109).
    IgnoreCauses,
    /// N148: a node that has just woken delivers its own messages at once (R110).
    DeliverOwnAtOnce,
    /// N149: only its publisher sends a message (R111).
    RelayNothing,
}
