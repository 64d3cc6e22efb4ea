//! The former rules of decisions, by which release e69b8ac0 decides. They serve a cluster until its
//! last member is upgraded, and every cluster in the moments before its first group (`consensus`).
//!
//! Routing (`coordinator`) chooses whom a node asks. Whoever is asked decides for a partition only
//! under a term (`election`). It commits first, and the decision counts if enough owners still hold
//! to that term (`decided`). Owners keep `receipts`, from which the next primary answers a request
//! whose primary was lost. A node that is alone wins each term at once, and needs none of this.
//!
//! The next release deletes this folder, and with it:
//!
//! - the field `terms` of `Primary`, and each line of `primary` that uses it or a method of `queue`;
//! - `replication/term.rs`, which has the messages, because `replication` may use no other room;
//! - `Role::Retry`, `Job::is_retry`, `tell_preceding`, `authorship_of`, the `_unconfirmed` of a wait, and the call of
//!   `resume_election`.
//!
//! Requests that come before a first group must then wait for it, as they do for a later one.
//!
//! Nothing here is stored, and nothing here runs a request.

mod decided;
mod election;
pub(super) mod queue;
mod receipts;
pub(super) mod state;
