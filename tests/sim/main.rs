//! The simulator: whole nodes on virtual time under seeded faults.
//!
//! One seed is one run, and the same seed gives the same run on every machine. A run has two
//! phases. In the weather, messages are lost, delayed and doubled, the network splits and nodes
//! crash. In the calm, everything must heal within a bounded virtual time. In a storm, disks also
//! lose data, links fail one way, processes stall, clocks jump, members leave and return, and
//! messages arrive very late; some storms have short dot logs, small messages and rare syncs. A
//! squall is a shorter and denser storm. In resharding weather, members join, leave, return, are
//! removed, evicted and replaced, several at once and with rosters that differ. With slow disks,
//! all processes are killed at once. In most profiles each node uses its own clock, because only expiry
//! and the search for the first run of a repeated write (R61) may depend on the agreed time.
//!
//! In the profile `queues`, clients are producers and workers (`clients::jobs`). In `marks` they
//! set bits, add places and let fields expire (`clients::marks`). In `decisions` only a majority
//! decides, and counters and a bank must be linearizable (`clients::ledger`).
//!
//! `canaries` has short stories in which a rule of decisions is broken, and `eviction` those of a cache.
//! `one_redis` has clients whose commands go to changing nodes, and the stories of the leases. In its
//! profile `strikes`, no command may fail or wait long while one node has a fault.
//! `regions` has stories and seeds with regions that are slow, cut off and lost.
//! `room` runs nodes without SWIM, for the transcripts and the samples of the log.
//!
//! Other clients write and delete keys and hash fields, with and without a context, delete the whole hash
//! or all keys of a partition, and add to numbers. A set member is a field without a value.
//!
//! ```text
//! cargo test -p netdb-sim --test sim                                       # the seeds of every submission
//! NETDB_SIM_SEEDS=10000 cargo test --profile measure -p netdb-sim --test sim -- --nocapture   # the long run
//! NETDB_SIM_SEED=42 cargo test -p netdb-sim --test sim storm -- --nocapture           # one seed again
//! NETDB_SIM_SEED=42 NETDB_SIM_TELL=1 cargo test -p netdb-sim --test sim storm -- --nocapture  # what happens
//! NETDB_SIM_MUTATION_SEEDS=2000 cargo test --profile measure -p netdb-sim --test sim broken_rule -- --nocapture
//! NETDB_SIM_MUTATION=TakeOverSumsTooEarly cargo test -p netdb-sim --test sim broken_rule -- --nocapture   # one
//! ```
//!
//! The last two commands search for seeds that expose broken protocol rules (`mutations`). Each
//! submission must catch most of them. `NETDB_SIM_MUTATION` takes the name of an `InjectedFault` or
//! of its counterexample on the protocol page, such as `N37`.

mod canaries;
mod clients;
mod eviction;
mod invariants;
mod mutations;
mod one_redis;
mod plan;
mod reboots;
mod regions;
mod room;
mod search;
mod world;

#[path = "../checker/mod.rs"]
mod checker;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use clients::ledger::LedgerUse;
use netdb_core::placement::SplitRule;
use netdb_store::InjectedFault;
use plan::{Disk, Fault, Plan, Profile, Step};
use search::is_seen;
use world::{Failure, Report, World};

/// The allocator of the program: simulated nodes allocate as much.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Seeds of each profile per submission, unless `NETDB_SIM_SEEDS` says otherwise. A profile with
/// rare events goes on until it has met them all.
const STORM_SEEDS: u64 = 12;
const WEATHER_SEEDS: u64 = 3;
const SQUALL_SEEDS: u64 = 10;
const RESHARDING_SEEDS: u64 = 6;
const STREAMS_SEEDS: u64 = 8;
const QUEUES_SEEDS: u64 = 3;
const DECISIONS_SEEDS: u64 = 12;

/// Few, because each writes and opens real files.
const JOURNALS_SEEDS: u64 = 4;
const MARKS_SEEDS: u64 = 6;
const CLOCKS_SEEDS: u64 = 4;
const SLOW_DISKS_SEEDS: u64 = 3;

/// While a rare event is missing, so many more seeds run at a time, up to a few minutes of them.
const MORE_SEEDS: u64 = 4;
const RARE_SEEDS_MAX: u64 = 600;

/// For each profile, the seeds that met its rarest events last. They run before the search for such seeds.
const RARE_SEEDS: [(&str, &[u64]); 4] = [
    ("storm", &[21, 33, 78, 179, 611]),
    ("resharding", &[7, 8]),
    ("queues on 3", &[3, 4, 14, 16, 38]),
    ("queues on 5", &[3, 12, 18, 19, 20]),
];

/// Rare events that the storms must have met; otherwise the seeds prove less than they seem to.
/// Checked only for runs with enough seeds. Some events are too rare to demand, like a late dot
/// that a replica refused because its actor was frozen: one squall in a thousand.
const SOMETIMES: [&str; 30] = [
    "conditional write of a group",
    "side that founded a group",
    "full sync",
    "sync that fetched something",
    "answer to an earlier life",
    "write that left a sibling",
    "request that too few replicas answered",
    "graceful leave",
    "disk that forgot",
    "write whose every copy was destroyed",
    "piece out of order",
    "push that came before what it replaced",
    "several pushes in one frame",
    "context of a write that had not come yet",
    "hole in a clock",
    "dead actor that was closed",
    "void dots that were passed on",
    "dot log cut at its bound",
    "delta in several pieces",
    "full sync in several pieces",
    "full sync that went on after a loss",
    "full sync that its source forgot",
    "crash in the middle of a full sync",
    "crash of a node that was catching up",
    "pause that outlasted suspicion",
    "conditional write that did nothing",
    "number that several nodes added to",
    "write that waited for a member to be met",
    "several keys that were deleted together",
    "range that was deleted as one write",
];

/// Rare events that the seeds of the resharding profile must have met.
const SOMETIMES_RESHARDING: [&str; 14] = [
    "member that joined under load",
    "member that left",
    "member that left by force",
    "member that was removed",
    "member that was evicted",
    "member that was replaced",
    "member that came back after it was gone",
    "orphan that was dropped",
    "write of a stand-in that its owner got",
    "write that a former owner accepted",
    "forward that was refused",
    "rosters that differed for long",
    "transfer that went on after a crash",
    "number of replicas that changed",
];

fn number_from_env(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Whether runs print each step. Failing runs are then not shrunk.
fn telling() -> bool {
    std::env::var_os("NETDB_SIM_TELL").is_some()
}

fn seeds(default: u64) -> std::ops::Range<u64> {
    let count = number_from_env("NETDB_SIM_SEEDS");
    match number_from_env("NETDB_SIM_SEED") {
        Some(first) => first..first + count.unwrap_or(1),
        None => 0..count.unwrap_or(default),
    }
}

fn run(seed: u64, profile: &Profile) -> Result<Report, Failure> {
    World::new(Plan::draw(seed, profile)).run()
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Applies `each` to every item, on all cores; returns the results in the order of the items.
fn on_all_cores<I: Sync, R: Send>(items: &[I], each: impl Fn(&I) -> R + Sync) -> Vec<R> {
    let (next, results) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    let work = || {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(result) = items.get(at).map(&each) else {
                return;
            };
            results.lock().unwrap().insert(at, result);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..cores() {
            scope.spawn(work);
        }
    });
    results.into_inner().unwrap().into_values().collect()
}

/// Runs the seeds of a profile. Shrinks the first failing run and panics with its steps. Returns the
/// rare events that were met, each with a seed that met it.
fn hold(
    name: &str,
    profile: &Profile,
    seeds: impl IntoIterator<Item = u64>,
) -> BTreeMap<&'static str, u64> {
    let began = Instant::now();
    let (mut reports, mut met) = (Vec::new(), BTreeMap::new());
    let stories = std::env::var_os("NETDB_SIM_STORIES");
    let results = on_all_cores(&Vec::from_iter(seeds), |&seed| (seed, run(seed, profile)));
    for (seed, failure) in results
        .iter()
        .filter_map(|(s, r)| Some((s, r.as_ref().err()?)))
    {
        let Failure {
            at,
            invariant,
            what,
        } = failure;
        let what: String = what.chars().take(200).collect();
        println!("{name}: seed {seed} failed at {at:?}: {invariant}: {what}");
        if stories.is_some() {
            let mut world = World::new(Plan::draw(*seed, profile));
            world.keep_story(&format!("{name}-{seed}"));
            world.tell(|world| format!("{failure:?} in {:?}", world.plan.profile));
            let _ = world.run();
        }
    }
    for (seed, result) in results {
        match result {
            Ok(report) => {
                met.extend(report.met.iter().map(|event| (*event, seed)));
                reports.push(report);
            }
            Err(failure) => {
                assert!(
                    !telling() && stories.is_none(),
                    "seed {seed} failed: {failure:?}"
                );
                let shrunk = plan::shrink::shrink(Plan::draw(seed, profile));
                panic!("{}", plan::shrink::story(name, seed, &failure, &shrunk));
            }
        }
    }
    let mut healed: Vec<Duration> = reports.iter().map(|report| report.healed_after).collect();
    healed.sort();
    let hours: f64 = reports
        .iter()
        .map(|report| report.lasted.as_secs_f64() / 3600.0)
        .sum();
    println!(
        "{name}: {} seeds held, {hours:.1} virtual hours in {:.1} s; {} acknowledged writes, \
         0 lost, 0 revived, {} destroyed with every copy; healed after {:?} p50, {:?} at most",
        reports.len(),
        began.elapsed().as_secs_f64(),
        reports
            .iter()
            .map(|report| report.acknowledged)
            .sum::<usize>(),
        reports.iter().map(|report| report.destroyed).sum::<usize>(),
        healed[healed.len() / 2],
        healed.last().copied().unwrap_or_default(),
    );
    met
}

/// Like [`hold`], and all these events must be met if there were enough seeds. Any change of the code
/// moves a rare event to other seeds, so further ones run until all are met.
fn hold_and_meet(name: &str, profile: &Profile, enough: u64, sometimes: &[&str]) {
    let mut met = hold(name, profile, seeds(enough));
    let mut count = seeds(enough).count() as u64;
    if count < enough {
        return;
    }
    for (_, rare) in RARE_SEEDS.iter().filter(|(of, _)| *of == name) {
        met.extend(hold(name, profile, rare.iter().copied()));
    }
    let missing = Vec::from_iter(sometimes.iter().filter(|event| !met.contains_key(*event)));
    for event in missing {
        while !met.contains_key(event) {
            assert!(count < RARE_SEEDS_MAX, "never met: {event}");
            met.extend(hold(name, profile, count..count + MORE_SEEDS));
            count += MORE_SEEDS;
        }
        println!("{name}: remember seed {} for: {event}", met[event]);
    }
}

#[test]
fn weather_then_calm() {
    hold("weather", &Profile::weather(), seeds(WEATHER_SEEDS));
}

#[test]
fn storm_then_calm() {
    hold_and_meet("storm", &Profile::storm(), STORM_SEEDS, &SOMETIMES);
}

#[test]
fn resharding_then_calm() {
    hold_and_meet(
        "resharding",
        &Profile::resharding(None),
        RESHARDING_SEEDS,
        &SOMETIMES_RESHARDING,
    );
}

/// In the first seed, the roster changes while a forwarded write is held. In the second, two new nodes
/// are cut off from their seeds, and their clients' contexts name an actor that they do not know. In the
/// last two, a context names the actor of a node and of a group on the other side of a split.
#[test]
fn changes_of_members_leave_no_write_held_and_close_no_living_actor() {
    hold(
        "resharding",
        &Profile::resharding(None),
        [184, 274, 838, 874],
    );
}

/// No member has a complete copy of some partitions. Their first owners once took minutes to learn that.
#[test]
fn a_partition_without_a_complete_copy_soon_gets_one() {
    hold("resharding", &Profile::resharding(None), [547]);
}

#[test]
fn queues_then_calm() {
    let sometimes = [
        "request that was repeated under its ticket",
        "claim that its node gave up",
        "script whose draft was thrown away",
    ];
    // Only with five nodes is it likely that an owner whose clock has jumped makes a forwarded write
    // and is cut off. Real nodes agree on the time, and R61 relies on that.
    for (nodes, agreeing) in [(3, false), (5, true)] {
        let profile = Profile {
            agreeing,
            ..Profile::queues(nodes, None)
        };
        hold_and_meet(
            &format!("queues on {nodes}"),
            &profile,
            QUEUES_SEEDS,
            &sometimes,
        );
    }
}

#[test]
fn decisions_then_calm() {
    let sometimes = [
        "request that was repeated under its ticket",
        "decision that found no majority",
        "decision whose result is unknown",
        "primary that was given up for its silence",
        "primary that stepped down without a majority",
        "voter that had to be admitted anew",
        "majority that may have lost entries",
        "member that left",
        "member that was removed",
        "member that was replaced",
        "voter that was no owner any more",
        "group that was divided",
        "groups that were united again",
        "primary of a partition that returned",
        "request that an outsider repeated",
    ];
    let profile = Profile::decisions_in_all_shapes();
    hold_and_meet("decisions", &profile, DECISIONS_SEEDS, &sometimes);
}

/// A voter that is no owner loses its power, and with it its vote. It once dropped its log, which had the
/// only copy of a forced decision that another voter's lost disk had left.
#[test]
fn a_voter_that_has_lost_its_vote_keeps_its_log() {
    hold("decisions", &Profile::decisions_in_all_shapes(), [1349]);
}

/// A forwarded write once ran again although its owner had one of several runs (1094), or although its asker
/// had got a late answer (1641). A replaced value came back, and a job was handed out twice.
#[test]
fn a_withdrawn_write_runs_again_only_if_no_run_is_known() {
    hold(
        "decisions",
        &Profile::decisions_in_all_shapes(),
        [1094, 1641],
    );
}

/// An owner on slow links forwards a write and withdraws it. The reports once came too late to keep that owner
/// from running the write again, and a job that was popped meanwhile came back.
#[test]
fn a_late_report_still_prevents_a_second_run() {
    hold("decisions", &Profile::decisions_in_all_shapes(), [673]);
    hold("queues on 3", &Profile::queues(3, None), [578]);
}

/// An owner that is behind forwards a write to the only other owner within reach, on a link that loses
/// messages. It once withdrew the write and ran it again at once, although that owner could have answered.
#[test]
fn an_owner_asks_again_before_it_repeats_a_write_itself() {
    hold("decisions", &Profile::decisions_in_all_shapes(), [1224]);
    hold("queues on 3", &Profile::queues(3, None), [1132, 1637]);
}

/// An asker that gives up its required writes must keep the report. The first owner restarts and loses its own.
#[test]
fn a_report_outlasts_a_long_search_for_an_owner() {
    hold("queues on 3", &Profile::queues(3, None), [350]);
}

/// An owner that is behind has got the first run of its own forwarded write. It once asked an owner that lacked
/// the run, which repeated the write after a worker had popped the job.
#[test]
fn an_asker_answers_from_a_first_run_in_its_own_copy() {
    let profile = Profile {
        agreeing: true,
        ..Profile::queues(5, None)
    };
    hold("queues on 5", &profile, [300]);
}

/// An owner gets a first run after its asker has stopped requiring that run. It once got no report, and
/// repeated the write.
#[test]
fn a_report_reaches_the_next_owner_after_a_search_in_vain() {
    hold("decisions", &Profile::decisions_in_all_shapes(), [767]);
}

#[test]
fn journals_and_checkpoints_then_calm() {
    let sometimes = ["checkpoint that ended", "crash amid a checkpoint"];
    hold_and_meet("journals", &Profile::journals(), JOURNALS_SEEDS, &sometimes);
}

/// The answers of a follower are lost, and its rows tear the copies of the primary. The primary once took
/// its copies for whole before it had applied its own entries, and showed a part of a script.
#[test]
fn a_primary_stays_torn_until_it_has_applied_its_log() {
    hold("journals", &Profile::journals(), [125]);
}

/// The directory lacks synced batches, or has only a part of them. That ends the run.
#[test]
#[should_panic = "a readable disk"]
fn a_checkpoint_that_drops_its_journal_too_early_is_noticed() {
    let profile = Profile {
        keeps_journals: false,
        ..Profile::journals()
    };
    (0..JOURNALS_SEEDS).for_each(|seed| drop(run(seed, &profile)));
}

/// All nodes lose their power just after a decision that was forced to their logs. Where each side
/// may decide, the first that is back founds a group, for which the others give up their logs.
#[test]
fn a_forced_decision_outlasts_a_blackout() {
    let step = |ms, fault| Step {
        at: Duration::from_millis(ms),
        fault,
    };
    let (what, disk) = (LedgerUse::Transfer, Disk::LostTail);
    // A third node might apply the decision while it still forces its log, and so force that too.
    let mut steps = vec![
        step(100, Fault::Crash { node: 2, disk }),
        step(500, Fault::Ledger { node: 1, what }),
    ];
    steps.extend((0..2).map(|node| step(900, Fault::Crash { node, disk })));
    steps.push(step(1_000, Fault::Start { node: 0 }));
    for split_rule in [SplitRule::Majority, SplitRule::EachSide] {
        let profile = Profile {
            split_rule,
            loss: 0.0,
            sync_interval: Duration::from_secs(5),
            ..Profile::decisions(3)
        };
        let (seed, steps) = (0, steps.clone());
        let report = World::new(Plan {
            seed,
            profile,
            steps,
        })
        .run();
        let report = report.unwrap_or_else(|failure| panic!("{split_rule:?}: {failure:?}"));
        assert_eq!(report.acknowledged, 1, "{split_rule:?}");
    }
}

/// The checks of the ledger must notice what a split does if each side decides.
#[test]
fn without_a_majority_numbers_are_given_twice() {
    let profile = Profile {
        split_rule: SplitRule::EachSide,
        jobs: 4,
        ..Profile::decisions(3)
    };
    assert!(is_seen(&profile, 5, "numbers_are_unique_and_in_order"));
}

#[test]
fn without_claims_items_are_lost() {
    let profile = Profile {
        claims_items: false,
        ..Profile::queues(3, None)
    };
    assert!(is_seen(&profile, 3, "no_item_is_lost"));
}

#[test]
fn an_item_that_goes_back_unasked_is_handed_out_twice() {
    let profile = Profile::queues(3, Some(InjectedFault::GiveBackWithoutAsking));
    assert!(is_seen(&profile, 0, "_twice"));
}

#[test]
fn marks_then_calm() {
    let sometimes = [
        "field that got another expiry",
        "bitmap whose bits were all acknowledged",
        "wait for a copy that got the write",
        "wait that ended at its deadline",
    ];
    hold_and_meet("marks", &Profile::marks(), MARKS_SEEDS, &sometimes);
}

#[test]
fn without_a_strict_quorum_marks_are_lost() {
    let profile = Profile {
        marks_strictly: false,
        ..Profile::marks()
    };
    assert!(is_seen(&profile, 0, "marks_are_as_acknowledged"));
}

#[test]
fn streams_then_calm() {
    let sometimes = [
        "id that two primaries gave out",
        "entry that a group delivered late",
    ];
    hold_and_meet(
        "streams",
        &Profile::streams(None),
        STREAMS_SEEDS,
        &sometimes,
    );
}

/// A group of one voter is replaced, and ends. Its primary once acknowledged the strict decisions that no
/// other owner had applied, so that the next group gave the same ids out again.
#[test]
fn a_group_that_ends_acknowledges_no_strict_quorum_by_itself() {
    hold("streams", &Profile::streams(None), [1280, 1510, 2316]);
}

/// A follower loses its power, and joins another side's group, so that it drops its log. It once counted for
/// a strict quorum before its rows were on the disk, and the next primary gave the same id out again.
#[test]
fn a_follower_counts_for_a_forced_decision_when_its_rows_are_on_the_disk() {
    hold("streams", &Profile::streams(None), [58, 408]);
}

/// The first report of a member's new process is lost, or overtaken by the last one of its old process. The
/// primary once took that member for stopping from then on, and never let it vote again.
#[test]
fn a_member_that_was_stopping_is_asked_again() {
    hold("streams", &Profile::streams(None), [1044, 1505]);
}

fn streams_under_a_majority() -> Profile {
    Profile {
        jobs: 4,
        ledger_uses: 1,
        stream_uses: 400,
        ..Profile::decisions(3)
    }
}

/// With one primary at a time, a reader must miss no entry on any copy.
#[test]
fn streams_under_a_majority_then_calm() {
    let profile = streams_under_a_majority();
    hold("streams under a majority", &profile, seeds(STREAMS_SEEDS));
}

/// One of two voters admits a third, and then loses that part of its log. The first two once founded a new
/// group while the third was down, and delivered an entry again.
#[test]
fn too_few_voters_found_no_group_without_the_other_owners() {
    hold(
        "streams under a majority",
        &streams_under_a_majority(),
        [872],
    );
}

#[test]
fn a_group_that_skips_late_entries_hides_them() {
    let profile = Profile::streams(Some(InjectedFault::SkipLateEntries));
    assert!(is_seen(&profile, 5, "every_entry_is_kept_and_delivered"));
}

#[test]
fn wrong_clocks_then_calm() {
    hold("clocks", &Profile::clocks(), seeds(CLOCKS_SEEDS));
}

/// If each node uses only its own clock, values expire too early. The simulator must detect that.
#[test]
fn without_agreeing_on_the_time_values_are_lost() {
    let profile = Profile {
        agreeing: false,
        ..Profile::clocks()
    };
    assert!(is_seen(&profile, 0, "values_expire_in_time"));
}

#[test]
fn slow_disks_then_calm() {
    hold(
        "slow disks",
        &Profile::slow_disks(),
        seeds(SLOW_DISKS_SEEDS),
    );
}

/// The disks become slow in the last second of the weather. They once stayed so, and a slow disk of the
/// simulator makes no periodic fsync.
#[test]
fn the_calm_ends_slow_disks() {
    hold("slow disks", &Profile::slow_disks(), [3_037]);
}

/// A node that confirms a write before the disk has it loses the write when it is killed. The
/// simulator must detect that.
#[test]
fn without_waiting_for_slow_disks_confirmed_writes_are_lost() {
    let profile = Profile {
        awaits_disks: false,
        ..Profile::slow_disks()
    };
    assert!(is_seen(&profile, 1, "no_forced_write_is_forgotten"));
}

/// A node that confirms a write which is only staged loses the write when it is killed.
#[test]
fn without_a_flush_confirmed_writes_are_lost() {
    let mut profile = Profile::slow_disks();
    profile.options.mutation = Some(InjectedFault::NeverFlush);
    assert!(is_seen(&profile, 18, "no_forced_write_is_forgotten"));
}

/// Squalls are used to find broken rules, so they must hold when no rule is broken.
#[test]
fn squall_then_calm() {
    hold("squall", &Profile::squall(None), seeds(SQUALL_SEEDS));
}

/// In these squalls a node loses its disk, founds a cluster while it is cut off, and gets an outdated
/// sum of its earlier self. Taking that over would count additions twice.
#[test]
fn a_node_that_looks_for_its_seeds_takes_over_no_sums() {
    hold("squall", &Profile::squall(None), [1_454, 1_759]);
}

/// A node that has lost its disk gets a late push before it has found its cluster. As the referee, it once
/// drafted a removal that no log could take.
#[test]
fn a_node_without_members_is_no_referee() {
    hold("squall", &Profile::squall(None), [263]);
}

/// If nodes do not contact lost members again, some clusters stay split. The simulator must detect
/// that.
#[test]
fn without_join_retries_some_clusters_stay_apart() {
    let profile = Profile {
        retries_joins: false,
        operations: 0,
        loss: 0.20,
        ..Profile::weather()
    };
    assert!(is_seen(&profile, 0, ""));
}

/// A node that counts only members it has met acknowledges writes alone right after its start.
/// Those writes are lost with its disk. The simulator must detect that.
#[test]
fn without_waiting_for_members_some_writes_are_acknowledged_alone() {
    let profile = Profile {
        awaits_members: false,
        ..Profile::squall(None)
    };
    assert!(is_seen(&profile, 0, "no_start_acknowledges_alone"));
}

/// If a new number of replicas takes effect before all copies are complete, owners lack data. The
/// simulator must detect that.
#[test]
fn without_waiting_for_copies_owners_lack_what_they_own() {
    let profile = Profile {
        awaits_copies: false,
        ..Profile::resharding(None)
    };
    assert!(is_seen(&profile, 6, "owners_hold_what_a_change_gives_them"));
}

/// The same seed gives the same run, also in another process.
#[test]
fn a_seed_is_one_run() {
    let profile = Profile {
        is_traced: true,
        ..Profile::storm()
    };
    let report = run(7, &profile).expect("seed 7 holds");
    println!("trace {:016x} of {} events", report.trace, report.events);
    if std::env::var_os("NETDB_SIM_CHILD").is_some() {
        return;
    }
    let this = std::env::current_exe().expect("this test's program");
    let output = Command::new(this)
        .args(["a_seed_is_one_run", "--exact", "--nocapture"])
        .env("NETDB_SIM_CHILD", "1")
        .output()
        .expect("a second process");
    let text = String::from_utf8_lossy(&output.stdout);
    let expected = format!("trace {:016x} of {} events", report.trace, report.events);
    assert!(text.contains(&expected), "expected {expected:?} in {text}");
}
