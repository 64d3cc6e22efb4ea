//! Proves that the simulator finds bugs: with a rule broken in every node some seed must fail, and
//! the same seed must hold with the rule kept (PROTOCOL section 13).
//!
//! Each seed is a squall: a shorter storm with more requests and more crashes. The rule for
//! dropping copies has its own seeds, in which members come and go. Mutations that the simulator
//! cannot catch, or catches too seldom, are listed with the reason and with the partition test that
//! catches them.

use std::collections::BTreeSet;

use netdb_store::InjectedFault;

use crate::plan::Profile;
use crate::search::{Catch, search};
use crate::{hold, number_from_env, on_all_cores};

/// Mutations that must be caught, each with the seed that caught it last.
const CAUGHT: [(InjectedFault, u64); 27] = [
    (InjectedFault::ReuseActorAfterCrash, 0),
    (InjectedFault::ReuseActorAfterDiskLoss, 0),
    (InjectedFault::PushClaimsItsContext, 0),
    (InjectedFault::PushWithoutSiblings, 0),
    (InjectedFault::ClientContextEntersClock, 14),
    (InjectedFault::DeltaCoversWholeClock, 1),
    (InjectedFault::DeltaOfTwoSnapshots, 0),
    (InjectedFault::MergeDropsLosers, 0),
    (InjectedFault::LogLiveDotsOnly, 3),
    (InjectedFault::ForgottenDotsAreVoid, 0),
    (InjectedFault::DeleteWithoutDot, 0),
    (InjectedFault::PruneDeadActors, 0),
    (InjectedFault::CommitClockBeforeRows, 12),
    (InjectedFault::ReuseActorAfterDrop, 0),
    (InjectedFault::CloseWithoutFreeze, 12),
    (InjectedFault::StripUpToMaximum, 2),
    (InjectedFault::FillUpToMaximum, 0),
    (InjectedFault::FullSyncWithoutRows, 0),
    (InjectedFault::LiveSetOfDigestOnly, 2),
    (InjectedFault::MergeClockBeforeRows, 0),
    (InjectedFault::AcceptStaleWholeClock, 0),
    (InjectedFault::FullSyncRowsBeforeEnd, 16),
    (InjectedFault::DeltaSplitsKey, 3),
    (InjectedFault::TakeOverSumsTooEarly, 43),
    (InjectedFault::WriteMissesArrivingRows, 25),
    (InjectedFault::DeleteClaimsUnseenWrites, 332),
    (InjectedFault::DeleteRangeTooEarly, 1),
];

/// A mutation that the simulator need not catch.
struct Missed {
    mutation: InjectedFault,
    why: &'static str,
    /// The partition test that catches it.
    story: &'static str,
}

const MISSED: [Missed; 7] = [
    Missed {
        mutation: InjectedFault::ExpiryRemovesSiblings,
        why: "no request can give a value an end",
        story: "n21_an_ending_version_takes_no_sibling_along",
    },
    Missed {
        mutation: InjectedFault::VoidDotsFirst,
        why: "all void dots are of closed actors, and nothing replaced them",
        story: "n24_voids_come_last",
    },
    Missed {
        mutation: InjectedFault::AcceptStaleFullSync,
        why: "the first piece must come when the next life has its streams: one seed in thousands",
        story: "n27_a_full_sync_for_an_earlier_opening_is_refused",
    },
    Missed {
        mutation: InjectedFault::AcceptStaleDelta,
        why: "it takes a lost delete, a write concurrent with it, and a late answer: one seed in hundreds",
        story: "n29_a_delta_for_an_earlier_opening_is_refused",
    },
    Missed {
        mutation: InjectedFault::AdditionReplacesBase,
        why: "numbers begin from nothing there",
        story: "n36_an_addition_leaves_what_it_is_added_to",
    },
    Missed {
        mutation: InjectedFault::TakeOverSumsOfOthers,
        why: "two nodes must add after all was calm for long, and before they hear of each other",
        story: "n38_sums_of_other_nodes_stay",
    },
    Missed {
        mutation: InjectedFault::IgnoreFormerReplicas,
        why: "every member holds everything there",
        story: "n39_who_still_holds_a_copy_counts",
    },
];

#[test]
fn every_broken_rule_is_caught() {
    let mut mutations = CAUGHT.to_vec();
    mutations.extend(MISSED.iter().map(|missed| (missed.mutation, 0)));
    let mut sorted: Vec<_> = mutations.iter().map(|(mutation, _)| *mutation).collect();
    sorted.sort();
    assert_eq!(
        sorted,
        InjectedFault::all(),
        "each mutation is in one of the lists"
    );
    // A longer search also tries the mutations that the short search misses.
    if number_from_env("NETDB_SIM_MUTATION_SEEDS").is_none() {
        mutations.truncate(CAUGHT.len());
    }
    if let Ok(only) = std::env::var("NETDB_SIM_MUTATION") {
        mutations.retain(|(it, _)| format!("{it:?}") == only || it.counterexample() == only);
    }
    let catches = on_all_cores(&mutations, |&(mutation, seed)| {
        search(&Profile::squall(Some(mutation)), seed, |_| true)
    });
    println!("mutation | rule | seed | caught by | as");
    let (mut seeds, mut missed) = (BTreeSet::new(), Vec::new());
    for ((mutation, _), catch) in mutations.iter().zip(catches) {
        if let Some(catch) = catch {
            tell(*mutation, &catch);
            seeds.insert(catch.seed);
        } else if let Some(Missed { why, story, .. }) =
            MISSED.iter().find(|missed| missed.mutation == *mutation)
        {
            println!("{mutation:?} | {} | - | {story} | {why}", mutation.rule());
        } else {
            missed.push(mutation);
        }
    }
    assert!(missed.is_empty(), "not caught: {missed:?}");
    // The same seeds must hold when the rules are kept.
    if !seeds.is_empty() {
        hold("squall", &Profile::squall(None), seeds);
    }
}

/// Prints a row of the table.
fn tell(mutation: InjectedFault, catch: &Catch) {
    let what: String = catch.what.replace('\n', " ").chars().take(90).collect();
    let (rule, seed, invariant) = (mutation.rule(), catch.seed, catch.invariant);
    println!("{mutation:?} | {rule} | {seed} | {invariant} | {what}");
}

/// A node that drops its copy after asking the owners, before all have confirmed that they have its
/// writes, loses writes (R20). Two checks must see that: the check at the moment of dropping, and
/// the checks of what clients lose.
#[test]
fn dropping_on_hope_is_caught() {
    let mutation = InjectedFault::DropUnconfirmedCopy;
    for (drops_watched, seed) in [(true, 0), (false, 10)] {
        let profile = |mutation| Profile {
            drops_watched,
            ..Profile::resharding(mutation)
        };
        let catch = search(&profile(Some(mutation)), seed, |_| true);
        let catch = catch.unwrap_or_else(|| panic!("not caught: {mutation:?}"));
        tell(mutation, &catch);
        hold("resharding", &profile(None), [catch.seed]);
    }
}
