//! When a node is ready, and how it stops.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{error, info, warn};
use netdb_gossip::membership::{Input, Member, State};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::core::Core;
use crate::error::StartError;
use crate::gossip::timekeeping;

/// How long seeds may stay silent before a node is ready alone.
pub(super) const SILENT_SEEDS_WAIT: Duration = Duration::from_secs(2);

/// The same for the seeds that a node without configured addresses guesses on its own machine.
pub(super) const GUESSED_SEEDS_WAIT: Duration = Duration::from_millis(600);

/// How long joining may take once a node has answered. A node that restarts at once may have to
/// wait until its previous start has been declared failed.
pub(super) const JOIN_WAIT: Duration = Duration::from_secs(10);

/// How long the first link may take after joining.
const LINK_WAIT: Duration = Duration::from_secs(3);

/// How long the members' answers about the time may take. An answer takes one round trip.
const TIME_WAIT: Duration = Duration::from_secs(2);

/// How long catching up may take before the node is ready anyway.
const SYNC_WAIT: Duration = Duration::from_secs(30);

/// How often conditions without a notification are checked.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// How long leaving may take. The other members confirm the goodbye within milliseconds; it is
/// repeated until then.
const LEAVE_WAIT: Duration = Duration::from_millis(900);

/// How long a node that stops may take to answer what it has begun, and to hand over as the primary.
const RETIRE_WAIT: Duration = Duration::from_secs(2);

/// How long a node that starts waits for its place in the group that decides.
const GROUP_WAIT: Duration = Duration::from_secs(2);

/// How long the tasks may take to end. They wait only for the disk.
const TASKS_WAIT: Duration = Duration::from_secs(5);

/// See [`Handle::ready`](super::Handle::ready).
pub(super) async fn ready(core: &Core) -> Result<(), StartError> {
    let has_joined = joined(core).await?;
    loop {
        if let Some(reason) = core.data.cluster().join_error() {
            return Err(StartError::NotJoined { reason });
        }
        // A new member must fetch its partitions first.
        if core.data.cluster().is_in_place() || core.stopping.is_cancelled() {
            break;
        }
        sleep(LOOK_AGAIN).await;
    }
    if !has_joined {
        return Ok(());
    }
    let linked = || !core.data.view().reachable.is_empty();
    if holds_within(LINK_WAIT, linked).await {
        if !holds_within(SYNC_WAIT, || core.data.anti_entropy().is_caught_up()).await {
            warn!("not caught up with any member after {SYNC_WAIT:?}; ready nevertheless");
        }
        // Whoever restarts nodes one by one must not stop the next voter too early.
        holds_within(GROUP_WAIT, || core.data.decisions().is_seated()).await;
        // Clients are about to choose expiries by this time.
        if !holds_within(TIME_WAIT, || timekeeping::knows_time(core)).await {
            warn!("no majority of the members has said what time it is; ready nevertheless");
        }
    }
    Ok(())
}

/// Waits until there is another member or no node answers. Returns whether there is a member.
async fn joined(core: &Core) -> Result<bool, StartError> {
    let began = Instant::now();
    let mut roster = core.roster.subscribe();
    while !core.stopping.is_cancelled() {
        let now = roster.borrow_and_update().clone();
        if let Some(holder) = &now.name_conflict {
            return Err(identity_taken(core, holder.addr));
        }
        if let Some((addr, reason)) = now.refused.clone() {
            return Err(StartError::Refused { addr, reason });
        }
        if now.active_others().next().is_some() {
            return Ok(true);
        }
        let end = match now.heard {
            true => began + JOIN_WAIT,
            false => began + core.ready_wait,
        };
        if Instant::now() >= end {
            break;
        }
        let changed = timeout_at(end, roster.changed());
        core.stopping.run_until_cancelled(changed).await;
    }
    Ok(false)
}

/// The error for a node whose identity another live node uses, at `addr`.
pub(super) fn identity_taken(core: &Core, addr: SocketAddr) -> StartError {
    match &core.store.identity {
        Some(file) if !file.is_new => StartError::directory(
            file.directory(),
            format!(
                "the live node at {addr} is the same member, from a copy of this directory or by the same name. The data here is kept: stop that node to go on with it, or start a new member with an empty directory and its own --name"
            ),
        ),
        _ => StartError::NameTaken {
            name: core.profile.name.clone(),
            addr,
        },
    }
}

async fn holds_within(wait: Duration, condition: impl Fn() -> bool) -> bool {
    let looking = async {
        while !condition() {
            sleep(LOOK_AGAIN).await;
        }
    };
    timeout(wait, looking).await.is_ok()
}

/// See [`Handle::shutdown`](super::Handle::shutdown).
pub(super) async fn shutdown(core: &Arc<Core>) {
    core.stopping.cancel();
    core.ended
        .get_or_init(|| async {
            core.act(|_, effects| core.data.decisions().retire(effects));
            holds_within(RETIRE_WAIT, || core.data.decisions().has_retired()).await;
            leave(core).await;
            core.stopped.cancel();
            core.tasks.close();
            if timeout(TASKS_WAIT, core.tasks.wait()).await.is_err() {
                warn!(tasks = core.tasks.len(), "some tasks did not end in time");
            }
            core.sum_up_groups();
            core.data.decisions().close_log();
            let engine = core.engine();
            let synced = tokio::task::spawn_blocking(move || {
                engine.fsync_if_dirty()?;
                engine.settle_if_due()
            });
            if let Ok(Err(error)) = synced.await {
                error!(%error, "the last writes could not be forced to disk");
            }
            info!(name = core.profile.name, "stopped");
        })
        .await;
}

/// Says goodbye, and waits a moment until the other members have confirmed it.
async fn leave(core: &Core) {
    let mut roster = core.roster.subscribe();
    let leaving = async {
        if core.commands.send(Input::Leave).await.is_err() {
            return;
        }
        let has_left = |me: &Member| me.state == State::Left;
        let gone = roster.wait_for(|now| now.members.get(&core.profile.id).is_some_and(has_left));
        // This fails only if the membership task has ended, and then no member can be told.
        let _ = gone.await;
    };
    if timeout(LEAVE_WAIT, leaving).await.is_err() {
        info!("not every member has confirmed the goodbye");
    }
}
