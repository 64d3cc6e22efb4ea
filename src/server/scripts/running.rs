//! Scripts that take long. They run on a primary, and the operator who kills one may be on any node.

use std::sync::Arc;
use std::time::Duration;

use netdb_runtime::Handle;
use rand::RngExt;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::records::LongScript;
use crate::failure::Failure;
use crate::mirror::SystemMirror;

/// How long a script runs before the members learn of it. Nearly all end sooner and cost no write,
/// and none of those is killed in place of the one that was meant.
const ANNOUNCED_AFTER: Duration = Duration::from_millis(100);

/// How often a long script looks whether it was killed: sooner than a person notices.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Waits while a script may run, and returns why it may no longer, in the words of its error. The
/// caller cancels `stop` when the script ends, however it does.
pub async fn watch(
    long: &Arc<SystemMirror<LongScript>>,
    node: &Handle,
    function: Option<String>,
    time_max: Duration,
    stop: &CancellationToken,
) -> String {
    let command = if function.is_some() {
        "FUNCTION"
    } else {
        "SCRIPT"
    };
    let killed = async {
        sleep(ANNOUNCED_AFTER).await;
        let since_ms = (node.wall_us() / 1_000).saturating_sub(ANNOUNCED_AFTER.as_millis() as u64);
        let record = LongScript {
            id: format!("{:016x}", rand::rng().random::<u64>()),
            since_ms,
            until_ms: since_ms.saturating_add(time_max.as_millis() as u64),
            function,
        };
        // A task of its own, because it removes the record after the script has been answered.
        tokio::spawn(announce(
            Arc::clone(long),
            node.clone(),
            record,
            stop.clone(),
        ));
        stop.cancelled().await;
    };
    match timeout(time_max, killed).await {
        Ok(()) => format!(" by user with {command} KILL..."),
        Err(_) => format!(": it ran for more than {} ms", time_max.as_millis()),
    }
}

/// Keeps the record while the script runs, and stops the script when the record is gone.
async fn announce(
    long: Arc<SystemMirror<LongScript>>,
    node: Handle,
    record: LongScript,
    stop: CancellationToken,
) -> Result<(), Failure> {
    let durability = node.consistency().durability;
    let others = long.all(&node).await?;
    let left = others
        .iter()
        .filter(|other| other.until_ms < record.since_ms);
    let mut changes: Vec<_> = left.map(|other| (other.id.as_str(), None)).collect();
    changes.push((&record.id, Some(&record)));
    long.write(&node, durability, &changes).await?;
    while timeout(LOOK_AGAIN, stop.cancelled()).await.is_err() {
        if long.get(&node, &record.id).await?.is_none() {
            stop.cancel();
        }
    }
    long.write(&node, durability, &[(&record.id, None)]).await
}

/// The long functions of all members, or their long scripts.
pub async fn list(
    long: &SystemMirror<LongScript>,
    node: &Handle,
    of_functions: bool,
) -> Result<Vec<Arc<LongScript>>, Failure> {
    let mut all = long.all(node).await?;
    all.retain(|one| one.function.is_some() == of_functions && one.until_ms > node.wall_ms());
    Ok(all)
}

/// Kills all that [`list`] returns.
pub async fn kill(
    long: &SystemMirror<LongScript>,
    node: &Handle,
    of_functions: bool,
) -> Result<(), Failure> {
    let all = list(long, node, of_functions).await?;
    if all.is_empty() {
        return Err(Failure::new("NOTBUSY No scripts in execution right now."));
    }
    let changes: Vec<_> = all.iter().map(|one| (one.id.as_str(), None)).collect();
    long.write(node, node.consistency().durability, &changes)
        .await
}
