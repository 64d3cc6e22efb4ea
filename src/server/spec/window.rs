//! Flow control for commands that write many elements.
//!
//! Such commands fill the links faster than replicas apply them. Leases, heartbeats of the primary and the
//! writes of other clients would then wait for seconds behind those rows. So all of these commands of a
//! node share one window of unconfirmed rows, which they enter in the order of their arrival.

use std::sync::Arc;

use netdb_node::request::Request;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The rows in the window. Replicas apply that many in some tens of milliseconds, well within a lease. A
/// larger request has the window to itself.
const WINDOW_ROWS: usize = 4_096;

/// Requests of fewer rows pass the window by, so that short commands never wait behind long ones.
pub const BULK_ROWS_MIN: usize = 64;

/// The window of one node.
#[derive(Clone)]
pub struct WriteWindow(Arc<Semaphore>);

/// The place of one request in the window, if it needs one; freed on drop.
pub(super) type WindowPlace = Option<OwnedSemaphorePermit>;

impl Default for WriteWindow {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WINDOW_ROWS)))
    }
}

impl WriteWindow {
    /// The place of a request; none if the request must wait.
    pub(super) fn try_enter(&self, request: &Request) -> Option<WindowPlace> {
        match rows_of(request) {
            0 => Some(None),
            rows => self.0.clone().try_acquire_many_owned(rows).ok().map(Some),
        }
    }

    /// Waits for the place of a request. The caller must hold no other place.
    pub(super) async fn enter(&self, request: &Request) -> WindowPlace {
        self.0
            .clone()
            .acquire_many_owned(rows_of(request))
            .await
            .ok()
    }
}

/// The rows that a request takes in the window. The primary has a bound of its own for decisions.
fn rows_of(request: &Request) -> u32 {
    match request.rows() {
        rows @ BULK_ROWS_MIN.. if !request.needs_primary() => rows.min(WINDOW_ROWS) as u32,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use bytes::Bytes;
    use netdb_core::object::CollectionKind;
    use netdb_node::request::CollectionWrite;

    use super::*;

    fn removal(rows: usize) -> Request {
        let alter = CollectionWrite::Remove {
            elements: vec![Bytes::new(); rows],
        };
        Request::Alter {
            key: Bytes::new(),
            kind: CollectionKind::Set,
            alter,
        }
    }

    #[test]
    fn only_short_requests_overtake_one_that_waits() {
        let (window, task) = (
            WriteWindow::default(),
            &mut Context::from_waker(Waker::noop()),
        );
        let (first, large) = (
            window.try_enter(&removal(100)).unwrap(),
            removal(2 * WINDOW_ROWS),
        );
        let mut waiting = pin!(window.enter(&large));
        assert!(waiting.as_mut().poll(task).is_pending());
        assert!(window.try_enter(&removal(BULK_ROWS_MIN)).is_none());
        assert!(window.try_enter(&removal(BULK_ROWS_MIN - 1)).is_some());
        drop(first);
        assert!(matches!(waiting.poll(task), Poll::Ready(Some(_))));
    }
}
