//! Popped items on their way to a client.
//!
//! Reports of delivered items wait for the next step of their Raft group. So they share a log entry
//! with later decisions, and the reports of one key become one request.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::object::{CollectionKind, Ticket, shared_key_of};
use netdb_node::replication::{CLAIM_OVERDUE_AFTER, ELEMENTS_MAX};
use netdb_node::request::{CollectionWrite, Consistency, Reply, Request, RequestError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::transit::{TransitLoad, TransitRoom, TransitShare};
use super::{OwnedRequests, Requests, Submitted};

/// The pause before a failed report is repeated: about the time that a new primary needs.
const REPORT_AGAIN: Duration = Duration::from_millis(100);

/// The items of one pop. They are put back into their key unless the delivery is
/// [done](Self::done).
#[derive(Debug)]
pub struct ItemDelivery {
    requests: OwnedRequests,
    consistency: Consistency,
    key: Bytes,
    kind: CollectionKind,
    ticket: Ticket,
    /// The rows that the pop has claimed.
    rows: Vec<Bytes>,
    is_delivered: bool,
    /// The time before the pop.
    began: Now,
    share: TransitShare,
}

impl<'a> Requests<'a> {
    /// The long values that are on their way between this node and its clients.
    pub fn transit(self) -> &'a Arc<TransitLoad> {
        &self.path.transit
    }

    /// Begins the delivery of items from a stored key.
    pub fn delivery(
        self,
        consistency: Consistency,
        key: Bytes,
        kind: CollectionKind,
    ) -> ItemDelivery {
        ItemDelivery {
            requests: self.detach(),
            share: self.path.transit.begin(&key),
            consistency,
            key,
            kind,
            ticket: self.path.node.decisions().claims().open_ticket(),
            rows: Vec::new(),
            is_delivered: false,
            began: self.path.plane.clock().now(),
        }
    }

    /// Whether there is memory for another value of a stored key. Without a primary a
    /// command may always begin, so that its client gets the error in time.
    pub fn lane_has_room(self, key: &[u8], room: TransitRoom) -> bool {
        self.path.transit.has_room(key, room, Instant::now())
            || self.lacks_primary_of(self.keyspace().partition_of(key))
    }

    /// Waits until the lane of a stored key [has room](Self::lane_has_room). Cancel-safe.
    pub async fn await_lane(self, key: &[u8], room: impl Fn() -> TransitRoom) {
        self.path
            .transit
            .wait(key, || self.lane_has_room(key, room()))
            .await;
    }

    /// Sends the reports that wait.
    pub(super) fn send_reports(self) {
        let reports = mem::take(&mut *self.path.reports.reports.lock());
        for report in reports {
            self.send_report(report);
        }
    }

    /// Reports to the primary until it has confirmed, for as long as the node runs: without the report the
    /// items would be handed out again. While reports fail, so do further pops.
    fn send_report(self, report: ClaimReport) {
        let mut sent = self.submit_report(&report);
        if matches!(&sent, Submitted::Ready(reply) if !matches!(reply, Reply::Failed(_))) {
            return self.close_tickets(report);
        }
        let requests = self.detach();
        self.path.tasks.spawn_until_stopped(async move {
            while let Reply::Failed(_) = sent.wait().await {
                sleep(REPORT_AGAIN).await;
                sent = requests.get().submit_report(&report);
            }
            requests.get().close_tickets(report);
        });
    }

    /// Submits the request that tells the primary what has become of the items.
    fn submit_report(self, report: &ClaimReport) -> Submitted {
        let claims = report.claims.clone();
        let alter = match claims.first() {
            Some(&(_, ticket)) if !report.is_delivered => CollectionWrite::Settle {
                ticket,
                rows: claims.into_iter().map(|(row, _)| row).collect(),
                is_delivered: false,
            },
            _ => CollectionWrite::Delivered { claims },
        };
        let (key, kind) = (report.key.clone(), report.kind);
        self.submit_step(
            None,
            report.consistency,
            Request::Alter { key, kind, alter },
        )
    }

    fn close_tickets(self, report: ClaimReport) {
        for (_, ticket) in report.claims {
            self.path.node.decisions().claims().close_ticket(ticket);
        }
    }
}

impl ItemDelivery {
    /// The ticket under which to pop.
    pub fn ticket(&self) -> Ticket {
        self.ticket
    }

    /// Notes the `rows` that the pop has claimed, and the `bytes` of their items. A pop of several keys may have
    /// claimed them in another key than its first.
    pub fn of(mut self, rows: Vec<Bytes>, bytes: usize) -> Self {
        self.share.measure(bytes, Instant::now());
        if let Some(row) = rows.first() {
            self.key = shared_key_of(row);
        }
        self.rows = rows;
        self
    }

    /// Whether the items have gone back while the answer was on its way, so that another client may
    /// have them (R31). Only a late answer costs a round trip.
    ///
    /// # Errors
    /// The primary cannot be asked. The items must not be handed over.
    pub async fn is_given_back(&self) -> Result<bool, RequestError> {
        let path = &self.requests.path;
        let is_late =
            path.plane.clock().now().mono.since(self.began.mono) >= CLAIM_OVERDUE_AFTER / 2;
        if !is_late || self.rows.is_empty() || !path.node.decisions().keeps_order() {
            return Ok(false);
        }
        let request = Request::Alter {
            key: self.key.clone(),
            kind: self.kind,
            alter: CollectionWrite::CountClaims {
                ticket: self.ticket,
                began_ms: self.began.wall_ms,
                rows: self.rows.clone(),
            },
        };
        let asked = self
            .requests
            .get()
            .submit_step(None, self.consistency, request);
        match asked.wait().await {
            Reply::Failed(error) => Err(error),
            reply => Ok(matches!(reply, Reply::GivenBack(_))),
        }
    }

    /// Ends deliveries whose replies were written to the client, so that their items are deleted
    /// for good.
    pub fn done(deliveries: impl IntoIterator<Item = Self>) {
        let mut first = None;
        for mut delivery in deliveries {
            first.get_or_insert_with(|| delivery.requests.get().detach());
            delivery.is_delivered = true;
        }
        // A lone node keeps no Raft log, so the reports have no entry to wait for.
        if let Some(requests) =
            first.filter(|requests| !requests.path.node.decisions().keeps_order())
        {
            requests.get().send_reports();
        }
    }
}

impl Drop for ItemDelivery {
    fn drop(&mut self) {
        let path = &self.requests.path;
        if self.rows.is_empty() {
            return path.node.decisions().claims().close_ticket(self.ticket);
        }
        let report = ClaimReport {
            key: mem::take(&mut self.key),
            kind: self.kind,
            consistency: self.consistency,
            is_delivered: self.is_delivered,
            bytes: self.rows.iter().map(Bytes::len).sum(),
            claims: self.rows.drain(..).map(|row| (row, self.ticket)).collect(),
        };
        if self.is_delivered {
            path.reports.add(report);
        } else {
            self.requests.get().send_report(report);
        }
    }
}

/// How long reports wait if no other decision causes a step of the Raft log. A job runs twice if
/// its node dies before the report, so this is the shortest time that tokio's timers support.
const REPORTS_WAIT: Duration = Duration::from_millis(1);

/// A report is compared with at most this many earlier ones to be joined: enough for a few queues
/// that are served in turn.
const COMPARED_MAX: usize = 8;

/// A report takes no further claims once its row names have this many bytes.
const NAMES_BYTES_MAX: usize = 256 * 1024;

/// What has become of claimed items of one key.
struct ClaimReport {
    key: Bytes,
    kind: CollectionKind,
    consistency: Consistency,
    is_delivered: bool,
    /// Rows and their tickets. Items that go back are never joined, so they have one ticket.
    claims: Vec<(Bytes, Ticket)>,
    bytes: usize,
}

impl ClaimReport {
    fn takes(&self, next: &Self) -> bool {
        (&self.key, self.kind, self.consistency) == (&next.key, next.kind, next.consistency)
            && self.claims.len() + next.claims.len() <= ELEMENTS_MAX
            && self.bytes + next.bytes <= NAMES_BYTES_MAX
    }
}

/// The delivery reports that have not been sent. The number of pops under way bounds them.
#[derive(Default)]
pub(super) struct WaitingReports {
    reports: Mutex<Vec<ClaimReport>>,
    /// Notified when a report is added to the empty list.
    begun: Notify,
}

impl WaitingReports {
    /// Waits until the first report has waited long enough.
    pub(super) async fn due(&self) {
        self.begun.notified().await;
        sleep(REPORTS_WAIT).await;
    }

    fn add(&self, mut report: ClaimReport) {
        let mut reports = self.reports.lock();
        if reports.is_empty() {
            self.begun.notify_one();
        }
        match reports
            .iter_mut()
            .rev()
            .take(COMPARED_MAX)
            .find(|earlier| earlier.takes(&report))
        {
            Some(earlier) => {
                earlier.bytes += report.bytes;
                earlier.claims.append(&mut report.claims);
            }
            None => reports.push(report),
        }
    }
}
