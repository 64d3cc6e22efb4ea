//! The numbers of databases in a restore: `SWAPDB` may have changed them on either side.

use netdb_config::Endpoint;
use netdb_node::backup::DatabaseOrder;

use super::listed;
use super::steps::{Named, Steps};
use crate::cli::failure::ExitError;
use crate::cli::remote::say;

/// How a release without databases begins its refusal of the step.
const UNKNOWN_STEP: &str = "write RESTORE";

/// Offers the cluster the `order` of a backup, and says where keys go if it keeps its own.
///
/// # Errors
/// If the cluster cannot take a backup in this order.
pub async fn offer_order(node: &Endpoint, order: DatabaseOrder) -> Result<(), ExitError> {
    let (mut steps, text) = (Steps::connect(node).await?, order.to_string());
    let kept = match steps
        .call(&[b"RESTORE", b"DATABASES", text.as_bytes()])
        .await
    {
        Ok(reply) => Named::of(reply)?.databases()?,
        Err(refusal) if !refusal.words.starts_with(UNKNOWN_STEP) => return Err(refusal),
        Err(_) if order == DatabaseOrder::default() => order,
        Err(_) => {
            return Err(ExitError::broken(
                "the backup has numbered databases: upgrade the cluster first",
            ));
        }
    };
    let moves = order
        .moves_to(kept)
        .map(|(from, to)| format!("{from} is now {to}"));
    match &moves.collect::<Vec<_>>()[..] {
        [] => Ok(()),
        moves => say(&format!(
            "The keys follow the cluster's swaps: database {}.",
            listed(moves)
        )),
    }
}
