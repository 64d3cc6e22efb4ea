//! A lock that expires: nobody else gets it within its time, and nobody finds it afterwards.
//!
//! The time begins between the start and the end of the call that acquires the lock. Its end is a
//! release that nobody has asked for, with an unknown outcome, which starts at the earliest such time.
//! All bounds are widened by the difference of the nodes' clocks.

use std::collections::{BTreeMap, BTreeSet};

use super::models::{self, Register, after};
use super::{Decision, Step};
use crate::checker::linear::{Call, Outcome};

pub(super) fn judge(calls: &[&Decision], skew_us: u64) -> Result<(), String> {
    let mut all = models::numbered(calls)?;
    check_succession(&all, skew_us)?;
    let sightings = sightings(&all);
    let mut expiries = Vec::new();
    for call in &mut all {
        if let Step::AcquireFor { token, ms } = call.operation
            && let Some(seen) = sightings.get(&token)
        {
            let lives_us = ms * 1_000;
            if seen.last_start_us > seen.first_end_us + lives_us + skew_us {
                return Err(format!("{call:?} has outlived its time: {seen:?}"));
            }
            expiries.push(Call {
                operation: Step::Release(token),
                start_us: call.start_us + lives_us.saturating_sub(skew_us),
                outcome: Outcome::Unknown,
            });
        }
        // A lock that one primary hides may still show on the next, whose clock is behind.
        if let Outcome::Answered { answer: 0, end_us } = &mut call.outcome
            && after(0, call.operation) == 0
        {
            *end_us += skew_us;
        }
    }
    all.extend(expiries);
    models::search::<Register>(&all)
}

/// Holders that never release the lock have it one after the other. So the times of all holders but
/// the last must fit between the first start and the last end of their calls.
fn check_succession(calls: &[Call<Step, i64>], skew_us: u64) -> Result<(), String> {
    let steps = BTreeSet::from_iter(calls.iter().map(|call| call.operation));
    let mut holders = Vec::new();
    for call in calls {
        if let (Step::AcquireFor { token, ms }, Some((0, end_us))) =
            (call.operation, call.answered())
            && !steps.contains(&Step::Release(token))
        {
            holders.push((end_us, call.start_us, (ms * 1_000).saturating_sub(skew_us)));
        }
    }
    holders.sort_unstable();
    for (_, from_us, _) in &holders {
        let (mut sum_us, mut longest_us) = (0, 0);
        for (end_us, _, lives_us) in holders
            .iter()
            .filter(|(_, start_us, _)| start_us >= from_us)
        {
            (sum_us, longest_us) = (sum_us + lives_us, longest_us.max(*lives_us));
            if sum_us - longest_us > end_us - from_us {
                return Err(format!(
                    "the lock was given for {sum_us} us within {from_us}..{end_us} us"
                ));
            }
        }
    }
    Ok(())
}

/// The answered calls that have acquired or found a token.
#[derive(Debug)]
struct Sightings {
    first_end_us: u64,
    last_start_us: u64,
}

fn sightings(calls: &[Call<Step, i64>]) -> BTreeMap<i64, Sightings> {
    let mut all = BTreeMap::new();
    for call in calls {
        let Some((&found, end_us)) = call.answered() else {
            continue;
        };
        let token = match call.operation {
            Step::AcquireFor { token, .. } if found == 0 => token,
            _ => found,
        };
        let seen = all.entry(token).or_insert(Sightings {
            first_end_us: end_us,
            last_start_us: call.start_us,
        });
        seen.first_end_us = seen.first_end_us.min(end_us);
        seen.last_start_us = seen.last_start_us.max(call.start_us);
    }
    all
}
