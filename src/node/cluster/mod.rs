//! This node as a member: what it owns, takes over and hands off, and what it tells others of that.

mod absence;
mod bootstrap;
pub(super) mod first_contact;
mod handoff;
pub(super) mod handoff_queries;
pub(super) mod local_member;
pub(super) mod member;
pub(super) mod persisted_state;
pub(super) mod progress;

mod rebalance;
pub(super) mod regions;
pub(super) mod replacement;
pub(super) mod replica_count;
mod roster_changes;
mod split_rule;
mod unmet;
