//! The tasks that look after the disk. One checks the free space, once a second and whenever much
//! was written, and opens the data again after a failure. The other one reclaims the room of
//! deleted data.

use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{debug, warn};
use netdb_store::engine::Engine;
use tokio::time::{Instant, sleep, timeout};

use super::fail_stop::FailStopEngine;
use crate::core::Core;
use crate::system::descriptors;

/// How often to check when nothing is written: other programs may fill the disk too, or free room.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// How often to reclaim the room of deleted data. On a full disk it is done with each check.
const GIVE_BACK_INTERVAL: Duration = Duration::from_secs(20);

/// Checks the disk again and again. Blocking calls run on a thread of their own: a disk that hangs
/// delays nothing else.
pub(crate) async fn run(core: Arc<Core>) {
    loop {
        let shared = core.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || look(&shared)).await {
            // The database panics at some kinds of damage. It stays closed, and is tried again.
            let data = &core.profile.data;
            core.store
                .disk
                .fail(format!("cannot open {data} again: {error}"));
        }
        // Either way it is time to look again.
        let _ = timeout(LOOK_INTERVAL, core.store.disk.news.notified()).await;
    }
}

/// Reclaims the room of deleted data again and again.
pub(crate) async fn give_back(core: Arc<Core>) {
    // Not at once: a start has enough to do.
    let mut last = Instant::now();
    loop {
        sleep(LOOK_INTERVAL).await;
        let is_urgent = core.store.disk.is_full();
        if !is_urgent && last.elapsed() < GIVE_BACK_INTERVAL {
            continue;
        }
        last = Instant::now();
        let engine = core.engine();
        let given = tokio::task::spawn_blocking(move || engine.give_back(is_urgent));
        if let Ok(Err(error)) = given.await {
            debug!(%error, "room could not be given back");
        }
    }
}

fn look(core: &Core) {
    let engine = core.engine();
    engine.look();
    if core.store.disk.has_failed() {
        core.data.distrust();
    }
    if core.store.disk.is_due() {
        match reopen(core, &engine) {
            Ok(()) => core.store.disk.reopened(),
            Err(cause) => {
                debug!(cause, "disk could not be opened again");
                core.store.disk.fail(cause);
            }
        }
    }
}

/// Opens engine and partitions again. An error says why that is not possible now.
fn reopen(core: &Core, failed: &FailStopEngine) -> Result<(), String> {
    // Reopening closes the old engine. If the new one could not open, even reads would fail.
    if descriptors::are_short() {
        return Err("too few file descriptors are left to open the data again".to_owned());
    }
    let again = failed.reopen().map_err(|error| error.to_string())?;
    if again.lost > 0 {
        warn!(
            batches = again.lost,
            "disk lost writes that were not forced to it; other members bring them back"
        );
    }
    let opened = Arc::new(FailStopEngine::new(again.engine, core.store.disk.clone()));
    core.store.engine.store(opened.clone());
    let shared: Arc<dyn Engine> = opened.clone();
    let rng = rand::make_rng();
    core.data.reopen(&shared, rng).map_err(|error| {
        opened.stop();
        error.to_string()
    })
}
