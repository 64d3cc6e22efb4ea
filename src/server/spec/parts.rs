//! Commands of many parts. Such a command may take long, so other clients are served in between:
//! it runs in time slices.
//!
//! The parts run in order, each by itself. In a transaction no other client runs between them.

use std::collections::VecDeque;
use std::iter;
use std::sync::Arc;
use std::time::Duration;
use std::vec::IntoIter;

use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_runtime::{Handle, Pace, RequestBatch, Submitted, UnderWay};
use tokio::time::Instant;

use super::window::{WindowPlace, WriteWindow};
use super::{BatchContext, ReplyMemory, Worker};
use crate::connection::client_memory::SHORT_REPLY_BYTES;
use crate::failure::Failure;
use crate::outcome::{Outcome, all_succeeded};

/// How often a task that waits for the disk checks again.
const DISK_POLL: Duration = Duration::from_millis(5);

/// How long one time slice waits for the disk. If the disk needs longer it is slow, and the node
/// reports that to the clients that write.
const DISK_WAIT_MAX: Duration = Duration::from_secs(2);

/// Waits while too many writes wait for the disk. Commands call it between two slices, when they
/// hold nothing that other clients need.
pub async fn await_disk(node: &Handle) {
    let begun = Instant::now();
    while node.store().is_crowded() && begun.elapsed() < DISK_WAIT_MAX {
        tokio::time::sleep(DISK_POLL).await;
    }
}

/// The parts of a command that have begun.
#[derive(Default)]
struct Begun {
    parts: UnderWay,
    /// Bytes of the values that have arrived.
    bytes: usize,
    /// Whether the last part writes.
    writes: bool,
    /// The window that the parts must enter, if any.
    window: Option<WriteWindow>,
    /// The places of the parts in that window, each with the number of its part.
    places: VecDeque<(usize, WindowPlace)>,
    added: usize,
    answered: usize,
    /// The next part, if it has found the window full.
    waiting: Option<Request>,
}

impl Begun {
    /// Begins a part with `submit`, or keeps it until the window has room.
    fn begin(
        &mut self,
        request: Request,
        slowdown: f32,
        submit: impl FnOnce(Request) -> Submitted,
    ) {
        let has_place = self.places.back().is_some_and(|(of, _)| *of == self.added);
        let window = self.window.as_ref().filter(|_| !has_place);
        self.writes = request.is_write();
        match window.map_or(Some(None), |window| window.try_enter(&request, slowdown)) {
            Some(place) => {
                self.places
                    .extend(place.is_some().then_some((self.added, place)));
                self.add(request.rows(), submit(request));
            }
            None => self.waiting = Some(request),
        }
    }

    /// Gets the waiting part its place, and returns that part. The earlier parts must leave the window
    /// first, and their replies are added to `replies`.
    async fn enter_window(&mut self, slowdown: f32, replies: &mut Vec<Reply>) -> Option<Request> {
        let request = self.waiting.take()?;
        while !self.places.is_empty() {
            replies.extend(self.next().await);
        }
        if let Some(window) = &self.window {
            self.places
                .push_back((self.added, window.enter(&request, slowdown).await));
        }
        Some(request)
    }

    /// Adds a part that has begun and writes about `rows` rows.
    fn add(&mut self, rows: usize, part: Submitted) {
        if let Submitted::Ready(reply) = &part {
            self.bytes = self.bytes.saturating_add(reply.bytes());
        }
        self.parts.add(rows, part);
        self.added += 1;
    }

    /// The reply to the oldest part, if there is one.
    async fn next(&mut self) -> Option<Reply> {
        let is_counted = self.parts.is_ready();
        let reply = self.parts.next().await?;
        if self
            .places
            .front()
            .is_some_and(|(of, _)| *of == self.answered)
        {
            self.places.pop_front();
        }
        self.answered += 1;
        if !is_counted {
            self.bytes = self.bytes.saturating_add(reply.bytes());
        }
        Some(reply)
    }

    /// Counts the values that have arrived, and waits until there is room for more. A command that
    /// has begun to write does not wait.
    async fn make_room(&mut self, memory: &ReplyMemory) -> Result<(), Failure> {
        memory.resize(self.bytes)?;
        if self.writes {
            Ok(())
        } else {
            memory.ready().await
        }
    }
}

impl BatchContext<'_, '_> {
    /// Runs the parts of a command, as many in this time slice as it has time for, and converts
    /// their replies with `join`; the first failure if there is one.
    pub fn joined<R, J>(&self, mut requests: R, join: J) -> Result<Outcome, Failure>
    where
        R: Iterator<Item = Request> + Send + 'static,
        J: FnOnce(Vec<Reply>) -> Value + Send + 'static,
    {
        let is_alone = self.0.session.transaction.is_running();
        // A pipelined decision must begin at once, and so must the commands of a script or transaction.
        let may_wait = !is_alone && self.0.session.pipelined.is_none() && !self.0.node.is_in_turn();
        let mut begun = Begun::default();
        let (pace, client_memory) = (Pace::begin(), &self.0.shared.client_memory);
        let (mut has_more, slowdown) = (false, self.0.node.requests().slowdown());
        for (part, request) in (1..).zip(requests.by_ref()) {
            if may_wait && request.rows() > 1 {
                begun
                    .window
                    .get_or_insert_with(|| self.0.shared.write_window.clone());
            }
            begun.begin(request, slowdown, |request| self.submit(request));
            client_memory.check_reply(begun.bytes)?;
            has_more =
                begun.waiting.is_some() || !is_alone && part >= Pace::TOGETHER && pace.is_over();
            if has_more {
                break;
            }
        }
        // A long reply waits for room before it is encoded.
        if has_more || !is_alone && begun.bytes > SHORT_REPLY_BYTES {
            let rest = self.0.worker().go_on(begun, requests, join);
            return Ok(Outcome::work(rest));
        }
        let client_memory = Arc::clone(client_memory);
        Ok(Outcome::joined(begun.parts.into_steps(), move |replies| {
            drop(begun.places);
            client_memory.check_reply(replies.iter().map(Reply::bytes).sum())?;
            Ok(join(replies))
        }))
    }
}

impl Worker {
    /// The outcome of a command whose first `writes` have begun. The `rest` runs in time slices.
    pub(super) fn continued(
        self,
        writes: Vec<Submitted>,
        rest: IntoIter<Request>,
        join: fn(Vec<Reply>) -> Value,
    ) -> Outcome {
        if rest.len() == 0 {
            return Outcome::joined(writes, move |replies| {
                self.memory.check(replies.iter().map(Reply::bytes).sum())?;
                Ok(join(replies))
            });
        }
        Outcome::work(async move {
            let mut begun = Begun {
                writes: true,
                ..Begun::default()
            };
            for write in writes {
                begun.add(0, Submitted::Ready(write.wait().await));
            }
            self.go_on(begun, rest, join).await
        })
    }

    /// Begins as many requests as one time slice has time for, or until `begin` returns that there
    /// are enough. Returns whether more may remain.
    pub fn begin_slice<E>(
        &self,
        rest: &mut impl Iterator<Item = Request>,
        mut begin: impl FnMut(&mut RequestBatch<'_>, Request) -> Result<bool, E>,
    ) -> Result<bool, E> {
        let pace = Pace::begin();
        let mut batch = self.node.requests().batch();
        for request in rest {
            let is_enough = begin(&mut batch, request)?;
            if is_enough || pace.is_over() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Begins the remaining parts in further time slices. While too many requests are
    /// under way it waits for replies, because their number is bounded.
    async fn go_on<R, J>(self, mut begun: Begun, mut rest: R, join: J) -> Result<Value, Failure>
    where
        R: Iterator<Item = Request>,
        J: FnOnce(Vec<Reply>) -> Value + Send + 'static,
    {
        let mut replies = Vec::with_capacity(rest.size_hint().0);
        let mut has_more = true;
        while has_more {
            while begun.parts.is_full() {
                replies.extend(begun.next().await);
            }
            begun.make_room(&self.memory).await?;
            tokio::task::yield_now().await;
            if begun.writes {
                await_disk(&self.node).await;
            }
            let slowdown = self.node.requests().slowdown();
            let mut next = iter::chain(begun.enter_window(slowdown, &mut replies).await, &mut rest);
            has_more = self.begin_slice(&mut next, |batch, request| {
                begun.begin(request, slowdown, |request| self.submit_in(batch, request));
                self.memory.check(begun.bytes)?;
                Ok::<_, Failure>(begun.parts.is_full() || begun.waiting.is_some())
            })?;
        }
        while let Some(reply) = begun.next().await {
            replies.push(reply);
        }
        begun.make_room(&self.memory).await?;
        all_succeeded(replies).map(join)
    }
}
