//! `NETDB …`: the cluster as one node sees it, and the commands of its operators.

mod decisions;
mod explain;
mod load;
mod merge;
mod placement;
mod plan;
mod regions;
mod replica_count;
mod status;
#[cfg(test)]
mod tests;
mod transfer;

use netdb_server::spec::Spec;

/// The rows of these commands.
pub(super) const COMMANDS: &[&[Spec]] = &[explain::COMMANDS, status::COMMANDS];
