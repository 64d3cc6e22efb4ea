//! How long a script may keep its thread.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::OnceLock;
use std::task::{self, Poll, Waker};
use std::time::{Duration, Instant};

use netdb_runtime::aside;
use tokio_util::sync::CancellationToken;

/// A script runs on the thread of its turn for so long, while other tasks may wait for that thread:
/// longer than a busy machine keeps a thread from its core.
/// Then it is ended without a trace, and its turn is repeated with a thread for the script.
const SHORT_MAX: Duration = Duration::from_millis(25);

/// What ends a script before its end.
pub(super) enum ScriptEnd {
    /// The time of a short one, which counts from when it is first asked for: not while it is compiled.
    Short(OnceLock<Instant>),
    Stop(CancellationToken),
}

impl ScriptEnd {
    pub(super) fn is_reached(&self) -> bool {
        match self {
            Self::Short(began) => began.get_or_init(Instant::now).elapsed() >= SHORT_MAX,
            Self::Stop(stop) => stop.is_cancelled(),
        }
    }

    /// Blocks until a command has ended, or else the script has. Nearly no command has to wait.
    pub(super) fn finish<T>(
        &self,
        runtime: &tokio::runtime::Handle,
        command: impl Future<Output = T>,
    ) -> Option<T> {
        let began = match self {
            Self::Stop(stop) => return runtime.block_on(stop.run_until_cancelled(command)),
            Self::Short(began) => began,
        };
        let mut command = pin!(command);
        if let Poll::Ready(done) = command
            .as_mut()
            .poll(&mut task::Context::from_waker(Waker::noop()))
        {
            return Some(done);
        }
        let end = *began.get_or_init(Instant::now) + SHORT_MAX;
        aside(true, || {
            runtime.block_on(tokio::time::timeout_at(end.into(), command))
        })
        .ok()
    }
}

/// Ends the present step of a task. The first one of a turn keeps the commands of all clients waiting.
pub(super) async fn next_step() {
    let mut has_paused = false;
    poll_fn(|task| {
        if std::mem::replace(&mut has_paused, true) {
            return Poll::Ready(());
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
