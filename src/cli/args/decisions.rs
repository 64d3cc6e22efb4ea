//! The arguments of `netdb decisions`.

use clap::Args;

/// What to change about decisions; without any, they are shown.
#[derive(Debug, Args)]
pub struct DecisionsArgs {
    /// Who decides while the cluster is split: only a majority of the voters, or each side
    #[arg(long, value_name = "RULE", value_parser = ["majority", "each-side"])]
    pub rule: Option<String>,
    /// Go on without a majority of the voters, which must be gone for good
    #[arg(long, conflicts_with = "rule")]
    pub recover: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}
