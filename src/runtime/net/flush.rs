//! Writes waiting messages to peers, for all requests at once.

use std::sync::Arc;

use crate::core::Core;

/// The task that writes to peers. Other tasks only queue their messages.
///
/// A frame costs its sender and receiver about as much as some dozens of messages. So if several
/// requests are under way, the flusher lets other tasks run first, and they add their messages. A
/// single request is not delayed.
pub(crate) async fn run(core: Arc<Core>) {
    loop {
        core.links.first_queued.notified().await;
        if core.waiters.count() > 1 || core.links.has_several_waiting() {
            tokio::task::yield_now().await;
        }
        write_queued(&core);
    }
}

/// Writes what waits, as far as that takes no time.
pub(crate) fn write_queued(core: &Core) {
    for outgoing in core.links.take_queued() {
        outgoing.flush_or_hand_over(&|| _ = core.data.copies().flush());
    }
}
