//! Proves that the simulator finds bugs: with a rule broken in every node some seed must fail, and
//! the same seed must hold with the rule kept (PROTOCOL section 13).
//!
//! Each seed is a squall: a shorter storm with more requests and more crashes. The rule for
//! dropping copies has its own seeds, in which members come and go. Mutations that the simulator
//! cannot catch, or catches too seldom, are listed with the reason and with the partition test that
//! catches them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};

use netdb_store::InjectedFault;

use crate::plan::{Plan, Profile};
use crate::world::{Failure, World};
use crate::{number_from_env, run};

/// Seeds per mutation in every submission, unless `NETDB_SIM_MUTATION_SEEDS` says otherwise. The
/// first ten seeds catch all but a few mutations.
const SEEDS_DEFAULT: u64 = 300;

/// Mutations that must be caught.
const CAUGHT: [InjectedFault; 27] = [
    InjectedFault::ReuseActorAfterCrash,
    InjectedFault::ReuseActorAfterDiskLoss,
    InjectedFault::PushClaimsItsContext,
    InjectedFault::PushWithoutSiblings,
    InjectedFault::ClientContextEntersClock,
    InjectedFault::DeltaCoversWholeClock,
    InjectedFault::DeltaOfTwoSnapshots,
    InjectedFault::MergeDropsLosers,
    InjectedFault::LogLiveDotsOnly,
    InjectedFault::ForgottenDotsAreVoid,
    InjectedFault::DeleteWithoutDot,
    InjectedFault::PruneDeadActors,
    InjectedFault::CommitClockBeforeRows,
    InjectedFault::ReuseActorAfterDrop,
    InjectedFault::CloseWithoutFreeze,
    InjectedFault::StripUpToMaximum,
    InjectedFault::FillUpToMaximum,
    InjectedFault::FullSyncWithoutRows,
    InjectedFault::LiveSetOfDigestOnly,
    InjectedFault::MergeClockBeforeRows,
    InjectedFault::AcceptStaleWholeClock,
    InjectedFault::FullSyncRowsBeforeEnd,
    InjectedFault::DeltaSplitsKey,
    InjectedFault::TakeOverSumsTooEarly,
    InjectedFault::WriteMissesArrivingRows,
    InjectedFault::DeleteClaimsUnseenWrites,
    InjectedFault::DeleteRangeTooEarly,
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

/// How a mutation was caught.
struct Catch {
    seed: u64,
    invariant: &'static str,
    what: String,
}

/// Runs a seed with a rule broken. Returns the failure, if there was one.
fn broken(seed: u64, profile: &Profile) -> Option<Catch> {
    let run = || World::new(Plan::draw(seed, profile)).run();
    let (invariant, what) = match catch_unwind(AssertUnwindSafe(run)) {
        Ok(Ok(_)) => return None,
        Ok(Err(Failure {
            invariant, what, ..
        })) => (invariant, what),
        Err(panic) => {
            let said = panic.downcast_ref::<String>().cloned();
            let said = said.or(panic.downcast_ref::<&str>().map(|said| said.to_string()));
            ("no_assertion_fails", said.unwrap_or_default())
        }
    };
    Some(Catch {
        seed,
        invariant,
        what,
    })
}

/// Finds the first seed that catches each of `mutations`, on all cores.
fn search(mutations: &[InjectedFault], seeds: u64) -> Vec<(InjectedFault, Option<Catch>)> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let next = AtomicUsize::new(0);
    let work = || {
        let mut found = Vec::new();
        while let Some(&mutation) = mutations.get(next.fetch_add(1, Ordering::Relaxed)) {
            let profile = Profile::squall(Some(mutation));
            let caught = (0..seeds).find_map(|seed| broken(seed, &profile));
            found.push((mutation, caught));
        }
        found
    };
    let mut found: Vec<_> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().expect("a worker"))
            .collect()
    });
    found.sort_by_key(|(mutation, _)| *mutation);
    found
}

#[test]
fn every_broken_rule_is_caught() {
    let seeds = number_from_env("NETDB_SIM_MUTATION_SEEDS");
    let mut mutations = CAUGHT.to_vec();
    mutations.extend(MISSED.iter().map(|missed| missed.mutation));
    let mut sorted = mutations.clone();
    sorted.sort();
    assert_eq!(
        sorted,
        InjectedFault::all(),
        "each mutation is in one of the lists"
    );
    // A longer search also tries the mutations that the short search misses.
    if seeds.is_none() {
        mutations.truncate(CAUGHT.len());
    }
    let only = std::env::var("NETDB_SIM_MUTATION").ok();
    let is_meant = |mutation: &InjectedFault| {
        let names = [
            format!("{mutation:?}"),
            mutation.counterexample().to_owned(),
        ];
        only.iter().all(|only| names.contains(only))
    };
    mutations.retain(is_meant);
    println!("mutation | rule | seed | caught by | as");
    let mut caught = Vec::new();
    for (mutation, catch) in search(&mutations, seeds.unwrap_or(SEEDS_DEFAULT)) {
        if let Some(catch) = catch {
            tell(mutation, &catch, &Profile::squall(None));
            caught.push(mutation);
        }
    }
    for Missed {
        mutation,
        why,
        story,
    } in MISSED.iter().filter(|m| !caught.contains(&m.mutation))
    {
        println!("{mutation:?} | {} | - | {story} | {why}", mutation.rule());
    }
    let mut missed = CAUGHT.to_vec();
    missed.retain(|mutation| is_meant(mutation) && !caught.contains(mutation));
    assert!(missed.is_empty(), "not caught: {missed:?}");
}

/// Prints a row of the table. The same seed must hold when the rule is kept.
fn tell(mutation: InjectedFault, catch: &Catch, kept: &Profile) {
    let Catch {
        seed,
        invariant,
        what,
    } = catch;
    let what: String = what.replace('\n', " ").chars().take(90).collect();
    let rule = mutation.rule();
    println!("{mutation:?} | {rule} | {seed} | {invariant} | {what}");
    let kept = run(*seed, kept);
    assert!(kept.is_ok(), "seed {seed} fails by itself: {kept:?}");
}

/// A node that drops its copy after asking the owners, before all have confirmed that they have its
/// writes, loses writes (R20). Two checks must see that: the check at the moment of dropping, and
/// the checks of what clients lose.
#[test]
fn dropping_on_hope_is_caught() {
    let mutation = InjectedFault::DropUnconfirmedCopy;
    let seeds = number_from_env("NETDB_SIM_MUTATION_SEEDS").unwrap_or(SEEDS_DEFAULT);
    for drops_watched in [true, false] {
        let profile = |mutation| Profile {
            drops_watched,
            ..Profile::resharding(mutation)
        };
        let broken_rule = profile(Some(mutation));
        let caught = (0..seeds).find_map(|seed| broken(seed, &broken_rule));
        let catch = caught.unwrap_or_else(|| panic!("not caught: {mutation:?}"));
        tell(mutation, &catch, &profile(None));
    }
}
