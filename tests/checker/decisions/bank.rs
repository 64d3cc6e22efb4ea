//! The bank: scripts over several keys take effect whole, once, and one after the other.
//!
//! Each transfer appends its number to a journal, so the inventory tells which have happened and in
//! which order. The serial numbers must be linearizable, which ties that order to real time.

use std::collections::BTreeMap;

use super::models::{self, Counter};
use super::{ACCOUNTS, Decision, Step, happened, tally};

type Balances = [i64; ACCOUNTS];

pub(super) fn judge(calls: &[&Decision], inventory: &[i64]) -> Result<(), String> {
    let journal = inventory.get(1 + ACCOUNTS..).ok_or("a short inventory")?;
    if inventory[0] != journal.len() as i64 {
        let (serial, length) = (inventory[0], journal.len());
        return Err(format!("serial {serial}, but a journal of {length}"));
    }
    let states = replay(calls, journal)?;
    for call in calls {
        let Some((serial, read)) = call.answer().and_then(|answer| answer.split_first()) else {
            continue;
        };
        let before = usize::try_from(serial - i64::from(call.operation.1.draws_number())).ok();
        if let Step::Transfer { number, .. } = call.operation.1
            && before.and_then(|at| journal.get(at)) != Some(&number)
        {
            return Err(format!("{call:?} is elsewhere in the journal"));
        }
        let state = before.and_then(|at| states.get(at));
        if state.is_none_or(|state| !read.starts_with(state)) {
            return Err(format!("{call:?} should have read {state:?}"));
        }
    }
    models::check::<Counter>(calls)
}

/// The balances at the start, and after each transfer of the journal.
fn replay(calls: &[&Decision], journal: &[i64]) -> Result<Vec<Balances>, String> {
    let (times, mut transfers) = (tally(journal.iter().copied()), BTreeMap::new());
    for call in calls {
        if let Step::Transfer {
            number,
            from,
            to,
            amount,
        } = call.operation.1
        {
            happened(call, times.get(&number).copied().unwrap_or(0))?;
            transfers.insert(number, (from, to, amount));
        }
    }
    let mut balances = Balances::default();
    let mut states = vec![balances];
    for number in journal {
        let transfer = transfers.get(number);
        let (from, to, amount) = transfer.ok_or_else(|| format!("nobody asked for {number}"))?;
        balances[*from] -= amount;
        balances[*to] += amount;
        states.push(balances);
    }
    Ok(states)
}
