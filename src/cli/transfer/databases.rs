//! The numbers of databases in a restore: `SWAPDB` may have changed them on either side.

use netdb_config::Endpoint;
use netdb_node::backup::DatabaseOrder;

use super::listed;
use super::steps::Steps;
use crate::cli::failure::Result;

/// Offers the cluster the `order` of a backup, and says where keys go if it keeps its own.
///
/// # Errors
/// If the node refuses or is gone.
pub async fn offer_order(node: &Endpoint, order: DatabaseOrder) -> Result {
    let kept = Steps::connect(node)
        .await?
        .named(&["RESTORE", "DATABASES", &order.to_string()])
        .await?
        .databases()?;
    let moves = order
        .moves_to(kept)
        .map(|(from, to)| format!("{from} is now {to}"));
    match &moves.collect::<Vec<_>>()[..] {
        [] => Ok(()),
        moves => say!(
            "The keys follow the cluster's swaps: database {}.",
            listed(moves)
        ),
    }
}
