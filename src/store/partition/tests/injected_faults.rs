//! The faults that tests inject: their catalogue, and the code of those that take more than a
//! condition. See [`InjectedFault`]; the product does not contain this file.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Dot, DotSet, Entry, VersionVector};
use netdb_core::object::{Object, Row, Version, Versions};

use super::dead_actors::promises::Closings;
use super::merge::merge;
use super::writer::issue::Planned;
use super::{Advance, Options, Partition};
use super::{DeadActors, Rows};
use crate::engine::Batch;
use crate::exchange::{Cover, Delta, Digest};
use crate::injected_fault::InjectedFault;
use crate::partition::DeltaAnswer;

impl InjectedFault {
    /// Each fault with its counterexample on the protocol page and the rule that it breaks.
    const CATALOGUE: [(Self, &'static str, &'static str); 138] = [
        (Self::ReuseActorAfterCrash, "N01", "R1"),
        (Self::ReuseActorAfterDiskLoss, "N01w", "R1"),
        (Self::PushClaimsItsContext, "N02", "R2"),
        (Self::PushWithoutSiblings, "N03", "R3"),
        (Self::ClientContextEntersClock, "N04", "R4"),
        (Self::DeltaCoversWholeClock, "N05", "R5"),
        (Self::DeltaOfTwoSnapshots, "N07", "R7"),
        (Self::MergeDropsLosers, "N08", "R15"),
        (Self::LogLiveDotsOnly, "N09", "R9"),
        (Self::ForgottenDotsAreVoid, "N10", "R10"),
        (Self::DeleteWithoutDot, "N11", "R11"),
        (Self::PruneDeadActors, "N12", "R12"),
        (Self::CommitClockBeforeRows, "N14", "R13"),
        (Self::DropUnconfirmedCopy, "N15", "R20"),
        (Self::ReuseActorAfterDrop, "N16", "R1"),
        (Self::CloseWithoutFreeze, "N17", "R19"),
        (Self::StripUpToMaximum, "N19", "R14"),
        (Self::FillUpToMaximum, "N20", "R14"),
        (Self::ExpiryRemovesSiblings, "N21", "R22"),
        (Self::FullSyncWithoutRows, "N22", "R16"),
        (Self::LiveSetOfDigestOnly, "N23", "R16"),
        (Self::VoidDotsFirst, "N24", "R18"),
        (Self::MergeClockBeforeRows, "N26", "R8"),
        (Self::AcceptStaleFullSync, "N27", "R16"),
        (Self::AcceptStaleWholeClock, "N28", "R17"),
        (Self::AcceptStaleDelta, "N29", "R17"),
        (Self::FullSyncRowsBeforeEnd, "N33", "R16"),
        (Self::DeltaSplitsKey, "N34", "R6"),
        (Self::AdditionReplacesBase, "N36", "R23"),
        (Self::TakeOverSumsTooEarly, "N37", "R27"),
        (Self::TakeOverSumsOfOthers, "N38", "R27"),
        (Self::IgnoreFormerReplicas, "N39", "R27"),
        (Self::WriteMissesArrivingRows, "N40", "R16"),
        (Self::DeleteClaimsUnseenWrites, "N41", "R14"),
        (Self::DeleteRangeTooEarly, "N42", "R28"),
        (Self::GiveBackWithoutAsking, "N45", "R31"),
        (Self::SkipLateEntries, "N46", "R32"),
        (Self::AnswerBeforeCommit, "N48", "R34"),
        (Self::ApplyBeforeCommit, "N49", "R34"),
        (Self::ApplyWriteByWrite, "N50", "R35"),
        (Self::NeverRemind, "N51", "R36"),
        (Self::RepeatWithoutTicket, "N52", "R37"),
        (Self::RepeatBeyondLog, "N53", "R37"),
        (Self::KeepVoteAfterLoss, "N54", "R38"),
        (Self::ConfirmUnforced, "N85", "R64"),
        (Self::TrustCopiedLog, "N86", "R64"),
        (Self::AnswerBeforeVisible, "N55", "R39"),
        (Self::MergeAheadOfLog, "N56", "R40"),
        (Self::NeverFlush, "N57", "R41"),
        (Self::CutOutOfStep, "N58", "R42"),
        (Self::EvictWinnerOnly, "N59", "R43"),
        (Self::EvictOnlyWhole, "N60", "R44"),
        (Self::HideConcurrentWrites, "N61", "R45"),
        (Self::TakeOverUnasked, "N62", "R46"),
        (Self::DecideWithoutOwnWrites, "N63", "R47"),
        (Self::IgnoreHome, "N64", "R48"),
        (Self::IgnoreRoundTrips, "N65", "R49"),
        (Self::EvictAbsentRegion, "N66", "R50"),
        (Self::AwaitFarOwners, "N67", "R51"),
        (Self::PromiseWithoutClocks, "N68", "R53"),
        (Self::CountFromReceipt, "N69", "R52"),
        (Self::ExcuseAfterStart, "N70", "R55"),
        (Self::ExcuseAlone, "N71", "R54"),
        (Self::ExcuseUnreachable, "N72", "R54"),
        (Self::LeaveOverlaps, "N73", "R57"),
        (Self::ForgetFormerOwners, "N74", "R56"),
        (Self::RunWithdrawnWrites, "N75", "R58"),
        (Self::AnswerNeedlessDeletion, "N76", "R54"),
        (Self::CountStandIns, "N77", "R54"),
        (Self::PublishBeforeVisible, "N78", "R39"),
        (Self::ForgiveAtOnce, "N79", "R59"),
        (Self::KeepSuspicion, "N80", "R59"),
        (Self::TrustCopiesAtStart, "N81", "R60"),
        (Self::HideIncompleteCopies, "N82", "R53"),
        (Self::SkipFetchedWrites, "N83", "R57"),
        (Self::SettleInSilence, "N84", "R57"),
        (Self::KeepFirstRuns, "N87", "R61"),
        (Self::RepeatPushes, "N88", "R62"),
        (Self::StartWithoutFormerOwners, "N89", "R56"),
        (Self::AwaitClosedLink, "N90", "R63"),
        (Self::ReportOnlyToAsker, "N91", "R65"),
        (Self::StampEachWrite, "N92", "R66"),
        (Self::SplitBundles, "N93", "R66"),
        (Self::CountStalledTime, "N94", "R67"),
        (Self::IgnoreNewStreams, "N95", "R68"),
        (Self::StampByWallClock, "N96", "R69"),
        (Self::ReviewBundles, "N97", "R69"),
        (Self::RefereeByArrival, "N98", "R70"),
        (Self::JudgeBesideDecision, "N99", "R57"),
        (Self::CountLosers, "N100", "R57"),
        (Self::KeepInconsistentTurns, "N101", "R71"),
        (Self::ReadPastSnapshots, "N102", "R72"),
        (Self::OvertakeRanges, "N103", "R73"),
        (Self::OvertakePushes, "N104", "R74"),
        (Self::BlameAfterAbsence, "N105", "R75"),
        (Self::TrustEarlierRun, "N106", "R76"),
        (Self::TrustAnyReferee, "N107", "R77"),
        (Self::RefuseWithoutLinks, "N108", "R78"),
        (Self::ShunStallingVoters, "N109", "R59"),
        (Self::CountListInCopy, "N110", "R57"),
        (Self::RewriteSiblingsAnywhere, "N111", "R79"),
        (Self::ForwardWritesOfOwners, "N112", "R80"),
        (Self::PullFromLatePeers, "N113", "R81"),
        (Self::AwaitOwnCopy, "N114", "R82"),
        (Self::ForgetCounts, "N115", "R83"),
        (Self::AskIsolatedOwners, "N116", "R84"),
        (Self::IgnoreCongestion, "N117", "R85"),
        (Self::ReviewWithdrawnRuns, "N118", "R86"),
        (Self::KeepCountedItems, "N119", "R97"),
        (Self::SkipMissingKeys, "N120", "R87"),
        (Self::MergeExpiries, "N121", "R88"),
        (Self::BeginLifetimeAtRequest, "N123", "R89"),
        (Self::PersistWhenSwept, "N124", "R90"),
        (Self::CountAcrossExpiry, "N125", "R91"),
        (Self::SweepStaleCopies, "N126", "R92"),
        (Self::KeepChosenOwner, "N127", "R93"),
        (Self::KeepFirstReport, "N128", "R94"),
        (Self::SettleAfterWriter, "N129", "R95"),
        (Self::ForgetPages, "N130", "R96"),
        (Self::MergeTypes, "N131", "R98"),
        (Self::HideElements, "N132", "R97"),
        (Self::OrderUnreviewedWrites, "N133", "R97"),
        (Self::OutrunFollowers, "N134", "R99"),
        (Self::RefuseBesideBacklog, "N135", "R100"),
        (Self::AskFarWithoutLease, "N136", "R101"),
        (Self::LeaveSystemUnleased, "N137", "R102"),
        (Self::SendMessagesOnce, "N138", "R103"),
        (Self::AwaitPrimaryInIsolation, "N139", "R104"),
        (Self::FetchWithoutReports, "N140", "R105"),
        (Self::LeadFromBehind, "N141", "R106"),
        (Self::RunAbandonedRequests, "N142", "R107"),
        (Self::StopAtGaps, "N143", "R70"),
        (Self::CountOnlyIfComplete, "N144", "R57"),
        (Self::HandOverToBacklog, "N145", "R99"),
        (Self::AwaitLatestSnapshot, "N146", "R108"),
        (Self::IgnoreCauses, "N147", "R109"),
        (Self::DeliverOwnAtOnce, "N148", "R110"),
        (Self::RelayNothing, "N149", "R111"),
    ];

    /// The faults of partitions that the simulator's keys can show, in the order of the catalogue.
    /// N61 takes a large set. N15 and the others from N45 on break rules of nodes.
    pub fn all() -> Vec<Self> {
        let faults = Self::CATALOGUE.iter().map(|(fault, _, _)| *fault);
        faults
            .filter(|fault| {
                *fault != Self::DropUnconfirmedCopy && *fault < Self::GiveBackWithoutAsking
            })
            .collect()
    }

    /// The counterexample on the protocol page, such as `N37`.
    pub fn counterexample(self) -> &'static str {
        Self::CATALOGUE[self as usize].1
    }

    /// The rule that the fault breaks, such as `R27`.
    pub fn rule(self) -> &'static str {
        Self::CATALOGUE[self as usize].2
    }
}

/// N01, N01w and N16: every incarnation of this node gets the same actor.
pub(super) fn reused(actor: ActorId, options: &Options, clock: &Clock) -> ActorId {
    let reuses = options.breaks(InjectedFault::ReuseActorAfterCrash)
        || clock.is_empty()
            && (options.breaks(InjectedFault::ReuseActorAfterDiskLoss)
                || options.breaks(InjectedFault::ReuseActorAfterDrop));
    if reuses {
        ActorId {
            incarnation: 0,
            ..actor
        }
    } else {
        actor
    }
}

impl Partition {
    /// N33: applies the rows of a piece at once.
    pub(super) fn apply_before_end(&mut self, rows: &[(Bytes, Row)]) {
        if !self.rows.breaks(InjectedFault::FullSyncRowsBeforeEnd) {
            return;
        }
        for (key, row) in rows {
            let mut advance = Advance::new(self.rows.clock());
            let mut logged = Vec::new();
            for dot in row.versions.dots() {
                if advance.add(dot) {
                    logged.push((dot, Some(key.clone())));
                }
            }
            let remote = row.filled(&Versions::new(), |_| 0);
            let Ok(row) = self.rows.row(key) else {
                return;
            };
            let merged = merge(&self.rows, &row, &remote);
            let stripped = self.rows.strip(merged.versions, &merged.context, &advance);
            let batch = self.rows.step(vec![(key.clone(), stripped)], &[], advance);
            if batch.and_then(|batch| self.rows.commit(batch)).is_ok() {
                self.log.insert_all(&self.rows, logged);
            }
        }
    }
}

impl Rows {
    /// N02: counts all dots in a push's context as seen, whatever key they wrote.
    pub(super) fn with_claimed_context(
        &self,
        mut dots: BTreeMap<Dot, Option<Bytes>>,
        context: &VersionVector,
    ) -> BTreeMap<Dot, Option<Bytes>> {
        if self.breaks(InjectedFault::PushClaimsItsContext) {
            for (actor, n) in context.iter() {
                for n in 1..=n {
                    dots.entry(Dot { actor, n }).or_insert(None);
                }
            }
        }
        dots
    }

    /// N04: adds the dots of a client's context to the clock.
    pub(super) fn learn_from_client(
        &self,
        advance: &mut Advance<'_>,
        context: Option<&VersionVector>,
    ) {
        if self.breaks(InjectedFault::ClientContextEntersClock) {
            for (actor, n) in context.into_iter().flat_map(VersionVector::iter) {
                advance.add(Dot { actor, n });
            }
        }
    }

    /// N08: drops the versions that lose by timestamp. N26: takes the dot that comes next for one
    /// that was here before the message, and so for deleted.
    pub(super) fn merged_wrongly(&self, local: &Row, mut merged: Object) -> Object {
        if self.breaks(InjectedFault::MergeClockBeforeRows) {
            let is_known = |dot: Dot| dot.n <= self.clock().base(dot.actor) + 1;
            let versions = &mut merged.versions;
            versions.retain(|dot, _| local.versions.contains(dot) || !is_known(dot));
        }
        if self.breaks(InjectedFault::MergeDropsLosers) {
            let versions = merged.versions.iter();
            let winner = versions.max_by_key(|&(dot, version)| (version.hlc, dot));
            let winner = winner.map(|(dot, _)| dot);
            merged.versions.retain(|dot, _| Some(dot) == winner);
        }
        merged
    }

    /// N09: false for dots that are not live here, as if no peer would ask for their keys.
    pub(super) fn logs_key_of(&self, dot: Dot, key: &[u8]) -> bool {
        let is_live = || self.row(key).is_ok_and(|row| row.versions.contains(dot));
        !self.breaks(InjectedFault::LogLiveDotsOnly) || is_live()
    }

    /// N20: treats the last known write of each actor as proof of all earlier ones.
    pub(super) fn fill_up_to_maximum(&self, context: &mut VersionVector) {
        if self.breaks(InjectedFault::FillUpToMaximum) {
            context.join(&self.tops());
        }
    }

    fn tops(&self) -> VersionVector {
        let entries = self.clock().entries();
        entries.map(|(actor, entry)| (actor, entry.top())).collect()
    }

    /// N14: makes the clock durable before the rows. An error shows again when these follow.
    pub(super) fn commit_clock_before(&self, batch: &Batch) {
        if self.breaks(InjectedFault::CommitClockBeforeRows) {
            let mut clock = self.unchanged();
            clock.entries.clone_from(&batch.entries);
            clock.summary.clock = batch.summary.clock;
            let _ = self.engine().commit(&clock);
        }
    }

    /// N21: removes all versions that are older than the newest expired one.
    pub(super) fn expire_siblings(
        &self,
        versions: &mut Versions,
        is_over: impl Fn(&Version) -> bool,
    ) {
        if self.breaks(InjectedFault::ExpiryRemovesSiblings) {
            let last = versions.iter().map(|(_, version)| version);
            let last = last.filter(|version| is_over(version));
            let last = last.map(|version| version.hlc).max();
            versions.retain(|_, version| Some(version.hlc) > last);
        }
    }

    /// N12: removes dead actors of this node without holes or live versions from the clock.
    pub(super) fn prune_dead_actors(&mut self) {
        if !self.breaks(InjectedFault::PruneDeadActors) {
            return;
        }
        let mut live: BTreeSet<ActorId> = BTreeSet::new();
        let read = self.table().scan(self.clock(), |_, row| {
            live.extend(row.versions.dots().map(|dot| dot.actor));
        });
        if read.is_err() {
            return;
        }
        let dead: Vec<ActorId> = self
            .clock()
            .entries()
            .filter(|(actor, entry)| {
                let earlier = actor.node == self.actor().node && *actor != self.actor();
                earlier && entry.above().is_empty() && !live.contains(actor)
            })
            .map(|(actor, _)| actor)
            .collect();
        for actor in dead {
            self.clock_mut().set(actor, Entry::default());
            let pruned = self.engine().commit(&Batch {
                entries: vec![(actor, Entry::default())],
                ..self.unchanged()
            });
            if pruned.is_err() {
                self.committer_mut().poison();
            }
        }
    }

    /// N41: the same when several keys are deleted at once.
    pub(super) fn claim_unseen_writes(
        &self,
        dots: impl Iterator<Item = Dot>,
        writes: &mut [Planned<'_>],
    ) {
        if self.breaks(InjectedFault::DeleteClaimsUnseenWrites)
            && writes.len() > 1
            && (dots.zip(&*writes)).all(|(dot, write)| !write.kept.contains(dot))
        {
            for write in writes {
                write.written.join(&self.tops());
            }
        }
    }

    /// N10: declares forgotten dots void when a peer asks for them.
    pub(super) fn all_void(&self, digest: &Digest, missing: DotSet) -> DeltaAnswer {
        DeltaAnswer::Delta(Delta {
            partition: self.id(),
            to: digest.asker,
            base: self.clock().base_vector(),
            rows: Vec::new(),
            covers: vec![Cover {
                key: None,
                dots: missing,
            }],
            more: false,
        })
    }

    /// N05: covers dots that the delta does not carry. N28: with the last piece, covers the dots
    /// that the peer already has, too. N07: as if a write came between reading the rows and the
    /// clock.
    pub(super) fn with_false_claims(
        &self,
        mut delta: Delta,
        digest: &Digest,
        is_last: bool,
    ) -> Delta {
        if self.breaks(InjectedFault::DeltaCoversWholeClock) {
            self.claim_clock(&mut delta, &digest.clock);
        }
        if self.breaks(InjectedFault::AcceptStaleWholeClock) && is_last {
            self.claim_clock(&mut delta, &Clock::new());
        }
        if self.breaks(InjectedFault::DeltaOfTwoSnapshots) {
            let next = self.clock().base(self.actor()).saturating_add(1);
            delta.base.raise(self.actor(), next);
        }
        delta
    }

    fn claim_clock(&self, delta: &mut Delta, known: &Clock) {
        let mut covered = known.clone();
        for cover in &delta.covers {
            for dot in cover.dots.dots() {
                covered.add(dot);
            }
        }
        let rest = self.clock().minus(&covered);
        if !rest.is_empty() {
            delta.covers.push(Cover {
                key: None,
                dots: rest,
            });
        }
    }

    /// N17: also seals dead actors as soon as all replicas are known to hold the same dots.
    pub(super) fn with_unfrozen_dead(
        &self,
        known: DeadActors<'_>,
        closings: &Closings,
        mut agreed: Vec<ActorId>,
    ) -> Vec<ActorId> {
        if self.breaks(InjectedFault::CloseWithoutFreeze) {
            let all = self.clock().entries().map(|(actor, _)| actor);
            let candidates = known.interest().into_iter().chain(all);
            agreed.extend(candidates.filter(|&actor| {
                let present = closings.opening_of(actor.node).unwrap_or(self.actor());
                present.node == actor.node
                    && present != actor
                    && !self.clock().is_closed(actor)
                    && known.is_same_everywhere(actor)
            }));
        }
        agreed
    }
}
