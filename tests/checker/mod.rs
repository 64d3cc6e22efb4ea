//! The history checker: judges what clients saw, without trusting the store.
//!
//! Its input is a [`History`]: for each operation the client, the node, the reply, and the start
//! and end by one clock, and the answers of every node at the end. The checker trusts no clock,
//! version or context of the store. It trusts only that a node which answered `ok` had applied the
//! operation. From that it derives some of the writes that each write must have replaced:
//!
//! - A node knows a write from the moment when it acknowledged the write, or returned its
//!   value to a read (if nodes answer reads from their own state:
//!   [`About::local_reads`]).
//! - A write without a context replaces everything that its node knows. So it **covers** each
//!   write that its node knew when the write was sent. A write with a context covers what
//!   the context names.
//! - Covering is transitive, and it spreads with knowledge: a node that knows a write never
//!   again shows a value that this write covers.
//!
//! That is a lower bound. Clients do not see how writes travel between nodes. So for two writes on
//! different nodes it is mostly unknown whether one replaced the other or a clock decided. The
//! checker then concludes nothing; that is the blind spot of every rule below.
//!
//! | rule | broken when | blind to |
//! |---|---|---|
//! | [`Rule::ThinAir`] | a value is answered that nobody wrote to that key | nothing: every put has a value of its own |
//! | [`Rule::FailedWrite`] | the value of a refused write is answered | effects of refused deletes |
//! | [`Rule::Future`] | a read ended before the write of its value was sent | delays shorter than the operations |
//! | [`Rule::FalseSibling`] | of two values in one answer one covers the other | answers that show only the winner |
//! | [`Rule::WentBack`] | a node answers a value although it knew before the read a write that covers it: neither a client's own writes nor what it read may be forgotten | siblings hidden behind the winner |
//! | [`Rule::Forgot`] | a node answers nothing although it knew a value that no delete can have covered: every delete ended before the value's write was sent, or was sent after the read ended | keys with a delete whose outcome is unknown |
//! | [`Rule::Stale`] | a node answers a value that had been applied longer than the clocks' disagreement before the write of another value that it knew and that no delete can have covered: last write wins, so the older one cannot win | as above, and histories whose clocks may disagree |
//! | [`Rule::Diverged`] | two nodes answer differently at the end | hidden siblings |
//! | [`Rule::Lost`] | an acknowledged put has no trace at the end: nothing is there and no delete can have covered it; or something older by the clocks is; or, where writes say all that they replaced ([`About::whole`]), no write replaced it | a lost loser: a value that a concurrent one would have hidden anyway. Keys that are written once have no such excuse, so workloads should have many |
//! | [`Rule::Revived`] | a value is there at the end although a write that covers it was applied | values deleted through a node that may not have known them |
//!
//! Why "no delete can have covered it" is enough: a write that covers `v` is made after `v` arrived
//! at its node, so it ends after `v` was sent. The same holds for each write that covers that one.
//! A chain of puts ends in a visible value. So an empty answer needs a delete in the chain, which
//! ended after `v` was sent and was sent before the answer came. In a chain of puts, each put has a
//! later timestamp than the one it replaced, so the winner is never older than `v`.
//!
//! The run time of [`check`] is linear in the number of operations, up to logarithms: a million
//! operations take seconds.
//!
//! These rules are for plain reads and writes, and hold even on a node that is cut off. Nodes that
//! reach a majority promise more: [`pool`] judges their replies, and [`decisions`] their decisions.
#![allow(dead_code, reason = "each test and bench uses a part of it")]

pub mod decisions;
mod figures;
mod history;
pub mod linear;
mod order;
pub mod pool;
mod rules;
pub mod weather;

pub use figures::Figures;
pub use history::{About, Answer, History, Kind, Operation, Status};
pub use rules::{Rule, Violation};

/// The result of checking a history.
#[derive(Debug)]
pub struct Verdict {
    /// All violations, in order of keys.
    pub violations: Vec<Violation>,
    /// Counts over the history.
    pub figures: Figures,
}

impl Verdict {
    /// How often `rule` was broken.
    pub fn count(&self, rule: Rule) -> usize {
        let broken = |violation: &&Violation| violation.rule == rule;
        self.violations.iter().filter(broken).count()
    }
}

/// Checks `history` against all rules.
pub fn check(history: &History) -> Verdict {
    let keys = order::Keys::of(history);
    let mut violations = Vec::new();
    let mut figures = Figures::of(history);
    for key in keys.iter() {
        let before = violations.len();
        rules::judge(&history.about, key, &mut violations);
        figures.add_key(key);
        assert!(violations[before..].iter().all(|v| v.key == key.name));
    }
    Verdict {
        violations,
        figures,
    }
}
