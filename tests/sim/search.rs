//! The search for a seed that shows a missing rule.
//!
//! Some mistakes show in one seed of a hundred, so each search first tries the seed that showed its
//! mistake last. A change of the code may move the failure to other seeds. Then the search goes
//! through all of them, which only takes longer, and prints the seed to remember.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::plan::Profile;
use crate::{cores, number_from_env, run};

/// One of this many seeds must fail, unless `NETDB_SIM_MUTATION_SEEDS` says otherwise.
const SEARCHED_SEEDS: u64 = 300;

/// How a mistake was caught.
pub struct Catch {
    pub seed: u64,
    pub invariant: &'static str,
    pub what: String,
}

/// Runs a seed. Returns the failure, if there was one.
fn catch(seed: u64, profile: &Profile) -> Option<Catch> {
    let (invariant, what) = match catch_unwind(AssertUnwindSafe(|| run(seed, profile))) {
        Ok(Ok(_)) => return None,
        Ok(Err(failure)) => (failure.invariant, failure.what),
        Err(panic) => {
            let said = panic.downcast_ref::<String>().cloned();
            let said = said.or(panic.downcast_ref::<&str>().map(|said| said.to_string()));
            (PANIC, said.unwrap_or_default())
        }
    };
    Some(Catch {
        seed,
        invariant,
        what,
    })
}

/// Stands for the invariant if the run has panicked.
const PANIC: &str = "no_assertion_fails";

/// A seed that fails so that `is_it` is true for the name of the invariant.
pub fn search(
    profile: &Profile,
    remembered: u64,
    is_it: impl Fn(&str) -> bool + Sync,
) -> Option<Catch> {
    let attempt = |seed| catch(seed, profile).filter(|catch| is_it(catch.invariant));
    if let Some(catch) = attempt(remembered) {
        return Some(catch);
    }
    let seeds = number_from_env("NETDB_SIM_MUTATION_SEEDS").unwrap_or(SEARCHED_SEEDS);
    let (next, found) = (AtomicU64::new(0), Mutex::new(None));
    let look = || {
        while found.lock().unwrap().is_none() {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds {
                return;
            }
            if let Some(catch) = attempt(seed) {
                found.lock().unwrap().get_or_insert(catch);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..cores() {
            scope.spawn(look);
        }
    });
    let found = found.into_inner().unwrap();
    let catch = found?;
    let (seed, invariant) = (catch.seed, catch.invariant);
    let mutation = profile.options.mutation;
    println!("{invariant}, {mutation:?}: remember seed {seed} instead of {remembered}");
    Some(catch)
}

/// Whether some seed breaks an invariant whose name ends like this. A panic does not count.
pub fn is_seen(profile: &Profile, remembered: u64, invariant: &str) -> bool {
    let is_it = |name: &str| name != PANIC && name.ends_with(invariant);
    search(profile, remembered, is_it).is_some()
}
