//! Reports of delivered items that wait for the next step of their group. So they ride on the entry
//! of later decisions, and those of one key are one request.

use std::time::Duration;

use bytes::Bytes;
use netdb_core::consistency::Consistency;
use netdb_core::object::{CollectionKind, Ticket};
use netdb_node::replication::{CollectionWrite, ELEMENTS_MAX, Request};
use parking_lot::Mutex;

/// How long reports wait if nothing else brings a step. A job runs twice if its node dies before
/// the report, so this is the shortest time that the timers know.
pub(super) const REPORTS_WAIT: Duration = Duration::from_millis(1);

/// A report joins one of so many before it at most: a few queues that are served in turn.
const COMPARED_MAX: usize = 8;

/// A report takes no further claims beyond so many bytes of names.
const NAMES_BYTES_MAX: usize = 256 * 1024;

/// What has become of claimed items of one key.
pub(super) struct ClaimReport {
    pub(super) key: Bytes,
    pub(super) kind: CollectionKind,
    pub(super) consistency: Consistency,
    pub(super) is_delivered: bool,
    /// Rows and their tickets. Those of one ticket follow each other.
    pub(super) claims: Vec<(Bytes, Ticket)>,
    pub(super) bytes: usize,
}

impl ClaimReport {
    fn takes(&self, next: &Self) -> bool {
        (&self.key, self.kind, self.consistency) == (&next.key, next.kind, next.consistency)
            && self.claims.len() + next.claims.len() <= ELEMENTS_MAX
            && self.bytes + next.bytes <= NAMES_BYTES_MAX
    }

    fn request(&self, alter: CollectionWrite) -> Request {
        Request::Alter {
            key: self.key.clone(),
            kind: self.kind,
            alter,
        }
    }

    /// One request for all delivered items, or one for each ticket whose items go back.
    pub(super) fn requests(&self) -> Vec<Request> {
        if self.is_delivered {
            return vec![self.request(CollectionWrite::Delivered {
                claims: self.claims.clone(),
            })];
        }
        let settle = |claims: &[(Bytes, Ticket)]| CollectionWrite::Settle {
            ticket: claims[0].1,
            rows: claims.iter().map(|(row, _)| row.clone()).collect(),
            is_delivered: self.is_delivered,
        };
        let of_each = self.claims.chunk_by(|one, next| one.1 == next.1);
        of_each.map(|claims| self.request(settle(claims))).collect()
    }
}

/// The reports that wait. The pops under way bound them.
#[derive(Default)]
pub(crate) struct WaitingReports {
    reports: Mutex<Vec<ClaimReport>>,
    /// Notified of the first one.
    pub(super) begun: tokio::sync::Notify,
}

impl WaitingReports {
    pub(super) fn add(&self, mut report: ClaimReport) {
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

    pub(super) fn take(&self) -> Vec<ClaimReport> {
        std::mem::take(&mut self.reports.lock())
    }
}
