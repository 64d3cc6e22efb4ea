//! Fsync: at once if a request waits for it, otherwise once per [`FSYNC_INTERVAL`].

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use netdb_store::engine::{Engine, EngineError};

use super::fsync_waiters::Reason;
use crate::core::Core;
use crate::system::background::own_thread;

/// Time between two fsyncs if no request waits. A power failure loses at most the writes that were
/// acknowledged within this time plus one fsync; replicas still have them. A crash of the process
/// loses nothing, since every commit reaches the operating system.
const FSYNC_INTERVAL: Duration = Duration::from_millis(100);

/// Ends the fsync thread when the task that waits for it ends, for whatever reason.
struct Ending(Arc<Core>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.fsync_now.end();
    }
}

/// Starts the fsync thread, and returns the task that waits for its end. An fsync takes long, and
/// handing each one to a thread pool and back would cost more than many a write. Writes that are
/// committed during an fsync share the next one. The thread ends after a last fsync when the node
/// stops.
pub(crate) fn spawn(core: &Arc<Core>) -> io::Result<impl Future<Output = ()> + Send + use<>> {
    let shared = core.clone();
    let mut ended = own_thread("netdb-fsync", move || {
        // The effects for requests that waited may start tasks.
        let _context = shared.runtime.enter();
        run(&shared);
    })?;
    let ending = Ending(core.clone());
    Ok(async move {
        let core = &ending.0;
        tokio::select! {
            () = core.fsync_now.gather() => {}
            () = core.stopped.cancelled() => {}
            _ = &mut ended => return,
        }
        core.fsync_now.end();
        let _ = ended.await;
    })
}

fn run(core: &Core) {
    core.fsync_now.serve();
    let mut tick = Instant::now() + FSYNC_INTERVAL;
    loop {
        let reason = core.fsync_now.wait(tick);
        let mut kept = fsync(core);
        if reason != Reason::Asked {
            // No request waits for this.
            if kept && core.engine().settle_if_due().is_err() {
                core.counters.storage_errors.one();
                kept = false;
            }
            tick = Instant::now() + FSYNC_INTERVAL;
        }
        if reason == Reason::Last {
            return;
        }
        if !kept {
            // Without this pause, the waiting requests would ask again at once.
            core.fsync_now.pause(Instant::now() + FSYNC_INTERVAL);
        }
        core.fsync_now.done();
    }
}

/// Forces everything that was committed to disk, whatever waits for it. Blocks.
pub(crate) fn save(core: &Core) -> Result<(), EngineError> {
    let now_ms = core.clock.now().wall_ms;
    let engine = core.engine();
    // Another fsync may be under way, and have begun to count anew.
    if !engine.fsync_if_dirty()? {
        engine.fsync()?;
    }
    core.store.disk.saved(now_ms);
    Ok(())
}

/// Forces committed writes to disk, and answers the requests that wait. Returns whether it worked.
fn fsync(core: &Core) -> bool {
    if core.store.disk.has_failed() {
        return false;
    }
    let now_ms = core.clock.now().wall_ms;
    let Some(syncing) = core.data.copies().begin_fsync() else {
        // Writes at `Durability::Os` cause no fsync.
        if core.engine().unsynced() == 0 {
            core.store.disk.saved(now_ms);
        }
        return true;
    };
    let synced = core.engine().fsync_if_dirty();
    match &synced {
        Ok(forced) => {
            core.counters.disk_syncs.add(usize::from(*forced));
            core.store.disk.saved(now_ms);
        }
        // `DiskHealth` has logged the cause. Fsyncs resume when the data has been opened again.
        Err(_) => core.counters.storage_errors.one(),
    }
    let is_synced = synced.is_ok();
    core.act(|now, effects| core.data.end_fsync(now, syncing, is_synced, effects));
    is_synced
}
