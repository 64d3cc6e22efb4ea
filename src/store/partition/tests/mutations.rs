//! Proves that the stories work: each story fails while its rule is broken, and passes otherwise
//! (PROTOCOL section 13).

use std::panic::{self, AssertUnwindSafe};

use super::messages::arrivals;
use super::*;

type Story = fn();

/// The story that shows the effect of a broken rule.
fn story(mutation: InjectedFault) -> (&'static str, Story) {
    macro_rules! story {
        ($room:ident :: $name:ident) => {
            (stringify!($name), $room::$name as Story)
        };
    }
    match mutation {
        InjectedFault::ReuseActorAfterCrash => {
            story!(stories::n01_a_restart_after_a_lost_tail_issues_no_dot_twice)
        }
        InjectedFault::ReuseActorAfterDiskLoss => {
            story!(stories::n01w_a_restart_with_an_empty_disk_issues_no_dot_twice)
        }
        InjectedFault::PushClaimsItsContext => {
            story!(stories::n02_a_push_says_nothing_of_other_keys)
        }
        InjectedFault::PushWithoutSiblings => story!(stories::n03_a_push_carries_siblings),
        InjectedFault::ClientContextEntersClock => {
            story!(stories::n04_a_context_says_nothing_to_the_clock)
        }
        InjectedFault::DeltaCoversWholeClock => {
            story!(stories_sync::n05_a_piece_of_a_delta_covers_itself_only)
        }
        InjectedFault::DeltaOfTwoSnapshots => story!(stories_sync::n07_a_delta_is_one_snapshot),
        InjectedFault::MergeDropsLosers => story!(stories::n08_losers_of_last_write_wins_stay),
        InjectedFault::LogLiveDotsOnly => {
            story!(stories_sync::n09_a_delete_is_passed_on_by_those_who_received_it)
        }
        InjectedFault::ForgottenDotsAreVoid => {
            story!(stories_sync::n10_below_the_floor_a_delta_is_no_answer)
        }
        InjectedFault::DeleteWithoutDot => story!(stories::n11_a_delete_is_not_undone_by_a_sync),
        InjectedFault::PruneDeadActors => {
            story!(stories::n12_a_late_push_of_a_dead_actor_revives_nothing)
        }
        InjectedFault::CommitClockBeforeRows => {
            story!(stories::n14_a_crash_leaves_rows_and_clock_together)
        }
        InjectedFault::DropUnconfirmedCopy
        | InjectedFault::TakeOverUnasked
        | InjectedFault::DecideWithoutOwnWrites
        | InjectedFault::IgnoreHome
        | InjectedFault::IgnoreRoundTrips
        | InjectedFault::EvictAbsentRegion
        | InjectedFault::AwaitFarOwners
        | InjectedFault::SkipLateEntries
        | InjectedFault::AnswerBeforeVisible
        | InjectedFault::PromiseWithoutClocks
        | InjectedFault::CountFromReceipt
        | InjectedFault::ExcuseAfterStart
        | InjectedFault::ExcuseAlone
        | InjectedFault::LeaveOverlaps
        | InjectedFault::ForgetFormerOwners
        | InjectedFault::RunWithdrawnWrites
        | InjectedFault::AnswerNeedlessDeletion
        | InjectedFault::CountStandIns
        | InjectedFault::PublishBeforeVisible
        | InjectedFault::TrustCopiesAtStart
        | InjectedFault::HideIncompleteCopies
        | InjectedFault::SkipFetchedWrites
        | InjectedFault::SettleInSilence
        | InjectedFault::KeepFirstRuns
        | InjectedFault::RepeatPushes
        | InjectedFault::StartWithoutFormerOwners
        | InjectedFault::AwaitClosedLink
        | InjectedFault::ReportOnlyToAsker
        | InjectedFault::FetchWithoutReports
        | InjectedFault::LeadFromBehind
        | InjectedFault::HandOverToBacklog
        | InjectedFault::StampEachWrite
        | InjectedFault::SplitBundles
        | InjectedFault::StampByWallClock
        | InjectedFault::ReviewBundles
        | InjectedFault::RefereeByArrival
        | InjectedFault::StopAtGaps
        | InjectedFault::CountOnlyIfComplete
        | InjectedFault::JudgeBesideDecision
        | InjectedFault::CountLosers
        | InjectedFault::KeepInconsistentTurns
        | InjectedFault::ReadPastSnapshots
        | InjectedFault::OvertakeRanges
        | InjectedFault::OvertakePushes
        | InjectedFault::BlameAfterAbsence
        | InjectedFault::TrustEarlierRun
        | InjectedFault::TrustAnyReferee
        | InjectedFault::RefuseWithoutLinks
        | InjectedFault::ShunStallingVoters
        | InjectedFault::CountListInCopy
        | InjectedFault::RewriteSiblingsAnywhere
        | InjectedFault::ForwardWritesOfOwners
        | InjectedFault::PullFromLatePeers
        | InjectedFault::AwaitOwnCopy
        | InjectedFault::ForgetCounts
        | InjectedFault::AskIsolatedOwners
        | InjectedFault::IgnoreCongestion
        | InjectedFault::ReviewWithdrawnRuns
        | InjectedFault::KeepCountedItems
        | InjectedFault::SkipMissingKeys
        | InjectedFault::MergeExpiries
        | InjectedFault::MergeTypes
        | InjectedFault::HideElements
        | InjectedFault::OrderUnreviewedWrites
        | InjectedFault::OutrunFollowers
        | InjectedFault::RefuseBesideBacklog
        | InjectedFault::AskFarWithoutLease
        | InjectedFault::LeaveSystemUnleased
        | InjectedFault::SendMessagesOnce
        | InjectedFault::IgnoreCauses
        | InjectedFault::DeliverOwnAtOnce
        | InjectedFault::RelayNothing
        | InjectedFault::AwaitLatestSnapshot
        | InjectedFault::AwaitPrimaryInIsolation
        | InjectedFault::RunAbandonedRequests
        | InjectedFault::BeginLifetimeAtRequest
        | InjectedFault::PersistWhenSwept
        | InjectedFault::CountAcrossExpiry
        | InjectedFault::SweepStaleCopies
        | InjectedFault::KeepChosenOwner
        | InjectedFault::KeepFirstReport
        | InjectedFault::SettleAfterWriter
        | InjectedFault::ForgetPages
        | InjectedFault::IgnoreNewStreams
        | InjectedFault::CountStalledTime
        | InjectedFault::ForgiveAtOnce
        | InjectedFault::KeepSuspicion
        | InjectedFault::ExcuseUnreachable
        | InjectedFault::MergeAheadOfLog
        | InjectedFault::AnswerBeforeCommit
        | InjectedFault::ApplyBeforeCommit
        | InjectedFault::ApplyWriteByWrite
        | InjectedFault::NeverRemind
        | InjectedFault::NeverFlush
        | InjectedFault::EvictWinnerOnly
        | InjectedFault::EvictOnlyWhole
        | InjectedFault::CutOutOfStep
        | InjectedFault::RepeatWithoutTicket
        | InjectedFault::RepeatBeyondLog
        | InjectedFault::KeepVoteAfterLoss
        | InjectedFault::ConfirmUnforced
        | InjectedFault::TrustCopiedLog
        | InjectedFault::GiveBackWithoutAsking => unreachable!("it breaks a rule of nodes"),
        InjectedFault::ReuseActorAfterDrop => {
            story!(stories::n16_a_partition_that_comes_back_issues_no_dot_twice)
        }
        InjectedFault::CloseWithoutFreeze => {
            story!(closing::n17_nothing_is_sealed_before_all_have_frozen_it)
        }
        InjectedFault::StripUpToMaximum => story!(stories::n19_strip_forgets_nothing_above_a_gap),
        InjectedFault::FillUpToMaximum => story!(stories::n20_fill_claims_nothing_above_a_gap),
        InjectedFault::ExpiryRemovesSiblings => {
            story!(stories::n21_an_ending_version_takes_no_sibling_along)
        }
        InjectedFault::FullSyncWithoutRows => {
            story!(stories_sync::n22_a_full_sync_without_its_rows_has_no_effect)
        }
        InjectedFault::LiveSetOfDigestOnly => {
            story!(stories_sync::n23_a_full_sync_spares_what_came_meanwhile)
        }
        InjectedFault::VoidDotsFirst => story!(stories_sync::n24_voids_come_last),
        InjectedFault::MergeClockBeforeRows => {
            story!(stories_sync::n26_rows_are_filled_with_the_clock_before_the_message)
        }
        InjectedFault::AcceptStaleFullSync => {
            story!(stories_sync::n27_a_full_sync_for_an_earlier_opening_is_refused)
        }
        InjectedFault::AcceptStaleWholeClock => {
            story!(stories_sync::n28_a_whole_clock_for_an_earlier_opening_is_refused)
        }
        InjectedFault::AcceptStaleDelta => {
            story!(stories_sync::n29_a_delta_for_an_earlier_opening_is_refused)
        }
        InjectedFault::FullSyncRowsBeforeEnd => {
            story!(stories_sync::n33_rows_of_a_full_sync_take_no_effect_before_its_end)
        }
        InjectedFault::DeltaSplitsKey => story!(stories_sync::n34_a_row_brings_all_dots_of_its_key),
        InjectedFault::AdditionReplacesBase => {
            story!(stories::n36_an_addition_leaves_what_it_is_added_to)
        }
        InjectedFault::TakeOverSumsTooEarly => {
            story!(counters::n37_sums_are_taken_over_when_all_earlier_openings_are_closed)
        }
        InjectedFault::TakeOverSumsOfOthers => story!(counters::n38_sums_of_other_nodes_stay),
        InjectedFault::IgnoreFormerReplicas => story!(counters::n39_who_still_holds_a_copy_counts),
        InjectedFault::WriteMissesArrivingRows => {
            story!(arrivals::n40_a_key_shows_at_once_what_arrived)
        }
        InjectedFault::HideConcurrentWrites => {
            story!(stories::n61_a_deleted_set_keeps_a_concurrent_member)
        }
        InjectedFault::DeleteRangeTooEarly => {
            story!(stories::n42_a_range_waits_for_what_its_writer_had)
        }
        InjectedFault::DeleteClaimsUnseenWrites => {
            story!(stories::n41_deleting_many_takes_along_only_what_was_seen)
        }
    }
}

/// Runs a story with a rule broken; returns the message of the check that failed, if one did.
fn tell(story: Story, broken: Option<InjectedFault>) -> Option<String> {
    BROKEN.set(broken);
    let told = panic::catch_unwind(AssertUnwindSafe(story));
    BROKEN.set(None);
    let panic = told.err()?;
    let said = panic
        .downcast_ref::<String>()
        .cloned()
        .or_else(|| panic.downcast_ref::<&str>().map(|said| said.to_string()));
    Some(said.unwrap_or_default().replace('\n', " "))
}

/// `cargo test -p netdb-store mutations -- --nocapture` prints the table.
#[test]
fn every_broken_rule_is_caught_by_its_story() {
    let mut missed = Vec::new();
    println!("mutation | rule | caught by | as");
    let of_large_sets = [InjectedFault::HideConcurrentWrites];
    for mutation in InjectedFault::all().into_iter().chain(of_large_sets) {
        let (name, story) = story(mutation);
        assert_eq!(tell(story, None), None, "{name} fails by itself");
        match tell(story, Some(mutation)) {
            Some(said) => {
                let said: String = said.chars().take(70).collect();
                println!("{mutation:?} | {} | {name} | {said}", mutation.rule());
            }
            None => missed.push(mutation),
        }
    }
    assert!(missed.is_empty(), "not caught: {missed:?}");
}
